//! Finds the records of a partition without its manifest, from the objects alone.

use crate::document::{TierFormatError, from_postcard};
use crate::manifest::{ObjectEntry, ObjectName};
use crate::object::{ObjectIndex, ObjectPart};
use pyralog_model::Offset;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// The index of an object lies within this many last bytes. It has at most 70 bytes for each block.
pub const RECOVERY_TAIL_BYTES: u64 = 256 << 10;
/// The first bytes of a zstd frame.
const FRAME_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

impl ObjectEntry {
    /// The entry of an object of `bytes` bytes that ends with `tail`. The index does not say whether offsets
    /// lack records, so the entry assumes that they do.
    pub fn recover(
        name: ObjectName,
        bytes: u64,
        tail: &[u8],
        written_ms: i64,
    ) -> Result<ObjectEntry, TierFormatError> {
        let entry_with_index_at = |at: usize| {
            let stored = &tail[at..];
            let plain = zstd::bulk::decompress(stored, RECOVERY_TAIL_BYTES as usize).ok()?;
            let ObjectIndex { blocks, aborted } = from_postcard(&plain).ok()?;
            let entry = ObjectEntry {
                name,
                offsets: name.base..blocks.last()?.offsets.end,
                max_timestamp: blocks.iter().map(|block| block.max_timestamp).max()?,
                appended_ms: blocks.iter().map(|block| block.appended_ms).max()?,
                uploaded_ms: written_ms..=written_ms,
                batch_bytes: blocks.iter().map(|block| u64::from(block.batches.plain_bytes)).sum(),
                has_gaps: true,
                index: ObjectPart {
                    position: u32::try_from(aborted.range().end).ok()?,
                    bytes: stored.len() as u32,
                    plain_bytes: plain.len() as u32,
                    crc: crc_fast::crc32_iscsi(stored),
                },
            };
            let is_valid = entry.bytes() == bytes
                && !entry.offsets.is_empty()
                && ObjectIndex::decode(&entry, stored).is_ok();
            is_valid.then_some(entry)
        };
        let mut frames = (0..tail.len()).rev().filter(|at| tail[*at..].starts_with(&FRAME_MAGIC));
        frames.find_map(entry_with_index_at).ok_or(TierFormatError::Damaged("it has no index"))
    }
}

/// The parts of these objects that have the `wanted` offsets, in order. Offsets that no object has are left
/// out, and so are those after an end mark. Where objects overlap, the newest one counts.
pub fn newest_cover(
    mut objects: Vec<ObjectEntry>,
    end_marks: &[ObjectName],
    wanted: &Range<Offset>,
) -> Vec<ObjectEntry> {
    objects.sort_by_key(|object| Reverse(object.name));
    let mut cover = BTreeMap::<Offset, ObjectEntry>::new();
    for object in objects {
        let Range { mut start, end } = object.clamp(wanted);
        let later_marks = end_marks.iter().filter(|mark| **mark > object.name);
        let end = later_marks.map(|mark| mark.base).fold(end, Offset::min);
        while start < end {
            let before = cover.range(..=start).next_back().map(|(_, it)| it.offsets.end);
            start = before.unwrap_or(start).max(start);
            let until = cover.range(start..).next().map_or(end, |(next, _)| end.min(*next));
            if start < until {
                cover.insert(start, ObjectEntry { offsets: start..until, ..object.clone() });
            }
        }
    }
    cover.into_values().collect()
}
