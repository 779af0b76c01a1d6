//! Counts the memory of all queues and shards of a node against the setting `share_memory`.
//!
//! Dead records have a limit of their own, so that they pause no queue.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A value for each of the two limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PerBudget<T> {
    pub(crate) unfinished: T,
    pub(crate) dead: T,
}

#[derive(Debug, Clone)]
pub(crate) struct ShareMemory {
    used: Arc<PerBudget<AtomicUsize>>,
    bytes_max: PerBudget<usize>,
}

/// The part of one actor. It returns when the actor ends.
#[derive(Debug)]
pub(crate) struct MemoryShare {
    memory: ShareMemory,
    bytes: PerBudget<usize>,
}

impl PerBudget<bool> {
    pub(crate) fn or(self, other: PerBudget<bool>) -> PerBudget<bool> {
        PerBudget { unfinished: self.unfinished || other.unfinished, dead: self.dead || other.dead }
    }
}

impl ShareMemory {
    pub(crate) fn new(bytes_max: PerBudget<usize>) -> ShareMemory {
        ShareMemory { used: Arc::default(), bytes_max }
    }

    pub(crate) fn share(&self) -> MemoryShare {
        MemoryShare { memory: self.clone(), bytes: PerBudget::default() }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.unfinished.load(Ordering::Relaxed) + self.used.dead.load(Ordering::Relaxed)
    }
}

impl MemoryShare {
    /// Returns which limits of the node are reached.
    pub(crate) fn set(&mut self, bytes: PerBudget<usize>) -> PerBudget<bool> {
        let (old, ShareMemory { used, bytes_max }) =
            (std::mem::replace(&mut self.bytes, bytes), &self.memory);
        let change = |used: &AtomicUsize, old: usize, new: usize| {
            used.fetch_add(new.wrapping_sub(old), Ordering::Relaxed) - old + new
        };
        PerBudget {
            unfinished: change(&used.unfinished, old.unfinished, bytes.unfinished)
                >= bytes_max.unfinished,
            dead: change(&used.dead, old.dead, bytes.dead) >= bytes_max.dead,
        }
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.set(PerBudget::default());
    }
}
