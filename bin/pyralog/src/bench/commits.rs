//! `bench commits`: makes one small record durable in each of many partitions, in process. For
//! comparison it also writes the same records to one file per partition, with one sync per record.

use super::bench_store::{BenchPartition, BenchStore, check_appended, temporary_path};
use super::{LatencyHistogram, MeasurementReport, payload};
use bytes::Bytes;
use clap::Args;
use pyralog_client::flags::OutputFlag;
use pyralog_env::{Clock, Disk, DiskFile, RealClock, RealDisk, RealEntropy};
use pyralog_log::LogOptions;
use pyralog_model::{BatchHeader, Durability, PartitionId, split_produced_batches};
use pyralog_partition::StoreHandle;
use pyralog_text::failure::Failure;
use serde_json::json;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

#[derive(Debug, Args)]
pub struct CommitsBench {
    /// Directory for the partitions; selects the disk to measure
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Numbers of partitions to measure; each partition has one record in flight
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 100, 1_000], value_name = "N,…", value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub partitions: Vec<u32>,
    /// Size of a record's value in bytes
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=16_000_000))]
    pub record_bytes: u32,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    /// Write the WAL through the page cache with fdatasync instead of direct I/O
    #[arg(long)]
    pub buffered_wal: bool,
    /// Write large batches to the WAL too, instead of directly into segments
    #[arg(long)]
    pub no_bulk: bool,
    #[command(flatten)]
    pub output: OutputFlag,
}

/// Concurrent tasks that append, or threads that write files. The partitions are spread over them.
const TASKS: usize = 16;
/// Bytes that are written twice before the measurement. They are more than the WAL holds, so the second
/// time ends when all WAL files and segments exist.
const WARMUP_BYTES: usize = 300_000_000;

/// The result for one way of writing.
struct CommitMeasurement {
    records: u64,
    seconds: f64,
    latency: LatencyHistogram,
    /// Bytes written to the block device, if the kernel reports them.
    disk_bytes: Option<u64>,
}

pub async fn run(arguments: &CommitsBench) -> Result<MeasurementReport, Failure> {
    let settings = json!({
        "record_bytes": arguments.record_bytes, "seconds": arguments.seconds,
        "wal": if arguments.buffered_wal { "fdatasync" } else { "direct" },
        "bulk": if arguments.no_bulk { "through the WAL" } else { "into segments" },
    });
    let mut report = MeasurementReport::new("commits", settings, Some(&arguments.dir));
    for &partitions in &arguments.partitions {
        let dir = temporary_path(&arguments.dir, "commits");
        let store = measure_store(arguments, partitions, &dir).await;
        let files = match store.is_ok() && !arguments.buffered_wal && !arguments.no_bulk {
            true => measure_files(arguments, partitions, &dir).await.map(Some),
            false => Ok(None),
        };
        // Remove the files even if the measurement failed.
        let removed = RealDisk.remove_dir_all(&dir);
        let layouts = [("store", Some(store?)), ("file_each", files?)];
        removed.map_err(Failure::failed)?;
        for (layout, found) in layouts {
            let Some(found) = found else { continue };
            let bytes = found.records as f64 * f64::from(arguments.record_bytes);
            let name = |measure: &str| format!("{layout}_of_{partitions}_{measure}");
            report = report
                .with_value(&name("records_per_second"), found.records as f64 / found.seconds)
                .with_value(&name("p50_ms"), found.latency.percentiles().p50)
                .with_value(&name("p99_ms"), found.latency.percentiles().p99)
                .with_value(
                    &name("written_for_each_byte"),
                    match found.disk_bytes {
                        Some(written) => written as f64 / bytes,
                        None => f64::NAN,
                    },
                );
        }
    }
    Ok(report)
}

/// The partitions that one task appends to.
struct TaskPartitions {
    store: StoreHandle,
    partitions: Vec<BenchPartition>,
}

async fn measure_store(
    arguments: &CommitsBench,
    partitions: u32,
    dir: &Path,
) -> Result<CommitMeasurement, Failure> {
    let mut options = LogOptions { wal_direct: !arguments.buffered_wal, ..LogOptions::default() };
    if arguments.no_bulk {
        options.direct_write_bytes_min = usize::MAX;
        options.sole_direct_write_bytes_min = usize::MAX;
    }
    let bench_store = BenchStore::open(dir, options).await?;
    let mut shares: Vec<TaskPartitions> = (0..TASKS.min(partitions as usize))
        .map(|_| TaskPartitions { store: bench_store.handle.clone(), partitions: Vec::new() })
        .collect();
    let tasks = shares.len();
    for partition in 0..partitions {
        let id = PartitionId::new(1, partition);
        let log = bench_store.handle.create_partition(id, Durability::Fsync).await;
        let log = log.map_err(Failure::failed)?;
        let opened = BenchPartition::open(&bench_store.handle, log).await?;
        shares[partition as usize % tasks].partitions.push(opened);
    }
    let warm_bytes = (WARMUP_BYTES / partitions as usize).clamp(1_000, 100_000);
    let (warm, rounds) =
        (single_record_batch(warm_bytes)?, WARMUP_BYTES / partitions as usize / warm_bytes);
    let shares =
        run_tasks(shares, &bench_store.clock, &warm, move |round, _| round < 2 * rounds).await?;
    let record = single_record_batch(arguments.record_bytes as usize)?;
    let before = device_bytes_written(dir);
    let began = bench_store.clock.monotonic();
    let until = began + Duration::from_secs(arguments.seconds);
    let clock = Arc::clone(&bench_store.clock);
    let shares = shares.into_iter().map(|(share, _)| share).collect();
    let done =
        run_tasks(shares, &clock, &record, move |_, clock| clock.monotonic() < until).await?;
    let seconds = clock.monotonic().since(began).as_secs_f64();
    let mut latency = LatencyHistogram::default();
    done.iter().for_each(|(_, result)| latency.add(result));
    drop(done);
    // Closing writes all WAL contents into segments, so the device counter includes them.
    bench_store.close().await?;
    let disk_bytes = device_bytes_written(dir).zip(before).map(|(after, before)| after - before);
    Ok(CommitMeasurement { records: latency.count(), seconds, latency, disk_bytes })
}

