//! The folder with the column files of a log, and with their Iceberg metadata.

use crate::bucket::{Bucket, ListedObject};
use bytes::Bytes;
use object_store::PutMode;
use pyralog_model::ApiError;
use std::ops::Range;

/// The folder `table` of a log. All paths are relative to it.
#[derive(Debug, Clone)]
pub struct TableFolder {
    pub(crate) bucket: Bucket,
    pub(crate) folder: String,
}

impl TableFolder {
    /// The URL under which other programs find it.
    pub fn url(&self) -> String {
        format!("{}/{}", self.bucket.location(), self.folder)
    }

    /// All objects below a path, which may be empty.
    pub async fn list(&self, path: &str) -> Result<Vec<ListedObject>, ApiError> {
        self.bucket.list(self.path(path).trim_end_matches('/'), None).await
    }

    /// A part of an object.
    ///
    /// # Errors
    /// `storage-corrupt` if the object is missing.
    pub async fn read(&self, path: &str, range: Range<u64>) -> Result<Bytes, ApiError> {
        let path = self.path(path);
        self.bucket
            .get(&path, Some(range))
            .await?
            .ok_or_else(|| self.bucket.corrupt(&path, "is missing"))
    }

    /// Creates or replaces an object.
    pub async fn write(&self, path: &str, bytes: Bytes) -> Result<(), ApiError> {
        self.bucket.put(&self.path(path), bytes.into(), PutMode::Overwrite).await.map(drop)
    }

    /// Creates an object.
    ///
    /// # Errors
    /// Also if it exists.
    pub async fn create(&self, path: &str, bytes: Bytes) -> Result<(), ApiError> {
        let path = self.path(path);
        match self.bucket.put(&path, bytes.into(), PutMode::Create).await? {
            true => Ok(()),
            false => Err(self.bucket.failed("create", &path, "another node has just created it")),
        }
    }

    /// Deletes those of these objects that exist.
    pub async fn delete(&self, paths: &[String]) -> Result<(), ApiError> {
        self.bucket.delete(paths.iter().map(|path| self.path(path)).collect()).await
    }

    fn path(&self, path: &str) -> String {
        format!("{}/{path}", self.folder)
    }
}
