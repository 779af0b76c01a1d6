//! The coordinator of transactions. It shares its log, timers and failover with the groups.
//!
//! ```text
//!         Add              End, timeout, Init            all markers are committed
//!  Empty ─────▶ Ongoing ──────────────────────▶ Ending ───────────────────────────▶ Ended
//!                  ▲                                                                  │
//!                  └───────────────────────────── Add ────────────────────────────────┘
//! ```
//!
//! The requests of a transactional id form a queue, and it has at most one write in flight. `decisions`
//! says what the first request needs. A request that needs a write is decided again after it, so every
//! answer and every marker comes from the durable state. A deposed coordinator therefore does no harm.

mod connections;
mod decisions;
mod ids;
mod offsets;
mod queries;
mod recovered;

use super::GroupCoordinator;
use super::context::{AfterWrite, CoordinatorContext};
use super::input::{CallerId, CoordinatorEffect, GroupResponse};
use super::timers::Timer;
use crate::lost_offsets::EarlierLosses;
use crate::mutation::GroupMutation;
use crate::protocol::*;
use crate::record::{GroupRecord, StoredTransaction, TransactionRecord, TransactionState};
use connections::ProducerConnections;
use decisions::{Decision, DecisionContext};
use ids::IdSupply;
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode, TransactionId, TransactionMarker};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// How long a request waits for markers or ids.
const WAIT_MAX: Duration = Duration::from_secs(1);
const _: () = assert!(crate::CONSENT_LIFETIME.as_millis() < WAIT_MAX.as_millis());
/// The most requests in the queue of one transactional id.
const WAITING_MAX: usize = 256;
/// The state `Ended` is written after this time, unless the next transaction has begun. Written at once,
/// it would delay the first record of that transaction. A refused write is repeated after the same time.
const WRITE_DELAY: Duration = Duration::from_secs(1);

/// The state that is not in the log.
#[derive(Debug, Default)]
pub(super) struct TransactionCoordinator {
    number: u32,
    ids: IdSupply,
    by_name: BTreeMap<String, RunningTransaction>,
    /// The writes in flight that add pending offsets.
    offset_writes: usize,
}

#[derive(Debug, Default)]
struct RunningTransaction {
    waiting: VecDeque<WaitingRequest>,
    is_writing: bool,
    /// The state `Ended`, while the log still has `Ending`.
    ended: Option<Box<StoredTransaction>>,
    /// When the open transaction times out, or `ended` is written.
    due: Option<MonotonicTime>,
    connections: ProducerConnections,
}

#[derive(Debug)]
struct WaitingRequest {
    caller: CallerId,
    request: ProducerRequest,
    deadline: MonotonicTime,
}

/// The action after a write about transactions.
#[derive(Debug)]
pub(super) enum AfterTransactionWrite {
    /// Go on with the queue of this name. The first request gets the answer, if there is one.
    Continue(String, Option<TransactionResponse>),
    IdsWritten,
    ListParticipants(CallerId, BTreeSet<i64>),
    OffsetsAdded(CallerId, GroupTransaction, Vec<Result<(), GroupError>>),
    OffsetsEnded(CallerId, String),
    OffsetsLowered(CallerId, Vec<LoweredOffset>),
}

impl GroupCoordinator {
    /// Sets the number that markers and snapshots name.
    pub fn with_number(mut self, number: u32) -> GroupCoordinator {
        self.transactions.number = number;
        self
    }

    pub(super) fn handle_transaction_request(
        &mut self,
        caller: CallerId,
        request: TransactionRequest,
    ) {
        let result = match request {
            TransactionRequest::Producer(request) => {
                return self.queue_producer_request(caller, request);
            }
            TransactionRequest::FindParticipants(producers) => {
                return self.find_participants(caller, producers);
            }
            TransactionRequest::EndOffsets(group, marker) => {
                return self.end_offsets(caller, group, &marker);
            }
            TransactionRequest::AnnounceRecovery(ends) => {
                self.abort_incomplete(&ends);
                let losses = ends.ends.into_iter().map(|(of, end)| (of, vec![(end, i64::MAX)]));
                return self.lower_offsets(caller, &EarlierLosses(losses.collect()));
            }
            TransactionRequest::AnnounceCrash(mut ends) => {
                for (_, ms) in ends.values_mut().flatten() {
                    *ms = self.context.now.wall.latest.0.saturating_sub(*ms);
                }
                return self.lower_offsets(caller, &EarlierLosses(ends));
            }
            TransactionRequest::FindUnfinished(producers) => Ok(self.find_unfinished(&producers)),
            TransactionRequest::LeaseIds => self.check_ids().map(|()| TransactionResponse::Done),
            TransactionRequest::List => {
                Ok(self.list_transactions(self.stored.transactions.by_name.keys()))
            }
            TransactionRequest::ListUnfinished => {
                Ok(self.list_transactions(self.unfinished_names()))
            }
            TransactionRequest::Describe(name) => {
                Ok(TransactionResponse::Described(self.transaction(&name).cloned().map(Box::new)))
            }
            TransactionRequest::Snapshot => self.transaction_snapshot(),
            TransactionRequest::FindUnstable(group) => Ok(self.find_unstable(&group)),
            TransactionRequest::ListPending => Ok(self.list_pending()),
        };
        self.context.respond_transaction(caller, result);
    }

