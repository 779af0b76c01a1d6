//! Connects redb to a file of our `Disk`.

use pyralog_env::{DiskFile, is_disk_full};
use redb::{BackendError, StorageBackend};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The kinds of disk errors since the file was opened. redb wraps the first error and reports
/// later ones without their cause.
#[derive(Debug, Default)]
pub(crate) struct DiskErrors {
    disk_full: AtomicBool,
    failed: AtomicBool,
}

impl DiskErrors {
    /// True if a write found the disk full and there was no other error.
    pub(crate) fn is_only_disk_full(&self) -> bool {
        self.disk_full.load(Ordering::Acquire) && !self.failed.load(Ordering::Acquire)
    }

    fn record_write<T>(&self, result: io::Result<T>) -> io::Result<T> {
        match &result {
            Err(error) if is_disk_full(error) => self.disk_full.store(true, Ordering::Release),
            _ => return self.record(result),
        }
        result
    }

    /// `StorageFull` is final if a sync reports it, because written pages are lost then.
    fn record<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if result.is_err() {
            self.failed.store(true, Ordering::Release);
        }
        result
    }
}

/// Implements redb's storage on a file. File locks are not needed, because the data directory
/// is locked and each file is opened once.
#[derive(Debug)]
pub(crate) struct DiskBackend {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) errors: Arc<DiskErrors>,
}

impl StorageBackend for DiskBackend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.errors.record(self.file.len())?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.errors.record(self.file.read_exact_at(out, offset))?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.errors.record_write(self.file.set_len(len))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.errors.record(self.file.sync_data())?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.errors.record_write(self.file.write_all_at(data, offset))?)
    }
}
