//! The state of a shard through failovers, and the bytes of its records.

use super::members::{MEMBERS_MAX, ShareHeartbeat, ShareHeartbeatResult};
use super::records::{StateRecord, WritePosition};
use super::replay::ShardReplay;
use super::requests::{GroupReport, GroupRequest, QueueRequest, ShardReply, ShardRequest};
use super::state::{QUEUES_MAX, ShardState};
use crate::admin::SettingChanges;
use crate::queue::QueueTime;
use crate::queue::stored::{DeathCause, EpochGap, Parked, QueueState, UnfinishedRun};
use pyralog_access::Caller;
use pyralog_env::WallMillis;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, LogNumber};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn time(ms: i64) -> QueueTime {
    QueueTime { monotonic_ms: ms, wall: WallMillis(1_800_000_000_000 + ms).into() }
}

fn reset(sources: &[LogNumber], starts: Vec<(u32, QueueState)>) -> GroupRequest {
    GroupRequest::Reset {
        log: "jobs".into(),
        restored_from: sources.iter().copied().collect(),
        starts,
    }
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
        shard.ask(GroupRequest::Create(None)).unwrap();
        shard.ask(GroupRequest::Subscribe { log: "jobs".into(), starts: Vec::new() }).unwrap();
        shard
    }

    fn with_earlier_queue() -> TestShard {
        let mut shard = TestShard::new();
        shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
        shard.write(1, 1, 10).unwrap();
        let position = WritePosition { writer: 1, sequence: 1 };
        shard.queue(QueueRequest::Switch { position, to: None }).unwrap();
        shard
    }

    fn ask(&mut self, request: GroupRequest) -> Result<ShardReply, ApiError> {
        let request = ShardRequest::Group("g".into(), request);
        let reply =
            self.state.handle(time(self.now_ms), request, &|_| Some(([0; 16], self.partitions)));
        self.log.append(&mut self.state.unsaved);
        reply
    }

    pub(crate) fn queue(&mut self, request: QueueRequest) -> Result<ShardReply, ApiError> {
        self.ask(GroupRequest::Queue { log: "jobs".into(), partition: 0, request })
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
        self.queue(QueueRequest::Write { position, changes, state: Some(state) })
            .map(drop)
            .map_err(|it| it.code)
    }

    fn report(&mut self) -> GroupReport {
        let Ok(ShardReply::Groups(mut reports)) =
            self.ask(GroupRequest::Describe { with_queues: true })
        else {
            panic!()
        };
        reports.remove(0)
    }

    fn heartbeat(&mut self, member: usize, epoch: i32, names_logs: bool) -> ShareHeartbeatResult {
        let logs = names_logs.then(|| BTreeSet::from(["jobs".to_owned()]));
        let heartbeat =
            ShareHeartbeat { member: member.to_string(), epoch, logs, ..Default::default() };
        let Ok(ShardReply::Heartbeat { result, .. }) = self.ask(GroupRequest::Heartbeat(heartbeat))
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
    shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
    assert_eq!([shard.write(1, 1, 10), shard.write(1, 1, 10)], [Ok(()), Ok(())]);
    shard.queue(QueueRequest::Load { writer: 2, log: LogNumber(9) }).unwrap();
    assert_eq!(shard.write(1, 2, 11), Err(ErrorCode::Fenced));
    let before = shard.log.len();
    assert_eq!(shard.write(2, 2, 12), Ok(()));
    // The log of the shard goes back.
    shard.fail_over(before);
    assert_eq!(shard.write(2, 3, 13), Err(ErrorCode::Fenced));
    assert_eq!(shard.report().queues[0].delayed, 1);
    shard.ask(reset(&[], vec![(0, QueueState::default())])).unwrap();
    assert_eq!(shard.write(2, 2, 12), Err(ErrorCode::Fenced));
    assert_eq!(shard.report().queues[0].delayed, 0);
}

#[test]
fn an_interrupted_deletion_leaves_no_record_and_nothing_for_the_next_group() {
    for kept in 1..=3 {
        let mut shard = TestShard::new();
        shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
        shard.write(1, 1, 10).unwrap();
        let before = shard.log.len();
        shard.ask(GroupRequest::Delete { keeps_settings: false }).unwrap();
        shard.fail_over(before + kept);
        shard.state.sweep();
        shard.log.append(&mut shard.state.unsaved);
        shard.fail_over(usize::MAX);
        assert_eq!(shard.log, []);
    }
}

