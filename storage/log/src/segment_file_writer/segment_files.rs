//! Removes the files of segments.

use crate::LogError;
use crate::derived_file::remove_if_exists;
use crate::error::{io_error, sync_error};
use crate::partition_log::PartitionLog;
use crate::paths::SegmentName;
use crate::resume_snapshot::RESUME_EXTENSION;
use crate::sessions::SNAPSHOT_EXTENSION;
use pyralog_env::Disk;
use pyralog_model::Offset;
use std::path::Path;

/// Extensions of the files that are derived from a segment.
pub(super) const INDEX_EXTENSIONS: [&str; 4] =
    ["offsets", "times", SNAPSHOT_EXTENSION, RESUME_EXTENSION];

/// Removes a segment and its derived files. The caller syncs the directory.
pub(crate) fn remove_segment_files(log: &PartitionLog, name: SegmentName) -> Result<(), LogError> {
    for extension in INDEX_EXTENSIONS.iter().chain(&["segment"]) {
        remove_if_exists(&*log.disk, &name.file(&log.dir, extension))?;
    }
    Ok(())
}

/// Removes files of segments that begin before `first`: segments for which `is_removed` is true, and
/// derived files. The derived files of `kept` stay, because they hold the sessions as of `first`.
/// If `kept` is not known, all derived files stay.
pub(crate) fn remove_segments_before(
    disk: &dyn Disk,
    dir: &Path,
    first: Offset,
    kept: Option<SegmentName>,
    is_removed: impl Fn(SegmentName) -> bool,
) -> Result<(), LogError> {
    let entries = disk.list(dir).map_err(io_error("cannot list", dir))?;
    let files = entries.iter().filter_map(|entry| SegmentName::of_file(&entry.name));
    let mut has_removed = false;
    for (name, extension) in files.filter(|(name, _)| name.base < first) {
        let should_remove = match extension {
            "segment" => is_removed(name),
            _ => kept.is_some_and(|kept| kept != name),
        };
        if should_remove {
            let path = name.file(dir, extension);
            disk.remove_file(&path).map_err(io_error("cannot remove", &path))?;
            has_removed = true;
        }
    }
    match has_removed {
        true => disk.sync_dir(dir).map_err(sync_error(dir)),
        false => Ok(()),
    }
}
