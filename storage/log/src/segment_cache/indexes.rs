//! Limits the memory for the sparse indexes of sealed segments.

use crate::segment::SealedIndex;
use crate::sparse_index::SparseIndex;
use pyralog_env::SecondChanceQueue;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// The loaded indexes of a store.
#[derive(Debug)]
pub(crate) struct IndexCache {
    bytes_max: usize,
    bytes: Arc<AtomicUsize>,
    loaded: Mutex<SecondChanceQueue<SealedIndex>>,
}

/// An index that counts towards the limit.
#[derive(Debug)]
pub(crate) struct CachedIndex {
    pub(crate) index: SparseIndex,
    cache_bytes: Arc<AtomicUsize>,
}

impl IndexCache {
    pub(super) fn new(bytes_max: usize) -> IndexCache {
        IndexCache { bytes_max, bytes: Arc::default(), loaded: Mutex::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Adds the index of `owner`, and releases others if there is no room. An index that is larger than
    /// the limit stays until the next one is added.
    pub(crate) fn insert(&self, owner: &Arc<SealedIndex>, index: SparseIndex) -> Arc<CachedIndex> {
        let mut loaded = self.loaded.lock().expect("no panic while holding the lock");
        self.bytes.fetch_add(index.memory_bytes(), Ordering::Relaxed);
        for force in [false, true] {
            loaded.evict_until(|| self.bytes() <= self.bytes_max, |other| other.release(force));
        }
        loaded.push(owner);
        Arc::new(CachedIndex { index, cache_bytes: Arc::clone(&self.bytes) })
    }
}

impl Drop for CachedIndex {
    fn drop(&mut self) {
        self.cache_bytes.fetch_sub(self.index.memory_bytes(), Ordering::Relaxed);
    }
}
