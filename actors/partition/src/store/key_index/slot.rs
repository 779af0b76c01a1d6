//! The place of a partition's key index, whether it is open or not.

use super::partition_index::PartitionKeyIndex;
use super::{KeyIndexes, KeyLookupError};
use pyralog_env::MonotonicTime;
use pyralog_index::IndexError;
use pyralog_log::{LogError, PartitionLog};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) struct PartitionIndexSlot {
    pub(super) log: Arc<PartitionLog>,
    is_enabled: AtomicBool,
    /// Index files may exist although the index is disabled.
    pub(super) may_have_files: AtomicBool,
    index: Mutex<Option<Arc<PartitionKeyIndex>>>,
    /// Held while index files are written. True once no more may be written.
    files_closed: Mutex<bool>,
    /// Long work in progress stops.
    is_closing: AtomicBool,
    /// After an error the thread leaves the index alone until this time, in nanoseconds.
    retry_at: AtomicU64,
}

impl PartitionIndexSlot {
    pub(super) fn new(log: Arc<PartitionLog>) -> PartitionIndexSlot {
        PartitionIndexSlot {
            log,
            is_enabled: AtomicBool::new(false),
            may_have_files: AtomicBool::new(true),
            index: Mutex::default(),
            files_closed: Mutex::default(),
            is_closing: AtomicBool::new(false),
            retry_at: AtomicU64::new(0),
        }
    }

    /// Returns true if this is a change.
    pub(super) fn set_enabled(&self, enabled: bool) -> bool {
        self.is_enabled.swap(enabled, Ordering::AcqRel) != enabled
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Acquire)
    }

    /// The index. Opens it if it is not open.
    pub(super) fn open(
        &self,
        indexes: &KeyIndexes,
    ) -> Result<Arc<PartitionKeyIndex>, KeyLookupError> {
        if !self.is_enabled() {
            return Err(KeyLookupError::NoIndex);
        }
        let mut index = self.index();
        if let Some(index) = &*index {
            return Ok(Arc::clone(index));
        }
        // Not while files are removed, nor after the partition was closed.
        if *self.files_closed() {
            return Err(KeyLookupError::Log(LogError::Closed));
        }
        let opened = PartitionKeyIndex::open(indexes, &self.log)?;
        Ok(Arc::clone(index.insert(Arc::new(opened))))
    }

    /// The index, if it is open.
    pub(super) fn opened(&self) -> Option<Arc<PartitionKeyIndex>> {
        self.index().clone()
    }

    /// Runs work that changes index files. Returns `None` if the slot is closed.
    pub(super) fn change_files<T>(&self, change: impl FnOnce() -> T) -> Option<T> {
        let is_closed = self.files_closed();
        (!*is_closed).then(change)
    }

    /// Closes the index and removes its files.
    pub(super) fn remove_files(&self, indexes: &KeyIndexes) -> Result<(), IndexError> {
        *self.index() = None;
        let removed = self.change_files(|| PartitionKeyIndex::remove(&*indexes.disk, &self.log));
        removed.unwrap_or(Ok(()))
    }

    /// After this returns, no index files are written.
    pub(super) fn close(&self) {
        self.is_closing.store(true, Ordering::Release);
        *self.files_closed() = true;
        *self.index() = None;
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }

    pub(super) fn is_retry_pending(&self, now: MonotonicTime) -> bool {
        now.0 < self.retry_at.load(Ordering::Relaxed)
    }

    /// Returns true for the first error after a success.
    pub(super) fn schedule_retry(&self, time: MonotonicTime) -> bool {
        self.retry_at.swap(time.0, Ordering::Relaxed) == 0
    }

    pub(super) fn succeeded(&self) {
        self.retry_at.store(0, Ordering::Relaxed);
    }

    fn index(&self) -> MutexGuard<'_, Option<Arc<PartitionKeyIndex>>> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn files_closed(&self) -> MutexGuard<'_, bool> {
        self.files_closed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
