//! A queue and its shard under seeded histories, beside a model with one entry for each offset.

use super::schedule::Schedule;
use super::stored::DeathCause;
use super::{Acknowledgement, LockOutcome, LockOwner, Queue, QueueTime};
use crate::settings::{DEAD_LOG_KEY, ShareSettings, given};
use crate::shard::records::WritePosition;
use crate::shard::requests::{QueueRequest, ShardReply};
use crate::shard::tests::{TestShard, time};
use pyralog_env::sim::SeededRandom;
use pyralog_model::{ErrorCode, LeaderEpoch, LogNumber, Record, RecordHeader};
use std::time::Duration;

const LOCK_MS: i64 = 1_000;
const LOCKS_MAX: usize = 8;

fn settings(backoff_ms: u64) -> ShareSettings {
    ShareSettings::parse(&given(&[
        ("share.record.lock.duration.ms", &LOCK_MS.to_string()),
        ("share.partition.max.record.locks", &LOCKS_MAX.to_string()),
        ("share.delivery.count.limit", "4"),
        ("pyralog.backoff.ms", &backoff_ms.to_string()),
        (DEAD_LOG_KEY, "dead"),
    ]))
    .unwrap()
}

#[derive(Debug, Clone, Default)]
struct ModelRecord {
    is_absent: bool,
    is_invalid: bool,
    due_ms: i64,
    lock: Option<(LockOwner, i64)>,
    /// A worker has accepted it, or its dead letter is written and was not retried.
    is_handled: bool,
    /// What the next confirmed write promises, and what the last one has: no offer before this time.
    promised_ms: i64,
    confirmed_ms: i64,
    is_rejected: bool,
    /// Its retry is not confirmed, so a crash can leave it dead.
    is_retried: bool,
}

struct History {
    random: SeededRandom,
    now_ms: i64,
    records: Vec<ModelRecord>,
    log_start: u64,
    shard: TestShard,
    queue: Queue,
    position: WritePosition,
}

impl History {
    fn new(seed: u64, settings: ShareSettings) -> History {
        History {
            random: SeededRandom::new(seed),
            now_ms: 1,
            records: Vec::new(),
            log_start: 0,
            shard: TestShard::new(),
            queue: Queue::load(settings, &Default::default(), 0),
            position: WritePosition::default(),
        }
    }

