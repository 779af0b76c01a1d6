//! Counts the memory of all queues and shards of a node against the setting `share_memory`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Debug, Clone)]
pub(crate) struct ShareMemory {
    used: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// The part of one actor. It returns when the actor ends.
#[derive(Debug)]
pub(crate) struct MemoryShare {
    memory: ShareMemory,
    bytes: usize,
}

impl ShareMemory {
    pub(crate) fn new(bytes_max: usize) -> ShareMemory {
        ShareMemory { used: Arc::default(), bytes_max }
    }

    pub(crate) fn share(&self) -> MemoryShare {
        MemoryShare { memory: self.clone(), bytes: 0 }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

impl MemoryShare {
    pub(crate) fn set(&mut self, bytes: usize) {
        self.memory.used.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        self.bytes = bytes;
    }

    pub(crate) fn is_full(&self) -> bool {
        self.memory.used() >= self.memory.bytes_max
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.set(0);
    }
}
