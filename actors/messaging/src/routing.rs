//! Finds the receiver of a message and delivers it.

use crate::calls::CallOutcome;
use crate::envelope::{BodyFormat, Envelope};
use crate::messaging::{KnownNames, Messaging, PeerContact};
use crate::partitions::parse_partition_name;
use crate::registry::{ActorAddress, FlockMember};
use crate::request::{ActorCaller, actor_failed};
use crate::slot::SlotState;
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a sender waits for an unknown name. Another node may just have begun to serve it.
const UNKNOWN_NAME_TIMEOUT: Duration = Duration::from_millis(250);
/// The delay before a call that was not delivered is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Where a message goes.
pub(crate) enum MessageRoute {
    Here(Arc<SlotState>),
    Peer { node: NodeNumber, signature: Option<String> },
}

impl MessageRoute {
    /// The signature of the receiver.
    pub(crate) fn signature(&self) -> Option<&str> {
        match self {
            MessageRoute::Here(slot) => slot.signature.as_deref(),
            MessageRoute::Peer { signature, .. } => signature.as_deref(),
        }
    }
}

/// How far a call has come. It explains a timeout.
#[derive(Default)]
pub(crate) struct CallProgress(AtomicU8);

#[derive(Clone, Copy)]
pub(crate) enum CallStage {
    Resolving,
    Queueing,
    Sent,
}

impl CallProgress {
    pub(crate) fn set(&self, stage: CallStage) {
        self.0.store(stage as u8, Ordering::Relaxed);
    }

    fn is(&self, stage: CallStage) -> bool {
        self.0.load(Ordering::Relaxed) == stage as u8
    }
}

impl Messaging {
    /// The member that a message to this address would go to now.
    pub fn find(&self, address: &ActorAddress) -> Option<FlockMember> {
        self.read(|names| choose(names, address).cloned())
    }

    /// Sends a message that takes no reply. Returns when it is queued. Waits while the actor
    /// restarts or its mailbox is full.
    ///
    /// # Errors
    /// `actor-not-found`; `message-invalid` if the message is too large.
    pub async fn send(&self, address: &ActorAddress, envelope: Envelope) -> Result<(), ApiError> {
        envelope.check_size()?;
        let mut envelope = Some(envelope);
        while let Some(unsent) = envelope {
            let route = self.resolve(address).await?;
            envelope = self.send_by(route, &address.name, unsent).await.err();
        }
        Ok(())
    }

    /// Sends a message and waits for the reply. Dropping the future cancels a message that still
    /// waits on this node.
    ///
    /// # Errors
    /// The actor did not get the message after `actor-not-found`, `unavailable`, `overloaded` and
    /// `message-invalid`. It may have handled it after `timeout` and `actor-failed`. The actor can
    /// also reply with any error.
    pub async fn call(
        &self,
        address: &ActorAddress,
        envelope: Envelope,
        time_max: Duration,
    ) -> Result<Envelope, ApiError> {
        envelope.check_size()?;
        let progress = CallProgress::default();
        let call = async {
            loop {
                if let Some(status) = self.call_partition(&address.name, &progress).await {
                    return status;
                }
                let route = self.resolve(address).await?;
                let reply = self.call_by(route, &address.name, envelope.clone(), &progress).await;
                if let Some(reply) = reply {
                    return reply;
                }
            }
        };
        self.within(time_max, address, &progress, call).await
    }

    /// Waits until a node serves the address.
    pub async fn wait_until_served(&self, address: &ActorAddress) {
        let mut changes = self.watch_changes();
        // This handle has the sender.
        let _ = changes.wait_for(|()| self.read(|names| route(names, address).is_some())).await;
    }

    /// Finds the receiver. Waits while its node is not reachable, and a short while for an unknown name.
    pub(crate) async fn resolve(&self, address: &ActorAddress) -> Result<MessageRoute, ApiError> {
        if let Some(route) = self.read(|names| route(names, address)) {
            return Ok(route);
        }
        let deadline = Instant::now() + UNKNOWN_NAME_TIMEOUT;
        let mut changes = self.watch_changes();
        loop {
            let (route, may_come) =
                self.read(|names| (route(names, address), may_come(names, address)));
            if let Some(route) = route {
                return Ok(route);
            }
            // A silent peer is forgotten within seconds, which is a change.
            if may_come {
                let _ = changes.changed().await;
            } else if timeout_at(deadline, changes.changed()).await.is_err() {
                return Err(not_found(address));
            }
        }
    }

    /// Returns the message if the name was withdrawn meanwhile.
    pub(crate) async fn send_by(
        &self,
        route: MessageRoute,
        name: &str,
        envelope: Envelope,
    ) -> Result<(), Envelope> {
        match route {
            MessageRoute::Here(slot) => match slot.reserve(envelope.body.len()).await {
                Some(reservation) => reservation.deliver(envelope, None),
                None => return Err(envelope),
            },
            MessageRoute::Peer { node, .. } => self.peer(node).queue(name, None, envelope).await,
        }
        Ok(())
    }

