//! One run of a child, from its start until nothing of it is left.
//!
//! A task accompanies each run: it starts the child, waits for its end, and reports both to
//! the supervisor. ractor signals the end of an actor twice:
//!
//! - The supervision event comes first. The actor's state may still exist then; the event of
//!   an actor that ended normally contains it.
//! - The join handle resolves after the state was dropped or moved into the event.
//!
//! The next run may open the same files only after both and, for a supervisor, after the end
//! of everything below it.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorRef, ActorStatus, SpawnErr};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::message::RunEvent;
use super::{InternalEvent, Supervisor, SupervisorArguments, SupervisorMessage, TreeContext};
use crate::registry::ChildRegistry;
use crate::spec::{ObserveFn, StartFn, StartedChild};
use crate::subtree::{SubtreeToken, WeakSubtreeToken};
use crate::task::panic_text;
use crate::{ChildContext, ChildSpec};

#[derive(Debug, Clone)]
enum RunStage {
    Starting,
    Running(ActorCell),
    Ended,
}

/// The supervisor's handle on a run.
pub(super) struct ChildRun {
    /// Dropping it cancels the start. It has no effect on a child that runs.
    start_guard: Option<oneshot::Sender<()>>,
    stage: watch::Receiver<RunStage>,
}

pub(super) type StartResult = Result<(ActorCell, ObserveFn), String>;

pub(super) struct RunArguments {
    pub(super) spec: ChildSpec,
    pub(super) context: ChildContext,
    pub(super) tree: TreeContext,
    pub(super) subtree: SubtreeToken,
    /// The registry of a child that is a supervisor.
    pub(super) child_registry: Option<Arc<ChildRegistry>>,
    pub(super) supervisor: ActorRef<SupervisorMessage>,
    /// Gets the result of the start instead of the supervisor's mailbox.
    pub(super) start_reply: Option<oneshot::Sender<StartResult>>,
}

impl ChildRun {
    pub(super) fn spawn(arguments: RunArguments) -> ChildRun {
        let (start_guard, cancelled) = oneshot::channel();
        let (stage, watched) = watch::channel(RunStage::Starting);
        let runtime = arguments.spec.runtime.clone().unwrap_or_else(Handle::current);
        runtime.spawn(arguments.run(cancelled, stage));
        ChildRun { start_guard: Some(start_guard), stage: watched }
    }

    /// Cancels the start or stops the child, and kills it after its shutdown timeout. The
    /// future resolves when the run has ended.
    pub(super) fn stop(&mut self, spec: &ChildSpec) -> impl Future<Output = ()> + use<> {
        self.start_guard = None;
        let (mut stage, timeout) = (self.stage.clone(), spec.shutdown_timeout);
        let is_supervisor = spec.is_supervisor();
        async move {
            let stopping = async {
                let now = stage.wait_for(|stage| !matches!(stage, RunStage::Starting)).await;
                if let Ok(RunStage::Running(cell)) = now.map(|stage| stage.clone()) {
                    ask_to_stop(&cell, is_supervisor);
                }
                ended(&mut stage).await;
            };
            if tokio::time::timeout(timeout, stopping).await.is_ok() {
                return;
            }
            if let RunStage::Running(cell) = &*stage.borrow() {
                cell.kill();
            }
            ended(&mut stage).await;
        }
    }
}

/// Errors are ignored: they mean that the actor has ended already.
fn ask_to_stop(cell: &ActorCell, is_supervisor: bool) {
    if is_supervisor {
        let _ = cell.send_message(SupervisorMessage::from(InternalEvent::Shutdown));
    } else {
        cell.stop(None);
    }
}

async fn ended(stage: &mut watch::Receiver<RunStage>) {
    // An error means that the runtime is shutting down.
    let _ = stage.wait_for(|stage| matches!(stage, RunStage::Ended)).await;
}

