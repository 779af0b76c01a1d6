//! The actor behind the node's lane. It leases the lane and writes the durable bound, as
//! `LaneKeeper` decides, and gives the lane back when the node stops.

use super::keeper::{LaneEffect, LaneInput, LaneKeeper};
use super::{LaneHandle, RetiredLane};
use crate::pharaoh::{CALL_TIMEOUT, Pharaoh};
use crate::protocol::{LaneGrant, ObeliskRequest, ObeliskResponse};
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_counter::{BoundFile, CounterError};
use pyralog_disk::{FailureCallback, HealthLatch, Worker};
use pyralog_env::{Disk, MonotonicTime};
use pyralog_model::{ApiError, ErrorCode, Incarnation, LogicalTime, NodeNumber, StoreId};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

/// How long the release of the lane may delay the end of the node.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(RactorMessage)]
pub(crate) enum LaneMessage {
    Input(LaneInput),
    /// The result of a lease request, and when it arrived.
    Leased(Result<LaneGrant, ApiError>, MonotonicTime),
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for LaneMessage {
    fn from(Observe(reply): Observe) -> LaneMessage {
        LaneMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(crate) struct LaneArguments {
    pub(crate) pharaoh: Pharaoh,
    pub(crate) disk: Arc<dyn Disk>,
    /// `DIR/pyramid/lane`.
    pub(crate) path: PathBuf,
    pub(crate) store: StoreId,
    pub(crate) health: HealthLatch,
    pub(crate) vitals: Vitals,
}

pub(crate) struct LaneActor;

pub(crate) struct LaneActorState {
    pharaoh: Pharaoh,
    lane: LaneHandle,
    keeper: LaneKeeper,
    /// Used only by the worker's thread.
    file: Arc<Mutex<BoundFile>>,
    worker: Worker,
    health: HealthLatch,
    vitals: Vitals,
    /// When the last grant arrived.
    granted_at: MonotonicTime,
    member: Option<(NodeNumber, Incarnation)>,
    listeners: Vec<JoinHandle<()>>,
    timer: Option<JoinHandle<()>>,
    /// Stops ids when another part of the data directory has failed.
    _on_failure: FailureCallback,
}

impl Actor for LaneActor {
    type Msg = LaneMessage;
    type State = LaneActorState;
    type Arguments = LaneArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<LaneMessage>,
        arguments: LaneArguments,
    ) -> Result<LaneActorState, ActorProcessingErr> {
        let LaneArguments { pharaoh, disk, path, store, health, vitals } = arguments;
        if let Some(cause) = health.failure() {
            return Err(format!("the data directory failed in this process ({cause})").into());
        }
        let file = tokio::task::block_in_place(|| open(&disk, &path, store))?;
        let worker = Worker::start("pyralog-lane", health.clone())?;
        let lane = pharaoh.lane();
        // Requests to an earlier incarnation of this actor may be lost.
        lane.close();
        lane.raise_request_done();
        lane.set_leases_fail(false);
        let me = myself.clone();
        let on_failure = health.on_failure(move |_| {
            let _ = me.cast(LaneMessage::Input(LaneInput::RaiseFailed));
        });
        Ok(LaneActorState {
            _on_failure: on_failure,
            keeper: LaneKeeper::new(LogicalTime(file.bound())),
            listeners: vec![
                forward_membership(&pharaoh, myself.clone()),
                forward_issuance_error(&pharaoh, myself.clone()),
                forward_requests(&lane, myself),
            ],
            granted_at: pharaoh.shared().clock.monotonic(),
            pharaoh,
            lane,
            file: Arc::new(Mutex::new(file)),
            worker,
            health,
            vitals,
            member: None,
            timer: None,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<LaneMessage>,
        message: LaneMessage,
        state: &mut LaneActorState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            LaneMessage::Input(input) => state.step(&myself, input),
            LaneMessage::Leased(result, at) => {
                let input = state.on_lease_result(result, at);
                state.step(&myself, input);
            }
            LaneMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<LaneMessage>,
        state: &mut LaneActorState,
    ) -> Result<(), ActorProcessingErr> {
        state.release().await;
        Ok(())
    }
}

impl LaneActorState {
    fn step(&mut self, myself: &ActorRef<LaneMessage>, input: LaneInput) {
        if let LaneInput::Joined { node, incarnation } = input {
            self.member = Some((node, incarnation));
            self.lane.set_joined();
        }
        let mut effects = Vec::new();
        let now = self.pharaoh.shared().clock.monotonic();
        self.keeper.step(now, input, &mut effects);
        for effect in effects {
            self.apply(myself, effect);
        }
        if matches!(input, LaneInput::RaiseRequested { .. }) && !self.keeper.is_raising() {
            // The bound was raised after the request, and is high enough.
            self.lane.raise_request_done();
        }
        self.set_timer(myself, now);
    }

    fn on_lease_result(
        &mut self,
        result: Result<LaneGrant, ApiError>,
        at: MonotonicTime,
    ) -> LaneInput {
        self.granted_at = at;
        match result {
            Ok(grant) => {
                self.pharaoh.clear_error();
                LaneInput::Granted(grant)
            }
            Err(error) => {
                self.vitals.set_last_error(&error.message);
                self.pharaoh.set_error(&error);
                self.lane.set_leases_fail(true);
                match error.code {
                    ErrorCode::Fenced => {
                        tracing::error!(%error, "a later start of this node has taken over");
                        LaneInput::Fenced
                    }
                    _ => LaneInput::LeaseFailed,
                }
            }
        }
    }

    fn apply(&mut self, myself: &ActorRef<LaneMessage>, effect: LaneEffect) {
        match effect {
            LaneEffect::Lease { node, incarnation, floor } => {
                self.lease(myself, ObeliskRequest::LeaseLane { node, incarnation, floor });
            }
            LaneEffect::Use { grant, floor } => {
                self.lane.install(grant, floor, self.granted_at);
                self.lane.follow(self.pharaoh.hub().directory().clock());
                self.pharaoh.shared().notify_change();
            }
            LaneEffect::Raise(bound) => self.raise(myself, bound),
            LaneEffect::SetDurable(bound) => self.lane.set_durable(bound),
            LaneEffect::RaiseFailed => self.lane.raise_ended(true),
            LaneEffect::Close => {
                self.lane.close();
                self.lane.set_leases_fail(true);
                self.vitals.set_state("closed");
                self.pharaoh.shared().notify_change();
            }
        }
    }

    fn lease(&self, myself: &ActorRef<LaneMessage>, request: ObeliskRequest) {
        let (pharaoh, myself) = (self.pharaoh.clone(), myself.clone());
        tokio::spawn(async move {
            let result = match pharaoh.call(request, CALL_TIMEOUT).await {
                Ok(ObeliskResponse::LaneLeased(grant)) => Ok(grant),
                Ok(other) => Err(Pharaoh::unexpected(&other)),
                Err(error) => Err(error),
            };
            let at = pharaoh.shared().clock.monotonic();
            let _ = myself.cast(LaneMessage::Leased(result, at));
        });
    }

    fn raise(&self, myself: &ActorRef<LaneMessage>, bound: LogicalTime) {
        let (file, health) = (Arc::clone(&self.file), self.health.clone());
        let raised = self.worker.run(move || {
            let mut file = file.lock().expect("the worker's thread alone uses it");
            match file.raise(bound.0) {
                Ok(()) => LaneInput::Raised,
                Err(CounterError::DiskFull { .. }) => LaneInput::DiskFull,
                Err(error) => {
                    health.fail(&format!("the bound of ids: {error}"));
                    LaneInput::RaiseFailed
                }
            }
        });
        let myself = myself.clone();
        tokio::spawn(async move {
            // The worker's queue is full. The bound is raised later.
            let input = raised.await.unwrap_or(LaneInput::DiskFull);
            let _ = myself.cast(LaneMessage::Input(input));
        });
    }

    /// Replaces the timer, so that there is at most one.
    fn set_timer(&mut self, myself: &ActorRef<LaneMessage>, now: MonotonicTime) {
        if let Some(timer) = self.timer.take() {
            timer.abort();
        }
        self.timer = self.keeper.wake_at().map(|at| {
            let myself = myself.clone();
            let wait = self.pharaoh.jittered(at.since(now)).max(at.since(now));
            tokio::spawn(async move {
                tokio::time::sleep(wait).await;
                let _ = myself.cast(LaneMessage::Input(LaneInput::Tick));
            })
        });
    }

    /// Gives the lane back. If that fails, its lease runs out.
    async fn release(&mut self) {
        let (Some(retired), Some((node, incarnation))) = (self.lane.close(), self.member) else {
            return;
        };
        let RetiredLane { lane, granted_to, used_to } = retired;
        let request = ObeliskRequest::ReleaseLane { node, incarnation, lane, granted_to, used_to };
        if let Err(error) = self.pharaoh.call(request, RELEASE_TIMEOUT).await {
            tracing::debug!(%error, "the lane was not released; its lease will run out");
        }
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let lane = self.lane.state();
        let number = lane.lane.map_or("none".to_owned(), |lane| lane.to_string());
        self.vitals.set_detail("lane", number);
        self.vitals.set_detail("lease_remaining_ms", lane.remaining_ms.to_string());
        self.vitals.set_detail("ids_issued", lane.issued.to_string());
        self.vitals.set_detail("claims_refused", lane.refused.to_string());
        self.vitals.set_detail("raises", lane.raises.to_string());
        let _ = reply.send(self.vitals.snapshot());
    }
}

impl Drop for LaneActorState {
    fn drop(&mut self) {
        for task in self.listeners.drain(..).chain(self.timer.take()) {
            task.abort();
        }
        // Only this actor raises the bound.
        self.lane.close();
    }
}

fn open(
    disk: &Arc<dyn Disk>,
    path: &Path,
    store: StoreId,
) -> Result<BoundFile, ActorProcessingErr> {
    if let Some(dir) = path.parent() {
        disk.create_dir_all(dir)?;
        disk.sync_dir(dir.parent().unwrap_or(dir))?;
    }
    Ok(BoundFile::open(disk, path, store)?)
}

fn forward_membership(pharaoh: &Pharaoh, myself: ActorRef<LaneMessage>) -> JoinHandle<()> {
    let mut membership = pharaoh.watch_membership();
    tokio::spawn(async move {
        loop {
            let member = *membership.borrow_and_update();
            if let Some(member) = member {
                let (node, incarnation) = (member.node, member.incarnation);
                let joined = LaneInput::Joined { node, incarnation };
                if myself.cast(LaneMessage::Input(joined)).is_err() {
                    return;
                }
            }
            if membership.changed().await.is_err() {
                return;
            }
        }
    })
}

fn forward_issuance_error(pharaoh: &Pharaoh, myself: ActorRef<LaneMessage>) -> JoinHandle<()> {
    let mut error = pharaoh.watch_issuance_error();
    tokio::spawn(async move {
        if error.wait_for(Option::is_some).await.is_ok() {
            let _ = myself.cast(LaneMessage::Input(LaneInput::Fenced));
        }
    })
}

fn forward_requests(lane: &LaneHandle, myself: ActorRef<LaneMessage>) -> JoinHandle<()> {
    let lane = lane.clone();
    tokio::spawn(async move {
        loop {
            let request = lane.next_request().await;
            if myself.cast(LaneMessage::Input(request)).is_err() {
                return;
            }
        }
    })
}
