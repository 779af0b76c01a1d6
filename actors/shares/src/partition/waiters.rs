//! The workers that wait for a record. One is woken at a time, so that a single record does not wake a thousand.

use pyralog_model::PartitionId;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// If records remain after this time, twice as many workers are woken.
const WAKE_INTERVAL: Duration = Duration::from_millis(2);

/// Gets the partition, once.
pub(crate) type Waiter = mpsc::UnboundedSender<PartitionId>;

#[derive(Default)]
pub(super) struct Waiters {
    waiting: VecDeque<Waiter>,
    /// The time and the size of the next round, while there are records.
    next_round: Option<(Instant, usize)>,
}

impl Waiters {
    pub(super) fn push(&mut self, waiter: Waiter) {
        if self.waiting.len() == self.waiting.capacity() {
            self.waiting.retain(|it| !it.is_closed());
            self.waiting.reserve(self.waiting.len());
        }
        self.waiting.push_back(waiter);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn next_wake(&self) -> Option<Instant> {
        self.next_round.map(|(at, _)| at)
    }

    pub(super) fn wake(&mut self, has_records: bool, id: PartitionId) {
        let now = Instant::now();
        let (at, count) = self.next_round.unwrap_or((now, 1));
        if has_records && at <= now {
            let woken =
                std::iter::from_fn(|| self.waiting.pop_front()).filter(|it| it.send(id).is_ok());
            self.next_round = Some((now + WAKE_INTERVAL, 2 * woken.take(count).count()));
        }
        if !has_records || self.waiting.is_empty() {
            self.next_round = None;
        }
    }
}
