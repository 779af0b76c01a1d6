//! One message of a keyed actor: start the actor if it does not run, and put the message into its
//! mailbox. The turn does not wait for the reply, so an actor may answer later.

use super::dispatcher::TurnContext;
use super::respond;
use crate::ActorIdentity;
use crate::calls::{overloaded, unknown_outcome};
use crate::instances::WAITING_MAX;
use crate::keyed::{KeyedContext, KeyedKind, StartedKeyedActor};
use crate::kind::panic_error;
use crate::protocol::{ShardCommand, ShardResponse, TurnOperation};
use crate::reply_cache::CommandId;
use futures::FutureExt;
use pyralog_messaging::{Delivery, EncodedReply};
use pyralog_model::{ApiError, ErrorCode};
use ractor::{
    Actor, ActorCell, ActorProcessingErr, ActorRef, ActorStatus, Message, SupervisionEvent,
};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long an actor may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an idle actor may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum total size of the messages in the mailboxes of a shard's keyed actors.
const MAILBOX_BYTES_MAX: usize = 16 << 20;
/// A message is charged at least this many bytes.
const MESSAGE_BYTES_MIN: usize = 1 << 10;

/// The supervisor of the keyed actors of one run of a shard. Dropping it kills them.
pub(super) struct KeyedSupervision {
    supervisor: ActorCell,
    mailbox_bytes: Arc<Semaphore>,
}

/// A running keyed actor. Dropping it kills the actor.
pub(super) struct KeyedInstance {
    actor: StartedKeyedActor,
    /// Limits the unanswered messages of the actor. Each one holds a permit.
    messages: Arc<Semaphore>,
}

/// Returns the instance, if the actor runs afterwards.
pub(super) async fn run(
    context: &TurnContext,
    actor: &ActorIdentity,
    kind: &KeyedKind,
    (operation, reply): (TurnOperation, EncodedReply),
    instance: Option<KeyedInstance>,
) -> Option<KeyedInstance> {
    let mut instance = instance.filter(KeyedInstance::is_running);
    let started = async {
        let command = check(actor, operation)?;
        if instance.is_none() {
            instance = Some(start(context, actor, kind).await?);
        }
        Ok(command)
    };
    match (started.await, &instance) {
        (Ok(command), Some(instance)) => instance.deliver(context, actor, command, reply),
        (Ok(_), None) => unreachable!("the actor was started"),
        (Err(error), _) => respond(reply, &ShardResponse::Failed(error)),
    }
    instance
}

/// Refuses what only a durable actor can do.
fn check(actor: &ActorIdentity, operation: TurnOperation) -> Result<ShardCommand, ApiError> {
    let not_durable = |what| {
        let message = format!("actor '{actor}' is not durable, so it has no {what}");
        Err(ApiError::new(ErrorCode::RequestInvalid, message))
    };
    match operation {
        TurnOperation::ReadState => not_durable("stored state"),
        TurnOperation::Command(ShardCommand {
            id: Some(CommandId::Key { .. } | CommandId::Record(_)),
            ..
        }) => not_durable("idempotency keys"),
        TurnOperation::Command(ShardCommand { first_sent: Some(_), .. }) => {
            Err(unknown_outcome(actor, "its shard ended before it answered"))
        }
        TurnOperation::Command(command) => Ok(command),
    }
}

async fn start(
    context: &TurnContext,
    actor: &ActorIdentity,
    kind: &KeyedKind,
) -> Result<KeyedInstance, ApiError> {
    let supervisor = context.keyed.supervisor.clone();
    let start = async { kind(KeyedContext { actor: actor.clone(), supervisor }).await };
    let cause = match timeout(START_TIMEOUT, AssertUnwindSafe(start).catch_unwind()).await {
        Ok(Ok(Ok(actor))) => {
            context.shard.counters().activations.add(1);
            return Ok(KeyedInstance { actor, messages: Arc::new(Semaphore::new(WAITING_MAX)) });
        }
        Ok(Ok(Err(error))) => error.to_string(),
        Ok(Err(panic)) => return Err(panic_error(actor, &*panic)),
        Err(_) => format!("it took more than {} s", START_TIMEOUT.as_secs()),
    };
    Err(ApiError::new(ErrorCode::ActorFailed, format!("actor '{actor}' did not start: {cause}")))
}

