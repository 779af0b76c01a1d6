//! The sparse index of an open segment. The active segment has it in memory. A sealed segment loads it
//! from its files on first use, into a cache of bounded size.

use super::{Segment, SegmentExtent};
use crate::LogError;
use crate::sealed_summary::SealedRow;
use crate::segment_cache::{CachedIndex, SegmentCache};
use crate::sparse_index::{SealedFacts, SparseIndex};
use pyralog_env::Disk;
use pyralog_model::Offset;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// Where the index of a segment is.
#[derive(Debug, Clone)]
pub(crate) enum SegmentIndex {
    /// The segment can grow, or its index files cannot be used.
    Resident(SparseIndex),
    Sealed(Arc<SealedIndex>),
}

/// An index that has files.
#[derive(Debug)]
pub(crate) struct SealedIndex {
    pub(crate) row: SealedRow,
    disk: Arc<dyn Disk>,
    cache: Arc<SegmentCache>,
    /// Locked while the index is loaded, so that concurrent readers load it once.
    loaded: Mutex<Option<Arc<CachedIndex>>>,
    /// The index was used since the cache last wanted to release it.
    was_read: AtomicBool,
}

impl SegmentIndex {
    /// An index whose files have `row`. `entries` go into the cache.
    pub(crate) fn sealed(
        row: SealedRow,
        disk: &Arc<dyn Disk>,
        cache: &Arc<SegmentCache>,
        entries: Option<SparseIndex>,
    ) -> SegmentIndex {
        let sealed = Arc::new(SealedIndex {
            row,
            disk: Arc::clone(disk),
            cache: Arc::clone(cache),
            loaded: Mutex::default(),
            was_read: AtomicBool::new(false),
        });
        if let Some(entries) = entries {
            let mut loaded = sealed.lock();
            *loaded = Some(cache.indexes.insert(&sealed, entries));
        }
        SegmentIndex::Sealed(sealed)
    }

    /// The newest timestamp of the segment, in milliseconds.
    pub(crate) fn max_timestamp(&self) -> i64 {
        match self {
            SegmentIndex::Resident(index) => index.max_timestamp,
            SegmentIndex::Sealed(sealed) => sealed.row.max_timestamp,
        }
    }

    /// See [`SparseIndex::has_record_times`].
    pub(crate) fn has_record_times(&self) -> bool {
        match self {
            SegmentIndex::Resident(index) => index.has_record_times,
            SegmentIndex::Sealed(sealed) => sealed.row.has_record_times,
        }
    }

    /// The index of a segment that is being written.
    pub(crate) fn growing(&self) -> &SparseIndex {
        match self {
            SegmentIndex::Resident(index) => index,
            SegmentIndex::Sealed(_) => panic!("a sealed segment is not written"),
        }
    }

    pub(super) fn growing_mut(&mut self) -> &mut SparseIndex {
        match self {
            SegmentIndex::Resident(index) => index,
            SegmentIndex::Sealed(_) => panic!("a sealed segment is not written"),
        }
    }
}

impl SealedIndex {
    /// Drops the entries. Unless `force` is set, entries that were used since the last call stay. Returns
    /// true if they were dropped.
    pub(crate) fn release(&self, force: bool) -> bool {
        if self.was_read.swap(false, Ordering::Relaxed) && !force {
            return false;
        }
        // The holder of this lock may wait for the lock of the cache, which the caller has.
        self.loaded.try_lock().map(|mut loaded| *loaded = None).is_ok()
    }

    /// `None` if the files cannot be read, or describe other content.
    fn read_files(&self, dir: &Path) -> Option<SparseIndex> {
        let (index, facts) = SparseIndex::read_files(&*self.disk, dir, self.row.name).ok()??;
        (SealedRow::of(self.row.name, &index, facts) == self.row).then_some(index)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<CachedIndex>>> {
        self.loaded.lock().expect("no panic while holding the lock")
    }
}

impl Segment {
    /// Passes the index and the readable bytes of the segment to `read`.
    ///
    /// # Errors
    /// The index files cannot be used, and the frames of the segment cannot be read either.
    pub(crate) fn with_index<T>(
        &self,
        read: impl FnOnce(&SparseIndex, u64) -> T,
    ) -> Result<T, LogError> {
        loop {
            let extent = self.extent.read().expect("no panic while holding the lock");
            let sealed = match &extent.index {
                SegmentIndex::Resident(index) => return Ok(read(index, extent.bytes)),
                SegmentIndex::Sealed(sealed) => Arc::clone(sealed),
            };
            drop(extent);
            if let Some(cached) = self.load_index(&sealed)? {
                return Ok(read(&cached.index, sealed.row.facts.segment_bytes));
            }
        }
    }

    /// The facts in the index files, if the segment uses them.
    pub(crate) fn sealed_row(&self) -> Option<SealedRow> {
        self.extent(|extent| match &extent.index {
            SegmentIndex::Resident(_) => None,
            SegmentIndex::Sealed(sealed) => Some(sealed.row),
        })
    }

    /// Moves the index into the cache. Its files must have been written with `facts`.
    pub(crate) fn seal_index(
        &self,
        index: SparseIndex,
        facts: SealedFacts,
        disk: &Arc<dyn Disk>,
        cache: &Arc<SegmentCache>,
    ) {
        let row = SealedRow::of(self.name, &index, facts);
        let sealed = SegmentIndex::sealed(row, disk, cache, Some(index));
        self.update_extent(|extent| extent.index = sealed);
    }

    /// `None` if the segment has another index now.
    fn load_index(&self, sealed: &Arc<SealedIndex>) -> Result<Option<Arc<CachedIndex>>, LogError> {
        let mut loaded = sealed.lock();
        if loaded.is_none() {
            let dir = self.path.parent().expect("a segment is in a directory");
            *loaded =
                sealed.read_files(dir).map(|index| sealed.cache.indexes.insert(sealed, index));
        }
        match &*loaded {
            Some(_) => sealed.was_read.store(true, Ordering::Relaxed),
            None => self.rebuild_index(sealed)?,
        }
        Ok(loaded.clone())
    }

    /// Replaces `sealed` by an index from the frames. It stays in memory, because a second walk would
    /// read the whole segment again.
    fn rebuild_index(&self, sealed: &Arc<SealedIndex>) -> Result<(), LogError> {
        let is_current = |extent: &SegmentExtent| matches!(&extent.index, SegmentIndex::Sealed(current) if Arc::ptr_eq(current, sealed));
        if !self.extent(is_current) {
            return Ok(());
        }
        let rebuilt = self.extent_below(Offset(u64::MAX));
        self.update_extent(|extent| {
            // A truncation may have changed the segment during the walk.
            if is_current(extent) {
                extent.index = rebuilt?.index;
            }
            Ok(())
        })
    }
}