    /// After loading: sends the missing markers again, and gives each open transaction its full timeout.
    pub(super) fn resume_transactions(&mut self) {
        self.lease_ids();
        for name in self.stored.transactions.unfinished.clone() {
            self.transaction_stored(&name);
            self.advance_transaction(&name);
        }
    }

    /// All participants have committed the marker.
    pub(super) fn markers_written(&mut self, name: &str, id: TransactionId) {
        let Some(stored) = self.transaction(name) else { return };
        let is_current = stored.unfinished.as_ref().is_some_and(|it| it.id == id);
        if let (TransactionState::Ending(outcome), true) = (stored.state, is_current) {
            let ended = StoredTransaction {
                state: TransactionState::Ended(outcome),
                unfinished: None,
                ..*stored
            };
            let running = self.transactions.running(name);
            (running.ended, running.due) =
                (Some(Box::new(ended)), Some(self.context.now.monotonic + WRITE_DELAY));
            self.advance_transaction(name);
        }
    }

    pub(super) fn transaction_written(&mut self, then: AfterTransactionWrite, stored: bool) {
        match then {
            AfterTransactionWrite::Continue(name, answer) => {
                self.transactions.running(&name).is_writing = false;
                match (stored, answer) {
                    (false, _) => self.transaction_refused(&name),
                    (true, answer) => {
                        self.transaction_stored(&name);
                        answer.into_iter().for_each(|answer| self.answer_first(&name, Ok(answer)));
                    }
                }
                self.advance_transaction(&name);
            }
            AfterTransactionWrite::IdsWritten => self.ids_written(stored),
            AfterTransactionWrite::OffsetsAdded(caller, transaction, results) => {
                self.offsets_added(caller, transaction, stored.then_some(results))
            }
            AfterTransactionWrite::ListParticipants(caller, _)
            | AfterTransactionWrite::OffsetsEnded(caller, _)
            | AfterTransactionWrite::OffsetsLowered(caller, _)
                if !stored =>
            {
                self.context.respond_transaction(caller, Err(not_written()));
            }
            AfterTransactionWrite::ListParticipants(caller, producers) => {
                self.list_participants(caller, &producers)
            }
            AfterTransactionWrite::OffsetsEnded(caller, group) => {
                self.offsets_ended(caller, &group)
            }
            AfterTransactionWrite::OffsetsLowered(caller, lowered) => {
                self.context.respond_transaction(caller, Ok(TransactionResponse::Lowered(lowered)))
            }
        }
    }

