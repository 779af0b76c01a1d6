//! The file `replicas-N` in the first journal: the partitions that journal N may have. After the loss of that journal's
//! disk, it tells a lost replica from one that never existed.
//!
//! ```text
//!   ├─ "PYRAREP1" 8 ─┼─ CRC-32C 4 ─┼─ journal 4 ─┼─ (log 8, partition 4) … ─┤      little-endian
//! ```
//!
//! The CRC covers the rest, and is keyed by the store. A partition is in the file before its directory exists. A deleted
//! one stays until the next write.

use crate::LogError;
use crate::derived_file::{read_derived_file, write_derived_file};
use crate::error::{io_error, sync_error};
use crate::keyed_crc::{checked_file, is_checked_file};
use crate::little_endian::{u32_at, u64_at};
use crate::segment_writer::ignore_disk_full;
use pyralog_env::Disk;
use pyralog_model::{PartitionId, StoreId};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"PYRAREP1";
const HEADER_BYTES: usize = 16;
const ENTRY_BYTES: usize = 12;
const FILE_PREFIX: &str = "replicas-";

/// The list of one journal.
#[derive(Debug)]
pub struct ReplicaList {
    disk: Arc<dyn Disk>,
    pyramid: PathBuf,
    store: StoreId,
    journal: u32,
    partitions: BTreeSet<PartitionId>,
}

impl ReplicaList {
    /// Opens the list of a journal that has these partitions, and corrects the file if necessary.
    ///
    /// # Errors
    /// An error of the disk, other than that it is full.
    pub fn open(
        disk: Arc<dyn Disk>,
        pyramid: &Path,
        store: StoreId,
        journal: u32,
        partitions: BTreeSet<PartitionId>,
    ) -> Result<ReplicaList, LogError> {
        let stored = ReplicaList::read(&*disk, pyramid, store, journal)?;
        let list = ReplicaList { disk, pyramid: pyramid.to_owned(), store, journal, partitions };
        if stored.as_ref() != Some(&list.partitions) {
            ignore_disk_full(list.write())?;
        }
        Ok(list)
    }

    /// The partitions in the file of a journal. `None` if it is missing or damaged.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn read(
        disk: &dyn Disk,
        pyramid: &Path,
        store: StoreId,
        journal: u32,
    ) -> Result<Option<BTreeSet<PartitionId>>, LogError> {
        let bytes = read_derived_file(disk, &path_of(pyramid, journal))?;
        Ok(bytes.and_then(|bytes| decode(&bytes, store, journal)))
    }

    /// Adds partitions durably.
    ///
    /// # Errors
    /// An error of the disk. The partitions must not be created then.
    pub fn add(&mut self, ids: impl IntoIterator<Item = PartitionId>) -> Result<(), LogError> {
        self.partitions.extend(ids);
        self.write()
    }

    /// Leaves deleted partitions out of the next write.
    pub fn remove_if(&mut self, is_deleted: impl Fn(PartitionId) -> bool) {
        self.partitions.retain(|id| !is_deleted(*id));
    }

    fn write(&self) -> Result<(), LogError> {
        let path = path_of(&self.pyramid, self.journal);
        let next = path.with_extension("new");
        let bytes = encode(&self.partitions, self.store, self.journal);
        write_derived_file(&*self.disk, &next, &bytes)?;
        self.disk.rename(&next, &path).map_err(io_error("cannot rename", &next))?;
        self.disk.sync_dir(&self.pyramid).map_err(sync_error(&self.pyramid))
    }
}

fn path_of(pyramid: &Path, journal: u32) -> PathBuf {
    pyramid.join(format!("{FILE_PREFIX}{journal}"))
}

pub(crate) fn encode(partitions: &BTreeSet<PartitionId>, store: StoreId, journal: u32) -> Vec<u8> {
    let mut body = journal.to_le_bytes().to_vec();
    for id in partitions {
        body.extend(id.log.0.to_le_bytes().into_iter().chain(id.partition.0.to_le_bytes()));
    }
    checked_file(MAGIC, store, &body)
}

fn decode(bytes: &[u8], store: StoreId, journal: u32) -> Option<BTreeSet<PartitionId>> {
    let entries = bytes.get(HEADER_BYTES..)?.as_chunks::<ENTRY_BYTES>().0.iter();
    let is_valid = is_checked_file(MAGIC, store, bytes) && u32_at(bytes, 12) == journal;
    is_valid.then(|| entries.map(|it| PartitionId::new(u64_at(it, 0), u32_at(it, 8))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_or_foreign_list_is_not_used() {
        let partitions = BTreeSet::from([PartitionId::new(7, 2), PartitionId::new(9, 0)]);
        let bytes = encode(&partitions, StoreId(5), 3);
        assert_eq!(decode(&bytes, StoreId(5), 3), Some(partitions));
        assert_eq!(decode(&bytes, StoreId(6), 3), None);
        assert_eq!(decode(&bytes, StoreId(5), 4), None);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&damaged, StoreId(5), 3), None, "bit {bit}");
            assert_eq!(decode(&bytes[..bit / 8], StoreId(5), 3), None, "{} bytes", bit / 8);
        }
    }
}
