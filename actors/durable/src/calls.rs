//! Sends a request to the leader of a shard, and repeats it over restarts and failover.
//!
//! An attempt that was not delivered is simply repeated. After an attempt with an unknown outcome,
//! further attempts are marked as repeats. A durable actor answers these from its reply cache. A
//! keyed actor has none, and refuses them.

use crate::actors::KindCode;
use crate::digest::command_digest;
use crate::identity::check_kind_of_application;
use crate::lanes::CommandLane;
use crate::protocol::{
    MessageBatch, ShardCommand, ShardOperation, ShardRequest, ShardResponse, shard_name,
    signature_hash,
};
use crate::reply_cache::CommandId;
use crate::{ActorIdentity, DurableActors, RecordCall};
use bytes::Bytes;
use pyralog_directory::FeatureLevel;
use pyralog_messaging::{ActorAddress, BodyFormat, CBOR_LEVEL, Envelope, signature};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// The pause between attempts doubles from the first value to the second.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));
/// How often a waiting caller checks that the node still leads the shard. The caller must poll,
/// because a frozen node does not close its connections.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node that has just started may take to host a kind that the caller does not host.
const HOSTING_GRACE: Duration = Duration::from_secs(1);
/// The outbox repeats a delivery that has no response within this time.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer timeouts would overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How a command is sent.
#[derive(Debug, Clone)]
pub struct CommandOptions {
    /// How long the command is repeated.
    pub timeout: Duration,
    /// A later call with the same key gets the first reply, and the command does not run again.
    pub idempotency_key: Option<String>,
    /// Commits also if the command has no effects, so that the reply reflects all earlier commits.
    pub latest: bool,
    /// A durable actor drops the command if it has not begun by the timeout. A sent message must not expire.
    pub expires: bool,
}

impl CommandOptions {
    /// A plain command with this timeout.
    pub fn within(timeout: Duration) -> CommandOptions {
        CommandOptions { timeout, idempotency_key: None, latest: false, expires: true }
    }
}

/// How a command is executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallMode {
    Durable,
    /// The caller drops the reply.
    DurableSend,
    KeyedCall,
    KeyedSend,
}

impl DurableActors {
    /// Sends a command to a durable or keyed actor on any node, and returns its reply. The command
    /// runs at most once.
    ///
    /// # Errors
    /// `timeout` if the outcome is unknown; `actor-not-found` if the node of the actor does not host
    /// its kind; the error of [`DurableKind::decide`](crate::DurableKind::decide).
    pub async fn call(
        &self,
        actor: &ActorIdentity,
        command: Envelope,
        options: CommandOptions,
    ) -> Result<Envelope, ApiError> {
        let mode = if self.is_keyed(actor) { CallMode::KeyedCall } else { CallMode::Durable };
        reply_of(self.command(actor, command, None, &options, mode).await?)
    }

    /// Like `call`, without the reply. Returns when a keyed actor has the message in its mailbox, or
    /// a durable actor has committed it.
    ///
    /// # Errors
    /// As [`call`](DurableActors::call).
    pub async fn send(
        &self,
        actor: &ActorIdentity,
        command: Envelope,
        options: CommandOptions,
    ) -> Result<(), ApiError> {
        let mode = if self.is_keyed(actor) { CallMode::KeyedSend } else { CallMode::DurableSend };
        self.command(actor, command, None, &options, mode).await.map(|_| ())
    }

    /// Like `call`, for a trigger. If it processes the record again, the call gets the first reply.
    ///
    /// # Errors
    /// As [`call`](DurableActors::call).
    pub async fn call_for_record(
        &self,
        actor: &ActorIdentity,
        body: Envelope,
        call: RecordCall,
        timeout: Duration,
    ) -> Result<Envelope, ApiError> {
        let command = ShardCommand {
            body,
            signature: None,
            id: Some(CommandId::Record(call)),
            first_sent: None,
            latest: false,
            awaits_reply: true,
        };
        reply_of(self.request(actor, ShardOperation::Command(command), timeout).await?)
    }

    /// Makes one attempt to store messages in a shard.
    pub(crate) async fn deliver(&self, shard: u32, batch: MessageBatch) -> Result<(), ApiError> {
        self.ask_shard(shard, ShardOperation::Deliver(batch)).await
    }

