//! The messages of a shard that are not due yet.
//!
//! A *bucket* has the timers of a span of time, as the deltas of one key. Its span is at most an eighth of
//! their delay, so a shard has few buckets however many timers it has. The [`TimerIndex`] lists the buckets.
//! A shard that starts reads only that index, and loads a bucket shortly before its span begins.
//!
//! A timer fires by moving to the inbox. The same commit has the index, in which the bucket remembers its
//! last fired timer. So a timer fires exactly once.

use crate::record::Blob;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The shortest span is 2¹⁰ ms.
const SPAN_BITS_MIN: u32 = 10;
/// A bucket is loaded this long before its span begins.
const LOAD_AHEAD_MS: i64 = 5_000;
/// The memory for the timers of a shard. Later ones are read again when these have fired.
pub(crate) const WINDOW_BYTES: usize = 4 << 20;
/// The memory of a timer besides its message.
const TIMER_BYTES: usize = 96;

/// Orders the timers of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TimerKey {
    /// Milliseconds since 1970.
    pub(crate) due_ms: i64,
    /// Counts the timers of the shard.
    pub(crate) number: u64,
}

/// The buckets of a shard. It is stored in postcard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimerIndex {
    next_number: u64,
    /// By *slot*, the number in the key of their records. Low slots are used again first.
    buckets: BTreeMap<u32, TimerBucket>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct TimerBucket {
    start_ms: i64,
    span_bits: u32,
    waiting: u64,
    /// This timer and all earlier ones have fired.
    fired: Option<TimerKey>,
}

impl TimerIndex {
    /// Adds a timer. Returns its key and the slot of its bucket.
    pub(crate) fn add(&mut self, due_ms: i64, now_ms: i64) -> (TimerKey, u32) {
        let key = TimerKey { due_ms, number: self.next_number };
        self.next_number += 1;
        let span_bits = (due_ms.saturating_sub(now_ms) / 8).max(1).ilog2().max(SPAN_BITS_MIN);
        let start_ms = due_ms >> span_bits << span_bits;
        let fits = |it: &TimerBucket| {
            (it.start_ms, it.span_bits) == (start_ms, span_bits) && it.fired < Some(key)
        };
        let slot = self.buckets.iter().find(|(_, bucket)| fits(bucket)).map(|(slot, _)| *slot);
        let slot = slot.or_else(|| self.free_slots().next()).expect("a slot is free");
        let new = TimerBucket { start_ms, span_bits, waiting: 0, fired: None };
        self.buckets.entry(slot).or_insert(new).waiting += 1;
        (key, slot)
    }

    /// Removes the first timer of a bucket. Returns true if the bucket has ended with it.
    pub(crate) fn fire(&mut self, key: TimerKey, slot: u32) -> bool {
        let bucket = self.buckets.get_mut(&slot).expect("a timer has a bucket");
        (bucket.waiting, bucket.fired) = (bucket.waiting - 1, bucket.fired.max(Some(key)));
        bucket.waiting == 0 && self.buckets.remove(&slot).is_some()
    }

    /// True unless this timer of a bucket has fired.
    pub(crate) fn is_waiting(&self, key: TimerKey, slot: u32) -> bool {
        self.buckets.get(&slot).is_some_and(|bucket| bucket.fired < Some(key))
    }

    pub(crate) fn slots(&self) -> Vec<u32> {
        self.buckets.keys().copied().collect()
    }

    pub(crate) fn free_slots(&self) -> impl Iterator<Item = u32> {
        (0..).filter(|slot| !self.buckets.contains_key(slot))
    }

    /// Replaces a bucket by a copy in a free slot, which has `waiting` of its timers.
    pub(crate) fn move_bucket(&mut self, slot: u32, free_slot: u32, waiting: u64) {
        let bucket = self.buckets.remove(&slot).expect("the bucket exists");
        assert!(waiting <= bucket.waiting && !self.buckets.contains_key(&free_slot));
        self.buckets
            .extend((waiting > 0).then_some((free_slot, TimerBucket { waiting, ..bucket })));
    }

