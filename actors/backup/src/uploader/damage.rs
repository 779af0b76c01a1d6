//! Damage that a listing does not show. `backup verify` finds it, and tells the leader.

use super::Uploader;
use pyralog_model::{ApiError, ErrorCode, Offset};
use std::sync::Arc;

impl Uploader {
    /// Reads the object with this offset, and remembers if it is damaged.
    pub(super) async fn check_object(&mut self, offset: Offset) -> Result<(), ApiError> {
        if !self.is_checked {
            self.load().await.or_else(|error| match error.code {
                ErrorCode::TierDiverged => Ok(()),
                _ => Err(error),
            })?;
        }
        let manifest = Arc::clone(&self.manifest);
        let [object] = manifest.objects_in(&(offset..offset.plus(1))) else { return Ok(()) };
        match self.folder.verify(object).await {
            Err(error) if error.code == ErrorCode::StorageCorrupt => {
                self.damaged.insert(object.name);
                self.sweep_error = Some(error);
                self.served.log.set_uploaded(Offset::ZERO);
                Ok(())
            }
            verified => verified,
        }
    }

    /// Fails while the manifest names a damaged object. An operator may have put an intact one back.
    pub(super) async fn check_damaged_objects(&mut self) -> Result<(), ApiError> {
        while let Some(name) = self.damaged.first() {
            if let Some(object) = self.manifest.objects.iter().find(|it| it.name == *name) {
                self.folder.verify(object).await?;
            }
            self.damaged.pop_first();
        }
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
