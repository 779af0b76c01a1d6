//! Builds an object from batches. Each block is compressed when it is full.

use crate::keys::encode_keys;
use crate::manifest::{ObjectEntry, ObjectName};
use crate::object::{BlockEntry, ObjectIndex, ObjectPart, append_time_ms};
use bytes::Bytes;
use pyralog_log::ReplicaBatch;
use pyralog_model::{LeaderEpoch, Offset};

const MAGIC: &[u8] = b"PYOB";
const ZSTD_LEVEL: i32 = 1;

/// An object that is not complete yet.
#[derive(Debug, Default)]
pub struct ObjectBuilder {
    block_bytes_max: usize,
    /// The last block is open while `plain_batches` has bytes.
    blocks: Vec<BlockEntry>,
    plain_batches: Vec<u8>,
    plain_keys: Vec<u8>,
    last_keyed: Offset,
    stored_batches: Vec<Bytes>,
    stored_keys: Vec<Bytes>,
    stored_bytes: u64,
    batch_bytes: u64,
    has_gaps: bool,
    last_epoch: LeaderEpoch,
}

/// A complete object.
#[derive(Debug)]
pub struct BuiltObject {
    /// Its entry for a manifest.
    pub entry: ObjectEntry,
    /// The epoch of its last batch.
    pub last_epoch: LeaderEpoch,
    /// Its bytes.
    pub chunks: Vec<Bytes>,
}

impl ObjectBuilder {
    /// A block is larger than `block_bytes_max` only if it has a single batch.
    pub fn new(block_bytes_max: usize) -> ObjectBuilder {
        ObjectBuilder { block_bytes_max, ..ObjectBuilder::default() }
    }

    /// The size of the batches so far, or that of the object if keys make it larger.
    pub fn bytes(&self) -> u64 {
        self.batch_bytes.max(self.stored_bytes)
    }

    /// The offset after the last batch.
    pub fn end(&self) -> Option<Offset> {
        self.blocks.last().map(|block| block.offsets.end)
    }

    /// Adds a batch.
    ///
    /// # Panics
    /// It does not begin at the end of the previous one.
    pub fn push(&mut self, batch: &ReplicaBatch) {
        assert!(self.end().is_none_or(|end| end == batch.base()), "an object covers all offsets");
        if (self.plain_batches.len() + batch.bytes().len()).max(self.plain_keys.len())
            > self.block_bytes_max
        {
            self.close_block();
        }
        if self.plain_batches.is_empty() {
            let (batches, keys) = Default::default();
            let offsets = batch.base()..batch.base();
            self.blocks.push(BlockEntry {
                offsets,
                max_timestamp: -1,
                appended_ms: -1,
                batches,
                keys,
            });
            self.last_keyed = batch.base();
        }
        let (block, header) = (self.blocks.last_mut().expect("a block is open"), batch.header());
        block.offsets.end = batch.end();
        block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
        block.appended_ms = block.appended_ms.max(append_time_ms(batch));
        self.plain_batches.extend(batch.scarab_base().to_le_bytes());
        self.plain_batches.extend_from_slice(batch.bytes());
        encode_keys(batch, &mut self.last_keyed, &mut self.plain_keys);
        self.batch_bytes += batch.bytes().len() as u64;
        self.has_gaps |= header.records() < header.offset_count();
        self.last_epoch = batch.epoch().unwrap_or(self.last_epoch);
    }

    /// The object for the manifest with this number. `None` if it has no batch.
    pub fn finish(mut self, manifest: u64, random: u64, now_ms: i64) -> Option<BuiltObject> {
        self.close_block();
        let offsets = self.blocks.first()?.offsets.start..self.end()?;
        let mut position = MAGIC.len() as u32;
        let mut place = |part: &mut ObjectPart| {
            part.position = position;
            position += part.bytes;
        };
        self.blocks.iter_mut().for_each(|block| place(&mut block.batches));
        self.blocks.iter_mut().for_each(|block| place(&mut block.keys));
        let mut chunks =
            [vec![Bytes::from_static(MAGIC)], self.stored_batches, self.stored_keys].concat();
        let mut index = ObjectIndex { blocks: self.blocks, aborted: compress(&[], &mut chunks) };
        place(&mut index.aborted);
        let encoded = postcard::to_vec(&index).expect("plain data can always be encoded");
        let mut entry = ObjectEntry {
            name: ObjectName { manifest, base: offsets.start, random },
            offsets,
            max_timestamp: index.blocks.iter().map(|block| block.max_timestamp).max()?,
            appended_ms: index.blocks.iter().map(|block| block.appended_ms).max()?,
            uploaded_ms: now_ms..=now_ms,
            batch_bytes: self.batch_bytes,
            has_gaps: self.has_gaps,
            index: compress(&encoded, &mut chunks),
        };
        place(&mut entry.index);
        Some(BuiltObject { entry, last_epoch: self.last_epoch, chunks })
    }

    fn close_block(&mut self) {
        let Some(block) = self.blocks.last_mut().filter(|_| !self.plain_batches.is_empty()) else {
            return;
        };
        block.batches = compress(&self.plain_batches, &mut self.stored_batches);
        block.keys = compress(&self.plain_keys, &mut self.stored_keys);
        self.stored_bytes += u64::from(block.batches.bytes + block.keys.bytes);
        self.plain_batches.clear();
        self.plain_keys.clear();
    }
}

/// Adds a chunk, and returns its part without the position.
fn compress(plain: &[u8], chunks: &mut Vec<Bytes>) -> ObjectPart {
    let stored = zstd::bulk::compress(plain, ZSTD_LEVEL).expect("any bytes can be compressed");
    let (bytes, crc) = (stored.len() as u32, crc_fast::crc32_iscsi(&stored));
    chunks.push(stored.into_boxed_slice().into());
    ObjectPart { position: 0, bytes, plain_bytes: plain.len() as u32, crc }
}
