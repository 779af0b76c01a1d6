//! The actor for one partition of `__groups`. It replays the partition, runs the state machine,
//! and appends the records that the state machine writes.
//!
//! ```text
//!  Request ─▶ GroupCoordinator ─Write─▶ AppendQueue ─▶ one append at a time ─▶ GroupLog
//!                 ▲    └─Respond─▶ caller                      │
//!                 └───────────── Written ◀── Appended ◀────────┘
//! ```
//!
//! The actor never waits. Replaying, appending and truncating are tasks that report back by
//! message. If the outcome of an append is unknown, the actor ends. The next one replays the log
//! and finds out.
//!
//! Only the node that leads the partition coordinates its groups. When it ceases to lead, the actor
//! drops its whole state, and its callers get an error. It replays the log again when the node leads
//! the partition again.

mod replay;
mod running;

use crate::coordinator_slot::{CoordinatorSlot, CoordinatorStatus};
use crate::group_log::{GroupLog, GroupLogs, LogNumbers};
use crate::groups::Groups;
use crate::protocol::GroupError;
use crate::settings::GroupSettings;
use crate::state_machine::{CoordinatorInput, GroupRequest, GroupResponse};
use crate::stored_state::{ReplayError, ReplayedLog};
use crate::transactions::Transactions;
use pyralog_behaviour::{ActorSnapshot, ChildSpec, Observe, Vitals};
use pyralog_env::{Clock, Entropy};
use pyralog_model::ErrorCode;
use pyralog_shen::FencedAppendError;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use running::RunningCoordinator;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};
use tokio::task::JoinSet;

/// A coordinator that fails this often in a row is not restarted. The others continue.
const QUARANTINE_AFTER: u32 = 20;

/// The supervisor `groups` with one coordinator for each partition of `__groups`. A coordinator
/// is named by the number of its partition.
pub fn groups_child(groups: &Groups) -> ChildSpec {
    let groups = groups.clone();
    ChildSpec::supervisor("groups", move |_| {
        let for_children = groups.clone();
        groups
            .logs()
            .supervisor(Box::new(move |number| coordinator_child(for_children.clone(), number)))
    })
}

fn coordinator_child(groups: Groups, number: u32) -> ChildSpec {
    ChildSpec::new(number.to_string(), "coordinator", move |context| {
        let arguments = groups.coordinator_arguments(number, context.vitals());
        Actor::spawn_linked(None, CoordinatorActor, arguments, context.supervisor())
    })
    .quarantine_after(QUARANTINE_AFTER)
}

/// A request and the channel for its response.
pub struct CoordinatorCall {
    pub(crate) request: GroupRequest,
    pub(crate) response: oneshot::Sender<Result<GroupResponse, GroupError>>,
    /// Released when the state machine has the request.
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// The messages of a coordinator.
#[derive(RactorMessage)]
pub enum CoordinatorMessage {
    /// A request.
    Call(CoordinatorCall),
    /// This node leads the partition, and its log was replayed.
    Replayed(Arc<dyn GroupLog>, Result<ReplayedLog, ReplayError>),
    /// This node has ceased to lead the partition.
    LogLost,
    /// An append has ended; with the term of its coordinator and the offset of its first record.
    Appended(u64, Result<u64, FencedAppendError>),
    /// A task of the coordinator has ended; with the term of the coordinator that asked for it.
    Completed(u64, CoordinatorInput),
    /// A timer is due.
    Tick,
    /// Logs were created or deleted.
    LogsChanged,
    /// Asks for the state of the actor.
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for CoordinatorMessage {
    fn from(Observe(reply): Observe) -> CoordinatorMessage {
        CoordinatorMessage::Observe(reply)
    }
}

#[derive(Clone)]
pub(crate) struct CoordinatorArguments {
    pub(crate) logs: Arc<dyn GroupLogs>,
    pub(crate) number: u32,
    pub(crate) log_numbers: watch::Receiver<LogNumbers>,
    pub(crate) slot: Arc<CoordinatorSlot>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) settings: Arc<GroupSettings>,
    pub(crate) transactions: Option<Transactions>,
    pub(crate) vitals: Vitals,
}

pub(crate) struct CoordinatorActor;

pub(crate) struct CoordinatorState {
    arguments: CoordinatorArguments,
    /// The tasks end with this set, also when the actor is killed.
    tasks: JoinSet<()>,
    /// `None` until this node leads the partition and its log is replayed.
    running: Option<RunningCoordinator>,
    /// Counts how often the log was loaded.
    term: u64,
}

impl Actor for CoordinatorActor {
    type Msg = CoordinatorMessage;
    type State = CoordinatorState;
    type Arguments = CoordinatorArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<CoordinatorMessage>,
        arguments: CoordinatorArguments,
    ) -> Result<CoordinatorState, ActorProcessingErr> {
        let tasks = JoinSet::new();
        let mut state = CoordinatorState { arguments, tasks, running: None, term: 0 };
        state.load(myself);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<CoordinatorMessage>,
        message: CoordinatorMessage,
        state: &mut CoordinatorState,
    ) -> Result<(), ActorProcessingErr> {
        state.arguments.vitals.handled();
        if state.running.as_ref().is_some_and(|running| !running.is_led()) {
            state.load(myself.clone());
        }
        match message {
            CoordinatorMessage::Replayed(log, replayed) => {
                return state.start(myself, log, replayed);
            }
            CoordinatorMessage::Observe(reply) => state.observe(reply),
            message => {
                // The slot forwards calls only to a running coordinator.
                let Some(running) = &mut state.running else { return Ok(()) };
                match message {
                    CoordinatorMessage::Call(call) => running.call(call),
                    CoordinatorMessage::Appended(term, appended) => {
                        match running.appended(term, appended) {
                            // The node that leads the partition now decides about the records.
                            Err(error) if error.code == ErrorCode::Elsewhere => state.load(myself),
                            outcome => outcome?,
                        }
                    }
                    CoordinatorMessage::Completed(term, input) => running.completed(term, input),
                    CoordinatorMessage::Tick => running.tick(),
                    CoordinatorMessage::LogsChanged => running.logs_changed(),
                    CoordinatorMessage::Replayed(..)
                    | CoordinatorMessage::LogLost
                    | CoordinatorMessage::Observe(_) => {}
                }
            }
        }
        Ok(())
    }
}

