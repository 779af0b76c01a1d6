//! Discards index files that an earlier release has built.
//!
//! Earlier releases could build a file that lacks the records above the commit offset of its time.
//! Nothing in such a file shows that. So the files of a directory are trusted only while it has an
//! empty marker file. Earlier releases take the marker for a leftover of a build, and remove it when
//! they open the index. So the index is also rebuilt after a downgrade and a second upgrade.

use super::KeyIndex;
use super::manifest;
use super::open::make_dir;
use crate::IndexError;
use crate::error::{io_error, sync_error};
use pyralog_env::Disk;
use std::path::Path;

/// The name of the marker file.
pub(crate) const MARKER_NAME: &str = "trusted.pphm.run0";

impl KeyIndex {
    /// Makes the next [`KeyIndex::open`] discard the files in `dir` if an earlier release may have
    /// built them. Returns true if there were such files.
    ///
    /// # Errors
    /// I/O errors. A full disk is none: the files are then discarded again at the next start.
    pub fn discard_untrusted_files(disk: &dyn Disk, dir: &Path) -> Result<bool, IndexError> {
        let exists = |path: &Path| disk.exists(path).map_err(io_error("cannot access", path));
        let (marker, manifest) = (dir.join(MARKER_NAME), dir.join(manifest::NAME));
        make_dir(disk, dir)?;
        if exists(&marker)? {
            return Ok(false);
        }
        let had_files = exists(&manifest)?;
        if had_files {
            disk.remove_file(&manifest).map_err(io_error("cannot remove", &manifest))?;
        }
        // The marker must not become durable before the removal, also that of a killed process.
        disk.sync_dir(dir).map_err(sync_error(dir))?;
        // The first manifest makes the marker durable.
        match disk.create(&marker) {
            Err(error) if !pyralog_env::is_disk_full(&error) => {
                Err(io_error("cannot create", &marker)(error))
            }
            _ => Ok(had_files),
        }
    }
}
