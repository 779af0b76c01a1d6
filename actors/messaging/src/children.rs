//! The actors that connect the names of this node with those of other nodes.
//!
//! ```text
//! messaging     one_for_all
//! ├─ peers      dynamic    one child for each other Pyramid: sends batches, follows its names
//! └─ registry   worker     follows the directory: starts and stops the peers, lists partitions
//! ```

use crate::envelope::CBOR_LEVEL;
use crate::messaging::Messaging;
use crate::service::MessagingService;
use pyralog_behaviour::{ChildSpec, RestartIntensity, SupervisorMessage, SupervisorSpec, Vitals};
use pyralog_cluster::{CallServiceId, Links, PeerHandle};
use pyralog_model::NodeNumber;
use pyralog_pharaoh::DirectoryHub;
use ractor::{ActorProcessingErr, ActorRef, call_t};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the partitions are listed while a flock has subscribers.
const PARTITIONS_INTERVAL: Duration = Duration::from_millis(250);
const SUPERVISOR_TIMEOUT_MS: u64 = 10_000;

/// What the actors of messaging need.
#[derive(Clone)]
pub struct MessagingArguments {
    /// The handle that the actors work for.
    pub messaging: Messaging,
    /// The links to other nodes.
    pub links: Links,
    /// This node's copy of the directory.
    pub hub: DirectoryHub,
}

/// The supervisor of messaging. Other nodes can send messages from this call on.
pub fn messaging_child(arguments: MessagingArguments) -> ChildSpec {
    let service = MessagingService(arguments.messaging.clone());
    arguments.links.serve(CallServiceId::Actors, Arc::new(service));
    let registry = ChildSpec::task("registry", "actor-registry", move |context| {
        let peers = context.sibling("peers").ok_or("the supervisor of the peers is not up")?;
        let messaging = arguments.messaging.clone();
        context.vitals().refresh_with(move |vitals| describe(&messaging, vitals));
        Ok(follow_directory(arguments.clone(), peers, context.vitals()))
    });
    let peers = ChildSpec::supervisor("peers", |_| {
        SupervisorSpec::dynamic().intensity(RestartIntensity::unlimited())
    });
    ChildSpec::supervisor("messaging", move |_| {
        SupervisorSpec::one_for_all(vec![peers.clone(), registry.clone()])
    })
}

fn describe(messaging: &Messaging, vitals: &Vitals) {
    let metrics = messaging.metrics();
    vitals.set_detail("names", metrics.names.to_string());
    vitals.set_detail("messages lost", metrics.messages_lost.to_string());
}

/// Keeps a child for each other Pyramid. Returns only errors.
async fn follow_directory(
    MessagingArguments { messaging, links, hub }: MessagingArguments,
    supervisor: ActorRef<SupervisorMessage>,
    vitals: Vitals,
) -> Result<(), ActorProcessingErr> {
    let (mut directory, store) = (hub.watch(), links.identity().get().store);
    let mut running: BTreeMap<NodeNumber, String> = BTreeMap::new();
    loop {
        vitals.handled();
        let present = directory.borrow_and_update().clone();
        messaging.set_has_cbor(present.supported_level() >= CBOR_LEVEL);
        // Before this node has a number, its peers could not reply.
        if let Some(own) = present.node_of_store(store) {
            let others = present.pyramids().filter(|node| node.number != own.number);
            let wanted: BTreeMap<NodeNumber, String> =
                others.filter_map(|node| Some((node.number, node.link()?.to_owned()))).collect();
            for node in running.keys().filter(|node| wanted.get(node) != running.get(node)) {
                let stop = SupervisorMessage::StopChild;
                call_t!(supervisor, stop, SUPERVISOR_TIMEOUT_MS, peer_id(*node))?;
                messaging.forget(*node);
            }
            wanted.keys().for_each(|node| messaging.expect(*node));
            messaging.set_node(own.number);
            for (node, endpoint) in &wanted {
                if running.get(node) != Some(endpoint) {
                    let child = peer_child(messaging.clone(), *node, links.dial(endpoint));
                    let start = SupervisorMessage::StartChild;
                    call_t!(supervisor, start, SUPERVISOR_TIMEOUT_MS, child)??;
                }
            }
            running = wanted;
        }
        tokio::select! {
            changed = directory.changed() => changed?,
            () = list_partitions(&messaging) => {}
        }
    }
}

/// Keeps the partitions in flocks up to date, for ever. Without subscribers it has no timer.
async fn list_partitions(messaging: &Messaging) {
    let mut changes = messaging.watch_changes();
    loop {
        // A subscription to partitions lists them, which is a change.
        let _ = changes.wait_for(|()| messaging.has_partition_subscribers()).await;
        messaging.refresh_partitions();
        tokio::time::sleep(PARTITIONS_INTERVAL).await;
    }
}

fn peer_id(node: NodeNumber) -> String {
    format!("node-{}", node.0)
}

fn peer_child(messaging: Messaging, node: NodeNumber, link: PeerHandle) -> ChildSpec {
    ChildSpec::task(peer_id(node), "actor-peer", move |_| {
        let (messaging, link) = (messaging.clone(), link.clone());
        Ok(async move {
            messaging.peer(node).run(&messaging, &link).await;
            Ok(())
        })
    })
}
