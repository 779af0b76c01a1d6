//! Messages as actors receive them, and their replies.

use crate::envelope::{BodyFormat, Envelope};
use crate::mailbox::MailboxPermit;
use crate::peer::PeerSender;
use pyralog_model::{ApiError, ErrorCode};
use ractor::RpcReplyPort;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The message type of an actor that others reach by name. `Q` is the type of the request, and `A`
/// that of the reply.
#[derive(Debug)]
pub struct ActorRequest<Q, A> {
    /// The request.
    pub body: Q,
    /// Takes the reply. The message counts against the mailbox limit until this is used or dropped.
    pub reply: ReplySender<A>,
}

/// Not serializable, so ractor_cluster does not mirror the actor on other nodes.
impl<Q: Send + 'static, A: Send + 'static> ractor::Message for ActorRequest<Q, A> {}

impl<Q, A> ActorRequest<Q, A> {
    /// A message that takes no reply, for ractor's `cast`.
    pub fn cast(body: Q) -> ActorRequest<Q, A> {
        ActorRequest { body, reply: ReplySender(ReplyRoute::Port(None)) }
    }

    /// A message for ractor's `call!(actor, ActorRequest::call, body)`. If the call fails, the port is dropped
    /// and the node logs the cause.
    pub fn call(body: Q, port: RpcReplyPort<A>) -> ActorRequest<Q, A> {
        ActorRequest { body, reply: ReplySender(ReplyRoute::Port(Some(port))) }
    }
}

impl<Q: DeserializeOwned, A> ActorRequest<Q, A> {
    /// Decodes a message. If it is not a `Q`, the caller gets `message-invalid` and this returns
    /// `None`.
    pub fn decode(Delivery { envelope, reply }: Delivery) -> Option<ActorRequest<Q, A>> {
        match envelope.decode() {
            Ok(body) => {
                let reply = ReplySender(ReplyRoute::Encoded(envelope.format, reply));
                Some(ActorRequest { body, reply })
            }
            Err(error) => {
                if !reply.is_awaited() {
                    tracing::warn!(%error, "dropping a message to an actor");
                }
                reply.send(Err(error));
                None
            }
        }
    }
}

/// Sends the reply to a request. It can be kept and used later. If it is dropped, the caller gets
/// `actor-failed`.
pub struct ReplySender<A>(ReplyRoute<A>);

enum ReplyRoute<A> {
    /// The sender is on this node and has the actor's types. `caller` is `None` if it does not wait.
    Typed {
        caller: Option<oneshot::Sender<Result<A, ApiError>>>,
        _permit: MailboxPermit,
    },
    Encoded(BodyFormat, EncodedReply),
    /// The sender has used an `ActorRef`.
    Port(Option<RpcReplyPort<A>>),
}

impl<A> ReplySender<A> {
    pub(crate) fn typed(
        caller: Option<oneshot::Sender<Result<A, ApiError>>>,
        permit: MailboxPermit,
    ) -> ReplySender<A> {
        ReplySender(ReplyRoute::Typed { caller, _permit: permit })
    }

    /// Takes back the caller that was given to `typed`.
    pub(crate) fn into_typed_caller(self) -> Option<oneshot::Sender<Result<A, ApiError>>> {
        match self.0 {
            ReplyRoute::Typed { caller, .. } => caller,
            ReplyRoute::Encoded(..) | ReplyRoute::Port(_) => None,
        }
    }

    /// False if the message came from `send`, which takes no reply.
    pub fn is_awaited(&self) -> bool {
        match &self.0 {
            ReplyRoute::Typed { caller, .. } => caller.is_some(),
            ReplyRoute::Encoded(_, reply) => reply.is_awaited(),
            ReplyRoute::Port(port) => port.is_some(),
        }
    }
}

impl<A: Serialize> ReplySender<A> {
    /// Sends the reply. Does nothing if nobody waits for it.
    pub fn send(self, reply: A) {
        self.finish(Ok(reply));
    }

    /// Fails the call with this error.
    pub fn fail(self, error: ApiError) {
        self.finish(Err(error));
    }

    fn finish(self, result: Result<A, ApiError>) {
        match self.0 {
            // The caller may have stopped waiting.
            ReplyRoute::Typed { caller: Some(caller), .. } => drop(caller.send(result)),
            ReplyRoute::Encoded(format, reply) if reply.is_awaited() => {
                reply.send(result.and_then(|value| Envelope::encode_reply(format, &value)));
            }
            ReplyRoute::Port(Some(port)) => match result {
                Ok(reply) => drop(port.send(reply)),
                Err(error) => tracing::warn!(%error, "a call of an ActorRef has failed"),
            },
            _ => {}
        }
    }
}

impl<A> fmt::Debug for ReplySender<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplySender").field("is_awaited", &self.is_awaited()).finish()
    }
}

/// An encoded message for an [`Inbox`](crate::Inbox).
#[derive(Debug)]
pub struct Delivery {
    /// The message.
    pub envelope: Envelope,
    /// Takes the reply. The message counts against the mailbox limit until this is used or dropped.
    pub reply: EncodedReply,
}

impl Delivery {
    /// A message outside any mailbox, for an inbox that passes messages on. The receiver gets the
    /// reply.
    pub fn detached(
        envelope: Envelope,
    ) -> (Delivery, oneshot::Receiver<Result<Envelope, ApiError>>) {
        let (caller, replied) = oneshot::channel();
        let reply = EncodedReply { caller: Some(ActorCaller::Here(caller)), _permit: None };
        (Delivery { envelope, reply }, replied)
    }
}

/// Sends an encoded reply. If it is dropped, the caller gets `actor-failed`.
pub struct EncodedReply {
    caller: Option<ActorCaller>,
    _permit: Option<MailboxPermit>,
}

/// Where a caller waits.
pub(crate) enum ActorCaller {
    Here(oneshot::Sender<Result<Envelope, ApiError>>),
    Peer { peer: Arc<PeerSender>, call: u64 },
}

impl EncodedReply {
    pub(crate) fn new(caller: Option<ActorCaller>, permit: MailboxPermit) -> EncodedReply {
        EncodedReply { caller, _permit: Some(permit) }
    }

    /// False if the message came from `send`, which takes no reply.
    pub fn is_awaited(&self) -> bool {
        self.caller.is_some()
    }

    /// Sends the reply. Does nothing if nobody waits for it.
    pub fn send(mut self, result: Result<Envelope, ApiError>) {
        self.send_once(|| result.and_then(|reply| reply.check_size().map(|()| reply)));
    }

    fn send_once(&mut self, result: impl FnOnce() -> Result<Envelope, ApiError>) {
        match self.caller.take() {
            // The caller may have stopped waiting.
            Some(ActorCaller::Here(caller)) => drop(caller.send(result())),
            Some(ActorCaller::Peer { peer, call }) => peer.queue_reply(call, result()),
            None => {}
        }
    }
}

impl Drop for EncodedReply {
    fn drop(&mut self) {
        self.send_once(|| Err(actor_failed()));
    }
}

impl fmt::Debug for EncodedReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedReply").field("is_awaited", &self.is_awaited()).finish()
    }
}

/// The error for a reply that was dropped.
pub(crate) fn actor_failed() -> ApiError {
    let message = "the actor ended or dropped the message without a reply, and may have handled it; \
                   `pyralog actors` shows its last error";
    ApiError::new(ErrorCode::ActorFailed, message)
}
