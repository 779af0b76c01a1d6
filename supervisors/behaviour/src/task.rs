//! An actor that runs one future and takes no messages of its own.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use ractor::concurrency::JoinHandle;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SpawnErr};
use ractor_cluster_derive::RactorMessage;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::{ActorSnapshot, ChildContext, Observe, Vitals};

pub(crate) type TaskFuture = BoxFuture<'static, Result<(), ActorProcessingErr>>;

/// Starts the actor. The returned handle resolves when the actor has ended and the future was
/// dropped, so the next run does not overlap with it.
pub(crate) async fn spawn_task(
    future: TaskFuture,
    context: &ChildContext,
) -> Result<(ActorRef<TaskMessage>, JoinHandle<()>), SpawnErr> {
    let (dropped_sender, dropped) = oneshot::channel();
    let task = Arc::new(OnceLock::new());
    let arguments = TaskArguments {
        future,
        task: Arc::clone(&task),
        dropped: dropped_sender,
        vitals: context.vitals(),
    };
    let (actor, join) =
        Actor::spawn_linked(None, TaskActor, arguments, context.supervisor()).await?;
    let join = tokio::spawn(async move {
        // Errors mean that the runtime is shutting down.
        let _ = join.await;
        // The state of the actor is in the event of its end. A supervisor whose start has failed reads no
        // events, so that state may never be dropped.
        task.get().inspect(|task| task.abort());
        let _ = dropped.await;
    });
    Ok((actor, join))
}

struct TaskActor;

struct TaskArguments {
    future: TaskFuture,
    /// Is set when the future is spawned.
    task: Arc<OnceLock<AbortHandle>>,
    /// Is notified when the future was dropped.
    dropped: oneshot::Sender<()>,
    vitals: Vitals,
}

#[derive(RactorMessage)]
pub(crate) enum TaskMessage {
    Observe(RpcReplyPort<ActorSnapshot>),
    Ended(Result<(), ActorProcessingErr>),
}

impl From<Observe> for TaskMessage {
    fn from(observe: Observe) -> TaskMessage {
        TaskMessage::Observe(observe.0)
    }
}

struct TaskState {
    task: AbortHandle,
    vitals: Vitals,
}

impl Drop for TaskState {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Actor for TaskActor {
    type Msg = TaskMessage;
    type State = TaskState;
    type Arguments = TaskArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<TaskMessage>,
        TaskArguments { future, task, dropped, vitals }: TaskArguments,
    ) -> Result<TaskState, ActorProcessingErr> {
        let running = tokio::spawn(future);
        let task = task.get_or_init(|| running.abort_handle()).clone();
        tokio::spawn(async move {
            let ended = running.await.unwrap_or_else(|error| match error.try_into_panic() {
                Ok(panic) => Err(panic_text(&*panic).into()),
                Err(aborted) => Err(aborted.into()),
            });
            let _ = dropped.send(());
            // An error means that the actor has ended already.
            let _ = myself.send_message(TaskMessage::Ended(ended));
        });
        Ok(TaskState { task, vitals })
    }

    async fn handle(
        &self,
        myself: ActorRef<TaskMessage>,
        message: TaskMessage,
        state: &mut TaskState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            // The caller may have stopped waiting.
            TaskMessage::Observe(reply) => drop(reply.send(state.vitals.snapshot())),
            TaskMessage::Ended(ended) => {
                ended?;
                myself.stop(None);
            }
        }
        Ok(())
    }
}

/// The message of a panic.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("panicked: {}", text.unwrap_or("unknown"))
}
