//! The coordinator of consumer groups as a state machine without I/O.
//!
//! ```text
//!           join            all joined, or timeout            the leader sent assignments
//!  Empty ─────────▶ PreparingRebalance ─────────▶ CompletingRebalance ─────────────▶ Stable
//!    ▲                │  ▲                          │ join, leave, expired session   │
//!    │ nobody joined  │  └──────────────────────────┴────────────────────────────────┘
//!    └────────────────┘
//! ```
//!
//! These are the states of a classic group. `consumer` describes the other type of group.
//!
//! [`GroupCoordinator::step`] takes an input and returns effects: responses to callers, and records
//! to write. A generation, an assignment or an offset is not in any response before its record is
//! durable. So a restarted coordinator knows everything that clients were told.
//!
//! There are two kinds of state. `stored` equals the state of the log; offsets are read only from
//! there. Each [`Group`] has the transient state: waiting callers, sessions, and the progress of a
//! rebalance. A refused write does not change `stored`.

mod admin;
mod assignment;
mod consumer;
mod context;
mod copied_offsets;
mod expiry;
mod group;
mod input;
mod loading;
mod member;
mod membership;
mod offsets;
mod rebalance;
mod reserved_names;
mod static_members;
#[cfg(test)]
mod tests;
mod timers;
mod transactions;

use crate::protocol::FetchOffsets;
use crate::stored_state::StoredState;
pub(crate) use admin::dead_group;
use context::CoordinatorContext;
pub(crate) use expiry::LOSS_WARNING_TIME;
use group::Group;
pub use input::{
    CallerId, CoordinatorEffect, CoordinatorInput, CoordinatorTime, GroupRequest, GroupResponse,
    LogIdentity, LogSizes, OffsetLookup, WriteId,
};
use pyralog_env::MonotonicTime;
use std::collections::{BTreeMap, VecDeque};
use transactions::TransactionCoordinator;

/// The coordinator of some groups and transactional ids.
#[derive(Debug)]
pub struct GroupCoordinator {
    groups: BTreeMap<String, Group>,
    transactions: TransactionCoordinator,
    stored: StoredState,
    /// Fetches that wait for earlier commits of their group, each with the last of these.
    waiting_fetches: VecDeque<(WriteId, CallerId, FetchOffsets)>,
    context: CoordinatorContext,
    timers_fired: u64,
    /// By the name of a log.
    counts_paused_until: BTreeMap<String, MonotonicTime>,
}

impl GroupCoordinator {
    /// Processes an input. Adds the resulting effects to `effects`.
    pub fn step(
        &mut self,
        now: CoordinatorTime,
        input: CoordinatorInput,
        effects: &mut Vec<CoordinatorEffect>,
    ) {
        self.context.now = now;
        std::mem::swap(effects, &mut self.context.effects);
        match input {
            CoordinatorInput::Request { caller, request } => self.handle_request(caller, request),
            CoordinatorInput::Tick => self.tick(),
            CoordinatorInput::Written { writes, stored } => {
                writes.into_iter().for_each(|write| self.write_completed(write, stored));
            }
            CoordinatorInput::Catalog(catalog) => self.set_catalog(catalog),
            CoordinatorInput::LogsDeleted(logs) => self.delete_offsets_of_logs(&logs),
            CoordinatorInput::LogStarts(starts) => self.note_losses(&starts),
            CoordinatorInput::EmptyRuns(runs) => self.note_empty_runs(&runs),
            CoordinatorInput::MarkersWritten { name, transaction } => {
                self.markers_written(&name, transaction)
            }
            CoordinatorInput::IdsLeased(blocks) => self.ids_leased(blocks),
        }
        std::mem::swap(effects, &mut self.context.effects);
    }

    /// The time at which the next `Tick` is due.
    pub fn next_deadline(&self) -> Option<MonotonicTime> {
        self.context.timers.next()
    }

    /// The number of timers that are set. A tick fires at most as many as were set before it.
    pub fn timers(&self) -> usize {
        self.context.timers.len()
    }

    /// The number of timers that have fired since the start.
    pub fn timers_fired(&self) -> u64 {
        self.timers_fired
    }

    /// The durable state.
    pub fn stored(&self) -> &StoredState {
        &self.stored
    }

    /// The number of groups.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// The number of members of all groups.
    pub fn members(&self) -> usize {
        self.groups.values().map(Group::member_count).sum()
    }

    fn handle_request(&mut self, caller: CallerId, request: GroupRequest) {
        if let Some(response) = self.response_if_reserved(&request) {
            return self.context.respond(caller, response);
        }
        match request {
            GroupRequest::ReserveName(name) => self.reserve_name(caller, &name),
            GroupRequest::ReleaseName(name) => self.release_name(caller, &name),
            GroupRequest::CountExpired { group, starts, silent, logs } => {
                self.store_losses(&group, &starts, |_, _| true);
                self.note_unchecked(&group, &silent);
                let uncounted = self.uncounted_partitions(&group, &logs);
                self.context.respond(caller, Ok(GroupResponse::Partitions(uncounted)));
            }
            GroupRequest::BeginCounts { group, starts, silent } => {
                self.begin_counts(&group, &starts, silent);
                self.context.respond(caller, Ok(GroupResponse::Done));
            }
            GroupRequest::ListPartitions => {
                self.context.respond(caller, Ok(GroupResponse::Partitions(self.partitions())));
            }
            GroupRequest::ListLosses(starts) => self.list_losses(caller, &starts),
            GroupRequest::Join(join) => self.join(caller, join),
            GroupRequest::Sync(sync) => self.sync(caller, sync),
            GroupRequest::Heartbeat(heartbeat) => {
                let result = self.heartbeat(&heartbeat);
                self.context.respond(caller, result.map(|()| GroupResponse::Done));
            }
            GroupRequest::ConsumerHeartbeat(heartbeat) => {
                if let Err(error) = self.consumer_heartbeat(caller, *heartbeat) {
                    self.context.respond_error(caller, error);
                }
            }
            GroupRequest::DescribeConsumers(group) => self.describe_consumers(caller, &group),
            GroupRequest::CheckFetchingMember(member) => self.check_fetch(caller, &member),
            GroupRequest::Leave(leave) => self.leave(caller, leave),
            GroupRequest::Commit(commit) => self.commit(caller, commit),
            GroupRequest::CopyOffsets(commit) => self.copy_offsets(caller, commit),
            GroupRequest::CommitInTransaction { commit, producer, transaction } => {
                self.commit_in_transaction(caller, commit, producer, transaction);
            }
            GroupRequest::Transaction(request) => self.handle_transaction_request(caller, request),
            GroupRequest::Fetch(fetch) => self.fetch(caller, fetch),
            GroupRequest::List(states) => self.list(caller, &states),
            GroupRequest::Describe(group) => self.describe(caller, group),
            GroupRequest::Delete(group) => self.delete(caller, &group),
            GroupRequest::DeleteOffsets(group, partitions) => {
                self.delete_offsets(caller, &group, partitions);
            }
        }
    }
}
