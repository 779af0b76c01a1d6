//! The names that the nodes of the cluster serve, as one node knows them. A state machine
//! without I/O.
//!
//! Each node numbers the changes of its own list. A peer asks for the changes after the number
//! that it has. The answer has the rows that were added since, and the numbers of all rows that
//! still exist. So no node has to remember removed rows.

use crate::pattern;
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most names of one node.
const NAMES_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
/// The longest kind and the longest signature.
const DESCRIPTION_BYTES_MAX: usize = 4_096;
/// No row is added to a page that has this many bytes.
const PAGE_BYTES: usize = 128 * 1024;

/// The beginning of the names of partitions.
pub(crate) const PARTITION_PREFIX: &str = "partitions/";

/// A name that a node serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorListing {
    /// 1 to 255 bytes without control characters and `*`. Internal names begin with `$`.
    pub name: String,
    /// What the actor is, for listings.
    pub kind: String,
    /// See [`signature`](crate::signature). Callers send JSON to an actor without one.
    pub signature: Option<String>,
}

/// The receiver of a message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ActorAddress {
    /// The name of the actor.
    pub name: String,
    /// `None` chooses this node if it serves the name, or else the reachable node with the lowest
    /// number.
    pub node: Option<NodeNumber>,
}

/// An actor on a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FlockMember {
    /// The name of the actor.
    pub name: String,
    /// Its node.
    pub node: NodeNumber,
    /// What the actor is.
    pub kind: String,
    /// The types of its messages and replies, if it has Rust types.
    pub signature: Option<String>,
    /// Grows each time that the member is added again. Each observing node has its own numbers.
    pub generation: u64,
}

impl FlockMember {
    /// The address of exactly this member.
    pub fn address(&self) -> ActorAddress {
        ActorAddress { name: self.name.clone(), node: Some(self.node) }
    }
}

/// A change of the members. The two events of a name on a node strictly alternate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FlockEvent {
    /// A node has begun to serve the name, or is back.
    Added(FlockMember),
    /// The node has given up the name, has restarted, or has been silent for three seconds.
    Removed(FlockMember),
}

impl FlockEvent {
    /// The member that was added or removed.
    pub fn member(&self) -> &FlockMember {
        let (FlockEvent::Added(member) | FlockEvent::Removed(member)) = self;
        member
    }
}

/// How far a node knows the list of another one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListPosition {
    /// Identifies the process that has the list. 0 before the first page.
    pub run: u64,
    /// The number of the last known change.
    pub version: u64,
}

/// The changes of a node's list after a position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListPage {
    /// The position after this page.
    pub position: ListPosition,
    /// The numbers of all rows that exist. `None` if nothing has changed.
    live: Option<Vec<u64>>,
    added: Vec<(u64, ActorListing)>,
}

/// The list of one node.
#[derive(Debug, Default)]
struct NodeList {
    position: ListPosition,
    /// By the number of the change that added the row.
    rows: BTreeMap<u64, ActorListing>,
}

/// The lists of all nodes.
#[derive(Debug)]
pub(crate) struct ActorRegistry {
    node: NodeNumber,
    own: NodeList,
    peers: BTreeMap<NodeNumber, NodeList>,
    partitions: BTreeSet<(String, NodeNumber)>,
    members: BTreeMap<(String, NodeNumber), FlockMember>,
    generation: u64,
    events: Vec<FlockEvent>,
}

impl ActorRegistry {
    /// `run` identifies this process and is not 0.
    pub(crate) fn new(run: u64) -> ActorRegistry {
        ActorRegistry {
            node: NodeNumber(0),
            own: NodeList { position: ListPosition { run, version: 0 }, rows: BTreeMap::new() },
            peers: BTreeMap::new(),
            partitions: BTreeSet::new(),
            members: BTreeMap::new(),
            generation: 0,
            events: Vec::new(),
        }
    }

