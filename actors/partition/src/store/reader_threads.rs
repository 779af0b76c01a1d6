//! Threads for reads that may touch the disk, so that a slow disk does not block the
//! threads of the async runtime.

use pyralog_disk::OwnedThread;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

/// The threads that run a read. The pools have the same size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReaderPool {
    /// For consumers, and for replicas that acknowledgements wait for.
    Foreground,
    /// For repair, SQL and uploads, which could keep any number of threads busy.
    Background,
}

/// A read that sends its own response.
pub(crate) type ReadJob = Box<dyn FnOnce() + Send>;

/// The most reads that may wait. Further callers wait for a place.
const QUEUE_MAX: usize = 256;

/// Starts `threads` readers on one queue. They end when it has no sender, or when they receive
/// `None`.
pub(crate) fn start(
    threads: usize,
) -> io::Result<(mpsc::Sender<Option<ReadJob>>, Vec<OwnedThread>)> {
    let (jobs, queue) = mpsc::channel::<Option<ReadJob>>(QUEUE_MAX);
    let queue = Arc::new(Mutex::new(queue));
    let start = |_| {
        let queue = Arc::clone(&queue);
        OwnedThread::start("pyralog-reader", move || run(&queue))
    };
    let threads = (0..threads).map(start).collect::<io::Result<_>>()?;
    Ok((jobs, threads))
}

fn run(queue: &Mutex<mpsc::Receiver<Option<ReadJob>>>) {
    loop {
        let job = {
            let Ok(mut queue) = queue.lock() else { return };
            match queue.blocking_recv() {
                Some(Some(job)) => job,
                Some(None) => {
                    queue.close();
                    return;
                }
                None => return,
            }
        };
        // A panic drops the response channel, which the caller notices. The thread goes on.
        if catch_unwind(AssertUnwindSafe(job)).is_err() {
            tracing::error!("a read panicked; please report it with the log");
        }
    }
}