impl KeyedInstance {
    fn is_running(&self) -> bool {
        self.actor.cell.get_status() < ActorStatus::Draining
    }

    pub(super) fn has_unanswered_messages(&self) -> bool {
        self.messages.available_permits() < WAITING_MAX
    }

    fn deliver(
        &self,
        context: &TurnContext,
        actor: &ActorIdentity,
        command: ShardCommand,
        reply: EncodedReply,
    ) {
        let bytes = command.body.body.len().max(MESSAGE_BYTES_MIN) as u32;
        let message = Arc::clone(&self.messages).try_acquire_owned();
        let bytes = Arc::clone(&context.keyed.mailbox_bytes).try_acquire_many_owned(bytes);
        let (Ok(message), Ok(bytes)) = (message, bytes) else {
            return respond(reply, &ShardResponse::Refused(overloaded(actor)));
        };
        let (delivery, mut replied) = Delivery::detached(command.body);
        (self.actor.deliver)(delivery);
        // A message of another type is refused at once.
        if let Ok(result) = replied.try_recv() {
            let is_invalid = |error: &ApiError| error.code == ErrorCode::MessageInvalid;
            let response = match result {
                Err(error) if command.awaits_reply || is_invalid(&error) => {
                    ShardResponse::Failed(error)
                }
                Ok(envelope) if command.awaits_reply => ShardResponse::Reply(envelope),
                _ => ShardResponse::Accepted,
            };
            return respond(reply, &response);
        }
        let mut reply = Some(reply);
        if let Some(reply) = reply.take_if(|_| !command.awaits_reply) {
            respond(reply, &ShardResponse::Accepted);
        }
        // The task ends with the actor at the latest, because that drops the request.
        tokio::spawn(async move {
            let Ok(result) = replied.await else { return };
            let response = result.map_or_else(ShardResponse::Failed, ShardResponse::Reply);
            drop((message, bytes));
            reply.into_iter().for_each(|reply| respond(reply, &response));
        });
    }

    /// Lets the actor run `post_stop`.
    pub(super) async fn stop(self) {
        // After the timeout it is killed, when `self` is dropped.
        let _ = self.actor.cell.drain_and_wait(Some(STOP_TIMEOUT)).await;
    }
}

impl Drop for KeyedInstance {
    fn drop(&mut self) {
        self.actor.cell.kill();
    }
}

impl KeyedSupervision {
    /// Starts it as a child of the shard, so that it ends with the node's tree.
    pub(super) async fn start(shard: ActorCell) -> Result<KeyedSupervision, ApiError> {
        let spawned = Actor::spawn_linked(None, KeyedSupervisor, (), shard).await;
        let (supervisor, _) = spawned.map_err(|_| ApiError::unavailable("the shard"))?;
        let mailbox_bytes = Arc::new(Semaphore::new(MAILBOX_BYTES_MAX));
        Ok(KeyedSupervision { supervisor: supervisor.get_cell(), mailbox_bytes })
    }
}

impl Drop for KeyedSupervision {
    fn drop(&mut self) {
        self.supervisor.kill();
    }
}

/// Logs the failures of its children. The next message of a failed actor starts it again.
struct KeyedSupervisor;

enum NoMessage {}

impl Message for NoMessage {}

impl Actor for KeyedSupervisor {
    type Msg = NoMessage;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<NoMessage>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<NoMessage>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorFailed(_, error) = event {
            tracing::warn!("a keyed actor failed: {}", error.to_string().escape_debug());
        }
        Ok(())
    }
}