    fn now(&self) -> QueueTime {
        time(self.now_ms)
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..20 => {
                let due_ms = if self.random.chance(30) {
                    self.now_ms + self.random.below(5_000) as i64
                } else {
                    0
                };
                let (is_absent, is_invalid) = (self.random.chance(10), self.random.chance(4));
                self.records.push(ModelRecord {
                    is_absent,
                    is_invalid,
                    due_ms,
                    ..Default::default()
                });
            }
            20..42 => _ = self.take(),
            42..66 => self.acknowledge(),
            66..76 => self.now_ms += self.random.below(400) as i64,
            76..87 => self.write(true),
            87..93 => self.write_letters(70),
            93..95 => self.write(false),
            95 => self.load(u64::MAX),
            96 => {
                self.queue.retry();
                for record in self.records.iter_mut().filter(|it| it.is_rejected) {
                    (record.promised_ms, record.confirmed_ms, record.is_rejected) = (0, 0, false);
                    record.is_retried = true;
                }
            }
            97 => {
                self.log_start =
                    (self.log_start + self.random.below(3)).min(self.records.len() as u64)
            }
            98 => {
                let at = self.random.below(self.records.len() as u64 + 1) as usize;
                self.records.get_mut(at).into_iter().for_each(|it| it.is_absent = true);
            }
            _ => {
                // The partition loses its last records, and new ones get their offsets.
                let end = (self.records.len() as u64)
                    .saturating_sub(self.random.below(8))
                    .max(self.log_start);
                self.records.truncate(end as usize);
                self.load(end);
                self.write(true);
            }
        }
        self.queue.advance(self.now());
        self.queue.remove_before(self.now(), self.log_start);
        assert!(self.queue.locked() <= LOCKS_MAX);
    }

    fn take(&mut self) -> Option<(u64, LockOwner)> {
        let (now, owner) = (self.now(), LockOwner(self.random.below(3)));
        let offset = loop {
            let next = self.queue.next();
            match (self.queue.offer(), self.records.get(next as usize)) {
                (Some(offer), _) if self.records[offer.offset as usize].is_absent => {
                    self.queue.remove_absent(now, offer.offset..offer.offset + 1);
                }
                (Some(offer), _) => break offer.offset,
                (None, Some(record)) if self.queue.read_obstacle().is_none() => match record {
                    ModelRecord { is_absent: true, .. } => self.queue.skip_to(next + 1),
                    ModelRecord { is_invalid: true, .. } => {
                        self.queue.add(next, Schedule::Never(DeathCause::TimeInvalid))
                    }
                    _ if record.due_ms <= self.now_ms => self.queue.add(next, Schedule::Now),
                    _ => self.queue.add(next, Schedule::At(time(record.due_ms).wall.latest.0)),
                },
                _ => return None,
            }
        };
        assert!(self.queue.lock(now, offset, owner) <= 4);
        let record = &mut self.records[offset as usize];
        assert!(
            offset >= self.log_start
                && record.lock.is_none_or(|(_, until_ms)| until_ms <= self.now_ms),
            "{offset}: {record:?}"
        );
        assert!(record.is_invalid || record.due_ms <= self.now_ms, "{offset} is early: {record:?}");
        assert!(record.promised_ms <= self.now_ms, "{offset} is offered again: {record:?}");
        (record.lock, record.is_handled) = (Some((owner, self.now_ms + LOCK_MS + 1)), false);
        Some((offset, owner))
    }

    fn acknowledge(&mut self) {
        let locked = Vec::from_iter(
            self.records
                .iter()
                .enumerate()
                .filter_map(|(offset, it)| Some((offset as u64, it.lock?.0))),
        );
        let Some(&(first, owner)) = locked.get(self.random.below(locked.len() as u64 + 1) as usize)
        else {
            return;
        };
        let delay = Duration::from_millis(self.random.below(2) * 700);
        let outcomes = [
            LockOutcome::Accept,
            LockOutcome::Release(None),
            LockOutcome::Release(Some(delay)),
            LockOutcome::Reject,
            LockOutcome::Renew,
        ];
        let (last, outcome) =
            (first + self.random.below(4) / 3, outcomes[self.random.below(5) as usize]);
        self.end_locks(owner, Acknowledgement { offsets: first..=last, outcome });
    }

    fn end_locks(&mut self, owner: LockOwner, acknowledgement: Acknowledgement) {
        let Acknowledgement { offsets, outcome } = acknowledgement.clone();
        let lock = |offset: u64| self.records.get(offset as usize)?.lock;
        let has_locks = offsets
            .clone()
            .all(|offset| lock(offset).is_some_and(|it| it.0 == owner && self.now_ms < it.1));
        let result = self.queue.acknowledge(self.now(), &[(owner, acknowledgement)]);
        assert_eq!(
            result.map_err(|it| it.code),
            if has_locks { Ok(()) } else { Err(ErrorCode::LockLost) }
        );
        for offset in offsets.filter(|_| has_locks) {
            let record = &mut self.records[offset as usize];
            record.lock =
                (outcome == LockOutcome::Renew).then_some((owner, self.now_ms + LOCK_MS + 1));
            match outcome {
                LockOutcome::Accept => (record.is_handled, record.promised_ms) = (true, i64::MAX),
                LockOutcome::Reject => record.promised_ms = i64::MAX,
                _ => {}
            }
        }
    }

    /// Without a commit, a crash keeps a first part of the records.
    fn write(&mut self, commits: bool) {
        let (before, (changes, state)) =
            (self.shard.log.len(), self.queue.begin_write(LogNumber(1), LeaderEpoch(0)));
        self.position.sequence += 1;
        self.shard
            .queue(QueueRequest::Write { position: self.position, changes, state: Some(state) })
            .unwrap();
        if commits {
            self.queue.end_write();
            self.records
                .iter_mut()
                .for_each(|it| (it.confirmed_ms, it.is_retried) = (it.promised_ms, false));
        } else {
            self.shard.fail_over(
                before + self.random.below((self.shard.log.len() - before) as u64 + 1) as usize,
            );
            self.load(u64::MAX);
        }
    }

    fn write_letters(&mut self, percent: u64) {
        for letter in self.queue.letters_due(self.now(), 3) {
            if self.random.chance(percent) {
                let record = &mut self.records[letter.offset as usize];
                (record.is_handled, record.is_rejected) = (true, true);
                // A crash may follow the letter.
                if self.random.chance(percent) {
                    self.queue.mark_dead(self.now(), letter.offset);
                }
            }
        }
    }

    fn load(&mut self, unchanged_end: u64) {
        let loaded = self
            .shard
            .queue(QueueRequest::Load { writer: self.random.next_u64(), log: LogNumber(9) });
        let Ok(ShardReply::Loaded { position, state, .. }) = loaded else { panic!() };
        let Ok(ShardReply::Parked(keys)) =
            self.shard.queue(QueueRequest::ListParked { position, from: 0 })
        else {
            panic!()
        };
        (self.position, self.queue) =
            (position, Queue::load(self.queue.settings.clone(), &state, unchanged_end));
        keys.into_iter().for_each(|(offset, parked)| self.queue.load_parked(offset, parked));
        self.records.iter_mut().for_each(|it| (it.lock, it.promised_ms) = (None, it.confirmed_ms));
        for record in self.records.iter_mut().filter(|it| it.is_retried) {
            (record.is_handled, record.is_rejected, record.is_retried) = (true, true, false);
        }
    }

    fn finish(&mut self) {
        for _ in 0..self.records.len() + 3 {
            self.now_ms += 10_000;
            self.queue.advance(self.now());
            self.queue.remove_before(self.now(), self.log_start);
            while let Some((offset, owner)) = self.take() {
                self.end_locks(
                    owner,
                    Acknowledgement { offsets: offset..=offset, outcome: LockOutcome::Accept },
                );
            }
            self.write(true);
            self.write_letters(100);
        }
        for (offset, record) in self.records.iter().enumerate().skip(self.log_start as usize) {
            assert!(record.is_handled || record.is_absent, "{offset} is lost: {record:?}");
        }
        assert_eq!((self.queue.active.len(), self.queue.delayed()), (0, 0));
    }
}

