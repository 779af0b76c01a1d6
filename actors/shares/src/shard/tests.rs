//! The state of a shard through failovers, and the bytes of its records.

use super::members::{MEMBERS_MAX, ShareHeartbeat, ShareHeartbeatResult};
use super::orders::{GroupOrder, GroupReport, QueueOrder, ShardOrder, ShardReply};
use super::records::{StateRecord, WritePosition};
use super::replay::ShardReplay;
use super::state::ShardState;
use crate::admin::SettingChanges;
use crate::queue::QueueTime;
use crate::queue::stored::{DeathCause, Parked, QueueState, UnfinishedRun};
use pyralog_access::Caller;
use pyralog_env::WallMillis;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, LogNumber};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn time(ms: i64) -> QueueTime {
    QueueTime { monotonic_ms: ms, wall: WallMillis(1_800_000_000_000 + ms).into() }
}

/// A shard with the group `g`, which reads the log `jobs`.
#[derive(Default)]
pub(crate) struct TestShard {
    pub(crate) state: ShardState,
    pub(crate) log: Vec<StateRecord>,
    now_ms: i64,
    partitions: u32,
}

impl TestShard {
    pub(crate) fn new() -> TestShard {
        let mut shard = TestShard { partitions: 4, ..TestShard::default() };
        shard.ask(GroupOrder::Create(None)).unwrap();
        shard.ask(GroupOrder::Subscribe { log: "jobs".into(), starts: Vec::new() }).unwrap();
        shard
    }

    fn ask(&mut self, order: GroupOrder) -> Result<ShardReply, ApiError> {
        let order = ShardOrder::Group("g".into(), order);
        let reply =
            self.state.handle(time(self.now_ms), order, &|_| Some(([0; 16], self.partitions)));
        self.log.append(&mut self.state.unsaved);
        reply
    }

    pub(crate) fn queue(&mut self, order: QueueOrder) -> Result<ShardReply, ApiError> {
        self.ask(GroupOrder::Queue { log: "jobs".into(), partition: 0, order })
    }

    /// The next leader finds the first records, after a compaction that orders them by their keys.
    pub(crate) fn fail_over(&mut self, kept: usize) {
        let last = BTreeMap::from_iter(self.log.drain(..).take(kept).map(|it| (it.key, it.value)));
        self.log.extend(
            last.into_iter()
                .filter(|(_, value)| value.is_some())
                .map(|(key, value)| StateRecord { key, value }),
        );
        let mut replay = ShardReplay::default();
        self.log.iter().rev().for_each(|it| replay.apply(&it.key, it.value.as_deref()).unwrap());
        self.state = replay.finish(time(self.now_ms)).unwrap();
        self.log.append(&mut self.state.unsaved);
    }

    fn write(&mut self, writer: u64, sequence: u64, parked: u64) -> Result<(), ErrorCode> {
        let unfinished = vec![UnfinishedRun {
            start: 1,
            length: 2,
            attempts: 3,
            death: Some(DeathCause::AttemptsUsed),
        }];
        let state = QueueState {
            log: LogNumber(9),
            epoch: LeaderEpoch(2),
            next: parked + 1,
            unfinished,
            ..Default::default()
        };
        let (position, changes) =
            (WritePosition { writer, sequence }, vec![(parked, Some(Parked::delayed(1 << 42, 1)))]);
        self.queue(QueueOrder::Write { position, changes, state: Some(state) })
            .map(drop)
            .map_err(|it| it.code)
    }

    fn report(&mut self) -> GroupReport {
        let Ok(ShardReply::Groups(mut reports)) =
            self.ask(GroupOrder::Describe { with_queues: true })
        else {
            panic!()
        };
        reports.remove(0)
    }

    fn heartbeat(&mut self, member: usize, epoch: i32, names_logs: bool) -> ShareHeartbeatResult {
        let logs = names_logs.then(|| BTreeSet::from(["jobs".to_owned()]));
        let heartbeat =
            ShareHeartbeat { member: member.to_string(), epoch, logs, ..Default::default() };
        let Ok(ShardReply::Heartbeat { result, .. }) = self.ask(GroupOrder::Heartbeat(heartbeat))
        else {
            panic!()
        };
        result
    }

    fn partitions_of(&mut self, member: usize) -> Vec<u32> {
        let ShareHeartbeatResult::Member { assignment: Some(mut all), .. } =
            self.heartbeat(member, 0, true)
        else {
            panic!()
        };
        all.remove(0).partitions
    }
}

#[test]
fn only_the_last_loader_can_write_and_it_can_leave_no_write_out() {
    let mut shard = TestShard::new();
    shard.queue(QueueOrder::Load { writer: 1 }).unwrap();
    assert_eq!([shard.write(1, 1, 10), shard.write(1, 1, 10)], [Ok(()), Ok(())]);
    shard.queue(QueueOrder::Load { writer: 2 }).unwrap();
    assert_eq!(shard.write(1, 2, 11), Err(ErrorCode::Fenced));
    let before = shard.log.len();
    assert_eq!(shard.write(2, 2, 12), Ok(()));
    // The log of the shard goes back.
    shard.fail_over(before);
    assert_eq!(shard.write(2, 3, 13), Err(ErrorCode::Fenced));
    assert_eq!(shard.report().queues[0].delayed, 1);
    shard
        .ask(GroupOrder::Reset { log: "jobs".into(), starts: vec![(0, QueueState::default())] })
        .unwrap();
    assert_eq!(shard.write(2, 2, 12), Err(ErrorCode::Fenced));
    assert_eq!(shard.report().queues[0].delayed, 0);
}

