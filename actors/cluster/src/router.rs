//! The only actor of a node that peers can reach. It passes their calls to services.
//!
//! ```text
//!   calls ──▶ router ── within limits? ── yes ──▶ task ──▶ service ──▶ reply
//!                              │ no
//!                              └──────▶ "overloaded", at once
//! ```
//!
//! Peers find the router through a process group whose name has the node's store and boot
//! number. They accept only members that belong to their session with this node.

mod heartbeat;
mod services;

pub(crate) use heartbeat::{AssignedIds, HEARTBEAT_SERVICE, Heartbeat};
pub use services::{LinkService, ServiceFuture};
pub(crate) use services::{ServiceRegistry, decode_reply};

use self::services::{CallReply, ReplyStatus};
use crate::links::LinkContext;
use crate::renewal::{RENEWAL_SERVICE, prove};
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_model::{BootNumber, StoreId};
use ractor::message::{BoxedDowncastErr, SerializedMessage};
use ractor::{Actor, ActorProcessingErr, ActorRef, Message, RpcReplyPort};
use std::sync::Arc;

/// The name of the process group of a node's router.
pub(crate) fn router_group(store: StoreId, boot: BootNumber) -> String {
    format!("pyralog-router/{store}-{}", boot.0)
}

/// The router's messages. `Call` and `Cast` come from peers: the number of the service in two
/// bytes, big-endian, then the body.
pub(crate) enum RouterMessage {
    /// The reply begins with a [`ReplyStatus`].
    Call { service: u16, body: Vec<u8>, reply: RpcReplyPort<Vec<u8>> },
    /// A call without a reply.
    #[allow(dead_code, reason = "peers may send it; this version does not")]
    Cast { service: u16, body: Vec<u8> },
    /// Is never sent to peers.
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for RouterMessage {
    fn from(observe: Observe) -> RouterMessage {
        RouterMessage::Observe(observe.0)
    }
}

/// Implemented without a derive macro, so that no bytes from a peer can cause a panic or a large
/// allocation.
impl Message for RouterMessage {
    fn serializable() -> bool {
        true
    }

    fn serialize(self) -> Result<SerializedMessage, BoxedDowncastErr> {
        let variant = String::new();
        match self {
            RouterMessage::Call { service, body, reply } => {
                let args = encode_arguments(service, &body);
                Ok(SerializedMessage::Call { variant, args, reply, metadata: None })
            }
            RouterMessage::Cast { service, body } => {
                let args = encode_arguments(service, &body);
                Ok(SerializedMessage::Cast { variant, args, metadata: None })
            }
            RouterMessage::Observe(_) => Err(BoxedDowncastErr),
        }
    }

    fn deserialize(message: SerializedMessage) -> Result<Self, BoxedDowncastErr> {
        match message {
            SerializedMessage::Call { args, reply, .. } => {
                let (service, body) = decode_arguments(args)?;
                Ok(RouterMessage::Call { service, body, reply })
            }
            SerializedMessage::Cast { args, .. } => {
                let (service, body) = decode_arguments(args)?;
                Ok(RouterMessage::Cast { service, body })
            }
            SerializedMessage::CallReply(..) => Err(BoxedDowncastErr),
        }
    }
}

fn encode_arguments(service: u16, body: &[u8]) -> Vec<u8> {
    let mut args = Vec::with_capacity(2 + body.len());
    args.extend_from_slice(&service.to_be_bytes());
    args.extend_from_slice(body);
    args
}

fn decode_arguments(mut args: Vec<u8>) -> Result<(u16, Vec<u8>), BoxedDowncastErr> {
    let service = *args.first_chunk().ok_or(BoxedDowncastErr)?;
    args.drain(..2);
    Ok((u16::from_be_bytes(service), args))
}

pub(crate) struct RouterArguments {
    pub links: Arc<LinkContext>,
    pub vitals: Vitals,
}

pub(crate) struct Router;

impl Actor for Router {
    type Msg = RouterMessage;
    type State = RouterArguments;
    type Arguments = RouterArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<RouterMessage>,
        arguments: RouterArguments,
    ) -> Result<RouterArguments, ActorProcessingErr> {
        let local = arguments.links.identity.get();
        ractor::pg::join(router_group(local.store, local.boot), vec![myself.get_cell()]);
        Ok(arguments)
    }

    async fn handle(
        &self,
        _: ActorRef<RouterMessage>,
        message: RouterMessage,
        state: &mut RouterArguments,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            RouterMessage::Call { service, body, reply } => state.call(service, body, reply),
            RouterMessage::Cast { service, body } => state.cast(service, body),
            RouterMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }
}

impl RouterArguments {
    fn call(&self, service: u16, body: Vec<u8>, reply: RpcReplyPort<Vec<u8>>) {
        self.vitals.handled();
        answer_call(&self.links, service, body, reply);
    }

    fn cast(&self, service: u16, body: Vec<u8>) {
        self.vitals.handled();
        self.links.services.call(service, body, CallReply::none());
    }

    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let (calls, bytes) = self.links.services.in_flight();
        self.vitals.set_detail("calls in flight", calls.to_string());
        self.vitals.set_detail("bytes in flight", bytes.to_string());
        self.vitals.set_detail("turned away", self.links.services.rejected().to_string());
        // The caller may have stopped waiting.
        let _ = reply.send(self.vitals.snapshot());
    }
}

/// Passes a call of a peer to its service.
pub(crate) fn answer_call(
    links: &LinkContext,
    service: u16,
    body: Vec<u8>,
    reply: RpcReplyPort<Vec<u8>>,
) {
    let reply = CallReply::new(reply);
    match service {
        HEARTBEAT_SERVICE => answer_heartbeat(links, &body, reply),
        RENEWAL_SERVICE => reply.send(ReplyStatus::Ok, &prove(links, body)),
        service => links.services.call(service, body, reply),
    }
}

/// The router replies itself, so that the limits of services do not apply.
fn answer_heartbeat(links: &LinkContext, body: &[u8], reply: CallReply) {
    let Some(heartbeat) = Heartbeat::decode(body) else {
        return reply.send(ReplyStatus::NoSuchService, &[]);
    };
    if let Some(link) = links.table.find(heartbeat.store, heartbeat.boot) {
        link.update_identity(heartbeat.ids);
    }
    reply.send(ReplyStatus::Ok, &AssignedIds::of(&links.identity.get()).encode());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cast_is_decoded_and_invalid_bytes_are_errors() {
        let cast = RouterMessage::Cast { service: 0x1234, body: vec![5, 6] };
        let Ok(RouterMessage::Cast { service, body }) =
            RouterMessage::deserialize(cast.serialize().unwrap())
        else {
            panic!("not a cast");
        };
        assert_eq!((service, body), (0x1234, vec![5, 6]));
        for args in [vec![], vec![1]] {
            let cast = SerializedMessage::Cast { variant: "x".into(), args, metadata: None };
            assert!(RouterMessage::deserialize(cast).is_err());
        }
        assert!(RouterMessage::deserialize(SerializedMessage::CallReply(1, vec![])).is_err());
    }
}
