//! The supervisor actor: it starts and stops children as `restart_logic` decides.
//!
//! A running supervisor never waits for a child. A task accompanies each run of a child and
//! reports its start and end by message; delays before restarts end with a message, too.
//! The supervisor waits inline in two cases only: while it starts its first children, and
//! when it was stopped by ractor's own `stop` instead of [`SupervisorMessage::Shutdown`].

mod child_run;
mod children;
mod message;
mod shutdown;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use pyralog_env::Clock;
use ractor::concurrency::JoinHandle;
use ractor::{
    Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, RpcReplyPort, SpawnErr,
    SupervisionEvent,
};
use tokio::sync::watch;

use self::child_run::ChildRun;
pub(crate) use self::message::InternalEvent;
pub use self::message::{
    InternalMessage, KillError, StartChildError, SupervisorMessage, TooManyRestarts,
};
use self::shutdown::ShutdownProgress;
use crate::registry::ChildRegistry;
use crate::restart_logic::{ChildEvent, ExitKind, RestartLogic};
use crate::subtree::WeakSubtreeToken;
use crate::tree::{OBSERVE_TIMEOUT, describe_root};
use crate::{
    ActorSnapshot, ChildSpec, RestartIntensity, RestartStrategy, RunningChild, SupervisorReports,
    SupervisorSpec, TreeNode, TreeOutcome, Vitals,
};

/// The arguments of a supervisor. [`Supervisor::start`] and parent supervisors make them.
pub struct SupervisorArguments {
    pub(crate) spec: SupervisorSpec,
    pub(crate) registry: Arc<ChildRegistry>,
    pub(crate) subtree: WeakSubtreeToken,
    pub(crate) vitals: Vitals,
    pub(crate) tree: TreeContext,
}

/// What all supervisors of one tree share.
#[derive(Clone)]
pub(crate) struct TreeContext {
    clock: Arc<dyn Clock>,
    reports: SupervisorReports,
    /// The number of the last run in the tree.
    generation: Arc<AtomicU64>,
}

/// The actor.
#[derive(Debug)]
pub struct Supervisor;

/// The state of one run of a supervisor.
pub struct SupervisorState {
    vitals: Vitals,
    myself: ActorRef<SupervisorMessage>,
    strategy: RestartStrategy,
    intensity: RestartIntensity,
    is_dynamic: bool,
    logic: RestartLogic,
    /// By position, which is the start order.
    children: BTreeMap<u64, ChildSlot>,
    next_position: u64,
    /// How actors ended, from supervision events. An entry is removed when the task of the
    /// run reports that nothing of the actor is left.
    exits: HashMap<ActorId, (ExitKind, String)>,
    /// The positions of children that have ended, and whose supervision event is still to come.
    postponed_ends: HashMap<ActorId, u64>,
    registry: Arc<ChildRegistry>,
    subtree: WeakSubtreeToken,
    tree: TreeContext,
    shutdown_replies: Vec<RpcReplyPort<()>>,
    outcome_watchers: Vec<watch::Sender<Option<TreeOutcome>>>,
    shutdown: Option<ShutdownProgress>,
}

/// What only the supervisor knows about a child. The registry has the rest.
struct ChildSlot {
    spec: ChildSpec,
    generation: u64,
    run: Option<ChildRun>,
    cell: Option<ActorCell>,
    /// Whether it was added to the running supervisor.
    was_added: bool,
    has_started_before: bool,
    start_reply: Option<RpcReplyPort<Result<ActorCell, StartChildError>>>,
    stop_replies: Vec<RpcReplyPort<bool>>,
}

impl Supervisor {
    /// Starts the root of a tree and, in order, everything below it.
    ///
    /// `name` is the first part of every path. When a child does not start, this stops the
    /// children before it and returns the child's error.
    pub async fn start(
        name: &str,
        spec: SupervisorSpec,
        clock: Arc<dyn Clock>,
        reports: Option<SupervisorReports>,
    ) -> Result<(ActorRef<SupervisorMessage>, JoinHandle<()>), SpawnErr> {
        let tree = TreeContext {
            clock,
            reports: reports.unwrap_or_default(),
            generation: Arc::new(AtomicU64::new(0)),
        };
        let arguments = SupervisorArguments {
            spec,
            registry: ChildRegistry::root(name),
            subtree: WeakSubtreeToken::default(),
            vitals: Vitals::default(),
            tree,
        };
        Actor::spawn(None, Supervisor, arguments).await
    }
}

impl Actor for Supervisor {
    type Msg = SupervisorMessage;
    type State = SupervisorState;
    type Arguments = SupervisorArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<SupervisorMessage>,
        arguments: SupervisorArguments,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        SupervisorState::start(myself, arguments).await
    }

    async fn handle(
        &self,
        _myself: ActorRef<SupervisorMessage>,
        message: SupervisorMessage,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            SupervisorMessage::StartChild(spec, reply) => state.start_child(spec, reply),
            SupervisorMessage::StopChild(id, reply) => state.stop_child(&id, reply),
            SupervisorMessage::Observe(reply) => state.observe(reply),
            SupervisorMessage::Tree(reply) => state.describe_tree(OBSERVE_TIMEOUT, reply),
            SupervisorMessage::Kill { path, reply } => state.kill(&path, reply),
            SupervisorMessage::Shutdown(reply) => state.shut_down(Some(reply))?,
            SupervisorMessage::Internal(message) => state.on_internal_event(message.0)?,
        }
        Ok(())
    }

    /// Dropping the event drops the state of a child that ended normally. The child's task
    /// reports the end only after that.
    async fn handle_supervisor_evt(
        &self,
        _myself: ActorRef<SupervisorMessage>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.on_supervision_event(&event);
        Ok(())
    }

    /// After `Shutdown` all children are gone. After ractor's own `stop` they still run, and
    /// ractor would kill them when this returns.
    async fn post_stop(
        &self,
        _myself: ActorRef<SupervisorMessage>,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.stop_children_inline().await;
        state.publish_outcome(TreeOutcome::Stopped);
        Ok(())
    }
}

