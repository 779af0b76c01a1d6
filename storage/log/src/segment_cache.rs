//! Limits the memory mappings of segments. The modules below limit their indexes and outcomes.
//!
//! Lookups of single records read them through a mapping of their segment. The mapped pages belong
//! to the kernel's page cache. But mappings take address space and page tables, their number is
//! limited for each process, and they count as memory of this process. So their total size is
//! limited. Above the limit, mappings that were not used recently are released.

mod indexes;
mod outcomes;

pub(crate) use indexes::CachedIndex;
pub(crate) use outcomes::CachedOutcomes;

use crate::segment::Segment;
use indexes::IndexCache;
use outcomes::OutcomeCache;
use pyralog_env::{FileMapping, SecondChanceQueue};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// A quarter of the mappings that Linux allows a process by default.
const MAPPINGS_MAX: usize = 16_384;

/// Holds the indexes of about 360 GB of segments.
const INDEX_BYTES_DEFAULT: usize = 256 << 20;

/// The mapped segments of a store.
#[derive(Debug)]
pub struct SegmentCache {
    bytes_max: u64,
    bytes: AtomicU64,
    mappings: AtomicUsize,
    /// A segment that was mapped again may be in the queue more than once.
    segments: Mutex<SecondChanceQueue<Segment>>,
    pub(crate) indexes: IndexCache,
    pub(crate) outcomes: OutcomeCache,
}

/// A mapping that counts towards the limit. `None` if the segment could not be mapped.
#[derive(Debug)]
pub(crate) struct MappedSegment {
    pub(crate) mapping: Option<Arc<dyn FileMapping>>,
    cache: Arc<SegmentCache>,
}

impl SegmentCache {
    /// Limits mappings to `bytes_max` bytes. Mappings that readers still use while they are
    /// released do not count.
    pub fn new(bytes_max: u64) -> SegmentCache {
        SegmentCache {
            bytes_max,
            bytes: AtomicU64::new(0),
            mappings: AtomicUsize::new(0),
            segments: Mutex::default(),
            indexes: IndexCache::new(INDEX_BYTES_DEFAULT),
            outcomes: OutcomeCache::default(),
        }
    }

    /// Limits the loaded indexes of sealed segments to `bytes_max` bytes.
    pub fn with_index_bytes_max(self, bytes_max: usize) -> SegmentCache {
        SegmentCache { indexes: IndexCache::new(bytes_max), ..self }
    }

    /// Bytes of the indexes of sealed segments that are loaded now.
    pub fn index_bytes(&self) -> usize {
        self.indexes.bytes()
    }

    /// Bytes that are mapped now.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Maps a segment that has `bytes`. Releases other mappings if there is no room.
    pub(crate) fn map(self: &Arc<Self>, segment: &Arc<Segment>, bytes: u64) -> MappedSegment {
        let none = || MappedSegment { mapping: None, cache: Arc::clone(self) };
        if bytes > self.bytes_max {
            return none();
        }
        let has_room = || {
            let (taken, mappings) = (self.bytes(), self.mappings.load(Ordering::Relaxed));
            taken + bytes <= self.bytes_max && mappings < MAPPINGS_MAX
        };
        let mut segments = self.segments.lock().expect("no panic while holding the lock");
        segments.evict_until(has_room, |segment| segment.unmap(false));
        segments.evict_until(has_room, |segment| segment.unmap(true));
        let Ok(Some(mapping)) = segment.file.map() else { return none() };
        self.bytes.fetch_add(mapping.len(), Ordering::Relaxed);
        self.mappings.fetch_add(1, Ordering::Relaxed);
        segments.push(segment);
        MappedSegment { mapping: Some(mapping), cache: Arc::clone(self) }
    }
}

impl Default for SegmentCache {
    fn default() -> SegmentCache {
        SegmentCache::new(16_000_000_000)
    }
}

impl MappedSegment {
    /// Length of the mapping.
    pub(crate) fn len(&self) -> u64 {
        self.mapping.as_ref().map_or(0, |mapping| mapping.len())
    }
}

impl Drop for MappedSegment {
    fn drop(&mut self) {
        if self.mapping.is_some() {
            self.cache.bytes.fetch_sub(self.len(), Ordering::Relaxed);
            self.cache.mappings.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
