//! A thread that runs blocking closures for the actor that owns it. It is meant for small
//! files that must be written durably.

use crate::health::HealthLatch;
use crate::thread::OwnedThread;
use std::io;
use tokio::sync::{mpsc, oneshot};

/// The most jobs that may wait.
const QUEUE_MAX: usize = 256;

type Job = Box<dyn FnOnce() + Send>;

/// Runs one job at a time, in order. On drop, the thread finishes the queued jobs and ends.
#[derive(Debug)]
pub struct Worker {
    jobs: Option<mpsc::Sender<Job>>,
    _thread: OwnedThread,
}

impl Worker {
    /// Starts the thread. A job that panics fails `health`.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    pub fn start(name: &'static str, health: HealthLatch) -> io::Result<Worker> {
        let (jobs, mut queue) = mpsc::channel::<Job>(QUEUE_MAX);
        let thread = OwnedThread::start_critical(name, 0, health, move || {
            while let Some(job) = queue.blocking_recv() {
                job();
            }
        })?;
        Ok(Worker { jobs: Some(jobs), _thread: thread })
    }

    /// Queues `job`. The returned future resolves to the job's result, or to `None` if the
    /// thread has ended or the queue was full. Dropping the future does not cancel the job.
    pub fn run<T, J>(&self, job: J) -> impl Future<Output = Option<T>> + Send + use<T, J>
    where
        T: Send + 'static,
        J: FnOnce() -> T + Send + 'static,
    {
        let (reply, result) = oneshot::channel();
        let job: Job = Box::new(move || {
            let _ = reply.send(job());
        });
        if let Some(jobs) = &self.jobs {
            // If the queue is full the job is dropped, and `result` resolves to an error.
            let _ = jobs.try_send(job);
        }
        async move { result.await.ok() }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The thread ends when its queue has no sender, and is then joined.
        self.jobs = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[pyralog_scheduler::test]
    async fn jobs_run_in_order_and_finish_before_the_worker_ends() {
        let worker = Worker::start("pyralog-test", HealthLatch::default()).unwrap();
        let seen = Arc::new(AtomicU32::new(0));
        for expect in 0..100 {
            let seen = Arc::clone(&seen);
            drop(worker.run(move || assert_eq!(seen.fetch_add(1, Ordering::SeqCst), expect)));
        }
        assert_eq!(worker.run(|| 7).await, Some(7));
        drop(worker);
        assert_eq!(seen.load(Ordering::SeqCst), 100);
    }
}