    /// Makes one attempt of an operation for the shard itself.
    pub(crate) async fn ask_shard(
        &self,
        shard: u32,
        operation: ShardOperation,
    ) -> Result<(), ApiError> {
        let (kind, key) = (String::new(), String::new());
        let message =
            Envelope::encode(BodyFormat::Postcard, &ShardRequest { kind, key, operation })?;
        match self
            .attempt_at(shard, &"the receivers", message, deadline_after(DELIVERY_TIMEOUT))
            .await?
        {
            ShardResponse::Accepted => Ok(()),
            ShardResponse::Failed(error) | ShardResponse::Refused(error) => Err(error),
            _ => Err(unexpected_response()),
        }
    }

    /// The actor of an address `kind/key` from outside the cluster. `None` if it cannot be a keyed or
    /// durable actor: the cluster has none, or the kind is not one that applications can host.
    pub fn parse_address(&self, address: &str) -> Option<Result<ActorIdentity, ApiError>> {
        let (kind, key) = address.split_once('/')?;
        check_kind_of_application(kind).ok()?;
        // A node that is joining does not know the logs yet.
        if self.0.shen.view().node() == NodeNumber::default() {
            return Some(Err(ApiError::unavailable("the node")));
        }
        self.0.log.partition(0)?;
        Some(ActorIdentity::new(kind, key))
    }

    fn is_keyed(&self, actor: &ActorIdentity) -> bool {
        self.0.kind(actor.kind()).is_some_and(|kind| matches!(kind.code, KindCode::Keyed(_)))
    }

    /// The committed state of a durable actor.
    ///
    /// # Errors
    /// As [`call`](DurableActors::call).
    pub async fn state(
        &self,
        actor: &ActorIdentity,
        timeout: Duration,
    ) -> Result<Option<Bytes>, ApiError> {
        match self.request(actor, ShardOperation::ReadState, timeout).await? {
            ShardResponse::State(state) => Ok(state.map(|state| state.0)),
            _ => Err(unexpected_response()),
        }
    }

    /// Sends `format` if the kind has the same types and all nodes know the format, and JSON otherwise.
    pub(crate) async fn command_typed<Q: Serialize, A: DeserializeOwned>(
        &self,
        actor: &ActorIdentity,
        command: Q,
        format: BodyFormat,
        options: &CommandOptions,
        mode: CallMode,
    ) -> Result<ShardResponse, ApiError> {
        let is_known = match format {
            BodyFormat::Cbor => self.0.shen.view().directory().supported_level() >= CBOR_LEVEL,
            BodyFormat::Postcard | BodyFormat::Json => true,
        };
        if format != BodyFormat::Json && is_known {
            let body = Envelope::encode(format, &command)?;
            let signature = Some(signature_hash(&signature::<Q, A>()));
            match self.command(actor, body, signature, options, mode).await? {
                ShardResponse::OtherSignature => {}
                // The reply cache stores only whether a reply is JSON.
                ShardResponse::Reply(reply) if reply.format != BodyFormat::Json => {
                    return Ok(ShardResponse::Reply(Envelope { format, ..reply }));
                }
                response => return Ok(response),
            }
        }
        let body = Envelope::encode_json_instead(format, &command)?;
        self.command(actor, body, None, options, mode).await
    }

    async fn command(
        &self,
        actor: &ActorIdentity,
        body: Envelope,
        signature: Option<u64>,
        options: &CommandOptions,
        mode: CallMode,
    ) -> Result<ShardResponse, ApiError> {
        let deadline = deadline_after(options.timeout);
        let keyed_id = options.idempotency_key.as_deref().map(|key| id_of_key(key, &body));
        let keyed_id = keyed_id.transpose()?;
        let lane = match mode {
            CallMode::Durable | CallMode::DurableSend => {
                let lane = timeout_at(deadline, self.0.lanes.acquire(actor)).await;
                Some(lane.map_err(|_| overloaded(actor))?)
            }
            CallMode::KeyedCall | CallMode::KeyedSend => None,
        };
        let command = ShardCommand {
            body,
            signature,
            id: keyed_id.or_else(|| lane.as_ref().map(CommandLane::next_id)),
            first_sent: None,
            latest: options.latest,
            awaits_reply: matches!(mode, CallMode::Durable | CallMode::KeyedCall),
        };
        let expiry = (mode == CallMode::Durable && options.expires).then_some(deadline);
        self.request_until(actor, ShardOperation::Command(command), deadline, expiry).await
    }

    pub(crate) async fn request(
        &self,
        actor: &ActorIdentity,
        operation: ShardOperation,
        timeout: Duration,
    ) -> Result<ShardResponse, ApiError> {
        self.request_until(actor, operation, deadline_after(timeout), None).await
    }

