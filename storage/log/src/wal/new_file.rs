//! Creates a WAL file. It is filled under a temporary name, so a file with a number is always complete.

use super::{PAGE_BYTES, header_page};
use crate::derived_file::remove_if_exists;
use crate::error::io_error;
use crate::mutation::LogMutation;
use crate::{LogError, LogOptions, paths};
use pyralog_env::Disk;
use pyralog_model::StoreId;
use std::ops::Range;
use std::path::{Path, PathBuf};

static ZEROS: [u8; 1 << 18] = [0; 1 << 18];

/// A WAL file that is not open yet. Writing it is slow, so the committer must not do that.
pub(crate) struct NewWalFile<'a> {
    disk: &'a dyn Disk,
    dir: PathBuf,
    path: PathBuf,
    temporary: PathBuf,
    store: StoreId,
    options: &'a LogOptions,
}

impl<'a> NewWalFile<'a> {
    pub(crate) fn new(
        disk: &'a dyn Disk,
        pyramid: &Path,
        store: StoreId,
        number: u32,
        options: &'a LogOptions,
    ) -> NewWalFile<'a> {
        let (dir, path) = (paths::wal_dir(pyramid), paths::wal_file(pyramid, number));
        NewWalFile { disk, dir, path, temporary: paths::new_wal_file(pyramid), store, options }
    }

    /// Creates the whole file durably. Keeps an intact file that exists.
    pub(crate) fn create(&self) -> Result<(), LogError> {
        let write = || self.write_part(0..self.options.wal_file_bytes, usize::MAX).map(drop);
        match write() {
            // The new file can take the space of a damaged one.
            Err(LogError::DiskFull { .. }) if remove_if_exists(self.disk, &self.path)? => write(),
            written => written,
        }
    }

    /// Writes the part that follows the earlier ones, and syncs it in steps of `unsynced_bytes_max`. Returns true if
    /// the file is complete and durable. After an error, the next part must begin at 0.
    pub(crate) fn write_part(
        &self,
        part: Range<usize>,
        unsynced_bytes_max: usize,
    ) -> Result<bool, LogError> {
        let (disk, path) = (self.disk, &self.path);
        if part.start == 0 {
            remove_if_exists(disk, &self.temporary)?;
            if disk.exists(path).map_err(io_error("cannot look at", path))? && self.is_whole()? {
                // The process that created the file may have been killed before the file and its name were durable.
                let file = disk.open(path).map_err(io_error("cannot open", path))?;
                file.sync_all().map_err(io_error("cannot sync", path))?;
                return self.sync_name().map(|()| true);
            }
        }
        let is_last = part.end == self.options.wal_file_bytes;
        let written = self.write_zeros(part, unsynced_bytes_max).and_then(|()| match is_last {
            true => disk.rename(&self.temporary, path).map_err(io_error("cannot create", path)),
            false => Ok(()),
        });
        // A partial file is useless and takes space.
        written.inspect_err(|_| _ = disk.remove_file(&self.temporary))?;
        if is_last { self.sync_name().map(|()| true) } else { Ok(false) }
    }

    fn write_zeros(&self, part: Range<usize>, unsynced_bytes_max: usize) -> Result<(), LogError> {
        let (path, file_bytes) = (&self.temporary, self.options.wal_file_bytes);
        let file = match part.start {
            0 => self.disk.create(path).map_err(io_error("cannot create", path))?,
            _ => self.disk.open(path).map_err(io_error("cannot open", path))?,
        };
        let (mut position, mut synced) = (part.start.max(PAGE_BYTES), part.start);
        while position < part.end {
            let chunk = ZEROS.len().min(part.end - position);
            file.write_all_at(&ZEROS[..chunk], position as u64)
                .map_err(io_error("cannot write", path))?;
            position += chunk;
            let ends_step = position == part.end || position - synced >= unsynced_bytes_max;
            if ends_step && position < file_bytes {
                file.sync_data().map_err(io_error("cannot sync", path))?;
                synced = position;
            }
        }
        if part.end < file_bytes {
            return Ok(());
        }
        file.write_all_at(&header_page(self.store, file_bytes), 0)
            .map_err(io_error("cannot write", path))?;
        file.sync_all().map_err(io_error("cannot sync", path))
    }

    fn sync_name(&self) -> Result<(), LogError> {
        if self.options.active_mutation().is(LogMutation::NoDirectorySync) {
            return Ok(());
        }
        self.disk.sync_dir(&self.dir).map_err(io_error("cannot sync", &self.dir))
    }

    fn is_whole(&self) -> Result<bool, LogError> {
        let (path, file_bytes) = (&self.path, self.options.wal_file_bytes);
        let file = self.disk.open(path).map_err(io_error("cannot open", path))?;
        if file.len().map_err(io_error("cannot measure", path))? != file_bytes as u64 {
            return Ok(false);
        }
        let mut page = [0; PAGE_BYTES];
        file.read_exact_at(&mut page, 0).map_err(io_error("cannot read", path))?;
        Ok(page == header_page(self.store, file_bytes))
    }
}

/// Frees the space of a file that the last run has not completed.
pub(crate) fn remove_unfinished_file(disk: &dyn Disk, pyramid: &Path) -> Result<(), LogError> {
    remove_if_exists(disk, &paths::new_wal_file(pyramid)).map(drop)
}
