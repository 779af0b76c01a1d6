//! The actor of a replica.
//!
//! It opens what is stored of the group, waits until the replica is admitted, and then runs
//! openraft. When openraft stops, the actor fails, and its supervisor restarts it.
//!
//! ```text
//!  RaftGroup ─▶ ActiveReplica ─┬─ proposals ─────────▶ batches ─┐
//!                              ├─ leadership checks ─▶ rounds ──┼─▶ openraft ─┬─▶ log storage ───┐
//!  peers ─────▶ receive ───────┴────────────────────────────────┘             └─▶ state machine ─┴─▶ disk
//! ```

mod core;

pub(crate) use self::core::member_states;

use self::core::{GroupStorage, RunningCore, open_group};
use crate::group::{RaftGroup, RaftGroupShared, ReplicaAdmission};
use crate::mutation::RaftMutation;
use crate::state_machine::StateMachineFactory;
use crate::{ElectionTiming, RaftMember, RaftRole, RaftTransport};
use pyralog_behaviour::{ActorSnapshot, ChildContext, ChildSpec, Observe, Vitals};
use pyralog_disk::{DiskHealth, HealthLatch, RaftLogs};
use pyralog_env::Clock;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinHandle;

/// A call to a peer may have to time out first.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the first state of a group of which nothing is stored here. With a snapshot, this
/// replica becomes the only voter. With None, the group must be bootstrapped or joined. The
/// function may block. After an error the replica does not start.
pub type InitialStateFn = Arc<dyn Fn() -> Result<Option<Vec<u8>>, String> + Send + Sync>;

/// What a replica needs.
#[derive(Clone)]
pub struct RaftReplicaArguments {
    /// The handle of the group. Each handle has one replica.
    pub group: RaftGroup,
    /// This node as a member.
    pub me: RaftMember,
    /// Stores votes, entries and snapshots.
    pub logs: RaftLogs,
    /// Makes the state machine.
    pub state_machine: StateMachineFactory,
    /// Reaches the other replicas.
    pub transport: Arc<dyn RaftTransport>,
    /// How soon a leader is replaced.
    pub timing: ElectionTiming,
    /// Called if nothing is stored of the group.
    pub initial_state: InitialStateFn,
    /// The clock of the election timers.
    pub clock: Arc<dyn Clock>,
    /// Whether the data directory can be written. After a failed sync it never can in this
    /// process.
    pub health: HealthLatch,
}

/// The replica as a child of a supervisor.
pub fn replica_child(arguments: RaftReplicaArguments) -> ChildSpec {
    let start = move |context: ChildContext| {
        let arguments = (arguments.clone(), context.vitals());
        Actor::spawn_linked(None, RaftReplica, arguments, context.supervisor())
    };
    ChildSpec::new::<RaftReplicaMessage, _, _>("replica", "replica", start)
        .shutdown_timeout(SHUTDOWN_TIMEOUT)
}

#[derive(RactorMessage)]
pub(crate) enum RaftReplicaMessage {
    /// Other replicas have told what they know.
    Learned,
    Admitted,
    /// openraft has stopped, for this reason.
    CoreEnded(String),
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for RaftReplicaMessage {
    fn from(Observe(reply): Observe) -> RaftReplicaMessage {
        RaftReplicaMessage::Observe(reply)
    }
}

pub(crate) struct RaftReplica;

pub(crate) struct RaftReplicaState {
    arguments: RaftReplicaArguments,
    vitals: Vitals,
    /// Until the replica is admitted.
    storage: Option<GroupStorage>,
    /// From then on.
    core: Option<RunningCore>,
    _admission: AdmissionTask,
    _published: PublishedState,
}

impl Actor for RaftReplica {
    type Msg = RaftReplicaMessage;
    type State = RaftReplicaState;
    type Arguments = (RaftReplicaArguments, Vitals);

