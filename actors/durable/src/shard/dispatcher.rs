//! Gives each message of a shard to its actor, one *turn* at a time, and stops idle actors. An idle
//! durable actor is an entry in a table, without a task.

use super::committer::CommitSender;
use super::keyed_turn::{KeyedInstance, KeyedSupervision};
use super::log::ShardLog;
use super::{Shard, durable_turn, keyed_turn, respond};
use crate::ActorIdentity;
use crate::actors::KindCode;
use crate::calls::overloaded;
use crate::history::ActorHistory;
use crate::instances::{Admission, IdleLimits, InstanceTable};
use crate::protocol::{ShardOperation, ShardRequest, ShardResponse};
use pyralog_messaging::{Delivery, EncodedReply};
use pyralog_model::{ApiError, ErrorCode};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The timer for idle actors fires at most this often.
const EVICTION_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// What the turns of one run of a shard share.
pub(super) struct TurnContext {
    pub(super) shard: Shard,
    pub(super) log: ShardLog,
    pub(super) commits: CommitSender,
    pub(super) keyed: KeyedSupervision,
}

type TurnMessage = (ShardOperation, EncodedReply);

enum InstanceState {
    Durable(ActorHistory),
    Keyed(KeyedInstance),
}

struct Dispatcher {
    context: Arc<TurnContext>,
    instances: InstanceTable<TurnMessage, InstanceState>,
    turns: JoinSet<(ActorIdentity, Option<InstanceState>)>,
}

pub(super) async fn run(
    shard: &Shard,
    log: &ShardLog,
    commits: CommitSender,
    mut mailbox: mpsc::UnboundedReceiver<Delivery>,
) -> Result<Infallible, ApiError> {
    let (keyed, settings) = (KeyedSupervision::start().await?, shard.node.settings);
    let mut dispatcher = Dispatcher {
        context: Arc::new(TurnContext { shard: shard.clone(), log: log.clone(), commits, keyed }),
        instances: InstanceTable::new(IdleLimits {
            timeout: settings.idle_timeout,
            actors_max: settings.idle_actors_max,
            bytes_max: settings.idle_bytes_max,
        }),
        turns: JoinSet::new(),
    };
    // The timer is only set when it has expired. It may fire before an actor is due.
    let timer = sleep(Duration::ZERO);
    tokio::pin!(timer);
    let mut is_timer_set = false;
    loop {
        tokio::select! {
            Some(delivery) = mailbox.recv() => dispatcher.receive(delivery),
            Some(finished) = dispatcher.turns.join_next() => {
                let (actor, state) = finished.map_err(|error| {
                    ApiError::new(ErrorCode::Internal, format!("a turn of an actor ended: {error}"))
                })?;
                dispatcher.finish(actor, state);
            }
            () = &mut timer, if is_timer_set => is_timer_set = false,
            else => return Err(ApiError::unavailable("the shard")),
        }
        let wait = dispatcher.evict();
        if let Some(wait) = wait.filter(|_| !is_timer_set) {
            timer.as_mut().reset(Instant::now() + wait);
            is_timer_set = true;
        }
        shard.counters().active.set(dispatcher.instances.len());
    }
}

impl Dispatcher {
    fn receive(&mut self, Delivery { envelope, reply }: Delivery) {
        let shard = &self.context.shard;
        shard.vitals.handled();
        let request = envelope.decode().and_then(|ShardRequest { kind, key, operation }| {
            let actor = ActorIdentity::new(&kind, &key)?;
            match actor.shard(shard.count) == shard.number {
                true => Ok((actor, operation)),
                false => {
                    Err(ApiError::new(ErrorCode::MessageInvalid, "another shard has the actor"))
                }
            }
        });
        let (actor, operation) = match request {
            Ok(request) => request,
            Err(error) => return respond(reply, &ShardResponse::Failed(error)),
        };
        match self.instances.admit(&actor, (operation, reply)) {
            Admission::Run(message, state) => self.start_turn(actor, message, state),
            Admission::Queued => {}
            Admission::Full((_, reply)) => {
                respond(reply, &ShardResponse::Refused(overloaded(&actor)));
            }
        }
    }

