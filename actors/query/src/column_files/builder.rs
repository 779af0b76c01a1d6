//! The task that visits each partition that this node leads. It has one thread of low priority.

use super::ColumnFiles;
use super::partition::{FileBasis, PartitionFiles};
use pyralog_disk::{BackgroundRuntime, BackgroundThreads};
use pyralog_model::{LogNumber, PartitionId};
use pyralog_shen::LogMetadata;
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// With less free space, all files are removed to make room for records.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// How long a former leader keeps its files. After a restart, it usually leads again.
const FORMER_LEADER_TIME: Duration = Duration::from_secs(600);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn run(files: Arc<ColumnFiles>) -> Result<(), ActorProcessingErr> {
    files.shen.view().wait_until_joined().await;
    let runtime = start_thread()?;
    let builder = FileBuilder {
        files,
        partitions: BTreeMap::new(),
        unused_since: BTreeMap::new(),
        last_cleanup: None,
    };
    runtime.handle().spawn(builder.run()).await?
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
}

impl FileBuilder {
    async fn run(mut self) -> Result<(), ActorProcessingErr> {
        let mut directories = self.files.shen.view().watch_directory();
        let mut schemas_read_at = Instant::now();
        loop {
            let mut logs = self.files.shen.view().logs();
            logs.retain(|log| self.files.fingerprint(log).is_some());
            let has_room = logs.is_empty()
                || !self.files.folder.free_bytes().is_ok_and(|free| free < FREE_BYTES_MIN);
            self.follow_leaders(&logs, has_room);
            self.clean_up(logs.iter().filter(|_| has_room).map(|log| log.number).collect());
            // A build can take seconds, so the existing files of all partitions are listed first.
            for partition in self.partitions.values_mut().filter(|partition| !partition.is_loaded())
            {
                partition.step().await;
            }
            if !self.partitions.is_empty() && schemas_read_at.elapsed() >= self.files.settings.delay
            {
                self.files.registry.catch_up(&self.files.shen.for_all_nodes()).await;
                schemas_read_at = Instant::now();
            }
            let mut has_worked = false;
            for partition in self.partitions.values_mut() {
                has_worked |= partition.step().await;
            }
            if logs.is_empty() {
                directories.changed().await?;
            }
            if !has_worked {
                sleep(self.files.settings.tick()).await;
            }
        }
    }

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
