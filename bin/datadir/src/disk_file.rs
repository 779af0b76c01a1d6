//! `disk.toml`: the identity of a further disk.
//!
//! ```toml
//! store_id = "4567…"     # that of the data directory
//! number = 2             # the number of the disk's first journal
//! boot = 12              # the last start that has used the disk
//! clean = false          # true between a clean shutdown and the next start
//! checksum = "89abcdef"  # CRC-32C of all lines above
//! ```

use super::{DataDirectoryError, checked_file};
use pyralog_env::Disk;
use serde::{Deserialize, Serialize};
use std::path::Path;

pub(super) const NAME: &str = "disk.toml";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DiskFile {
    pub(super) store_id: String,
    pub(super) number: u32,
    pub(super) boot: u64,
    pub(super) clean: bool,
}

impl DiskFile {
    /// `None` if the folder or the file does not exist.
    pub(super) fn read(
        disk: &dyn Disk,
        dir: &Path,
    ) -> Result<Option<DiskFile>, DataDirectoryError> {
        let path = dir.join(NAME);
        let parse = |text: String| {
            toml::from_str(&text).map_err(|error| DataDirectoryError::Damaged {
                path: path.clone(),
                reason: error.message().to_owned(),
            })
        };
        checked_file::read(disk, &path)?.map(parse).transpose()
    }

    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DataDirectoryError> {
        let text = toml::to_string(self).expect("plain fields have a TOML form");
        checked_file::replace(disk, dir, NAME, |_| text)
    }
}
