//! The durable state of a coordinator, and how it is rebuilt from the log. The running coordinator
//! holds the same state, and changes it only by durable records.

pub(crate) mod aborts;
mod transactions;

use crate::protocol::{ExpiredOffsets, TopicPartition};
use crate::record::{
    GroupRecord, GroupRecordError, StoredConsumer, StoredConsumerGroup, StoredGeneration,
    StoredMember, StoredOffset,
};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use thiserror::Error;
pub(crate) use transactions::StoredTransactions;

/// The approximate bytes of an entry without its strings.
const ENTRY_BYTES: usize = 48;

/// All groups and transactions of a coordinator, as far as they are durable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredState {
    groups: BTreeMap<String, StoredGroup>,
    bytes: usize,
    pub(crate) transactions: StoredTransactions,
}

/// A group, as far as it is durable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredGroup {
    /// `None` if the group only ever had offsets, or has the type `consumer`.
    pub generation: Option<StoredGeneration>,
    /// Set if the group has the type `consumer`.
    pub consumer_group: Option<StoredConsumerGroup>,
    /// The members by their ids. Without `consumer_group`, an incomplete conversion has left them.
    pub consumers: BTreeMap<String, StoredConsumer>,
    /// The committed offsets.
    pub offsets: BTreeMap<TopicPartition, StoredOffset>,
    /// The losses of unread offsets. Those of a log end with its last offset. Before its first offset, they end with the group.
    pub expired: BTreeMap<TopicPartition, ExpiredOffsets>,
}

/// The keys of all partitions of a log.
pub(crate) fn partitions_of(topic: &str) -> RangeInclusive<TopicPartition> {
    let key = |partition| TopicPartition { topic: topic.to_owned(), partition };
    key(0)..=key(u32::MAX)
}

impl StoredGroup {
    /// The partitions without a committed offset whose losses are counted.
    pub(crate) fn uncommitted(&self) -> impl Iterator<Item = &TopicPartition> {
        self.expired.keys().filter(|partition| !self.offsets.contains_key(partition))
    }

    /// All partitions whose losses are counted.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.offsets.keys().chain(self.uncommitted())
    }

    fn has_offset_in(&self, topic: &str) -> bool {
        self.offsets.range(partitions_of(topic)).next().is_some()
    }

    fn has_had_members(&self) -> bool {
        self.generation.is_some() || self.consumer_group.is_some()
    }

    /// Follows a changed offset of this partition. Returns the number of removed counts, which are all of its log.
    fn remove_outdated_counts(
        &mut self,
        partition: &TopicPartition,
        previous: Option<&StoredOffset>,
    ) -> usize {
        let (before, new) = (self.expired.len(), self.offsets.get(partition));
        let is_older =
            |it: &ExpiredOffsets| new.and_then(|new| new.log).is_some_and(|log| log.0 > it.log);
        let is_needless =
            |it: &ExpiredOffsets| previous.is_none() && it.count == 0 && it.unchecked.is_none();
        // The offset of a deleted log is removed later than the count of its successor begins.
        let is_deleted = |it: &ExpiredOffsets| {
            new.is_none() && previous.and_then(|old| old.log).is_none_or(|log| log.0 >= it.log)
        };
        if self
            .expired
            .get(partition)
            .is_some_and(|it| is_deleted(it) || is_older(it) || is_needless(it))
        {
            self.expired.remove(partition);
        }
        if new.is_none() && !self.has_offset_in(&partition.topic) {
            let has_had_members = self.has_had_members();
            let ends = |_: &_, it: &mut ExpiredOffsets| !has_had_members || is_deleted(it);
            self.expired.extract_if(partitions_of(&partition.topic), ends).for_each(drop);
        }
        before - self.expired.len()
    }

    fn records(&self, group: &str) -> impl Iterator<Item = GroupRecord> {
        let generation = self.generation.iter().map(move |generation| GroupRecord::Group {
            group: group.to_owned(),
            value: Some(generation.clone()),
        });
        let offsets = self.offsets.iter().map(move |(partition, offset)| GroupRecord::Offset {
            group: group.to_owned(),
            partition: partition.clone(),
            value: Some(offset.clone()),
        });
        let consumers = self.consumers.iter().map(move |(member, value)| GroupRecord::Consumer {
            group: group.to_owned(),
            member: member.clone(),
            value: Some(Box::new(value.clone())),
        });
        let consumer_group = self
            .consumer_group
            .map(|value| GroupRecord::ConsumerGroup { group: group.to_owned(), value });
        let expired = self.expired.iter().map(move |(partition, value)| GroupRecord::Expired {
            group: group.to_owned(),
            partition: partition.clone(),
            value: *value,
        });
        generation.chain(consumers).chain(consumer_group).chain(offsets).chain(expired)
    }

    fn record_count(&self) -> usize {
        usize::from(self.generation.is_some())
            + usize::from(self.consumer_group.is_some())
            + self.consumers.len()
            + self.offsets.len()
            + self.expired.len()
    }
}

