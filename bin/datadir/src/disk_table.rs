//! The table of a node's further journals and disks, in `node.toml`.
//!
//! ```toml
//! [storage]
//! next_journal = 4       # numbers are never used again
//! accepted_boot = 12     # the last start that has passed the checks; no `disk.toml` is newer
//! journals = [2]         # DIR/journals/2; the first journal is DIR/pyramid
//!
//! [[storage.disks]]
//! path = "/nvme1/p"      # where the last start has found it
//! journals = [1, 3]      # /nvme1/p/journals/1 and 3
//! boot = 12              # `disk.toml` is at least this new
//! clean = false
//! ```
//!
//! A disk and its folders are written before the table names them, and the table before the store uses them.

use pyralog_log::JournalFolder;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The most disks of a node, with that of its data directory.
pub const DISKS_MAX: usize = 32;

/// The journals other than the first one, and their disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskTable {
    pub(super) next_journal: u32,
    pub(super) accepted_boot: u64,
    /// Those in the data directory.
    pub(super) journals: Vec<u32>,
    pub(super) disks: Vec<DiskEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DiskEntry {
    pub(super) path: PathBuf,
    pub(super) journals: Vec<u32>,
    pub(super) boot: u64,
    pub(super) clean: bool,
}

impl DiskEntry {
    pub(super) fn number(&self) -> u32 {
        self.journals.first().copied().unwrap_or(0)
    }
}

impl Default for DiskTable {
    fn default() -> DiskTable {
        DiskTable { next_journal: 1, accepted_boot: 0, journals: Vec::new(), disks: Vec::new() }
    }
}

impl DiskTable {
    /// The folders of the further disks.
    pub fn disk_paths(&self) -> Vec<PathBuf> {
        self.disks.iter().map(|disk| disk.path.clone()).collect()
    }

    /// The journals other than the first one.
    pub fn further_journals(&self, data_dir: &Path) -> Vec<JournalFolder> {
        let further = self.disks.iter().map(|disk| (disk.path.as_path(), &disk.journals));
        let (mut folders, mut devices) = (Vec::new(), Vec::new());
        for (path, journals) in [(data_dir, &self.journals)].into_iter().chain(further) {
            let device = file_system_of(path).map(|(_, device)| device);
            let shares_space = device.is_some() && devices.contains(&device);
            devices.push(device);
            let folder = |&number| JournalFolder { number, disk: path.to_owned(), shares_space };
            folders.extend(journals.iter().map(folder));
        }
        folders
    }

    /// The number of all journals.
    pub(super) fn journal_count(&self) -> usize {
        1 + self.journals.len() + self.disks.iter().map(|disk| disk.journals.len()).sum::<usize>()
    }

    pub(super) fn add_disk(&mut self, path: PathBuf) {
        let journals = vec![self.take_number()];
        self.disks.push(DiskEntry { path, journals, boot: 0, clean: false });
    }

    /// Adds a journal to the disk that has the fewest.
    pub(super) fn add_journal(&mut self) {
        let (number, in_data_dir) = (self.take_number(), 1 + self.journals.len());
        match self.disks.iter_mut().min_by_key(|disk| disk.journals.len()) {
            Some(disk) if disk.journals.len() <= in_data_dir => disk.journals.push(number),
            _ => self.journals.push(number),
        }
    }

    fn take_number(&mut self) -> u32 {
        self.next_journal += 1;
        self.next_journal - 1
    }
}

/// The nearest folder that exists, and its device.
pub(super) fn file_system_of(path: &Path) -> Option<(&Path, u64)> {
    let mut folders = path.ancestors().chain([Path::new(".")]);
    folders.find_map(|above| Some((above, above.metadata().ok()?.dev())))
}
