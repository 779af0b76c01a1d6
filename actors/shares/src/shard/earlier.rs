//! The queues of deleted logs whose names belong to other logs now. A group continues in one if its log is restored.

use super::queues::record_of;
use super::records::{QueueGeneration, StateKey, StoredQueue, WritePosition};
use super::state::{QUEUES_MAX, ShardState, too_many};
use crate::queue::stored::QueueState;
use pyralog_model::{ApiError, LogNumber};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Group, log name, partition and generation.
pub(super) type EarlierKey = (String, String, u32, QueueGeneration);
pub(super) type EarlierQueues = BTreeMap<EarlierKey, QueueState>;

impl ShardState {
    /// The earlier queues of a group in some partitions of a log, with partition and generation.
    pub(super) fn earlier_queues(
        &self,
        name: &str,
        log: &str,
        partitions: RangeInclusive<u32>,
    ) -> impl Iterator<Item = (u32, QueueGeneration, &QueueState)> {
        let key = |partition, generation| (name.to_owned(), log.to_owned(), partition, generation);
        let queues = self
            .earlier
            .range(key(*partitions.start(), 0)..=key(*partitions.end(), QueueGeneration::MAX));
        queues.map(|((_, _, partition, generation), state)| (*partition, *generation, state))
    }

    /// Comes before switches that add this many earlier queues.
    pub(super) fn check_room_for_earlier(&self, count: usize) -> Result<(), ApiError> {
        match count > 0 && self.earlier.len() + count > QUEUES_MAX {
            true => Err(too_many(QUEUES_MAX, "partitions of share groups in deleted logs")),
            false => Ok(()),
        }
    }

    /// Keeps a queue as an earlier one. It is replaced by the earlier queue `to`, or by one that begins at offset 0.
    ///
    /// A crash can leave a generation under both of its keys. The replay then keeps the current queue.
    pub(super) fn switch_queue(
        &mut self,
        name: &str,
        log: &str,
        partition: u32,
        to: Option<QueueGeneration>,
    ) {
        let key = |generation| (name.to_owned(), log.to_owned(), partition, generation);
        let restored = to.and_then(|it| self.earlier.remove_entry(&key(it)));
        let queues = self.groups.get_mut(name).and_then(|it| it.logs.get_mut(log));
        let queues = queues.expect("the caller has found the queue");
        let old = queues.remove(&partition).expect("the caller has found it");
        if old.state.next > 0 {
            self.unsaved.push(state_key(key(old.generation)).with(&old.state));
            self.earlier.insert(key(old.generation), old.state);
        } else {
            self.parked.abandon(old.generation);
        }
        let Some((key, state)) = restored else {
            return self.replace_queue(name, log, partition, QueueState::default());
        };
        let queue = StoredQueue { generation: key.3, position: WritePosition::default(), state };
        self.unsaved.extend([record_of(name, log, partition, &queue), state_key(key).deleted()]);
        queues.insert(partition, queue);
    }

    /// Deletes the earlier queues of a group in some partitions. `is_deleted` gets the log of each queue.
    pub(super) fn delete_earlier_queues(
        &mut self,
        name: &str,
        log: &str,
        partitions: RangeInclusive<u32>,
        is_deleted: impl Fn(LogNumber) -> bool,
    ) {
        let queues = self.earlier_queues(name, log, partitions);
        let keys =
            queues.filter(|(.., state)| is_deleted(state.log)).map(|(partition, generation, _)| {
                (name.to_owned(), log.to_owned(), partition, generation)
            });
        for key in Vec::from_iter(keys) {
            self.earlier.remove(&key);
            self.parked.abandon(key.3);
            self.unsaved.push(state_key(key).deleted());
        }
    }
}

pub(super) fn state_key((name, log, partition, generation): EarlierKey) -> StateKey {
    StateKey::EarlierQueue(name, log, partition, generation)
}