impl StoredState {
    /// Applies a durable record.
    pub fn apply(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::Group { group, value } => {
                let entry = self.groups.entry(group.clone()).or_default();
                let previous = std::mem::replace(&mut entry.generation, value.clone());
                self.bytes -= entry.consumer_group.take().map_or(0, |_| ENTRY_BYTES);
                let consumers = std::mem::take(&mut entry.consumers);
                self.bytes -= consumers.values().map(StoredConsumer::bytes).sum::<usize>();
                if value.is_none() {
                    let unread = entry.expired.keys().filter(|it| !entry.has_offset_in(&it.topic));
                    for partition in Vec::from_iter(unread.cloned()) {
                        entry.expired.remove(&partition);
                        self.bytes -= offset_bytes(&partition, "");
                    }
                }
                self.count_bytes(
                    previous.as_ref().map(generation_bytes),
                    value.as_ref().map(generation_bytes),
                );
                self.remove_if_empty(group);
            }
            GroupRecord::Offset { group, partition, value } => {
                let entry = self.groups.entry(group.clone()).or_default();
                // A late commit for a deleted log must not replace the offset of the log that was
                // created again under its name.
                let present = entry.offsets.get(partition);
                if value.as_ref().zip(present).is_some_and(|(new, old)| new.is_of_older_log(old)) {
                    return;
                }
                let previous = match value.clone() {
                    Some(offset) => entry.offsets.insert(partition.clone(), offset),
                    None => entry.offsets.remove(partition),
                };
                let removed = entry.remove_outdated_counts(partition, previous.as_ref());
                self.bytes -= removed * offset_bytes(partition, "");
                let bytes = |offset: &StoredOffset| offset_bytes(partition, &offset.metadata);
                self.count_bytes(previous.as_ref().map(bytes), value.as_ref().map(bytes));
                self.remove_if_empty(group);
            }
            GroupRecord::Expired { group, partition, value } => {
                // The first offset of a log is pending during a transaction, which can also abort.
                if let Some(entry) = self.groups.get_mut(group)
                    && (entry.has_offset_in(&partition.topic) || entry.has_had_members())
                    && entry.expired.insert(partition.clone(), *value).is_none()
                {
                    self.bytes += offset_bytes(partition, "");
                }
            }
            GroupRecord::ConsumerGroup { group, value } => {
                let entry = self.groups.entry(group.clone()).or_default();
                let generation = entry.generation.take().as_ref().map(generation_bytes);
                let previous = entry.consumer_group.replace(*value).map(|_| ENTRY_BYTES);
                self.count_bytes(previous.or(generation), Some(ENTRY_BYTES));
            }
            GroupRecord::Consumer { group, member, value } => {
                let consumers = &mut self.groups.entry(group.clone()).or_default().consumers;
                let previous = match value.as_deref() {
                    Some(value) => consumers.insert(member.clone(), value.clone()),
                    None => consumers.remove(member),
                };
                let bytes = StoredConsumer::bytes;
                self.count_bytes(previous.as_ref().map(bytes), value.as_deref().map(bytes));
                self.remove_if_empty(group);
            }
            GroupRecord::Transaction(record) => {
                self.transactions.apply(record).iter().for_each(|committed| self.apply(committed));
            }
            GroupRecord::CheckpointBegins | GroupRecord::CheckpointEnds { .. } => {}
        }
    }

    /// A group by its name.
    pub fn group(&self, group: &str) -> Option<&StoredGroup> {
        self.groups.get(group)
    }

    /// All groups, sorted by name.
    pub fn groups(&self) -> impl Iterator<Item = (&String, &StoredGroup)> {
        self.groups.iter()
    }

    /// The records that abort the open transactions, fence all producers and give up the leased ids. A coordinator
    /// appends them first if its log was recovered or restored, because it may have forgotten decisions and epochs.
    pub fn fences(&self) -> impl Iterator<Item = GroupRecord> {
        self.transactions.fences()
    }

    /// The approximate bytes of a checkpoint.
    pub fn bytes(&self) -> usize {
        self.bytes + self.transactions.bytes
    }

    /// The records of a checkpoint. They are created one by one, because a copy of the whole state
    /// would double its memory.
    pub fn checkpoint(&self) -> impl Iterator<Item = GroupRecord> {
        let records = self.groups.values().map(StoredGroup::record_count).sum::<usize>() as u64;
        let records = records + self.transactions.record_count() as u64;
        let groups = self.groups.iter().flat_map(|(name, group)| group.records(name));
        let end = GroupRecord::CheckpointEnds { records };
        std::iter::once(GroupRecord::CheckpointBegins)
            .chain(groups)
            .chain(self.transactions.records())
            .chain(std::iter::once(end))
    }

    fn count_bytes(&mut self, previous: Option<usize>, new: Option<usize>) {
        self.bytes = self.bytes + new.unwrap_or(0) - previous.unwrap_or(0);
    }

    fn remove_if_empty(&mut self, name: &str) {
        if self.groups.get(name).is_some_and(|group| group.record_count() == 0) {
            self.groups.remove(name);
        }
    }
}

