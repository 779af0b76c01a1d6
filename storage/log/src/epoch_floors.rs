//! Keeps a jump of one partition's epochs away from the other partitions of the node.
//!
//! A restore or a recovery raises the node's epoch floor by many epochs. Another partition would take that jump for a loss
//! of its records, and abort its transactions. So each *range* of epochs has its own floor. A partition with records stays in
//! the range of the last one, and an empty one in that of its creation, unless it has jumped itself. Without the file, all
//! partitions have jumped, which is safe. `docs/formats.md` has the layout.

use crate::derived_file::{read_derived_file, write_derived_file};
use crate::error::{io_error, sync_error};
use crate::keyed_crc::{checked_file, is_checked_file};
use crate::little_endian::{u32_at, u64_at};
use crate::{LogError, PartitionLog};
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, LogNumber, PartitionId, StoreId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

const FILE_NAME: &str = "epoch-floors";
const MAGIC: [u8; 8] = *b"PYRAEPO2";
const HEADER_BYTES: usize = 24;

pub(crate) fn range_of(epoch: LeaderEpoch) -> u32 {
    epoch.0 / LeaderEpoch::GAP_MIN
}

#[derive(Debug, Default)]
pub(crate) struct EpochFloors {
    /// The range of the node's floor.
    node_range: u32,
    /// The floors of lower ranges.
    lower: BTreeMap<u32, LeaderEpoch>,
    /// The range of the empty partitions of each log. Range 0 has no entry.
    created: BTreeMap<LogNumber, u32>,
    /// The partitions whose range is above that of their last record.
    jumps: BTreeMap<PartitionId, u32>,
    is_changed: bool,
}

impl EpochFloors {
    /// Reads the file, and gives the partitions their floors. `floor` is that of the node.
    pub(crate) fn recover(
        disk: &dyn Disk,
        pyramid: &Path,
        store: StoreId,
        floor: LeaderEpoch,
        partitions: &BTreeMap<PartitionId, Arc<PartitionLog>>,
        damaged: &[PartitionId],
    ) -> Result<EpochFloors, LogError> {
        let bytes = read_derived_file(disk, &pyramid.join(FILE_NAME))?.unwrap_or_default();
        // A full disk may have kept a jump of the floor out of the file.
        let stored =
            EpochFloors::decode(&bytes, store).filter(|it| it.node_range >= range_of(floor));
        let mut floors = stored.unwrap_or_else(|| {
            let jumps = partitions.keys().chain(damaged).map(|id| (*id, range_of(floor))).collect();
            EpochFloors { jumps, ..EpochFloors::default() }
        });
        floors.jumps.retain(|id, range| match partitions.get(id) {
            Some(log) => range_of(log.last_epoch()) < *range,
            None => damaged.contains(id),
        });
        let logs: BTreeSet<_> = partitions.keys().chain(damaged).map(|id| id.log).collect();
        floors.created.retain(|log, _| logs.contains(log));
        let floor_of = |range| {
            let known = floors.lower.values().chain([&floor]).filter(|it| range_of(**it) <= range);
            known.max().copied().unwrap_or_default()
        };
        for (id, log) in partitions {
            let range = floors.jumps.get(id).copied().unwrap_or(range_of(log.last_epoch()));
            log.set_epoch_floor(floor_of(range));
            log.set_node_floor(floor_of(floors.created.get(&id.log).copied().unwrap_or(0)));
        }
        Ok(floors)
    }

    /// Notes that `last` was used, and that these partitions jump to it. `floor` is that of the node before.
    pub(crate) fn raise(&mut self, ids: &[PartitionId], last: LeaderEpoch, floor: LeaderEpoch) {
        let (range, node_range) = (range_of(last), range_of(floor.max(last)));
        self.is_changed |= std::mem::replace(&mut self.node_range, node_range) != node_range;
        if range != range_of(floor) {
            let lower = floor.min(last);
            self.is_changed |= raise_entry(&mut self.lower, range_of(lower), lower);
        }
        for &id in ids {
            self.is_changed |= raise_entry(&mut self.jumps, id, range);
        }
    }

    /// Notes a new copy of a partition. It does not inherit the jump of a deleted one.
    pub(crate) fn create(&mut self, id: PartitionId, floor: LeaderEpoch) {
        self.is_changed |=
            range_of(floor) > 0 && raise_entry(&mut self.created, id.log, range_of(floor));
        self.is_changed |= self.jumps.remove(&id).is_some();
    }

    /// Writes the file if it has changed. That must come before the node's floor is saved.
    pub(crate) fn save(
        &mut self,
        disk: &dyn Disk,
        pyramid: &Path,
        store: StoreId,
    ) -> Result<(), LogError> {
        if self.is_changed {
            let path = pyramid.join(FILE_NAME);
            let next = path.with_extension("new");
            write_derived_file(disk, &next, &self.encode(store))?;
            disk.rename(&next, &path).map_err(io_error("cannot rename", &next))?;
            disk.sync_dir(pyramid).map_err(sync_error(pyramid))?;
            self.is_changed = false;
        }
        Ok(())
    }

    fn encode(&self, store: StoreId) -> Vec<u8> {
        let mut body = [self.node_range, self.lower.len() as u32, self.created.len() as u32]
            .map(u32::to_le_bytes)
            .concat();
        body.extend(self.lower.values().flat_map(|floor| floor.0.to_le_bytes()));
        for (log, range) in &self.created {
            body.extend(log.0.to_le_bytes().into_iter().chain(range.to_le_bytes()));
        }
        for (id, range) in &self.jumps {
            body.extend(id.log.0.to_le_bytes());
            body.extend([id.partition.0, *range].map(u32::to_le_bytes).concat());
        }
        checked_file(MAGIC, store, &body)
    }

    fn decode(bytes: &[u8], store: StoreId) -> Option<EpochFloors> {
        let lists = bytes.get(HEADER_BYTES..)?;
        if !is_checked_file(MAGIC, store, bytes) {
            return None;
        }
        let (lower, rest) = lists.split_at_checked(4 * u32_at(bytes, 16) as usize)?;
        let (created, jumps) = rest.split_at_checked(12 * u32_at(bytes, 20) as usize)?;
        let lower = lower.as_chunks::<4>().0.iter().map(|it| LeaderEpoch(u32_at(it, 0)));
        let jump = |it: &[u8; 16]| (PartitionId::new(u64_at(it, 0), u32_at(it, 8)), u32_at(it, 12));
        Some(EpochFloors {
            node_range: u32_at(bytes, 12),
            lower: lower.map(|floor| (range_of(floor), floor)).collect(),
            created: created
                .as_chunks::<12>()
                .0
                .iter()
                .map(|it| (LogNumber(u64_at(it, 0)), u32_at(it, 8)))
                .collect(),
            jumps: jumps.as_chunks::<16>().0.iter().map(jump).collect(),
            ..EpochFloors::default()
        })
    }
}

/// Returns true if the entry was lower or missing.
fn raise_entry<K: Ord, V: Ord>(map: &mut BTreeMap<K, V>, key: K, value: V) -> bool {
    let is_higher = map.get(&key) < Some(&value);
    if is_higher {
        map.insert(key, value);
    }
    is_higher
}
