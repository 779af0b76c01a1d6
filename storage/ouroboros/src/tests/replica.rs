//! A simulated store with one partition: a committer whose requests complete later, a log, and the
//! producers that wait for answers.

use crate::{
    CaughtUp, Chunk, LogEnd, Member, MemberEffect, MemberEvent, MemberIncarnation, MemberMessage,
    OuroborosMutation, Sealed, Ticket,
};
use pyralog_env::sim::SeededRandom;
use pyralog_model::{BootNumber, LeaderEpoch, Offset, StoreId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The values of a chunk. Each value is written by one producer request.
pub type Values = Vec<u32>;
pub type Message = MemberMessage<Values>;

/// Small, so that flow control stops the streams often.
const WINDOW_BYTES: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub epoch: LeaderEpoch,
    pub value: u32,
}

/// Something that leaves the store.
#[derive(Debug)]
pub enum Output {
    Message(StoreId, Message),
    /// The producer of the value gets the offset of its record.
    Answer(u32, u64),
    Committed(Offset),
    Sealed(Sealed),
    CaughtUp(CaughtUp),
    ProposeSeal(LeaderEpoch),
}

#[derive(Debug, Clone)]
enum Request {
    Append(Chunk<Values>),
    Truncate(u64),
    StartAt(u64),
    Stop,
}

#[derive(Debug)]
enum Question {
    EpochEnd { ticket: Ticket, epoch: LeaderEpoch },
    Read { ticket: Ticket, from: Offset, below: Offset, bytes_max: u32 },
}

/// What happened in a store.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplicaCounts {
    pub truncations: u64,
    /// Appends of a lower epoch than the store once held.
    pub lower_epochs: u64,
    /// Messages with records that were not stable yet.
    pub overlaps: u64,
    pub withdrawals: u64,
}

/// The disk of a running store at some moment.
#[derive(Debug, Clone)]
pub struct Snapshot {
    pub log_start: u64,
    pub log: Vec<Record>,
    committed: Offset,
}

pub struct Replica {
    pub store: StoreId,
    pub incarnation: MemberIncarnation,
    pub member: Member,
    /// The first start after the last crash.
    pub intact_since: BootNumber,
    /// The first start after the last roll-back.
    pub rolled_back_before: BootNumber,
    /// The offset of the first record in `log`.
    pub log_start: u64,
    /// The durable records.
    pub log: Vec<Record>,
    /// The epoch in which this store takes writes.
    pub leads: Option<LeaderEpoch>,
    /// The greatest commit offset since the store exists.
    pub committed_max: Offset,
    pub outputs: Vec<Output>,
    pub counts: ReplicaCounts,
    pub violation: Option<String>,
    /// Counts the changes of the log.
    pub changes: u64,
    /// True if the member has handled an event since the last check.
    pub has_stepped: bool,
    /// The store runs a release whose syncs do not overlap.
    pub is_earlier_release: bool,
    /// The records that were ever staged here, with their offsets.
    ever_staged: BTreeSet<(u64, Record)>,
    /// The epoch in which this head has withdrawn records.
    withdrawn: Option<LeaderEpoch>,
    requests: VecDeque<(u64, Request)>,
    completions: VecDeque<MemberEvent<Values>>,
    old_completions: Vec<MemberEvent<Values>>,
    questions: Vec<(u64, Question)>,
    /// The records of the head, including those that are not durable yet.
    waiting: BTreeMap<u32, u64>,
    epoch_max: LeaderEpoch,
    mutation: Option<OuroborosMutation>,
}

