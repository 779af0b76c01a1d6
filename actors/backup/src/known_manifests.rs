//! Tells the directory which partitions have manifests, so that a bucket that lacks them is noticed.

use crate::backoff::{AWAITED_PAUSE_MAX, next_pause};
use crate::backups::Backups;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{BackupCommand, BucketId, Directory, KnownManifest, LogEntry};
use pyralog_model::{ApiError, Durability, PartitionId};
use pyralog_tier::TierManifest;
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// This many manifests fit into a command of the directory.
const MANIFESTS_PER_COMMAND: usize = 2_000;
/// The manifests of a new log arrive within this time of each other, and share a command.
const GATHER_TIME: Duration = Duration::from_millis(50);

/// The manifests of this node that the directory lacks.
pub(crate) type UnknownManifests = BTreeMap<(BucketId, PartitionId), KnownManifest>;

pub(crate) struct KnownManifestsJob(pub(crate) Arc<Backups>);

impl PeriodicJob for KnownManifestsJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let result = self.0.add_known_manifests().await;
        self.0.tier.set_task_result("known manifests", &result);
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    fn pause_after_error(&self, _: &ActorProcessingErr, last: Duration) -> JobPause {
        JobPause::Exactly(next_pause(last, AWAITED_PAUSE_MAX))
    }

    async fn woken(&mut self) {
        let _ = self.0.unknown_manifests.subscribe().wait_for(|all| !all.is_empty()).await;
        sleep(GATHER_TIME).await;
    }
}

impl Backups {
    /// Returns true if the directory knows this manifest, or an earlier one that is tiered if this one is.
    /// Otherwise the job of this file will tell it.
    pub(crate) fn make_known(
        &self,
        bucket: BucketId,
        id: PartitionId,
        manifest: &TierManifest,
    ) -> bool {
        let TierManifest { number, is_tiered, .. } = *manifest;
        let known = self.directory().known_manifest(id);
        let is_known = number == 0 || known.is_some_and(|it| it.is_tiered || !is_tiered);
        if !is_known {
            let manifest = KnownManifest { number, is_tiered };
            self.unknown_manifests.send_modify(|all| _ = all.insert((bucket, id), manifest));
        }
        is_known
    }

    /// Looks in the bucket for the manifests of logs whose uploads are disabled, and tells the directory. A restore takes
    /// only those that the catalog knows, and such a log has no uploader that would report them again after a crash.
    ///
    /// `searched` is the directory of the last search.
    pub(crate) async fn find_manifests_without_uploader(
        &self,
        searched: &mut Arc<Directory>,
    ) -> Result<(), ApiError> {
        let directory = self.directory();
        // Each change of a log gives it a new entry, also if a later change undoes it.
        let is_searched =
            |log: &LogEntry| searched.log_by_number(log.number).is_some_and(|it| ptr::eq(it, log));
        let mut ids: Vec<PartitionId> = directory
            .logs()
            .filter(|log| log.settings.durability == Durability::Fsync)
            .filter(|log| !log.settings.is_backed_up() && !is_searched(log))
            .flat_map(LogEntry::partition_ids)
            .filter(|id| directory.known_manifest(*id).is_none())
            .collect();
        if !ids.is_empty() {
            let (bucket, logs) = (self.tier.connection().await?, self.folder().logs().await?);
            ids.retain(|id| logs.contains(&id.log) && directory.log_restore(id.log).is_none());
            let mut found = BTreeSet::new();
            for id in ids {
                let manifests = self.folder().partition(id).manifests();
                // Obelisks that have lost changes can give out the number of a log again.
                if let (Some(manifest), _) = manifests.newest_readable().await?
                    && self.follows_directory(&manifest.directory).await?
                    && !self.make_known(bucket, id, &manifest)
                {
                    found.insert((bucket, id));
                }
            }
            while self.unknown_manifests.borrow().keys().any(|it| found.contains(it)) {
                self.add_known_manifests().await?;
            }
        }
        *searched = directory;
        Ok(())
    }

    async fn add_known_manifests(&self) -> Result<(), ApiError> {
        let mut unknown = self.unknown_manifests.borrow().clone();
        let Some(bucket) = unknown.keys().next().map(|(bucket, _)| *bucket) else { return Ok(()) };
        unknown.retain(|(other, _), _| *other == bucket);
        let manifests: Vec<_> =
            unknown.into_iter().map(|((_, id), it)| (id, it)).take(MANIFESTS_PER_COMMAND).collect();
        let command = BackupCommand::AddKnownManifests { bucket, manifests: manifests.clone() };
        self.shen.admin().change_backup(command).await.map_err(|error| {
            let message = format!(
                "tiered logs keep their records on the disks until the Obelisks know of their first \
                 uploads: {error}"
            );
            ApiError::new(error.code, message)
        })?;
        self.unknown_manifests.send_modify(|all| {
            for (id, added) in manifests {
                all.extract_if((bucket, id)..=(bucket, id), |_, it| *it == added).for_each(drop);
            }
        });
        Ok(())
    }
}