    /// The first bucket after a slot that has at least this many timers, of which none is due before `time_ms`.
    pub(crate) fn large_bucket(
        &self,
        after: Option<u32>,
        timers_min: u64,
        time_ms: i64,
    ) -> Option<u32> {
        let mut later = self.buckets.iter().filter(|(slot, _)| Some(**slot) > after);
        let found = later.find(|(_, it)| it.waiting >= timers_min && it.start_ms > time_ms);
        found.map(|(slot, _)| *slot)
    }

    /// Keeps only `waiting` timers of a bucket.
    pub(crate) fn shrink_bucket(&mut self, slot: u32, waiting: u64) {
        let bucket = self.buckets.remove(&slot).expect("the bucket exists");
        assert!(waiting <= bucket.waiting);
        self.buckets.extend((waiting > 0).then_some((slot, TimerBucket { waiting, ..bucket })));
    }

    pub(crate) fn len(&self) -> u64 {
        self.buckets.values().map(|bucket| bucket.waiting).sum()
    }
}

/// The timers that are in memory: those of the loaded buckets, up to the horizon.
#[derive(Debug)]
pub(crate) struct TimerWindow {
    timers: BTreeMap<TimerKey, (u32, Blob)>,
    bytes: usize,
    bytes_max: usize,
    loaded: BTreeSet<u32>,
    loading: Option<u32>,
    /// The first timer that did not fit into the memory.
    horizon: Option<TimerKey>,
}

impl TimerWindow {
    pub(crate) fn new(bytes_max: usize) -> TimerWindow {
        let (timers, loaded) = Default::default();
        TimerWindow { timers, bytes: 0, bytes_max, loaded, loading: None, horizon: None }
    }

    /// True if the bucket is loaded or is being loaded.
    pub(crate) fn has_bucket(&self, slot: u32) -> bool {
        self.loaded.contains(&slot) || self.loading == Some(slot)
    }

    /// Keeps a committed timer in memory, if its bucket is loaded or is being loaded.
    pub(crate) fn insert(&mut self, key: TimerKey, slot: u32, message: Blob) {
        if !self.has_bucket(slot)
            || self.horizon.is_some_and(|it| key >= it)
            || self.timers.contains_key(&key)
        {
            return;
        }
        self.bytes += TIMER_BYTES + message.len();
        self.timers.insert(key, (slot, message));
        while self.bytes > self.bytes_max && self.timers.len() > 1 {
            self.horizon = self.timers.keys().next_back().copied();
            self.horizon.into_iter().for_each(|last| self.remove(last));
        }
    }

    pub(crate) fn remove(&mut self, key: TimerKey) {
        self.bytes -=
            self.timers.remove(&key).map_or(0, |(_, message)| TIMER_BYTES + message.len());
    }

    /// Forgets a bucket that has ended, because its slot is used again.
    pub(crate) fn end_bucket(&mut self, slot: u32) {
        self.loaded.remove(&slot);
    }

    /// The timers that can fire now, in their order. None passes a bucket that is not loaded.
    pub(crate) fn due(
        &self,
        index: &TimerIndex,
        now_ms: i64,
    ) -> impl Iterator<Item = (TimerKey, u32, &Blob)> {
        let unloaded_ms = self.first_unloaded(index).map_or(i64::MAX, |(start_ms, _)| start_ms);
        let timers = self.timers.iter().map(|(key, (slot, message))| (*key, *slot, message));
        timers.take_while(move |(key, ..)| key.due_ms <= now_ms && key.due_ms < unloaded_ms)
    }

