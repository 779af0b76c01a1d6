//! Steps of the committer with several requests at once, and their responses.

use super::LogSimulation;
use crate::batches::{make_batch, some_bytes};
use crate::checker::{Attempt, CheckResult};
use pyralog_log::{
    AppendRequest, CommitterRequest, CommitterResponse, LogError, ScarabIds, WriterReport,
};
use pyralog_model::{BatchHeader, LeaderEpoch, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// The size of a frame without its batch.
const FRAME_BYTES: usize = 80;

/// The most bytes of appends in a step. A WAL file holds 56 KiB.
const STEP_BYTES_MAX: usize = 48 << 10;

/// The requests of the next step.
#[derive(Default)]
struct Draft {
    submissions: Vec<(PartitionId, CommitterRequest, Attempt)>,
    bytes: usize,
    ends: BTreeMap<PartitionId, u64>,
    cut_back: BTreeSet<PartitionId>,
}

impl LogSimulation {
    /// Runs a step with requests to several partitions.
    pub(super) fn step(&mut self) -> CheckResult {
        let mut draft = Draft::default();
        let ids = self.alive();
        // A large append goes to one partition, small ones go to all.
        let only = self.rng.percent(40).then(|| self.rng.pick(&ids)).flatten();
        for _ in 0..=self.rng.below(5) {
            let Some(id) = only.or_else(|| self.rng.pick(&ids)) else { return Ok(()) };
            if draft.cut_back.contains(&id) || draft.bytes > STEP_BYTES_MAX {
                continue;
            }
            match self.rng.percent(4) {
                true => self.draft_cut_back(id, &mut draft),
                false => self.draft_append(id, &mut draft),
            }
        }
        self.submit(draft)
    }

    /// Truncates a partition at a random offset.
    pub(super) fn cut_back(&mut self) -> CheckResult {
        let mut draft = Draft::default();
        let Some(id) = self.rng.pick(&self.alive()) else { return Ok(()) };
        self.draft_cut_back(id, &mut draft);
        self.submit(draft)
    }

    /// A failed store must refuse all requests, and none of them may have an effect.
    pub(super) fn probe_stopped(&mut self) -> CheckResult {
        for id in self.alive() {
            let mut draft = Draft::default();
            // Open operations may or may not count, so any base offset is possible.
            draft.ends.insert(id, self.checker.end(id));
            self.draft_append(id, &mut draft);
            let (_, submission, _) = draft.submissions.remove(0);
            let answer = self.engine().step(vec![submission]).remove(0);
            if !matches!(answer, CommitterResponse::Refused(LogError::Failed { .. })) {
                return Err(format!("after a failure the store responded {answer:?}"));
            }
        }
        Ok(())
    }

    /// An append from a writer that was replaced.
    pub(super) fn stale_append(&mut self) -> CheckResult {
        let Some(id) = self.rng.pick(&self.alive()) else { return Ok(()) };
        let mut draft = Draft::default();
        self.draft_append(id, &mut draft);
        let (_, submission, _) = draft.submissions.remove(0);
        self.open(id)?;
        match self.engine().step(vec![submission]).remove(0) {
            CommitterResponse::Refused(LogError::Fenced { .. }) => self.tally.refused_fenced += 1,
            other => return Err(format!("the response to a stale append was {other:?}")),
        }
        Ok(())
    }

    /// Runs tasks until the WAL has space. Returns false if the disk is too full for that.
    fn make_room(&mut self, bytes: usize) -> CheckResult<bool> {
        while self.engine().failure().is_none() && !self.engine().has_room(bytes) {
            match self.engine().run_task() {
                Some(WriterReport::Stalled(_)) => {
                    self.tally.stalls += 1;
                    return if self.full {
                        Ok(false)
                    } else {
                        Err("stalled although the disk is not full".into())
                    };
                }
                Some(report) => self.note(&report),
                None => return Err("the disk is full, and no task can free space".into()),
            }
        }
        Ok(true)
    }

    pub(super) fn note(&mut self, report: &WriterReport) {
        self.tally.tasks += 1;
        self.tally.recycled += u64::from(matches!(report, WriterReport::Released(_)));
    }

    fn draft_append(&mut self, id: PartitionId, draft: &mut Draft) {
        let (rng, open_partition) =
            (&self.rng, self.open_partitions.get_mut(&id).expect("it is open"));
        open_partition.epoch += u32::from(rng.percent(2));
        let count = if rng.percent(80) { 1 } else { 1 + rng.below(3) };
        let (mut batches, mut attempts, mut bytes, mut records) = (Vec::new(), Vec::new(), 0, 0);
        for _ in 0..count {
            let count = 1 + rng.below(5);
            self.time += rng.below(3) as i64;
            let batch = make_batch(rng, count as u32, some_bytes(rng), self.time);
            let header = BatchHeader::parse(&batch).expect("batches are well-formed");
            bytes += batch.len() + FRAME_BYTES;
            records += count;
            attempts.push((count, batch.clone()));
            batches.push((header, batch));
            if draft.bytes + bytes > STEP_BYTES_MAX {
                break;
            }
        }
        let end = draft.ends.entry(id).or_insert_with(|| self.checker.end(id));
        let append = AppendRequest {
            partition: id,
            generation: open_partition.generation,
            epoch: LeaderEpoch(open_partition.epoch),
            base: Offset(*end),
            batches,
            scarab_ids: ScarabIds::From(None),
            may_use_reserve: false,
        };
        *end += records;
        draft.bytes += bytes;
        let attempt = Attempt::Append { epoch: open_partition.epoch, batches: attempts };
        draft.submissions.push((id, CommitterRequest::Append(append), attempt));
    }

    fn draft_cut_back(&mut self, id: PartitionId, draft: &mut Draft) {
        let end = *draft.ends.entry(id).or_insert_with(|| self.checker.end(id));
        let back = if self.rng.percent(75) { 30 } else { end + 1 };
        let end = end.saturating_sub(self.rng.below(back));
        let generation = self.open_partitions[&id].generation;
        let submission = CommitterRequest::Truncate { partition: id, generation, end: Offset(end) };
        draft.submissions.push((id, submission, Attempt::Truncate { end }));
        draft.bytes += FRAME_BYTES;
        draft.cut_back.insert(id);
    }

    fn submit(&mut self, draft: Draft) -> CheckResult {
        // A caller that does not wait for space gets an error.
        let patient = !self.rng.percent(10);
        if patient && !self.make_room(draft.bytes)? {
            return Ok(());
        }
        let (mut attempts, mut submissions) = (Vec::new(), Vec::new());
        for (id, submission, attempt) in draft.submissions {
            self.checker.attempted(id, attempt.clone());
            submissions.push(submission);
            attempts.push((id, attempt));
        }
        let answers = self.engine().step(submissions);
        self.tally.operations += attempts.len() as u64;
        let mut refused = BTreeSet::new();
        for ((id, attempt), answer) in attempts.into_iter().zip(answers) {
            self.handle_result(id, &attempt, answer, &mut refused)?;
        }
        if self.engine().failure().is_none() {
            for id in refused {
                self.open(id)?;
            }
        }
        Ok(())
    }

    fn handle_result(
        &mut self,
        id: PartitionId,
        attempt: &Attempt,
        answer: CommitterResponse,
        refused: &mut BTreeSet<PartitionId>,
    ) -> CheckResult {
        match (attempt, answer) {
            (Attempt::Append { batches, .. }, CommitterResponse::Appended(appended)) => {
                self.tally.appends += 1;
                self.tally.batches += batches.len() as u64;
                self.checker.acknowledged(id, appended.into_inner().end.0)
            }
            (Attempt::Truncate { .. }, CommitterResponse::Truncated(end)) => {
                self.tally.truncations += 1;
                let epoch = self.engine().partitions[&id].last_epoch().0;
                if let Some(open) = self.open_partitions.get_mut(&id) {
                    self.tally.lower_epochs += u64::from(epoch < open.epoch);
                    open.epoch = epoch;
                }
                self.checker.acknowledged(id, end.into_inner().0)
            }
            // The operation stays open, because a part of it may be on disk.
            (_, CommitterResponse::Refused(LogError::Failed { .. })) => Ok(()),
            (_, CommitterResponse::Refused(LogError::WalFull | LogError::TooLarge { .. })) => {
                self.tally.refused_full += 1;
                refused.insert(id);
                self.checker.refused(id);
                Ok(())
            }
            (_, CommitterResponse::Refused(LogError::DiskFull { .. })) if self.full => {
                self.tally.refused_full += 1;
                refused.insert(id);
                self.checker.refused(id);
                Ok(())
            }
            (_, CommitterResponse::Refused(LogError::Fenced { .. })) if refused.contains(&id) => {
                self.checker.refused(id);
                Ok(())
            }
            (_, answer) => Err(format!("{id}: the response to {attempt:?} was {answer:?}")),
        }
    }
}
