//! The memory limit of one query.

use crate::QuerySettings;
use crate::counters::AtomicQueryCounters;
use datafusion::common::DataFusionError;
use datafusion::error::Result;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Counts the memory of one query, and also reserves it in the pool that all queries share.
#[derive(Debug)]
pub(super) struct QueryMemory {
    all: Arc<dyn MemoryPool>,
    all_bytes_max: usize,
    bytes: AtomicUsize,
    bytes_max: usize,
    was_pool_full: AtomicBool,
    /// The operators that can spill, if the query has files for that.
    spillers: Option<AtomicUsize>,
    counters: Arc<AtomicQueryCounters>,
}

impl QueryMemory {
    pub(super) fn new(
        all: Arc<dyn MemoryPool>,
        settings: &QuerySettings,
        counters: Arc<AtomicQueryCounters>,
    ) -> QueryMemory {
        let (all_bytes_max, bytes_max) =
            (settings.memory_bytes_max, settings.memory_bytes_per_query_max);
        QueryMemory {
            all,
            all_bytes_max,
            bytes: AtomicUsize::new(0),
            bytes_max,
            was_pool_full: AtomicBool::new(false),
            spillers: None,
            counters,
        }
    }

    /// Divides a third of the memory among the operators that can spill. Scans and merges need the rest.
    pub(super) fn with_shares(self) -> QueryMemory {
        QueryMemory { spillers: Some(AtomicUsize::new(0)), ..self }
    }

    /// True if the query was refused memory because other queries had it.
    pub(super) fn was_pool_full(&self) -> bool {
        self.was_pool_full.load(Ordering::Relaxed)
    }

    fn spillers_with(&self, consumer: &MemoryConsumer) -> Option<&AtomicUsize> {
        self.spillers.as_ref().filter(|_| consumer.can_spill())
    }

    fn grown(&self, by: usize) {
        self.counters.memory_bytes.fetch_add(by as u64, Ordering::Relaxed);
    }

    fn shrunk(&self, by: usize) {
        self.counters.memory_bytes.fetch_sub(by as u64, Ordering::Relaxed);
    }
}

impl MemoryPool for QueryMemory {
    fn name(&self) -> &str {
        "query"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        if let Some(count) = self.spillers_with(consumer) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        if let Some(count) = self.spillers_with(consumer) {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.all.grow(reservation, additional);
        self.bytes.fetch_add(additional, Ordering::Relaxed);
        self.grown(additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.all.shrink(reservation, shrink);
        self.bytes.fetch_sub(shrink, Ordering::Relaxed);
        self.shrunk(shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        if let Some(count) = self.spillers_with(reservation.consumer()) {
            let share = self.bytes_max / 3 / count.load(Ordering::Relaxed).max(1);
            // An operator without rows has nothing to spill.
            if reservation.size() > 0 && reservation.size().saturating_add(additional) > share {
                return Err(exhausted("one operator", share));
            }
        }
        let fits =
            |bytes: usize| bytes.checked_add(additional).filter(|sum| *sum <= self.bytes_max);
        let grown = self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, fits);
        grown.map_err(|_| exhausted("one query", self.bytes_max))?;
        if self.all.try_grow(reservation, additional).is_err() {
            self.bytes.fetch_sub(additional, Ordering::Relaxed);
            self.was_pool_full.store(true, Ordering::Relaxed);
            return Err(exhausted("all queries together", self.all_bytes_max));
        }
        self.grown(additional);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.bytes_max)
    }
}

impl fmt::Display for QueryMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} bytes", self.reserved(), self.bytes_max)
    }
}

/// Operators can react to this kind of error, for example by spilling or by returning partial
/// groups.
fn exhausted(whose: &str, bytes_max: usize) -> DataFusionError {
    DataFusionError::ResourcesExhausted(format!("{whose} may use at most {bytes_max} bytes"))
}
