//! The partitions, and the effects of the coordinator.

use super::producer::{GROUP, SentStep, Step, TRANSACTION_TIMEOUT_MS};
use super::{Event, TransactionSimulation, moment};
use crate::checker::CheckResult;
use pyralog_env::MonotonicTime;
use pyralog_groups::*;
use pyralog_log::{BatchAdmission, ProducerTransactions};
use pyralog_model::{
    IdBlocks, LogNumber, Offset, TransactionId, TransactionMarker, TransactionOutcome,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

const MARKER_RETRY_MS: u64 = 300;

#[derive(Debug, Default)]
pub(super) struct SimPartition {
    /// By producer id: the product's state, and the checker's numbers of the batches without a marker.
    producers: BTreeMap<i64, (ProducerTransactions, Vec<usize>)>,
    /// Sequence numbers recognise a repetition of these.
    stored: BTreeSet<usize>,
    /// When the last consent for each producer id was requested.
    consents: BTreeMap<i64, MonotonicTime>,
}

/// The sender of a request that the coordinator has not answered yet.
#[derive(Debug)]
pub(super) enum Caller {
    Producer(SentStep),
    Participant(SentStep),
    Marker(u64, TransactionId),
    FinalCheck,
}

pub(super) struct MarkerDelivery {
    name: String,
    marker: TransactionMarker,
    missing: Vec<Participant>,
}

impl TransactionSimulation {
    pub(super) fn receive(&mut self, mut sent: SentStep) -> CheckResult {
        sent.arrived = Some(self.now);
        self.tally.late_requests +=
            u64::from(self.producers[sent.index].state.transaction > sent.sender.transaction);
        match sent.step {
            Step::Write(_) => self.store(sent, None),
            _ => self.ask_coordinator(sent),
        }
    }

    pub(super) fn ask_coordinator(&mut self, sent: SentStep) -> CheckResult {
        let sender = sent.sender;
        let (producer, is_new) =
            (|| sender.epoch.expect("Init comes first"), sender.has_new_protocol);
        let connection = Some(SocketAddr::from((Ipv4Addr::from_bits(sender.connection as u32), 1)));
        let timeout_ms = if sender.name == 0 { 3_600_000 } else { TRANSACTION_TIMEOUT_MS as i32 };
        let (action, connection) = match sent.step.clone() {
            Step::Init => {
                (ProducerAction::Init { timeout_ms, recovering: sender.epoch }, connection)
            }
            Step::Add(it) => (ProducerAction::Add(producer(), [it].into()), connection),
            Step::Write(it) if is_new => (ProducerAction::Add(producer(), [it].into()), None),
            Step::Write(it @ Participant::Group(_)) => {
                (ProducerAction::Verify(producer(), [it].into()), connection)
            }
            Step::Write(it) => (ProducerAction::Verify(producer(), [it].into()), None),
            Step::End(outcome) => (
                ProducerAction::End { producer: producer(), outcome, raises_epoch: is_new },
                connection,
            ),
        };
        let request = TransactionRequest::Producer(ProducerRequest {
            name: sender.name.to_string(),
            connection,
            action,
        });
        let caller = if matches!(sent.step, Step::Write(_)) {
            Caller::Participant(sent)
        } else {
            Caller::Producer(sent)
        };
        self.call(caller, GroupRequest::Transaction(request))
    }

    /// A participant gets a write, at first without consent.
    pub(super) fn store(&mut self, sent: SentStep, consent: Option<TransactionId>) -> CheckResult {
        let (producer, number) =
            (sent.sender.epoch.expect("Init comes first"), sent.sender.transaction);
        let is_stored = match (&sent.step, consent) {
            (Step::Write(Participant::Partition(id)), _) => {
                let SimPartition { producers, stored, consents } =
                    &mut self.partitions[id.partition.0 as usize];
                let (state, open) = producers.entry(producer.id).or_default();
                consents.extend(consent.and(sent.arrived).map(|asked| (producer.id, asked)));
                let is_expired = self.consents_expire
                    && consent.is_none()
                    && state.open.is_some_and(|open| open.epoch == producer.epoch)
                    && consents
                        .get(&producer.id)
                        .is_none_or(|it| *it + CONSENT_LIFETIME <= self.now);
                if !is_expired
                    && self.rules.admit_batch(state, producer.epoch, consent)
                        == BatchAdmission::Accepted
                    && stored.insert(number)
                {
                    state.add_batch(producer.epoch, Offset::ZERO, Offset::ZERO);
                    open.push(number);
                }
                !is_expired && stored.contains(&number)
            }
            (_, Some(transaction)) => {
                let commit = offset_commit(sent.sender.name, number);
                return self.call(
                    Caller::Producer(sent),
                    GroupRequest::CommitInTransaction {
                        commit,
                        producer: producer.id,
                        transaction,
                    },
                );
            }
            (_, None) => false,
        };
        self.tally.refused_batches += u64::from(!is_stored && consent.is_some());
        self.transmit(match (is_stored, consent) {
            (true, _) => Event::Answer(sent, Ok(TransactionResponse::Done)),
            (false, None) => Event::AskForConsent(sent),
            (false, Some(_)) => Event::Answer(sent, Err(TransactionError::Concurrent)),
        });
        Ok(())
    }

    /// True for a partition in which this producer has an open transaction.
    pub(super) fn lacks_marker(&self, participant: &Participant, producer: i64) -> bool {
        let Participant::Partition(id) = participant else { return false };
        let known = self.partitions[id.partition.0 as usize].producers.get(&producer);
        known.is_some_and(|(state, _)| state.open.is_some())
    }

    pub(super) fn send_markers(&mut self, id: TransactionId) {
        let Some(MarkerDelivery { marker, missing, .. }) = self.deliveries.get(&id) else { return };
        let (start, marker) = (self.broker.process_id, *marker);
        for participant in missing.clone() {
            self.transmit(Event::Marker(start, marker, participant));
        }
        self.after(MARKER_RETRY_MS, Event::SendMarkers(start, id));
    }

    pub(super) fn receive_marker(
        &mut self,
        start: u64,
        marker: TransactionMarker,
        participant: Participant,
    ) -> CheckResult {
        let Participant::Partition(id) = participant else {
            let request = TransactionRequest::EndOffsets(GROUP.to_owned(), marker);
            return self.call(
                Caller::Marker(start, marker.transaction),
                GroupRequest::Transaction(request),
            );
        };
        let (state, open) = self.partitions[id.partition.0 as usize]
            .producers
            .entry(marker.producer.id)
            .or_default();
        if self.rules.admits_marker(state, &marker) {
            state.add_marker(marker, Offset::ZERO);
            open.drain(..).try_for_each(|number| self.checker.shown(number, marker.outcome))?;
        }
        self.tally.late_markers += u64::from(!open.is_empty());
        self.transmit(Event::MarkerStored(start, marker.transaction, participant));
        Ok(())
    }

    pub(super) fn marker_stored(
        &mut self,
        transaction: TransactionId,
        participant: &Participant,
    ) -> CheckResult {
        let Some(delivery) = self.deliveries.get_mut(&transaction) else { return Ok(()) };
        delivery.missing.retain(|missing| missing != participant);
        if !delivery.missing.is_empty() {
            return Ok(());
        }
        let name = self.deliveries.remove(&transaction).expect("it was found").name;
        self.step(CoordinatorInput::MarkersWritten { name, transaction })
    }

    /// Each block is replaced after a few ids.
    pub(super) fn lease_ids(&mut self) -> CheckResult {
        let first = self.next_number() << 32;
        let block = |size: u32| first..first + u64::from(size / 2) + 20;
        self.step(CoordinatorInput::IdsLeased(IdBlocks {
            producers: block(IdBlocks::PRODUCERS),
            transactions: block(IdBlocks::TRANSACTIONS),
        }))
    }

    pub(super) fn tick(&mut self) -> CheckResult {
        match self.broker.alarm.take_if(|alarm| *alarm <= self.now) {
            Some(_) => self.step(CoordinatorInput::Tick),
            None => Ok(()),
        }
    }

    pub(super) fn complete_append(&mut self) -> CheckResult {
        let before = self.committed_offsets();
        if self.fails(1) {
            self.tally.crashes += 1;
            self.broker.restart(&self.rng, moment(self.now))?;
            self.callers.clear();
            self.deliveries.clear();
            self.step(CoordinatorInput::Tick)?;
        } else {
            let records = self.broker.in_flight.take().expect("an append is in flight");
            let base = (!self.fails(2)).then(|| self.broker.log.append(records));
            let AppendOutcome { writes, stored, truncate_before } =
                self.broker.journal.appended(base);
            truncate_before.into_iter().for_each(|before| self.broker.log.trim(before));
            self.tally.checkpoints += u64::from(truncate_before.is_some());
            self.step(CoordinatorInput::Written { writes, stored })?;
        }
        for number in self.committed_offsets().difference(&before) {
            self.tally.offsets += 1;
            self.checker.shown(*number, TransactionOutcome::Commit)?;
        }
        Ok(())
    }

    pub(super) fn check_nothing_is_open(&mut self) -> CheckResult {
        if let Some(open) = self
            .partitions
            .iter()
            .flat_map(|it| it.producers.values())
            .find(|(_, open)| !open.is_empty())
        {
            return Err(format!("HANGING: a partition has {open:?}"));
        }
        self.call(Caller::FinalCheck, GroupRequest::Transaction(TransactionRequest::ListPending))?;
        self.call(Caller::FinalCheck, GroupRequest::Transaction(TransactionRequest::ListUnfinished))
    }

    fn committed_offsets(&self) -> BTreeSet<usize> {
        let group = self.broker.machine.stored().group(GROUP);
        group.iter().flat_map(|group| group.offsets.values()).map(|it| it.offset as usize).collect()
    }

    fn call(&mut self, waiting: Caller, request: GroupRequest) -> CheckResult {
        let caller = CallerId(self.next_number());
        self.callers.insert(caller, waiting);
        self.step(CoordinatorInput::Request { caller, request })
    }

    fn step(&mut self, input: CoordinatorInput) -> CheckResult {
        let (mut effects, start) = (Vec::new(), self.broker.process_id);
        self.broker.machine.step(moment(self.now), input, &mut effects);
        for effect in effects {
            match effect {
                CoordinatorEffect::Write { id, records } => self.broker.journal.push(id, &records),
                CoordinatorEffect::Respond { caller, response } => {
                    self.respond(caller, response)?
                }
                CoordinatorEffect::ReportTimeout(_) | CoordinatorEffect::ReportEviction(_) => {}
                CoordinatorEffect::LeaseIds(_) => {
                    self.after(self.rng.below(100), Event::IdsLeased(start))
                }
                CoordinatorEffect::SendMarkers { name, marker, participants } => {
                    self.deliveries.insert(
                        marker.transaction,
                        MarkerDelivery { name, marker, missing: participants },
                    );
                    let delay_ms = if self.fails(4) { self.rng.below(3_000) } else { 0 };
                    self.after(delay_ms, Event::SendMarkers(start, marker.transaction));
                }
            }
        }
        if let Some(records) = self.broker.journal.next(self.broker.machine.stored()) {
            self.broker.in_flight = Some(records);
            self.after(
                self.rng.below(if self.fails(1) { 1_500 } else { 10 }),
                Event::Appended(start),
            );
        }
        if let Some(next) = self
            .broker
            .machine
            .next_deadline()
            .filter(|next| self.broker.alarm.is_none_or(|alarm| *next < alarm))
        {
            self.broker.alarm = Some(next);
            self.after(next.since(self.now).as_millis() as u64, Event::Tick(start));
        }
        Ok(())
    }

    fn respond(
        &mut self,
        caller: CallerId,
        response: Result<GroupResponse, GroupError>,
    ) -> CheckResult {
        let answer = match response {
            Ok(GroupResponse::Transaction(answer)) => answer,
            Ok(_) => Ok(TransactionResponse::Done),
            Err(_) => Err(TransactionError::Concurrent),
        };
        match (self.callers.remove(&caller).ok_or("a request got two responses")?, answer) {
            (Caller::Participant(sent), Ok(TransactionResponse::Consent(id))) => {
                self.transmit(Event::Consent(sent, id))
            }
            (Caller::Participant(sent) | Caller::Producer(sent), answer) => {
                self.transmit(Event::Answer(sent, answer))
            }
            (Caller::Marker(start, id), Ok(_)) => {
                self.transmit(Event::MarkerStored(start, id, Participant::Group(GROUP.to_owned())))
            }
            (Caller::Marker(..), Err(_)) => {}
            (Caller::FinalCheck, Ok(TransactionResponse::Pending(open))) if open.is_empty() => {}
            (Caller::FinalCheck, Ok(TransactionResponse::Listed(open))) if open.is_empty() => {}
            (Caller::FinalCheck, open) => {
                return Err(format!("HANGING: the coordinator has {open:?}"));
            }
        }
        Ok(())
    }
}

/// Each transactional id commits the offset of its own partition.
fn offset_commit(name: u32, number: usize) -> CommitOffsets {
    let partition = TopicPartition { topic: "input".to_owned(), partition: name };
    let committed =
        CommittedOffset { offset: number as i64, leader_epoch: -1, metadata: String::new() };
    let offsets = vec![OffsetToCommit { partition, log: LogNumber(2), committed }];
    CommitOffsets {
        group: GROUP.to_owned(),
        generation: -1,
        member: String::new(),
        instance: None,
        offsets,
    }
}
