//! Simulates three stores, each on its own disk, with copies of one partition.
//!
//! ```text
//!  appends ──▶ head ──▶ follower ──▶ follower        committed: what all three have
//!               └── power cuts, kills, compaction, deletion of records, empty disks ──┘
//! ```
//!
//! Each copy reads batches from the copy before it and appends them. After a restart of any store,
//! a new epoch begins, often with another head. The other copies then truncate their logs to where
//! they depart from that of the copy before them. So records of a lower epoch can follow a
//! truncation.
//!
//! A record is committed when all three stores have it. No committed record may be lost or changed,
//! no copy may show other records to consumers, and all copies must have the same batches, epochs
//! and ids.

mod committed_log;
mod replica;
mod transactions;

use crate::checker::CheckResult;
use crate::rng::{SimRng, run_seed};
use crate::tally::tally;
use bytes::Bytes;
use committed_log::CommittedLog;
use pyralog_log::{AppendRequest, CommitterRequest, FollowerPosition, LogMutation, ScarabIds};
use pyralog_model::{BatchBuilder, BatchHeader, LeaderEpoch, Offset, ScarabId, batch_crc};
use replica::{PARTITION, Replica};

const REPLICAS: u64 = 3;
const KEYS: u64 = 6;
const SESSIONS: usize = 3;

/// The length of a simulation, and its planted bug.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaPlan {
    /// The number of operations.
    pub operations: u32,
    /// A planted bug of all stores.
    pub mutation: Option<LogMutation>,
    /// The sessions write transactions.
    pub has_transactions: bool,
}

impl Default for ReplicaPlan {
    fn default() -> ReplicaPlan {
        ReplicaPlan { operations: 400, mutation: None, has_transactions: false }
    }
}

tally! {
    /// Counts of one or several replica simulations.
    ReplicaTally {
        appends: "appends",
        committed: "batches committed",
        epochs: "epochs",
        power_cuts: "power cuts",
        kills: "kills",
        new_disks: "empty disks",
        truncations: "truncations",
        lower_epochs: "records of a lower epoch after a truncation",
        empty_batches: "empty batches copied",
        compacted: "records removed by compaction",
        starts_moved: "moves of the log start",
        checked: "batches checked",
    }
}

/// Runs a simulation from a seed.
///
/// # Errors
/// A committed record was lost or changed, or the copies differ. The message contains the seed.
pub fn simulate_replicas(seed: u64, plan: &ReplicaPlan) -> Result<ReplicaTally, String> {
    run_seed(seed, || {
        let mut simulation = ReplicaSimulation::new(seed, plan)?;
        for _ in 0..plan.operations {
            simulation.operate()?;
            simulation.restart_stopped()?;
        }
        simulation.finish()?;
        Ok(simulation.tally)
    })
}

struct ReplicaSimulation {
    rng: SimRng,
    mutation: Option<LogMutation>,
    replicas: Vec<Replica>,
    /// The order of the replicas, from the head to the last follower.
    chain: Vec<usize>,
    epoch: u32,
    committed: CommittedLog,
    /// The start of the log that the head has decided.
    start: Offset,
    is_compacted: bool,
    has_transactions: bool,
    next_store: u128,
    next_id: u64,
    /// The next sequence number of each producer session.
    sequences: [i32; SESSIONS],
    time: i64,
    tally: ReplicaTally,
}

impl ReplicaSimulation {
    fn new(seed: u64, plan: &ReplicaPlan) -> CheckResult<ReplicaSimulation> {
        let mut simulation = ReplicaSimulation {
            rng: SimRng::new(seed),
            mutation: plan.mutation,
            replicas: Vec::new(),
            chain: Vec::new(),
            epoch: 0,
            committed: CommittedLog::default(),
            start: Offset::ZERO,
            is_compacted: seed.is_multiple_of(2),
            has_transactions: plan.has_transactions,
            next_store: 1,
            next_id: 1,
            sequences: [0; SESSIONS],
            time: 1_000,
            tally: ReplicaTally::default(),
        };
        for _ in 0..REPLICAS {
            let replica = simulation.empty_replica()?;
            simulation.replicas.push(replica);
        }
        simulation.begin_epoch()?;
        Ok(simulation)
    }

