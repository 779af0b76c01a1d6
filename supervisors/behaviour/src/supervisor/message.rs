//! The messages and errors of a supervisor.

use std::time::Duration;

use ractor::{ActorCell, ActorId, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use tokio::sync::watch;

use crate::spec::ObserveFn;
use crate::{ActorSnapshot, ChildSpec, Observe, RunningChild, TreeNode, TreeOutcome};

/// The messages of a supervisor.
#[derive(RactorMessage)]
pub enum SupervisorMessage {
    /// Adds a child to a dynamic supervisor. Answers when the child runs or has failed.
    StartChild(ChildSpec, RpcReplyPort<Result<ActorCell, StartChildError>>),
    /// Stops and removes the child with this id. Answers true when nothing of the child is
    /// left, and false when there is no such child.
    StopChild(String, RpcReplyPort<bool>),
    /// Describes the supervisor itself.
    Observe(RpcReplyPort<ActorSnapshot>),
    /// Describes the supervisor and everything below it.
    Tree(RpcReplyPort<TreeNode>),
    /// Kills this supervisor or an actor below it, to test that it is restarted.
    Kill {
        /// The full path, beginning with the root's name.
        path: String,
        /// Answered when the signal has been sent.
        reply: RpcReplyPort<Result<(), KillError>>,
    },
    /// Stops the children in reverse order, then the supervisor. Answers when they are gone.
    Shutdown(RpcReplyPort<()>),
    /// A message from this crate.
    Internal(InternalMessage),
}

impl From<Observe> for SupervisorMessage {
    fn from(observe: Observe) -> SupervisorMessage {
        SupervisorMessage::Observe(observe.0)
    }
}

/// A message that only this crate can make and read.
pub struct InternalMessage(pub(crate) InternalEvent);

/// Messages from the supervisor's own tasks and from `SupervisionTree`.
pub(crate) enum InternalEvent {
    Child {
        position: u64,
        generation: u64,
        event: RunEvent,
    },
    DescribeTree {
        timeout: Duration,
        reply: RpcReplyPort<TreeNode>,
    },
    FindRunning {
        path: String,
        reply: RpcReplyPort<Result<RunningChild, KillError>>,
    },
    WatchOutcome(watch::Sender<Option<TreeOutcome>>),
    /// Like `SupervisorMessage::Shutdown`, without an answer.
    Shutdown,
}

/// What happened to one run of a child.
pub(crate) enum RunEvent {
    Started(ActorCell, ObserveFn),
    /// With the reason.
    StartFailed(String),
    Ended,
    /// `Ended` has overtaken the supervision event, and the wait for that event is over.
    EndedAgain(ActorId),
    /// The delay before the next run is over.
    DelayElapsed,
}

impl From<InternalEvent> for SupervisorMessage {
    fn from(message: InternalEvent) -> SupervisorMessage {
        SupervisorMessage::Internal(InternalMessage(message))
    }
}

/// Why a child was not added.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartChildError {
    /// The supervisor is not dynamic.
    #[error("{0} takes no children while it runs: mark its specification as dynamic")]
    NotDynamic(String),
    /// A sibling has the same id.
    #[error("{0} exists already: stop it first or choose another id")]
    AlreadyExists(String),
    /// The child failed to start, or was stopped while it started.
    #[error("{path} did not start: {reason}")]
    Failed {
        /// The path that the child would have had.
        path: String,
        /// The child's error.
        reason: String,
    },
}

/// Why nothing was killed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KillError {
    /// There is no such path.
    #[error("there is no actor at {0}: list the tree to see the paths")]
    NoSuchActor(String),
    /// The actor does not run at the moment.
    #[error("{path} is {state}, so there is nothing to kill: try again when it runs")]
    NotRunning {
        /// The path.
        path: String,
        /// Its state, such as `waiting`.
        state: String,
    },
    /// The root has ended or did not answer.
    #[error("the root supervisor did not answer: the tree is stopping or has ended")]
    Unreachable,
}

/// Why a supervisor gave up.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{path} gave up: more than {restarts_max} restarts within {period:?}, the last because {child} failed: {reason}"
)]
pub struct TooManyRestarts {
    /// The path of the supervisor.
    pub path: String,
    /// The restarts that its intensity allows.
    pub restarts_max: u32,
    /// The period of its intensity.
    pub period: Duration,
    /// The path of the child that failed last.
    pub child: String,
    /// How that child failed.
    pub reason: String,
}