impl CoordinatorState {
    /// Drops the present state with its callers and tasks, and loads the log once this node leads the
    /// partition.
    fn load(&mut self, myself: ActorRef<CoordinatorMessage>) {
        let arguments = &self.arguments;
        arguments.vitals.set_state("loading");
        arguments.slot.set_status(CoordinatorStatus::Loading);
        self.running = None;
        self.term += 1;
        self.tasks = JoinSet::new();
        self.tasks.spawn(replay::replay_log(
            Arc::clone(&arguments.logs),
            Arc::clone(&arguments.clock),
            arguments.number,
            Arc::clone(&arguments.slot.append_lock),
            arguments.vitals.clone(),
            myself,
        ));
    }

    /// Starts to serve. An error ends the actor: without its log the coordinator would revoke
    /// what it has acknowledged.
    fn start(
        &mut self,
        myself: ActorRef<CoordinatorMessage>,
        log: Arc<dyn GroupLog>,
        replayed: Result<ReplayedLog, ReplayError>,
    ) -> Result<(), ActorProcessingErr> {
        let arguments = &self.arguments;
        let log_and_term = (Arc::clone(&log), self.term);
        let running = RunningCoordinator::new(arguments, log_and_term, replayed?, myself.clone());
        self.running = Some(running);
        self.tasks.spawn(watch_logs(arguments.log_numbers.clone(), myself.clone()));
        self.tasks.spawn(watch_leadership(Arc::clone(&log), myself.clone()));
        arguments.vitals.set_state("running");
        arguments.slot.set_status(CoordinatorStatus::Running(myself, log));
        Ok(())
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        if let Some(running) = &self.running {
            running.update_vitals();
        }
        // The caller may have stopped waiting.
        let _ = reply.send(self.arguments.vitals.snapshot());
    }
}

/// Notifies the actor once at the start, and after every change.
async fn watch_logs(
    mut log_numbers: watch::Receiver<LogNumbers>,
    myself: ActorRef<CoordinatorMessage>,
) {
    log_numbers.mark_changed();
    while log_numbers.changed().await.is_ok() {
        if myself.cast(CoordinatorMessage::LogsChanged).is_err() {
            return;
        }
    }
}

/// Notifies the actor when this node ceases to lead the partition.
async fn watch_leadership(log: Arc<dyn GroupLog>, myself: ActorRef<CoordinatorMessage>) {
    log.wait_until_lost().await;
    // This fails only if the actor has ended.
    let _ = myself.cast(CoordinatorMessage::LogLost);
}

impl Drop for CoordinatorState {
    /// Not in `post_stop`, which does not run when the actor is killed. Waiting callers get an
    /// error because their channels are dropped.
    fn drop(&mut self) {
        self.arguments.slot.set_status(CoordinatorStatus::Stopped);
    }
}