    /// A store on an empty disk.
    fn empty_replica(&mut self) -> CheckResult<Replica> {
        self.next_store += 1;
        Replica::create(&self.rng, self.next_store, self.mutation, self.is_compacted)
    }

    fn operate(&mut self) -> CheckResult {
        self.time += 1;
        match self.rng.below(100) {
            0..35 => self.append(),
            35..75 => {
                let follower = self.rng.below(REPLICAS - 1) as usize + 1;
                self.copy(follower)
            }
            75..85 => self.commit(),
            85..90 => self.run_tasks(),
            90..92 => self.compact(),
            92..93 => self.move_start(),
            93..94 => self.begin_epoch(),
            94..98 => {
                let replica = self.some_replica();
                self.replicas[replica].disk.arm_crash_at(self.rng.below(40));
                Ok(())
            }
            98..99 => self.kill(),
            _ => self.replace_disk(),
        }
    }

    fn some_replica(&self) -> usize {
        self.rng.below(REPLICAS) as usize
    }

    /// Appends up to three batches at the head.
    fn append(&mut self) -> CheckResult {
        let batches = match self.has_transactions {
            true => vec![self.transactional_batch()],
            false => (0..=self.rng.below(3)).map(|_| self.batch()).collect(),
        };
        let scarab_ids = match self.rng.percent(80) {
            true => ScarabIds::From(Some(ScarabId(self.next_id << 30))),
            false => ScarabIds::From(None),
        };
        self.next_id += 1;
        let epoch = LeaderEpoch(self.epoch);
        let head = &mut self.replicas[self.chain[0]];
        let (generation, base) = (head.generation, head.log().end());
        let partition = PARTITION;
        let append = AppendRequest {
            partition,
            generation,
            epoch,
            base,
            batches,
            scarab_ids,
            may_use_reserve: false,
        };
        self.tally.appends += 1;
        head.highest_epoch = epoch;
        head.submit(CommitterRequest::Append(append)).map(|_| ())
    }

    /// A batch of one to three records with the same key, mostly in a session.
    fn batch(&mut self) -> (BatchHeader, Bytes) {
        let key = format!("key {}", self.rng.below(KEYS));
        let records = 1 + self.rng.below(3) as i32;
        let mut builder = BatchBuilder::new();
        for _ in 0..records {
            let mut value = vec![0; self.rng.below(400) as usize + 8];
            self.rng.fill(&mut value);
            builder.push(self.time, Some(key.as_bytes()), Some(&value), &[]);
        }
        let mut batch = builder.finish().expect("it has records").to_vec();
        let session = self.rng.below(SESSIONS as u64 + 1) as usize;
        if let Some(sequence) = self.sequences.get_mut(session) {
            batch[43..51].copy_from_slice(&(session as i64).to_be_bytes());
            batch[51..53].copy_from_slice(&0_i16.to_be_bytes());
            batch[53..57].copy_from_slice(&sequence.to_be_bytes());
            let crc = batch_crc(&batch);
            batch[17..21].copy_from_slice(&crc.to_be_bytes());
            *sequence += records;
        }
        (BatchHeader::verify(&batch).expect("the batch is valid"), batch.into())
    }

