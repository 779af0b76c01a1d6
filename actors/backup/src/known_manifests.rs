//! Tells the directory which partitions have manifests, so that a bucket that lacks them is noticed.

use crate::backoff::{AWAITED_PAUSE_MAX, Backoff};
use crate::backups::Backups;
use pyralog_behaviour::Vitals;
use pyralog_directory::{BackupCommand, BucketId, KnownManifest};
use pyralog_model::{ApiError, PartitionId};
use pyralog_tier::TierManifest;
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// This many manifests fit into a command of the directory.
const MANIFESTS_PER_COMMAND: usize = 2_000;
/// The manifests of a new log arrive within this time of each other, and share a command.
const GATHER_TIME: Duration = Duration::from_millis(50);

/// The manifests of this node that the directory lacks.
pub(crate) type UnknownManifests = BTreeMap<(BucketId, PartitionId), KnownManifest>;

impl Backups {
    /// Returns true if the directory knows this manifest, or an earlier one that is tiered if this one is.
    /// Otherwise the task of this file will tell it.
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

    pub(crate) async fn run_known_manifests(
        self: Arc<Self>,
        vitals: Vitals,
    ) -> Result<(), ActorProcessingErr> {
        let (mut unknown, mut backoff) = (self.unknown_manifests.subscribe(), Backoff::default());
        loop {
            drop(unknown.wait_for(|all| !all.is_empty()).await?);
            sleep(GATHER_TIME).await;
            let result = self.add_known_manifests().await;
            self.tier.set_task_result("known manifests", &result);
            match result {
                Ok(()) => backoff = Backoff::default(),
                Err(error) => {
                    vitals.set_last_error(&error.message);
                    sleep(backoff.next_pause(AWAITED_PAUSE_MAX)).await;
                }
            }
        }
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
