//! Answers the requests of other nodes.

use crate::calls::CallOutcome;
use crate::messaging::Messaging;
use crate::peer::{PeerSender, SILENCE_TIMEOUT};
use crate::protocol::{self, GroupOutcome, MessageBatch, MessageGroup, MessagingRequest};
use crate::request::ActorCaller;
use pyralog_cluster::{LinkService, ServiceFuture};
use std::sync::Arc;
use std::time::Duration;

/// How long a request for changes of the list waits. The answer also shows that this node is alive.
const LIST_TIMEOUT: Duration = Duration::from_millis(500);
/// The same for a caller that learns from its link whether this node is alive. Each node follows all
/// others, so a short time would keep a large cluster busy.
pub(crate) const FOLLOW_TIMEOUT: Duration = Duration::from_secs(120);

const _: () = assert!(4 * LIST_TIMEOUT.as_millis() <= SILENCE_TIMEOUT.as_millis());

pub(crate) struct MessagingService(pub Messaging);

impl LinkService for MessagingService {
    /// The response is empty if the request is invalid or late.
    fn call(&self, body: Vec<u8>) -> ServiceFuture {
        let messaging = self.0.clone();
        Box::pin(async move {
            match protocol::decode(&body) {
                Some(MessagingRequest::Deliver(origin, batch)) => {
                    let peer = messaging.peer(origin.node);
                    let deliver = || protocol::encode(&deliver_batch(&messaging, &peer, batch));
                    peer.receive_in_order(origin, deliver).unwrap_or_default()
                }
                Some(MessagingRequest::List(after)) => {
                    protocol::encode(&messaging.page(after, LIST_TIMEOUT).await)
                }
                Some(MessagingRequest::Follow(after)) => {
                    protocol::encode(&messaging.page(after, FOLLOW_TIMEOUT).await)
                }
                None => Vec::new(),
            }
        })
    }
}

fn deliver_batch(
    messaging: &Messaging,
    peer: &Arc<PeerSender>,
    batch: MessageBatch,
) -> Vec<GroupOutcome> {
    for reply in batch.replies {
        messaging.calls().finish(reply.call, CallOutcome::Replied(reply.result));
    }
    batch.groups.into_iter().map(|group| deliver_group(messaging, peer, group)).collect()
}

/// Delivers messages in order, up to the first that finds no room.
fn deliver_group(
    messaging: &Messaging,
    peer: &Arc<PeerSender>,
    group: MessageGroup,
) -> GroupOutcome {
    let Some(slot) = messaging.slot(&group.name) else { return GroupOutcome::NotFound };
    let mut accepted = 0;
    for message in group.messages {
        let Some(reservation) = slot.try_reserve(message.envelope.body.len()) else { break };
        let caller = message.call.map(|call| ActorCaller::Peer { peer: Arc::clone(peer), call });
        reservation.deliver(message.envelope, caller);
        accepted += 1;
    }
    GroupOutcome::Accepted(accepted)
}
