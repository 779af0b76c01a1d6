//! A handle on a running tree, and listings of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use ractor::concurrency::oneshot;
use ractor::{ActorCell, ActorRef, call_t};
use serde::Serialize;
use tokio::sync::watch;

use crate::registry::{ChildEntry, ChildRegistry};
use crate::restart_logic::ChildPhase;
use crate::spec::ObserveFn;
use crate::supervisor::InternalEvent;
use crate::{
    ActorSnapshot, KillError, Observe, Restart, SupervisorMessage, TooManyRestarts, Vitals,
};

/// The root never waits for a child, so one round trip is enough.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one actor may take to describe itself.
pub(crate) const OBSERVE_TIMEOUT: Duration = Duration::from_millis(200);

/// A handle on a running tree. Clones are the same tree.
#[derive(Debug, Clone)]
pub struct SupervisionTree {
    root: ActorRef<SupervisorMessage>,
    outcome: watch::Receiver<Option<TreeOutcome>>,
}

/// How a tree ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TreeOutcome {
    /// It was shut down.
    Stopped,
    /// The root had too many restarts. The process should exit.
    GaveUp(TooManyRestarts),
    /// The root was killed, or ended before this handle was made.
    Killed,
}

/// Why a shutdown was not orderly.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShutdownError {
    /// The tree did not stop within the timeout.
    #[error(
        "the tree was still stopping after {0:?} and was killed: what it held is recovered at the next start"
    )]
    TimedOut(Duration),
}

impl SupervisionTree {
    /// A handle on the tree under `root`.
    pub fn new(root: ActorRef<SupervisorMessage>) -> SupervisionTree {
        let (watcher, outcome) = watch::channel(None);
        // A root that has ended drops the sender, which `outcome` reports as `Killed`.
        let _ = root.send_message(InternalEvent::WatchOutcome(watcher).into());
        SupervisionTree { root, outcome }
    }

    /// The root supervisor.
    pub fn root(&self) -> &ActorRef<SupervisorMessage> {
        &self.root
    }

    /// The tree as it is now. An actor that is too busy to answer is described by its
    /// vitals. If the root does not answer within `deadline`, the result is one node without
    /// a path whose state is `unreachable`.
    pub async fn snapshot(&self, deadline: Duration) -> TreeNode {
        // The rest of the time is for the root to collect the answers.
        let timeout = (deadline / 5 * 4).min(OBSERVE_TIMEOUT);
        let message = |reply| InternalEvent::DescribeTree { timeout, reply }.into();
        let answer = call_t!(self.root, message, millis(deadline));
        answer.unwrap_or_else(|_| TreeNode::unreachable())
    }

    /// Kills the actor at `path`, to test that it is restarted. Returns when the signal is sent.
    pub async fn kill(&self, path: &str) -> Result<(), KillError> {
        let message = |reply| SupervisorMessage::Kill { path: path.to_owned(), reply };
        call_t!(self.root, message, millis(KILL_TIMEOUT)).unwrap_or(Err(KillError::Unreachable))
    }

    /// The current run of the actor at `path`. The root has none, because no supervisor restarts it.
    pub async fn find_running(&self, path: &str) -> Result<RunningChild, KillError> {
        let message = |reply| InternalEvent::FindRunning { path: path.to_owned(), reply }.into();
        call_t!(self.root, message, millis(KILL_TIMEOUT)).unwrap_or(Err(KillError::Unreachable))
    }

    /// Stops all actors in reverse start order and waits for them. Kills the tree when that
    /// takes longer than `timeout`. Does nothing if the tree has ended already.
    pub async fn shutdown(&self, timeout: Duration) -> Result<(), ShutdownError> {
        // After ractor's own `stop` the root would not answer until it has stopped.
        let _ = self.root.send_message(InternalEvent::Shutdown.into());
        if self.root.wait(Some(timeout)).await.is_ok() {
            return Ok(());
        }
        self.root.kill();
        Err(ShutdownError::TimedOut(timeout))
    }

    /// Waits until the tree has ended, and returns how.
    pub async fn outcome(&self) -> TreeOutcome {
        let mut outcome = self.outcome.clone();
        let published = match outcome.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone(),
            Err(_) => None,
        };
        self.root.wait(None).await.ok();
        published.unwrap_or(TreeOutcome::Killed)
    }
}

/// One run of an actor.
#[derive(Debug)]
pub struct RunningChild {
    /// The number of this run. The next one gets a higher number.
    pub generation: u64,
    /// When the actor is started again.
    pub restart: Restart,
    pub(crate) cell: ActorCell,
    pub(crate) is_restart_requested: Arc<AtomicBool>,
}

