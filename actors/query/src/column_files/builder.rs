//! The job that visits each partition that this node leads. It has one thread of low priority.

use super::ColumnFiles;
use super::partition::{FileBasis, PartitionFiles};
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals, run_job};
use pyralog_directory::Directory;
use pyralog_disk::{BackgroundRuntime, BackgroundThreads};
use pyralog_model::{LogNumber, PartitionId};
use pyralog_shen::LogMetadata;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// With less free space, all files are removed to make room for records.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// How long a former leader keeps its files. After a restart, it usually leads again.
const FORMER_LEADER_TIME: Duration = Duration::from_secs(600);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn child(files: &Arc<ColumnFiles>) -> ChildSpec {
    let files = Arc::clone(files);
    ChildSpec::task("files", "column-files", move |context| {
        Ok(run_on_thread(Arc::clone(&files), context.vitals()))
    })
}

async fn run_on_thread(files: Arc<ColumnFiles>, vitals: Vitals) -> JobResult {
    files.shen.view().wait_until_joined().await;
    let runtime = start_thread()?;
    let builder = FileBuilder {
        directories: files.shen.view().watch_directory(),
        files,
        partitions: BTreeMap::new(),
        unused_since: BTreeMap::new(),
        last_cleanup: None,
        schemas_read_at: Instant::now(),
        pause: JobPause::UntilWoken,
    };
    runtime.handle().spawn(run_job(builder, vitals)).await?
}

pub(super) fn start_thread() -> std::io::Result<BackgroundRuntime> {
    let (name, alive) = ("column-files", Arc::default());
    BackgroundRuntime::start(BackgroundThreads { name, count: 1, stack_bytes: 8 << 20, alive })
}

struct FileBuilder {
    files: Arc<ColumnFiles>,
    partitions: BTreeMap<PartitionId, PartitionFiles>,
    /// The folders of partitions that this node does not lead.
    unused_since: BTreeMap<PartitionId, Instant>,
    /// Its time, and the logs whose folders it has kept.
    last_cleanup: Option<(Instant, BTreeSet<LogNumber>)>,
    directories: watch::Receiver<Arc<Directory>>,
    schemas_read_at: Instant,
    pause: JobPause,
}

impl PeriodicJob for FileBuilder {
    async fn run(&mut self, vitals: &Vitals) -> JobResult {
        let mut logs = self.files.shen.view().logs();
        logs.retain(|log| self.files.fingerprint(log).is_some());
        let has_room = logs.is_empty()
            || !self.files.folder.free_bytes().is_ok_and(|free| free < FREE_BYTES_MIN);
        self.follow_leaders(&logs, has_room);
        self.clean_up(logs.iter().filter(|_| has_room).map(|log| log.number).collect());
        vitals.set_detail("partitions", self.partitions.len().to_string());
        // A build can take seconds, so the existing files of all partitions are listed first.
        for partition in self.partitions.values_mut().filter(|partition| !partition.is_loaded()) {
            partition.step().await;
        }
        if !self.partitions.is_empty()
            && self.schemas_read_at.elapsed() >= self.files.settings.delay
        {
            _ = self.files.shen.schemas().catch_up().await;
            self.schemas_read_at = Instant::now();
        }
        self.pause = match logs.is_empty() {
            true => JobPause::UntilWoken,
            false => JobPause::Exactly(self.files.settings.tick()),
        };
        for partition in self.partitions.values_mut() {
            if partition.step().await {
                self.pause = JobPause::Exactly(Duration::ZERO);
            }
        }
        let error = self.files.shared().lists.values().find_map(|list| list.error.clone());
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    fn pause(&self) -> JobPause {
        self.pause
    }

    async fn woken(&mut self) {
        let _ = self.directories.changed().await;
        sleep(self.files.settings.tick()).await;
    }
}

impl FileBuilder {
    /// Gives a new state to each partition whose basis has changed.
    fn follow_leaders(&mut self, logs: &[Arc<LogMetadata>], has_room: bool) {
        let mut earlier = std::mem::take(&mut self.partitions);
        for log in logs {
            let Some(fingerprint) = self.files.fingerprint(log) else { continue };
            for id in log.partition_ids().filter(|id| self.files.shen.view().leads(*id)) {
                let Ok(basis) = FileBasis::of(&self.files, log, id, fingerprint, has_room) else {
                    continue;
                };
                let kept = earlier.remove(&id).filter(|partition| partition.basis == basis);
                let new =
                    || PartitionFiles::new(Arc::clone(&self.files), Arc::clone(log), id, basis);
                self.partitions.insert(id, kept.unwrap_or_else(new));
                self.unused_since.remove(&id);
            }
        }
        let mut shared = self.files.shared();
        shared.lists.retain(|id, _| self.partitions.contains_key(id));
        shared.damaged.retain(|id, _| self.partitions.contains_key(id));
    }

    fn clean_up(&mut self, logs: BTreeSet<LogNumber>) {
        if self
            .last_cleanup
            .as_ref()
            .is_some_and(|(at, kept)| at.elapsed() < CLEANUP_INTERVAL && *kept == logs)
        {
            return;
        }
        let (earlier, now) = (std::mem::take(&mut self.unused_since), Instant::now());
        let removed = self.files.folder.retain_partitions(|id| {
            let since = earlier.get(&id).copied().unwrap_or(now);
            self.unused_since.insert(id, since);
            logs.contains(&id.log) && now - since < FORMER_LEADER_TIME
        });
        if let Err(error) = removed {
            tracing::warn!(%error, "unused column files stay on the disk");
        }
        self.last_cleanup = Some((now, logs));
    }
}
