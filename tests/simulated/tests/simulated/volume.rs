//! A simulated file system of a fixed size, which another program can fill.

use pyralog_simulated::disks;
use std::path::{Path, PathBuf};

pub struct Volume {
    path: PathBuf,
    bytes: u64,
}

impl Volume {
    /// A new volume below `folder`.
    pub fn create(folder: &Path, bytes: u64) -> Volume {
        Volume::at(folder.join("volume"), bytes)
    }

    /// A new volume that is mounted at `path`.
    pub fn at(path: PathBuf, bytes: u64) -> Volume {
        std::fs::create_dir(&path).unwrap();
        disks().set_capacity(&path, Some(bytes));
        Volume { path, bytes }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The other program takes all other free space.
    pub fn leave_free(&self, bytes: u64) {
        disks().fill(&self.path, bytes);
    }

    /// Leaves no free block.
    pub fn fill(&self) {
        self.leave_free(0);
    }

    /// The other program deletes its files.
    pub fn free_up(&self) {
        disks().set_capacity(&self.path, Some(self.bytes));
    }
}