impl RunningChild {
    /// Kills this run. The supervisor reacts as to a failure, but does not count it against its limits.
    pub fn restart(self) {
        self.is_restart_requested.store(true, Ordering::Release);
        self.cell.kill();
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// One actor in a listing, with everything below it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TreeNode {
    /// The path, such as `pyralog/store/committer`.
    pub path: String,
    /// The last part of the path.
    pub id: String,
    /// What the actor is, by its specification.
    pub kind: String,
    /// `worker` or `supervisor`.
    pub role: &'static str,
    /// `one_for_one`, `one_for_all` or `rest_for_one`, for a supervisor that runs.
    pub strategy: Option<String>,
    /// `permanent`, `transient` or `temporary`.
    pub restart: String,
    /// How often the actor was restarted since its supervisor started.
    pub restarts: u64,
    /// The number of this run. Every start in the tree gets a higher number.
    pub generation: u64,
    /// The actor's own state while it runs; otherwise `starting`, `waiting`, `down`,
    /// `stopping`, `finished` or `quarantined`.
    pub state: String,
    /// Always 0, because ractor does not tell how many messages wait. Users read this field, so
    /// it stays.
    pub mailbox_depth: u64,
    /// Messages handled since this run started.
    pub handled: u64,
    /// The last error, reported by the actor or by its end.
    pub last_error: Option<String>,
    /// Further details by name.
    pub details: BTreeMap<String, String>,
    /// In start order.
    pub children: Vec<TreeNode>,
}

impl TreeNode {
    fn unreachable() -> TreeNode {
        let (role, state) = ("supervisor", "unreachable".to_owned());
        TreeNode { role, state, kind: "supervisor".to_owned(), ..TreeNode::default() }
    }

    /// The node at a path: this one or one below it.
    pub fn find(&self, path: &str) -> Option<&TreeNode> {
        if self.path == path {
            return Some(self);
        }
        self.children.iter().find_map(|child| child.find(path))
    }

    /// This node and all below it, parents first, in start order.
    pub fn all(&self) -> Vec<&TreeNode> {
        let below = self.children.iter().flat_map(TreeNode::all);
        std::iter::once(self).chain(below).collect()
    }
}

/// Describes a supervisor and everything below it. The structure comes from the registries.
/// Only workers are asked, all at once, for at most `timeout`.
pub(crate) async fn describe_root(
    registry: Arc<ChildRegistry>,
    vitals: Vitals,
    timeout: Duration,
) -> TreeNode {
    let snapshot = vitals.snapshot();
    TreeNode {
        path: registry.path.clone(),
        id: registry.path.rsplit('/').next().unwrap_or_default().to_owned(),
        kind: "supervisor".to_owned(),
        role: "supervisor",
        strategy: strategy_name(&registry),
        // No supervisor restarts the root.
        restart: "temporary".to_owned(),
        state: snapshot.state,
        handled: snapshot.handled,
        children: describe_children(registry, timeout).await,
        ..TreeNode::default()
    }
}

fn describe_children(
    registry: Arc<ChildRegistry>,
    timeout: Duration,
) -> BoxFuture<'static, Vec<TreeNode>> {
    let children = registry.entries().into_iter().map(move |entry| describe(entry, timeout));
    join_all(children).boxed()
}

async fn describe(entry: ChildEntry, timeout: Duration) -> TreeNode {
    let vitals = entry.vitals.snapshot();
    let answer = match (&entry.registry, &entry.observe) {
        (None, Some(observe)) => ask_actor(observe, &vitals, timeout).await,
        _ => vitals.clone(),
    };
    let is_running = entry.phase == ChildPhase::Running;
    TreeNode {
        path: entry.path.to_string(),
        id: entry.id,
        kind: entry.kind.to_owned(),
        role: if entry.is_supervisor { "supervisor" } else { "worker" },
        strategy: entry.registry.as_deref().and_then(strategy_name),
        restart: entry.restart.name().to_owned(),
        restarts: entry.restarts,
        generation: entry.generation,
        state: if is_running { answer.state } else { entry.phase.name().to_owned() },
        mailbox_depth: 0,
        handled: answer.handled.max(vitals.handled),
        last_error: answer.last_error.or(vitals.last_error).or(entry.last_error),
        details: answer.details,
        children: match entry.registry {
            Some(registry) => describe_children(registry, timeout).await,
            None => Vec::new(),
        },
    }
}

/// The actor's own description, or its vitals when it does not answer in time.
async fn ask_actor(
    observe: &ObserveFn,
    vitals: &ActorSnapshot,
    timeout: Duration,
) -> ActorSnapshot {
    let (port, answer) = oneshot();
    if observe(Observe(port.into()))
        && let Ok(Ok(snapshot)) = tokio::time::timeout(timeout, answer).await
    {
        return snapshot;
    }
    let mut silent = vitals.clone();
    silent.details.insert("observed".to_owned(), format!("no answer within {timeout:?}"));
    silent
}

fn strategy_name(registry: &ChildRegistry) -> Option<String> {
    registry.strategy.get().map(|strategy| strategy.name().to_owned())
}
