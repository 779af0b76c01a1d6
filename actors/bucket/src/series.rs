//! Numbered documents, of which the newest one counts. Each number is created only once, so of two writers
//! only one can continue the series.

use crate::bucket::Bucket;
use crate::page_folder::PageFolder;
use object_store::PutMode;
use pyralog_model::{ApiError, ErrorCode};
use pyralog_tier::{BucketDocument, DocumentVersion};
use std::marker::PhantomData;

#[cfg(test)]
mod tests;

/// The manifests of a partition, or the catalogs or restore points of a cluster.
#[derive(Debug)]
pub struct DocumentSeries<T> {
    bucket: Bucket,
    folder: String,
    pages: PageFolder,
    document: PhantomData<fn() -> T>,
}

fn name_of(number: u64) -> String {
    format!("{number:020}")
}

impl<T: BucketDocument> DocumentSeries<T> {
    pub(crate) fn new(bucket: &Bucket, folder: String) -> DocumentSeries<T> {
        let pages = PageFolder::new(bucket, format!("{folder}-pages"));
        DocumentSeries { bucket: bucket.clone(), folder, pages, document: PhantomData }
    }

    /// All documents, oldest first.
    pub async fn versions(&self) -> Result<Vec<DocumentVersion>, ApiError> {
        self.versions_after(None).await
    }

    /// The highest number, if there is a document with this number or a higher one.
    pub async fn highest_from(&self, number: u64) -> Result<Option<u64>, ApiError> {
        let later = self.versions_after(Some(&name_of(number.saturating_sub(1)))).await?;
        Ok(later.last().map(|newest| newest.number))
    }

    /// The document with this number, which must exist.
    pub async fn load(&self, number: u64) -> Result<T, ApiError> {
        let path = self.path(number);
        let bytes = self.bucket.get(&path, None).await?.ok_or_else(|| self.missing(number))?;
        let unreadable = |error| self.bucket.unreadable(&path, error);
        let mut document = T::decode(&bytes, number).map_err(unreadable)?;
        if !document.pages().is_empty() {
            let pages = self.pages.load(document.pages()).await?;
            document.add_pages(&pages).map_err(unreadable)?;
        }
        Ok(document)
    }

    /// The pages of its documents.
    pub fn pages(&self) -> &PageFolder {
        &self.pages
    }

    /// The document that counts, if there is any.
    pub async fn newest(&self) -> Result<Option<T>, ApiError> {
        match self.versions().await?.last() {
            Some(newest) => self.load(newest.number).await.map(Some),
            None => Ok(None),
        }
    }

    /// The document with the lowest number, if there is any.
    pub async fn oldest(&self) -> Result<Option<T>, ApiError> {
        match self.versions().await?.first() {
            Some(oldest) => self.load(oldest.number).await.map(Some),
            None => Ok(None),
        }
    }

    /// The newest document that is not damaged, and the highest number of all, or 0.
    pub async fn newest_readable(&self) -> Result<(Option<T>, u64), ApiError> {
        let versions = self.versions().await?;
        let highest = versions.last().map_or(0, |newest| newest.number);
        Ok((self.first_readable(versions.into_iter().rev()).await?, highest))
    }

    /// The oldest document that is not damaged.
    pub async fn oldest_readable(&self) -> Result<Option<T>, ApiError> {
        self.first_readable(self.versions().await?.into_iter()).await
    }

    async fn first_readable(
        &self,
        versions: impl Iterator<Item = DocumentVersion>,
    ) -> Result<Option<T>, ApiError> {
        for version in versions {
            match self.load(version.number).await {
                Err(error) if error.code == ErrorCode::StorageCorrupt => {}
                loaded => return loaded.map(Some),
            }
        }
        Ok(None)
    }

    /// Returns true if the document is the newest one now. Otherwise, and after an error, it may or may not
    /// count, and the caller must load the newest one.
    ///
    /// # Panics
    /// The document is not consistent.
    pub async fn commit(&self, document: &T) -> Result<bool, ApiError> {
        Ok(self.create(document).await? && self.is_last(document.number()).await?)
    }

    /// Returns false if the number exists. A writer that was paused can create a number that a sweep has deleted,
    /// so the document need not count.
    ///
    /// # Panics
    /// The document is not consistent.
    pub async fn create(&self, document: &T) -> Result<bool, ApiError> {
        assert!(document.is_consistent(), "only a document that can be read is written");
        let path = self.path(document.number());
        self.bucket.put(&path, document.encode().into(), PutMode::Create).await
    }

    /// True if no document has a higher number.
    pub async fn is_last(&self, number: u64) -> Result<bool, ApiError> {
        Ok(self.versions_after(Some(&name_of(number))).await?.is_empty())
    }

    /// Deletes those of the documents that are older than the one with the number `kept`.
    pub async fn delete_before(
        &self,
        versions: &[DocumentVersion],
        kept: u64,
    ) -> Result<(), ApiError> {
        let older =
            versions.iter().filter(|it| it.number < kept).map(|it| self.path(it.number)).collect();
        self.bucket.delete(older).await?;
        self.bucket.remove_incomplete_files(&self.folder, kept).await
    }

    /// The error for a document that should exist.
    pub fn missing(&self, number: u64) -> ApiError {
        self.bucket.corrupt(&self.path(number), "is missing")
    }

    async fn versions_after(&self, after: Option<&str>) -> Result<Vec<DocumentVersion>, ApiError> {
        let listed = self.bucket.list(&self.folder, after).await?;
        let versions = listed.into_iter().filter_map(|object| {
            let number =
                object.name.parse().ok().filter(|number| name_of(*number) == object.name)?;
            Some(DocumentVersion { number, written_ms: object.written_ms })
        });
        let mut versions: Vec<_> = versions.collect();
        versions.sort_unstable();
        Ok(versions)
    }

    fn path(&self, number: u64) -> String {
        format!("{}/{}", self.folder, name_of(number))
    }
}
