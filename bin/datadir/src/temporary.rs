//! The temporary data directory of a `pyralog dev` node.
//!
//! It is removed after a clean shutdown. Otherwise the next `pyralog dev` removes it, since the
//! lock of a dead process is free.

use super::DataDirectoryError;
use pyralog_env::{DirectoryLock, Disk, Entropy};
use std::fs;
use std::path::{Path, PathBuf};

const PREFIX: &str = "pyralog-dev-";

/// A directory that is used for one run.
#[derive(Debug)]
pub struct TemporaryDirectory {
    path: PathBuf,
}

impl TemporaryDirectory {
    /// Creates a directory below `parent`, and removes the directories of dead processes.
    pub fn create(
        disk: &dyn Disk,
        parent: &Path,
        entropy: &dyn Entropy,
    ) -> Result<TemporaryDirectory, DataDirectoryError> {
        remove_abandoned(disk, parent);
        let path = parent.join(format!("{PREFIX}{:016x}", entropy.next_u64()));
        disk.create_dir_all(&path).map_err(DataDirectoryError::io("create", &path))?;
        Ok(TemporaryDirectory { path })
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the directory. Nothing may use it any more.
    pub fn remove(self, disk: &dyn Disk) -> Result<(), DataDirectoryError> {
        disk.remove_dir_all(&self.path).map_err(DataDirectoryError::io("remove", &self.path))
    }
}

/// Removes the directories of dead processes. An empty directory is kept, since its process may be
/// about to lock it. Errors are logged and otherwise ignored.
fn remove_abandoned(disk: &dyn Disk, parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for path in entries.flatten().map(|entry| entry.path()) {
        let named_by_us =
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX));
        // `dev --nodes` has a subdirectory per node.
        let locked = ["node.toml", "obelisk-1"].iter().any(|name| path.join(name).exists());
        if !named_by_us || !locked {
            continue;
        }
        // Hold the lock while removing the directory.
        match DirectoryLock::acquire(&path) {
            Ok(_lock) => match disk.remove_dir_all(&path) {
                Ok(()) => {
                    tracing::info!(path = %path.display(), "removed the data of an earlier dev node")
                }
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot remove the data of an earlier dev node")
                }
            },
            Err(error) => {
                tracing::debug!(path = %path.display(), %error, "another dev node is running")
            }
        }
    }
}