#[test]
fn a_switch_keeps_the_queue_of_a_deleted_log_through_any_crash() {
    let load = |shard: &mut TestShard| match shard
        .queue(QueueRequest::Load { writer: 1, log: LogNumber(9) })
    {
        Ok(ShardReply::Loaded { position, state, earlier, .. }) => (position, state.next, earlier),
        other => panic!("{other:?}"),
    };
    let delayed = |shard: &mut TestShard| {
        shard.state.sweep();
        shard.report().queues.iter().map(|it| it.delayed).sum::<u64>()
    };
    for (kept_first, kept_second) in (0..=2).flat_map(|first| (0..=2).map(move |it| (first, it))) {
        let mut shard = TestShard::new();
        load(&mut shard);
        shard.write(1, 1, 10).unwrap();
        let (position, before) = (load(&mut shard).0, shard.log.len());
        shard.queue(QueueRequest::Switch { position, to: None }).unwrap();
        assert_eq!(shard.write(1, 2, 11), Err(ErrorCode::Fenced));
        shard.fail_over(before + kept_first);
        assert_eq!(delayed(&mut shard), 1);
        let (position, next, earlier) = load(&mut shard);
        if kept_first < 2 {
            assert_eq!((next, earlier), (11, vec![]));
            continue;
        }
        assert_eq!((next, earlier), (0, vec![(1, LogNumber(9))]));
        let before = shard.log.len();
        shard.queue(QueueRequest::Switch { position, to: Some(1) }).unwrap();
        shard.fail_over(before + kept_second);
        assert_eq!(delayed(&mut shard), 1);
        let (_, next, earlier) = load(&mut shard);
        assert_eq!((next, earlier.len()), if kept_second == 0 { (0, 1) } else { (11, 0) });
    }
}

#[test]
fn a_shard_without_room_for_an_earlier_queue_refuses_to_replace_it() {
    let mut shard = TestShard::new();
    shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
    shard.write(1, 1, 10).unwrap();
    let other = |at: usize| ((String::new(), String::new(), at as u32, 0), QueueState::default());
    shard.state.earlier.extend((0..QUEUES_MAX).map(other));
    let switch =
        QueueRequest::Switch { position: WritePosition { writer: 1, sequence: 1 }, to: None };
    let (before, starts) = (shard.report(), vec![(0, QueueState::default())]);
    for refusal in [shard.queue(switch.clone()), shard.ask(reset(&[], starts))] {
        assert!(refusal.unwrap_err().message.contains("in deleted logs"));
    }
    assert_eq!(shard.report(), before);
    shard.state.earlier.pop_first();
    shard.queue(switch).unwrap();
    assert_eq!(shard.report().queues.iter().map(|it| it.delayed).sum::<u64>(), 1);
}

#[test]
fn an_earlier_queue_goes_with_its_group_and_after_the_delay() {
    for delay_ms in [None, Some(0)] {
        let mut shard = TestShard::with_earlier_queue();
        match delay_ms {
            None => _ = shard.ask(GroupRequest::Delete { keeps_settings: false }).unwrap(),
            Some(ms) => shard.state.forget_deleted(time(0), ms, |it| it.state.next > 0),
        }
        shard.log.append(&mut shard.state.unsaved);
        shard.fail_over(usize::MAX);
        shard.state.sweep();
        assert_eq!((shard.state.earlier.len(), shard.state.bytes()), (0, Default::default()));
    }
}

#[test]
fn a_full_memory_evicts_only_queues_with_delayed_records_and_remembers_that() {
    for (is_earlier, is_dead) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut shard = TestShard::new();
        shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
        shard.write(1, 1, 10).unwrap();
        let position = WritePosition { writer: 1, sequence: 2 };
        let changes = Vec::from_iter(is_dead.then_some((10, Some(Parked::DEAD))));
        shard.queue(QueueRequest::Write { position, changes, state: None }).unwrap();
        if is_earlier {
            shard.queue(QueueRequest::Switch { position, to: None }).unwrap();
        }
        shard.state.parked.fair_share.unfinished = Some(0);
        shard.state.forget_deleted(time(0), 10, |it| it.state.next > 0);
        shard.log.append(&mut shard.state.unsaved);
        shard.fail_over(usize::MAX);
        shard.state.sweep();
        let queues = shard.report().queues;
        let queue = queues.iter().find(|it| it.log_number == LogNumber(9)).unwrap();
        assert_eq!((queue.is_evicted, queue.dead), (!is_dead, u64::from(is_dead)));
        assert_eq!(shard.state.bytes().unfinished, 0);
        assert_eq!(shard.write(1, 3, 11).is_ok(), is_dead && !is_earlier);
    }
}

#[test]
fn a_reset_keeps_only_the_queues_of_other_logs() {
    for (log, sources, delayed) in [(9, &[][..], 0), (10, &[], 1), (10, &[LogNumber(9)], 0)] {
        let mut shard = TestShard::new();
        shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
        shard.write(1, 1, 10).unwrap();
        for _ in 0..2 {
            let starts =
                vec![(0, QueueState { log: LogNumber(log), next: 1, ..Default::default() })];
            shard.ask(reset(sources, starts)).unwrap();
        }
        assert_eq!(shard.report().queues.iter().map(|it| it.delayed).sum::<u64>(), delayed);
    }
}

#[test]
fn a_crash_in_a_reset_leaves_the_old_queue_or_the_new_start() {
    let mut outcomes = Vec::new();
    for kept in 0..=4 {
        let mut shard = TestShard::new();
        shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
        shard.write(1, 1, 10).unwrap();
        let start = QueueState { log: LogNumber(10), next: 5, ..Default::default() };
        let before = shard.log.len();
        shard.ask(reset(&[LogNumber(9)], vec![(0, start)])).unwrap();
        shard.fail_over(before + kept);
        shard.state.sweep();
        // A restored log continues in the queue of the newest log.
        let queue = shard.report().queues.into_iter().max_by_key(|it| it.log_number).unwrap();
        outcomes.push((queue.next, queue.delayed));
    }
    outcomes.dedup();
    assert_eq!(outcomes, [(11, 1), (5, 0)]);
}

