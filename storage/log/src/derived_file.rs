//! Files that are derived from segments. If such a file is missing or damaged, its content is
//! computed again.

use crate::LogError;
use crate::error::io_error;
use pyralog_env::{Disk, DiskFile};
use std::path::Path;
use std::sync::Arc;

/// Limits the memory for a file of damaged length.
const FILE_BYTES_MAX: usize = 256 << 20;

/// Replaces and syncs a file. The caller syncs the directory.
pub(crate) fn write_derived_file(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
) -> Result<(), LogError> {
    replace_derived_file(disk, path, bytes)?.sync_all().map_err(io_error("cannot sync", path))
}

/// Replaces a file, without a sync.
pub(crate) fn replace_derived_file(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
) -> Result<Arc<dyn DiskFile>, LogError> {
    remove_if_exists(disk, path)?;
    let file = disk.create(path).map_err(io_error("cannot create", path))?;
    file.write_all_at(bytes, 0).map_err(io_error("cannot write", path))?;
    Ok(file)
}

/// Reads a whole file. Returns `None` if it is missing or cannot be read.
pub(crate) fn read_derived_file(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
    if !disk.exists(path).map_err(io_error("cannot look at", path))? {
        return Ok(None);
    }
    let file = disk.open(path).map_err(io_error("cannot open", path))?;
    let len = file.len().map_err(io_error("cannot measure", path))?;
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX).min(FILE_BYTES_MAX)];
    // An unreadable sector is treated like other damage.
    Ok(file.read_exact_at(&mut bytes, 0).is_ok().then_some(bytes))
}

/// Returns true if there was such a file.
pub(crate) fn remove_if_exists(disk: &dyn Disk, path: &Path) -> Result<bool, LogError> {
    let exists = disk.exists(path).map_err(io_error("cannot look at", path))?;
    if exists {
        disk.remove_file(path).map_err(io_error("cannot remove", path))?;
    }
    Ok(exists)
}
