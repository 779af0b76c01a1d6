//! Exponential backoff. A *pause* keeps a store or a replica out of the chains for some time.

use pyralog_env::MonotonicTime;
use std::collections::BTreeMap;
use std::time::Duration;

/// The length of the first pause, as a multiple of the timeout.
const FIRST_FACTOR: u32 = 8;
/// The length of the longest pause, as a multiple of the timeout.
const LONGEST_FACTOR: u32 = 64;

/// The pauses of stores or replicas that have failed.
#[derive(Debug)]
pub(super) struct Pauses<K> {
    timeout: Duration,
    pauses: BTreeMap<K, Pause>,
}

#[derive(Debug, Clone, Copy)]
struct Pause {
    begun_at: MonotonicTime,
    length: Duration,
}

impl Pause {
    /// True if this pause is recent enough to double the length of the next one.
    fn is_recent(&self, now: MonotonicTime) -> bool {
        now.since(self.begun_at) < self.length * 2
    }
}

impl<K: Ord> Pauses<K> {
    pub(super) fn new(timeout: Duration) -> Pauses<K> {
        Pauses { timeout, pauses: BTreeMap::new() }
    }

    /// Begins a pause. If the last pause was recent, this one is twice as long.
    pub(super) fn begin(&mut self, key: K, now: MonotonicTime) {
        let last = self.pauses.get(&key).filter(|pause| pause.is_recent(now));
        let length = last.map_or(self.timeout * FIRST_FACTOR, |pause| pause.length * 2);
        let length = length.min(self.timeout * LONGEST_FACTOR);
        self.pauses.insert(key, Pause { begun_at: now, length });
    }

    pub(super) fn is_paused(&self, key: &K, now: MonotonicTime) -> bool {
        self.pauses.get(key).is_some_and(|pause| now.since(pause.begun_at) < pause.length)
    }

    /// True for two timeouts after the pause began.
    pub(super) fn has_just_begun(&self, key: &K, now: MonotonicTime) -> bool {
        let pause = self.pauses.get(key);
        pause.is_some_and(|pause| now.since(pause.begun_at) < self.timeout * 2)
    }

    /// True during a pause that is not the first one.
    pub(super) fn is_repeated(&self, key: &K, now: MonotonicTime) -> bool {
        let is_longer = |pause: &Pause| pause.length > self.timeout * FIRST_FACTOR;
        self.is_paused(key, now) && self.pauses.get(key).is_some_and(is_longer)
    }

    pub(super) fn forget_old(&mut self, now: MonotonicTime) {
        self.pauses.retain(|_, pause| pause.is_recent(now));
    }
}