#[test]
fn a_report_omits_the_offsets_that_a_log_has_lost() {
    let mut shard = TestShard::with_earlier_queue();
    let counts = [1, 2, 10, 11].map(|end| {
        let Ok(ShardReply::Report(it)) = shard.queue(QueueRequest::Report { generation: 1, end })
        else {
            panic!()
        };
        (it.next, it.dying, it.delayed)
    });
    assert_eq!(counts, [(1, 0, 0), (2, 1, 0), (10, 2, 0), (11, 2, 1)]);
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
    let try_reset = |shard: &mut TestShard| shard.ask(reset(&[], Vec::new())).map_err(|it| it.code);
    (0..MEMBERS_MAX).for_each(|member| drop(shard.heartbeat(member, 0, true)));
    assert_eq!(shard.heartbeat(MEMBERS_MAX, 0, true), ShareHeartbeatResult::Full);
    shard.fail_over(usize::MAX);
    assert_eq!(try_reset(&mut shard), Err(ErrorCode::GroupNotEmpty));
    assert_eq!(shard.heartbeat(1, 5, false), ShareHeartbeatResult::UnknownMember);
    assert!(matches!(shard.heartbeat(1, 5, true), ShareHeartbeatResult::Member { epoch: 6, .. }));
    shard.state.tick(time(45_000));
    assert_eq!(try_reset(&mut shard), Err(ErrorCode::GroupNotEmpty));
    shard.state.tick(time(45_001));
    assert_eq!(try_reset(&mut shard), Ok(ShardReply::Done));
}

#[test]
fn the_queues_of_a_deleted_log_go_after_the_delay_and_its_name_at_the_limit() {
    let mut shard = TestShard::new();
    shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
    shard.write(1, 1, 10).unwrap();
    for (now_ms, is_deleted, queues) in
        [(0, true, 1), (9, false, 1), (10, true, 1), (19, true, 1), (20, true, 0)]
    {
        shard.state.forget_deleted(time(now_ms), 10, |_| is_deleted);
        assert_eq!(shard.report().queues.len(), queues, "{now_ms}");
    }
    shard.state.sweep();
    assert_eq!(
        (shard.report().logs, shard.state.bytes()),
        (vec!["jobs".to_owned()], Default::default())
    );
    for number in 0..ShareHeartbeat::LOGS_MAX {
        let request = ShardRequest::Group(
            "g".into(),
            GroupRequest::Subscribe { log: number.to_string(), starts: Vec::new() },
        );
        shard
            .state
            .handle(time(20), request, &|log| (log != "jobs").then_some(([0; 16], 1)))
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
    shard.ask(GroupRequest::Configure { changes, author, validate_only: false }).unwrap();
    shard.queue(QueueRequest::Load { writer: 1, log: LogNumber(9) }).unwrap();
    shard.write(1, 1, 10).unwrap();
    let read = |fixture: &str| {
        let mut shard = TestShard::default();
        for line in fixture.lines() {
            let bytes = |hex: &str| {
                let pairs = (0..hex.len()).step_by(2).map(|at| &hex[at..at + 2]);
                Vec::from_iter(pairs.map(|it| u8::from_str_radix(it, 16).unwrap()))
            };
            let (key, value) = line.split_once(':').unwrap();
            shard.log.push(StateRecord { key: bytes(key), value: Some(bytes(value)) });
        }
        shard.fail_over(usize::MAX);
        shard.report()
    };
    assert_eq!(read(include_str!("../../fixtures/v1-short.records")), shard.report());
    assert_eq!(read(include_str!("../../fixtures/v1.records")), shard.report());
    let earlier = TestShard::with_earlier_queue().report();
    assert_eq!(read(include_str!("../../fixtures/v1-earlier.records")), earlier);

    let load = QueueRequest::Load { writer: 1, log: LogNumber(9) };
    let Ok(ShardReply::Loaded { mut state, .. }) = shard.queue(load) else { panic!("no state") };
    state.gaps.push(EpochGap { epoch: LeaderEpoch(100_001), offset: 7 });
    let position = WritePosition { writer: 1, sequence: 2 };
    shard.queue(QueueRequest::Write { position, changes: Vec::new(), state: Some(state) }).unwrap();
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let written = |mut shard: TestShard| {
        let report = shard.report();
        shard.fail_over(usize::MAX);
        assert_eq!(shard.report(), report);
        let line =
            |it: &StateRecord| format!("{}:{}\n", hex(&it.key), hex(it.value.as_deref().unwrap()));
        String::from_iter(shard.log.iter().map(line))
    };
    assert_eq!(written(shard), include_str!("../../fixtures/v1-gaps.records"));
    assert_eq!(
        written(TestShard::with_earlier_queue()),
        include_str!("../../fixtures/v1-earlier-gaps.records")
    );
}
