//! Runs one random operation.

use super::DurabilitySimulation;
use super::partition_model::ExpectedBatch;
use crate::batches::{make_batch, some_bytes};
use crate::checker::CheckResult;
use pyralog_log::{
    AppendRequest, CommitterRequest, CommitterResponse, LogError, ScarabIds, WriterReport,
    WriterTask,
};
use pyralog_model::{BatchHeader, Durability, LeaderEpoch, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

const PARTITIONS_MAX: usize = 6;
/// A WAL file holds 56 KiB.
const STEP_BYTES_MAX: usize = 40 << 10;

impl DurabilitySimulation {
    pub(super) fn operate(&mut self) -> CheckResult {
        if self.full && self.rng.percent(15) {
            self.full = false;
            self.disk.set_capacity(u64::MAX);
        }
        match self.rng.below(1_000) {
            0..600 => self.step(),
            600..700 => self.run_tasks(1),
            700..760 => self.run_tasks(u64::MAX),
            760..860 => self.read(),
            860..880 => self.move_start(),
            880..900 => self.seal(),
            900..920 => self.reopen(),
            920..935 => {
                let durability = self.some_durability();
                self.create(durability)
            }
            935..945 => self.delete(),
            945..960 => {
                self.full = true;
                self.disk.set_capacity(self.disk.used_bytes() + self.rng.below(12) * 4096);
                Ok(())
            }
            960..975 => self.end_cleanly(),
            _ => self.kill_process(),
        }
    }

    pub(super) fn some_durability(&self) -> Durability {
        let all = [Durability::Fsync, Durability::PageCache, Durability::Memory];
        self.rng.pick(&all).expect("three")
    }

    /// Appends to several partitions in one step.
    pub(super) fn step(&mut self) -> CheckResult {
        let ids = self.ids();
        let (mut drafts, mut bytes) = (Vec::new(), 0);
        let mut ends: BTreeMap<PartitionId, u64> = BTreeMap::new();
        for _ in 0..=self.rng.below(6) {
            let Some(id) = self.rng.pick(&ids).filter(|_| bytes < STEP_BYTES_MAX) else { break };
            let end = ends.entry(id).or_insert(self.models[&id].end());
            let (append, kept) = self.draft(id, *end);
            *end = kept.last().map_or(*end, |last| last.base + last.records);
            bytes += append.batches.iter().map(|(_, batch)| batch.len() + 80).sum::<usize>();
            drafts.push((id, append, kept));
        }
        if !self.make_room(bytes)? {
            return Ok(());
        }
        let appends = drafts.iter().map(|(_, append, _)| clone_of(append));
        let submissions = appends.map(CommitterRequest::Append).collect();
        let answers = self.engine().step(submissions);
        let mut refused = BTreeSet::new();
        for ((id, _, kept), answer) in drafts.into_iter().zip(answers) {
            self.handle_result(id, kept, answer, &mut refused)?;
        }
        for id in refused {
            if self.engine().failure().is_none() {
                self.open(id, false)?;
            }
        }
        self.check_memory()
    }

    fn draft(&mut self, id: PartitionId, end: u64) -> (AppendRequest, Vec<ExpectedBatch>) {
        let (mut batches, mut kept, mut base) = (Vec::new(), Vec::new(), end);
        let epoch = self.models[&id].epoch;
        for _ in 0..=self.rng.below(2) {
            let records = 1 + self.rng.below(4);
            self.time += 1;
            let bytes = some_bytes(&self.rng);
            let sent = make_batch(&self.rng, records as u32, bytes, self.time);
            batches.push((BatchHeader::parse(&sent).expect("well-formed"), sent.clone()));
            kept.push(ExpectedBatch { base, records, epoch, sent });
            base += records;
        }
        let append = AppendRequest {
            partition: id,
            generation: self.generations[&id],
            epoch: LeaderEpoch(epoch),
            base: Offset(end),
            batches,
            scarab_ids: ScarabIds::From(None),
            may_use_reserve: false,
        };
        (append, kept)
    }

    fn handle_result(
        &mut self,
        id: PartitionId,
        kept: Vec<ExpectedBatch>,
        answer: CommitterResponse,
        refused: &mut BTreeSet<PartitionId>,
    ) -> CheckResult {
        let model = self.models.get_mut(&id).expect("it exists");
        let hole_planted =
            self.options.mutation == Some(pyralog_log::LogMutation::UnsyncedRoundsSkipped);
        match (answer, model.durability) {
            (CommitterResponse::Appended(_), Durability::Fsync) => self.tally.synced_appends += 1,
            (CommitterResponse::Appended(_), Durability::PageCache) if hole_planted => {}
            (CommitterResponse::Accepted(_), Durability::PageCache) => self.tally.written_appends += 1,
            (CommitterResponse::Accepted(_), Durability::Memory) => self.tally.memory_appends += 1,
            (CommitterResponse::Refused(LogError::Failed { cause }), _) => {
                model.failed(kept);
                return self.on_failure(&cause);
            }
            (CommitterResponse::Refused(error), _)
                // There is space for one commit group, but a step can need two.
                if matches!(error, LogError::WalFull)
                    || self.full && matches!(error, LogError::DiskFull { .. }) =>
            {
                self.tally.refused_full += 1;
                refused.insert(id);
                return Ok(());
            }
            (CommitterResponse::Refused(LogError::Fenced { .. }), _) if refused.contains(&id) => {
                return Ok(());
            }
            (answer, durability) => {
                return Err(format!("{id}: the response to an append to {durability} was {answer:?}"));
            }
        }
        model.acknowledged(kept);
        Ok(())
    }

    /// Runs tasks until the WAL has space. Returns false if the disk is too full for that.
    fn make_room(&mut self, bytes: usize) -> CheckResult<bool> {
        while self.engine().failure().is_none() && !self.engine().has_room(bytes) {
            if !self.run_task()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn run_tasks(&mut self, count: u64) -> CheckResult {
        for _ in 0..count {
            if !self.engine().has_tasks() || !self.run_task()? {
                break;
            }
        }
        Ok(())
    }

    /// Returns false if there is no space for the task.
    fn run_task(&mut self) -> CheckResult<bool> {
        let mut synced = Vec::new();
        if let Some(WriterTask::Checkpoint { partitions, .. }) = self.engine().next_task() {
            synced.extend(partitions.iter().map(|log| (log.id(), log.bounds().1.0)));
        }
        match self.engine().run_task() {
            None => Err("the disk is full, and no task can free space".to_owned()),
            Some(WriterReport::Stalled(_)) if self.full => Ok(false),
            Some(WriterReport::Stalled(what)) => {
                Err(format!("stalled although the disk is not full: {what}"))
            }
            Some(WriterReport::Failed(cause)) => self.on_failure(&cause).map(|()| false),
            Some(_) => {
                self.tally.tasks += 1;
                for (id, end) in synced {
                    if let Some(model) = self.models.get_mut(&id) {
                        model.synced(end);
                    }
                }
                Ok(true)
            }
        }
    }

    /// Logs in memory must stay within their limits.
    fn check_memory(&mut self) -> CheckResult {
        let (of_log, of_all) = (self.options.memory_log_bytes, self.options.memory_bytes_max);
        let mut sum = 0;
        for id in self.ids() {
            let log = self.engine().partitions[&id].clone();
            let model = &self.models[&id];
            if model.durability == Durability::Memory {
                let bytes = log.sizes().tail_bytes;
                let (start, end) = log.bounds();
                if bytes > of_log.max(STEP_BYTES_MAX) && end.0 - start.0 > 4 {
                    return Err(format!("{id} takes {bytes} bytes of memory"));
                }
                self.tally.dropped += u64::from(start.0 > model.start());
                sum += bytes;
                self.is_there(id)?;
            }
        }
        match sum <= of_all && self.engine().memory_bytes() <= of_all as u64 {
            true => Ok(()),
            false => Err(format!("logs in memory take {sum} bytes, {of_all} is the most")),
        }
    }

    fn is_there(&mut self, id: PartitionId) -> CheckResult {
        let log = self.engine().partitions[&id].clone();
        let model = self.models.get_mut(&id).expect("it exists");
        model.is_there(&log).map_err(|what| format!("{id}: {what}"))
    }

    fn read(&mut self) -> CheckResult {
        let Some(id) = self.rng.pick(&self.ids()) else { return Ok(()) };
        self.is_there(id)?;
        let log = self.engine().partitions[&id].clone();
        let start = self.models[&id].start();
        match start.checked_sub(1).map(|before| log.read(Offset(before), 100)) {
            None | Some(Err(LogError::OutOfRange { .. })) => Ok(()),
            Some(other) => Err(format!("{id}: a read before the start returned {other:?}")),
        }
    }

    fn move_start(&mut self) -> CheckResult {
        let Some(id) = self.rng.pick(&self.ids()) else { return Ok(()) };
        self.is_there(id)?;
        let model = self.models.get_mut(&id).expect("it exists");
        let (start, end) = (model.start(), model.end());
        let to = start + self.rng.below(end - start + 1);
        model.ask_start(to);
        let moved = self.engine().move_start(id, Offset(to));
        let model = self.models.get_mut(&id).expect("it exists");
        match moved {
            Ok(Offset(moved)) if moved == to => {
                model.answer_start(to);
                if to > start {
                    // The expected records start here in any case.
                    model.synced(if model.durability == Durability::Memory { 0 } else { end });
                    self.tally.starts_moved += 1;
                }
                Ok(())
            }
            Ok(other) => Err(format!("{id}: the start was moved to {other}, not to {to}")),
            Err(LogError::DiskFull { .. }) if self.full => {
                model.refuse_start();
                Ok(())
            }
            Err(error) => self.on_failure(&error.to_string()),
        }
    }

    fn seal(&mut self) -> CheckResult {
        let Some(id) = self.rng.pick(&self.ids()) else { return Ok(()) };
        match self.engine().seal(id) {
            Ok(()) => {
                self.tally.sealed += 1;
                Ok(())
            }
            Err(LogError::DiskFull { .. }) if self.full => Ok(()),
            Err(error) => self.on_failure(&error.to_string()),
        }
    }

    fn reopen(&mut self) -> CheckResult {
        match self.rng.pick(&self.ids()) {
            Some(id) => self.open(id, false),
            None => Ok(()),
        }
    }

    pub(super) fn create(&mut self, durability: Durability) -> CheckResult {
        if self.models.len() >= PARTITIONS_MAX {
            return Ok(());
        }
        let id = PartitionId::new(self.next_log, 0);
        self.next_log += 1;
        self.creating.insert(id, durability);
        match self.engine().create(id, durability) {
            Ok(()) => {
                self.tally.created += 1;
                self.creating.remove(&id);
                self.models.insert(id, super::PartitionModel::new(durability));
                self.open(id, true)
            }
            Err(error) => self.on_failure(&error.to_string()),
        }
    }

    fn delete(&mut self) -> CheckResult {
        let ids = self.ids();
        let Some(id) = self.rng.pick(&ids).filter(|_| ids.len() > 3) else { return Ok(()) };
        self.deleting.insert(id);
        self.models.remove(&id);
        self.generations.remove(&id);
        match self.engine().step(vec![CommitterRequest::Close(id)]).remove(0) {
            CommitterResponse::Closed => {}
            other => return Err(format!("{id} was not closed: {other:?}")),
        }
        self.run_tasks(self.rng.below(3))?;
        if self.disk.is_off() || self.engine().failure().is_some() {
            return Ok(());
        }
        match self.engine().delete(id.log) {
            Ok(()) => {
                self.deleting.remove(&id);
                self.tally.deleted += 1;
                Ok(())
            }
            Err(error) => self.on_failure(&error.to_string()),
        }
    }

    /// A clean stop loses only the records in memory. Such a log continues at the same offset.
    fn end_cleanly(&mut self) -> CheckResult {
        if self.full || self.fault || self.disk.is_off() {
            return Ok(());
        }
        self.engine().finish_unsynced();
        self.engine().ask_to_finish();
        self.run_tasks(u64::MAX)?;
        if self.engine().has_tasks() || self.disk.is_off() {
            return Ok(());
        }
        self.tally.clean_ends += 1;
        let ends: Vec<(PartitionId, u64)> =
            self.models.iter().map(|(id, model)| (*id, model.end())).collect();
        self.tally.met += &self.disk.crash(self.rng.next());
        self.start(super::Crash::Cut)?;
        for (id, end) in ends {
            let now = self.models[&id].end();
            if now != end {
                return Err(format!("{id}: a clean end at {end} was followed by {now}"));
            }
        }
        Ok(())
    }

    fn kill_process(&mut self) -> CheckResult {
        match self.fault || self.disk.is_off() {
            true => Ok(()),
            false => self.kill(),
        }
    }
}

fn clone_of(append: &AppendRequest) -> AppendRequest {
    AppendRequest {
        batches: append.batches.clone(),
        scarab_ids: append.scarab_ids.clone(),
        ..*append
    }
}