impl Replica {
    pub fn new(store: StoreId, mutation: Option<OuroborosMutation>) -> Replica {
        let incarnation = MemberIncarnation { boot: BootNumber(1), generation: 1 };
        let member = Member::new(store, incarnation, LogEnd::default(), Offset::ZERO, WINDOW_BYTES);
        Replica {
            store,
            incarnation,
            member: member.with_mutation(mutation),
            intact_since: BootNumber(0),
            rolled_back_before: BootNumber(0),
            log_start: 0,
            log: Vec::new(),
            leads: None,
            committed_max: Offset::ZERO,
            outputs: Vec::new(),
            counts: ReplicaCounts::default(),
            violation: None,
            changes: 0,
            has_stepped: false,
            is_earlier_release: false,
            ever_staged: BTreeSet::new(),
            withdrawn: None,
            requests: VecDeque::new(),
            completions: VecDeque::new(),
            old_completions: Vec::new(),
            questions: Vec::new(),
            waiting: BTreeMap::new(),
            epoch_max: LeaderEpoch::default(),
            mutation,
        }
    }

    pub fn end(&self) -> u64 {
        self.log_start + self.log.len() as u64
    }

    pub fn log_end(&self) -> LogEnd {
        let epoch = self.log.last().map_or(LeaderEpoch::default(), |record| record.epoch);
        LogEnd { epoch, end: Offset(self.end()) }
    }

    pub fn record(&self, offset: u64) -> Option<Record> {
        self.log.get(usize::try_from(offset.checked_sub(self.log_start)?).ok()?).copied()
    }

    /// True if the log has these first records, except for those that retention has removed.
    pub fn has_all(&self, records: &[Record]) -> bool {
        let kept = (self.log_start as usize).min(records.len());
        let in_log = self.log.get(..records.len() - kept);
        self.end() >= records.len() as u64 && in_log == Some(&records[kept..])
    }

    /// True if the other log has all records of this one that it has not removed. It may lack the last
    /// ones if it has staged them.
    pub fn is_prefix_of(&self, other: &Replica) -> bool {
        let mut records =
            (self.log_start..).zip(&self.log).filter(|(offset, _)| *offset >= other.log_start);
        self.log_start <= other.end()
            && records.all(|(offset, record)| match other.record(offset) {
                Some(theirs) => theirs == *record,
                None => other.ever_staged.contains(&(offset, *record)),
            })
    }

    /// The record at this offset, also if it is not durable yet.
    fn staged_record(&self, offset: u64) -> Option<Record> {
        self.record(offset).or_else(|| {
            let chunk = self
                .next_appends()
                .find(|chunk| (chunk.first.0..chunk.next.0).contains(&offset))?;
            Some(Record {
                epoch: chunk.epoch,
                value: chunk.payload[(offset - chunk.first.0) as usize],
            })
        })
    }

    fn next_appends(&self) -> impl Iterator<Item = &Chunk<Values>> {
        self.requests.iter().map_while(|(generation, request)| match request {
            Request::Append(chunk) if *generation == self.incarnation.generation => Some(chunk),
            _ => None,
        })
    }

    /// The committer begins to sync the queued appends.
    pub fn stage(&mut self) {
        let Some(end) = self.next_appends().last().map(|chunk| chunk.next) else { return };
        for offset in self.end()..end.0 {
            self.ever_staged.extend(self.staged_record(offset).map(|record| (offset, record)));
        }
        self.step(MemberEvent::Staged(end));
    }

    /// The disk of the head refuses the queued appends.
    pub fn withdraw(&mut self) {
        if self.leads.is_none() || self.next_appends().next().is_none() {
            return;
        }
        self.counts.withdrawals += 1;
        self.requests.clear();
        let end = self.end();
        self.waiting.retain(|_, offset| *offset < end);
        if !self.is(OuroborosMutation::WithdrawnOffsetsReused) {
            self.withdrawn = self.leads;
            self.step(MemberEvent::Withdrawn);
        }
    }

    /// An earlier release neither sends nor reads the flag.
    fn drop_flag(&self, message: &mut Message) {
        if let Some(overlaps) = message.overlaps_mut() {
            *overlaps &= !self.is_earlier_release;
        }
        assert!(!(self.is_earlier_release && matches!(message, MemberMessage::Stable { .. })));
    }