#[test]
fn an_interrupted_deletion_leaves_no_record_and_nothing_for_the_next_group() {
    for kept in 1..=3 {
        let mut shard = TestShard::new();
        shard.queue(QueueOrder::Load { writer: 1 }).unwrap();
        shard.write(1, 1, 10).unwrap();
        let before = shard.log.len();
        shard.ask(GroupOrder::Delete { keeps_settings: false }).unwrap();
        shard.fail_over(before + kept);
        shard.state.sweep();
        shard.log.append(&mut shard.state.unsaved);
        shard.fail_over(usize::MAX);
        assert_eq!(shard.log, []);
    }
}

#[test]
fn each_partition_has_a_member_and_each_member_a_partition() {
    for (members, partitions) in [(1, 5), (3, 7), (4, 4), (9, 2), (32, 1)] {
        let mut shard = TestShard { partitions, ..TestShard::new() };
        (0..members).for_each(|member| drop(shard.partitions_of(member)));
        let assigned = Vec::from_iter((0..members).map(|member| shard.partitions_of(member)));
        assert!(assigned.iter().all(|it| !it.is_empty()), "{assigned:?}");
        assert_eq!(BTreeSet::from_iter(assigned.concat()), BTreeSet::from_iter(0..partitions));
        assert_eq!(assigned.concat().len(), members.max(partitions as usize));
        // The others are silent, and their sessions have not ended.
        shard.now_ms += 7_001;
        assert_eq!(
            (shard.partitions_of(0).len(), shard.report().members.len()),
            (partitions as usize, members)
        );
    }
}

#[test]
fn a_new_leader_waits_for_the_members_before_it_resets_a_group() {
    let mut shard = TestShard::new();
    let reset = |shard: &mut TestShard| {
        shard
            .ask(GroupOrder::Reset { log: "jobs".into(), starts: Vec::new() })
            .map_err(|it| it.code)
    };
    (0..MEMBERS_MAX).for_each(|member| drop(shard.heartbeat(member, 0, true)));
    assert_eq!(shard.heartbeat(MEMBERS_MAX, 0, true), ShareHeartbeatResult::Full);
    shard.fail_over(usize::MAX);
    assert_eq!(reset(&mut shard), Err(ErrorCode::GroupNotEmpty));
    assert_eq!(shard.heartbeat(1, 5, false), ShareHeartbeatResult::UnknownMember);
    assert!(matches!(shard.heartbeat(1, 5, true), ShareHeartbeatResult::Member { epoch: 6, .. }));
    shard.state.tick(time(45_000));
    assert_eq!(reset(&mut shard), Err(ErrorCode::GroupNotEmpty));
    shard.state.tick(time(45_001));
    assert_eq!(reset(&mut shard), Ok(ShardReply::Done));
}

#[test]
fn the_queues_of_a_deleted_log_go_after_the_delay_and_its_name_at_the_limit() {
    let mut shard = TestShard::new();
    shard.queue(QueueOrder::Load { writer: 1 }).unwrap();
    shard.write(1, 1, 10).unwrap();
    for (now_ms, is_deleted, queues) in
        [(0, true, 1), (9, false, 1), (10, true, 1), (19, true, 1), (20, true, 0)]
    {
        shard.state.forget_deleted(time(now_ms), 10, |_, _, _| is_deleted);
        assert_eq!(shard.report().queues.len(), queues, "{now_ms}");
    }
    shard.state.sweep();
    assert_eq!(
        (shard.report().logs, shard.state.bytes()),
        (vec!["jobs".to_owned()], Default::default())
    );
    for number in 0..ShareHeartbeat::LOGS_MAX {
        let order = ShardOrder::Group(
            "g".into(),
            GroupOrder::Subscribe { log: number.to_string(), starts: Vec::new() },
        );
        shard
            .state
            .handle(time(20), order, &|log| (log != "jobs").then_some(([0; 16], 1)))
            .unwrap();
    }
    assert!(!shard.report().logs.contains(&"jobs".to_owned()));
}

/// Each line has a key and a value in hexadecimal.
#[test]
fn the_records_of_version_1_are_read_and_written() {
    let mut shard = TestShard::new();
    let values =
        vec![("errors.deadletterqueue.topic.name".to_owned(), Some("jobs.dead".to_owned()))];
    let (changes, author) =
        (SettingChanges { values, replaces_all: false }, Caller::node().to_stored());
    shard.ask(GroupOrder::Configure { changes, author, is_trial: false }).unwrap();
    shard.queue(QueueOrder::Load { writer: 1 }).unwrap();
    shard.write(1, 1, 10).unwrap();
    let report = shard.report();
    shard.fail_over(usize::MAX);
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let lines = shard
        .log
        .iter()
        .map(|it| format!("{}:{}\n", hex(&it.key), hex(it.value.as_deref().unwrap())));
    assert_eq!(String::from_iter(lines), include_str!("../../fixtures/v1.records"));
    assert_eq!(shard.report(), report);
}