    /// Copies batches to the follower at this position of the chain.
    fn copy(&mut self, follower: usize) -> CheckResult {
        let (source, follower) = (self.chain[follower - 1], self.chain[follower]);
        // Until a copy has compared its log, it may have records that no other copy has.
        if !self.replicas[source].is_matched || !self.is_complete(&self.replicas[source]) {
            return Ok(());
        }
        if !self.replicas[follower].is_matched && !self.match_logs(source, follower)? {
            return Ok(());
        }
        let source = self.replicas[source].log().clone();
        let replica = &mut self.replicas[follower];
        let mut position = FollowerPosition::at_end_of(replica.log(), replica.generation);
        let bytes_max = self.rng.pick(&[1, 2_000, 20_000]).expect("three");
        let read = source.read_for_replica(position.end(), bytes_max);
        let read = read.map_err(|error| format!("reading for {follower}: {error}"))?;
        let is_empty = |header: &BatchHeader| header.record_count == 0;
        let appends = replica.receive(&read, &mut position)?;
        replica.source_start = replica.source_start.max(read.log_start);
        for append in appends {
            let headers = append.batches.iter().map(|(header, _)| header);
            self.tally.empty_batches += headers.filter(|header| is_empty(header)).count() as u64;
            self.tally.lower_epochs += u64::from(append.epoch < replica.highest_epoch);
            replica.highest_epoch = replica.highest_epoch.max(append.epoch);
            if replica.submit(CommitterRequest::Append(append))?.is_none() {
                return Ok(());
            }
        }

        if read.log_start <= replica.log().end() && !replica.move_start(read.log_start)? {
            return Ok(());
        }
        committed_log::check_same_end(&source, replica.log(), self.committed.end())
    }

    /// Truncates the follower's log to where it departs from that of the source. Returns false if
    /// the power fails.
    fn match_logs(&mut self, source: usize, follower: usize) -> CheckResult<bool> {
        let (source, replica) = (self.replicas[source].log().clone(), &mut self.replicas[follower]);
        let end = committed_log::common_end(&source, replica.log())
            .map_err(|error| format!("comparing {follower}: {error}"))?;
        if end < replica.log().end() {
            let (partition, generation) = (PARTITION, replica.generation);
            let truncate = CommitterRequest::Truncate { partition, generation, end };
            if replica.submit(truncate)?.is_none() {
                return Ok(false);
            }
            self.tally.truncations += 1;
        }
        replica.is_matched = true;
        Ok(true)
    }

    /// Commits the records that all copies have, and tells some of the copies.
    fn commit(&mut self) -> CheckResult {
        let end = self.replicas.iter().map(|replica| replica.log().end()).min().expect("three");
        if self.replicas.iter().all(|replica| replica.is_matched) && end > self.committed.end() {
            let head = self.replicas[self.chain[0]].log();
            self.tally.committed += self.committed.extend(head, end)?;
        }
        for replica in &self.replicas {
            // A copy trusts the mark only if it has compared its log and has caught up.
            if replica.is_matched && self.is_complete(replica) && self.rng.percent(70) {
                replica.log().advance_committed(self.committed.end());
            }
        }
        Ok(())
    }

    fn run_tasks(&mut self) -> CheckResult {
        let replica = self.some_replica();
        self.replicas[replica].run_tasks()
    }

    fn compact(&mut self) -> CheckResult {
        if self.is_compacted {
            let replica = self.some_replica();
            self.tally.compacted += self.replicas[replica].compact(self.time)?;
        }
        Ok(())
    }

    /// Deletes committed records. The head decides the new start and applies it last.
    fn move_start(&mut self) -> CheckResult {
        let kept = self.committed.end().0 - self.start.0;
        // The start may also pass open transactions.
        let start = match self.has_transactions && self.rng.percent(20) {
            true => self.start.plus(kept.saturating_sub(self.rng.below(8))),
            false => self.start.plus(self.rng.below(kept / 2 + 1)),
        };
        for &replica in self.chain.iter().rev() {
            let replica = &mut self.replicas[replica];
            if replica.log().end() >= start && !replica.move_start(start)? {
                return Ok(());
            }
        }
        self.start = start;
        self.tally.starts_moved += 1;
        Ok(())
    }

