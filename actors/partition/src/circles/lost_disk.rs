//! The replicas of a disk that an operator has given up. They are treated like replicas from a backup: see `restore`.

use super::restore_file::{Affected, RestoreState};
use super::{earlier_stores_of, groups_file, partitions_on, stores_of};
use crate::min_in_sync;
use pyralog_bugs::ClusterBug;
use pyralog_directory::Directory;
use pyralog_env::Disk;
use pyralog_log::{JournalFolder, ReplicaList, has_partition};
use pyralog_model::{PartitionId, StoreId};
use pyralog_pharaoh::read_directory_copy;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The replicas that were in some journals of a store.
#[derive(Debug)]
pub struct LostReplicas {
    pyramid: PathBuf,
    partitions: BTreeSet<PartitionId>,
    /// The names of the partitions with acknowledged records that no other node may have.
    pub only_copies: Vec<String>,
}

impl LostReplicas {
    /// Finds the replicas of the `lost` journals, without a change. Call it before the node starts.
    ///
    /// # Errors
    /// The remaining disks cannot be read, or nothing says what the journals contained.
    pub fn find(
        disk: &dyn Disk,
        pyramid: &Path,
        store: StoreId,
        lost: &[u32],
        remaining: &[JournalFolder],
    ) -> io::Result<LostReplicas> {
        let directory = read_directory_copy(disk, &pyramid.join("directory.redb")).ok();
        let mut listed = BTreeSet::new();
        for &journal in lost {
            let list =
                ReplicaList::read(disk, pyramid, store, journal).map_err(io::Error::other)?;
            let placed = || {
                let directory = directory.as_ref()?;
                Some(partitions_on(directory, directory.node_of_store(store)?.number))
            };
            let Some(list) = list.or_else(placed) else {
                let cause = format!("neither replicas-{journal} nor directory.redb can be read");
                return Err(io::Error::other(cause));
            };
            listed.extend(list);
        }
        let mut partitions = listed.clone();
        for journal in remaining.iter().map(JournalFolder::path).chain([pyramid.to_owned()]) {
            for &id in &listed {
                if has_partition(disk, &journal, id).map_err(io::Error::other)? {
                    partitions.remove(&id);
                }
            }
        }
        let name = |&id: &PartitionId| match &directory {
            Some(directory) if id.log < directory.next_log_number() => {
                is_only_copy(directory, store, id).then(|| directory.partition_name(id))
            }
            // The copy of the directory is older than the log.
            _ => Some(id.to_string()),
        };
        let only_copies = partitions.iter().filter_map(name).collect();
        Ok(LostReplicas { pyramid: pyramid.to_owned(), partitions, only_copies })
    }

    /// The number of replicas.
    pub fn count(&self) -> usize {
        self.partitions.len()
    }

    /// Records the loss durably. The node then copies these replicas again. Only copies begin without records.
    ///
    /// # Errors
    /// The disk cannot be read or written.
    pub fn record(&self, disk: &dyn Disk) -> io::Result<()> {
        if ClusterBug::LostDiskLooksEmpty.is_planted() {
            return Ok(());
        }
        let groups = groups_file(&self.pyramid);
        let mut state = RestoreState::read(disk, &groups)?;
        if let Affected::Only(partitions) = &mut state.partitions {
            partitions.extend(&self.partitions);
        }
        state.write(disk, &groups)
    }
}

fn is_only_copy(directory: &Directory, store: StoreId, id: PartitionId) -> bool {
    let stores = [stores_of(directory, id), earlier_stores_of(directory, id)];
    // With a minimum of one, the other copies may be behind, or still be arriving.
    stores.iter().any(|it| *it == [store])
        || (stores.iter().any(|it| it.contains(&store)) && min_in_sync(directory, id) == 1)
}
