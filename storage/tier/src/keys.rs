//! The key section of a block. A new replica builds its key index from these sections. They have keys
//! instead of hashes, because each store has another hash seed.
//!
//! ```text
//! for each record with a key, in postcard: distance to the previous such offset · is a tombstone · key
//! ```

use crate::document::{TierFormatError, require};
use crate::object::BlockEntry;
use bytes::Bytes;
use pyralog_log::ReplicaBatch;
use pyralog_model::{COMPACTED_BATCH_BYTES_MAX, Offset, decode_raw_records};

/// The key of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredKey<'a> {
    /// The offset of the record.
    pub offset: Offset,
    /// The key.
    pub key: &'a [u8],
    /// True if the record has no value.
    pub is_tombstone: bool,
}

/// The keys of consecutive blocks.
#[derive(Debug, Clone)]
pub struct KeySection {
    /// The first offset and the keys of each block.
    blocks: Vec<(Offset, Bytes)>,
    end: Offset,
}

impl KeySection {
    /// A section without keys that ends at this offset.
    pub fn until(end: Offset) -> KeySection {
        KeySection { blocks: Vec::new(), end }
    }

    /// Adds the range `block.keys`.
    pub fn add(&mut self, block: &BlockEntry, stored: &[u8]) -> Result<(), TierFormatError> {
        let plain = block.keys.decompress(stored)?;
        let (mut previous, mut rest) = (block.offsets.start, &plain[..]);
        while take_key(&mut previous, &mut rest).is_some() {}
        require(rest.is_empty(), "a key is invalid")?;
        self.blocks.push((block.offsets.start, plain));
        Ok(())
    }

    /// The offset after the section.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The keys, in the order of their offsets.
    pub fn keys(&self) -> impl Iterator<Item = StoredKey<'_>> {
        let all = self.blocks.iter().flat_map(|(base, plain)| {
            let (mut previous, mut rest) = (*base, &plain[..]);
            std::iter::from_fn(move || take_key(&mut previous, &mut rest))
        });
        all.filter(|key| key.offset < self.end)
    }
}

fn take_key<'a>(previous: &mut Offset, bytes: &mut &'a [u8]) -> Option<StoredKey<'a>> {
    let ((distance, is_tombstone, key), rest) = postcard::take_from_bytes(bytes).ok()?;
    (*previous, *bytes) = (Offset(previous.0.wrapping_add(distance)), rest);
    Some(StoredKey { offset: *previous, key, is_tombstone })
}

/// Appends the keys of a batch. As in the key index, control batches and records that cannot be decoded
/// have none.
pub(crate) fn encode_keys(batch: &ReplicaBatch, previous: &mut Offset, out: &mut Vec<u8>) {
    let records = decode_raw_records(batch.header(), batch.bytes(), COMPACTED_BATCH_BYTES_MAX);
    let records = records.ok().filter(|_| !batch.header().is_control());
    for record in records.into_iter().flatten().map_while(Result::ok) {
        let Some(key) = record.key else { continue };
        let offset = Offset(batch.base().0.wrapping_add(record.offset_delta as u64));
        let head = (offset.0.wrapping_sub(previous.0), record.is_tombstone, key.len());
        postcard::to_extend(&head, out).expect("a vector takes any bytes");
        out.extend_from_slice(&key);
        *previous = offset;
    }
}
