//! The folders of a test, and copies of them.

use pyralog_env::{Disk, RealDisk};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// A new folder whose name begins with `name`. It is removed after the test.
pub fn new_folder(name: &str) -> PathBuf {
    let mut paths = (1..).map(|number| std::env::temp_dir().join(format!("{name}-{number}")));
    let path = paths.find(|path| !path.exists()).expect("a name is free");
    fs::create_dir(&path).expect("the test's folder is writable");
    path
}

/// The files below a folder in the order of their names. A missing folder has none.
pub fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = RealDisk.list(folder).unwrap_or_default().into_iter();
    let files = entries.flat_map(|entry| match entry.is_dir {
        true => files_below(&folder.join(entry.name)),
        false => vec![folder.join(entry.name)],
    });
    files.collect()
}

/// Replaces `to` by a copy of `from`, as an archive would: the files keep their times and their holes, but are new.
pub fn copy_folder(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("the folder is writable");
    }
    copy_entries(from, to)
        .unwrap_or_else(|error| panic!("cannot copy {}: {error}", from.display()));
}

fn copy_entries(from: &Path, to: &Path) -> io::Result<()> {
    RealDisk.create_dir_all(to)?;
    for entry in RealDisk.list(from)? {
        let copy = if entry.is_dir { copy_entries } else { copy_file };
        copy(&from.join(&entry.name), &to.join(&entry.name))?;
    }
    Ok(())
}

fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let (original, copy) = (RealDisk.open(from)?, RealDisk.create(to)?);
    let (mut buffer, mut position) = (vec![0; 256 << 10], 0);
    while let Some(start) = original.next_data(position)? {
        let bytes = original.read_at(&mut buffer, start)?;
        copy.write_all_at(&buffer[..bytes], start)?;
        position = start + bytes as u64;
    }
    copy.set_len(original.len()?)?;
    File::open(to)?.set_modified(from.metadata()?.modified()?)
}