    /// Begins an epoch with any head that has all committed records.
    fn begin_epoch(&mut self) -> CheckResult {
        let is_complete = |replica: &usize| self.is_complete(&self.replicas[*replica]);
        let eligible: Vec<usize> = (0..self.replicas.len()).filter(is_complete).collect();
        let head = self.rng.pick(&eligible).ok_or("no copy has all committed records")?;
        let mut others: Vec<usize> = (0..self.replicas.len()).filter(|one| *one != head).collect();
        if self.rng.percent(50) {
            others.reverse();
        }
        // A copy that lacks committed records is the last one.
        others.sort_by_key(|other| !self.is_complete(&self.replicas[*other]));
        self.chain = [vec![head], others].concat();
        self.epoch += 1;
        self.tally.epochs += 1;
        for replica in &mut self.replicas {
            replica.open()?;
        }
        self.replicas[head].is_matched = true;
        Ok(())
    }

    /// True if a copy has all committed records that are not deleted.
    fn is_complete(&self, replica: &Replica) -> bool {
        let start = self.start.max(replica.source_start);
        replica.log().end() >= self.committed.end() && replica.log().bounds().0 >= start
    }

    fn kill(&mut self) -> CheckResult {
        let replica = self.some_replica();
        self.tally.kills += 1;
        self.replicas[replica].disk.kill_process();
        self.restart(replica)
    }

    /// Replaces a store by one on an empty disk, unless another copy lacks committed records.
    fn replace_disk(&mut self) -> CheckResult {
        let replaced = self.some_replica();
        let mut others = (0..self.replicas.len()).filter(|replica| *replica != replaced);
        if !others.all(|replica| self.is_complete(&self.replicas[replica])) {
            return Ok(());
        }
        self.tally.new_disks += 1;
        self.replicas[replaced] = self.empty_replica()?;
        self.begin_epoch()
    }

    /// Restarts the stores whose power failed.
    fn restart_stopped(&mut self) -> CheckResult {
        // The epoch that follows a restart can meet the power cut of another store.
        while let Some(replica) = self.replicas.iter().position(|it| it.disk.is_off()) {
            self.tally.power_cuts += 1;
            self.tally.met += &self.replicas[replica].disk.crash(self.rng.next());
            self.restart(replica)?;
        }
        Ok(())
    }

    fn restart(&mut self, replica: usize) -> CheckResult {
        self.tally.met += &self.replicas[replica].restart(&self.rng)?;
        self.check(replica)?;
        self.begin_epoch()
    }

    fn check(&mut self, replica: usize) -> CheckResult {
        let Replica { source_start, .. } = self.replicas[replica];
        let log = self.replicas[replica].log();
        let checked = self.committed.check(log, source_start, self.is_compacted);
        self.tally.checked += checked.map_err(|what| format!("copy {replica}: {what}"))?;
        Ok(())
    }

    /// Lets all copies catch up, and compares them.
    fn finish(&mut self) -> CheckResult {
        for replica in &self.replicas {
            replica.disk.arm_crash_at(u64::MAX);
        }
        let end = self.replicas[self.chain[0]].log().end();
        for follower in 1..self.replicas.len() {
            let mut reads = 0;
            loop {
                let replica = &self.replicas[self.chain[follower]];
                let is_equal = replica.is_matched && replica.log().end() == end;
                if is_equal && self.is_complete(replica) {
                    break;
                }
                self.copy(follower)?;
                reads += 1;
                if reads > 100_000 {
                    return Err(format!("copy {follower} of the chain does not catch up"));
                }
            }
        }
        self.commit()?;
        for replica in 0..self.replicas.len() {
            self.replicas[replica].log().advance_committed(end);
            self.check(replica)?;
            self.committed.check_sessions(self.replicas[replica].log())?;
            self.committed.check_stable_end(self.replicas[replica].log())?;
        }
        Ok(())
    }
}
