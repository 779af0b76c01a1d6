//! The position of a scrub, from which it continues after a restart.
//!
//! ```text
//! scrub  ├─ "PYRASCRB" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┤ (16)
//!        then per segment  ├─ log 8 ─┼─ partition 4 ─┼─ base offset 8 ─┤ (20)
//! ```
//!
//! The first segment is the last one that the pass has completed. The others are damaged. Integers are
//! little-endian. The CRC-32C covers the store id and everything after the CRC. The file is removed and
//! written again, without a sync. If it is missing or damaged, a new pass begins.
//!
//! Version history: 1, the first.

use crate::derived_file::{read_derived_file, replace_derived_file};
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{u32_at, u64_at};
use pyralog_env::Disk;
use pyralog_model::{Offset, PartitionId, StoreId};
use std::path::PathBuf;

const MAGIC: [u8; 8] = *b"PYRASCRB";
const VERSION: [u8; 4] = [1, 0, 0, 0];
const HEADER_BYTES: usize = 16;
const SEGMENT_BYTES: usize = 20;

/// A segment, by its partition and its base offset.
pub(super) type SegmentKey = (PartitionId, Offset);

/// How far a pass has come.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ScrubPosition {
    /// `None` before the first segment.
    pub(super) completed: Option<SegmentKey>,
    /// Findings are only in memory, so these segments are read again after a restart.
    pub(super) damaged: Vec<SegmentKey>,
}

#[derive(Debug)]
pub(super) struct PositionFile {
    pub(super) path: PathBuf,
    pub(super) store: StoreId,
}

impl PositionFile {
    pub(super) fn load(&self, disk: &dyn Disk) -> ScrubPosition {
        let bytes = read_derived_file(disk, &self.path).ok().flatten();
        bytes.and_then(|bytes| self.decode(&bytes)).unwrap_or_default()
    }

    /// Ignores errors: without the file, the next start only repeats work.
    pub(super) fn save(&self, disk: &dyn Disk, position: &ScrubPosition) {
        let mut bytes = [&MAGIC[..], &[0; 4], &VERSION].concat();
        for (id, base) in position.completed.iter().chain(&position.damaged) {
            bytes.extend_from_slice(&id.log.0.to_le_bytes());
            bytes.extend_from_slice(&id.partition.0.to_le_bytes());
            bytes.extend_from_slice(&base.0.to_le_bytes());
        }
        let crc = keyed_crc(self.store, &[&bytes[12..]]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        let _ = replace_derived_file(disk, &self.path, &bytes);
    }

    fn decode(&self, bytes: &[u8]) -> Option<ScrubPosition> {
        let (header, segments) = bytes.split_at_checked(HEADER_BYTES)?;
        let is_intact = header[0..8] == MAGIC
            && header[12..] == VERSION
            && keyed_crc(self.store, &[&bytes[12..]]) == u32_at(header, 8);
        let mut segments = segments.as_chunks::<SEGMENT_BYTES>().0.iter().map(|segment| {
            (PartitionId::new(u64_at(segment, 0), u32_at(segment, 8)), Offset(u64_at(segment, 12)))
        });
        is_intact.then(|| ScrubPosition { completed: segments.next(), damaged: segments.collect() })
    }
}
