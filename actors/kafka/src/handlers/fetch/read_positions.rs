//! Remembers where a connection reads, to notice a reader whose log was deleted.
//!
//! Many clients know a log only by its name. They would keep their position in a new log of that name, and skip
//! its first records. OFFSET_OUT_OF_RANGE makes them choose a position anew.

use super::pass::{FetchedPartition, check_leader_epoch};
use super::request::{FetchPartition, ReadableLog, TopicKey};
use crate::context::KafkaContext;
use crate::kafka_errors::{NONE, NOT_LEADER_OR_FOLLOWER};
use pyralog_model::{LogNumber, PartitionId};
use pyralog_shen::Records;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::RangeInclusive;
use tokio::sync::OwnedSemaphorePermit;

/// What a partition takes of the memory for sessions, and what a log takes.
const PARTITION_BYTES: usize = 80;
const LOG_BYTES: usize = 768;
/// A connection with fewer logs never forgets a deleted one.
const PRUNED_LOGS_MIN: usize = 64;

/// The positions of a connection, by the names of their logs.
#[derive(Default)]
pub(super) struct ReadPositions(BTreeMap<String, LogPositions>);

pub(super) struct LogPositions {
    /// The number of the log at the last fetch, and the offsets at which the next fetch may continue.
    partitions: BTreeMap<i32, (LogNumber, RangeInclusive<i64>)>,
    memory: OwnedSemaphorePermit,
}

impl ReadPositions {
    /// `None` for a log that was never read and cannot be read now, and if sessions have no memory to spare.
    pub(super) fn of_log(
        &mut self,
        context: &KafkaContext,
        key: &TopicKey,
        log: &ReadableLog<'_>,
    ) -> Option<&mut LogPositions> {
        let name = match (log, key) {
            (Ok((log, _)), _) => log.name.as_str(),
            (Err(_), TopicKey::Name(name)) => str::from_utf8(name).ok()?,
            (Err(_), TopicKey::Id(_)) => return None,
        };
        if log.is_ok() && !self.0.contains_key(name) {
            if self.0.len() >= PRUNED_LOGS_MIN && self.0.len().is_power_of_two() {
                self.0.retain(|name, _| context.view().log(name).is_some());
            }
            let memory = context.try_acquire_session_memory(LOG_BYTES)?;
            self.0.insert(name.to_owned(), LogPositions { partitions: BTreeMap::new(), memory });
        }
        self.0.get_mut(name)
    }
}

impl LogPositions {
    /// True, once, if the request continues at a position of a deleted log.
    pub(super) fn take_outdated(
        &mut self,
        context: &KafkaContext,
        partition: &FetchPartition,
        found: Result<(PartitionId, &Records), i16>,
    ) -> bool {
        let Some((earlier, offsets)) = self.partitions.get(&partition.index) else { return false };
        if found.is_ok_and(|(id, _)| id.log == *earlier) {
            return false;
        }
        let (view, directory) = (context.view(), context.view().directory());
        // A client that knows epochs finds the start of the new log by itself, after an error for its epoch.
        let ignores_epochs = partition.leader_epoch < 0;
        let valid_end = match found {
            Ok((id, records)) => {
                let has_current_epoch = || {
                    let watermarks = records.watermarks(id);
                    watermarks
                        .is_ok_and(|it| check_leader_epoch(partition.leader_epoch, &it).is_ok())
                };
                let is_restored = directory.check_log_is_restored(id.log).is_ok();
                (is_restored && (ignores_epochs || has_current_epoch()))
                    .then(|| directory.inherited_end(id, *earlier).unwrap_or_default().0)
            }
            // Another node may lead the next log, and that node does not know the reader. But a log that can be
            // restored keeps its positions.
            Err(code) => (ignores_epochs
                && code == context.unknown_log(NOT_LEADER_OR_FOLLOWER)
                && directory.log_by_number(*earlier).is_none()
                && directory.pyramids().nth(1).is_some()
                && view.deleted_log_retention().is_zero())
            .then_some(0),
        };
        let Some(valid_end) = valid_end else { return false };
        let is_outdated =
            offsets.contains(&partition.offset) && partition.offset.unsigned_abs() > valid_end;
        self.partitions.remove(&partition.index);
        drop(self.memory.split(PARTITION_BYTES));
        is_outdated
    }

    pub(super) fn note(
        &mut self,
        context: &KafkaContext,
        partition: &FetchPartition,
        fetched: &FetchedPartition,
    ) {
        let (NONE, Some(id), Some(watermarks)) = (fetched.error, fetched.id, fetched.watermarks)
        else {
            return;
        };
        let end = partition.offset.max(watermarks.high.0 as i64);
        let position = (id.log, partition.offset..=end);
        match self.partitions.entry(partition.index) {
            Entry::Occupied(mut entry) => *entry.get_mut() = position,
            // The offset 0 is valid in every log.
            Entry::Vacant(_) if end == 0 => {}
            Entry::Vacant(entry) => {
                if let Some(memory) = context.try_acquire_session_memory(PARTITION_BYTES) {
                    self.memory.merge(memory);
                    entry.insert(position);
                }
            }
        }
    }
}
