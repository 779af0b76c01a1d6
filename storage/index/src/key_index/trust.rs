//! Discards index files that an earlier release may have built wrongly.
//!
//! Nothing in such a file shows that it lacks records. So each known fault has an empty marker file, which
//! says that a release without that fault has built the files of the directory.
//!
//! | marker | without it, a file may lack |
//! |---|---|
//! | `trusted.pphm.run0` | the records above the commit offset of its time |
//! | `trusted.pphm.run1` | in a tiered log, the records of a transaction that committed while the replica was away |
//!
//! A release that does not know a marker takes it for a leftover of a build, and removes it when it opens the
//! index. So the index is also rebuilt after a downgrade and a second upgrade.

use super::KeyIndex;
use super::manifest;
use super::open::make_dir;
use crate::IndexError;
use crate::error::{io_error, sync_error};
use pyralog_env::Disk;
use std::path::Path;

const COMMIT_OFFSET_MARKER: &str = "trusted.pphm.run0";
const TRANSACTIONS_MARKER: &str = "trusted.pphm.run1";
const MARKERS: [&str; 2] = [COMMIT_OFFSET_MARKER, TRANSACTIONS_MARKER];

/// True for the name of a marker file.
pub(crate) fn is_marker(name: &str) -> bool {
    MARKERS.contains(&name)
}

impl KeyIndex {
    /// Makes the next [`KeyIndex::open`] discard the files in `dir` if an earlier release may have
    /// built them wrongly. Returns true if there were such files.
    ///
    /// # Errors
    /// I/O errors. A full disk is none: the files are then discarded again at the next start.
    pub fn discard_untrusted_files(
        disk: &dyn Disk,
        dir: &Path,
        is_tiered_with_transactions: bool,
    ) -> Result<bool, IndexError> {
        let exists = |path: &Path| disk.exists(path).map_err(io_error("cannot access", path));
        make_dir(disk, dir)?;
        let mut missing = Vec::new();
        for marker in MARKERS {
            if !exists(&dir.join(marker))? {
                missing.push(marker);
            }
        }
        if missing.is_empty() {
            return Ok(false);
        }
        let may_lack_records = missing.contains(&COMMIT_OFFSET_MARKER)
            || missing.contains(&TRANSACTIONS_MARKER) && is_tiered_with_transactions;
        let manifest = dir.join(manifest::NAME);
        let discards = may_lack_records && exists(&manifest)?;
        if discards {
            disk.remove_file(&manifest).map_err(io_error("cannot remove", &manifest))?;
        }
        // A marker must not become durable before the removal, also that of a killed process.
        disk.sync_dir(dir).map_err(sync_error(dir))?;
        // The next manifest makes the markers durable.
        for marker in missing.into_iter().map(|marker| dir.join(marker)) {
            if let Err(error) = disk.create(&marker)
                && !pyralog_env::is_disk_full(&error)
            {
                return Err(io_error("cannot create", &marker)(error));
            }
        }
        Ok(discards)
    }
}
