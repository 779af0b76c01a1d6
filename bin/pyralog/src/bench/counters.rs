//! `bench counters`: the cost of one counter value. Compares a leased block with a plain loop in
//! the same run, and measures increments in an arena on disk with and without raising their
//! durable bound.

use super::MeasurementReport;
use super::bench_store::temporary_path;
use clap::Args;
use pyralog_client::flags::OutputFlag;
use pyralog_counter::slots::MappedSource;
use pyralog_counter::{Arena, ArenaOptions, ClaimError, CounterHandle, RaiseRequest, ValueBlock};
use pyralog_env::{Clock, Disk, RealClock, RealDisk};
use pyralog_model::{CounterNumber, StoreId};
use pyralog_text::failure::Failure;
use serde_json::json;
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, Args)]
pub struct CountersBench {
    /// Directory for the arena; selects the disk to measure
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Values per loop
    #[arg(long, default_value_t = 200_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub values: u64,
    /// Number of increments in the arena
    #[arg(long, default_value_t = 20_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub increments: u64,
    #[command(flatten)]
    pub output: OutputFlag,
}

const COUNTER: CounterNumber = CounterNumber::FIRST_USER_COUNTER;
/// Number of repetitions. The fastest one is reported, since it was disturbed least.
const ROUNDS: usize = 5;

pub fn run(arguments: &CountersBench) -> Result<MeasurementReport, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::failed(format!("cannot measure in {}: {error}", arguments.dir.display()))
    };
    let dir = temporary_path(&arguments.dir, "arena");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    disk.create_dir_all(&dir).map_err(|error| failed(&error))?;
    let arena = measure_arena(&disk, &dir, arguments);
    // Remove the files even if the measurement failed.
    let removed = disk.remove_dir_all(&dir);
    let arena = arena.map_err(|error| failed(&error))?;
    removed.map_err(|error| failed(&error))?;
    let loops = measure_loops(arguments.values);
    let settings = json!({ "values": arguments.values, "increments": arguments.increments });
    Ok(MeasurementReport::new("counters", settings, Some(&arguments.dir))
        .with_value("plain_loop_ns", loops.plain_ns)
        .with_value("leased_value_ns", loops.leased_ns)
        .with_value("leased_to_plain_percent", 100.0 * loops.plain_ns / loops.leased_ns)
        .with_value("arena_increment_ns", arena.increment_ns)
        .with_value("arena_increment_with_raises_ns", arena.with_raises_ns)
        .with_value("arena_raise_ms", arena.raise_ms)
        .with_value("arena_raises_count", arena.raises as f64))
}

struct LoopTimes {
    plain_ns: f64,
    leased_ns: f64,
}

/// Alternates between the two loops, so that changes of the CPU frequency affect both.
fn measure_loops(values: u64) -> LoopTimes {
    let mut best = LoopTimes { plain_ns: f64::MAX, leased_ns: f64::MAX };
    for _ in 0..ROUNDS {
        let plain = elapsed_ns(|| {
            let mut value = 0;
            while value < values {
                value += 1;
                black_box(value);
            }
        });
        let mut block = ValueBlock::new(1, values);
        let leased = elapsed_ns(|| {
            while let Some(value) = block.next() {
                black_box(value);
            }
        });
        best.plain_ns = best.plain_ns.min(plain / values as f64);
        best.leased_ns = best.leased_ns.min(leased / values as f64);
    }
    best
}

struct ArenaTimes {
    increment_ns: f64,
    with_raises_ns: f64,
    raise_ms: f64,
    raises: u64,
}

fn measure_arena(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    arguments: &CountersBench,
) -> Result<ArenaTimes, pyralog_counter::CounterError> {
    // The cost does not depend on the size of the file.
    let options = ArenaOptions { file_bytes: 1 << 30, ..ArenaOptions::default() };
    let path = dir.join("arena");
    let (arena, _) = Arena::open(disk, &path, StoreId(1), &MappedSource, options)?;
    arena.create(&[COUNTER])?;
    let counter = arena.counter(COUNTER)?;
    let (mut issued, mut raises, mut raising_ns, mut raised) = (0, 0, 0.0, Ok(()));
    let all_ns = elapsed_ns(|| {
        while issued < arguments.increments && raised.is_ok() {
            issued += increment_to_bound(&counter, arguments.increments - issued);
            let request = [RaiseRequest { counter: COUNTER, count: 1 }];
            raising_ns += elapsed_ns(|| raised = arena.raise(&request).map(|_| ()));
            raises += 1;
        }
    });
    raised?;
    Ok(ArenaTimes {
        increment_ns: (all_ns - raising_ns) / issued as f64,
        with_raises_ns: all_ns / issued as f64,
        raise_ms: raising_ns / raises as f64 / 1e6,
        raises,
    })
}

/// Increments until the durable bound is reached, but at most `most` times. Returns the number of
/// increments.
fn increment_to_bound(counter: &CounterHandle, most: u64) -> u64 {
    for issued in 0..most {
        match counter.claim(1) {
            Ok(value) => black_box(value),
            Err(ClaimError::NeedsRaise) => return issued,
            // The following raise reports any other error.
            Err(_) => return issued,
        };
    }
    most
}

fn elapsed_ns(work: impl FnOnce()) -> f64 {
    let clock = RealClock::new();
    let started = clock.monotonic();
    work();
    clock.monotonic().since(started).as_nanos() as f64
}