    /// The shard drops a command that has not begun by `expiry`.
    async fn request_until(
        &self,
        actor: &ActorIdentity,
        operation: ShardOperation,
        deadline: Instant,
        expiry: Option<Instant>,
    ) -> Result<ShardResponse, ApiError> {
        let (kind, key) = (actor.kind().to_owned(), actor.key().to_owned());
        let mut request = ShardRequest { kind, key, operation };
        let started = Instant::now();
        let first_sent = self.0.clock.wall().0;
        let (mut pause, mut is_unknown) = (RETRY_PAUSES.0, false);
        loop {
            request.operation = match request.operation {
                ShardOperation::Command(command) | ShardOperation::ExpiringCommand(command, _) => {
                    let first_sent = is_unknown.then_some(first_sent);
                    self.next_attempt(ShardCommand { first_sent, ..command }, expiry)
                }
                other => other,
            };
            let message = Envelope::encode(BodyFormat::Postcard, &request)?;
            let error = match self.attempt(actor, message, deadline).await {
                // This attempt failed, but the outcome of the earlier attempt is still unknown.
                Ok(ShardResponse::Failed(error))
                    if is_unknown && error.code != ErrorCode::Timeout =>
                {
                    return Err(unknown_outcome(actor, &error.message));
                }
                Ok(ShardResponse::Failed(error)) => return Err(error),
                Ok(ShardResponse::Refused(error)) => error,
                Ok(ShardResponse::NotHosted) => self.not_hosted(actor),
                Ok(ShardResponse::OtherSignature) if is_unknown => {
                    return Err(unknown_outcome(actor, "its types have changed"));
                }
                Ok(response) => return Ok(response),
                Err(error) => match error.code {
                    ErrorCode::Unavailable | ErrorCode::Overloaded => error,
                    ErrorCode::ActorNotFound => ApiError::unavailable("the shard of the actor"),
                    ErrorCode::Timeout | ErrorCode::ActorFailed => {
                        is_unknown = true;
                        error
                    }
                    _ => return Err(error),
                },
            };
            let is_missing = error.code == ErrorCode::ActorNotFound
                && started.elapsed() >= HOSTING_GRACE
                && self.0.kind(actor.kind()).is_none();
            if is_missing && !is_unknown || !pause_before_retry(pause, deadline).await {
                return Err(if is_unknown {
                    unknown_outcome(actor, &error.message)
                } else {
                    error
                });
            }
            pause = (pause * 2).min(RETRY_PAUSES.1);
        }
    }

    fn next_attempt(&self, command: ShardCommand, expiry: Option<Instant>) -> ShardOperation {
        let supported = || self.0.shen.view().directory().supported_level();
        match expiry.filter(|_| supported() >= FeatureLevel::EXPIRING_COMMANDS) {
            Some(expiry) => {
                // The shard counts from the arrival. The margin keeps its deadline before the caller's.
                let time = expiry.saturating_duration_since(Instant::now()) / 20 * 19;
                ShardOperation::ExpiringCommand(command, time)
            }
            None => ShardOperation::Command(command),
        }
    }

    pub(crate) async fn attempt(
        &self,
        actor: &ActorIdentity,
        message: Envelope,
        deadline: Instant,
    ) -> Result<ShardResponse, ApiError> {
        // A node that is joining has no directory yet. The flag is read first, as it is cleared later.
        let is_loading = self.0.is_loading_kinds.load(Ordering::Acquire);
        let Some(shard) = self.shard_of(actor) else {
            return match is_loading {
                true => Err(ApiError::unavailable("the node")),
                false => Ok(ShardResponse::NotHosted),
            };
        };
        self.attempt_at(shard, &QuotedActor(actor), message, deadline).await
    }