fn generation_bytes(generation: &StoredGeneration) -> usize {
    let member = |member: &StoredMember| {
        let protocols: usize =
            member.protocols.iter().map(|(name, metadata)| name.len() + metadata.0.len()).sum();
        let names = member.member.len() + member.client_id.len() + member.client_host.len();
        ENTRY_BYTES + names + protocols + member.assignment.0.len()
    };
    ENTRY_BYTES + generation.members.iter().map(member).sum::<usize>()
}

/// The approximate bytes of an offset.
pub(crate) fn offset_bytes(partition: &TopicPartition, metadata: &str) -> usize {
    ENTRY_BYTES + partition.topic.len() + metadata.len()
}

/// Why a log cannot be replayed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReplayError {
    /// A record cannot be decoded.
    #[error("record {offset} of the log cannot be decoded: {error}")]
    Record {
        /// The offset of the record.
        offset: u64,
        /// The cause.
        error: GroupRecordError,
    },
    /// The log was truncated, but does not start with a complete checkpoint.
    #[error("the log starts at {start} without a checkpoint")]
    NoCheckpoint {
        /// The first offset of the log.
        start: u64,
    },
}

/// Rebuilds the state from the log.
#[derive(Debug)]
pub struct LogReplay {
    state: StoredState,
    start: u64,
    next_offset: u64,
    /// While the replay is inside the checkpoint at the start of a truncated log: the number of
    /// its records so far.
    checkpoint_records: Option<u64>,
    bytes: u64,
    #[cfg(any(test, debug_assertions))]
    mutation: Option<crate::GroupMutation>,
    #[cfg(any(test, debug_assertions))]
    previous_state: StoredState,
}

/// The result of a replay.
#[derive(Debug, Clone, Default)]
pub struct ReplayedLog {
    /// The state.
    pub state: StoredState,
    /// The bytes of all records.
    pub bytes: u64,
}

impl LogReplay {
    /// Starts the replay of a log whose first offset is `start`.
    pub fn new(start: u64) -> LogReplay {
        LogReplay {
            state: StoredState::default(),
            start,
            next_offset: start,
            checkpoint_records: (start > 0).then_some(0),
            bytes: 0,
            #[cfg(any(test, debug_assertions))]
            mutation: None,
            #[cfg(any(test, debug_assertions))]
            previous_state: StoredState::default(),
        }
    }

    /// Plants a bug.
    #[cfg(any(test, debug_assertions))]
    pub fn with_mutation(mut self, mutation: Option<crate::GroupMutation>) -> LogReplay {
        self.mutation = mutation;
        self
    }

    /// The offset of the next record.
    pub fn next_offset(&self) -> u64 {
        self.next_offset
    }

    /// Applies the record at the next offset.
    ///
    /// # Errors
    /// The record cannot be decoded, or a truncated log does not start with a checkpoint.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        let offset = self.next_offset;
        let record = GroupRecord::decode(key, value);
        let record = record.map_err(|error| ReplayError::Record { offset, error })?;
        self.check_checkpoint(&record)?;
        #[cfg(any(test, debug_assertions))]
        if self.mutation == Some(crate::GroupMutation::LastRecordLost) {
            self.previous_state = self.state.clone();
        }
        self.state.apply(&record);
        self.next_offset += 1;
        self.bytes += (key.len() + value.map_or(0, <[u8]>::len)) as u64;
        Ok(())
    }

    /// Ends the replay.
    ///
    /// # Errors
    /// The checkpoint at the start of a truncated log is incomplete.
    pub fn finish(self) -> Result<ReplayedLog, ReplayError> {
        if self.checkpoint_records.is_some() {
            return Err(ReplayError::NoCheckpoint { start: self.start });
        }
        #[cfg(any(test, debug_assertions))]
        if self.mutation == Some(crate::GroupMutation::LastRecordLost) {
            return Ok(ReplayedLog { state: self.previous_state, bytes: self.bytes });
        }
        Ok(ReplayedLog { state: self.state, bytes: self.bytes })
    }

    /// A truncated log must start with a complete checkpoint.
    fn check_checkpoint(&mut self, record: &GroupRecord) -> Result<(), ReplayError> {
        let Some(count) = self.checkpoint_records else { return Ok(()) };
        self.checkpoint_records = match record {
            GroupRecord::CheckpointBegins if count == 0 => Some(1),
            GroupRecord::CheckpointEnds { records } if count > 0 && *records == count - 1 => None,
            GroupRecord::Transaction(_) if count > 0 => Some(count + 1),
            _ if count > 0 && record.group().is_some() => Some(count + 1),
            _ => return Err(ReplayError::NoCheckpoint { start: self.start }),
        };
        Ok(())
    }
}
