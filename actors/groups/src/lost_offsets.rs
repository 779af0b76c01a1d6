//! Finds and lowers the committed offsets that follow lost records. Their groups would otherwise skip new records.

use crate::protocol::{LoweredOffset, RecoveredEnd, TopicPartition};
use crate::record::{GroupRecord, PendingChange, StoredOffset, TransactionRecord};
use crate::stored_state::StoredState;
use pyralog_directory::Directory;
use pyralog_model::{Offset, PartitionId};
use std::collections::BTreeMap;

/// The offset that a group has for a partition.
pub(crate) type GroupOffset<'a> = ((&'a String, &'a TopicPartition), &'a StoredOffset);

/// The ends of earlier recoveries, each with the time up to which commits can follow its lost records.
#[derive(Debug, Default)]
pub struct EarlierLosses(pub(crate) BTreeMap<TopicPartition, Vec<(RecoveredEnd, i64)>>);

/// The records that lower some offsets, and these offsets.
pub(crate) struct Lowering {
    pub(crate) records: Vec<GroupRecord>,
    pub(crate) lowered: Vec<LoweredOffset>,
}

impl RecoveredEnd {
    /// An end that aborts no transaction of its own log.
    pub(crate) fn new(directory: &Directory, id: PartitionId, end: Offset) -> RecoveredEnd {
        let is_deleted = |(log, _): &(_, _)| directory.log_by_number(*log).is_none();
        let earlier_logs = directory.earlier_logs(id).filter(is_deleted).collect();
        RecoveredEnd { log: id.log, end, lost_before_ms: None, earlier_logs }
    }

    /// The new value of an offset that lies after this end.
    pub(crate) fn lower(&self, stored: &StoredOffset) -> Option<i64> {
        let is_inherited = stored.log.and_then(|it| self.earlier_logs.get(&it)) > Some(&self.end);
        let end = i64::try_from(self.end.0).ok()?;
        (end < stored.offset && (stored.is_of(Some(self.log)) || is_inherited)).then_some(end)
    }
}

impl EarlierLosses {
    pub(crate) fn of(directory: &Directory) -> EarlierLosses {
        let mut losses = EarlierLosses::default();
        for (lost, last_ms) in directory.lost_commits() {
            let partition =
                TopicPartition { topic: lost.log_name.to_string(), partition: lost.id.partition.0 };
            let end = RecoveredEnd::new(directory, lost.id, lost.end);
            losses.0.entry(partition).or_default().push((end, *last_ms));
        }
        losses
    }

    /// Lowers the offsets that have returned, because the log of the coordinator has gone back.
    pub(crate) fn lower_again(&self, state: &StoredState) -> Lowering {
        Lowering::new(state, committed_offsets(state), |partition, it| self.lower(partition, it))
    }

    /// The new value of an offset that follows lost records.
    pub(crate) fn lower(&self, partition: &TopicPartition, stored: &StoredOffset) -> Option<i64> {
        let later = self.0.get(partition)?.iter().filter(|(_, last_ms)| stored.at_ms <= *last_ms);
        later.filter_map(|(end, _)| end.lower(stored)).min()
    }
}

impl Lowering {
    /// Lowers these committed offsets, and those of the open transactions in `state`.
    pub(crate) fn new<'a>(
        state: &StoredState,
        committed: impl IntoIterator<Item = GroupOffset<'a>>,
        new_offset: impl Fn(&TopicPartition, &StoredOffset) -> Option<i64>,
    ) -> Lowering {
        let (mut records, mut lowered) = (Vec::new(), Vec::new());
        let mut lower = |group: &str, partition: &TopicPartition, stored: &StoredOffset| {
            let offset = new_offset(partition, stored)?;
            let (group, partition) = (group.to_owned(), partition.clone());
            lowered.push(LoweredOffset {
                group,
                partition,
                from: stored.offset,
                at_ms: stored.at_ms,
            });
            Some(stored.clone().lowered_to(offset))
        };
        for ((group, partition), stored) in committed {
            if let Some(value) = lower(group, partition, stored) {
                let (group, partition) = (group.clone(), partition.clone());
                records.push(GroupRecord::Offset { group, partition, value: Some(value) });
            }
        }
        for ((group, producer), pending) in &state.transactions.pending {
            let Some((transaction, offsets)) = &pending.open else { continue };
            let changed = offsets.iter().filter_map(|(partition, stored)| {
                Some((partition.clone(), lower(group, partition, stored)?))
            });
            let changed: BTreeMap<_, _> = changed.collect();
            if !changed.is_empty() {
                let change = PendingChange::Add(*transaction, changed);
                let record = TransactionRecord::Pending(group.clone(), *producer, change);
                records.push(GroupRecord::Transaction(record));
            }
        }
        Lowering { records, lowered }
    }
}

pub(crate) fn committed_offsets(state: &StoredState) -> impl Iterator<Item = GroupOffset<'_>> {
    state.groups().flat_map(|(name, group)| {
        group.offsets.iter().map(move |(partition, offset)| ((name, partition), offset))
    })
}

pub(crate) fn report_lowered(lowered: &[LoweredOffset]) {
    for LoweredOffset { group, partition, from, .. } in lowered {
        tracing::warn!(
            group,
            log = partition.topic,
            partition = partition.partition,
            from,
            "a group has read records that are lost, and continues with the first new record"
        );
    }
}
