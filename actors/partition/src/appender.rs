//! Appends to a partition: admission, sequencing, queueing.
//!
//! ```text
//!  batches ──admission──▶ lock { check sequences, allocate offsets and ids, queue } ──▶ committer
//!                                                                                         │
//!  AppendResponse ◀── PendingAppend ◀── Durable<Appended> ◀───────── one sync ◀───────────┘
//! ```
//!
//! Admission limits the bytes in flight. A caller waits for its turn, and gets `overloaded` after
//! a timeout.
//!
//! One short lock covers the sequence check, the allocation and the queueing. So the committer
//! receives appends in the order of their offsets, nothing comes between the check of a batch and
//! its append, and Scarab ids increase with the offsets. A new leader continues above the last id in
//! its log.

mod hold;
mod key_window;
mod mirrored;
mod offset_allocator;
mod pending_append;
mod producer_sequences;
mod transactions;

pub use hold::{AppendHold, HeldEnd};
pub use pending_append::{AppendResponse, PendingAppend};

use crate::services::{PartitionServices, ScarabIdSource};
use crate::store::{CommitSlot, HighWatermark, StoreHandle};
use bytes::Bytes;
use key_window::KeyWindow;
use offset_allocator::OffsetAllocator;
use producer_sequences::{
    InFlightSessions, SequenceDecision, refusal, request_to_repeat, session_batch, session_of,
};
use pyralog_bugs::ClusterBug;
use pyralog_log::{
    AppendRequest, Appended, BatchAdmission, CommitterRequest, CommitterResponse,
    PartitionGeneration, PartitionLog, ProducerSession, ScarabIds, SequenceCheck, SessionBatch,
    SessionState,
};
use pyralog_model::{
    ApiError, BatchHeader, ErrorCode, HASHED_PRODUCER_ID_MIN, LeaderEpoch, LogicalTime, Offset,
    ProducerEpoch, ScarabId, TransactionId, TransactionMarker, TransactionOutcome, may_have_keys,
};
use pyralog_ouroboros::is_epoch_gap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use transactions::{AppendKind, InFlightTransactions, MarkerDecision};

/// Bytes of appends that one partition may have in flight.
const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;
// A semaphore counts permits as u32.
const _: () = assert!(IN_FLIGHT_BYTES_MAX <= u32::MAX as usize);
/// Records that may be stored without being on all copies of a partition.
const UNCOMMITTED_RECORDS_MAX: u64 = 1 << 20;
/// How long an append waits for admission.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an append waits until the copies of its partition have agreed on the next epoch.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait until the ids of this node exceed those of the previous leader. If its clock was
/// further ahead, records get no ids meanwhile.
const ID_WAIT_MAX: Duration = Duration::from_secs(1);

/// Appends to one partition, while this node has the only copy or leads the copies.
#[derive(Debug)]
pub struct PartitionAppender {
    log: Arc<PartitionLog>,
    store: StoreHandle,
    /// The end of the records that are as durable here as the log promises.
    durable: Arc<HighWatermark>,
    /// The end of the records that all copies have. `None` if there is only one copy.
    committed: Option<Arc<HighWatermark>>,
    /// One permit for each byte that may be in flight.
    admission: Arc<Semaphore>,
    state: Mutex<AppendState>,
    /// Held while a new generation is opened after a refusal.
    reopening: tokio::sync::Mutex<()>,
    /// True while the copies agree on the next epoch.
    paused: watch::Sender<bool>,
    is_closed: AtomicBool,
    /// Commits need a copy whose disk is full.
    has_full_copy: AtomicBool,
    services: PartitionServices,
    /// The log's settings want Scarab ids.
    assigns_ids: AtomicBool,
    /// Another node may append the same key to another partition of the log. The ids then decide which is newer.
    ids_order_keys: AtomicBool,
    /// The greatest id that the log had when this node began to lead.
    inherited_id: Option<ScarabId>,
}

