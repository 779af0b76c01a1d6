//! Finds the data directory and the store id of a file. Checksums contain the store id.

use pyralog_datadir::NodeFile;
use pyralog_env::{Disk, ReadOnlyDisk};
use pyralog_log::inspection::{SegmentHeader, WalHeader};
use pyralog_model::StoreId;
use std::path::{Path, PathBuf};

/// Segments are four directories deep.
const DEPTH_MAX: usize = 6;

/// Finds the data directory of a file by its `node.toml`.
pub fn data_directory_of(path: &Path) -> Option<PathBuf> {
    let path = path.canonicalize().ok()?;
    let above = path.ancestors().take(DEPTH_MAX);
    above.filter(|dir| dir.join("node.toml").is_file()).map(Path::to_owned).next()
}

/// Finds the store id of a file: from `node.toml`, or otherwise from a segment or WAL file in the
/// same folder.
pub fn store_of(path: &Path) -> Option<StoreId> {
    let home = data_directory_of(path)
        .and_then(|home| NodeFile::read(&ReadOnlyDisk, &home).ok().flatten());
    match home {
        Some(node) => Some(node.store),
        None => store_of_neighbours(path.parent()?),
    }
}

/// Reads the store id from the first file in `dir` with an intact header.
fn store_of_neighbours(dir: &Path) -> Option<StoreId> {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    let entries = ReadOnlyDisk.list(dir).ok()?;
    entries.iter().find_map(|entry| {
        let path = dir.join(&entry.name);
        let file = || ReadOnlyDisk.open(&path).ok();
        if entry.name.ends_with(".segment") {
            let (header, damage) = SegmentHeader::read(&*file()?, &path).ok()?;
            damage.is_none().then_some(header.store)
        } else if entry.name.ends_with(".wal") {
            let (header, damage) = WalHeader::read(&*file()?, &path).ok()?;
            damage.is_none().then_some(header.store)
        } else {
            None
        }
    })
}
