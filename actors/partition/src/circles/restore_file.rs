//! The file `restored`: what a store may have lost, and has not got back from the others yet.
//!
//! ```text
//!   ├─ CRC-32C 4 ─┼─ version 1 ─┼─ RestoreState … ─┤       little-endian; the state in postcard
//! ```
//!
//! The CRC covers the rest. A store that never lost anything has no such file.

use super::crashes::CrashEnds;
use crc_fast::crc32_iscsi;
use pyralog_bugs::ClusterBug;
use pyralog_env::Disk;
use pyralog_log::JournalProgress;
use pyralog_model::PartitionId;
use pyralog_ouroboros::CircleNumber;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

const VERSION: u8 = 1;
/// More than the ids of all partitions of a node.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// A restore skips the boot numbers of 1,000 starts. The lower half of a boot number is random.
pub(super) const SKIPPED_BOOTS: u64 = 1_000 << 32;

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RestoreState {
    /// Added to the boot number, because the lost data directory has used further ones.
    pub(super) skipped_boots: u64,
    /// Replicas that may lack records that this store has acknowledged.
    pub(super) partitions: Affected<PartitionId>,
    /// Circles in which this store may have given votes that it does not remember.
    pub(super) circles: Affected<CircleNumber>,
    /// The store has lost its Raft groups at some time, also those that had no partitions then.
    pub(super) has_lost_groups: bool,
    /// Circles whose stores were all restored, while a partition moves from or to them. The other circle of such a
    /// partition may learn that only after a restart. Earlier releases ignore this field.
    pub(super) restored_together: BTreeSet<CircleNumber>,
    /// Partitions with one copy that the loss has left without records. Nothing else tells them from new ones. Earlier
    /// releases ignore this field.
    pub(super) emptied: BTreeSet<PartitionId>,
    /// What a coordinator of groups has missed. Earlier releases ignore this field.
    pub(super) crash_ends: CrashEnds,
}

/// Partitions or circles that a loss concerns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Affected<T: Ord> {
    /// The current cluster directory is not known yet.
    All,
    Only(BTreeSet<T>),
}

impl<T: Ord> Default for Affected<T> {
    fn default() -> Affected<T> {
        Affected::Only(BTreeSet::new())
    }
}

impl<T: Ord> Affected<T> {
    pub(super) fn contains(&self, item: &T) -> bool {
        match self {
            Affected::All => true,
            Affected::Only(items) => items.contains(item),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Affected::Only(items) if items.is_empty())
    }

    /// Keeps only those that still exist.
    pub(super) fn narrow(&mut self, mut existing: BTreeSet<T>) {
        existing.retain(|item| self.contains(item));
        *self = Affected::Only(existing);
    }

    /// Has no effect before [`narrow`](Affected::narrow).
    pub(super) fn remove_if(&mut self, is_removed: impl Fn(&T) -> bool) {
        if let Affected::Only(items) = self {
            items.retain(|item| !is_removed(item));
        }
    }
}

