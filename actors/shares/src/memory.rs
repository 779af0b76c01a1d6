//! Counts the memory of all queues and shards of a node against the setting `share_memory`.
//!
//! Dead records have a limit of their own, so that they pause no queue. The last quarter of each limit is kept for the
//! queues that hold little, so that one group cannot stop the others.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// In the last quarter of a limit, a queue may hold this fraction of the free bytes.
const FREE_BYTES_DIVISOR: usize = 16;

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

/// The most bytes that one queue may hold now. `None` while the memory is plentiful.
pub(crate) type FairShare = PerBudget<Option<usize>>;

/// Counts the responses of a node to workers without a connection of their own.
#[derive(Debug)]
pub(crate) struct ResponseMemory {
    used: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// The memory of one response. Keep it until the response is sent.
#[derive(Debug)]
pub struct ResponseShare {
    used: Arc<AtomicUsize>,
    bytes: usize,
}

impl FairShare {
    pub(crate) fn is_exceeded_by(self, bytes: PerBudget<usize>) -> PerBudget<bool> {
        PerBudget {
            unfinished: self.unfinished.is_some_and(|share| bytes.unfinished > share),
            dead: self.dead.is_some_and(|share| bytes.dead > share),
        }
    }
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
    pub(crate) fn set(&mut self, bytes: PerBudget<usize>) -> FairShare {
        let (old, ShareMemory { used, bytes_max }) =
            (std::mem::replace(&mut self.bytes, bytes), &self.memory);
        let change = |used: &AtomicUsize, old: usize, new: usize, limit: usize| {
            let used = used.fetch_add(new.wrapping_sub(old), Ordering::Relaxed) - old + new;
            let free = limit.saturating_sub(used);
            (free <= limit / 4).then_some(free / FREE_BYTES_DIVISOR)
        };
        FairShare {
            unfinished: change(
                &used.unfinished,
                old.unfinished,
                bytes.unfinished,
                bytes_max.unfinished,
            ),
            dead: change(&used.dead, old.dead, bytes.dead, bytes_max.dead),
        }
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.set(PerBudget::default());
    }
}

impl ResponseMemory {
    pub(crate) fn new(bytes_max: usize) -> ResponseMemory {
        ResponseMemory { used: Arc::default(), bytes_max }
    }

    /// Reserves fewer bytes as the first half of the memory fills. So 256 takes at once leave room for further ones.
    /// `None` if the memory is full.
    pub(crate) fn reserve(&self, wanted_bytes: usize) -> Option<ResponseShare> {
        let used = self.used.load(Ordering::Relaxed);
        let granted = ((self.bytes_max / 2).saturating_sub(used) / 8).max(self.bytes_max / 1_024);
        (used < self.bytes_max).then(|| {
            let mut share = ResponseShare { used: Arc::clone(&self.used), bytes: 0 };
            share.set(wanted_bytes.min(granted));
            share
        })
    }
}

impl ResponseShare {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts the real size. It can exceed the reservation, because a take gets one record of any size.
    pub fn set(&mut self, bytes: usize) {
        let old = std::mem::replace(&mut self.bytes, bytes);
        self.used.fetch_add(bytes.wrapping_sub(old), Ordering::Relaxed);
    }
}

impl Drop for ResponseShare {
    fn drop(&mut self) {
        self.set(0);
    }
}