    fn start_turn(
        &mut self,
        actor: ActorIdentity,
        message: TurnMessage,
        state: Option<InstanceState>,
    ) {
        let context = Arc::clone(&self.context);
        self.turns.spawn(async move {
            let state = turn(&context, &actor, message, state).await;
            (actor, state)
        });
    }

    fn finish(&mut self, actor: ActorIdentity, state: Option<InstanceState>) {
        let state = state.map(|state| {
            let bytes = match &state {
                InstanceState::Durable(history) => history.bytes(),
                InstanceState::Keyed(_) => 0,
            };
            (state, bytes)
        });
        let now = self.context.shard.node.clock.monotonic();
        if let Some((message, state)) = self.instances.finish(&actor, state, now) {
            self.start_turn(actor, message, state);
        }
    }

    /// Stops the actors that are due. Returns the time until the next one is.
    fn evict(&mut self) -> Option<Duration> {
        let now = self.context.shard.node.clock.monotonic();
        let mut kept = Vec::new();
        while let Some((actor, state)) = self.instances.evict(now) {
            match state {
                InstanceState::Keyed(ref instance) if instance.has_unanswered_messages() => {
                    kept.push((actor, state));
                }
                InstanceState::Durable(_) => self.finish(actor, None),
                InstanceState::Keyed(instance) => {
                    self.turns.spawn(async move {
                        instance.stop().await;
                        (actor, None)
                    });
                }
            }
        }
        kept.into_iter().for_each(|(actor, state)| self.finish(actor, Some(state)));
        self.instances.next_eviction(now).map(|wait| wait.max(EVICTION_INTERVAL_MIN))
    }
}

/// Handles one message. Returns the state of the actor, if it is active afterwards.
async fn turn(
    context: &TurnContext,
    actor: &ActorIdentity,
    (operation, reply): TurnMessage,
    state: Option<InstanceState>,
) -> Option<InstanceState> {
    // The flag is read first, because it is cleared after the last kind is hosted.
    let is_loading = context.shard.node.is_loading_kinds.load(Ordering::Acquire);
    let hosted = context.shard.node.kind(actor.kind());
    if let ShardOperation::Command(command) = &operation {
        let refusal = match &hosted {
            None if is_loading => {
                let message =
                    format!("the node of actor '{actor}' is loading its programs; try again");
                Some(ShardResponse::Refused(ApiError::new(ErrorCode::Unavailable, message)))
            }
            None => Some(ShardResponse::NotHosted),
            Some(kind) if command.signature.is_some() && command.signature != kind.signature => {
                Some(ShardResponse::OtherSignature)
            }
            Some(_) => None,
        };
        if let Some(refusal) = refusal {
            respond(reply, &refusal);
            return state;
        }
    }
    // A kind may have been replaced by one of the other type. Its instance is then dropped.
    let (history, instance) = match state {
        Some(InstanceState::Durable(history)) => (Some(history), None),
        Some(InstanceState::Keyed(instance)) => (None, Some(instance)),
        None => (None, None),
    };
    let kind = match hosted.map(|hosted| hosted.code) {
        Some(KindCode::Keyed(kind)) => {
            let instance = keyed_turn::run(context, actor, &*kind, (operation, reply), instance);
            return instance.await.map(InstanceState::Keyed);
        }
        Some(KindCode::Durable(kind)) => Some(kind),
        None => None,
    };
    let mut history = history;
    let kind = kind.as_deref();
    // Without a response the outcome is unknown, and the caller repeats its command.
    if let Some(response) = durable_turn::run(context, actor, kind, operation, &mut history).await {
        respond(reply, &response);
    }
    history.map(InstanceState::Durable)
}
