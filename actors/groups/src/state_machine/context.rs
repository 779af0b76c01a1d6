//! The context of all groups of a coordinator: the time, the settings, timers, effects, and the writes
//! that are not durable yet.

use super::GroupCoordinator;
use super::input::{CallerId, CoordinatorEffect, CoordinatorTime, GroupResponse, WriteId};
use super::member::ProtocolBytes;
use super::static_members::StaticRejoin;
use super::timers::{Timer, Timers};
use super::transactions::AfterTransactionWrite;
use crate::log_catalog::LogCatalog;
use crate::mutation::{GroupMutation, PlantedMutation};
use crate::protocol::GroupError;
use crate::record::GroupRecord;
use crate::settings::GroupSettings;
use bytes::Bytes;
use pyralog_env::Entropy;
use pyralog_model::{ApiError, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct CoordinatorContext {
    pub(super) now: CoordinatorTime,
    pub(super) settings: Arc<GroupSettings>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) timers: Timers,
    pub(super) pending_writes: BTreeMap<WriteId, PendingWrite>,
    /// The number of records in `pending_writes`.
    pub(super) pending_records: usize,
    /// The bytes of the protocol metadata of all members.
    pub(super) protocol_bytes: ProtocolBytes,
    /// The approximate memory of all groups of the type `consumer`.
    pub(super) consumer_bytes: usize,
    pub(super) catalog: Arc<LogCatalog>,
    pub(super) next_write: u64,
    pub(super) effects: Vec<CoordinatorEffect>,
    pub(super) mutation: PlantedMutation,
}

/// A write that is not completed yet.
#[derive(Debug)]
pub(super) struct PendingWrite {
    pub(super) records: Arc<[GroupRecord]>,
    pub(super) then: AfterWrite,
}

/// The action after a write is completed.
#[derive(Debug)]
pub(super) enum AfterWrite {
    Nothing,
    Transaction(AfterTransactionWrite),
    /// Send the new generation to its members.
    AnnounceGeneration {
        group: String,
    },
    /// Send the assignments to the members that wait for them.
    AnnounceAssignment {
        group: String,
        assignments: BTreeMap<String, Bytes>,
    },
    /// Answer a static member that has joined again.
    CompleteStaticRejoin {
        group: String,
        rejoin: StaticRejoin,
    },
    /// Answer the members of a group of the type `consumer`, and free the released partitions.
    CompleteConsumerChanges {
        group: String,
    },
    /// Send these results.
    Respond {
        caller: CallerId,
        results: Vec<Result<(), GroupError>>,
    },
    /// Remove a group. It has no caller if it has expired.
    RemoveGroup {
        group: String,
        caller: Option<CallerId>,
    },
}

impl CoordinatorContext {
    pub(super) fn respond(
        &mut self,
        caller: CallerId,
        response: Result<GroupResponse, GroupError>,
    ) {
        self.effects.push(CoordinatorEffect::Respond { caller, response });
    }

    pub(super) fn respond_error(&mut self, caller: CallerId, error: GroupError) {
        self.respond(caller, Err(error));
    }

    /// Writes records. `then` is done when they are durable or refused.
    pub(super) fn write(&mut self, records: Vec<GroupRecord>, then: AfterWrite) -> WriteId {
        let id = WriteId(self.next_write);
        self.next_write += 1;
        let records: Arc<[GroupRecord]> = records.into();
        self.pending_records += records.len();
        self.pending_writes.insert(id, PendingWrite { records: Arc::clone(&records), then });
        self.effects.push(CoordinatorEffect::Write { id, records });
        id
    }

    fn take_pending_write(&mut self, id: WriteId) -> Option<PendingWrite> {
        let write = self.pending_writes.remove(&id)?;
        self.pending_records -= write.records.len();
        Some(write)
    }

    /// The records of all pending writes, in order.
    pub(super) fn pending_records(&self) -> impl DoubleEndedIterator<Item = &GroupRecord> {
        self.pending_writes.values().flat_map(|write| write.records.iter())
    }

    /// The last pending write with a record of this group.
    pub(super) fn last_pending_write(&self, name: &str) -> Option<WriteId> {
        let is_of_group = |record: &GroupRecord| record.group() == Some(name);
        let mut writes = self.pending_writes.iter().rev();
        writes.find(|(_, write)| write.records.iter().any(is_of_group)).map(|(id, _)| *id)
    }

    pub(super) fn set_timer(&mut self, timer: Timer, after: Duration) {
        self.timers.set(timer, self.now.monotonic + after);
    }

    /// An entry has expired if its time, in milliseconds since 1970, is at most the result.
    pub(super) fn expiry_cutoff_ms(&self, retention: Duration) -> i64 {
        let retention_ms = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
        self.now.wall.earliest.0.saturating_sub(retention_ms)
    }

    /// True if this bug is planted.
    pub(super) fn has(&self, mutation: GroupMutation) -> bool {
        self.mutation.is(mutation)
    }
}

impl GroupCoordinator {
    pub(super) fn write_completed(&mut self, id: WriteId, stored: bool) {
        let Some(write) = self.context.take_pending_write(id) else { return };
        let PendingWrite { records, then } = write;
        if stored {
            records.iter().for_each(|record| self.stored.apply(record));
        }
        match then {
            AfterWrite::Nothing => {}
            AfterWrite::Transaction(then) => self.transaction_written(then, stored),
            AfterWrite::AnnounceGeneration { group } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.generation_written(&mut self.context, id, stored);
                }
            }
            AfterWrite::AnnounceAssignment { group, assignments } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.assignment_written(&mut self.context, id, &assignments, stored);
                }
            }
            AfterWrite::CompleteStaticRejoin { group, rejoin } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.complete_static_rejoin(&mut self.context, rejoin, stored);
                }
            }
            AfterWrite::CompleteConsumerChanges { group } => {
                self.change_consumer_group(&group, |group, context| group.written(context, stored));
            }
            AfterWrite::Respond { caller, results } => {
                if !stored && self.context.has(GroupMutation::RefusedCommitWrittenLate) {
                    self.context.write(records.to_vec(), AfterWrite::Nothing);
                }
                let response =
                    if stored { Ok(GroupResponse::Results(results)) } else { Err(not_written()) };
                self.context.respond(caller, response);
            }
            AfterWrite::RemoveGroup { group, caller } => self.remove_group(&group, caller, stored),
        }
        self.answer_waiting_fetches(id);
    }
}

/// The error after a refused write. The next one may succeed.
pub(super) fn not_written() -> GroupError {
    let message = "the log of the groups could not be written; nothing has changed, try again";
    GroupError::Unavailable(ApiError::new(ErrorCode::Unavailable, message))
}
