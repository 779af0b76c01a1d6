//! The producers. Each has one request in flight, and opens a new connection after a timeout.

use super::{Event, PARTITIONS, TransactionSimulation};
use crate::checker::CheckResult;
use pyralog_env::MonotonicTime;
use pyralog_groups::{Participant, TransactionError, TransactionResponse, TransactionResult};
use pyralog_model::TransactionOutcome::{self, Abort, Commit};
use pyralog_model::{PartitionId, ProducerEpoch};
use std::collections::VecDeque;

pub(super) const GROUP: &str = "workers";
/// The longer one outlasts the coordinator's wait for markers.
const REQUEST_TIMEOUTS_MS: [u64; 2] = [400, 1_300];
pub(super) const TRANSACTION_TIMEOUT_MS: u64 = 4_000;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Step {
    Init,
    Add(Participant),
    /// Sends a batch or an offset. Its content is the number of the transaction.
    Write(Participant),
    End(TransactionOutcome),
}

/// A request, with the state of its producer at that time.
#[derive(Debug, Clone)]
pub(super) struct SentStep {
    pub(super) step: Step,
    pub(super) index: usize,
    pub(super) sender: ProducerState,
    /// When it reached its server.
    pub(super) arrived: Option<MonotonicTime>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ProducerState {
    pub(super) name: u32,
    pub(super) has_new_protocol: bool,
    pub(super) epoch: Option<ProducerEpoch>,
    pub(super) connection: u64,
    /// The checker's number of the current transaction.
    pub(super) transaction: usize,
    attempt: u64,
}

#[derive(Debug)]
pub(super) struct Producer {
    pub(super) state: ProducerState,
    steps: VecDeque<Step>,
}

impl Producer {
    pub(super) fn has_stopped(&self) -> bool {
        self.steps.is_empty()
    }
}

impl TransactionSimulation {
    pub(super) fn start_producer(&mut self, name: u32) {
        let (has_new_protocol, connection) = (self.rng.percent(50), self.next_number());
        let state = ProducerState {
            name,
            has_new_protocol,
            epoch: None,
            connection,
            transaction: 0,
            attempt: 0,
        };
        self.producers.push(Producer { state, steps: [Step::Init].into() });
        self.send_step(self.producers.len() - 1, 0);
    }

    pub(super) fn send_step(&mut self, index: usize, attempt: u64) {
        let Producer { state, steps } = &mut self.producers[index];
        let Some(step) = steps.front().cloned().filter(|_| state.attempt == attempt) else {
            return;
        };
        state.attempt += 1;
        let sender = *state;
        if step == Step::End(Commit) {
            self.checker.commit_sent(sender.transaction);
        }
        self.transmit(Event::Request(SentStep { step, index, sender, arrived: None }));
        let timeout_ms = REQUEST_TIMEOUTS_MS[usize::from(self.rng.percent(25))];
        self.after(timeout_ms, Event::Timeout { producer: index, attempt: sender.attempt });
    }

    pub(super) fn time_out(&mut self, index: usize, attempt: u64) {
        let (connection, producer) = (self.next_number(), &mut self.producers[index]);
        if producer.state.attempt != attempt {
            return;
        }
        producer.state.connection = connection;
        // A producer that gives up a write aborts with a new epoch.
        if matches!(producer.steps.front(), Some(Step::Write(_))) && self.rng.percent(40) {
            producer.steps =
                [if producer.state.has_new_protocol { Step::End(Abort) } else { Step::Init }]
                    .into();
        }
        self.send_step(index, attempt);
    }

    pub(super) fn answer(&mut self, sent: &SentStep, answer: TransactionResult) -> CheckResult {
        let (index, ProducerState { name, transaction, attempt, .. }) = (sent.index, sent.sender);
        if self.producers[index].state.attempt != attempt {
            return Ok(());
        }
        let is_only_instance =
            self.producers.iter().filter(|it| it.state.name == name).count() == 1;
        let producer = &mut self.producers[index];
        producer.state.attempt += 1;
        match answer {
            Ok(response) => {
                if let TransactionResponse::Producer(epoch) = response {
                    producer.state.epoch = Some(epoch);
                }
                if let Some(Step::End(outcome)) = producer.steps.pop_front() {
                    *(if outcome == Commit {
                        &mut self.tally.commits
                    } else {
                        &mut self.tally.aborts
                    }) += 1;
                    self.checker.answered(transaction, outcome)?;
                }
                if producer.steps.is_empty() && !self.is_quiet() {
                    self.begin_transaction(index);
                }
            }
            Err(TransactionError::Concurrent | TransactionError::Unavailable(_)) => {}
            Err(TransactionError::Fenced) if name == 0 => {
                return Err(format!("FENCED: the only instance is fenced at {sent:?}"));
            }
            Err(error) => {
                self.tally.fenced += u64::from(error == TransactionError::Fenced);
                // Once another instance has ended a transaction, the outcome of the earlier one is forgotten.
                if sent.step == Step::End(Commit)
                    && (is_only_instance || error != TransactionError::Fenced)
                {
                    self.checker.answered(transaction, Abort)?;
                }
                producer.steps =
                    (sent.step != Step::Init).then_some(Step::Init).into_iter().collect();
            }
        }
        let pause_ms = self.rng.below(if self.fails(1) { 2 * TRANSACTION_TIMEOUT_MS } else { 30 });
        self.after(pause_ms, Event::Send { producer: index, attempt: attempt + 1 });
        Ok(())
    }

    fn begin_transaction(&mut self, index: usize) {
        let partitions =
            (0..PARTITIONS).map(|number| Participant::Partition(PartitionId::new(1, number)));
        let mut participants: Vec<_> =
            partitions.chain([Participant::Group(GROUP.to_owned())]).collect();
        for _ in 0..self.rng.below(PARTITIONS.into()) {
            participants.swap_remove(self.rng.below(participants.len() as u64) as usize);
        }
        let mut steps = VecDeque::new();
        for participant in &participants {
            // A faulty client forgets to add a participant.
            let ProducerState { epoch, has_new_protocol, .. } = self.producers[index].state;
            let is_early =
                steps.is_empty() && epoch.is_some_and(|it| self.lacks_marker(participant, it.id));
            let is_forgotten = self.fails(if is_early { 50 } else { 2 });
            if !has_new_protocol && !is_forgotten {
                steps.push_back(Step::Add(participant.clone()));
            }
            steps.push_back(Step::Write(participant.clone()));
        }
        steps.push_back(Step::End(if self.rng.percent(65) { Commit } else { Abort }));
        let producer = &mut self.producers[index];
        (producer.state.transaction, producer.steps) =
            (self.checker.begin(participants.len()), steps);
    }
}
