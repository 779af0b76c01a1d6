//! The pages of the manifests of a partition. A page never changes.

use crate::bucket::Bucket;
use crate::retries::with_retries;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{PutMode, PutPayload};
use pyralog_model::ApiError;
use pyralog_tier::{ObjectName, TierManifest, check_page};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

const CONCURRENT_REQUESTS: usize = 16;

/// A folder of pages.
#[derive(Debug)]
pub struct PageFolder {
    bucket: Bucket,
    folder: String,
    /// The pages of the last load. A restore to a time loads many manifests that share them.
    loaded: Mutex<BTreeMap<ObjectName, Bytes>>,
}

impl PageFolder {
    pub(crate) fn new(bucket: &Bucket, folder: String) -> PageFolder {
        PageFolder { bucket: bucket.clone(), folder, loaded: Mutex::default() }
    }

    /// Stores new pages.
    pub async fn put(&self, pages: Vec<(ObjectName, Vec<u8>)>) -> Result<(), ApiError> {
        let put = |(name, bytes): (ObjectName, Vec<u8>)| async move {
            let (path, payload) = (self.path(name), PutPayload::from(bytes));
            with_retries(|| self.bucket.put(&path, payload.clone(), PutMode::Overwrite))
                .await
                .map(drop)
        };
        stream::iter(pages).map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, put).await
    }

    /// Reads all pages of a manifest, and stores those again that are missing or damaged. Returns their names.
    pub async fn repair(&self, manifest: &TierManifest) -> Result<Vec<ObjectName>, ApiError> {
        let repair = |(name, bytes): (ObjectName, Vec<u8>)| async move {
            let stored = self.bucket.get(&self.path(name), None).await?;
            if stored.is_some_and(|stored| stored == bytes) || check_page(&name, &bytes).is_err() {
                return Ok(None);
            }
            self.put(vec![(name, bytes)]).await.map(|()| Some(name))
        };
        let repairs =
            stream::iter(manifest.encode_pages()).map(repair).buffered(CONCURRENT_REQUESTS);
        let repaired: Vec<_> = repairs.boxed().try_collect().await?;
        Ok(repaired.into_iter().flatten().collect())
    }

    /// All pages, also those that no manifest names.
    pub async fn list(&self) -> Result<BTreeSet<ObjectName>, ApiError> {
        let listed = self.bucket.list(&self.folder, None).await?;
        Ok(listed.iter().filter_map(|page| ObjectName::parse(&page.name)).collect())
    }

    /// Deletes those of the listed pages that are needed neither by this manifest nor by a later one.
    pub async fn delete_unused(
        &self,
        kept: &TierManifest,
        listed: &BTreeSet<ObjectName>,
    ) -> Result<(), ApiError> {
        let unused = kept.unused_pages(listed.iter().copied());
        self.bucket.delete(unused.into_iter().map(|name| self.path(name)).collect()).await?;
        self.bucket.remove_incomplete_files(&self.folder, kept.number).await
    }

    pub(crate) async fn load(&self, names: &[ObjectName]) -> Result<Vec<Bytes>, ApiError> {
        let loaded = || self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = &std::mem::take(&mut *loaded());
        let load = |name: ObjectName| async move {
            if let Some(bytes) = earlier.get(&name) {
                return Ok(bytes.clone());
            }
            let path = self.path(name);
            let bytes = with_retries(|| self.bucket.get(&path, None)).await?;
            let bytes = bytes.ok_or_else(|| self.bucket.corrupt(&path, "is missing"))?;
            check_page(&name, &bytes).map_err(|error| self.bucket.unreadable(&path, error))?;
            Ok::<_, ApiError>(bytes)
        };
        let loads = stream::iter(names.to_vec()).map(load).buffered(CONCURRENT_REQUESTS).boxed();
        let pages: Vec<Bytes> = loads.try_collect().await?;
        *loaded() = names.iter().copied().zip(pages.iter().cloned()).collect();
        Ok(pages)
    }

    fn path(&self, name: ObjectName) -> String {
        format!("{}/{name}", self.folder)
    }
}
