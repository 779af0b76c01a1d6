//! The manifests and objects of a partition. Reads here use no cache.

use crate::bucket::{Bucket, ListedObject};
use crate::retries::with_retries;
use crate::series::DocumentSeries;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use object_store::PutMode;
use pyralog_log::ReplicaBatch;
use pyralog_model::{ApiError, Offset};
use pyralog_tier::{
    BlockEntry, KeySection, ObjectEntry, ObjectIndex, ObjectName, ObjectPart, RECOVERY_TAIL_BYTES,
    TierFormatError, TierManifest,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The decompressed bytes of the adjacent parts that one request reads.
const RUN_BYTES_MAX: u64 = 4 << 20;
/// The requests that a scan has in flight, for indexes and for blocks.
const SCAN_REQUESTS: usize = 2;

/// Everything that one partition has in the bucket.
#[derive(Debug, Clone)]
pub struct PartitionFolder {
    pub(crate) bucket: Bucket,
    pub(crate) path: Arc<str>,
}

impl PartitionFolder {
    pub(crate) fn new(bucket: &Bucket, path: String) -> PartitionFolder {
        PartitionFolder { bucket: bucket.clone(), path: path.into() }
    }

    /// Its manifests.
    pub fn manifests(&self) -> DocumentSeries<TierManifest> {
        DocumentSeries::new(&self.bucket, format!("{}/manifests", self.path))
    }

    /// The newest manifest, or an empty one with the number 0. The partition is known to have committed the
    /// manifest `number_min`.
    ///
    /// # Errors
    /// `storage-corrupt` also if that number or the objects show that a later manifest is missing.
    pub async fn manifest(&self, mut number_min: u64) -> Result<TierManifest, ApiError> {
        let mut newest = self.manifests().newest().await?;
        // An interrupted upload can have left objects for the next manifest, but not for the one after it.
        let after_next = format!("{:020}", newest.as_ref().map_or(0, |it| it.number) + 2);
        if let Some(last) = self.objects_after(Some(&after_next)).await?.keys().next_back() {
            number_min = number_min.max(last.manifest - 1);
            newest = self.manifests().newest().await?;
        }
        let newest = Some(newest.unwrap_or_default()).filter(|it| it.number >= number_min);
        newest.ok_or_else(|| self.manifests().missing(number_min))
    }

    /// All objects, also those that no manifest names.
    pub async fn objects(&self) -> Result<BTreeMap<ObjectName, ListedObject>, ApiError> {
        self.objects_after(None).await
    }

    async fn objects_after(
        &self,
        name: Option<&str>,
    ) -> Result<BTreeMap<ObjectName, ListedObject>, ApiError> {
        let listed = self.bucket.list(&self.objects_path(), name).await?.into_iter();
        Ok(listed.filter_map(|object| Some((ObjectName::parse(&object.name)?, object))).collect())
    }

    /// Checks that a listing has an object with its size.
    pub fn check_listed(
        &self,
        object: &ObjectEntry,
        listed: &BTreeMap<ObjectName, ListedObject>,
    ) -> Result<(), ApiError> {
        let what = match listed.get(&object.name) {
            Some(found) if found.bytes == object.bytes() => return Ok(()),
            Some(found) => format!("has {} bytes instead of {}", found.bytes, object.bytes()),
            None => "is missing".to_owned(),
        };
        Err(self.bucket.corrupt(&self.object_path(object.name), what))
    }

    /// Writes an object.
    pub async fn put(&self, name: ObjectName, chunks: Vec<Bytes>) -> Result<(), ApiError> {
        let (bucket, path) = (self.bucket.clone(), self.object_path(name));
        // The signature of S3 needs a hash of all bytes.
        let put = async move {
            bucket.put(&path, chunks.into_iter().collect(), PutMode::Overwrite).await
        };
        self.bucket.in_background(put).await.map(drop)
    }

    /// Writes an [end mark](ObjectName::end_mark).
    pub async fn put_end_mark(&self, manifest: u64, end: Offset) -> Result<(), ApiError> {
        self.put(ObjectName::end_mark(manifest, end), Vec::new()).await
    }

    /// The offset before which clients had deleted the records at a time, by the start marks in a listing. A later end
    /// mark limits them, because the log may have gone back and reused their offsets.
    pub fn deleted_before(listed: &BTreeMap<ObjectName, ListedObject>, until_ms: i64) -> Offset {
        let ends: Vec<_> = listed.keys().filter(|name| name.is_end_mark()).collect();
        let marks = start_marks(listed).filter(|(_, time_ms)| *time_ms <= until_ms);
        let starts = marks.map(|(mark, _)| {
            let later = ends.iter().filter(|end| end.manifest >= mark.manifest);
            later.map(|end| end.base).fold(mark.base, Offset::min)
        });
        starts.max().unwrap_or(Offset::ZERO)
    }

    /// Lets the store copy an object of another partition.
    pub async fn copy_from(
        &self,
        source: &PartitionFolder,
        object: &ObjectEntry,
        name: ObjectName,
    ) -> Result<(), ApiError> {
        let (from, to) = (source.object_path(object.name), self.object_path(name));
        with_retries(|| self.bucket.copy(&from, &to, object.bytes())).await
    }

    /// Deletes those of the listed objects that are needed neither by this manifest nor by a later one.
    pub async fn delete_garbage(
        &self,
        kept: &TierManifest,
        listed: &BTreeMap<ObjectName, ListedObject>,
    ) -> Result<(), ApiError> {
        // The first object can still have deleted records.
        let marks = start_marks(listed).map(|(mark, _)| mark);
        let first_base = kept.objects.first().map_or(kept.start, |first| first.name.base);
        let needed = marks.filter(|it| first_base < it.base && it.base <= kept.start);
        let needed = needed.max_by_key(|it| it.base);
        let garbage = kept
            .garbage(listed.keys().copied().filter(|name| Some(*name) != needed))
            .into_iter()
            .map(|name| self.object_path(name))
            .collect();
        self.bucket.delete(garbage).await?;
        self.bucket.remove_incomplete_files(&self.objects_path(), kept.number).await
    }

    fn objects_path(&self) -> String {
        format!("{}/objects", self.path)
    }

    fn object_path(&self, name: ObjectName) -> String {
        format!("{}/{name}", self.objects_path())
    }
}

/// Reads of objects.
impl PartitionFolder {
    /// The batches of these objects that end after an offset, a few blocks at a time.
    pub fn scan<'a>(
        &'a self,
        objects: &'a [ObjectEntry],
        from: Offset,
    ) -> BoxStream<'a, Result<Vec<ReplicaBatch>, ApiError>> {
        let reads_of = move |object: &'a ObjectEntry| async move {
            let wanted = object.clamp(&(from..object.offsets.end));
            let index = with_retries(|| self.read_index(object)).await?;
            let (mut blocks, mut reads) = (index.blocks_in(&wanted), Vec::new());
            while !blocks.is_empty() {
                let (run, wanted) =
                    (first_run(blocks, |block| block.batches).to_vec(), wanted.clone());
                blocks = &blocks[run.len()..];
                let read = async move {
                    let mut batches =
                        with_retries(|| self.read_blocks(object.name, run.clone())).await?;
                    batches.retain(|batch| overlaps(batch, &wanted));
                    Ok(batches)
                };
                reads.push(Ok(read.boxed()));
            }
            Ok::<_, ApiError>(stream::iter(reads))
        };
        stream::iter(objects)
            .map(reads_of)
            .buffered(SCAN_REQUESTS)
            .try_flatten()
            .try_buffered(SCAN_REQUESTS)
            .boxed()
    }

    /// Reads and checks all parts of an object that have its records.
    pub async fn verify(&self, object: &ObjectEntry) -> Result<(), ApiError> {
        let (index, mut from) = (self.read_index(object).await?, object.offsets.start);
        let mut batches = self.scan(std::slice::from_ref(object), from);
        while batches.try_next().await?.is_some() {}
        while from < object.offsets.end {
            from = self.read_keys(object, &index, from).await?.end();
        }
        Ok(())
    }

    /// The entry of an object that no readable manifest names.
    pub async fn recover(
        &self,
        name: ObjectName,
        listed: &ListedObject,
    ) -> Result<ObjectEntry, ApiError> {
        let (path, tail) =
            (self.object_path(name), listed.bytes.saturating_sub(RECOVERY_TAIL_BYTES));
        let tail = match listed.bytes {
            0 => None,
            end => self.bucket.get(&path, Some(tail..end)).await?,
        };
        ObjectEntry::recover(name, listed.bytes, &tail.unwrap_or_default(), listed.written_ms)
            .map_err(|error| self.bucket.unreadable(&path, error))
    }

    pub(crate) async fn read_index(&self, object: &ObjectEntry) -> Result<ObjectIndex, ApiError> {
        let entry = object.clone();
        self.read_parts(object.name, vec![object.index], move |stored| {
            ObjectIndex::decode(&entry, &stored[0])
        })
        .await
    }

    /// Reads adjacent blocks.
    pub(crate) async fn read_blocks(
        &self,
        name: ObjectName,
        blocks: Vec<BlockEntry>,
    ) -> Result<Vec<ReplicaBatch>, ApiError> {
        let parts = blocks.iter().map(|block| block.batches).collect();
        let decode = move |stored: Vec<Bytes>| {
            let mut batches = Vec::new();
            for (block, stored) in blocks.iter().zip(stored) {
                batches.extend(block.decode(&stored)?);
            }
            Ok(batches)
        };
        self.read_parts(name, parts, decode).await
    }

    /// The keys of some blocks, beginning with the one that has this offset of the object.
    pub(crate) async fn read_keys(
        &self,
        object: &ObjectEntry,
        index: &ObjectIndex,
        from: Offset,
    ) -> Result<KeySection, ApiError> {
        let blocks =
            first_run(index.blocks_in(&(from..object.offsets.end)), |block| block.keys).to_vec();
        let mut section =
            KeySection::until(blocks[blocks.len() - 1].offsets.end.min(object.offsets.end));
        let parts = blocks.iter().map(|block| block.keys).collect();
        let decode = move |stored: Vec<Bytes>| {
            blocks
                .iter()
                .zip(stored)
                .try_for_each(|(block, stored)| section.add(block, &stored))?;
            Ok(section)
        };
        self.read_parts(object.name, parts, decode).await
    }

    /// Reads one or more adjacent parts with one request.
    async fn read_parts<T: Send + 'static>(
        &self,
        name: ObjectName,
        parts: Vec<ObjectPart>,
        decode: impl FnOnce(Vec<Bytes>) -> Result<T, TierFormatError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let (path, range) =
            (self.object_path(name), parts[0].range().start..parts[parts.len() - 1].range().end);
        let stored = self.bucket.get(&path, Some(range.clone())).await?;
        let mut stored = stored.ok_or_else(|| self.bucket.corrupt(&path, "is missing"))?;
        if stored.len() as u64 != range.end - range.start {
            return Err(self.bucket.corrupt(&path, "is damaged: it is too short"));
        }
        let stored = parts.iter().map(|part| stored.split_to(part.bytes as usize)).collect();
        let decoded = self.bucket.runtime().spawn_blocking(move || decode(stored)).await;
        let decoded = decoded.map_err(|_| ApiError::unavailable("the client of the bucket"))?;
        decoded.map_err(|error| self.bucket.unreadable(&path, error))
    }
}

