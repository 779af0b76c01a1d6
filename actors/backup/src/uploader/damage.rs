//! Damage that a listing does not show. `backup verify` finds it, and tells the leader.

use super::Uploader;
use pyralog_model::{ApiError, ErrorCode, Offset};
use pyralog_tier::{ObjectEntry, ObjectName};
use std::ops::Range;
use tokio::time::Instant;

impl Uploader {
    /// Reads the object with this offset, and remembers if it is damaged.
    pub(super) async fn check_object(&mut self, offset: Offset) -> Result<(), ApiError> {
        if !self.is_checked {
            self.load().await.or_else(|error| match error.code {
                ErrorCode::TierDiverged => Ok(()),
                _ => Err(error),
            })?;
        }
        let objects = self.manifest.objects_in(&(offset..offset.plus(1)));
        let Some(name) = objects.first().map(|object| object.name) else { return Ok(()) };
        if let Some(error) = self.recheck(name).await? {
            self.sweep_error = Some(error);
            self.served.log.set_uploaded(Offset::ZERO);
        }
        Ok(())
    }

    /// Reads the damaged objects again, because an operator may have put them back. Returns what is left.
    pub(super) async fn recheck_damaged(&mut self) -> Result<Option<ApiError>, ApiError> {
        let mut first = None;
        for name in self.damaged.clone() {
            first = first.or(self.recheck(name).await?);
        }
        Ok(first)
    }

    /// Returns the damage of an object that the manifest names.
    async fn recheck(&mut self, name: ObjectName) -> Result<Option<ApiError>, ApiError> {
        let verified = match self.manifest.objects.iter().find(|it| it.name == name) {
            Some(object) => self.folder.verify(object).await,
            None => Ok(()),
        };
        match verified {
            Err(error) if error.code == ErrorCode::StorageCorrupt => {
                self.damaged.insert(name);
                Ok(Some(error))
            }
            verified => {
                verified?;
                self.damaged.remove(&name);
                Ok(None)
            }
        }
    }

    /// Uploads the local records of the damaged objects again. The next leader would not know the damage, and would
    /// remove these records.
    pub(super) async fn replace_damaged(&mut self) -> Result<(), ApiError> {
        if self.damaged.is_empty() || !self.is_checked {
            return Ok(());
        } else if !self.manifest.is_tiered {
            self.must_rewrite |=
                self.manifest.objects.iter().any(|it| self.damaged.contains(&it.name));
            self.next_sweep = Instant::now();
            return self.upload_if_due().await;
        }
        let local_start = self.served.log.bounds().0;
        let (mut next, objects) = (self.successor(), &self.manifest.objects);
        let is_replaced =
            |it: &ObjectEntry| self.damaged.contains(&it.name) && it.offsets.end > local_start;
        if !objects.iter().any(is_replaced) {
            return Ok(());
        }
        next.objects.clear();
        for object in objects {
            if !is_replaced(object) {
                next.objects.push(object.clone());
                continue;
            }
            let Range { start, end } = object.offsets;
            let from = start.max(local_start);
            if start < from && next.start < from {
                next.objects.push(ObjectEntry { offsets: start..from, ..object.clone() });
            }
            next.objects.extend(self.upload_again(from..end).await?);
        }
        self.commit(next).await?;
        tracing::warn!(
            partition = self.name(),
            "the local records of a damaged object were uploaded again"
        );
        self.next_sweep = Instant::now();
        Ok(())
    }

    /// Stores the missing and damaged pages of the manifest again. Earlier manifests name them too.
    pub(super) async fn repair_pages(&self) -> Result<(), ApiError> {
        if !self.is_checked {
            return Ok(());
        }
        let manifests = self.folder.manifests();
        for name in manifests.pages().repair(&self.manifest).await? {
            tracing::warn!(partition = self.name(), page = %name, "a damaged page of the manifest was stored again");
        }
        Ok(())
    }
}
