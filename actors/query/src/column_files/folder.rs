//! The column files on the disk: `<log>/<partition>/<name>`. All calls block.
//!
//! Folders are not synced, because a lost file is built again.

use super::ColumnFile;
use pyralog_columns::ColumnFileName;
use pyralog_env::{Disk, DiskEntry};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct ColumnsFolder {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
}

impl ColumnsFolder {
    pub(super) fn free_bytes(&self) -> Result<u64, ApiError> {
        let parent = self.path.parent().unwrap_or(&self.path);
        self.disk.free_bytes(parent).map_err(failure("inspect", parent))
    }

    pub(super) fn files(&self, id: PartitionId) -> Result<Vec<ColumnFile>, ApiError> {
        let file = |entry: DiskEntry| {
            let name = ColumnFileName::parse(&entry.name)?;
            (entry.len > 0).then_some(ColumnFile {
                name,
                bytes: entry.len,
                is_local: true,
                is_uploaded: false,
            })
        };
        Ok(self.list(&self.of(id))?.into_iter().filter_map(file).collect())
    }

    pub(super) fn read(
        &self,
        id: PartitionId,
        name: &ColumnFileName,
        range: Range<u64>,
    ) -> Result<Vec<u8>, ApiError> {
        let path = self.of(id).join(name.to_string());
        // jemalloc zeroes a large block by giving its pages to the kernel, so each would fault again.
        let mut bytes = vec![u8::MAX; (range.end - range.start) as usize];
        let read =
            self.disk.open(&path).and_then(|file| file.read_exact_at(&mut bytes, range.start));
        read.map(|()| bytes).map_err(failure("read", &path))
    }

    pub(super) fn write(
        &self,
        id: PartitionId,
        name: &ColumnFileName,
        bytes: &[u8],
    ) -> Result<(), ApiError> {
        let folder = self.of(id);
        let unfinished = folder.join(format!("{name}.new"));
        let write = || {
            self.disk.create_dir_all(&folder)?;
            let file = self.disk.create(&unfinished)?;
            file.write_all_at(bytes, 0)?;
            file.sync_data()?;
            self.disk.rename(&unfinished, &folder.join(name.to_string()))
        };
        write()
            .inspect_err(|_| _ = self.disk.remove_file(&unfinished))
            .map_err(failure("write", &unfinished))
    }

    /// Removes all other files of the partition.
    pub(super) fn retain_files(
        &self,
        id: PartitionId,
        kept: &[ColumnFile],
    ) -> Result<(), ApiError> {
        for entry in self.list(&self.of(id))?.iter().filter(|entry| !entry.is_dir) {
            let (name, path) = (ColumnFileName::parse(&entry.name), self.of(id).join(&entry.name));
            if !kept.iter().any(|file| file.is_local && Some(file.name) == name) {
                self.disk.remove_file(&path).map_err(failure("remove", &path))?;
            }
        }
        Ok(())
    }

    /// Removes the folders of all other partitions.
    pub(super) fn retain_partitions(
        &self,
        mut is_kept: impl FnMut(PartitionId) -> bool,
    ) -> Result<(), ApiError> {
        let remove = |path: &Path| self.disk.remove_dir_all(path).map_err(failure("remove", path));
        for log in self.numbers::<u64>(&self.path)? {
            let folder = self.path.join(log.to_string());
            let ids = self
                .numbers(&folder)?
                .into_iter()
                .map(|partition| PartitionId::new(log, partition));
            let (kept, others): (Vec<_>, Vec<_>) = ids.partition(|id| is_kept(*id));
            match kept.is_empty() {
                true => remove(&folder)?,
                false => others.into_iter().try_for_each(|id| remove(&self.of(id)))?,
            }
        }
        Ok(())
    }

    fn numbers<T: std::str::FromStr>(&self, folder: &Path) -> Result<Vec<T>, ApiError> {
        Ok(self
            .list(folder)?
            .iter()
            .filter(|entry| entry.is_dir)
            .filter_map(|entry| entry.name.parse().ok())
            .collect())
    }

    fn list(&self, folder: &Path) -> Result<Vec<DiskEntry>, ApiError> {
        match self.disk.list(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed.map_err(failure("list", folder)),
        }
    }

    fn of(&self, id: PartitionId) -> PathBuf {
        self.path.join(id.to_string())
    }
}

fn failure(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> ApiError {
    move |error| {
        ApiError::new(
            ErrorCode::StorageCorrupt,
            format!("cannot {verb} {}: {error}", path.display()),
        )
    }
}