/// The start marks in a listing, with their times.
fn start_marks(
    listed: &BTreeMap<ObjectName, ListedObject>,
) -> impl Iterator<Item = (ObjectName, i64)> {
    listed.iter().filter_map(|(name, object)| Some((*name, name.deletion_ms(object.bytes)?)))
}

/// True if the batch has any of these offsets.
pub(crate) fn overlaps(batch: &ReplicaBatch, offsets: &Range<Offset>) -> bool {
    batch.end() > offsets.start && batch.base() < offsets.end
}

/// The first block, and further ones while their parts fit into one request.
fn first_run(blocks: &[BlockEntry], part: fn(&BlockEntry) -> ObjectPart) -> &[BlockEntry] {
    let mut bytes = 0;
    let fits = |block: &&BlockEntry| {
        bytes += u64::from(part(block).plain_bytes);
        bytes <= RUN_BYTES_MAX
    };
    &blocks[..blocks.iter().take_while(fits).count().max(1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_mark_counts_from_its_time_on_and_up_to_a_later_end_mark() {
        let deleted_before = |names: &[ObjectName], until_ms| {
            let empty = || ListedObject { name: String::new(), bytes: 0, written_ms: 0 };
            let listed = names.iter().map(|name| (*name, empty())).collect();
            PartitionFolder::deleted_before(&listed, until_ms).0
        };
        let (mark, end) = (ObjectName::start_mark(5, Offset(900), 70), Offset(100));
        assert_eq!([69, 70].map(|until_ms| deleted_before(&[mark], until_ms)), [0, 900]);
        assert_eq!(deleted_before(&[mark, ObjectName::end_mark(4, end)], 70), 900);
        assert_eq!(deleted_before(&[mark, ObjectName::end_mark(6, end)], 70), 100);
        assert_eq!(deleted_before(&[ObjectName { random: 1 << 60, ..mark }], i64::MAX), 0);
    }
}