impl SupervisorState {
    /// Starts the children in order. When one fails, stops those before it in reverse.
    async fn start(
        myself: ActorRef<SupervisorMessage>,
        arguments: SupervisorArguments,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        let SupervisorArguments { spec, registry, subtree, vitals, tree } = arguments;
        let _ = registry.strategy.set(spec.strategy);
        let mut state = SupervisorState {
            vitals,
            myself,
            strategy: spec.strategy,
            intensity: spec.intensity,
            is_dynamic: spec.dynamic,
            logic: RestartLogic::new(&spec),
            children: BTreeMap::new(),
            next_position: 0,
            exits: HashMap::new(),
            postponed_ends: HashMap::new(),
            registry,
            subtree,
            tree,
            shutdown_replies: Vec::new(),
            outcome_watchers: Vec::new(),
            shutdown: None,
        };
        for child in spec.children {
            if let Err(error) = state.start_initial_child(child).await {
                state.stop_children_inline().await;
                return Err(error.into());
            }
        }
        Ok(state)
    }

    fn start_child(
        &mut self,
        spec: ChildSpec,
        reply: RpcReplyPort<Result<ActorCell, StartChildError>>,
    ) {
        let path = self.registry.path_of(&spec.id);
        let error = if self.shutdown.is_some() {
            let reason = "its supervisor is stopping".to_owned();
            Some(StartChildError::Failed { path, reason })
        } else if !self.is_dynamic {
            Some(StartChildError::NotDynamic(self.registry.path.clone()))
        } else if self.registry.position_of(&spec.id).is_some() {
            Some(StartChildError::AlreadyExists(path))
        } else {
            None
        };
        if let Some(error) = error {
            let _ = reply.send(Err(error));
            return;
        }
        let position = self.add_slot(&spec, true);
        if let Some(child) = self.children.get_mut(&position) {
            child.start_reply = Some(reply);
        }
        let actions = self.logic.add(position, &spec);
        self.perform(actions);
    }

    fn stop_child(&mut self, id: &str, reply: RpcReplyPort<bool>) {
        let position = self.registry.position_of(id);
        let child = position.and_then(|position| self.children.get_mut(&position));
        let (Some(position), Some(child)) = (position, child) else {
            let _ = reply.send(false);
            return;
        };
        // `remove` answers when nothing of the child is left.
        child.stop_replies.push(reply);
        self.step(position, ChildEvent::Remove(position));
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let mut snapshot = self.vitals.snapshot();
        snapshot.details.insert("strategy".to_owned(), self.strategy.name().to_owned());
        snapshot.details.insert("children".to_owned(), self.children.len().to_string());
        let _ = reply.send(snapshot);
    }

    fn describe_tree(&self, timeout: Duration, reply: RpcReplyPort<TreeNode>) {
        let (registry, vitals) = (self.registry.clone(), self.vitals.clone());
        tokio::spawn(async move {
            let _ = reply.send(describe_root(registry, vitals, timeout).await);
        });
    }

    fn kill(&self, path: &str, reply: RpcReplyPort<Result<(), KillError>>) {
        if path == self.registry.path {
            let _ = reply.send(Ok(()));
            return self.myself.kill();
        }
        let _ = reply.send(self.find_running(path).map(|child| child.cell.kill()));
    }

    fn find_running(&self, path: &str) -> Result<RunningChild, KillError> {
        let relative = path.strip_prefix(&self.registry.path);
        let relative = relative.and_then(|rest| rest.strip_prefix('/'));
        let entry = relative.and_then(|relative| self.registry.find(relative));
        let entry = entry.ok_or_else(|| KillError::NoSuchActor(path.to_owned()))?;
        let Some(cell) = entry.cell else {
            let (path, state) = (path.to_owned(), entry.phase.name().to_owned());
            return Err(KillError::NotRunning { path, state });
        };
        Ok(RunningChild {
            generation: entry.generation,
            restart: entry.restart,
            cell,
            is_restart_requested: entry.is_restart_requested,
        })
    }

    fn on_internal_event(&mut self, message: InternalEvent) -> Result<(), TooManyRestarts> {
        match message {
            InternalEvent::Child { position, generation, event } => {
                // A message about an earlier run is ignored.
                let child = self.children.get(&position);
                if child.is_some_and(|child| child.generation == generation) {
                    self.on_run_event(position, event);
                }
            }
            InternalEvent::DescribeTree { timeout, reply } => self.describe_tree(timeout, reply),
            InternalEvent::FindRunning { path, reply } => {
                drop(reply.send(self.find_running(&path)))
            }
            InternalEvent::WatchOutcome(watcher) => self.outcome_watchers.push(watcher),
            InternalEvent::Shutdown => return self.shut_down(None),
        }
        self.continue_shutdown()
    }
}
