//! The threads that serve Kafka connections.
//!
//! A connection stays on one thread. So responses wake no other thread, and small appends are
//! committed by the thread that has read them: see [`pyralog_partition::take_commit_turns`]. The
//! rest of the node, which must never wait for a disk, has other threads.
//!
//! With many producers of single records, this thread limits the throughput. More than half of its
//! time is in the kernel, mostly for TCP, and it reads no requests while it commits.

use pyralog_partition::TurnThread;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// Starts threads as connections need them.
pub(crate) struct ConnectionThreads {
    threads: Mutex<Vec<Arc<TurnThread>>>,
    threads_max: usize,
}

impl ConnectionThreads {
    pub(crate) fn new(threads_max: usize) -> ConnectionThreads {
        ConnectionThreads { threads: Mutex::default(), threads_max: threads_max.max(1) }
    }

    /// The thread with the fewest connections. A connection keeps it until it ends.
    pub(crate) fn assign(&self) -> io::Result<Arc<TurnThread>> {
        let mut threads = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
        let least_busy = threads.iter().min_by_key(|thread| Arc::strong_count(thread)).cloned();
        // This function and the list have the thread, too.
        let is_idle = |thread: &Arc<TurnThread>| Arc::strong_count(thread) == 2;
        if threads.len() >= self.threads_max || least_busy.as_ref().is_some_and(is_idle) {
            return Ok(least_busy.expect("there is a thread"));
        }
        match (TurnThread::for_clients(), least_busy) {
            (Ok(thread), _) => {
                let thread = Arc::new(thread);
                threads.push(Arc::clone(&thread));
                Ok(thread)
            }
            (Err(_), Some(thread)) => Ok(thread),
            (Err(error), None) => Err(error),
        }
    }
}
