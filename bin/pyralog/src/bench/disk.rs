//! `bench disk`: how fast the disk makes bytes durable without Pyralog. Appends to a file and
//! calls `fdatasync` after each write, or writes in the same way as the WAL.

use super::bench_store::temporary_path;
use super::{LatencyHistogram, ThroughputReport};
use clap::Args;
use pyralog_client::flags::OutputFlag;
use pyralog_env::{Clock, Disk, DiskFile, Entropy, RealClock, RealDisk, RealEntropy};
use pyralog_text::failure::Failure;
use serde_json::json;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct DiskBench {
    /// Directory on the disk to measure
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Size of each synced write in bytes
    #[arg(long, default_value_t = 1_048_576, value_parser = clap::value_parser!(u32).range(1..=268_435_456))]
    pub write_bytes: u32,
    /// Write in the same way as the WAL: with direct I/O into a preallocated file. The size of a
    /// write must be a multiple of 4096 bytes
    #[arg(long)]
    pub wal: bool,
    /// Duration in seconds
    #[arg(long, default_value_t = 5, conflicts_with = "total_bytes")]
    pub seconds: u64,
    /// Total bytes to write, instead of a duration
    #[arg(long)]
    pub total_bytes: Option<u64>,
    #[command(flatten)]
    pub output: OutputFlag,
}

/// Length of the preallocated file for WAL-like writes.
const WAL_BYTES: u64 = 32 << 20;
/// Direct writes need a length, position and address that are multiples of this.
const PAGE_BYTES: usize = 4096;

pub fn run(arguments: &DiskBench) -> Result<ThroughputReport, Failure> {
    let failed = |error: io::Error| {
        Failure::failed(format!("cannot measure {}: {error}", arguments.dir.display()))
    };
    let path = temporary_path(&arguments.dir, "disk");
    if arguments.wal && !(arguments.write_bytes as usize).is_multiple_of(PAGE_BYTES) {
        return Err(Failure::failed("--wal requires a --write-bytes that is a multiple of 4096"));
    }
    let file = RealDisk.create(&path).map_err(failed)?;
    let measured = match arguments.wal {
        true => reopen_for_durable_writes(&file, &path).and_then(|file| measure(&file, arguments)),
        false => measure(&file, arguments),
    };
    // Remove the file even if the measurement failed, since it may have filled the disk.
    RealDisk.remove_file(&path).map_err(failed)?;
    let (bytes, elapsed, latency) = measured.map_err(failed)?;
    let (sync, kind) =
        if arguments.wal { ("direct", "filled before") } else { ("fdatasync", "extending") };
    let settings = json!({ "write_bytes": arguments.write_bytes, "sync": sync, "file": kind });
    let (dir, counted) = (Some(&*arguments.dir), (None, bytes));
    Ok(ThroughputReport::new("disk", settings, dir, elapsed, counted, &latency))
}

/// Fills the file with zeros and opens it again in a mode in which each write is durable when it
/// returns.
fn reopen_for_durable_writes(
    file: &Arc<dyn DiskFile>,
    path: &Path,
) -> io::Result<Arc<dyn DiskFile>> {
    let zeros = vec![0; 1 << 20];
    for position in (0..WAL_BYTES).step_by(zeros.len()) {
        file.write_all_at(&zeros, position)?;
    }
    file.sync_all()?;
    RealDisk.open_durable(path)?.ok_or_else(|| io::ErrorKind::Unsupported.into())
}

fn measure(
    file: &Arc<dyn DiskFile>,
    arguments: &DiskBench,
) -> io::Result<(u64, Duration, LatencyHistogram)> {
    let clock = RealClock::new();
    let len = arguments.write_bytes as usize;
    let mut buffer = vec![0; len + PAGE_BYTES];
    let begin = buffer.as_ptr().align_offset(PAGE_BYTES);
    let block = &mut buffer[begin..begin + len];
    RealEntropy.fill(block);
    let slots = if arguments.wal { WAL_BYTES / len as u64 } else { u64::MAX };
    let (mut written, mut latency) = (0, LatencyHistogram::default());
    let limit = arguments.total_bytes.unwrap_or(u64::MAX);
    let time_max = match arguments.total_bytes {
        Some(_) => Duration::MAX,
        None => Duration::from_secs(arguments.seconds),
    };
    let started = clock.monotonic();
    while written < limit && clock.monotonic().since(started) < time_max {
        let before = clock.monotonic();
        let slot = written / len as u64 % slots.max(1);
        file.write_all_at(block, slot * len as u64)?;
        if !arguments.wal {
            file.sync_data()?;
        }
        latency.record(clock.monotonic().since(before));
        written += len as u64;
    }
    Ok((written, clock.monotonic().since(started), latency))
}
