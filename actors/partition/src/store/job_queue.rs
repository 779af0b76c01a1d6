//! Sends jobs from tasks to the threads of the store, whose queues have no waiting that a task can use.

use std::sync::mpsc::{SendError, SyncSender, TrySendError};
use std::time::Duration;

/// A queue stays full for as long as its thread waits for the disk.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Waits until the queue has room. Fails if its thread has ended.
pub(super) async fn send_when_free<T>(
    queue: &SyncSender<T>,
    mut job: T,
) -> Result<(), SendError<T>> {
    loop {
        match queue.try_send(job) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Disconnected(job)) => return Err(SendError(job)),
            Err(TrySendError::Full(back)) => job = back,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::pin::pin;
    use std::sync::mpsc::sync_channel;

    #[pyralog_scheduler::test]
    async fn a_task_sleeps_while_the_queue_is_full() {
        let (queue, jobs) = sync_channel(1);
        queue.send(1).unwrap();
        let (mut sending, mut polls) = (pin!(send_when_free(&queue, 2)), 0);
        let counted = poll_fn(|context| {
            polls += 1;
            assert!(polls < 100, "the task keeps a processor busy");
            sending.as_mut().poll(context)
        });
        tokio::time::timeout(20 * POLL_INTERVAL, counted).await.unwrap_err();
        assert_eq!(jobs.try_recv(), Ok(1));
        sending.await.unwrap();
        assert_eq!(jobs.try_recv(), Ok(2));
    }
}
