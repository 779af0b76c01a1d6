//! Seeded histories of an outbox, against the session check of the log engine. Answers are lost,
//! shards restart, sessions expire, and compaction runs after every commit.

use super::*;
use crate::record::Blob;
use pyralog_env::sim::SeededRandom;
use pyralog_log::{SequenceCheck, SessionBatch, SessionState};
use std::collections::HashMap;

const SESSION_LIFETIME_MS: i64 = 1_000;
const TARGETS: u32 = 3;

#[derive(Default)]
struct Target {
    sessions: HashMap<u64, SessionState>,
    /// Session, number and value of each record.
    records: Vec<(u64, u64, u64)>,
}

struct World {
    random: SeededRandom,
    now: i64,
    outbox: Outbox,
    /// The compacted log of the shard: the last record of each slot, and the last progress.
    slots: HashMap<u32, (Offset, OutputsRecord)>,
    saved: OutboxProgress,
    end: Offset,
    targets: HashMap<PartitionId, Target>,
    committed: HashMap<PartitionId, Vec<u64>>,
}

fn output(value: u64) -> StoredOutput {
    let value = Some(Blob(value.to_le_bytes().to_vec().into()));
    StoredOutput { key: None, value, headers: Vec::new(), timestamp: None }
}

impl World {
    fn new(seed: u64) -> World {
        World {
            random: SeededRandom::new(seed),
            now: 0,
            outbox: Outbox::default(),
            slots: HashMap::new(),
            saved: OutboxProgress::default(),
            end: Offset::ZERO,
            targets: HashMap::new(),
            committed: HashMap::new(),
        }
    }

    fn commit(&mut self) {
        let mut outputs = Vec::new();
        for _ in 0..=self.random.below(6) {
            let target = PartitionId::new(1, self.random.below(TARGETS.into()) as u32);
            let value = self.random.next_u64();
            self.committed.entry(target).or_default().push(value);
            outputs.push((target, output(value)));
        }
        let record = self.outbox.number(outputs, self.now);
        self.slots.insert(record.slot, (self.end, record.clone()));
        self.outbox.add(self.end, record);
        self.end = self.end.plus(1);
    }

    fn save_progress(&mut self) {
        let pending = self.outbox.progress(self.end);
        self.saved = pending.progress.clone();
        self.outbox.progress_saved(pending);
    }

    fn restart(&mut self) {
        self.outbox = Outbox::new(&self.saved);
        let mut records: Vec<_> = self.slots.values().cloned().collect();
        records.sort_by_key(|(offset, _)| *offset);
        for (offset, record) in records.into_iter().filter(|(at, _)| *at >= self.saved.from) {
            self.outbox.add(offset, record);
        }
    }

    fn deliver(&mut self, is_answer_lost: bool) {
        let bytes_max = self.random.below(600) as usize;
        let job = self.outbox.next_job(self.now - SESSION_LIFETIME_MS / 2, |_| bytes_max);
        let Some((id, job)) = job else { return };
        let target = self.targets.entry(id).or_default();
        let result = match job {
            DeliveryJob::NewSession => DeliveryResult::Session(self.random.next_u64() >> 1),
            DeliveryJob::Append { session, first, outputs } => {
                target.append(session, first, &outputs)
            }
            DeliveryJob::Search { session, first, .. } => {
                let stored = target.records.iter().filter(|it| it.0 == session && it.1 >= first);
                DeliveryResult::Found(stored.count())
            }
        };
        let result = if is_answer_lost { DeliveryResult::Failed } else { result };
        self.outbox.finish(id, result, self.now);
    }

    fn deliver_all(&mut self) {
        for _ in 0..10_000 {
            if self.outbox.len() == 0 {
                return;
            }
            self.deliver(false);
            self.save_progress();
        }
        panic!("the outbox is blocked");
    }

    fn check(&self, seed: u64) {
        for (id, committed) in &self.committed {
            let stored: Vec<u64> = self.targets[id].records.iter().map(|it| it.2).collect();
            assert_eq!(&stored, committed, "seed {seed}");
        }
    }
}

