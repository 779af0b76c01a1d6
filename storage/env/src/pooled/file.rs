//! A file of the pool. It may be closed between two calls.

use super::Pool;
use crate::{Disk, DiskFile, FileMapping, WallMillis};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};

/// Which files may be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClosePolicy {
    /// Files that are synced and were not used since the last check.
    Idle,
    /// Files that are synced.
    Synced,
    /// All files. They are synced before they are closed.
    All,
}

#[derive(Debug)]
pub(super) struct PooledFile {
    disk: Arc<dyn Disk>,
    pool: Arc<Pool>,
    path: PathBuf,
    this: Weak<PooledFile>,
    /// The open file, or `None` if it is closed. Readers hold the lock while they use it, so it
    /// cannot be closed.
    open: RwLock<Option<Arc<dyn DiskFile>>>,
    /// Whether the file was used since the last check.
    recently_used: AtomicBool,
    /// The name was removed or replaced, so the file cannot be reopened.
    is_unlinked: AtomicBool,
    /// The file must stay open.
    is_pinned: AtomicBool,
    /// Number of writes, and how many of them are synced.
    write_count: AtomicU64,
    synced_write_count: AtomicU64,
    /// The length was changed. Only `sync_all` makes that durable.
    length_changed: AtomicBool,
    /// The first sync error. All later syncs fail too.
    sync_error: OnceLock<String>,
}

impl PooledFile {
    pub(super) fn new(
        disk: &Arc<dyn Disk>,
        pool: &Arc<Pool>,
        path: &Path,
        file: Arc<dyn DiskFile>,
    ) -> Arc<PooledFile> {
        pool.open_count.fetch_add(1, Ordering::Relaxed);
        Arc::new_cyclic(|this| PooledFile {
            disk: Arc::clone(disk),
            pool: Arc::clone(pool),
            path: path.to_owned(),
            this: Weak::clone(this),
            open: RwLock::new(Some(file)),
            recently_used: AtomicBool::new(false),
            is_unlinked: AtomicBool::new(false),
            is_pinned: AtomicBool::new(false),
            write_count: AtomicU64::new(0),
            synced_write_count: AtomicU64::new(0),
            length_changed: AtomicBool::new(false),
            sync_error: OnceLock::new(),
        })
    }

    /// Closes the file if `policy` allows it and nobody uses it at this moment. Returns false
    /// if the pool should try again later.
    pub(super) fn close(&self, policy: ClosePolicy) -> bool {
        let Ok(mut open) = self.open.try_write() else { return false };
        if self.is_pinned.load(Ordering::Acquire) {
            return true;
        }
        let recently_used = self.recently_used.swap(false, Ordering::Relaxed);
        let closes = match policy {
            ClosePolicy::Idle => !recently_used && self.is_synced(),
            ClosePolicy::Synced => self.is_synced(),
            ClosePolicy::All => self.is_synced() || self.sync_open(open.as_deref(), true).is_ok(),
        };
        if closes && open.take().is_some() {
            self.pool.open_count.fetch_sub(1, Ordering::Relaxed);
        }
        closes
    }

    /// Opens the file and keeps it open, because its name is about to be removed. If opening
    /// fails, later calls on this file fail.
    pub(super) fn pin_open(&self) {
        let in_use = self.open_for_use();
        self.is_pinned.store(in_use.is_ok(), Ordering::Release);
        self.is_unlinked.store(true, Ordering::Release);
    }

    /// The name is removed together with its directory. Once the file is closed, it cannot be
    /// reopened.
    pub(super) fn mark_unlinked(&self) {
        self.is_unlinked.store(true, Ordering::Release);
    }

