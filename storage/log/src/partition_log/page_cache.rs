//! A follower that serves no reads releases its pages in the kernel's cache. The kernel then uses the same
//! pages for the next writes, which takes much less time than preparing new ones.

use super::PartitionLog;
use crate::segment::Segment;
use pyralog_model::Offset;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The pages this close to the end stay, for the consumers that come after a failover.
const KEPT_BYTES: u64 = 8 << 20;
/// The smallest release. The kernel drops only whole groups of pages, which have up to this size.
const STEP_BYTES: u64 = 2 << 20;

#[derive(Debug, Default)]
pub(super) struct PageCacheUse {
    is_follower: AtomicBool,
    /// Records were read for a client since this replica became a follower.
    has_readers: AtomicBool,
    /// The base offset of a segment, and the position in it before which the pages were released.
    released: Mutex<Option<(Offset, u64)>>,
}

impl PartitionLog {
    /// Says whether this replica gets its records from another one.
    pub fn set_follower(&self, is_follower: bool) {
        if self.page_cache_use.is_follower.swap(is_follower, Ordering::Relaxed) != is_follower {
            self.page_cache_use.has_readers.store(false, Ordering::Relaxed);
        }
    }

    /// Makes a follower keep its pages, because clients read from it.
    pub fn note_reader(&self) {
        let has_readers = &self.page_cache_use.has_readers;
        // Avoids writes to a shared cache line when many threads read.
        if !has_readers.load(Ordering::Relaxed) {
            has_readers.store(true, Ordering::Relaxed);
        }
    }

    /// Releases the pages of the records before `end`, if this is a follower without readers. All replicas and the
    /// key index must have these records. Returns the number of bytes.
    pub fn release_pages_before(&self, end: Offset) -> u64 {
        let PageCacheUse { is_follower, has_readers, released } = &self.page_cache_use;
        let mut released = released.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_follower.load(Ordering::Relaxed) || has_readers.load(Ordering::Relaxed) {
            *released = None;
            return 0;
        }
        let mut bytes = 0;
        for segment in self.segments_between(released.map(|(base, _)| base), end) {
            let from = released.filter(|(base, _)| *base == segment.base()).map_or(0, |it| it.1);
            let to = releasable_bytes(&segment, end).max(from);
            if to > from {
                segment.file.release_pages(from, to - from);
            }
            (bytes, *released) = (bytes + to - from, Some((segment.base(), to)));
        }
        bytes
    }

    /// The segments from the base offset `first` on that begin before `end`. Without `first`, only the last of them.
    fn segments_between(&self, first: Option<Offset>, end: Offset) -> Vec<Arc<Segment>> {
        self.view(|view| {
            let before = &view.segments[..view.segments.partition_point(|it| it.base() < end)];
            let first = match first {
                Some(first) => before.partition_point(|segment| segment.base() < first),
                None => before.len().saturating_sub(1),
            };
            before[first..].to_vec()
        })
    }
}

/// The position before which the pages of a segment are not needed.
fn releasable_bytes(segment: &Segment, end: Offset) -> u64 {
    let (bytes, is_before) = segment.extent(|extent| (extent.bytes, extent.end < end));
    // The last segment ends before `end` if later records are only in the tail.
    if is_before && segment.sealed_row().is_some() {
        return bytes;
    } else if bytes <= KEPT_BYTES {
        return 0;
    }
    let position = segment.with_index(|index, _| index.position_of(end)).ok().flatten();
    position.unwrap_or(0).min(bytes - KEPT_BYTES) / STEP_BYTES * STEP_BYTES
}
