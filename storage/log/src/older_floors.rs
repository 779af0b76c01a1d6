//! Keeps a large jump of the node's epoch floor away from older logs.
//!
//! A restored log raises the floor by many epochs. At the next start, the other partitions would take that jump for a loss
//! of their records, and abort their transactions. Without the file, all logs get the floor of the node, which is safe.
//!
//! ```text
//! ├─ "PYRAEPO1" 8 ─┼─ CRC 4 ─┼─ floor of the node 4 ─┼─ for each step: log number 8, floor 4 ─┤
//! ```

use crate::LogError;
use crate::derived_file::{read_derived_file, write_derived_file};
use crate::error::sync_error;
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{u32_at, u64_at};
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, LogNumber, StoreId};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;

const FILE_NAME: &str = "epoch-floors";
const MAGIC: [u8; 8] = *b"PYRAEPO1";
const JUMP_MIN: u32 = 10_000;

/// The logs below each number have this floor, unless they are also below a lower number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OlderFloors(BTreeMap<LogNumber, LeaderEpoch>);

impl OlderFloors {
    /// `floor` is that of the node.
    pub(crate) fn of(&self, log: LogNumber, floor: LeaderEpoch) -> LeaderEpoch {
        let mut later = self.0.range((Bound::Excluded(log), Bound::Unbounded));
        later.next().map_or(floor, |(_, older)| *older)
    }

    /// The floors after that of a log was raised to `last`. Newer logs rise with it.
    pub(crate) fn raised(
        &self,
        log: LogNumber,
        last: LeaderEpoch,
        floor: LeaderEpoch,
    ) -> OlderFloors {
        let (mut steps, earlier) = (self.0.clone(), self.of(log, floor));
        if last.0.saturating_sub(earlier.0) >= JUMP_MIN {
            steps.entry(log).or_insert(earlier);
        }
        steps.retain(|below, older| {
            *older = if *below > log { last.max(*older) } else { *older };
            *below <= log || *older < floor
        });
        OlderFloors(steps)
    }

    /// Ignores the file if a release that does not know it has let the floor jump again.
    pub(crate) fn load(
        disk: &dyn Disk,
        pyramid: &Path,
        store: StoreId,
        floor: LeaderEpoch,
    ) -> Result<OlderFloors, LogError> {
        let bytes = read_derived_file(disk, &pyramid.join(FILE_NAME))?.unwrap_or_default();
        let is_valid = bytes.len() >= 16
            && bytes[..8] == MAGIC
            && u32_at(&bytes, 8) == keyed_crc(store, &[&bytes[12..]])
            && floor.0.saturating_sub(u32_at(&bytes, 12)) < JUMP_MIN;
        let steps = if is_valid { &bytes[16..] } else { &[] };
        let step = |it: &[u8]| (LogNumber(u64_at(it, 0)), LeaderEpoch(u32_at(it, 8)));
        Ok(OlderFloors(steps.chunks_exact(12).map(step).collect()))
    }

    pub(crate) fn save(
        &self,
        disk: &dyn Disk,
        pyramid: &Path,
        store: StoreId,
        floor: LeaderEpoch,
    ) -> Result<(), LogError> {
        let mut body = floor.0.to_le_bytes().to_vec();
        for (below, older) in &self.0 {
            body.extend(below.0.to_le_bytes().into_iter().chain(older.0.to_le_bytes()));
        }
        let bytes = [&MAGIC[..], &keyed_crc(store, &[&body]).to_le_bytes(), &body].concat();
        write_derived_file(disk, &pyramid.join(FILE_NAME), &bytes)?;
        disk.sync_dir(pyramid).map_err(sync_error(pyramid))
    }
}
