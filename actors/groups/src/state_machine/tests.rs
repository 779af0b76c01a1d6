//! Tests of the state machine: one file for each part of the protocol.

mod admin;
mod assignment;
mod consumer;
mod durability;
mod leaving;
mod membership;
mod offsets;
mod random_histories;
mod static_members;
mod timers;
mod transactions;

use super::*;
use crate::coordinator_slot::overloaded;
use crate::protocol::*;
use crate::record::GroupRecord;
use crate::settings::{GroupLimits, GroupSettings};
use bytes::Bytes;
use pyralog_env::WallMillis;
use pyralog_env::sim::SimEntropy;
use pyralog_model::LogNumber;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The number of all logs.
pub(super) const LOG: LogNumber = LogNumber(1);
/// The number after a log was deleted and created again.
pub(super) const RECREATED_LOG: LogNumber = LogNumber(2);
pub(super) const SESSION: Duration = Duration::from_secs(10);
pub(super) const REBALANCE: Duration = Duration::from_secs(60);

/// A coordinator with a simulated clock and log. The test decides when writes complete.
pub(super) struct Fixture {
    pub(super) coordinator: GroupCoordinator,
    pub(super) now: CoordinatorTime,
    pub(super) settings: Arc<GroupSettings>,
    pub(super) writes: VecDeque<(WriteId, Arc<[GroupRecord]>)>,
    /// The markers and leases that the coordinator has asked for.
    pub(super) tasks: Vec<CoordinatorEffect>,
    /// The durable records.
    pub(super) log: Vec<GroupRecord>,
    responses: BTreeMap<CallerId, Result<GroupResponse, GroupError>>,
    next_caller: u64,
    /// Every write completes at once.
    pub(super) completes_writes: bool,
}

pub(super) fn settings() -> GroupSettings {
    GroupSettings { initial_rebalance_delay: Duration::ZERO, ..GroupSettings::default() }
}

impl Fixture {
    pub(super) fn new() -> Fixture {
        Fixture::with(settings())
    }

    pub(super) fn with(settings: GroupSettings) -> Fixture {
        let (settings, now) = (Arc::new(settings), moment(0));
        let entropy = Arc::new(SimEntropy::new(7));
        let coordinator =
            GroupCoordinator::new(Arc::clone(&settings), entropy, StoredState::default(), now);
        Fixture {
            coordinator,
            now,
            settings,
            writes: VecDeque::new(),
            log: Vec::new(),
            tasks: Vec::new(),
            responses: BTreeMap::new(),
            next_caller: 0,
            completes_writes: true,
        }
    }

    pub(super) fn with_limits(limits: GroupLimits) -> Fixture {
        Fixture::with(GroupSettings { limits, ..settings() })
    }