    /// True if nothing happens without a further event.
    pub fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.completions.is_empty() && self.questions.is_empty()
    }

    fn is(&self, mutation: OuroborosMutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn step(&mut self, mut event: MemberEvent<Values>) {
        if let MemberEvent::Received { message, .. } = &mut event {
            self.drop_flag(message);
        }
        self.has_stepped = true;
        let mut effects = Vec::new();
        let committed = self.member.committed();
        self.member.step(event, &mut effects);
        if self.member.committed() < committed {
            self.violation = Some("the commit offset went back".into());
        }
        assert!(effects.len() <= 12, "too many effects: {effects:?}");
        for effect in effects {
            self.perform(effect);
        }
    }

    fn perform(&mut self, effect: MemberEffect<Values>) {
        let generation = self.incarnation.generation;
        match effect {
            MemberEffect::Send { to, mut message } => {
                self.drop_flag(&mut message);
                if let MemberMessage::Records { chunk, source_end, .. } = &message {
                    self.counts.overlaps += u64::from(chunk.next > *source_end);
                }
                self.outputs.push(Output::Message(to, message));
            }
            MemberEffect::Stop => {
                self.leads = None;
                self.requests.push_back((generation, Request::Stop));
            }
            MemberEffect::Lead { epoch } => self.leads = Some(epoch),
            MemberEffect::Follow { .. } => self.waiting.clear(),
            MemberEffect::Committed(end) => self.on_committed(end),
            MemberEffect::Append(chunk) => {
                self.requests.push_back((generation, Request::Append(chunk)))
            }
            MemberEffect::Truncate { end } => {
                self.refuse_producers();
                self.requests.push_back((generation, Request::Truncate(end.0)))
            }
            MemberEffect::StartAt { start } => {
                self.refuse_producers();
                self.requests.push_back((generation, Request::StartAt(start.0)))
            }
            MemberEffect::FindEpochEnd { ticket, epoch } => {
                self.questions.push((generation, Question::EpochEnd { ticket, epoch }))
            }
            MemberEffect::Read { ticket, from, below, bytes_max } => {
                self.questions.push((generation, Question::Read { ticket, from, below, bytes_max }))
            }
            MemberEffect::ReportSealed(sealed) => self.outputs.push(Output::Sealed(sealed)),
            MemberEffect::ReportCaughtUp(report) => self.outputs.push(Output::CaughtUp(report)),
            MemberEffect::ProposeSeal { epoch } => self.outputs.push(Output::ProposeSeal(epoch)),
            MemberEffect::Fail(reason) => {
                self.violation = Some(format!("store {} fails: {reason}", self.store.0))
            }
        }
    }

    /// Their records are removed.
    fn refuse_producers(&mut self) {
        if !self.is(OuroborosMutation::RemovedRecordAnswered) {
            self.waiting.clear();
        }
    }

    fn on_committed(&mut self, end: Offset) {
        self.committed_max = self.committed_max.max(end);
        self.outputs.push(Output::Committed(end));
        if self.leads.is_some() {
            let waiting = std::mem::take(&mut self.waiting);
            let (answered, waiting) = waiting.into_iter().partition(|(_, offset)| *offset < end.0);
            self.waiting = waiting;
            let answered: BTreeMap<u32, u64> = answered;
            self.outputs.extend(answered.into_iter().map(|(v, offset)| Output::Answer(v, offset)));
        }
    }

    /// A producer writes a value, or repeats a request without an answer. Does nothing if the store
    /// does not lead.
    pub fn produce(&mut self, value: u32) {
        let Some(epoch) = self.leads.filter(|_| self.leads != self.withdrawn) else { return };
        self.has_stepped = true;
        let mut end = self.end();
        let mut found = self.log.iter().position(|record| record.value == value);
        found = found.map(|index| index + self.log_start as usize);
        for (generation, request) in &self.requests {
            if let Request::Append(chunk) = request
                && *generation == self.incarnation.generation
            {
                if chunk.payload.contains(&value) {
                    found = Some(end as usize);
                }
                end = chunk.next.0;
            }
        }
        let offset = match found {
            Some(offset) => offset as u64,
            None => {
                let (first, next) = (Offset(end), Offset(end + 1));
                let chunk = Chunk { epoch, first, next, bytes: 1, payload: vec![value] };
                let generation = self.incarnation.generation;
                self.requests.push_back((generation, Request::Append(chunk)));
                end
            }
        };
        if offset < self.member.committed().0 && !self.member.can_commit() {
            return; // Refused: the record may be in too few stores.
        }
        let is_committed = offset < self.member.committed().0
            || found.is_some() && self.is(OuroborosMutation::RetryAnsweredAtOnce);
        if is_committed {
            self.outputs.push(Output::Answer(value, offset));
        } else {
            self.waiting.insert(value, offset);
        }
    }

    /// Performs one request of the committer, delivers one completion, or answers one question.
    pub fn work(&mut self, random: &mut SeededRandom) {
        self.stage();
        match random.below(3) {
            0 if !self.requests.is_empty() => self.commit_next(),
            0 | 1 if !self.completions.is_empty() => {
                let event = self.completions.pop_front().expect("it is not empty");
                self.step(event);
            }
            _ if self.questions.is_empty() => self.commit_next(),
            _ => self.answer_next(random),
        }
    }

    /// Answers one question, if there is any.
    pub fn answer_next(&mut self, random: &mut SeededRandom) {
        if self.questions.is_empty() {
            return;
        }
        let next = random.below(self.questions.len() as u64) as usize;
        let (generation, question) = self.questions.swap_remove(next);
        let answer = self.answer(question, random);
        if generation == self.incarnation.generation {
            self.step(answer);
        }
    }

    /// Delivers the completions of earlier incarnations. Only a planted bug keeps them.
    pub fn complete_old_requests(&mut self) {
        for event in std::mem::take(&mut self.old_completions) {
            self.step(event);
        }
    }

    /// Performs one request of the committer.
    pub fn commit_next(&mut self) {
        let Some((generation, request)) = self.requests.pop_front() else { return };
        if generation != self.incarnation.generation
            && !self.is(OuroborosMutation::OldAppendAccepted)
        {
            return;
        }
        self.changes += 1;
        let event = match request {
            Request::Append(chunk) => {
                if chunk.first.0 != self.end() || chunk.epoch < self.log_end().epoch {
                    if generation == self.incarnation.generation {
                        self.violation = Some("an append does not continue the log".into());
                    }
                    return;
                }
                self.counts.lower_epochs += u64::from(chunk.epoch < self.epoch_max);
                self.epoch_max = self.epoch_max.max(chunk.epoch);
                let epoch = chunk.epoch;
                self.log.extend(chunk.payload.into_iter().map(|value| Record { epoch, value }));
                MemberEvent::Durable(Offset(self.end()))
            }
            Request::Truncate(end) => {
                self.check_truncation(end);
                self.counts.truncations += 1;
                self.log.truncate((end - self.log_start) as usize);
                MemberEvent::Truncated(self.log_end())
            }
            Request::StartAt(start) => {
                self.check_truncation(start);
                self.log.clear();
                self.log_start = start;
                MemberEvent::Truncated(self.log_end())
            }
            Request::Stop => MemberEvent::Stopped(self.log_end()),
        };
        self.completions.push_back(event);
    }

    /// I6: no store truncates below its own commit offset.
    fn check_truncation(&mut self, end: u64) {
        if end < self.committed_max.0 {
            self.violation = Some(format!(
                "I6: store {} truncates to {end}, below its commit offset {}, in {:?}",
                self.store.0,
                self.committed_max.0,
                self.member.assignment()
            ));
        }
    }

    fn answer(&self, question: Question, random: &mut SeededRandom) -> MemberEvent<Values> {
        match question {
            Question::EpochEnd { ticket, epoch } => {
                let last = self.log.iter().rposition(|record| record.epoch <= epoch);
                let found = last.map(|index| LogEnd {
                    epoch: self.log[index].epoch,
                    end: Offset(self.log_start + index as u64 + 1),
                });
                MemberEvent::EpochEnd { ticket, found, log_start: Offset(self.log_start) }
            }
            Question::Read { ticket, from, below, bytes_max } => {
                let chunk = self.staged_record(from.0).map(|first| {
                    let most = 1 + random.below(u64::from(bytes_max));
                    let offsets = from.0..below.0.min(from.0 + most);
                    let records = offsets.map_while(|offset| self.staged_record(offset));
                    let payload: Values = records
                        .take_while(|record| record.epoch == first.epoch)
                        .map(|record| record.value)
                        .collect();
                    let next = from.plus(payload.len() as u64);
                    let bytes = payload.len() as u32;
                    Chunk { epoch: first.epoch, first: from, next, bytes, payload }
                });
                MemberEvent::Read { ticket, chunk }
            }
        }
    }

    /// Gives a stopped store this log.
    pub fn restore(&mut self, log: Vec<Record>, log_start: u64, committed: u64) {
        (self.log, self.log_start) = (log, 0);
        self.delete_before(log_start);
        self.committed_max = Offset(committed);
        self.incarnation.generation += 1;
        self.reset_member(self.committed_max);
    }

    /// Restarts only the actors of the partition. Requests of the old ones may still be queued.
    pub fn restart_actors(&mut self, random: &mut SeededRandom) {
        for _ in 0..random.below(self.requests.len() as u64 + 1) {
            self.commit_next();
        }
        self.incarnation.generation += 1;
        let completions = std::mem::take(&mut self.completions);
        if self.mutation == Some(OuroborosMutation::OldCompletionAccepted) {
            self.old_completions.extend(completions);
        }
        self.reset_member(self.member.committed());
    }

    /// Restarts the store after a power failure. Some requests may have been completed.
    pub fn restart_store(&mut self, random: &mut SeededRandom) {
        for _ in 0..random.below(self.requests.len() as u64 + 1) {
            self.commit_next();
        }
        self.requests.clear();
        self.completions.clear();
        let boot = BootNumber(self.incarnation.boot.0 + 1);
        self.incarnation = MemberIncarnation { boot, generation: 1 };
        self.intact_since = boot;
        self.reset_member(Offset::ZERO);
    }

    /// Restarts the store after a clean stop, which stores the commit offset.
    pub fn restart_cleanly(&mut self, random: &mut SeededRandom) {
        let (intact_since, committed) = (self.intact_since, self.member.committed());
        self.restart_store(random);
        self.intact_since = intact_since;
        self.reset_member(committed);
    }

    pub fn snapshot(&self) -> Snapshot {
        let (log_start, log) = (self.log_start, self.log.clone());
        Snapshot { log_start, log, committed: self.member.committed() }
    }

    /// Restarts the store from a snapshot. For the store, that is a power failure.
    pub fn roll_back(&mut self, snapshot: Snapshot, random: &mut SeededRandom) {
        self.restart_store(random);
        self.rolled_back_before = self.incarnation.boot;
        (self.log_start, self.log) = (snapshot.log_start, snapshot.log);
        self.committed_max = snapshot.committed;
        self.reset_member(snapshot.committed);
    }

    fn reset_member(&mut self, committed: Offset) {
        let log = self.log_end();
        let member = Member::new(self.store, self.incarnation, log, committed, WINDOW_BYTES);
        self.member = member.with_mutation(self.mutation);
        self.leads = None;
        self.waiting.clear();
        self.questions.clear();
    }

    /// Removes old records, as retention does.
    pub fn delete_before(&mut self, start: u64) {
        let removed = start.saturating_sub(self.log_start).min(self.log.len() as u64);
        self.log.drain(..removed as usize);
        self.log_start += removed;
    }
}