    /// Returns the open file and reopens it if necessary. It stays open while the guard is
    /// held.
    fn open_for_use(&self) -> io::Result<RwLockReadGuard<'_, Option<Arc<dyn DiskFile>>>> {
        let open = self.open.read().expect("no one panics in a file");
        if open.is_some() {
            // Avoid a write to shared memory on every use.
            if !self.recently_used.load(Ordering::Relaxed) {
                self.recently_used.store(true, Ordering::Relaxed);
            }
            return Ok(open);
        }
        drop(open);
        let mut open = self.open.write().expect("no one panics in a file");
        let was_closed = open.is_none();
        if was_closed && self.is_unlinked.load(Ordering::Acquire) {
            return Err(io::ErrorKind::NotFound.into());
        }
        if was_closed {
            *open = Some(self.disk.open(&self.path)?);
            self.pool.open_count.fetch_add(1, Ordering::Relaxed);
        }
        let open = RwLockWriteGuard::downgrade(open);
        if was_closed && let Some(this) = self.this.upgrade() {
            self.pool.register_open(&this);
        }
        Ok(open)
    }

    fn with<T>(&self, act: impl FnOnce(&dyn DiskFile) -> io::Result<T>) -> io::Result<T> {
        let open = self.open_for_use()?;
        act(&**open.as_ref().expect("the file was opened above"))
    }

    fn is_synced(&self) -> bool {
        !self.length_changed.load(Ordering::Acquire)
            && self.write_count.load(Ordering::Acquire)
                == self.synced_write_count.load(Ordering::Acquire)
    }

    fn sync(&self, all: bool) -> io::Result<()> {
        let open = self.open.read().expect("no one panics in a file");
        self.sync_open(open.as_deref(), all)
    }

    fn sync_open(&self, open: Option<&dyn DiskFile>, all: bool) -> io::Result<()> {
        if let Some(cause) = self.sync_error.get() {
            return Err(io::Error::other(format!("an earlier sync failed: {cause}")));
        }
        // The file is closed, so everything is synced.
        let Some(file) = open else { return Ok(()) };
        let write_count = self.write_count.load(Ordering::Acquire);
        let length_was_changed = all && self.length_changed.swap(false, Ordering::AcqRel);
        let synced = if all { file.sync_all() } else { file.sync_data() };
        match &synced {
            Ok(()) => {
                self.synced_write_count.fetch_max(write_count, Ordering::AcqRel);
            }
            Err(error) => {
                self.length_changed.fetch_or(length_was_changed, Ordering::AcqRel);
                let _ = self.sync_error.set(error.to_string());
            }
        }
        synced
    }
}

impl Drop for PooledFile {
    fn drop(&mut self) {
        if self.open.get_mut().is_ok_and(|open| open.is_some()) {
            self.pool.open_count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl DiskFile for PooledFile {
    fn modified(&self) -> Option<WallMillis> {
        self.with(|file| Ok(file.modified())).ok()?
    }

    fn len(&self) -> io::Result<u64> {
        self.with(|file| file.len())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.with(|file| file.read_at(buffer, position))
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.with(|file| {
            let written = file.write_all_at(bytes, position);
            // Count the write after it has finished. Otherwise a concurrent sync could mark it
            // as synced.
            self.write_count.fetch_add(1, Ordering::AcqRel);
            written
        })
    }

    fn rewrite_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.with(|file| {
            let written = file.rewrite_at(bytes, position);
            self.write_count.fetch_add(1, Ordering::AcqRel);
            written
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|file| {
            let cut = file.set_len(len);
            self.length_changed.store(true, Ordering::Release);
            cut
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(false)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync(true)
    }

    fn release_pages(&self, position: u64, bytes: u64) {
        if let Some(file) = &*self.open.read().expect("no one panics in a file") {
            file.release_pages(position, bytes);
        }
    }

    /// A closed file has nothing to write.
    fn start_writing(&self, position: u64, bytes: u64) {
        if let Some(file) = &*self.open.read().expect("no one panics in a file") {
            file.start_writing(position, bytes);
        }
    }

    fn map(&self) -> io::Result<Option<Arc<dyn FileMapping>>> {
        self.with(|file| file.map())
    }

    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        self.with(|file| file.next_data(position))
    }
}
