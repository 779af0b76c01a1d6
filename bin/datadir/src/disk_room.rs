//! Checks that new journals fit on their disks. A journal is never removed, and a node cannot start without it.

use super::disk_table::file_system_of;
use super::{DataDirectoryError, DiskTable};
use pyralog_env::Disk;
use std::collections::BTreeMap;
use std::path::Path;

/// The first two files of a WAL, and the reserve of a disk.
pub(super) const JOURNAL_BYTES_MIN: u64 = 96 << 20;
/// A journal that nobody has asked for must leave most of the space to the records.
pub(super) const DEFAULT_JOURNAL_BYTES: u64 = 1 << 30;

/// Each journal from the number `first_new` on needs `bytes`.
pub(super) fn check_room(
    disk: &dyn Disk,
    data_dir: &Path,
    table: &DiskTable,
    first_new: u32,
    bytes: u64,
) -> Result<(), DataDirectoryError> {
    let mut needed_of_device = BTreeMap::new();
    for journal in table.further_journals(data_dir).iter().filter(|it| it.number >= first_new) {
        let Some((folder, device)) = file_system_of(&journal.disk) else { continue };
        let needed = needed_of_device.entry(device).or_insert_with(|| {
            let is_data_dir = file_system_of(data_dir).is_some_and(|(_, other)| other == device);
            if is_data_dir && !data_dir.join("pyramid").exists() { bytes } else { 0 }
        });
        *needed += bytes;
        let free = disk.free_bytes(folder).map_err(DataDirectoryError::io("inspect", folder))?;
        if *needed > free {
            let problem = format!(
                "has {} MiB free, and each new journal needs {} MiB; free some space, lower `journals`, or choose another disk",
                free >> 20,
                bytes >> 20
            );
            return Err(DataDirectoryError::WrongDisk { path: journal.disk.clone(), problem });
        }
    }
    Ok(())
}
