//! Limits the memory for the aborted transactions of sealed segments.

use crate::LogError;
use crate::segment::Segment;
use crate::transactions::SegmentOutcomes;
use pyralog_env::SecondChanceQueue;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// About 50 MB.
const ENTRIES_MAX: usize = 1 << 20;

/// The segments of a store whose outcomes are loaded. The first one that was loaded is released first.
#[derive(Debug, Default)]
pub(crate) struct OutcomeCache {
    entries: Arc<AtomicUsize>,
    segments: Mutex<SecondChanceQueue<Segment>>,
}

/// The outcomes of a segment, which count towards the limit.
#[derive(Debug)]
pub(crate) struct CachedOutcomes {
    outcomes: Arc<SegmentOutcomes>,
    /// After a further truncation, the segment may have other frames.
    truncations: u64,
    cache_entries: Arc<AtomicUsize>,
}

impl OutcomeCache {
    /// `truncations` is the count of the partition from before `load` runs.
    pub(crate) fn get(
        &self,
        segment: &Arc<Segment>,
        truncations: u64,
        load: impl FnOnce() -> Result<SegmentOutcomes, LogError>,
    ) -> Result<Arc<SegmentOutcomes>, LogError> {
        if let Some(cached) =
            lock(&segment.outcomes).as_ref().filter(|it| it.truncations == truncations)
        {
            return Ok(Arc::clone(&cached.outcomes));
        }
        let outcomes = Arc::new(load()?);
        let mut segments = lock(&self.segments);
        self.entries.fetch_add(outcomes.entries(), Ordering::Relaxed);
        let release = |segment: &Segment| {
            *lock(&segment.outcomes) = None;
            true
        };
        segments.evict_until(|| self.entries.load(Ordering::Relaxed) <= ENTRIES_MAX, release);
        let cache_entries = Arc::clone(&self.entries);
        let cached = CachedOutcomes { outcomes: Arc::clone(&outcomes), truncations, cache_entries };
        if lock(&segment.outcomes).replace(cached).is_none() {
            segments.push(segment);
        }
        Ok(outcomes)
    }
}

impl Drop for CachedOutcomes {
    fn drop(&mut self) {
        self.cache_entries.fetch_sub(self.outcomes.entries(), Ordering::Relaxed);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while holding the lock")
}