#[test]
fn random_histories_keep_the_invariant() {
    for seed in pyralog_effort::seeds(150, 3_000, 50_000) {
        let mut history = History::new(seed, settings(seed % 2 * 200));
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            history.load(0);
            (0..600).for_each(|_| history.step());
            history.finish();
        }));
        assert!(result.is_ok(), "seed {seed}");
    }
}

#[test]
fn one_slow_record_blocks_no_other_and_a_failing_one_comes_alone() {
    let (mut queue, now, owner) =
        (Queue::load(settings(0), &Default::default(), 0), time(0), LockOwner(1));
    let end = |queue: &mut Queue, offset, outcome| {
        queue.acknowledge(now, &[(owner, Acknowledgement { offsets: offset..=offset, outcome })])
    };
    for offset in 0..100 {
        queue.add(offset, Schedule::Now);
        queue.lock(now, queue.offer().unwrap().offset, owner);
        assert!(offset == 0 || end(&mut queue, offset, LockOutcome::Accept).is_ok());
    }
    let alone = [2, 3, 4].map(|attempt| {
        end(&mut queue, 0, LockOutcome::Release(None)).unwrap();
        let offer = queue.offer().unwrap();
        assert_eq!(queue.lock(now, offer.offset, owner), attempt);
        offer.is_alone
    });
    assert_eq!(alone, [false, false, true]);
}