impl RestoreState {
    /// The state of a store that may have lost anything.
    pub(super) fn restored(skipped_boots: u64) -> RestoreState {
        let (partitions, circles) = (Affected::All, Affected::All);
        RestoreState {
            skipped_boots,
            partitions,
            circles,
            has_lost_groups: true,
            ..RestoreState::default()
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.partitions.is_empty() || !self.circles.is_empty()
    }

    /// Reads the file beside `groups_file`. If it is damaged, anything may be lost.
    pub(super) fn read(disk: &dyn Disk, groups_file: &Path) -> io::Result<RestoreState> {
        let path = path_beside(groups_file);
        if !disk.exists(&path)? {
            return Ok(RestoreState::default());
        }
        let file = disk.open(&path)?;
        let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(RestoreState::decode(&bytes).unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "the file is damaged; this node rebuilds its replicas");
            RestoreState::restored(0)
        }))
    }

    /// Replaces the file durably.
    pub(super) fn write(&self, disk: &dyn Disk, groups_file: &Path) -> io::Result<()> {
        let path = path_beside(groups_file);
        let (new, folder) = (path.with_extension("new"), path.parent().unwrap_or(&path));
        disk.create_dir_all(folder)?;
        if disk.exists(&new)? {
            disk.remove_file(&new)?;
        }
        let file = disk.create(&new)?;
        file.write_all_at(&self.encode(), 0)?;
        file.sync_all()?;
        disk.rename(&new, &path)?;
        disk.sync_dir(folder)
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = postcard::to_vec(&(VERSION, self)).expect("plain data can be encoded");
        // Empty sets at the end are left out. Each is one byte.
        let is_empty = [
            self.crash_ends.is_empty(),
            self.emptied.is_empty(),
            self.restored_together.is_empty(),
        ];
        body.truncate(body.len() - is_empty.into_iter().take_while(|it| *it).count());
        [&crc32_iscsi(&body).to_le_bytes()[..], &body].concat()
    }

    fn decode(bytes: &[u8]) -> Option<RestoreState> {
        let (crc, body) = bytes.split_first_chunk::<4>()?;
        if u32::from_le_bytes(*crc) != crc32_iscsi(body) {
            return None;
        }
        // The zeros are the empty sets that the file may lack.
        let (version, state) =
            postcard::from_bytes::<(u8, RestoreState)>(&[body, &[0, 0, 0]].concat()).ok()?;
        (version == VERSION).then_some(state)
    }
}

/// Records that the data directory with this file of Raft groups was restored from a backup. Call it
/// before the node starts. The node then rebuilds its replicas from the other nodes.
///
/// # Errors
/// The disk cannot be read or written.
pub fn mark_restored(disk: &dyn Disk, groups_file: &Path) -> io::Result<()> {
    let skipped = RestoreState::read(disk, groups_file)?.skipped_boots;
    if ClusterBug::RestoredStoreNeverRejoins.is_planted() {
        return Ok(());
    }
    let mut state = RestoreState::restored(skipped.saturating_add(SKIPPED_BOOTS));
    if ClusterBug::RestoredStoreIsTrusted.is_planted() {
        (state.partitions, state.circles) = Default::default();
        return state.write(disk, groups_file);
    }
    state.write(disk, groups_file)?;
    // The file of Raft groups names the replicas that were complete at the time of the backup. If all
    // stores are restored from different times, the longest log must lead instead.
    if disk.exists(groups_file)? {
        disk.remove_file(groups_file)?;
    }
    // This also syncs the folder.
    groups_file.parent().map_or(Ok(()), |folder| JournalProgress::forget_all(disk, folder))
}

fn path_beside(groups_file: &Path) -> PathBuf {
    groups_file.with_file_name("restored")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_stays_and_every_flipped_bit_is_noticed() {
        let mut state = RestoreState::restored(5);
        state.partitions.narrow(BTreeSet::from([PartitionId::new(7, 2)]));
        let bytes = state.encode();
        assert_eq!(bytes[4..], [1, 5, 1, 1, 7, 2, 0, 1]);
        assert_eq!(RestoreState::decode(&bytes).as_ref(), Some(&state));
        state.emptied.insert(PartitionId::new(8, 3));
        assert_eq!(state.encode()[4..], [1, 5, 1, 1, 7, 2, 0, 1, 0, 1, 8, 3]);
        assert_eq!(RestoreState::decode(&state.encode()).as_ref(), Some(&state));
        state.crash_ends.insert((PartitionId::new(9, 4), pyralog_model::Offset(5)), 3);
        assert_eq!(state.encode()[16..], [1, 9, 4, 5, 6]);
        assert_eq!(RestoreState::decode(&state.encode()), Some(state));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(RestoreState::decode(&damaged), None, "bit {bit}");
        }
    }

    #[test]
    fn later_partitions_are_not_affected() {
        let mut affected = Affected::All;
        affected.remove_if(|_| true);
        assert!(affected.contains(&3));
        affected.narrow(BTreeSet::from([1, 2]));
        affected.narrow(BTreeSet::from([2, 3]));
        assert_eq!(affected, Affected::Only(BTreeSet::from([2])));
    }
}
