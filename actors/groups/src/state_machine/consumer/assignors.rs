//! The assignors, as pure functions. Each gives every partition of a subscribed log to one of its
//! subscribers. With its own result as the previous one, each returns the same result again.

#[cfg(test)]
mod tests;

use super::Partitions;
use crate::log_catalog::{AssignableLog, TopicIdPartition};
use crate::protocol::ServerAssignor;
use std::collections::{BTreeMap, BTreeSet};

/// `uniform` compares this many logs to choose the partition that moves. It bounds the time of a move.
const COMPARED_LOGS_MAX: usize = 32;

pub(super) struct Subscriber<'a> {
    pub(super) logs: BTreeSet<AssignableLog>,
    /// The previous target. Those of different subscribers have no partition in common.
    pub(super) previous: &'a Partitions,
}

/// The positions of the subscribers of each log.
type Readers = BTreeMap<AssignableLog, Vec<usize>>;

/// Returns the target of each subscriber, in order.
pub(super) fn assign(assignor: ServerAssignor, subscribers: &[Subscriber<'_>]) -> Vec<Partitions> {
    let mut readers = Readers::new();
    for (position, subscriber) in subscribers.iter().enumerate() {
        subscriber.logs.iter().for_each(|log| readers.entry(*log).or_default().push(position));
    }
    let mut shares = vec![Share::default(); subscribers.len()];
    match assignor {
        ServerAssignor::Range => assign_ranges(&readers, &mut shares),
        ServerAssignor::Uniform => {
            keep_and_fill(subscribers, &readers, &mut shares);
            while balance(subscribers, &mut shares) {}
        }
    }
    shares.into_iter().map(Share::into_partitions).collect()
}

/// The partitions of one subscriber.
#[derive(Clone, Default)]
struct Share {
    by_log: BTreeMap<AssignableLog, Vec<u32>>,
    count: usize,
}

impl Share {
    fn push(&mut self, log: AssignableLog, partition: u32) {
        self.by_log.entry(log).or_default().push(partition);
        self.count += 1;
    }

    fn pop(&mut self, log: AssignableLog) -> u32 {
        let partitions = self.by_log.get_mut(&log).expect("the log was chosen from this share");
        let partition = partitions.pop().expect("an empty list is removed");
        if partitions.is_empty() {
            self.by_log.remove(&log);
        }
        self.count -= 1;
        partition
    }

    fn count_of(&self, log: &AssignableLog) -> isize {
        self.by_log.get(log).map_or(0, Vec::len) as isize
    }

    fn into_partitions(self) -> Partitions {
        let logs = self.by_log.into_iter();
        logs.flat_map(|(log, numbers)| numbers.into_iter().map(move |it| partition_of(log, it)))
            .collect()
    }
}

fn partition_of(log: AssignableLog, partition: u32) -> TopicIdPartition {
    TopicIdPartition { topic: log.id, partition }
}

/// Logs with the same subscribers and the same number of partitions get the same ranges.
fn assign_ranges(readers: &Readers, shares: &mut [Share]) {
    for (log, readers) in readers {
        for partition in 0..log.partitions {
            let rank = partition as usize * readers.len() / log.partitions as usize;
            shares[readers[rank]].push(*log, partition);
        }
    }
}

/// Keeps the previous targets, and gives each other partition to the subscriber with the fewest.
fn keep_and_fill(subscribers: &[Subscriber<'_>], readers: &Readers, shares: &mut [Share]) {
    let mut kept = Partitions::new();
    for (subscriber, share) in subscribers.iter().zip(&mut *shares) {
        for &log in &subscriber.logs {
            let existing = partition_of(log, 0)..partition_of(log, log.partitions);
            for previous in subscriber.previous.range(existing).filter(|it| kept.insert(**it)) {
                share.push(log, previous.partition);
            }
        }
    }
    // Logs with few subscribers come first, because they leave the least choice.
    let mut logs = Vec::from_iter(readers);
    logs.sort_by_key(|(_, readers)| readers.len());
    for (&log, readers) in logs {
        let mut by_count: BTreeSet<_> = readers.iter().map(|&it| (shares[it].count, it)).collect();
        for partition in (0..log.partitions).filter(|it| !kept.contains(&partition_of(log, *it))) {
            let (count, reader) = by_count.pop_first().expect("the log has a subscriber");
            shares[reader].push(log, partition);
            by_count.insert((count + 1, reader));
        }
    }
}

/// Moves partitions from the largest shares to shares that are smaller by at least two. Returns
/// false if nothing has moved. Each move lowers the sum of the squared counts, so the moves end.
fn balance(subscribers: &[Subscriber<'_>], shares: &mut [Share]) -> bool {
    let mut by_count: BTreeSet<_> = shares.iter().map(|it| it.count).zip(0_usize..).collect();
    let mut has_moved = false;
    while let Some((largest, from)) = by_count.pop_last() {
        let mut smaller = by_count.iter().take_while(|(count, _)| count + 1 < largest);
        let found = smaller.find_map(|&(count, to)| {
            let common = shares[from].by_log.keys().filter(|it| subscribers[to].logs.contains(it));
            let surplus =
                |log: &&AssignableLog| shares[from].count_of(log) - shares[to].count_of(log);
            Some((count, to, *common.take(COMPARED_LOGS_MAX).max_by_key(surplus)?))
        });
        let Some((count, to, log)) = found else { continue };
        let partition = shares[from].pop(log);
        shares[to].push(log, partition);
        by_count.remove(&(count, to));
        by_count.extend([(largest - 1, from), (count + 1, to)]);
        has_moved = true;
    }
    has_moved
}