    async fn pre_start(
        &self,
        myself: ActorRef<RaftReplicaMessage>,
        (arguments, vitals): (RaftReplicaArguments, Vitals),
    ) -> Result<RaftReplicaState, ActorProcessingErr> {
        if let DiskHealth::Failed { cause } = arguments.health.get() {
            return Err(format!("the data directory failed in this process ({cause})").into());
        }
        let storage = Some(open_group(&arguments).await?);
        let shared = Arc::clone(&arguments.group.0);
        let published = PublishedState(Arc::clone(&shared));
        let admission = AdmissionTask(tokio::spawn(wait_for_admission(shared, myself)));
        vitals.set_state("waiting");
        Ok(RaftReplicaState {
            arguments,
            vitals,
            storage,
            core: None,
            _admission: admission,
            _published: published,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<RaftReplicaMessage>,
        message: RaftReplicaMessage,
        state: &mut RaftReplicaState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            RaftReplicaMessage::Learned => state.learn().await,
            RaftReplicaMessage::Admitted => state.start_core(myself).await,
            RaftReplicaMessage::CoreEnded(reason) => {
                state.arguments.group.0.failure.send_replace(Some(reason.clone()));
                Err(reason.into())
            }
            RaftReplicaMessage::Observe(reply) => {
                state.observe(reply);
                Ok(())
            }
        }
    }

    async fn post_stop(
        &self,
        _: ActorRef<RaftReplicaMessage>,
        state: &mut RaftReplicaState,
    ) -> Result<(), ActorProcessingErr> {
        if let Some(core) = state.core.take() {
            core.stop().await;
        }
        Ok(())
    }
}

/// Tells the replica when it learns something, and finally that it is admitted.
async fn wait_for_admission(shared: Arc<RaftGroupShared>, replica: ActorRef<RaftReplicaMessage>) {
    let (mut admission, mut learned) = (shared.admission.subscribe(), shared.learned.subscribe());
    // The process may have learned something before this replica was started.
    learned.mark_changed();
    let ignored = shared.mutation.is(RaftMutation::AdmissionIgnored);
    loop {
        let message = tokio::select! {
            _ = admission.wait_for(|admission| ignored || admission.is_some()) => {
                RaftReplicaMessage::Admitted
            }
            _ = learned.changed() => RaftReplicaMessage::Learned,
        };
        let is_last = matches!(message, RaftReplicaMessage::Admitted);
        if replica.cast(message).is_err() || is_last {
            return;
        }
    }
}

impl RaftReplicaState {
    /// Stores what other replicas know, until this replica takes part.
    async fn learn(&mut self) -> Result<(), ActorProcessingErr> {
        let RaftGroupShared { learned, mutation, state, .. } = &*self.arguments.group.0;
        let learned = *learned.borrow();
        let is_ignored = mutation.is(RaftMutation::KnowledgeIgnored);
        if let Some(storage) = self.storage.as_mut().filter(|_| !is_ignored) {
            storage.log.learn(learned).await?;
        }
        state.send_modify(|state| state.knowledge = state.knowledge.merge(learned));
        Ok(())
    }

    async fn start_core(
        &mut self,
        myself: ActorRef<RaftReplicaMessage>,
    ) -> Result<(), ActorProcessingErr> {
        let mut learned = self.arguments.group.0.learned.subscribe();
        self.learn().await?;
        let Some(mut storage) = self.storage.take() else { return Ok(()) };
        let RaftReplicaArguments { group, me, timing, clock, .. } = &self.arguments;
        if !group.0.mutation.is(RaftMutation::KnowledgeIgnored) {
            let last = learned.borrow_and_update().last();
            storage.log.tail().prefer(last, clock.monotonic() + timing.election_timeout * 10);
            if *group.0.admission.borrow() == Some(ReplicaAdmission::SomeUnreachable) {
                storage.log.skip_lost_terms(me.replica()).await?;
            }
        }
        self.core = Some(RunningCore::start(&self.arguments, storage, learned, myself).await?);
        self.vitals.set_state("running");
        Ok(())
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let state = self.arguments.group.state();
        let detail = |name, value: u64| self.vitals.set_detail(name, value.to_string());
        detail("term", state.term);
        detail("last_index", state.last_index);
        detail("applied_index", state.applied_index);
        detail("members", state.members.len() as u64);
        detail("log_bytes", self.core.as_ref().map_or(0, RunningCore::log_bytes) as u64);
        self.vitals.set_detail("role", format!("{:?}", state.role).to_lowercase());
        let _ = reply.send(self.vitals.snapshot());
    }
}

/// Aborts the task when dropped.
struct AdmissionTask(JoinHandle<()>);

impl Drop for AdmissionTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Resets what the group's handle shows of this replica when dropped.
struct PublishedState(Arc<RaftGroupShared>);

impl Drop for PublishedState {
    fn drop(&mut self) {
        self.0.replica.send_replace(None);
        self.0.failure.send_modify(|failure| {
            failure.get_or_insert_with(|| "its Raft replica has stopped".to_owned());
        });
        self.0.state.send_modify(|state| (state.role, state.ready) = (RaftRole::Away, false));
    }
}

/// openraft may have to wait until a call to a peer times out.
const CORE_LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Ensures that a group has one running core in this process.
///
/// openraft runs a group in tasks of its own, which go on for a moment after the handle is
/// dropped. They have ended when both halves of their storage are dropped. Each half has a guard.
#[derive(Clone, Default)]
pub(crate) struct CoreLock(Arc<Mutex<()>>);

#[derive(Clone)]
pub(crate) struct CoreGuard(#[expect(dead_code, reason = "held")] Arc<OwnedMutexGuard<()>>);

impl CoreLock {
    /// Waits until the last core has ended. None if that takes too long.
    pub(crate) async fn acquire(&self) -> Option<CoreGuard> {
        let guard = tokio::time::timeout(CORE_LOCK_TIMEOUT, Arc::clone(&self.0).lock_owned()).await;
        Some(CoreGuard(Arc::new(guard.ok()?)))
    }
}
