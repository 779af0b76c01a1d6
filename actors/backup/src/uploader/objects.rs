//! Builds and uploads objects: from the log, or from the small objects that they replace.

use super::Uploader;
use super::round::UploadRound;
use futures::TryStreamExt;
use pyralog_bugs::ClusterBug;
use pyralog_log::ReplicaBatch;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset};
use pyralog_partition::ReaderPool;
use pyralog_tier::{BuiltObject, MergeLimits, ObjectBuilder, ObjectEntry, TierManifest};
use std::ops::Range;
use std::time::Duration;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

/// An object reserves at least this share of a full one, which limits the uploads of a node to 32.
const SMALLEST_SHARE: u64 = 16;
/// Compaction keeps tombstones for this time after an upload has begun a further object.
const TOMBSTONE_HOLD: Duration = Duration::from_secs(300);

impl Uploader {
    /// The size of a full object. `retention.bytes` removes whole objects, so they follow `segment.bytes` then.
    pub(super) fn object_bytes(&self) -> u64 {
        let limit = self.settings.cleanup.retention_bytes.filter(|_| self.settings.is_tiered());
        let on_this_line = self.backups.options.object_bytes / self.backups.tier.bucket.slowdown();
        on_this_line.min(limit.map_or(u64::MAX, |_| self.settings.segment_bytes))
    }

    /// On a slow line, an object also reserves what it is smaller by. So fewer bytes share the line, and each upload
    /// ends within its time limit.
    async fn reserve_memory(&self, bytes: u64) -> SemaphorePermit<'_> {
        let (backups, slowdown) = (&self.backups, self.backups.tier.bucket.slowdown());
        let reserved = (bytes * slowdown).min(backups.options.object_bytes);
        backups.upload_memory.acquire_many(reserved as u32).await.expect("it is never closed")
    }

    /// Uploads the next object of a round.
    pub(super) async fn upload_object(&self, round: &mut UploadRound) -> Result<(), ApiError> {
        let (log, options, mut from) = (&self.served.log, &self.backups.options, round.next.end);
        let estimate =
            (2 * log.estimated_bytes_from(from)).max(options.object_bytes / SMALLEST_SHARE);
        let bytes_max = estimate.min(self.object_bytes());
        let _memory = self.reserve_memory(bytes_max).await;
        let mut builder = ObjectBuilder::new(options.block_bytes);
        while from < round.end && builder.bytes() < bytes_max {
            let batches =
                self.read_committed(round, from, (bytes_max - builder.bytes()) as usize).await?;
            from = batches[batches.len() - 1].end();
            builder = self.backups.push_all(builder, batches).await;
            if self.settings.cleanup.policy.compacts() {
                // Compaction may have removed a record of this read for one in any sealed segment.
                round.end = round.end.max(log.sealed_end().min(log.stable_end()));
            }
        }
        if round.plan.is_atomic && from < round.end {
            log.keep_tombstones_for(TOMBSTONE_HOLD.min(options.interval));
        }
        let (entry, last_epoch) = self.put(builder, &round.next).await?;
        round.next.push(entry, last_epoch);
        Ok(())
    }

    /// At least one batch. They continue the round at `from`.
    async fn read_committed(
        &self,
        round: &UploadRound,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReplicaBatch>, ApiError> {
        let (log, bytes_max) = (&self.served.log, bytes_max.min(self.backups.options.block_bytes));
        let read = self
            .served
            .store
            .read_log_on(ReaderPool::Background, log, move |log| {
                log.read_for_backup(from, bytes_max)
            })
            .await?;
        let lacks_tombstones = log.tombstones_removed_below()
            > from.max(round.tombstones_removed_below)
            && !ClusterBug::BackupMissesTombstone.is_planted();
        if read.log_start > from || lacks_tombstones {
            let message =
                "retention or compaction has removed records during their upload; trying again";
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        }
        match read.batches.first() {
            // The log start can lie within a batch.
            Some(first) if first.base() == from || from == round.next.start => Ok(read.batches),
            _ => Err(ApiError::new(
                ErrorCode::Unavailable,
                format!("no committed batch begins at offset {from}; trying again"),
            )),
        }
    }

    /// Extends a manifest to `end` by an object without records.
    pub(super) async fn cover_lost_offsets(
        &self,
        next: &mut TierManifest,
        end: Offset,
    ) -> Result<(), ApiError> {
        if next.end < end {
            let builder = ObjectBuilder::new(self.backups.options.block_bytes);
            let builder = self
                .backups
                .push_all(builder, ReplicaBatch::covering(next.end..end, next.last_epoch))
                .await;
            let (entry, last_epoch) = self.put(builder, next).await?;
            next.push(entry, last_epoch);
        }
        Ok(())
    }

    /// A failure does not stop the uploads, because one of the small objects may be damaged.
    pub(super) async fn merge_if_due(&mut self) {
        let limits = MergeLimits {
            object_bytes: self.object_bytes(),
            objects: self.backups.options.small_objects_max,
        };
        if Instant::now() >= self.next_merge
            && let Some(small) = self.manifest.objects_to_merge(limits, &self.settings.cleanup)
            && let Err(error) = self.merge(small).await
        {
            tracing::warn!(partition = self.name(), %error, "small objects are not merged for now");
            self.next_merge = Instant::now() + self.backups.options.interval;
        }
    }

    /// Reads from the bucket, because the records may have left the disks.
    async fn merge(&mut self, positions: Range<usize>) -> Result<(), ApiError> {
        let (mut next, small) = (self.successor(), &self.manifest.objects[positions.clone()]);
        let memory = self.reserve_memory(self.object_bytes()).await;
        let mut builder = ObjectBuilder::new(self.backups.options.block_bytes);
        let mut scan = self.folder.scan(small, next.start);
        while let Some(batches) = scan.try_next().await? {
            if builder.end().zip(batches.first()).is_some_and(|(end, first)| first.base() != end) {
                return Err(ApiError::new(
                    ErrorCode::NotSupported,
                    "an object was cut within a batch",
                ));
            }
            builder = self.backups.push_all(builder, batches).await;
        }
        let (mut merged, _) = self.put(builder, &next).await?;
        let (first, last) = (&small[0], &small[small.len() - 1]);
        merged.offsets = merged.clamp(&(first.offsets.start..last.offsets.end));
        merged.uploaded_ms = *first.uploaded_ms.start()..=*last.uploaded_ms.end();
        next.objects.splice(positions, [merged]);
        drop((scan, memory));
        self.commit(next).await
    }

    /// Returns the entry of the object, and the epoch of its last batch.
    async fn put(
        &self,
        builder: ObjectBuilder,
        next: &TierManifest,
    ) -> Result<(ObjectEntry, LeaderEpoch), ApiError> {
        let (number, random) = (next.number, self.backups.entropy.next_u64().max(1));
        let now_ms = self.served.store.retention_time().latest.0;
        let built = self
            .backups
            .tier
            .bucket
            .in_background(async move { builder.finish(number, random, now_ms) })
            .await;
        let BuiltObject { entry, last_epoch, chunks } = built.expect("the object has a batch");
        self.folder.put(entry.name, chunks).await?;
        Ok((entry, last_epoch))
    }
}