/// A batch with one record of about `bytes` bytes.
fn single_record_batch(bytes: usize) -> Result<(BatchHeader, Bytes), Failure> {
    let (batch, _) = payload::batch(&RealEntropy, RealClock::new().wall().0, bytes, bytes);
    let mut batches = split_produced_batches(batch).map_err(Failure::failed)?;
    batches.pop().ok_or_else(|| Failure::failed("an empty batch"))
}

/// Each task appends one batch to each of its partitions, waits for all of them, and repeats while
/// `should_continue` is true.
async fn run_tasks(
    shares: Vec<TaskPartitions>,
    clock: &Arc<dyn Clock>,
    batch: &(BatchHeader, Bytes),
    should_continue: impl Fn(usize, &dyn Clock) -> bool + Clone + Send + 'static,
) -> Result<Vec<(TaskPartitions, LatencyHistogram)>, Failure> {
    let mut tasks = JoinSet::new();
    for mut share in shares {
        let (clock, batch, should_continue) =
            (Arc::clone(clock), batch.clone(), should_continue.clone());
        tasks.spawn(async move {
            let mut latency = LatencyHistogram::default();
            for round in 0.. {
                if !should_continue(round, &*clock) {
                    break;
                }
                share.append_to_all(&*clock, &batch, &mut latency).await?;
            }
            Ok::<_, Failure>((share, latency))
        });
    }
    let mut done = Vec::new();
    while let Some(result) = tasks.join_next().await {
        done.push(result.map_err(Failure::failed)??);
    }
    Ok(done)
}

impl TaskPartitions {
    async fn append_to_all(
        &mut self,
        clock: &dyn Clock,
        batch: &(BatchHeader, Bytes),
        latency: &mut LatencyHistogram,
    ) -> Result<(), Failure> {
        let mut waiting = Vec::with_capacity(self.partitions.len());
        for partition in &mut self.partitions {
            let append = partition.append(vec![batch.clone()]);
            let slot = self.store.reserve(&partition.log).await.map_err(Failure::failed)?;
            waiting.push((clock.monotonic(), slot.submit(append, None)));
        }
        for (submitted, response) in waiting {
            check_appended(&response.await.map_err(Failure::failed)?)?;
            latency.record(clock.monotonic().since(submitted));
        }
        Ok(())
    }
}

/// Appends the same records to one file per partition and syncs after each record.
async fn measure_files(
    arguments: &CommitsBench,
    partitions: u32,
    dir: &Path,
) -> Result<CommitMeasurement, Failure> {
    let record = vec![7; arguments.record_bytes as usize];
    let mut shares: Vec<Vec<Arc<dyn DiskFile>>> = vec![Vec::new(); TASKS.min(partitions as usize)];
    let count = shares.len();
    for partition in 0..partitions as usize {
        let file =
            RealDisk.create(&dir.join(format!("{partition}.file"))).map_err(Failure::failed)?;
        shares[partition % count].push(file);
    }
    RealDisk.sync_dir(dir).map_err(Failure::failed)?;
    let before = device_bytes_written(dir);
    let clock = Arc::new(RealClock::new());
    let began = clock.monotonic();
    let until = began + Duration::from_secs(arguments.seconds);
    let mut threads = JoinSet::new();
    for share in shares {
        let (clock, record) = (Arc::clone(&clock), record.clone());
        threads.spawn_blocking(move || -> io::Result<LatencyHistogram> {
            let mut latency = LatencyHistogram::default();
            for position in (0..).step_by(record.len()) {
                for file in &share {
                    let submitted = clock.monotonic();
                    file.write_all_at(&record, position)?;
                    file.sync_data()?;
                    latency.record(clock.monotonic().since(submitted));
                    if clock.monotonic() >= until {
                        return Ok(latency);
                    }
                }
            }
            Ok(latency)
        });
    }
    let mut latency = LatencyHistogram::default();
    while let Some(result) = threads.join_next().await {
        latency.add(&result.map_err(Failure::failed)?.map_err(Failure::failed)?);
    }
    let seconds = clock.monotonic().since(began).as_secs_f64();
    let disk_bytes = device_bytes_written(dir).zip(before).map(|(after, before)| after - before);
    Ok(CommitMeasurement { records: latency.count(), seconds, latency, disk_bytes })
}

/// Bytes written to the block device of a directory since the machine started. This includes the
/// file system's journal and writes of other processes.
fn device_bytes_written(dir: &Path) -> Option<u64> {
    let device = std::fs::metadata(dir).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let stat = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    let sectors: u64 = stat.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512)
}
