//! A thread that an actor owns. It is joined when the actor's state is dropped, so a restarted
//! actor never runs beside the threads of its predecessor.

use crate::health::HealthLatch;
use rustix::process::setpriority_process;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;

/// The lowest priority.
const IDLE_NICE: i32 = 19;

/// A thread that is joined on drop. The owner must have told it to end by then.
#[derive(Debug)]
pub struct OwnedThread {
    name: &'static str,
    handle: Option<JoinHandle<()>>,
}

impl OwnedThread {
    /// Starts `body` on a new thread.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    #[expect(clippy::disallowed_methods, reason = "the only place that starts storage threads")]
    pub fn start(
        name: &'static str,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<OwnedThread> {
        let handle = std::thread::Builder::new().name(name.to_owned()).spawn(body)?;
        Ok(OwnedThread { name, handle: Some(handle) })
    }

    /// Like `start`, with a nice value. The thread keeps the usual priority if the process may
    /// not set it.
    ///
    /// # Errors
    /// As `start`.
    pub fn start_with_nice(
        name: &'static str,
        nice: i32,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<OwnedThread> {
        OwnedThread::start(name, move || {
            // On Linux this sets the priority of the calling thread only.
            let _ = setpriority_process(None, nice);
            body();
        })
    }

    /// Like `start_with_nice`, for a thread that acknowledgements depend on. A panic of the
    /// thread fails `health`; otherwise its callers would wait for ever.
    ///
    /// # Errors
    /// As `start`.
    pub fn start_critical(
        name: &'static str,
        nice: i32,
        health: HealthLatch,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<OwnedThread> {
        OwnedThread::start_with_nice(name, nice, move || {
            if catch_unwind(AssertUnwindSafe(body)).is_err() {
                health.fail(&format!("the thread {name} panicked; please report it with the log"));
            }
        })
    }

    /// Like `start`, at the lowest priority.
    ///
    /// # Errors
    /// As `start`.
    pub fn start_idle(
        name: &'static str,
        body: impl FnOnce() + Send + 'static,
    ) -> io::Result<OwnedThread> {
        OwnedThread::start_with_nice(name, IDLE_NICE, body)
    }

    /// Lets the thread end by itself. A drop no longer waits for it.
    pub fn detach(&mut self) {
        self.handle = None;
    }

    /// Waits until the thread has ended.
    pub fn join(&mut self) {
        if let Some(handle) = self.handle.take()
            && handle.join().is_err()
        {
            tracing::error!(thread = self.name, "a storage thread panicked");
        }
    }
}

impl Drop for OwnedThread {
    fn drop(&mut self) {
        self.join();
    }
}
