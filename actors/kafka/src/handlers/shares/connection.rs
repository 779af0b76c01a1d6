//! What the reader of a connection and its share session tell each other.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct ShareConnection {
    lock_ms: AtomicU64,
    is_closed: AtomicBool,
    closed: Notify,
}

impl ShareConnection {
    /// How long the worker may be busy with its records, and send nothing.
    pub(crate) fn lock_time(&self) -> Duration {
        Duration::from_millis(self.lock_ms.load(Ordering::Relaxed))
    }

    pub(super) fn set_lock_time(&self, time: Duration) {
        self.lock_ms.store(time.as_millis() as u64, Ordering::Relaxed);
    }

    /// The client has gone, so a record would only lose an attempt.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.closed.notify_one();
    }

    pub(super) async fn closed(&self) {
        if !self.is_closed.load(Ordering::Relaxed) {
            self.closed.notified().await;
        }
    }
}
