//! Limits how many queries run and how many wait. Further queries are refused.

use crate::counters::{AtomicQueryCounters, GaugeGuard};
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The queue of queries that wait to run.
#[derive(Debug)]
pub(super) struct QueryAdmission {
    permits: Arc<Semaphore>,
    waiting: AtomicUsize,
    waiting_max: usize,
}

impl QueryAdmission {
    pub(super) fn new(running_max: usize, waiting_max: usize) -> QueryAdmission {
        let permits = running_max.clamp(1, Semaphore::MAX_PERMITS);
        QueryAdmission {
            permits: Arc::new(Semaphore::new(permits)),
            waiting: AtomicUsize::new(0),
            waiting_max,
        }
    }

    /// Waits until the query may run. It may run until the permit is dropped.
    pub(super) async fn acquire_permit(
        &self,
        counters: &AtomicQueryCounters,
    ) -> Result<OwnedSemaphorePermit, ApiError> {
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Ok(permit);
        }
        let _slot = self.enter_queue()?;
        let _counted = GaugeGuard::new(&counters.waiting);
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        permit.map_err(|_| ApiError::unavailable("the query engine"))
    }

    /// Takes a slot in the queue, unless the queue is full.
    fn enter_queue(&self) -> Result<QueueSlot<'_>, ApiError> {
        let waiting = self.waiting.fetch_add(1, Ordering::AcqRel);
        let slot = QueueSlot(&self.waiting);
        if waiting >= self.waiting_max {
            return Err(ApiError::new(
                ErrorCode::Overloaded,
                format!("{waiting} queries are already waiting; try again later"),
            ));
        }
        Ok(slot)
    }
}

/// A slot in the queue, released on drop.
struct QueueSlot<'a>(&'a AtomicUsize);

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}