    /// `None` if the message was not delivered, so that the caller must resolve the address again.
    pub(crate) async fn call_by(
        &self,
        route: MessageRoute,
        name: &str,
        envelope: Envelope,
        progress: &CallProgress,
    ) -> Option<Result<Envelope, ApiError>> {
        progress.set(CallStage::Queueing);
        match route {
            MessageRoute::Here(slot) => {
                let reservation = slot.reserve(envelope.body.len()).await?;
                let (caller, reply) = oneshot::channel();
                progress.set(CallStage::Sent);
                reservation.deliver(envelope, Some(ActorCaller::Here(caller)));
                Some(reply.await.unwrap_or_else(|_| Err(actor_failed())))
            }
            MessageRoute::Peer { node, .. } => {
                let mut call = self.calls().begin(node);
                self.peer(node).queue(name, Some(call.number), envelope).await;
                progress.set(CallStage::Sent);
                if let Ok(CallOutcome::Replied(reply)) = (&mut call.outcome).await {
                    return Some(reply);
                }
                progress.set(CallStage::Resolving);
                sleep(RETRY_INTERVAL).await;
                None
            }
        }
    }

    /// The status of a partition. `None` if `name` is not that of a partition.
    pub(crate) async fn call_partition(
        &self,
        name: &str,
        progress: &CallProgress,
    ) -> Option<Result<Envelope, ApiError>> {
        let ((log, partition), partitions) = (parse_partition_name(name)?, self.partitions()?);
        progress.set(CallStage::Sent);
        let status = partitions.status(log, partition).await;
        Some(status.and_then(|status| Envelope::encode(BodyFormat::Json, &status)))
    }

    /// Runs a call for at most `time_max`.
    pub(crate) async fn within<T>(
        &self,
        time_max: Duration,
        address: &ActorAddress,
        progress: &CallProgress,
        call: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        if let Ok(result) = timeout(time_max, call).await {
            return result;
        }
        let name = &address.name;
        if progress.is(CallStage::Sent) {
            let message = format!(
                "'{name}' did not reply within {time_max:?}; it may still handle the message"
            );
            return Err(ApiError::new(ErrorCode::Timeout, message));
        }
        let Some(member) = self.find(address) else { return Err(not_found(address)) };
        let slot = self.slot(name).filter(|_| member.node == self.node());
        let (code, cause) = if slot.is_some_and(|slot| slot.running_inbox().is_none()) {
            (ErrorCode::Unavailable, "it does not run, and `pyralog actors` shows why".to_owned())
        } else if progress.is(CallStage::Queueing) {
            (ErrorCode::Overloaded, "its mailbox is full".to_owned())
        } else {
            (ErrorCode::Unavailable, format!("node {} does not answer", member.node.0))
        };
        let message = format!("'{name}' did not get the message within {time_max:?}: {cause}");
        Err(ApiError::new(code, message))
    }
}

/// Prefers this node, then reachable nodes, then low numbers.
fn choose<'a>(names: &'a KnownNames, address: &'a ActorAddress) -> Option<&'a FlockMember> {
    let members = names.registry.named(&address.name);
    let members = members.filter(|member| address.node.is_none_or(|node| node == member.node));
    members.min_by_key(|member| {
        (member.node != names.registry.node(), !is_reachable(names, member.node), member.node)
    })
}

fn route(names: &KnownNames, address: &ActorAddress) -> Option<MessageRoute> {
    if parse_partition_name(&address.name).is_some() {
        return None;
    }
    let FlockMember { node, signature, .. } = choose(names, address)?;
    if *node == names.registry.node() {
        let slot = names.slots.get(&address.name).filter(|slot| !slot.is_closed());
        return slot.cloned().map(MessageRoute::Here);
    }
    let route = MessageRoute::Peer { node: *node, signature: signature.clone() };
    is_reachable(names, *node).then_some(route)
}

fn is_reachable(names: &KnownNames, node: NodeNumber) -> bool {
    names.peers.get(&node) == Some(&PeerContact::Reachable)
}

/// True if the name is on a node that is not reachable, or may be on one that has not answered yet.
fn may_come(names: &KnownNames, address: &ActorAddress) -> bool {
    let is_expected = |(node, contact): (&NodeNumber, &PeerContact)| {
        *contact == PeerContact::Expected && address.node.is_none_or(|wanted| wanted == *node)
    };
    parse_partition_name(&address.name).is_none()
        && (choose(names, address).is_some() || names.peers.iter().any(is_expected))
}

fn not_found(ActorAddress { name, node }: &ActorAddress) -> ApiError {
    let message = match node {
        Some(node) => format!("node {} is down or has no actor {name:?}", node.0),
        None if name.contains('/') => format!(
            "no running node has a named actor {name:?}; `pyralog actors list` shows the names, and \
             Rust reaches the other kinds with `keyed_actor` and `durable`"
        ),
        None => {
            format!(
                "no running node has an actor {name:?}; `pyralog actors list` shows the names, and `pyralog actors` quarantined actors"
            )
        }
    };
    ApiError::new(ErrorCode::ActorNotFound, message)
}
