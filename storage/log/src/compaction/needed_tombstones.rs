//! Finds the expired tombstones that hide a value in another partition.

use super::CompactionHost;
use crate::PartitionLog;
use bytes::Bytes;
use pyralog_model::Offset;
use std::collections::BTreeSet;
use std::mem::take;

/// One question to the host ends at either limit. Each key takes a lookup in each other partition.
const ASKED_LOOKUPS_MAX: usize = 8_192;
const ASKED_BYTES_MAX: usize = 1 << 20;
/// After this many, all later tombstones stay.
const NEEDED_MAX: usize = 1 << 20;

/// Takes the expired tombstones of a run in the order of their offsets.
#[derive(Debug, Default)]
pub(super) struct NeededTombstones {
    needed: BTreeSet<Offset>,
    /// The tombstones from this offset on are not checked, so they stay.
    unchecked_from: Option<Offset>,
    waiting: Vec<(Offset, Bytes)>,
    waiting_bytes: usize,
}

impl NeededTombstones {
    pub(super) fn add(
        &mut self,
        (offset, key): (Offset, &[u8]),
        log: &PartitionLog,
        host: &mut dyn CompactionHost,
    ) {
        if self.unchecked_from.is_none() {
            self.waiting_bytes += key.len();
            // A slice would keep its whole batch in memory.
            self.waiting.push((offset, Bytes::copy_from_slice(key)));
        }
        let lookups = self.waiting.len() * log.other_partitions() as usize;
        if lookups >= ASKED_LOOKUPS_MAX || self.waiting_bytes >= ASKED_BYTES_MAX {
            self.check_waiting(log, host);
        }
    }

    /// Call this after the last `add`.
    pub(super) fn check_waiting(&mut self, log: &PartitionLog, host: &mut dyn CompactionHost) {
        let (offsets, keys): (Vec<_>, Vec<_>) = take(&mut self.waiting).into_iter().unzip();
        self.waiting_bytes = 0;
        let Some(&first) = offsets.first() else { return };
        let has_room = self.needed.len() < NEEDED_MAX;
        match has_room.then(|| host.find_values_elsewhere(log, keys)).flatten() {
            Some(found) => {
                assert_eq!(found.len(), offsets.len(), "the host answers for each key");
                let needed = offsets.into_iter().zip(found).filter(|(_, has_value)| *has_value);
                self.needed.extend(needed.map(|(offset, _)| offset));
            }
            None => self.unchecked_from = Some(first),
        }
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.needed.contains(&offset) || self.unchecked_from.is_some_and(|from| offset >= from)
    }
}
