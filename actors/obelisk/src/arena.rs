//! The actor of the arena, the file with all counters. It gives out handles of counters and raises
//! their bounds. Requests that arrive during a raise are collected for the next one, so that one
//! call to the leader and one sync serve all of them.
//!
//! It has two threads: one raises bounds, the other opens counters, so that neither waits for the
//! other.

mod raise_round;

use self::raise_round::{RaiseRound, RaiseStep, WaitingRequests};
use crate::actor_slot::ObeliskActorSlot;
use crate::replicated_state::ReplicatedState;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_counter::slots::SlotSource;
use pyralog_counter::{
    Arena, ArenaOptions, CounterError, CounterHandle, MissingValues, RaiseRequest,
    RejectedRequests, StartReport, ValueRange,
};
use pyralog_disk::{DiskHealth, FailureCallback, HealthLatch, Worker};
use pyralog_env::Disk;
use pyralog_model::{ApiError, CounterMode, CounterNumber, ErrorCode, StoreId};
use pyralog_pharaoh::{CounterView, Pharaoh};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::path::PathBuf;
use std::sync::Arc;

/// How many requests may wait for a raise.
const WAITING_MAX: usize = 65_536;

type Reply<T> = RpcReplyPort<Result<T, ApiError>>;

#[derive(RactorMessage)]
pub(crate) enum ArenaMessage {
    /// Returns the handle of a counter, which is created if it does not exist.
    Open {
        counter: CounterNumber,
        reply: Reply<CounterHandle>,
    },
    /// Raises the bound of a counter. The reply comes when the bound is durable.
    Raise {
        request: RaiseRequest,
        reply: Reply<()>,
    },
    /// As `Raise`, without a reply.
    RaiseAhead(RaiseRequest),
    /// A step of the present raise has ended.
    Stepped(RaiseStep),
    /// Returns the state of a counter.
    View {
        counter: CounterNumber,
        reply: Reply<CounterView>,
    },
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for ArenaMessage {
    fn from(Observe(reply): Observe) -> ArenaMessage {
        ArenaMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(crate) struct ArenaArguments {
    pub(crate) disk: Arc<dyn Disk>,
    /// `DIR/obelisk`.
    pub(crate) folder: PathBuf,
    pub(crate) store: StoreId,
    pub(crate) slots: Arc<dyn SlotSource>,
    pub(crate) options: ArenaOptions,
    pub(crate) slot: ObeliskActorSlot<ArenaMessage>,
    /// Gets ranges of values from the leader.
    pub(crate) pharaoh: Pharaoh,
    /// Contains the modes of counters and the ends of their last ranges.
    pub(crate) state: ReplicatedState,
    /// Fails when a sync fails, for the rest of the process.
    pub(crate) health: HealthLatch,
    pub(crate) vitals: Vitals,
}

pub(crate) struct ArenaActor;

pub(crate) struct ArenaActorState {
    arena: Arc<Arena>,
    report: StartReport,
    raise_worker: Worker,
    open_worker: Worker,
    health: HealthLatch,
    pharaoh: Pharaoh,
    state: ReplicatedState,
    waiting: WaitingRequests,
    round: Option<RaiseRound>,
    raises: u64,
    raised_counters: u64,
    vitals: Vitals,
    /// Stops the arena when another part of the data directory has failed.
    _on_failure: FailureCallback,
}

impl Actor for ArenaActor {
    type Msg = ArenaMessage;
    type State = ArenaActorState;
    type Arguments = ArenaArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<ArenaMessage>,
        arguments: ArenaArguments,
    ) -> Result<ArenaActorState, ActorProcessingErr> {
        if let DiskHealth::Failed { cause } = arguments.health.get() {
            return Err(format!("the data directory failed in this process ({cause})").into());
        }
        let slot = arguments.slot.clone();
        let state = tokio::task::block_in_place(|| open(arguments))?;
        slot.set(myself);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<ArenaMessage>,
        message: ArenaMessage,
        state: &mut ArenaActorState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            ArenaMessage::Open { counter, reply } => state.open(counter, reply),
            ArenaMessage::Raise { request, reply } => state.enqueue(&myself, request, Some(reply)),
            ArenaMessage::RaiseAhead(request) => state.enqueue(&myself, request, None),
            ArenaMessage::Stepped(step) => state.on_step(&myself, step),
            ArenaMessage::View { counter, reply } => state.view(counter, reply),
            ArenaMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }

    /// The services stop before the arena, so no values are issued any more.
    async fn post_stop(
        &self,
        _: ActorRef<ArenaMessage>,
        state: &mut ArenaActorState,
    ) -> Result<(), ActorProcessingErr> {
        let closed = tokio::task::block_in_place(|| state.arena.close_clean());
        if let Err(error) = closed {
            if matches!(error, CounterError::Io { .. }) {
                state.health.fail(&format!("the arena of counters: {error}"));
            }
            tracing::warn!(%error, "the arena was not closed; counters will skip to their bounds");
        }
        Ok(())
    }
}

fn open(arguments: ArenaArguments) -> Result<ArenaActorState, ActorProcessingErr> {
    let ArenaArguments { disk, folder, health, .. } = arguments;
    disk.create_dir_all(&folder)?;
    disk.sync_dir(folder.parent().unwrap_or(&folder))?;
    let (path, slots) = (folder.join("arena"), &*arguments.slots);
    let (arena, report) = Arena::open(&disk, &path, arguments.store, slots, arguments.options)?;
    if let Some(warning) = report.warning() {
        tracing::warn!("{warning}");
    }
    let arena = Arc::new(arena);
    let failed_arena = Arc::clone(&arena);
    let on_failure =
        health.on_failure(move |cause| tokio::task::block_in_place(|| failed_arena.stop(&cause)));
    Ok(ArenaActorState {
        arena,
        _on_failure: on_failure,
        report,
        raise_worker: Worker::start("pyralog-raiser", health.clone())?,
        open_worker: Worker::start("pyralog-arena", health.clone())?,
        health,
        pharaoh: arguments.pharaoh,
        state: arguments.state,
        waiting: Vec::new(),
        round: None,
        raises: 0,
        raised_counters: 0,
        vitals: arguments.vitals,
    })
}

impl ArenaActorState {
    fn open(&self, counter: CounterNumber, reply: Reply<CounterHandle>) {
        let (arena, health) = (Arc::clone(&self.arena), self.health.clone());
        // If the worker's queue is full the reply is dropped, and the caller gets `unavailable`.
        drop(self.open_worker.run(move || {
            let opened = match arena.counter(counter) {
                Err(CounterError::NotCreated { .. }) => {
                    arena.create(&[counter]).and_then(|()| arena.counter(counter))
                }
                opened => opened,
            };
            let _ = reply.send(opened.map_err(|error| api_error(&arena, &health, &error)));
        }));
    }

    fn view(&self, counter: CounterNumber, reply: Reply<CounterView>) {
        let (arena, health) = (Arc::clone(&self.arena), self.health.clone());
        drop(self.open_worker.run(move || {
            let value = arena.value(counter);
            let view = match value.and_then(|value| Ok((value, arena.bound(counter)?))) {
                Ok((value, durable_bound)) => Ok(CounterView { value, durable_bound }),
                // The counter is in the directory, and no value was claimed yet.
                Err(CounterError::NotCreated { .. }) => {
                    Ok(CounterView { value: 0, durable_bound: 0 })
                }
                Err(error) => Err(api_error(&arena, &health, &error)),
            };
            let _ = reply.send(view);
        }));
    }

    fn enqueue(
        &mut self,
        myself: &ActorRef<ArenaMessage>,
        request: RaiseRequest,
        reply: Option<Reply<()>>,
    ) {
        if self.waiting.len() >= WAITING_MAX {
            if let Some(reply) = reply {
                let message = format!("{WAITING_MAX} claims wait for a sync already; try again");
                let _ = reply.send(Err(ApiError::new(ErrorCode::Overloaded, message)));
            }
            return;
        }
        self.waiting.push((request, reply));
        self.start_round(myself);
    }

    /// Starts a raise for all waiting requests, unless one is under way.
    fn start_round(&mut self, myself: &ActorRef<ArenaMessage>) {
        if self.round.is_some() || self.waiting.is_empty() {
            return;
        }
        let round = RaiseRound::new(std::mem::take(&mut self.waiting));
        let (requests, state) = (round.requests(), self.state.clone());
        self.round = Some(round);
        self.run_step(myself, move |arena| {
            let last_allocated = |counter| {
                let state = state.read();
                let is_exact = state.directory.counter_mode(counter) == Some(CounterMode::Exact);
                is_exact.then(|| state.ledger.next_range_after(&state.directory, counter))
            };
            (arena.missing_values(&requests, &last_allocated), RaiseStep::Missing)
        });
    }

    fn on_step(&mut self, myself: &ActorRef<ArenaMessage>, step: RaiseStep) {
        match step {
            RaiseStep::Missing(Ok((missing, rejected))) => {
                self.allocate(myself, missing, &rejected);
            }
            RaiseStep::Allocated(Ok(ranges)) => self.raise_ranges(myself, ranges),
            RaiseStep::Raised(Ok((summary, rejected))) => {
                self.raised_counters += summary.counters as u64;
                self.reject(&rejected);
                self.finish_round(myself, Ok(()));
            }
            RaiseStep::Missing(Err(error))
            | RaiseStep::Allocated(Err(error))
            | RaiseStep::Raised(Err(error)) => {
                self.vitals.set_last_error(&error.message);
                self.finish_round(myself, Err(error));
            }
        }
    }

    fn allocate(
        &mut self,
        myself: &ActorRef<ArenaMessage>,
        missing: Vec<MissingValues>,
        rejected: &[RejectedRequests],
    ) {
        self.reject(rejected);
        if missing.is_empty() {
            return self.finish_round(myself, Ok(()));
        }
        let (pharaoh, myself) = (self.pharaoh.clone(), myself.clone());
        tokio::spawn(async move {
            let ranges = raise_round::allocate(&pharaoh, missing).await;
            let _ = myself.cast(ArenaMessage::Stepped(RaiseStep::Allocated(ranges)));
        });
    }

    fn raise_ranges(&self, myself: &ActorRef<ArenaMessage>, ranges: Vec<ValueRange>) {
        self.run_step(myself, move |arena| (arena.raise_ranges(&ranges), RaiseStep::Raised));
    }

    fn reject(&mut self, rejected: &[RejectedRequests]) {
        if let Some(round) = &mut self.round {
            round.reject(rejected);
        }
    }

    fn finish_round(&mut self, myself: &ActorRef<ArenaMessage>, result: Result<(), ApiError>) {
        self.raises += 1;
        if let Some(round) = self.round.take() {
            round.finish(result);
        }
        self.start_round(myself);
    }

    /// Runs a step on the raise worker. It has no other jobs, so its queue is never full.
    fn run_step<T, F>(&self, myself: &ActorRef<ArenaMessage>, job: F)
    where
        F: FnOnce(&Arena) -> (Result<T, CounterError>, fn(Result<T, ApiError>) -> RaiseStep)
            + Send
            + 'static,
    {
        let (arena, health) = (Arc::clone(&self.arena), self.health.clone());
        let myself = myself.clone();
        drop(self.raise_worker.run(move || {
            let (result, step) = job(&arena);
            let result = result.map_err(|error| api_error(&arena, &health, &error));
            let _ = myself.cast(ArenaMessage::Stepped(step(result)));
        }));
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        if let Some(cause) = self.arena.failure() {
            self.vitals.set_state("failstop");
            self.vitals.set_last_error(cause);
        }
        let detail = |name, value: u64| self.vitals.set_detail(name, value.to_string());
        detail("incarnation", self.report.incarnation);
        detail("file_bytes", self.report.file_bytes);
        detail("counters_max", self.report.counters_max);
        detail("counters_active", self.arena.count() as u64);
        detail("raises", self.raises);
        detail("raised_counters", self.raised_counters);
        detail("waiting", self.waiting.len() as u64);
        self.vitals.set_detail("cells", self.report.slots);
        self.vitals.set_detail("started_clean", self.report.clean.to_string());
        let _ = reply.send(self.vitals.snapshot());
    }
}

/// The error for the caller. If the arena has failed for good, the data directory has failed too.
fn api_error(arena: &Arena, health: &HealthLatch, error: &CounterError) -> ApiError {
    if let Some(cause) = arena.failure() {
        health.fail(&format!("the arena of counters: {cause}"));
    }
    ApiError::from(error)
}