impl RunArguments {
    async fn run(mut self, cancelled: oneshot::Receiver<()>, stage: watch::Sender<RunStage>) {
        let (subtree, subtree_end) = self.subtree.nested();
        let start = self.start(subtree.downgrade());
        let started = tokio::select! {
            biased;
            _ = cancelled => Err("the start was cancelled".to_owned()),
            started = start => started,
        };
        match started {
            Ok(StartedChild { cell, join, observe }) => {
                stage.send_replace(RunStage::Running(cell.clone()));
                self.report_start(Ok((cell, observe)));
                // An error means that the runtime is shutting down.
                let _ = join.await;
                drop(subtree);
                subtree_end.wait().await;
                stage.send_replace(RunStage::Ended);
                self.notify_supervisor(RunEvent::Ended);
            }
            Err(reason) => {
                drop(subtree);
                subtree_end.wait().await;
                stage.send_replace(RunStage::Ended);
                self.report_start(Err(reason));
            }
        }
    }

    /// Spawns the child. A panic of its start function counts as a failure.
    fn start(&self, subtree: WeakSubtreeToken) -> BoxFuture<'static, Result<StartedChild, String>> {
        let (start, context) = (self.spec.start.clone(), self.context.clone());
        let (tree, registry) = (self.tree.clone(), self.child_registry.clone());
        let supervisor = self.supervisor.get_cell();
        let started = async move {
            match start {
                StartFn::Worker(start) => start(context).await,
                StartFn::Supervisor(spec) => {
                    let registry = registry.unwrap_or_else(|| ChildRegistry::root(context.path()));
                    let (spec, vitals) = (spec(context.clone()), context.vitals());
                    let arguments = SupervisorArguments { spec, registry, subtree, vitals, tree };
                    spawn_supervisor(arguments, context.supervisor()).await
                }
            }
        };
        let guarded = AssertUnwindSafe(started).catch_unwind();
        async move {
            match guarded.await {
                Ok(Ok(started)) => ensure_linked(started, supervisor).await,
                Ok(Err(SpawnErr::StartupFailed(reason))) => Err(reason.to_string()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(panic) => Err(panic_text(&*panic)),
            }
        }
        .boxed()
    }

    fn report_start(&mut self, started: StartResult) {
        if let Some(reply) = self.start_reply.take() {
            let _ = reply.send(started);
            return;
        }
        self.notify_supervisor(match started {
            Ok((cell, observe)) => RunEvent::Started(cell, observe),
            Err(reason) => RunEvent::StartFailed(reason),
        });
    }

    fn notify_supervisor(&self, event: RunEvent) {
        let ChildContext { position, generation, .. } = self.context;
        // An error means that the supervisor has ended.
        let message = InternalEvent::Child { position, generation, event };
        let _ = self.supervisor.send_message(message.into());
    }
}

/// Boxed, because the future of a supervisor that starts supervisors would contain itself.
fn spawn_supervisor(
    arguments: SupervisorArguments,
    parent: ActorCell,
) -> BoxFuture<'static, Result<StartedChild, SpawnErr>> {
    Box::pin(async move {
        Actor::spawn_linked(None, Supervisor, arguments, parent).await.map(StartedChild::new)
    })
}

/// Links the actor if its start function did not. Without the link the supervisor would get
/// no events of the actor, and the actor would outlive its supervisor.
async fn ensure_linked(
    started: StartedChild,
    supervisor: ActorCell,
) -> Result<StartedChild, String> {
    let is_linked = |cell: &ActorCell| cell.try_get_supervisor().as_ref() == Some(&supervisor);
    let is_alive = |cell: &ActorCell| cell.get_status() < ActorStatus::Draining;
    // An actor that ends changes its status before it unlinks itself. So the status is read last.
    let lacks_link = |cell: &ActorCell| !is_linked(cell) && is_alive(cell);
    if lacks_link(&started.cell) {
        started.cell.link(supervisor.clone());
    }
    if lacks_link(&started.cell) {
        started.cell.kill();
        let _ = started.join.await;
        return Err("its supervisor is stopping".to_owned());
    }
    Ok(started)
}
