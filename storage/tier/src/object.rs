//! The format of objects.
//!
//! ```text
//! object  ├─ "PYOB" ─┼─ blocks ─┼─ key sections ─┼─ aborted transactions ─┼─ index ─┤
//! block   for each batch: its Scarab base, u64 little-endian, and the batch as Kafka sends it
//! ```
//!
//! Each part is one zstd frame. The index has the position and checksum of the other parts, and the manifest
//! has those of the index. So the version of the manifest covers the object too. The batches cover all
//! offsets: empty ones stand for records that compaction has removed. The list of aborted transactions is
//! empty. An object does not contain its log, so a restore can copy it.

use crate::document::{TierFormatError, from_postcard, require};
use crate::manifest::ObjectEntry;
use bytes::{Buf, Bytes};
use pyralog_log::ReplicaBatch;
use pyralog_model::{BatchHeader, Offset, ScarabId};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Twice the largest batch, and twice the keys that it can have.
const PART_BYTES_MAX: u32 = 128 << 20;

/// A compressed range of an object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectPart {
    /// Its first byte.
    pub position: u32,
    /// Its length.
    pub bytes: u32,
    /// Its length after decompression.
    pub plain_bytes: u32,
    pub(crate) crc: u32,
}

/// The positions of the parts of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectIndex {
    /// The blocks, in the order of their offsets.
    pub blocks: Vec<BlockEntry>,
    /// The aborted transactions that overlap the object.
    pub aborted: ObjectPart,
}

/// About 1 MiB of batches, which are read together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockEntry {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// Their greatest timestamp. Negative if they have none.
    pub max_timestamp: i64,
    /// Their greatest [`append_time_ms`].
    pub appended_ms: i64,
    /// The batches.
    pub batches: ObjectPart,
    /// Their keys.
    pub keys: ObjectPart,
}

/// When a batch was appended: the time of its Scarab ids, or its greatest timestamp if it has none.
pub fn append_time_ms(batch: &ReplicaBatch) -> i64 {
    match batch.scarab_base() {
        0 => batch.header().max_timestamp,
        id => ScarabId(id).time().unix_ms() as i64,
    }
}

impl ObjectPart {
    /// Its bytes within the object.
    pub fn range(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.bytes)
    }

    /// Checks and decompresses the bytes of its range.
    pub fn decompress(&self, stored: &[u8]) -> Result<Bytes, TierFormatError> {
        require(crc_fast::crc32_iscsi(stored) == self.crc, "a checksum is wrong")?;
        require(self.plain_bytes <= PART_BYTES_MAX, "a part is too large")?;
        let plain = zstd::bulk::decompress(stored, self.plain_bytes as usize);
        plain
            .map(Bytes::from)
            .map_err(|_| TierFormatError::Damaged("a part cannot be decompressed"))
    }
}

impl ObjectIndex {
    /// Decodes the range `object.index`.
    pub fn decode(object: &ObjectEntry, stored: &[u8]) -> Result<ObjectIndex, TierFormatError> {
        let index: ObjectIndex = from_postcard(&object.index.decompress(stored)?)?;
        let are_adjacent = |one: &BlockEntry, next: &BlockEntry| {
            one.offsets.end == next.offsets.start
                && one.batches.range().end == next.batches.range().start
                && one.keys.range().end == next.keys.range().start
        };
        let is_complete = index.blocks.is_sorted_by(are_adjacent)
            && index.blocks.iter().all(|block| {
                !block.offsets.is_empty() && block.batches.position < object.index.position
            })
            && index
                .blocks
                .first()
                .is_some_and(|first| first.offsets.start <= object.offsets.start)
            && index.blocks.last().is_some_and(|last| last.offsets.end >= object.offsets.end);
        require(is_complete, "its blocks do not cover its offsets")?;
        Ok(index)
    }

    /// The blocks that have any of these offsets.
    pub fn blocks_in(&self, offsets: &Range<Offset>) -> &[BlockEntry] {
        overlapping(&self.blocks, offsets, |block| &block.offsets)
    }
}

/// Those of the sorted items whose ranges overlap `offsets`.
pub(crate) fn overlapping<'a, T>(
    items: &'a [T],
    offsets: &Range<Offset>,
    range: fn(&T) -> &Range<Offset>,
) -> &'a [T] {
    let later = &items[items.partition_point(|item| range(item).end <= offsets.start)..];
    &later[..later.partition_point(|item| range(item).start.max(offsets.start) < offsets.end)]
}

impl BlockEntry {
    /// Decodes the range `self.batches`.
    pub fn decode(&self, stored: &[u8]) -> Result<Vec<ReplicaBatch>, TierFormatError> {
        let mut plain = self.batches.decompress(stored)?;
        let (mut batches, mut next) = (Vec::new(), self.offsets.start);
        while !plain.is_empty() {
            let batch = take_batch(&mut plain).filter(|batch| batch.base() == next);
            let batch = batch.ok_or(TierFormatError::Damaged("a batch is invalid"))?;
            next = batch.end();
            batches.push(batch);
        }
        require(next == self.offsets.end, "a block lacks offsets")?;
        Ok(batches)
    }
}

fn take_batch(plain: &mut Bytes) -> Option<ReplicaBatch> {
    let scarab_base = plain.try_get_u64_le().ok()?;
    let bytes = BatchHeader::parse(plain).ok()?.batch_bytes;
    ReplicaBatch::receive((bytes <= plain.len()).then(|| plain.split_to(bytes))?, scarab_base).ok()
}