    /// Forgets the transactional ids and the markers of groups that have been idle for too long.
    pub(super) fn expire_transactions(&mut self) {
        let oldest_ms =
            self.context.expiry_cutoff_ms(self.context.settings.transactions.id_expiration);
        let idle = self
            .stored
            .transactions
            .by_name
            .iter()
            .filter(|(_, it)| it.unfinished.is_none() && it.changed_ms <= oldest_ms);
        for name in idle.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            if self.transactions.running(&name).is_idle() {
                self.write_transaction(&name, None, None);
            }
        }
        self.expire_markers(oldest_ms);
    }

    /// Handles a timeout or a delayed write. Then decides the waiting requests in their order.
    pub(super) fn advance_transaction(&mut self, name: &str) {
        let now = self.context.now.monotonic;
        while !self.transactions.running(name).is_writing {
            let TransactionCoordinator { ids, by_name, .. } = &mut self.transactions;
            let running = by_name.get_mut(name).expect("`running` has added it");
            let stored = &self.stored.transactions;
            let current = running.ended.as_deref().or(stored.by_name.get(name));
            let mut context = DecisionContext { context: &self.context, stored, ids };
            let decision = if let (Some(current), Some(due)) = (current, running.due)
                && due <= now
            {
                running.due = Some(now + WRITE_DELAY);
                let decision = context.decide_when_due(current);
                if current.state == TransactionState::Ongoing
                    && matches!(decision, Decision::Write(..))
                {
                    self.context.effects.push(CoordinatorEffect::ReportTimeout(name.to_owned()));
                }
                decision
            } else if running.waiting.is_empty() {
                break;
            } else {
                context.decide(current, &running.waiting, &running.connections)
            };
            match decision {
                Decision::Answer(result) => self.answer_first(name, result),
                Decision::Write(next, answer) => self.write_transaction(name, Some(next), answer),
                Decision::Wait(result)
                    if running.waiting.front().is_some_and(|it| it.deadline <= now) =>
                {
                    self.answer_first(name, result)
                }
                Decision::Wait(_) => break,
            }
        }
        self.lease_ids_if_low();
        let (running, timer) =
            (self.transactions.running(name), Timer::Transaction(name.to_owned()));
        let next =
            running.due.into_iter().chain(running.waiting.front().map(|it| it.deadline)).min();
        match next.filter(|_| !running.is_writing) {
            Some(at) => self.context.timers.set(timer, at),
            None => self.context.timers.cancel(&timer),
        }
        if running.is_idle() && !self.stored.transactions.by_name.contains_key(name) {
            self.transactions.by_name.remove(name);
        }
    }

    /// The durable state, or `Ended` once the markers are committed.
    fn transaction(&self, name: &str) -> Option<&StoredTransaction> {
        let ended =
            self.transactions.by_name.get(name).and_then(|running| running.ended.as_deref());
        ended.or(self.stored.transactions.by_name.get(name))
    }

    fn queue_producer_request(&mut self, caller: CallerId, request: ProducerRequest) {
        // A batch need not wait while its producer adds other partitions.
        if let (ProducerAction::Verify(producer, participants), None) =
            (&request.action, request.connection)
            && let Some(id) =
                self.transaction(&request.name).and_then(|it| it.consent(*producer, participants))
        {
            return self.context.respond_transaction(caller, Ok(TransactionResponse::Consent(id)));
        }
        let name = request.name.clone();
        let waiting = &mut self.transactions.running(&name).waiting;
        if waiting.len() >= WAITING_MAX {
            return self.context.respond_transaction(caller, Err(TransactionError::Concurrent));
        }
        waiting.push_back(WaitingRequest {
            caller,
            request,
            deadline: self.context.now.monotonic + WAIT_MAX,
        });
        self.advance_transaction(&name);
    }

    fn answer_first(&mut self, name: &str, result: TransactionResult) {
        let running = self.transactions.running(name);
        let first = running.waiting.pop_front().expect("a decision belongs to the first request");
        // Most ids are idle, and should keep no buffer.
        if running.waiting.is_empty() {
            running.waiting.shrink_to_fit();
        }
        running.connections.remember(&first.request, &result);
        self.context.respond_transaction(first.caller, result);
    }

    fn write_transaction(
        &mut self,
        name: &str,
        next: Option<StoredTransaction>,
        answer: Option<TransactionResponse>,
    ) {
        let next = next.map(|next| {
            Box::new(StoredTransaction { changed_ms: self.context.now.wall.latest.0, ..next })
        });
        if let Some(next) =
            next.as_ref().filter(|_| self.context.has(GroupMutation::MarkersBeforeDecision))
        {
            self.context.send_markers(name, self.transactions.number, next);
        }
        self.transactions.running(name).is_writing = true;
        let then = AfterTransactionWrite::Continue(name.to_owned(), answer);
        self.context
            .write_transaction_record(TransactionRecord::Transaction(name.to_owned(), next), then);
    }

    /// Starts the timeout or the markers of the state that the log has now.
    fn transaction_stored(&mut self, name: &str) {
        let (stored, running) =
            (self.stored.transactions.by_name.get(name), self.transactions.running(name));
        if running.ended.take().is_some() {
            running.due = None;
        }
        // Leaders got consents until now. These must expire before an answer without all markers.
        if stored.is_some_and(|it| matches!(it.state, TransactionState::Ending(_))) {
            let deadline = self.context.now.monotonic + WAIT_MAX;
            running.waiting.iter_mut().for_each(|waiting| waiting.deadline = deadline);
        }
        let open = stored.filter(|it| it.state == TransactionState::Ongoing);
        let timeout = open.map(|open| Duration::from_millis(open.timeout_ms.into()));
        running.due =
            timeout.map(|timeout| running.due.unwrap_or(self.context.now.monotonic + timeout));
        if let Some(stored) = stored {
            self.context.send_markers(name, self.transactions.number, stored);
        }
    }

    fn transaction_refused(&mut self, name: &str) {
        for waiting in std::mem::take(&mut self.transactions.running(name).waiting) {
            self.context.respond_transaction(waiting.caller, Err(not_written()));
        }
    }
}

impl TransactionCoordinator {
    fn running(&mut self, name: &str) -> &mut RunningTransaction {
        self.by_name.entry(name.to_owned()).or_default()
    }
}

impl RunningTransaction {
    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && !self.is_writing
    }
}

impl CoordinatorContext {
    fn respond_transaction(&mut self, caller: CallerId, result: TransactionResult) {
        self.respond(caller, Ok(GroupResponse::Transaction(result)));
    }

    fn write_transaction_record(&mut self, record: TransactionRecord, then: AfterTransactionWrite) {
        self.write(vec![GroupRecord::Transaction(record)], AfterWrite::Transaction(then));
    }

    fn send_markers(&mut self, name: &str, coordinator: u32, stored: &StoredTransaction) {
        if let (TransactionState::Ending(outcome), Some(ending)) =
            (stored.state, &stored.unfinished)
        {
            let marker = TransactionMarker {
                producer: ending.producer,
                transaction: ending.id,
                coordinator,
                outcome,
            };
            let participants = ending.participants.iter().cloned().collect();
            self.effects.push(CoordinatorEffect::SendMarkers {
                name: name.to_owned(),
                marker,
                participants,
            });
        }
    }
}

fn not_written() -> TransactionError {
    let message = "the log of the transactions could not be written; try again";
    ApiError::new(ErrorCode::Unavailable, message).into()
}
