//! A thread that serves sockets, and commits small appends itself: see `shared_committer`.

use super::shared_committer::{TurnRole, take_turns_as};
use pyralog_disk::OwnedThread;
use std::io;
use std::sync::mpsc::sync_channel;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A thread with a runtime. It ends when this is dropped, so its own tasks must not keep it.
pub struct TurnThread {
    runtime: Handle,
    /// Dropped before the thread is joined.
    _end: oneshot::Sender<()>,
    thread: OwnedThread,
}

impl TurnThread {
    /// Starts a thread for the connections of clients.
    ///
    /// # Errors
    /// The system cannot start a thread or a runtime.
    pub fn for_clients() -> io::Result<TurnThread> {
        TurnThread::start("pyralog-kafka", TurnRole::Clients)
    }

    /// Starts a thread for the streams from other replicas. Its drop does not wait, because the thread may be
    /// in a write to a disk that hangs. The store waits for that commit when it stops.
    pub(crate) fn for_replicas() -> io::Result<TurnThread> {
        let mut started = TurnThread::start("pyralog-replica", TurnRole::Replicas)?;
        started.thread.detach();
        Ok(started)
    }

    fn start(name: &'static str, role: TurnRole) -> io::Result<TurnThread> {
        let (started, runtime) = sync_channel(1);
        let (end, ended) = oneshot::channel::<()>();
        // A runtime must not be dropped by a task, so the thread makes its own.
        let thread = OwnedThread::start(name, move || {
            let runtime = Builder::new_current_thread().enable_all().build();
            let handle = runtime.as_ref().map(|runtime| runtime.handle().clone());
            let _ = started.send(handle.map_err(|error| io::Error::other(error.to_string())));
            if let Ok(runtime) = runtime {
                runtime.spawn(take_turns_as(role));
                // The sender sends nothing. Its drop is the signal.
                let _ = runtime.block_on(ended);
            }
        })?;
        let runtime = runtime.recv().map_err(io::Error::other)??;
        Ok(TurnThread { runtime, _end: end, thread })
    }

    /// The runtime of the thread.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl AsRef<Handle> for TurnThread {
    fn as_ref(&self) -> &Handle {
        &self.runtime
    }
}
