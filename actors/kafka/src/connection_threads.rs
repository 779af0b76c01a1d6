//! The threads that serve Kafka connections.
//!
//! A connection stays on one thread. So responses wake no other thread, and small appends are
//! committed by the thread that has read them: see [`pyralog_partition::take_commit_turns`]. The
//! rest of the node, which must never wait for a disk, has other threads.
//!
//! With many producers of single records, this thread limits the throughput. More than half of its
//! time is in the kernel, mostly for TCP, and it reads no requests while it commits.

use pyralog_disk::OwnedThread;
use std::io;
use std::num::NonZero;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::available_parallelism;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Starts threads as connections need them: up to one for every two cores. The other cores have
/// the rest of the node, and the kernel's part of the work.
#[derive(Default)]
pub(crate) struct ConnectionThreads(Mutex<Vec<Arc<ConnectionThread>>>);

/// A thread with a runtime. It ends when this is dropped, so its own tasks must not keep it.
pub(crate) struct ConnectionThread {
    runtime: Handle,
    /// Dropped before the thread is joined.
    _end: oneshot::Sender<()>,
    _thread: OwnedThread,
}

impl ConnectionThreads {
    /// The thread with the fewest connections. A connection keeps it until it ends.
    pub(crate) fn assign(&self) -> io::Result<Arc<ConnectionThread>> {
        let threads_max = available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        let mut threads = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let least_busy = threads.iter().min_by_key(|thread| Arc::strong_count(thread)).cloned();
        // This function and the list have the thread, too.
        let is_idle = |thread: &Arc<ConnectionThread>| Arc::strong_count(thread) == 2;
        if threads.len() >= threads_max || least_busy.as_ref().is_some_and(is_idle) {
            return Ok(least_busy.expect("there is a thread"));
        }
        match (ConnectionThread::start(), least_busy) {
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

impl ConnectionThread {
    fn start() -> io::Result<ConnectionThread> {
        let (started, runtime) = sync_channel(1);
        let (end, ended) = oneshot::channel::<()>();
        // A runtime must not be dropped by a task, so the thread makes its own.
        let thread = OwnedThread::start("pyralog-kafka", move || {
            let runtime = Builder::new_current_thread().enable_all().build();
            let handle = runtime.as_ref().map(|runtime| runtime.handle().clone());
            let _ = started.send(handle.map_err(|error| io::Error::other(error.to_string())));
            if let Ok(runtime) = runtime {
                runtime.spawn(pyralog_partition::take_commit_turns());
                // The sender sends nothing. Its drop is the signal.
                let _ = runtime.block_on(ended);
            }
        })?;
        let runtime = runtime.recv().map_err(io::Error::other)??;
        Ok(ConnectionThread { runtime, _end: end, _thread: thread })
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }
}
