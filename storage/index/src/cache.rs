//! Limit of the memory for index blocks, shared by all indexes of a node.
//!
//! Blocks are not evicted by age: a lookup of a cached block must not write to shared memory.
//! When the limit is reached, a block is read, used once and dropped. The owner of the indexes
//! frees the blocks of idle indexes with `KeyIndex::evict_blocks`.

use std::sync::atomic::{AtomicU64, Ordering};

/// A memory limit that many indexes share.
#[derive(Debug)]
pub struct BlockCache {
    limit_bytes: u64,
    used_bytes: AtomicU64,
}

impl BlockCache {
    /// A cache with a limit of `limit_bytes`.
    pub fn new(limit_bytes: u64) -> BlockCache {
        BlockCache { limit_bytes, used_bytes: AtomicU64::new(0) }
    }

    /// Current size of the cached blocks in bytes.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// The limit in bytes.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes
    }

    /// Reserves `bytes`. Returns false if the limit would be exceeded.
    pub(crate) fn reserve(&self, bytes: u64) -> bool {
        let fits = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= self.limit_bytes);
        self.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_ok()
    }

    pub(crate) fn release(&self, bytes: u64) {
        let before = self.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
        debug_assert!(before >= bytes, "more bytes released than reserved");
    }
}