    /// `subject` names the actors in errors.
    async fn attempt_at(
        &self,
        shard: u32,
        subject: &(dyn fmt::Display + Sync),
        message: Envelope,
        deadline: Instant,
    ) -> Result<ShardResponse, ApiError> {
        let Some(leader) = self.leader(shard) else {
            let message = format!("a node is being chosen for {subject}; try again");
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        };
        let messaging = &self.0.messaging;
        // Messaging may not know the number of this node yet.
        let node = if leader == self.0.shen.view().node() { messaging.node() } else { leader };
        let address = ActorAddress { name: shard_name(shard), node: Some(node) };
        // While the node is not reachable, it is certain that the message was not delivered.
        let served = deadline.min(Instant::now() + LEADER_CHECK_INTERVAL);
        if timeout_at(served, messaging.wait_until_served(&address)).await.is_err() {
            let message = format!(
                "the shard of {subject} does not answer on node {}; see `pyralog status`",
                leader.0
            );
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        }
        let timeout = deadline.saturating_duration_since(Instant::now());
        tokio::select! {
            biased;
            response = messaging.call(&address, message, timeout) => response?.decode(),
            () = self.wait_until_deposed(shard, leader) => {
                Err(ApiError::new(ErrorCode::Timeout, "another node took over its shard"))
            }
        }
    }

    async fn wait_until_deposed(&self, shard: u32, leader: NodeNumber) {
        loop {
            sleep(LEADER_CHECK_INTERVAL).await;
            if self.leader(shard).is_some_and(|present| present != leader) {
                return;
            }
        }
    }

    fn not_hosted(&self, actor: &ActorIdentity) -> ApiError {
        let (kind, directory) = (actor.kind(), self.0.shen.view().directory());
        let leader = self.shard_of(actor).and_then(|shard| self.leader(shard));
        let message = match leader.and_then(|leader| directory.node(leader)) {
            Some(node) => format!(
                "there is no actor '{actor}'; check the name with `pyralog actors list`. If '{kind}' is a \
                 keyed or durable kind, node '{}' does not host it; host it on every Pyramid",
                node.name
            ),
            None => format!("no node hosts actors of the kind '{kind}'; check the name"),
        };
        ApiError::new(ErrorCode::ActorNotFound, message)
    }
}

struct QuotedActor<'a>(&'a ActorIdentity);

impl fmt::Display for QuotedActor<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "actor '{}'", self.0)
    }
}

/// Decodes a reply. The actor has already handled the message, so a decoding error must not claim
/// that nothing happened.
pub(crate) fn decode_reply<A: DeserializeOwned>(
    actor: &ActorIdentity,
    response: ShardResponse,
) -> Result<A, ApiError> {
    reply_of(response)?.decode().map_err(|error| {
        let message = format!(
            "actor '{actor}' has handled the message, and its reply cannot be read: {}",
            error.message
        );
        ApiError::new(ErrorCode::Timeout, message)
    })
}

fn reply_of(response: ShardResponse) -> Result<Envelope, ApiError> {
    match response {
        ShardResponse::Reply(reply) => Ok(reply),
        _ => Err(unexpected_response()),
    }
}

/// Returns false if too little time is left for another attempt. That attempt would time out, and so
/// replace a certain refusal by an unknown outcome. The sleep can take longer than `pause`.
async fn pause_before_retry(pause: Duration, deadline: Instant) -> bool {
    if Instant::now() + 2 * pause >= deadline {
        return false;
    }
    sleep(pause).await;
    Instant::now() + pause < deadline
}

fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(TIMEOUT_MAX)
}

fn id_of_key(key: &str, command: &Envelope) -> Result<CommandId, ApiError> {
    if !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) {
        let message = format!(
            "an idempotency key has 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes, not {}",
            key.len()
        );
        return Err(ApiError::new(ErrorCode::RequestInvalid, message));
    }
    Ok(CommandId::Key { key: key.to_owned(), digest: command_digest(command) })
}

pub(crate) fn unknown_outcome(actor: &ActorIdentity, cause: &str) -> ApiError {
    let message = format!("actor '{actor}' may or may not have handled the message: {cause}");
    ApiError::new(ErrorCode::Timeout, message)
}

pub(crate) fn overloaded(actor: &ActorIdentity) -> ApiError {
    let message = format!("too many messages wait for actor '{actor}'; this one was not handled");
    ApiError::new(ErrorCode::Overloaded, message)
}

pub(crate) fn unexpected_response() -> ApiError {
    ApiError::new(ErrorCode::Internal, "a shard gave an unexpected response; please report it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[pyralog_scheduler::test]
    async fn a_pause_that_outlasts_the_deadline_allows_no_retry() {
        let (pause, time) = (Duration::from_millis(5), Duration::from_millis(50));
        assert!(pause_before_retry(pause, deadline_after(Duration::from_secs(60))).await);
        let busy_thread = async { std::thread::sleep(time) };
        let (may_retry, ()) =
            tokio::join!(biased; pause_before_retry(pause, deadline_after(time)), busy_thread);
        assert!(!may_retry);
    }
}
