//! ractor_cluster's node server as a child of the supervision tree.
//!
//! It carries messages between actors over connections that have passed the preamble. It also
//! insists on a listener of its own. That one listens on the loopback interface, and every
//! session that comes from there is closed at once.

use crate::connection::LinkState;
use crate::links::LinkContext;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_model::{BootNumber, StoreId};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use ractor_cluster::node::{NodeConnectionMode, NodeServerSessionInformation};
use ractor_cluster::{NodeEventSubscription, NodeServer, NodeServerMessage};
use ractor_cluster_derive::RactorMessage;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The longest frame that ractor_cluster accepts, in bytes: twice the largest call.
pub(crate) const FRAME_BYTES_MAX: u64 = 2 << 20;

#[derive(RactorMessage)]
pub(crate) enum LinkServerMessage {
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for LinkServerMessage {
    fn from(observe: Observe) -> LinkServerMessage {
        LinkServerMessage::Observe(observe.0)
    }
}

pub(crate) struct LinkServerArguments {
    pub links: Arc<LinkContext>,
    pub vitals: Vitals,
}

pub(crate) struct LinkServer;

pub(crate) struct LinkServerState {
    links: Arc<LinkContext>,
    vitals: Vitals,
}

impl Drop for LinkServerState {
    fn drop(&mut self) {
        // All sessions end with this server. After a kill nothing else closes them.
        for link in self.links.table.all() {
            link.connection.close();
        }
    }
}

impl Actor for LinkServer {
    type Msg = LinkServerMessage;
    type State = LinkServerState;
    type Arguments = LinkServerArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<LinkServerMessage>,
        arguments: LinkServerArguments,
    ) -> Result<LinkServerState, ActorProcessingErr> {
        let LinkServerArguments { links, vitals } = arguments;
        let server = node_server(&links);
        let (server, _) = Actor::spawn_linked(None, server, (), myself.get_cell()).await?;
        let subscription = Box::new(SessionEvents(links.clone()));
        let subscribe =
            NodeServerMessage::SubscribeToEvents { id: "links".to_owned(), subscription };
        server.send_message(subscribe)?;
        links.set_server(server);
        Ok(LinkServerState { links, vitals })
    }

    async fn handle(
        &self,
        _: ActorRef<LinkServerMessage>,
        message: LinkServerMessage,
        state: &mut LinkServerState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            LinkServerMessage::Observe(reply) => state.observe(reply),
        }
        Ok(())
    }

    /// This actor fails when the node server ends, so that both are restarted.
    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<LinkServerMessage>,
        event: SupervisionEvent,
        _: &mut LinkServerState,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(_, error) => Err(error),
            SupervisionEvent::ActorTerminated(..) => Err("the node server ended".into()),
            _ => Ok(()),
        }
    }
}

impl LinkServerState {
    fn observe(&self, reply: RpcReplyPort<ActorSnapshot>) {
        let links = self.links.table.all();
        let count = |state| links.iter().filter(|link| link.connection.state() == state).count();
        self.vitals.set_detail("links", count(LinkState::Up).to_string());
        self.vitals.set_detail("silent links", count(LinkState::Silent).to_string());
        // The caller may have stopped waiting.
        let _ = reply.send(self.vitals.snapshot());
    }
}

fn node_name(store: StoreId, boot: BootNumber) -> String {
    format!("{store}-{}", boot.0)
}

/// The name of a node in its sessions: node and host, which are the same here.
pub(crate) fn session_name(store: StoreId, boot: BootNumber) -> String {
    let name = node_name(store, boot);
    format!("{name}@{name}")
}

fn node_server(links: &LinkContext) -> NodeServer {
    let local = links.identity.get();
    let name = node_name(local.store, local.boot);
    let cookie = links.cookie().session_cookie();
    // ractor_cluster recognises a connection of a node to itself by the host name, so that must
    // not be the same on two machines.
    let mode = Some(NodeConnectionMode::Isolated);
    NodeServer::new(0, cookie, name.clone(), name, None, mode)
        .with_listen_addr(Ipv4Addr::LOCALHOST.into())
        .with_max_inbound_frame_size(FRAME_BYTES_MAX)
}

/// Updates links from the events of their sessions. `peer_addr` is the label of a link.
struct SessionEvents(Arc<LinkContext>);

impl NodeEventSubscription for SessionEvents {
    fn node_session_opened(&self, session: NodeServerSessionInformation) {
        if self.0.table.find_by_label(&session.peer_addr).is_none() {
            // It came through the server's own listener, or the link has ended.
            session.actor.stop(Some("not a link".to_owned()));
        }
    }

    fn node_session_disconnected(&self, session: NodeServerSessionInformation) {
        if let Some(link) = self.0.table.find_by_label(&session.peer_addr) {
            link.connection.close();
        }
    }

    fn node_session_authenticated(&self, _: NodeServerSessionInformation) {}

    fn node_session_ready(&self, session: NodeServerSessionInformation) {
        if let Some(link) = self.0.table.find_by_label(&session.peer_addr) {
            link.on_session_ready(session.node_id);
        }
    }
}
