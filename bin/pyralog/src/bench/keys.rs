//! `bench keys`: the cost of finding a record by its key, in process. Looks up existing and absent
//! keys in logs of different sizes.

use super::MeasurementReport;
use super::bench_store::{BenchPartition, BenchStore, check_appended, temporary_path};
use bytes::Bytes;
use clap::Args;
use hdrhistogram::Histogram;
use pyralog_client::flags::OutputFlag;
use pyralog_env::{Clock, Disk, MonotonicTime, RealDisk};
use pyralog_log::LogOptions;
use pyralog_model::{BatchBuilder, Durability, Offset, PartitionId, split_produced_batches};
use pyralog_partition::{KeyLookup, StoreHandle};
use pyralog_text::failure::Failure;
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct KeysBench {
    /// Directory for the logs; selects the disk to measure
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Numbers of keys per log to measure
    #[arg(long, value_delimiter = ',', default_values_t = [10_000, 1_000_000], value_name = "N,…", value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: Vec<u64>,
    /// Number of lookups of existing keys, and of absent keys
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub lookups: u64,
    /// Size of a record's value in bytes
    #[arg(long, default_value_t = 100)]
    pub value_bytes: u32,
    /// Records per batch
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch_records: u32,
    #[command(flatten)]
    pub output: OutputFlag,
}

/// Lookups before the measurement. They load the index into memory.
const WARMUP_LOOKUPS: u64 = 200_000;

/// Runs the benchmark for each log size.
pub async fn run(arguments: &KeysBench) -> Result<MeasurementReport, Failure> {
    let settings = json!({
        "lookups": arguments.lookups, "value_bytes": arguments.value_bytes,
        "batch_records": arguments.batch_records,
    });
    let mut report = MeasurementReport::new("keys", settings, Some(&arguments.dir));
    for keys in &arguments.keys {
        let dir = temporary_path(&arguments.dir, "keys");
        let found = measure_store(arguments, *keys, &dir).await;
        // Remove the files even if the measurement failed.
        let removed = RealDisk.remove_dir_all(&dir);
        let found = found?;
        removed.map_err(Failure::failed)?;
        report = found.into_iter().fold(report, |report, (name, figure)| {
            report.with_value(&format!("{name}_of_{keys}"), figure)
        });
    }
    Ok(report)
}

type Measurements = Vec<(&'static str, f64)>;

async fn measure_store(
    arguments: &KeysBench,
    keys: u64,
    dir: &Path,
) -> Result<Measurements, Failure> {
    let bench_store = BenchStore::open(dir, LogOptions::default()).await?;
    let measured = measure(&bench_store.handle, &*bench_store.clock, arguments, keys).await;
    bench_store.close().await?;
    measured
}

async fn measure(
    store: &StoreHandle,
    clock: &dyn Clock,
    arguments: &KeysBench,
    keys: u64,
) -> Result<Measurements, Failure> {
    let id = PartitionId::new(1, 0);
    let log = store.create_partition(id, Durability::Fsync).await.map_err(Failure::failed)?;
    store.set_key_index(&log, true);
    let began = clock.monotonic();
    let mut partition = BenchPartition::open(store, log).await?;
    fill(store, &mut partition, arguments, keys).await?;
    let filled = clock.monotonic();
    store.update_key_indexes().await.map_err(Failure::failed)?;
    let indexed = clock.monotonic();
    let seeker = KeyLookups { store, clock, id, below: Offset(keys) };
    tokio::task::block_in_place(|| {
        seeker.run(WARMUP_LOOKUPS, |n| key(n % keys))?;
        let present = seeker.run(arguments.lookups, |n| key(shuffled(n) % keys))?;
        let absent = seeker.run(arguments.lookups, |n| key(keys + n))?;
        let at =
            |totals: &LookupTotals, quantile| totals.nanos.value_at_quantile(quantile) as f64 / 1e3;
        Ok(vec![
            ("fill_s", filled.since(began).as_secs_f64()),
            ("index_after_fill_s", indexed.since(filled).as_secs_f64()),
            ("get_p50_us", at(&present, 0.5)),
            ("get_p99_us", at(&present, 0.99)),
            ("get_found_count", present.found as f64),
            ("get_reads_each", present.reads as f64 / arguments.lookups as f64),
            ("absent_p50_us", at(&absent, 0.5)),
            ("absent_found_count", absent.found as f64),
            ("absent_reads_each", absent.reads as f64 / arguments.lookups as f64),
        ])
    })
}

async fn fill(
    store: &StoreHandle,
    partition: &mut BenchPartition,
    arguments: &KeysBench,
    keys: u64,
) -> Result<(), Failure> {
    let value = vec![b'v'; arguments.value_bytes as usize];
    let mut pending = Vec::new();
    let mut from = 0;
    while from < keys {
        let until = keys.min(from + u64::from(arguments.batch_records));
        let mut batch = BatchBuilder::new();
        (from..until).for_each(|n| batch.push(0, Some(&key(n)), Some(&value), &[]));
        let batch = batch.finish().ok_or_else(|| Failure::failed("an empty batch"))?;
        let append = partition.append(split_produced_batches(batch).map_err(Failure::failed)?);
        let slot = store.reserve(&partition.log).await.map_err(Failure::failed)?;
        pending.push(slot.submit(append, None));
        if pending.len() == 256 || until == keys {
            for appended in pending.drain(..) {
                check_appended(&appended.await.map_err(Failure::failed)?)?;
            }
        }
        from = until;
    }
    Ok(())
}

/// Keys of equal length that are not in sorted order.
fn key(n: u64) -> Bytes {
    Bytes::from(format!("key-{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
}

fn shuffled(n: u64) -> u64 {
    n.wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(31)
}

struct KeyLookups<'a> {
    store: &'a StoreHandle,
    clock: &'a dyn Clock,
    id: PartitionId,
    below: Offset,
}

/// The result of many lookups.
struct LookupTotals {
    nanos: Histogram<u64>,
    found: u64,
    /// Read system calls.
    reads: u64,
}

impl KeyLookups<'_> {
    fn run(&self, lookups: u64, key: impl Fn(u64) -> Bytes) -> Result<LookupTotals, Failure> {
        let nanos = Histogram::new_with_bounds(1, 60_000_000_000, 3).expect("good bounds");
        let mut totals = LookupTotals { nanos, found: 0, reads: 0 };
        let reads = read_syscalls();
        for n in 0..lookups {
            let lookup = KeyLookup {
                key: key(n),
                below: self.below,
                records_max: 1,
                bytes_max: usize::MAX,
                deadline: MonotonicTime(u64::MAX),
            };
            let began = self.clock.monotonic();
            let found = self.store.find_blocking(self.id, &lookup).map_err(Failure::failed)?;
            let elapsed = self.clock.monotonic().since(began);
            totals.nanos.saturating_record(elapsed.as_nanos() as u64);
            totals.found += found.len() as u64;
        }
        totals.reads = read_syscalls().saturating_sub(reads);
        Ok(totals)
    }
}

/// Read system calls of this process so far; 0 if unknown.
fn read_syscalls() -> u64 {
    let io = std::fs::read_to_string(PathBuf::from("/proc/self/io")).unwrap_or_default();
    let calls = io.lines().find_map(|line| line.strip_prefix("syscr: "));
    calls.and_then(|calls| calls.trim().parse().ok()).unwrap_or(0)
}