    pub(super) fn step(&mut self, input: CoordinatorInput) {
        let mut effects = Vec::new();
        self.coordinator.step(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                CoordinatorEffect::Write { id, records } => self.writes.push_back((id, records)),
                CoordinatorEffect::Respond { caller, response } => {
                    let previous = self.responses.insert(caller, response);
                    assert_eq!(previous, None, "{caller:?} got two responses");
                }
                CoordinatorEffect::ReportTimeout(_) => {}
                task => self.tasks.push(task),
            }
        }
        if self.completes_writes {
            self.complete_writes(true);
        }
    }

    /// Completes all pending writes, as durable or as refused.
    pub(super) fn complete_writes(&mut self, stored: bool) {
        while let Some((write, records)) = self.writes.pop_front() {
            if stored {
                self.log.extend(records.iter().cloned());
            }
            self.step(CoordinatorInput::Written { writes: vec![write], stored });
        }
    }

    pub(super) fn call(&mut self, request: GroupRequest) -> CallerId {
        let caller = CallerId(self.next_caller);
        self.next_caller += 1;
        self.step(CoordinatorInput::Request { caller, request });
        caller
    }

    /// The response to a call, if there is one.
    pub(super) fn take_response(
        &mut self,
        caller: CallerId,
    ) -> Option<Result<GroupResponse, GroupError>> {
        self.responses.remove(&caller)
    }

    /// Calls, and expects a response without further input.
    pub(super) fn respond_now(
        &mut self,
        request: GroupRequest,
    ) -> Result<GroupResponse, GroupError> {
        let caller = self.call(request);
        self.take_response(caller).expect("a response at once")
    }

    pub(super) fn joined(&mut self, caller: CallerId) -> JoinGroupResult {
        match self.take_response(caller) {
            Some(Ok(GroupResponse::Joined(joined))) => joined,
            other => panic!("not joined: {other:?}"),
        }
    }

    pub(super) fn is_waiting(&self, caller: CallerId) -> bool {
        !self.responses.contains_key(&caller)
    }

    /// Advances the clock, with all ticks that are due.
    pub(super) fn advance(&mut self, duration: Duration) {
        let end = self.now.monotonic + duration;
        while let Some(next) = self.coordinator.next_deadline().filter(|next| *next <= end) {
            self.set_time(next.max(self.now.monotonic));
            self.step(CoordinatorInput::Tick);
        }
        self.set_time(end);
    }

    fn set_time(&mut self, monotonic: MonotonicTime) {
        let passed = monotonic.since(self.now.monotonic).as_millis() as i64;
        let wall = WallMillis(self.now.wall.latest.0 + passed).into();
        self.now = CoordinatorTime { monotonic, wall };
    }

    pub(super) fn state(&mut self, group: &str) -> GroupState {
        self.description(group).summary.state
    }

    pub(super) fn description(&mut self, group: &str) -> GroupDescription {
        match self.respond_now(GroupRequest::Describe(group.to_owned())) {
            Ok(GroupResponse::Described(description)) => description,
            other => panic!("{other:?}"),
        }
    }

    /// A stable group with one member and the assignment `"all"`.
    pub(super) fn one_stable_member(&mut self) -> JoinGroupResult {
        let caller = self.call(GroupRequest::Join(join("")));
        let joined = self.joined(caller);
        let assignments = [(joined.member.as_str(), "all")];
        assert_eq!(self.sync(&joined, &assignments), Ok("all".to_owned()));
        joined
    }

    /// A stable group with two members. The first is the leader.
    pub(super) fn two_stable_members(&mut self) -> (JoinGroupResult, JoinGroupResult) {
        let one = self.one_stable_member();
        let two = self.call(GroupRequest::Join(join("")));
        let one = self.call(GroupRequest::Join(join(&one.member)));
        let (one, two) = (self.joined(one), self.joined(two));
        let waiting = self.call(sync(&two, &[]));
        let assignments = [(one.member.as_str(), "a"), (two.member.as_str(), "b")];
        assert_eq!(self.sync(&one, &assignments), Ok("a".to_owned()));
        assert_eq!(self.synced(waiting), Ok("b".to_owned()));
        (one, two)
    }

    pub(super) fn sync(
        &mut self,
        joined: &JoinGroupResult,
        assignments: &[(&str, &str)],
    ) -> Result<String, GroupError> {
        let caller = self.call(sync(joined, assignments));
        self.synced(caller)
    }

    pub(super) fn synced(&mut self, caller: CallerId) -> Result<String, GroupError> {
        match self.take_response(caller).expect("a response") {
            Ok(GroupResponse::Synced(synced)) => {
                Ok(String::from_utf8(synced.assignment.to_vec()).unwrap())
            }
            Err(error) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn heartbeat(&mut self, joined: &JoinGroupResult) -> Result<(), GroupError> {
        self.respond_now(GroupRequest::Heartbeat(GroupHeartbeat {
            group: "g".into(),
            generation: joined.generation,
            member: joined.member.clone(),
            instance: None,
        }))
        .map(|_| ())
    }

    /// The committed offset of `log/0`.
    pub(super) fn committed(&mut self) -> Option<i64> {
        let caller = self.fetch();
        self.fetched(caller)
    }

    pub(super) fn fetch(&mut self) -> CallerId {
        let partitions = Some(vec![partition("log", 0)]);
        self.call(GroupRequest::Fetch(FetchOffsets { group: "g".into(), partitions }))
    }

    pub(super) fn fetched(&mut self, caller: CallerId) -> Option<i64> {
        match self.take_response(caller) {
            Some(Ok(GroupResponse::Fetched(found))) => {
                found[0].stored.as_ref().map(|offset| offset.offset)
            }
            other => panic!("not fetched: {other:?}"),
        }
    }

    /// Replaces the coordinator by one that is loaded from the durable records.
    pub(super) fn restart(&mut self) {
        let mut stored = StoredState::default();
        self.log.iter().for_each(|record| stored.apply(record));
        let (settings, entropy) = (Arc::clone(&self.settings), Arc::new(SimEntropy::new(8)));
        self.coordinator = GroupCoordinator::new(settings, entropy, stored, self.now);
        self.writes.clear();
    }
}

pub(super) fn moment(seconds: u64) -> CoordinatorTime {
    let wall = WallMillis(1_700_000_000_000 + seconds as i64 * 1_000);
    CoordinatorTime {
        monotonic: MonotonicTime(0) + Duration::from_secs(seconds),
        wall: wall.into(),
    }
}

/// A JoinGroup for group `g`, of a version whose new members need no id.
pub(super) fn join(member: &str) -> JoinGroup {
    JoinGroup {
        group: "g".into(),
        member: member.into(),
        instance: None,
        client_id: "client".into(),
        client_host: "127.0.0.1".into(),
        session_timeout: SESSION,
        rebalance_timeout: REBALANCE,
        protocol_type: "consumer".into(),
        protocols: protocols(&["range"]),
        requires_known_member: false,
        supports_skipping_assignment: false,
    }
}

pub(super) fn protocols(names: &[&str]) -> Vec<(String, Bytes)> {
    names.iter().map(|name| ((*name).to_owned(), Bytes::from_static(b"metadata"))).collect()
}

pub(super) fn sync(joined: &JoinGroupResult, assignments: &[(&str, &str)]) -> GroupRequest {
    let assignment = |(member, assigned): &(&str, &str)| {
        ((*member).to_owned(), Bytes::copy_from_slice(assigned.as_bytes()))
    };
    GroupRequest::Sync(SyncGroup {
        group: "g".into(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: None,
        protocol_type: None,
        protocol: None,
        assignments: assignments.iter().map(assignment).collect(),
    })
}

pub(super) fn partition(topic: &str, partition: u32) -> TopicPartition {
    TopicPartition { topic: topic.into(), partition }
}

pub(super) fn commit(joined: &JoinGroupResult, offset: i64) -> CommitOffsets {
    CommitOffsets {
        generation: joined.generation,
        member: joined.member.clone(),
        ..commit_without_member(offset)
    }
}

/// A commit for `log/0` by a consumer that assigns its partitions itself.
pub(super) fn commit_without_member(offset: i64) -> CommitOffsets {
    let committed = CommittedOffset { offset, leader_epoch: 3, metadata: "note".into() };
    CommitOffsets {
        group: "g".into(),
        generation: -1,
        member: String::new(),
        instance: None,
        offsets: vec![OffsetToCommit { partition: partition("log", 0), log: LOG, committed }],
    }
}
