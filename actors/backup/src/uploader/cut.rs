//! `log cut-backup`: makes a damaged or diverged backup agree with its log again.

use super::Uploader;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_bucket::{ListedObject, PartitionFolder};
use pyralog_model::{ApiError, ErrorCode, Offset};
use pyralog_tier::{ObjectEntry, ObjectName, Paging, RecordLoss, TierManifest, newest_cover};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const CONCURRENT_READS: usize = 16;

impl Uploader {
    /// The local records are uploaded again. A tiered log keeps the cold records that the bucket still has.
    pub(super) async fn cut(&mut self) -> Result<(), ApiError> {
        self.correct_manifest().await?;
        // Known damage keeps the records on the disks, so it counts until no manifest names a lost object.
        self.sweep_error = None;
        Ok(())
    }

    async fn correct_manifest(&mut self) -> Result<(), ApiError> {
        self.recheck_damaged().await?;
        match self.load().await {
            Err(error)
                if matches!(error.code, ErrorCode::TierDiverged | ErrorCode::StorageCorrupt) => {}
            Err(error) => return Err(error),
            Ok(()) if self.manifest.is_tiered && self.lacks_objects().await? => {}
            Ok(()) => {
                self.must_rewrite = !self.manifest.is_tiered;
                self.set_checked(true);
                return Ok(());
            }
        }
        let id = self.served.log.id();
        self.backups.shen.records().confirm_leadership(id).await?;
        let (readable, highest) = self.folder.manifests().newest_readable().await?;
        if let Some(readable) = readable.filter(|readable| readable.number > self.manifest.number) {
            self.manifest = Arc::new(readable);
        }
        let known = self.backups.directory().known_manifest(id);
        let (mut next, start) = (self.successor(), self.served.log.bounds().0);
        let mut listed = self.folder.objects().await?;
        // Later objects must have higher names than all that are given up.
        let highest = highest.max(listed.keys().next_back().map_or(0, |name| name.manifest));
        listed.retain(|name, _| !self.damaged.contains(name));
        next.number = next.number.max(highest.max(known.map_or(0, |it| it.number)) + 1);
        (next.rewrites, next.paging) = (next.rewrites + 1, Paging::default());
        let was_tiered = known.map_or(self.manifest.number == 0, |it| it.is_tiered);
        next.is_tiered = (next.is_tiered || was_tiered) && self.settings.is_tiered();
        match next.is_tiered {
            true => self.keep_cold_records(&mut next, listed, start).await?,
            false => next.restart_at(start),
        }
        tracing::warn!(partition = self.name(), from = %start, "the backup is cut, and uploaded again");
        self.urgent_end = self.served.log.stable_end();
        self.commit(next).await?;
        self.folder.put_end_mark(self.manifest.number, start).await
    }

    async fn lacks_objects(&self) -> Result<bool, ApiError> {
        let listed = self.folder.objects().await?;
        let is_lost = |it: &ObjectEntry| {
            self.damaged.contains(&it.name) || self.folder.check_listed(it, &listed).is_err()
        };
        Ok(self.manifest.objects.iter().any(is_lost))
    }

    /// Makes the manifest end at the log start. It loses the objects that are missing or damaged, and gains those of
    /// manifests that are lost.
    async fn keep_cold_records(
        &self,
        next: &mut TierManifest,
        listed: BTreeMap<ObjectName, ListedObject>,
        end: Offset,
    ) -> Result<(), ApiError> {
        next.truncate(end);
        let deleted_before = PartitionFolder::deleted_before(&listed, i64::MAX);
        next.raise_start(self.served.log.visible_start().max(deleted_before).min(end));
        let mut objects = std::mem::take(&mut next.objects);
        objects.retain(|object| self.folder.check_listed(object, &listed).is_ok());
        objects.extend(self.recover_objects(listed, next.end..end).await?);
        next.end = next.start;
        for object in objects {
            self.give_up_until(next, object.offsets.start).await?;
            next.push(object, next.writer_epoch);
        }
        self.give_up_until(next, end).await
    }

    async fn give_up_until(&self, next: &mut TierManifest, end: Offset) -> Result<(), ApiError> {
        if next.end >= end {
            return Ok(());
        }
        tracing::warn!(partition = self.name(), from = %next.end, before = %end, "no object has these offsets; they are given up");
        let first = next.loss.map_or(next.end, |earlier| earlier.first.min(next.end));
        next.loss = Some(RecordLoss { manifest: next.number, epoch: next.writer_epoch, first });
        if next.objects.is_empty() {
            next.raise_start(end);
        }
        self.cover_lost_offsets(next, end).await
    }

    /// The intact objects that are newer than the last readable manifest and have any of these offsets.
    async fn recover_objects(
        &self,
        mut listed: BTreeMap<ObjectName, ListedObject>,
        offsets: Range<Offset>,
    ) -> Result<Vec<ObjectEntry>, ApiError> {
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        let end_marks: Vec<_> = listed.keys().copied().filter(ObjectName::is_end_mark).collect();
        listed.retain(|name, _| name.manifest > self.manifest.number && name.base < offsets.end);
        let recover = |(name, object)| async move {
            match self.folder.recover(name, &object).await {
                Err(error) if error.code == ErrorCode::StorageCorrupt => Ok(None),
                recovered => recovered.map(Some),
            }
        };
        let recovered = stream::iter(listed).map(recover).buffered(CONCURRENT_READS).boxed();
        let recovered: Vec<_> = recovered.try_collect().await?;
        Ok(newest_cover(recovered.into_iter().flatten().collect(), &end_marks, &offsets))
    }
}