    /// The events since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<FlockEvent> {
        std::mem::take(&mut self.events)
    }

    pub(crate) fn node(&self) -> NodeNumber {
        self.node
    }

    /// Sets the number of this node, when it has joined the cluster.
    pub(crate) fn set_node(&mut self, node: NodeNumber) {
        let before = std::mem::replace(&mut self.node, node);
        if before != node {
            for listing in self.own.rows.clone().into_values() {
                self.remove_member(listing.name.clone(), before);
                self.add_member(listing, node);
            }
        }
    }

    /// Adds a name of this node.
    pub(crate) fn add_own(&mut self, listing: ActorListing) -> Result<(), ApiError> {
        check_listing(&listing)?;
        let name = &listing.name;
        if self.members.contains_key(&(name.clone(), self.node)) {
            let message = format!("this node serves '{name}' already; choose another name");
            return Err(ApiError::new(ErrorCode::ActorExists, message));
        }
        if self.own.rows.len() >= NAMES_MAX {
            let message = format!("a node serves at most {NAMES_MAX} names; use keyed actors");
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        self.own.position.version += 1;
        self.own.rows.insert(self.own.position.version, listing.clone());
        self.add_member(listing, self.node);
        Ok(())
    }

    /// Removes a name of this node.
    pub(crate) fn remove_own(&mut self, name: &str) {
        self.own.position.version += 1;
        self.own.rows.retain(|_, listing| listing.name != name);
        self.remove_member(name.to_owned(), self.node);
    }

    pub(crate) fn own_position(&self) -> ListPosition {
        self.own.position
    }

    /// The changes of this node's list for a peer that is at `after`.
    pub(crate) fn page(&self, after: ListPosition) -> ListPage {
        let mut page = ListPage { position: self.own.position, live: None, added: Vec::new() };
        if after == self.own.position {
            return page;
        }
        page.live = Some(self.own.rows.keys().copied().collect());
        let known = if after.run == page.position.run { after.version } else { 0 };
        let mut bytes = 0;
        for (number, listing) in self.own.rows.range(known.saturating_add(1)..) {
            if bytes >= PAGE_BYTES {
                page.position.version = number - 1;
                break;
            }
            let signature = listing.signature.as_deref().unwrap_or_default();
            bytes += listing.name.len() + listing.kind.len() + signature.len();
            page.added.push((*number, listing.clone()));
        }
        page
    }

    /// How far this node knows the list of a peer.
    pub(crate) fn position_of(&self, peer: NodeNumber) -> ListPosition {
        self.peers.get(&peer).map(|list| list.position).unwrap_or_default()
    }

    /// Applies the page that a peer has sent for `position_of(peer)`.
    pub(crate) fn apply(&mut self, peer: NodeNumber, page: ListPage) {
        let Some(live) = page.live else { return };
        let mut list = self.peers.remove(&peer).unwrap_or_default();
        let is_same_run = list.position.run == page.position.run;
        let is_gone = |number: &u64| !is_same_run || live.binary_search(number).is_err();
        for (_, listing) in list.rows.extract_if(.., |number, _| is_gone(number)) {
            self.remove_member(listing.name, peer);
        }
        for (number, listing) in page.added {
            list.rows.insert(number, listing.clone());
            self.add_member(listing, peer);
        }
        list.position = page.position;
        self.peers.insert(peer, list);
    }

    /// Removes all names of a peer.
    pub(crate) fn forget(&mut self, peer: NodeNumber) {
        for listing in self.peers.remove(&peer).unwrap_or_default().rows.into_values() {
            self.remove_member(listing.name, peer);
        }
    }

    /// Replaces the partitions with their leaders.
    pub(crate) fn set_partitions(&mut self, partitions: BTreeSet<(String, NodeNumber)>) {
        let before = std::mem::take(&mut self.partitions);
        for (name, node) in before.difference(&partitions) {
            self.remove_member(name.clone(), *node);
        }
        for (name, node) in partitions.difference(&before) {
            let (name, kind) = (name.clone(), "partition".to_owned());
            self.add_member(ActorListing { name, kind, signature: None }, *node);
        }
        self.partitions = partitions;
    }

    /// The members with this name, by the numbers of their nodes.
    pub(crate) fn named(&self, name: &str) -> impl Iterator<Item = &FlockMember> {
        let from_name = self.members.range((name.to_owned(), NodeNumber(0))..);
        from_name.map(|(_, member)| member).take_while(move |member| member.name == name)
    }

    /// The members whose names match, by name and node.
    pub(crate) fn matching(&self, pattern: &str) -> Vec<FlockMember> {
        let prefix = pattern::prefix(pattern);
        let from_prefix = self.members.range((prefix.to_owned(), NodeNumber(0))..);
        let candidates = from_prefix.map(|(_, member)| member);
        let candidates = candidates.take_while(|member| member.name.starts_with(prefix));
        candidates.filter(|member| pattern::matches(pattern, &member.name)).cloned().collect()
    }

    fn add_member(&mut self, listing: ActorListing, node: NodeNumber) {
        let ActorListing { name, kind, signature } = listing;
        self.generation += 1;
        let member = FlockMember { name, node, kind, signature, generation: self.generation };
        self.members.insert((member.name.clone(), node), member.clone());
        self.events.push(FlockEvent::Added(member));
    }

    fn remove_member(&mut self, name: String, node: NodeNumber) {
        self.events.extend(self.members.remove(&(name, node)).map(FlockEvent::Removed));
    }
}

/// Checks a name that an application or a client has given.
///
/// # Errors
/// `request-invalid` if the name breaks the rules for names, or is internal.
pub fn check_public_name(name: &str) -> Result<(), ApiError> {
    match name.starts_with('$') {
        true => Err(invalid_name(name, "names that begin with '$' are internal")),
        false => check_name(name),
    }
}

fn check_name(name: &str) -> Result<(), ApiError> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(invalid_name(name, "a name has 1 to 255 bytes"));
    }
    match name.contains(|c: char| c.is_control() || c == '*') {
        true => Err(invalid_name(name, "a name has no '*' and no control characters")),
        false => Ok(()),
    }
}

fn check_listing(ActorListing { name, kind, signature }: &ActorListing) -> Result<(), ApiError> {
    check_name(name)?;
    if name.starts_with(PARTITION_PREFIX) {
        return Err(invalid_name(name, "names that begin with 'partitions/' are reserved"));
    }
    match kind.len().max(signature.as_ref().map_or(0, String::len)) {
        0..=DESCRIPTION_BYTES_MAX => Ok(()),
        _ => Err(invalid_name(name, "the names of its types have more than 4,096 bytes")),
    }
}

fn invalid_name(name: &str, rule: &str) -> ApiError {
    let shown: String = name.chars().take(60).collect();
    ApiError::new(ErrorCode::RequestInvalid, format!("{shown:?} cannot name an actor: {rule}"))
}

#[cfg(test)]
mod tests;
