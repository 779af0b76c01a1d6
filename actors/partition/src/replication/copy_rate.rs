//! Limits the bytes per second that this node sends to the new replicas of moves.
//!
//! A read waits for its turn before it reserves memory. Otherwise the waiting reads of many partitions
//! would hold the memory that the records of producers need.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// Reads that run at the same time.
const READS_MAX: usize = 4;
/// One read takes at most this fraction of the bytes of a second. So every learner receives records
/// before its timeout for a silent source ends.
const READS_PER_SECOND: u64 = 100;
/// Unused time is kept for this long, because timers are late.
const CREDIT_MAX: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct CopyRate {
    reads: Arc<Semaphore>,
    /// The earliest time at which the rate allows the next read.
    next_read_at: Mutex<Instant>,
}

impl Default for CopyRate {
    fn default() -> CopyRate {
        CopyRate {
            reads: Arc::new(Semaphore::new(READS_MAX)),
            next_read_at: Mutex::new(Instant::now()),
        }
    }
}

impl CopyRate {
    /// The bytes of one read at this rate.
    pub(crate) fn read_bytes_max(bytes_per_second: u64) -> u32 {
        u32::try_from(bytes_per_second / READS_PER_SECOND).unwrap_or(u32::MAX)
    }

    /// Waits until the rate allows the next read. Keep the permit until after `charge`.
    pub(crate) async fn wait_for_turn(&self) -> OwnedSemaphorePermit {
        let permit = Arc::clone(&self.reads).acquire_owned().await;
        let next_read_at = *self.next_read_at.lock().unwrap_or_else(PoisonError::into_inner);
        sleep_until(next_read_at).await;
        permit.expect("the semaphore is never closed")
    }

    pub(crate) fn charge(&self, bytes: u32, bytes_per_second: u64) {
        let time = Duration::from_secs_f64(f64::from(bytes) / bytes_per_second.max(1) as f64);
        let mut next_read_at = self.next_read_at.lock().unwrap_or_else(PoisonError::into_inner);
        let earliest = Instant::now().checked_sub(CREDIT_MAX).unwrap_or(*next_read_at);
        *next_read_at = earliest.max(*next_read_at) + time;
    }
}
