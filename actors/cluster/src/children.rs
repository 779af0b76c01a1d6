//! The supervision subtree of the links.
//!
//! ```text
//!   links      one_for_one
//!   ├─ router      handles calls from peers
//!   ├─ server      ractor_cluster: sessions over the connections
//!   ├─ peers       dynamic: a child per dialled endpoint and per accepted link
//!   ├─ dialling    starts and stops the children that dial
//!   ├─ streams     closes streams
//!   └─ door        accepts connections, if there is a listener
//! ```
//!
//! The children share their state through [`Links`], so each can be restarted alone. When the
//! router restarts, the links stay up. When the server restarts, all links end, and the
//! outbound ones reconnect. Streams do not depend on the links.

use crate::inbound::{NodeListener, listener_child};
use crate::links::{LinkContext, Links};
use crate::outbound::{link_starter_child, outbound_link_child};
use crate::router::{Router, RouterArguments, RouterMessage};
use crate::server::{LinkServer, LinkServerArguments, LinkServerMessage};
use crate::streams::streams_child;
use pyralog_behaviour::{ChildSpec, RestartIntensity, SupervisorSpec};
use ractor::Actor;
use std::net::TcpListener;
use std::sync::Arc;

/// The id of the dynamic supervisor of all links.
pub(crate) const PEERS: &str = "peers";

/// The arguments of [`link_child`].
pub struct LinkArguments {
    /// The handle that the children share.
    pub links: Links,
    /// The bound socket for other nodes; None for a node that only dials. It stays open while
    /// its child restarts, so that no connection is refused.
    pub listener: Option<Arc<TcpListener>>,
}

/// The child `links`, a supervisor.
pub fn link_child(arguments: LinkArguments) -> ChildSpec {
    let LinkArguments { links, listener } = arguments;
    let context = links.context;
    let listener = match &context.network {
        Some(network) => Some(NodeListener::Simulated(network.clone())),
        None => listener.map(NodeListener::Tcp),
    };
    let listener = listener.map(|listener| listener_child(&context, listener));
    ChildSpec::supervisor("links", move |_| {
        let mut children = match context.network {
            None => vec![router_child(context.clone()), server_child(context.clone())],
            Some(_) => Vec::new(),
        };
        children.extend([
            peers_child(context.clone()),
            link_starter_child(context.clone()),
            streams_child(context.clone()),
        ]);
        children.extend(listener.clone());
        // Stored data does not need links, so their failures never stop the node.
        SupervisorSpec::one_for_one(children).intensity(RestartIntensity::unlimited())
    })
}

fn router_child(links: Arc<LinkContext>) -> ChildSpec {
    ChildSpec::new::<RouterMessage, _, _>("router", "link-router", move |context| {
        let arguments = RouterArguments { links: links.clone(), vitals: context.vitals() };
        async move { Actor::spawn_linked(None, Router, arguments, context.supervisor()).await }
    })
}

fn server_child(links: Arc<LinkContext>) -> ChildSpec {
    ChildSpec::new::<LinkServerMessage, _, _>("server", "link-server", move |context| {
        let arguments = LinkServerArguments { links: links.clone(), vitals: context.vitals() };
        async move { Actor::spawn_linked(None, LinkServer, arguments, context.supervisor()).await }
    })
}

/// After a restart of this supervisor, nobody else starts the outbound links again. So its
/// specification contains those of all peers that are known by then.
fn peers_child(links: Arc<LinkContext>) -> ChildSpec {
    ChildSpec::supervisor(PEERS, move |_| {
        let known = links.peers().into_iter().map(|peer| outbound_link_child(&links, peer));
        SupervisorSpec { children: known.collect(), ..SupervisorSpec::dynamic() }
            .intensity(RestartIntensity::unlimited())
    })
}