impl Target {
    fn append(
        &mut self,
        session: u64,
        first: u64,
        outputs: &[(i64, StoredOutput)],
    ) -> DeliveryResult {
        let batch = SessionBatch {
            session: session as i64,
            epoch: 0,
            base_sequence: first as i32,
            records: outputs.len() as u32,
            base_offset: Offset(self.records.len() as u64),
        };
        let state = self.sessions.entry(session).or_insert(SessionState::Unknown);
        match state.check(&batch) {
            SequenceCheck::Next => {
                *state = SessionState::Known(state.clone().after(&batch));
                for (number, (_, output)) in (first..).zip(outputs) {
                    let value = output.value.as_deref().unwrap().try_into().unwrap();
                    self.records.push((session, number, u64::from_le_bytes(value)));
                }
                DeliveryResult::Appended(outputs.len())
            }
            SequenceCheck::Duplicate { .. } => DeliveryResult::Appended(outputs.len()),
            SequenceCheck::DuplicateOld => DeliveryResult::Duplicate(outputs.len()),
            _ => DeliveryResult::Gap(outputs.len()),
        }
    }
}

#[test]
fn each_output_is_stored_once_and_in_order() {
    for seed in pyralog_effort::seeds(200, 1_000, 20_000) {
        let mut world = World::new(seed);
        for _ in 0..300 {
            match world.random.below(100) {
                0..30 => world.commit(),
                30..70 => world.deliver(false),
                70..82 => world.deliver(true),
                82..92 => world.save_progress(),
                92..98 => world.restart(),
                _ => {
                    world.now += SESSION_LIFETIME_MS;
                    world.targets.values_mut().for_each(|target| target.sessions.clear());
                }
            }
        }
        world.deliver_all();
        world.check(seed);
    }
}

#[test]
fn a_target_that_lost_acknowledged_records_gets_the_later_ones() {
    let mut world = World::new(1);
    (0..10).for_each(|_| world.commit());
    world.deliver_all();
    let sessions: HashMap<_, _> =
        world.targets.iter().map(|(id, target)| (*id, target.sessions.clone())).collect();
    (0..10).for_each(|_| world.commit());
    world.deliver_all();
    world.targets.iter_mut().for_each(|(id, target)| target.sessions = sessions[id].clone());
    (0..10).for_each(|_| world.commit());
    world.deliver_all();
    world.check(1);
    assert!(world.targets.values().all(|target| target.sessions.len() == 2));
}

#[test]
fn new_outputs_arrive_after_the_shard_has_lost_records() {
    for seed in 0..50 {
        let mut world = World::new(seed);
        (0..10).for_each(|_| world.commit());
        world.deliver_all();
        // The backup has outputs that are not delivered yet.
        (0..seed % 3).for_each(|_| world.commit());
        let backup = (world.slots.clone(), world.saved.clone(), world.end);
        (0..10).for_each(|_| world.commit());
        world.deliver_all();
        (world.slots, world.saved, world.end) = backup;
        world.restart();
        world.outbox.end_sessions();
        (0..10).for_each(|_| world.commit());
        world.deliver_all();
        world.check(seed);
    }
}

#[test]
fn no_output_is_repeated_to_a_restored_target_without_sessions() {
    for seed in 0..50 {
        let mut world = World::new(seed);
        (0..10).for_each(|_| world.commit());
        world.deliver_all();
        (0..10).for_each(|_| world.commit());
        (0..5).for_each(|_| world.deliver(false));
        world.targets.values_mut().for_each(|target| target.sessions.clear());
        world.restart();
        world.outbox.search_before_sending();
        world.deliver_all();
        world.check(seed);
    }
}

#[test]
fn slots_are_used_again_and_a_full_target_blocks_no_other() {
    let mut world = World::new(2);
    for _ in 0..100 {
        world.commit();
        world.deliver_all();
    }
    assert_eq!(world.slots.len(), 1);
    let (full, other) = (PartitionId::new(1, 0), PartitionId::new(1, 1));
    let large = StoredOutput { value: Some(Blob(vec![0; TARGET_BYTES_MAX].into())), ..output(0) };
    world.outbox.add(world.end, world.outbox.number(vec![(full, large)], 0));
    assert_eq!(world.outbox.full_target(&[(other, output(1)), (full, output(1))]), Some(full));
    assert_eq!(world.outbox.full_target(&[(other, output(1))]), None);
}
