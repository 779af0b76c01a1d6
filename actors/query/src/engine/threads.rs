//! The threads that run queries.
//!
//! They have a low priority: see [`BackgroundRuntime`].
//!
//! A query yields many times a second (see `time_slices`). But a single step, such as a window
//! function over all rows, can take minutes without yielding. If such steps
//! block all threads, the next queries get a new set of threads.

use crate::result_stream::QueryTask;
use pyralog_disk::{BackgroundRuntime, BackgroundThreads};
use pyralog_model::{ApiError, ErrorCode};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// DataFusion processes deep expressions recursively, and does not guard all of these recursions.
/// Only the pages that are used take memory.
const STACK_BYTES: usize = 64 << 20;

/// How long a query waits for a thread before a new set of threads is started. Normally threads
/// change between queries many times a second.
const THREAD_TIMEOUT: Duration = Duration::from_millis(750);
/// The most sets of threads. A query is refused after it has waited this many times.
const SETS_MAX: usize = 4;

/// A query that is taken out by the thread that starts it.
type UnstartedQuery<W> = Mutex<Option<W>>;

/// The sets of threads that run queries.
#[derive(Debug)]
pub(super) struct QueryThreads {
    count: usize,
    /// New queries run on the last set. Older sets stay until their queries have ended.
    sets: Mutex<Vec<ThreadSet>>,
    /// Running threads of all sets.
    alive: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct ThreadSet {
    runtime: BackgroundRuntime,
    /// Every query on these threads holds a clone.
    users: Arc<()>,
}

impl QueryThreads {
    pub(super) fn start(count: usize) -> io::Result<QueryThreads> {
        let alive = Arc::default();
        let first = ThreadSet::start(count, &alive)?;
        Ok(QueryThreads { count, sets: Mutex::new(vec![first]), alive })
    }

    /// Runs a query. Returns as soon as a thread has started it.
    ///
    /// # Errors
    /// `overloaded` if queries that do not yield block all threads.
    pub(super) async fn run<W>(&self, query: W) -> Result<QueryTask, ApiError>
    where
        W: Future<Output = Result<(), ApiError>> + Send + 'static,
    {
        let mut query = query;
        for _ in 0..SETS_MAX {
            let waiting = Arc::new(Mutex::new(Some(query)));
            let (begun_to, begun) = oneshot::channel();
            let (task, users) = self.spawn(Arc::downgrade(&waiting), begun_to);
            if timeout(THREAD_TIMEOUT, begun).await.is_ok() {
                return Ok(task);
            }
            let not_begun = lock(&waiting).take();
            match not_begun {
                Some(not_begun) => query = not_begun,
                None => return Ok(task),
            }
            self.add_set(&users);
        }
        let message = "other queries block all query threads; try again later";
        Err(ApiError::new(ErrorCode::Overloaded, message))
    }

    /// Gives a query to the current set of threads. Returns the set's `users`.
    fn spawn<W>(
        &self,
        waiting: Weak<UnstartedQuery<W>>,
        begun: oneshot::Sender<()>,
    ) -> (QueryTask, Arc<()>)
    where
        W: Future<Output = Result<(), ApiError>> + Send + 'static,
    {
        let mut sets = lock(&self.sets);
        let current = sets.pop().expect("there is always a set");
        sets.retain(|set| Arc::strong_count(&set.users) > 1);
        sets.push(current);
        let current = &sets[sets.len() - 1];
        let users = Arc::clone(&current.users);
        let user = Arc::clone(&current.users);
        let task = current.runtime.handle().spawn(async move {
            let _user = user;
            let query = waiting.upgrade().and_then(|waiting| lock(&waiting).take());
            // The caller may have stopped waiting.
            let _ = begun.send(());
            match query {
                Some(query) => query.await,
                None => Err(ApiError::unavailable("the query engine")),
            }
        });
        (QueryTask::new(task), users)
    }

    /// Starts a new set of threads, unless another query has already done so, or the limit is
    /// reached.
    fn add_set(&self, held: &Arc<()>) {
        let mut sets = lock(&self.sets);
        let is_present = sets.last().is_some_and(|set| Arc::ptr_eq(&set.users, held));
        let alive = self.alive.load(Ordering::Relaxed);
        if !is_present || alive + self.count > self.count * SETS_MAX {
            return;
        }
        match ThreadSet::start(self.count, &self.alive) {
            Ok(set) => {
                tracing::warn!(
                    threads = alive,
                    "queries block all query threads; starting new threads"
                );
                sets.push(set);
            }
            Err(error) => tracing::warn!(%error, "cannot start new query threads"),
        }
    }
}

impl ThreadSet {
    fn start(count: usize, alive: &Arc<AtomicUsize>) -> io::Result<ThreadSet> {
        let (name, alive) = ("pyralog-query", Arc::clone(alive));
        let runtime = BackgroundRuntime::start(BackgroundThreads {
            name,
            count,
            stack_bytes: STACK_BYTES,
            alive,
        })?;
        Ok(ThreadSet { runtime, users: Arc::default() })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[tokio::test]
    async fn query_threads_have_a_lower_priority() {
        let threads = QueryThreads::start(1).unwrap();
        let (nice_to, nice) = oneshot::channel();
        let query = async {
            let _ = nice_to.send(rustix::process::getpriority_process(None));
            Ok(())
        };
        threads.run(query).await.unwrap().await.unwrap().unwrap();
        let usual = rustix::process::getpriority_process(None).unwrap();
        assert_eq!(nice.await.unwrap().unwrap(), (usual + 2).min(19));
    }

    /// Blocks a thread until the sender is dropped.
    async fn hold(threads: &QueryThreads) -> (QueryTask, mpsc::Sender<()>) {
        let (release, released) = mpsc::channel::<()>();
        let query = async move {
            let _ = released.recv();
            Ok(())
        };
        (threads.run(query).await.unwrap(), release)
    }

    #[pyralog_scheduler::test]
    async fn blocked_threads_are_replaced_up_to_a_limit() {
        let threads = QueryThreads::start(1).unwrap();
        let mut held = Vec::new();
        for _ in 0..SETS_MAX {
            held.push(hold(&threads).await);
        }
        let refused = threads.run(async { Ok(()) }).await.map(|_| ()).unwrap_err();
        assert_eq!(refused.code, ErrorCode::Overloaded);
        let (task, release) = held.pop().unwrap();
        drop(release);
        task.await.unwrap().unwrap();
        threads.run(async { Ok(()) }).await.unwrap().await.unwrap().unwrap();
        // Old sets are dropped when the next query starts.
        for (task, release) in held {
            drop(release);
            task.await.unwrap().unwrap();
        }
        while lock(&threads.sets).len() > 1 {
            threads.run(async { Ok(()) }).await.unwrap().await.unwrap().unwrap();
        }
    }
}
