//! Keeps the other users of the machine out of a bucket in a local folder. `object_store` creates files with the
//! default mode, so the folders above them decide.
//!
//! ```text
//! <cluster>/                 0711   others may pass, but not list
//! ├─ catalogs/, points/, …   0700
//! └─ logs/                   0711
//!    └─ <log>/               0711
//!       ├─ <partition>/, …   0700
//!       └─ table/            0700   an operator may open it for the readers of an Iceberg table
//! ```

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

const PRIVATE: u32 = 0o700;
const PASSABLE: u32 = 0o711;
/// The rights of the group and of others to list a folder.
const LISTABLE: u32 = 0o044;
const LOGS: &str = "logs";
const TABLE: &str = "table";

/// Creates the missing folders of an object down to the private one. `name` is relative to `root`.
pub(super) fn create_private_folder(root: &Path, name: &str) -> io::Result<()> {
    let parts = Vec::from_iter(name.split('/'));
    let folders = match parts[..] {
        [_, LOGS, _, _, _, ..] => &parts[..4],
        [_, _, _, ..] => &parts[..2],
        _ => return Ok(()),
    };
    if root.join(folders.join("/")).try_exists()? {
        return Ok(());
    }
    let mut parent = root.join(folders[0]);
    for (depth, folder) in folders.iter().enumerate().skip(1) {
        let (path, is_last) = (parent.join(folder), depth + 1 == folders.len());
        match DirBuilder::new().mode(if is_last { PRIVATE } else { PASSABLE }).create(&path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            // `object_store` syncs only the folders that it has created.
            _ => File::open(&parent)?.sync_all()?,
        }
        parent = path;
    }
    Ok(())
}

/// Sets the modes in the folder of a cluster. It closes the tables only the first time, while others can list the folder.
pub(super) fn close_cluster(cluster: &Path) -> io::Result<()> {
    let is_first_time = fs::metadata(cluster)?.permissions().mode() & LISTABLE != 0;
    for_each_folder(cluster, &|folder| {
        if !folder.ends_with(LOGS) {
            return restrict(folder, PRIVATE);
        }
        for_each_folder(folder, &|log| {
            for_each_folder(log, &|part| match part.ends_with(TABLE) && !is_first_time {
                true => Ok(()),
                false => restrict(part, PRIVATE),
            })?;
            restrict(log, PASSABLE)
        })?;
        restrict(folder, PASSABLE)
    })?;
    restrict(cluster, PASSABLE)
}

/// Skips a folder that a sweep deletes meanwhile.
fn for_each_folder(parent: &Path, visit: &dyn Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    for entry in fs::read_dir(parent)? {
        let path = entry?.path();
        if path.is_dir()
            && let Err(error) = visit(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Takes from the group and from others all rights that `mode_max` lacks.
fn restrict(folder: &Path, mode_max: u32) -> io::Result<()> {
    let (mode, surplus) = (fs::metadata(folder)?.permissions().mode(), 0o777 & !mode_max);
    if mode & surplus == 0 {
        return Ok(());
    }
    match fs::set_permissions(folder, Permissions::from_mode(mode & !surplus)) {
        // Some network file systems take all modes from the options of their mount.
        Err(error)
            if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported) =>
        {
            Ok(())
        }
        set => set,
    }
}