#[derive(Debug)]
struct AppendState {
    offsets: OffsetAllocator,
    in_flight: InFlightSessions,
    keys: KeyWindow,
    /// The log is known to have at least this many partitions.
    log_partitions: u32,
    /// Each later leader will learn of this many partitions. 0 until this one has asked the other copies.
    confirmed_partitions: u32,
    transactions: InFlightTransactions,
    last_id: Option<ScarabId>,
    /// No append is queued while the sender exists.
    hold: Option<watch::Receiver<()>>,
}

/// The outcome of an attempt to queue an append.
enum AppendAttempt {
    /// The records will end at this offset.
    Queued(oneshot::Receiver<CommitterResponse>, Offset),
    /// The batch is a retry, and stored at these offsets.
    AlreadyStored(Appended),
    /// The sequence must be checked again once the appends in flight are decided.
    Wait(oneshot::Receiver<CommitterResponse>),
    /// An earlier append was refused, so the allocated offsets are void.
    Refused,
    /// The copies of the partition agree on the next epoch.
    Paused,
    /// A restore point holds appends back until the sender is dropped.
    Held(watch::Receiver<()>),
}

impl PartitionAppender {
    pub(crate) fn new(
        log: Arc<PartitionLog>,
        store: StoreHandle,
        (opened, epoch): (PartitionGeneration, LeaderEpoch),
        services: PartitionServices,
        (durable, committed): (Arc<HighWatermark>, Option<Arc<HighWatermark>>),
    ) -> PartitionAppender {
        let offsets = OffsetAllocator::begin_epoch(opened, epoch);
        let inherited_id = log.last_scarab_id();
        let now = store.clock().monotonic();
        let keys = KeyWindow::new(now, log.session_count(), log.hashed_session_capacity());
        PartitionAppender {
            log,
            store,
            durable,
            committed,
            admission: Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX)),
            state: Mutex::new(AppendState {
                offsets,
                in_flight: InFlightSessions::default(),
                keys,
                log_partitions: 0,
                confirmed_partitions: 0,
                transactions: InFlightTransactions::default(),
                last_id: inherited_id,
                hold: None,
            }),
            reopening: tokio::sync::Mutex::new(()),
            paused: watch::Sender::new(false),
            is_closed: AtomicBool::new(false),
            has_full_copy: AtomicBool::new(false),
            services,
            assigns_ids: AtomicBool::new(true),
            ids_order_keys: AtomicBool::new(false),
            inherited_id,
        }
    }

    /// The end of the records that are as durable here as the log promises.
    pub(crate) fn durable(&self) -> &Arc<HighWatermark> {
        &self.durable
    }

    /// The epoch of new records.
    pub fn epoch(&self) -> LeaderEpoch {
        self.state().offsets.epoch
    }

    pub(crate) fn bytes_in_flight(&self) -> usize {
        IN_FLIGHT_BYTES_MAX - self.admission.available_permits().min(IN_FLIGHT_BYTES_MAX)
    }

    pub(crate) fn set_assigns_ids(&self, assigns_ids: bool) {
        self.assigns_ids.store(assigns_ids, Ordering::Relaxed);
    }

    pub(crate) fn set_ids_order_keys(&self, ids_order_keys: bool) {
        self.ids_order_keys.store(ids_order_keys, Ordering::Relaxed);
    }

    pub(crate) fn has_full_copy(&self) -> bool {
        self.has_full_copy.load(Ordering::Relaxed)
    }

    pub(crate) fn set_has_full_copy(&self, has_full_copy: bool) {
        self.has_full_copy.store(has_full_copy, Ordering::Relaxed);
    }

    /// Forgets the sessions of producers that are idle for too long.
    pub(crate) fn expire_sessions(&self) {
        let now = self.store.clock().monotonic();
        self.log.expire_idle_sessions(now, self.services.producer_id_expiration);
        self.state().in_flight.forget_refused();
    }

    /// From now on, refuses the tentative batches that were placed for fewer partitions of the log. `confirm` runs only
    /// for a new number. It returns the highest number that an earlier leader can have got.
    ///
    /// # Errors
    /// Those of `confirm`.
    pub async fn fence_below(
        &self,
        log_partitions: u32,
        confirm: impl Future<Output = Result<u32, ApiError>>,
    ) -> Result<(), ApiError> {
        if self.state().confirmed_partitions < log_partitions {
            let highest = confirm.await?;
            let mut state = self.state();
            state.log_partitions = state.log_partitions.max(highest).max(log_partitions);
            state.confirmed_partitions = state.confirmed_partitions.max(log_partitions);
        }
        Ok(())
    }

    /// A session as it will be if all appends in flight succeed.
    pub fn session(&self, session: i64) -> Option<ProducerSession> {
        let in_flight = self.state().in_flight.get(session);
        in_flight.or_else(|| match self.log.session(session).0 {
            SessionState::Known(stored) => Some(stored),
            SessionState::Unknown => None,
        })
    }

    /// Remembers a batch of an idempotent producer that was refused before it came here.
    pub fn remember_refused(&self, refused: &BatchHeader) {
        self.state().in_flight.add_refused(&session_of(refused));
    }

    /// Refuses all further appends.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.admission.close();
        self.paused.send_replace(false);
    }

    /// Queues no further appends until `resume`. Those that are queued are decided by the next
    /// generation.
    pub(crate) async fn pause(&self) {
        {
            // An append is queued under this lock.
            let _state = self.state();
            self.paused.send_replace(true);
        }
        // Wait until no new generation is being opened here.
        drop(self.reopening.lock().await);
    }

    /// Begins the next epoch. `opened` is a new generation, so all earlier appends are decided.
    pub(crate) fn resume(&self, opened: PartitionGeneration, epoch: LeaderEpoch) {
        let mut state = self.state();
        if epoch.0 > state.offsets.epoch.0 + 1 {
            // Another node may have led in between.
            state.confirmed_partitions = 0;
        }
        state.offsets = OffsetAllocator::begin_epoch(opened, epoch);
        state.in_flight.clear();
        state.transactions.clear();
        self.paused.send_replace(false);
    }

    async fn wait_until_resumed(&self) -> Result<(), ApiError> {
        let mut paused = self.paused.subscribe();
        let resumed = paused.wait_for(|paused| !*paused);
        match tokio::time::timeout(PAUSE_TIMEOUT, resumed).await {
            Ok(_) => self.check_open(),
            Err(_) => Err(self.closed()),
        }
    }

    /// Queues the batches. The returned future resolves when they are as durable as the log
    /// promises.
    pub fn append(
        &self,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> impl Future<Output = Result<PendingAppend, ApiError>> {
        self.append_with_consent(batches, None)
    }

    /// Like `append`. The first batch of a transaction needs the id that its coordinator has returned.
    pub fn append_with_consent(
        &self,
        batches: Vec<(BatchHeader, Bytes)>,
        consent: Option<TransactionId>,
    ) -> impl Future<Output = Result<PendingAppend, ApiError>> {
        let is_transactional = batches.iter().any(|(header, _)| header.is_transactional());
        self.queue(batches, is_transactional.then_some(AppendKind::Batch(consent)))
    }

    /// Like `append`, for a batch whose producer epoch is the number of partitions for which it was placed.
    ///
    /// # Errors
    /// `producer-fenced` if the batch is new, and [`fence_below`](Self::fence_below) has got a higher number.
    pub fn append_tentative(
        &self,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> impl Future<Output = Result<PendingAppend, ApiError>> {
        self.queue(batches, Some(AppendKind::Tentative))
    }

    /// Like `append`, for a coordinator's decisions of transactions. A full disk takes them too.
    pub fn append_decisions(
        &self,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> impl Future<Output = Result<PendingAppend, ApiError>> {
        self.queue(batches, Some(AppendKind::Decisions))
    }

    /// True unless the producer has an open transaction here.
    pub fn needs_consent(&self, producer: ProducerEpoch) -> bool {
        self.state().transactions.admit_batch(&self.log, producer, None) != BatchAdmission::Accepted
    }

    /// Queues a marker. The future of a duplicate resolves when the first marker is committed.
    pub async fn append_marker(
        &self,
        marker: TransactionMarker,
    ) -> Result<PendingAppend, ApiError> {
        self.queue(vec![marker.encode()], Some(AppendKind::Marker(marker))).await
    }

    /// Aborts a transaction that no coordinator knows, if it still begins at `first`. Its id is unknown, so
    /// the marker repeats that of the last one.
    pub async fn abort_orphan(
        &self,
        producer: ProducerEpoch,
        first: Offset,
    ) -> Result<PendingAppend, ApiError> {
        let state = self.log.transactions_of(producer.id).0;
        let coordinator = state.last.map_or(0, |last| last.marker.coordinator);
        let marker = TransactionMarker {
            producer,
            transaction: state.last_id(),
            coordinator,
            outcome: TransactionOutcome::Abort,
        };
        self.queue(vec![marker.encode()], Some(AppendKind::OrphanMarker(marker, first))).await
    }

    async fn queue(
        &self,
        mut batches: Vec<(BatchHeader, Bytes)>,
        step: Option<AppendKind>,
    ) -> Result<PendingAppend, ApiError> {
        self.check_copies()?;
        let session_batch = match step {
            None | Some(AppendKind::Batch(_) | AppendKind::Tentative) => session_batch(&batches)?,
            Some(_) => None,
        };
        let bytes: usize = batches.iter().map(|(_, batch)| batch.len()).sum();
        let admitted = self.acquire_bytes(bytes).await.inspect_err(|_| {
            session_batch.iter().for_each(|batch| self.state().in_flight.add_refused(batch));
        })?;
        if let Some(ids) = self.ids().and_then(|ids| ids.prepare()) {
            ids.await;
        }
        if let Some(wait) = self.time_until_ids_increase() {
            tokio::time::sleep(wait).await;
        }
        let log_start = self.log.visible_start();
        let durability = self.log.durability();
        let offsets = batches.iter().map(|(header, _)| header.offset_count()).sum();
        let mut has_waited = false;
        loop {
            let slot = self.store.reserve(&self.log).await?;
            // The durable bound of ids may have expired during a wait.
            if let Some(ids) = self.ids().and_then(|ids| ids.prepare()) {
                drop(slot);
                ids.await;
                continue;
            }
            if let Some(wait) = self.time_until_ordered(&batches) {
                drop(slot);
                tokio::time::sleep(wait).await;
                continue;
            }
            self.check_open()?;
            let attempt = match self.try_queue(slot, &mut batches, session_batch, step, has_waited)
            {
                Err(error) if error.code == ErrorCode::SequenceDuplicate => {
                    // The producer takes this answer as an acknowledgement, so all copies must
                    // have the batch. Its offset is unknown, but before the end of the log.
                    let end = self.log.end();
                    let stored = Appended { base: end, end };
                    let pending = PendingAppend::stored(stored, (log_start, durability), admitted);
                    pending.with_copies(self.committed.as_ref()).await?;
                    return Err(error);
                }
                attempt => attempt?,
            };
            match attempt {
                AppendAttempt::Queued(response, end) => {
                    let pending =
                        PendingAppend::queued(response, end, (log_start, durability), admitted)
                            .delayed(self.time_of_ids(offsets));
                    return Ok(pending.with_copies(self.committed.as_ref()));
                }
                AppendAttempt::AlreadyStored(appended) => {
                    let pending =
                        PendingAppend::stored(appended, (log_start, durability), admitted);
                    return Ok(pending.with_copies(self.committed.as_ref()));
                }
                AppendAttempt::Wait(decided) => {
                    decided.await.map_err(|_| ApiError::unavailable("the store"))?;
                    has_waited = true;
                }
                AppendAttempt::Held(mut hold) => _ = hold.changed().await,
                AppendAttempt::Refused => Box::pin(self.reopen()).await?,
                AppendAttempt::Paused => Box::pin(self.wait_until_resumed()).await?,
            }
        }
    }

    /// Refuses further records while a copy lacks too many of them. The disk would fill up.
    fn check_copies(&self) -> Result<(), ApiError> {
        let Some(committed) = &self.committed else { return Ok(()) };
        match self.durable.get().0.saturating_sub(committed.get().0) < UNCOMMITTED_RECORDS_MAX {
            true => Ok(()),
            false => Err(ApiError::new(
                ErrorCode::Overloaded,
                "a copy of the partition lacks too many records; send again when it is back",
            )),
        }
    }

    async fn acquire_bytes(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ApiError> {
        let permits = u32::try_from(bytes.min(IN_FLIGHT_BYTES_MAX)).expect("the limit fits");
        if let Ok(admitted) = Arc::clone(&self.admission).try_acquire_many_owned(permits) {
            return Ok(admitted);
        }
        let admission = Arc::clone(&self.admission).acquire_many_owned(permits);
        match tokio::time::timeout(ADMISSION_TIMEOUT, admission).await {
            Ok(Ok(admitted)) => Ok(admitted),
            Ok(Err(_closed)) => Err(self.closed()),
            Err(_elapsed) => Err(ApiError::new(
                ErrorCode::Overloaded,
                "too many bytes are in flight for this partition; send again, more slowly",
            )),
        }
    }

    /// Checks the sequence, allocates offsets and ids, and queues the append, all under the lock.
    /// Takes the batches only if it queues them.
    fn try_queue(
        &self,
        slot: CommitSlot,
        batches: &mut Vec<(BatchHeader, Bytes)>,
        session_batch: Option<SessionBatch>,
        step: Option<AppendKind>,
        has_waited: bool,
    ) -> Result<AppendAttempt, ApiError> {
        let mut state = self.state();
        state.hold.take_if(|hold| hold.has_changed().is_err());
        if let Some(hold) = &state.hold {
            return Ok(AppendAttempt::Held(hold.clone()));
        }
        // The other copies may have records at the next offsets. The replica asks for a new epoch.
        if self.committed.is_some() && self.log.withdrawn_epoch() == Some(state.offsets.epoch) {
            self.paused.send_replace(!self.is_closed.load(Ordering::Acquire));
            return Ok(AppendAttempt::Paused);
        }
        if *self.paused.borrow() {
            return Ok(AppendAttempt::Paused);
        }
        if self.durable.is_refused(state.offsets.generation) {
            return Ok(AppendAttempt::Refused);
        }
        let mut next = None;
        if let Some(batch) = session_batch {
            let (durable, end) = self.log.session(batch.session);
            if self.may_lack_first_batches(&batch, &durable, state.offsets.epoch)
                && state.in_flight.must_be_repeated(&batch)
            {
                return Err(request_to_repeat(&batch));
            }
            match state.in_flight.decide(&batch, &durable, end) {
                SequenceDecision::Append
                    if matches!(step, Some(AppendKind::Tentative))
                        && u32::from(batch.epoch.unsigned_abs()) < state.log_partitions =>
                {
                    let message = "the batch was placed before the log got more partitions";
                    return Err(ApiError::new(ErrorCode::ProducerFenced, message));
                }
                SequenceDecision::Append => next = Some((batch, durable)),
                SequenceDecision::AlreadyStored(base) => {
                    self.store.gauges.duplicate();
                    let end = base.plus(u64::from(batch.records));
                    return Ok(AppendAttempt::AlreadyStored(Appended { base, end }));
                }
                SequenceDecision::Wait(check) if !has_waited || is_duplicate(check) => {
                    let decided = slot.submit(CommitterRequest::Barrier, None);
                    return Ok(AppendAttempt::Wait(decided));
                }
                SequenceDecision::Wait(check) | SequenceDecision::Refuse(check) => {
                    match is_duplicate(check) {
                        true => self.store.gauges.duplicate(),
                        false => self.store.gauges.sequence_refused(),
                    }
                    return Err(refusal(&batch, check));
                }
            }
        }
        let may_use_reserve = !matches!(
            step,
            None | Some(AppendKind::Batch(_) | AppendKind::AtOwnOffsets | AppendKind::Tentative)
        );
        if !may_use_reserve && self.has_full_copy() {
            session_batch.iter().for_each(|batch| state.in_flight.add_refused(batch));
            let message = "the disk of another copy of this partition is full, and min.insync.replicas \
                           needs that copy; `pyralog status` names its node";
            return Err(ApiError::new(ErrorCode::DiskFull, message));
        }
        if matches!(step, Some(AppendKind::AtOwnOffsets)) {
            return self.queue_at_own_offsets(&mut state, slot, std::mem::take(batches));
        }
        if session_batch.is_some_and(|batch| batch.session >= HASHED_PRODUCER_ID_MIN) {
            state.keys.admit(self.store.clock().monotonic(), self.log.hashed_session_capacity())?;
        }
        let base_offset = state.offsets.next();
        let marker = match (step, session_batch) {
            (Some(AppendKind::Marker(marker)), _) => Some((marker, None)),
            (Some(AppendKind::OrphanMarker(marker, first)), _) => Some((marker, Some(first))),
            (Some(AppendKind::Batch(consent)), Some(batch)) => {
                let added = state.transactions.add_batch(
                    &self.log,
                    &SessionBatch { base_offset, ..batch },
                    consent,
                );
                added.inspect_err(|_| state.in_flight.add_refused(&batch))?;
                None
            }
            _ => None,
        };
        if let Some((marker, orphan)) = marker {
            match state.transactions.add_marker(&self.log, marker, orphan, base_offset) {
                MarkerDecision::Append => {}
                MarkerDecision::StoredBefore(end) => {
                    return Ok(AppendAttempt::AlreadyStored(Appended { base: end, end }));
                }
                MarkerDecision::Wait => {
                    return Ok(AppendAttempt::Wait(slot.submit(CommitterRequest::Barrier, None)));
                }
            }
        }
        let request = self.request(&mut state, std::mem::take(batches), next);
        let request = AppendRequest { may_use_reserve, ..request };
        let high_watermark = Some(Arc::clone(&self.durable));
        let response = slot.submit(CommitterRequest::Append(request), high_watermark);
        Ok(AppendAttempt::Queued(response, state.offsets.next()))
    }

    /// True if the session is new here, and its first batches may have gone to another leader. A recovery makes a
    /// single copy the successor of such a leader.
    fn may_lack_first_batches(
        &self,
        batch: &SessionBatch,
        stored: &SessionState,
        epoch: LeaderEpoch,
    ) -> bool {
        *stored == SessionState::Unknown
            && (self.committed.is_some() || is_epoch_gap(LeaderEpoch(0), epoch))
            && !self.log.may_have_forgotten_session(batch.session)
            && !ClusterBug::AnyBatchBeginsSession.is_planted()
    }

    /// Allocates the offsets and ids of an append.
    fn request(
        &self,
        state: &mut AppendState,
        batches: Vec<(BatchHeader, Bytes)>,
        next: Option<(SessionBatch, SessionState)>,
    ) -> AppendRequest {
        let records: u64 = batches.iter().map(|(header, _)| header.records()).sum();
        let base = state.offsets.allocate(records);
        if let Some((batch, durable)) = next {
            state.in_flight.add(&SessionBatch { base_offset: base, ..batch }, durable);
        }
        AppendRequest {
            partition: self.log.id(),
            generation: state.offsets.generation,
            epoch: state.offsets.epoch,
            base,
            batches,
            scarab_ids: ScarabIds::From(self.allocate_ids(state, records)),
            may_use_reserve: false,
        }
    }

    /// The first of `records` consecutive ids. `None` if there are no ids at the moment, or if they
    /// would not be greater than those of the previous append.
    fn allocate_ids(&self, state: &mut AppendState, records: u64) -> Option<ScarabId> {
        let first = self.ids()?.claim(u32::try_from(records).ok()?)?;
        if state.last_id.is_some_and(|last| first <= last) {
            return None;
        }
        state.last_id = Some(first.nth(records - 1));
        Some(first)
    }

    /// How long the ids of this node stay below those of the previous leader, if that is short.
    fn time_until_ids_increase(&self) -> Option<Duration> {
        let inherited = self.inherited_id.filter(|id| self.state().last_id == Some(*id))?;
        let now_ms = u64::try_from(self.ids()?.time()?.0).ok()?;
        let wait = Duration::from_millis(inherited.time().unix_ms().checked_sub(now_ms)? + 1);
        (wait <= ID_WAIT_MAX).then_some(wait)
    }

    /// How long these batches must wait, so that their ids do not hide a later record of their keys.
    fn time_until_ordered(&self, batches: &[(BatchHeader, Bytes)]) -> Option<Duration> {
        let wait = self.ids_that_order_keys()?.until_ordered()?;
        let has_keys = |(header, batch): &(BatchHeader, Bytes)| {
            !header.is_control() && may_have_keys(header, batch)
        };
        batches.iter().any(has_keys).then_some(wait)
    }

    /// The ids of so many offsets reach into the future. Until then, an append at another Pyramid would get smaller ones.
    fn time_of_ids(&self, offsets: u64) -> Option<Duration> {
        let time = Duration::from_millis(offsets / LogicalTime::IDS_PER_MS);
        // A larger append gets no ids.
        self.ids_that_order_keys().filter(|_| !time.is_zero() && time <= ID_WAIT_MAX).map(|_| time)
    }

    fn ids_that_order_keys(&self) -> Option<&Arc<dyn ScarabIdSource>> {
        self.ids().filter(|_| self.ids_order_keys.load(Ordering::Relaxed))
    }

    fn ids(&self) -> Option<&Arc<dyn ScarabIdSource>> {
        self.services.ids.as_ref().filter(|_| self.assigns_ids.load(Ordering::Relaxed))
    }

    fn check_open(&self) -> Result<(), ApiError> {
        match self.is_closed.load(Ordering::Acquire) {
            true => Err(self.closed()),
            false => Ok(()),
        }
    }

    fn closed(&self) -> ApiError {
        match self.committed {
            None => ApiError::unavailable("the partition"),
            Some(_) => ApiError::new(
                ErrorCode::Elsewhere,
                "another node takes the writes of this partition, or is being chosen; send again",
            ),
        }
    }

    /// Begins a new generation after a refusal. Its offsets continue at the end of the log. Other
    /// appends wait here, because the offsets that they would get now are void.
    async fn reopen(&self) -> Result<(), ApiError> {
        let _one_at_a_time = self.reopening.lock().await;
        if *self.paused.borrow() || !self.durable.is_refused(self.state().offsets.generation) {
            return Ok(());
        }
        self.check_open()?;
        let opened = match self.store.submit(CommitterRequest::Open(Arc::clone(&self.log))).await? {
            CommitterResponse::Opened(opened) => opened,
            CommitterResponse::Refused(error) => return Err(error.into()),
            other => unreachable!("an Open was answered by {other:?}"),
        };
        let mut state = self.state();
        // All earlier appends are decided. Those that the log does not have were refused.
        state.in_flight.clear();
        state.transactions.clear();
        match state.offsets.resume(opened) {
            true => Ok(()),
            false => Err(ApiError::unavailable("the partition")),
        }
    }

    fn state(&self) -> MutexGuard<'_, AppendState> {
        self.state.lock().expect("no one panics while allocating offsets")
    }
}

/// True for a batch that is stored already, or will be if the appends in flight succeed.
fn is_duplicate(check: SequenceCheck) -> bool {
    matches!(check, SequenceCheck::Duplicate { .. } | SequenceCheck::DuplicateOld)
}
