//! Writes the records of a backup to the replica, as a follower does.

use super::PartitionRestore;
use super::group_offsets::group_corrections;
use super::queues::queue_corrections;
use crate::backups::with_remedy;
use futures::TryStreamExt;
use pyralog_bugs::ClusterBug;
use pyralog_directory::FilledPartition;
use pyralog_groups::GROUPS_LOG;
use pyralog_log::{CommitterRequest, CommitterResponse, FollowerPosition, ReplicaBatch};
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset};
use pyralog_ouroboros::epoch_after_gap;
use pyralog_partition::StoreHandle;
use pyralog_tier::TierManifest;
use std::sync::Arc;

/// The end of a replica that is being filled.
struct ReplicaWriter {
    store: StoreHandle,
    position: FollowerPosition,
}

impl PartitionRestore<'_> {
    pub(super) async fn fill(&self, manifest: &TierManifest) -> Result<FilledPartition, ApiError> {
        let floor = self.catalog.known_epoch(self.source.log);
        // The gap tells consumers, triggers and durable actors that records may be lost.
        let filled = FilledPartition {
            end: manifest.end,
            epoch: epoch_after_gap(manifest.writer_epoch.max(manifest.last_epoch).max(floor)),
        };
        if manifest.end == Offset::ZERO {
            return Ok(filled);
        }
        let store = self.backups.store()?;
        let log = store.create_partition(self.id, self.log.settings.durability).await?;
        log.set_segment_bytes(self.log.settings.segment_bytes);
        let position = match store.submit(CommitterRequest::Open(Arc::clone(&log))).await? {
            CommitterResponse::Opened(opened) => {
                FollowerPosition::at_end_of(&log, opened.generation)
            }
            other => return Err(refusal(other)),
        };
        let mut writer = ReplicaWriter { store: store.clone(), position };
        if !manifest.is_tiered {
            if manifest.has_gaps() {
                // This also saves the marks, without which a restart would not look for the gaps.
                store.raise_tombstones_removed_below(&log, manifest.end).await?;
            }
            let remedy = format!(
                "it is a copy of an object in {}/logs/{}. Replace the copy by an intact version of the original",
                self.source.cluster, self.source.log.0
            );
            self.download(manifest, &mut writer)
                .await
                .map_err(|error| with_remedy(error, &remedy))?;
        }
        writer.skip_to(manifest.end, manifest.last_epoch).await?;
        store
            .remove_before(&log, if manifest.is_tiered { manifest.end } else { manifest.start })
            .await?;
        if self.log.name.as_str() == GROUPS_LOG {
            writer
                .append(
                    group_corrections(&store, &log, self.directory, self.point.is_some()).await?,
                )
                .await?;
        } else if self.log.name.as_str() == self.backups.queues.log {
            let correct = self.backups.queues.correct;
            writer.append(queue_corrections(&store, &log, self.directory, correct).await?).await?;
        }
        // Clients may remember the epoch of a deleted log with this name.
        Ok(FilledPartition {
            epoch: filled.epoch.max(LeaderEpoch(log.node_floor().0 + 1)),
            ..filled
        })
    }

    async fn download(
        &self,
        manifest: &TierManifest,
        writer: &mut ReplicaWriter,
    ) -> Result<(), ApiError> {
        let (folder, from) =
            (self.backups.folder().partition(self.id), writer.position.end().max(manifest.start));
        let mut scan = folder.scan(manifest.objects_in(&(from..manifest.end)), from);
        while let Some(mut batches) = scan.try_next().await? {
            if !self.source.is_whole_cluster || ClusterBug::RestoreDropsSessions.is_planted() {
                // A running producer begins anew in the new log, and its batches would count as duplicates.
                batches = batches.into_iter().map(ReplicaBatch::without_session).collect();
            }
            writer.skip_to(batches[0].base(), batches[0].epoch().unwrap_or_default()).await?;
            writer.append(batches).await?;
            let share = (writer.position.end().0 - manifest.start.0) as f64
                / (manifest.end.0 - manifest.start.0) as f64;
            self.show_progress(
                self.copy_percent() + ((99 - self.copy_percent()) as f64 * share) as u64,
            );
        }
        Ok(())
    }
}

impl ReplicaWriter {
    async fn skip_to(&mut self, end: Offset, epoch: LeaderEpoch) -> Result<(), ApiError> {
        self.append(ReplicaBatch::covering(self.position.end()..end, epoch)).await
    }

    async fn append(&mut self, batches: Vec<ReplicaBatch>) -> Result<(), ApiError> {
        for append in self.position.appends(batches)? {
            match self.store.submit(CommitterRequest::Append(append)).await? {
                CommitterResponse::Appended(_) => {}
                other => return Err(refusal(other)),
            }
        }
        Ok(())
    }
}

fn refusal(response: CommitterResponse) -> ApiError {
    match response {
        CommitterResponse::Refused(error) => error.into(),
        other => ApiError::new(
            ErrorCode::Internal,
            format!("the store answered a restore with {other:?}; please report it"),
        ),
    }
}
