//! Where the journals of a store are. A *journal* is a folder with a WAL, checkpoints and the segments of its
//! partitions. [`recover`](crate::recover) opens one. The first journal is `DIR/pyramid`.
//!
//! A replica belongs to one journal for life: replay skips frames by their LSN, and each journal counts its own.

use crate::{LogError, error::io_error, paths};
use pyralog_env::Disk;
use pyralog_model::PartitionId;
use std::path::{Path, PathBuf};

/// The most journals of a store.
pub const JOURNALS_MAX: usize = 64;
/// The folder of a disk that contains its further journals.
pub const JOURNALS_DIR: &str = "journals";

/// A journal other than the first one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalFolder {
    /// From 1. A store never uses a number twice.
    pub number: u32,
    /// The data directory, or the folder of a further disk.
    pub disk: PathBuf,
    /// An earlier disk is on the same file system, so both report the same free space.
    pub shares_space: bool,
}

impl JournalFolder {
    /// The folder of the journal.
    pub fn path(&self) -> PathBuf {
        self.disk.join(JOURNALS_DIR).join(self.number.to_string())
    }
}

/// True if the journal in this folder has a directory for the partition.
///
/// # Errors
/// The disk cannot be read.
pub fn has_partition(disk: &dyn Disk, journal: &Path, id: PartitionId) -> Result<bool, LogError> {
    let dir = paths::partition_dir(journal, id);
    disk.exists(&dir).map_err(io_error("cannot look at", &dir))
}

/// True if a file contains records. The path begins below the data directory or the folder of a disk.
pub fn has_records(path: &Path) -> bool {
    let in_journal = match path.strip_prefix(JOURNALS_DIR) {
        Ok(numbered) => numbered.iter().nth(1),
        Err(_) => path.strip_prefix("pyramid").ok().and_then(|rest| rest.iter().next()),
    };
    in_journal.is_some_and(|name| name == paths::WAL_DIR || name == paths::LOGS_DIR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wal_and_the_logs_of_a_journal_have_records() {
        for path in ["pyramid/wal/00000001.wal", "pyramid/logs/1/0/a", "journals/12/logs/1/0/a"] {
            assert!(has_records(Path::new(path)), "{path}");
        }
        for path in ["pyramid/meta.redb", "journals/1/meta.redb", "obelisk/logs/a", "logs/a"] {
            assert!(!has_records(Path::new(path)), "{path}");
        }
    }
}