    /// Begins to load a bucket, if one is needed soon. Returns its slot.
    pub(crate) fn begin_load(&mut self, index: &TimerIndex, now_ms: i64) -> Option<u32> {
        if self.loading.is_some() {
            return None;
        }
        if self.timers.is_empty() && self.horizon.take().is_some() {
            self.loaded.clear();
        }
        let (start_ms, slot) = self.first_unloaded(index)?;
        self.loading = (start_ms <= now_ms.saturating_add(LOAD_AHEAD_MS)).then_some(slot);
        self.loading
    }

    /// Notes that all records of the bucket were passed to `insert`.
    pub(crate) fn end_load(&mut self) {
        self.loaded.extend(self.loading.take());
    }

    /// When a timer is due or a bucket must be loaded. `None` if that depends only on a load that runs.
    pub(crate) fn next_time_ms(&self, index: &TimerIndex) -> Option<i64> {
        let due_ms = self.due(index, i64::MAX).next().map(|(key, ..)| key.due_ms);
        let unloaded = self.first_unloaded(index).filter(|_| self.loading.is_none());
        due_ms.into_iter().chain(unloaded.map(|(start_ms, _)| start_ms - LOAD_AHEAD_MS)).min()
    }

    /// The start and the slot of the first bucket that may have timers before the horizon, and is not loaded.
    fn first_unloaded(&self, index: &TimerIndex) -> Option<(i64, u32)> {
        let unloaded = index.buckets.iter().filter(|(slot, _)| !self.loaded.contains(slot));
        let first = unloaded.map(|(slot, bucket)| (bucket.start_ms, *slot)).min();
        first.filter(|(start_ms, _)| self.horizon.is_none_or(|it| *start_ms <= it.due_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::sim::SeededRandom;

    /// Timers with delays up to a day, under restarts, long stops and a clock that goes back.
    #[test]
    fn each_timer_fires_once_in_order_and_never_early() {
        for seed in 0..20 {
            let (mut random, mut now_ms) = (SeededRandom::new(seed), 1_000_000_000);
            let (mut index, mut window) = (TimerIndex::default(), TimerWindow::new(2_000));
            let (mut disk, mut model) = (BTreeMap::<u32, Vec<TimerKey>>::new(), BTreeSet::new());
            for _ in 0..3_000 {
                let scale = 1 << random.below(27);
                match random.below(100) {
                    0 => window = TimerWindow::new(2_000),
                    1 => now_ms -= random.below(5_000) as i64,
                    2..10 => now_ms += random.below(scale) as i64 / 16,
                    _ => {
                        let (key, slot) = index.add(now_ms + random.below(scale) as i64, now_ms);
                        disk.entry(slot).or_default().push(key);
                        model.insert(key);
                        window.insert(key, slot, Blob::default());
                    }
                }
                loop {
                    let due = window.due(&index, now_ms).next().map(|(key, slot, _)| (key, slot));
                    if let Some((key, slot)) = due {
                        assert_eq!(Some(key), model.pop_first(), "seed {seed}");
                        assert!(key.due_ms <= now_ms);
                        window.remove(key);
                        if index.fire(key, slot) {
                            disk.remove(&slot);
                            window.end_bucket(slot);
                        }
                    } else if let Some(slot) = window.begin_load(&index, now_ms) {
                        let waiting =
                            disk[&slot].iter().filter(|key| index.is_waiting(**key, slot));
                        waiting.for_each(|key| window.insert(*key, slot, Blob::default()));
                        window.end_load();
                    } else {
                        break;
                    }
                }
                let (next_ms, first_ms) =
                    (window.next_time_ms(&index), model.first().map(|it| it.due_ms));
                assert!(
                    next_ms.is_some() == first_ms.is_some() && next_ms <= first_ms,
                    "seed {seed}"
                );
                assert!(next_ms.is_none_or(|next_ms| next_ms > now_ms), "seed {seed}");
                assert_eq!(index.len(), model.len() as u64);
                assert!(window.bytes <= 2_000 && index.buckets.len() < 400);
            }
        }
    }
}
