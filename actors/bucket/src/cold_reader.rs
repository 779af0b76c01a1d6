//! Finds batches in the objects of a manifest, by offset, time, epoch and key.

use crate::cache::{ColdCache, LoadedPart, WantedPart};
use crate::partition_folder::{PartitionFolder, overlaps};
use pyralog_log::ReplicaBatch;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset};
use pyralog_tier::{
    BlockEntry, KeySection, ObjectEntry, ObjectIndex, TierManifest, append_time_ms,
};
use std::cmp::Reverse;
use std::sync::Arc;

/// The blocks that are read ahead of a reader, about 8 MiB.
const READ_AHEAD_BLOCKS: usize = 8;

/// Reads the records that a manifest names.
#[derive(Debug, Clone)]
pub struct ColdReader {
    /// The cache of the node.
    pub cache: ColdCache,
    /// The folder of the partition.
    pub folder: PartitionFolder,
    /// Its manifest.
    pub manifest: Arc<TierManifest>,
    /// No batch from this offset on is read.
    pub end: Offset,
}

impl ColdReader {
    /// The batch with this offset, and further ones of its block up to `bytes_max`. Starts to read the next
    /// blocks. The batches share the memory of the block.
    pub async fn read(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReplicaBatch>, ApiError> {
        let object = self.object_at(from)?;
        let (wanted, index) = (object.clamp(&(from..self.end)), self.index(object).await?);
        let block = &index.blocks_in(&wanted)[0];
        self.read_ahead(block.offsets.end.min(wanted.end));
        let batches = self.block(object, block).await?;
        let (first, mut bytes) = (batches.partition_point(|batch| batch.end() <= from), 0);
        let fits = |batch: &&ReplicaBatch| {
            bytes += batch.bytes().len();
            overlaps(batch, &wanted) && (batch.base() <= from || bytes <= bytes_max)
        };
        Ok(batches[first..].iter().take_while(fits).cloned().collect())
    }

    /// The batch with this offset.
    pub async fn batch_at(&self, offset: Offset) -> Result<ReplicaBatch, ApiError> {
        let object = self.object_at(offset)?;
        let index = self.index(object).await?;
        let batches = self.block(object, &index.blocks_in(&(offset..self.end))[0]).await?;
        Ok(batches[batches.partition_point(|batch| batch.end() <= offset)].clone())
    }

    /// The greatest epoch up to this one that has batches, and the offset after them. If there is none, this is
    /// the given epoch and the start.
    pub async fn epoch_end(&self, epoch: LeaderEpoch) -> Result<(LeaderEpoch, Offset), ApiError> {
        let (mut last, mut low, mut high) = (epoch, self.manifest.start, self.end);
        while low < high {
            let batch = self.batch_at(Offset(low.0.midpoint(high.0))).await?;
            match batch.epoch() {
                Some(found) if found > epoch => high = batch.base(),
                found => (last, low) = (found.unwrap_or(last), batch.end()),
            }
        }
        Ok((last, low))
    }

    /// The first batch that ends after `from` and has this timestamp or a later one.
    pub async fn batch_at_time(
        &self,
        time_ms: i64,
        from: Offset,
    ) -> Result<Option<ReplicaBatch>, ApiError> {
        self.find_first(from, |max_timestamp, _| max_timestamp >= time_ms).await
    }

    /// The first batch that was appended after this time.
    pub async fn first_appended_after(
        &self,
        time_ms: i64,
    ) -> Result<Option<ReplicaBatch>, ApiError> {
        self.find_first(Offset::ZERO, |_, appended_ms| appended_ms > time_ms).await
    }

    /// The first batch with the greatest timestamp, if that is at least `time_min_ms`.
    pub async fn newest_batch(&self, time_min_ms: i64) -> Result<Option<ReplicaBatch>, ApiError> {
        // The timestamp of an entry can belong to a batch that does not count, so it is only an upper bound.
        let rank = |timestamp: i64, base: Offset| (timestamp, Reverse(base));
        let (mut newest, mut best) = (None, rank(time_min_ms, self.end));
        let all = self.manifest.start..self.end;
        let mut objects: Vec<_> = self.manifest.objects_in(&all).iter().collect();
        objects.sort_by_key(|object| Reverse(object.max_timestamp));
        for object in objects {
            if rank(object.max_timestamp, object.offsets.start) <= best {
                break;
            }
            let wanted = object.clamp(&all);
            let mut blocks = self.index(object).await?.blocks_in(&wanted).to_vec();
            blocks.sort_by_key(|block| Reverse(block.max_timestamp));
            for block in &blocks {
                if rank(block.max_timestamp, block.offsets.start) <= best {
                    break;
                }
                for batch in self.block(object, block).await?.iter() {
                    let rank = rank(batch.header().max_timestamp, batch.base());
                    if rank > best && overlaps(batch, &wanted) {
                        (newest, best) = (Some(batch.clone()), rank);
                    }
                }
            }
        }
        Ok(newest)
    }

    /// Some keys, beginning with those of the block that has this offset.
    pub async fn keys(&self, from: Offset) -> Result<KeySection, ApiError> {
        let object = self.object_at(from)?;
        self.folder.read_keys(object, &*self.index(object).await?, from).await
    }

    /// The object with this offset.
    pub fn object_at(&self, offset: Offset) -> Result<&ObjectEntry, ApiError> {
        let object = self.manifest.objects_in(&(offset..self.end)).first();
        object.filter(|object| object.offsets.contains(&offset)).ok_or_else(|| {
            let message = format!("the manifest that this node has loaded lacks offset {offset}; see `pyralog backup status`");
            ApiError::new(ErrorCode::TierUnavailable, message)
        })
    }

    /// `is_late` gets the greatest timestamp and the append time of an object, a block or a batch.
    async fn find_first(
        &self,
        from: Offset,
        is_late: impl Fn(i64, i64) -> bool,
    ) -> Result<Option<ReplicaBatch>, ApiError> {
        let all = from.max(self.manifest.start)..self.end;
        for object in self.manifest.objects_in(&all) {
            if !is_late(object.max_timestamp, object.appended_ms) {
                continue;
            }
            let (wanted, index) = (object.clamp(&all), self.index(object).await?);
            for block in index.blocks_in(&wanted) {
                if !is_late(block.max_timestamp, block.appended_ms) {
                    continue;
                }
                let batches = self.block(object, block).await?;
                let is_found = |it: &&ReplicaBatch| {
                    overlaps(it, &wanted) && is_late(it.header().max_timestamp, append_time_ms(it))
                };
                if let Some(found) = batches.iter().find(is_found) {
                    return Ok(Some(found.clone()));
                }
            }
        }
        Ok(None)
    }

    fn read_ahead(&self, from: Offset) {
        let (all, mut left) = (from..self.end, READ_AHEAD_BLOCKS);
        // The loop ends after an index, so that the blocks of the next object need not wait for it.
        for object in self.manifest.objects_in(&all) {
            let index = self.cache.read_ahead(self.wanted(object, None));
            if left == 0 {
                return;
            }
            let Some(LoadedPart::Index(index)) = index else {
                left -= 1;
                continue;
            };
            for block in index.blocks_in(&object.clamp(&all)).iter().take(left) {
                self.cache.read_ahead(self.wanted(object, Some(block)));
                left -= 1;
            }
        }
    }

    async fn index(&self, object: &ObjectEntry) -> Result<Arc<ObjectIndex>, ApiError> {
        match self.cache.load(self.wanted(object, None)).await? {
            LoadedPart::Index(index) => Ok(index),
            LoadedPart::Block(_) => unreachable!("no block has the position of the index"),
        }
    }

    async fn block(
        &self,
        object: &ObjectEntry,
        block: &BlockEntry,
    ) -> Result<Arc<[ReplicaBatch]>, ApiError> {
        match self.cache.load(self.wanted(object, Some(block))).await? {
            LoadedPart::Block(batches) => Ok(batches),
            LoadedPart::Index(_) => unreachable!("no block has the position of the index"),
        }
    }

    fn wanted<'a>(
        &'a self,
        object: &'a ObjectEntry,
        block: Option<&'a BlockEntry>,
    ) -> WantedPart<'a> {
        WantedPart { folder: &self.folder, object, block }
    }
}
