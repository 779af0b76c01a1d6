//! Small text files that end with the checksum of their lines, and are replaced atomically.

use super::DataDirectoryError;
use pyralog_env::{Disk, DiskFile};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Larger files are rejected.
const BYTES_MAX: u64 = 64 * 1024;

/// The text above the checksum. `None` if the file does not exist.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<String>, DataDirectoryError> {
    let damaged = |reason: String| DataDirectoryError::Damaged { path: path.to_owned(), reason };
    match read_text(disk, path) {
        Ok(text) => Ok(Some(verify_checksum(&text).map_err(damaged)?.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(damaged(error.to_string())),
        Err(error) => Err(DataDirectoryError::io("read", path)(error)),
    }
}

/// Replaces the file durably. `text` gets the path of the new file, which exists by then.
pub(super) fn replace(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    text: impl FnOnce(&Path) -> String,
) -> Result<(), DataDirectoryError> {
    let (path, next) = (dir.join(name), dir.join(format!("{name}.new")));
    let replace = || {
        let file = create_anew(disk, &next)?;
        let mut text = text(&next);
        text.push_str(&checksum_line(&text));
        file.write_all_at(text.as_bytes(), 0)?;
        file.sync_all()?;
        disk.rename(&next, &path)?;
        disk.sync_dir(dir)
    };
    replace().map_err(DataDirectoryError::io("write", &path))
}

fn checksum_line(above: &str) -> String {
    format!("checksum = \"{:08x}\"\n", crc_fast::crc32_iscsi(above.as_bytes()))
}

/// Verifies the checksum, if there is one, and returns the text above it.
fn verify_checksum(text: &str) -> Result<&str, String> {
    let last = text.trim_end().rfind('\n').map_or(0, |newline| newline + 1);
    let (above, line) = text.split_at(last);
    if !line.starts_with("checksum = ") {
        return Ok(text);
    }
    match line == checksum_line(above) {
        true => Ok(above),
        false => {
            Err("its checksum is wrong; if you have edited the file, remove the checksum line"
                .into())
        }
    }
}

/// Creates a new file. After a power failure an unfinished one may still exist.
fn create_anew(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    if disk.exists(path)? {
        disk.remove_file(path)?;
    }
    disk.create(path)
}

fn read_text(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    let file = disk.open(path)?;
    let len = file.len()?;
    if len > BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{len} bytes are too many"),
        ));
    }
    let mut bytes = vec![0; usize::try_from(len).expect("at most 64 KiB")];
    file.read_exact_at(&mut bytes, 0)?;
    String::from_utf8(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
