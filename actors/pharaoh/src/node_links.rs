//! Links between the nodes of the cluster, and which nodes are up as this one sees them.
//!
//! Each Pyramid keeps a link to every other Pyramid that the directory lists. The links to the
//! Obelisks exist anyway, because every node calls them.

use crate::peer_directory::offer_directory;
use crate::pharaoh::Pharaoh;
use crate::reachability::{SAMPLE_INTERVAL, offer_linked_stores};
use pyralog_behaviour::{ChildSpec, Vitals};
use pyralog_cluster::{Links, PeerHandle, PeerState};
use pyralog_directory::{Directory, NodeEntry};
use pyralog_model::{NodeNumber, StoreId};
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Whether a node is up, as this node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    /// It is this node, or it answers this node.
    Up,
    /// It does not answer.
    Down,
    /// This node cannot tell. It has not tried to connect yet, or the two nodes refuse each other,
    /// or the other node does not advertise an address that this one can reach.
    Unknown,
}

impl NodeState {
    /// True or false for a node that is known to be up or down.
    pub fn is_up(self) -> Option<bool> {
        match self {
            NodeState::Up => Some(true),
            NodeState::Down => Some(false),
            NodeState::Unknown => None,
        }
    }
}

impl Pharaoh {
    /// From now on the client knows which nodes are up. On a Pyramid, `pharaoh_child` then keeps
    /// links to the other Pyramids. Only the first call has an effect.
    pub fn use_links(&self, links: Links) {
        let links = self.shared().links.get_or_init(|| links);
        offer_linked_stores(links);
        offer_directory(links, self.hub());
        self.offer_relay(links);
    }

    /// All nodes of the directory, and whether they are up.
    pub fn node_states(&self) -> BTreeMap<NodeNumber, NodeState> {
        let directory = self.hub().directory();
        let Some(links) = self.shared().links.get() else {
            return directory.nodes().map(|node| (node.number, NodeState::Unknown)).collect();
        };
        let own = links.identity().get();
        let mut linked: BTreeMap<StoreId, NodeState> = BTreeMap::new();
        for link in links.list() {
            let state = if link.is_silent { NodeState::Down } else { NodeState::Up };
            // A node that was just restarted may still have the link of its last process.
            let best = linked.entry(link.identity.store).or_insert(state);
            if state == NodeState::Up {
                *best = state;
            }
        }
        linked.insert(own.store, NodeState::Up);
        let state = |node: &NodeEntry| {
            let is_dialled = own.roles.pyramid && node.roles.pyramid;
            match (linked.get(&node.store), is_dialled) {
                (Some(state), _) => *state,
                (None, true) => dialled_state(links, node),
                // The others connect to this node.
                (None, false) => NodeState::Down,
            }
        };
        directory.nodes().map(|node| (node.number, state(node))).collect()
    }

    /// The link to another Pyramid.
    pub fn pyramid_link(&self, node: NodeNumber) -> Option<PeerHandle> {
        let links = self.shared().links.get()?;
        let directory = self.hub().directory();
        let node = directory.node(node).filter(|node| node.roles.pyramid)?;
        let is_other = node.store != links.identity().get().store;
        node.link().filter(|_| is_other).map(|endpoint| links.dial(endpoint))
    }

    /// The next two Pyramids after this one that are up, in a ring of their numbers.
    pub(crate) fn neighbours(&self) -> Vec<NodeNumber> {
        let Some(links) = self.shared().links.get() else { return Vec::new() };
        let (directory, own) = (self.hub().directory(), links.identity().get().store);
        let mut ring = Vec::from_iter(directory.pyramids());
        let Some(place) = ring.iter().position(|node| node.store == own) else { return Vec::new() };
        ring.rotate_left(place);
        let is_up = |node: &NodeNumber| {
            self.pyramid_link(*node).is_some_and(|it| matches!(it.state(), PeerState::Up { .. }))
        };
        ring.into_iter().map(|node| node.number).filter(is_up).take(2).collect()
    }

    /// Waits until this node has tried to connect to each other Pyramid, so that `node_states` says
    /// which ones are up.
    pub async fn wait_until_pyramids_dialled(&self, timeout: Duration) {
        let peers = self.other_pyramids(&self.hub().directory());
        let dialled = async {
            for peer in peers {
                // The handle has the sender, so this cannot fail.
                let _ = peer.watch().wait_for(|state| !is_first_attempt(state)).await;
            }
        };
        let _ = tokio::time::timeout(timeout, dialled).await;
    }

    /// The links to all other Pyramids. Starts those that do not exist yet.
    fn other_pyramids(&self, directory: &Directory) -> Vec<PeerHandle> {
        let Some(links) = self.shared().links.get() else { return Vec::new() };
        let own = links.identity().get().store;
        let others = directory.pyramids().filter(|node| node.store != own);
        others.filter_map(|node| Some(links.dial(node.link()?))).collect()
    }
}

/// The state of a Pyramid without a link.
fn dialled_state(links: &Links, node: &NodeEntry) -> NodeState {
    match node.link().map(|endpoint| links.dial(endpoint).state()) {
        Some(state) if is_first_attempt(&state) => NodeState::Unknown,
        // Some process has answered. It may be this one, if the other node advertises a loopback
        // address.
        None | Some(PeerState::Refused { .. }) => NodeState::Unknown,
        Some(_) => NodeState::Down,
    }
}

fn is_first_attempt(state: &PeerState) -> bool {
    matches!(state, PeerState::Connecting { last_error: None, .. })
}

/// The task that keeps links to the other Pyramids.
pub(crate) fn pyramid_links_child(pharaoh: Pharaoh) -> ChildSpec {
    ChildSpec::task("pyramids", "pyramid-links", move |context| {
        let observed = pharaoh.clone();
        context.vitals().refresh_with(move |vitals| describe(&observed, vitals));
        Ok(keep_links(pharaoh.clone(), context.vitals()))
    })
}

fn describe(pharaoh: &Pharaoh, vitals: &Vitals) {
    let (directory, states) = (pharaoh.hub().directory(), pharaoh.node_states());
    let is_up = |node: &&NodeEntry| states.get(&node.number) == Some(&NodeState::Up);
    vitals.set_detail("pyramids", directory.pyramids().count().to_string());
    vitals.set_detail("up", directory.pyramids().filter(is_up).count().to_string());
}

/// Connects to the Pyramids that are added to the directory, and stops dialling the addresses that it
/// no longer names. Returns only errors.
async fn keep_links(pharaoh: Pharaoh, vitals: Vitals) -> Result<(), ActorProcessingErr> {
    let mut directory = pharaoh.hub().watch();
    let mut previous = directory.borrow().clone();
    loop {
        vitals.handled();
        let current = directory.borrow_and_update().clone();
        pharaoh.other_pyramids(&current);
        if let Some(links) = pharaoh.shared().links.get() {
            let named: BTreeSet<&str> = current.nodes().filter_map(NodeEntry::link).collect();
            // The address of an Obelisk may be configured.
            let pyramids = previous.pyramids().filter(|node| !node.roles.obelisk);
            let gone = pyramids.filter_map(NodeEntry::link).filter(|link| !named.contains(link));
            gone.for_each(|link| links.hang_up(link));
        }
        previous = current;
        loop {
            pharaoh.note_nodes_up();
            if let Ok(changed) = tokio::time::timeout(SAMPLE_INTERVAL, directory.changed()).await {
                break changed?;
            }
        }
    }
}