/// Works through 500 records in takes of 100. The worker fails a whole take if `fails` says so, which gets the number
/// of the take and its offsets. Returns the size of each take, and the dead offsets.
fn work_off(is_abandoned: bool, fails: impl Fn(usize, &[u64]) -> bool) -> (Vec<usize>, Vec<u64>) {
    let (settings, owner) = (ShareSettings::parse(&given(&[])).unwrap(), LockOwner(1));
    let (mut queue, mut sizes) = (Queue::load(settings, &Default::default(), 0), Vec::new());
    (0..500).for_each(|offset| queue.add(offset, Schedule::Now));
    for now in (0..10).map(|minute| time(minute * 60_000)) {
        queue.advance(now);
        while let Some(first) = queue.offer() {
            let mut taken = Vec::new();
            while let Some(offer) = queue.offer()
                && (taken.is_empty() || !first.is_alone && !offer.is_alone && taken.len() < 100)
            {
                queue.lock(now, offer.offset, owner);
                taken.push(offer.offset);
            }
            let has_failed = fails(sizes.len(), &taken);
            sizes.push(taken.len());
            if has_failed && is_abandoned {
                queue.release_all(now, owner);
                continue;
            }
            let outcome = if has_failed { LockOutcome::Release(None) } else { LockOutcome::Accept };
            let end = |at: &u64| (owner, Acknowledgement { offsets: *at..=*at, outcome });
            queue.acknowledge(now, &Vec::from_iter(taken.iter().map(end))).unwrap();
        }
    }
    assert_eq!((queue.active.len(), queue.delayed()), (0, 0));
    (sizes, queue.dead)
}

#[test]
fn a_record_that_fails_each_take_kills_no_other() {
    for (is_abandoned, poison) in [(false, 0), (false, 250), (true, 0), (true, 250)] {
        assert_eq!(work_off(is_abandoned, |_, taken| taken.contains(&poison)).1, [poison]);
    }
}

#[test]
fn abandoned_records_come_together_after_one_has_succeeded() {
    let (sizes, dead) = work_off(true, |take, _| take < 5 + 500);
    assert_eq!((&sizes[505..], &dead[..]), (&[1, 100, 100, 100, 100, 99][..], &[][..]));
}

#[test]
fn a_dead_record_without_a_letter_outlasts_any_crash_in_its_write() {
    for kept in 0..=2 {
        let (settings, owner) = (ShareSettings::parse(&given(&[])).unwrap(), LockOwner(1));
        let mut history = History::new(0, settings);
        history.load(0);
        let queue = &mut history.queue;
        queue.add(0, Schedule::Now);
        queue.lock(time(0), 0, owner);
        let rejection = Acknowledgement { offsets: 0..=0, outcome: LockOutcome::Reject };
        queue.acknowledge(time(0), &[(owner, rejection)]).unwrap();
        let before = history.shard.log.len();
        history.write(true);
        history.shard.fail_over(before + kept);
        history.load(u64::MAX);
        let expected = if kept == 2 { (1, 1) } else { (0, 0) };
        assert_eq!((history.queue.next(), history.queue.retry()), expected);
    }
}

#[test]
fn a_step_of_the_wall_clock_changes_no_backoff_and_makes_no_record_early() {
    let (mut queue, owner) = (Queue::load(settings(100), &Default::default(), 0), LockOwner(1));
    let doubted =
        |ms| QueueTime { wall: time(ms).wall.including(time(3_600_000).wall.latest), ..time(ms) };
    queue.add(0, Schedule::At(time(60_000).wall.latest.0));
    queue.add(1, Schedule::Now);
    queue.lock(time(0), 1, owner);
    queue.release_all(doubted(0), owner);
    let offers = [100, 101].map(|ms| {
        queue.advance(doubted(ms));
        queue.offer().map(|it| it.offset)
    });
    assert_eq!(offers, [None, Some(1)]);
}

#[test]
fn a_header_is_a_time_in_milliseconds() {
    const NOW_MS: i64 = 1_800_000_000_000;
    let (invalid, too_late) =
        (Schedule::Never(DeathCause::TimeInvalid), Schedule::Never(DeathCause::TimeAfterRetention));
    for (value, expected) in [
        ("1800000000000", Schedule::Now),
        (" 1800000000001\n", Schedule::At(NOW_MS + 1)),
        ("1800000060001", too_late),
        ("1800000001", invalid),
        ("1800000000001000", invalid),
        ("2027-01-15", invalid),
        ("", invalid),
    ] {
        let headers =
            vec![RecordHeader { key: "pyralog.deliver.at".to_owned(), value: Some(value.into()) }];
        let record = Record { offset_delta: 0, timestamp: 0, key: None, value: None, headers };
        assert_eq!(Schedule::of(&record, NOW_MS, Some(60_000)), expected, "{value}");
    }
}
