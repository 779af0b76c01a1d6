//! The cluster and its nodes.

use crate::directory::Directory;
use crate::entry::{NodeEntry, Roles};
use crate::error::DirectoryError;
use pyralog_model::{ClusterId, Incarnation, NodeName, NodeNumber, StartToken, StoreId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of tokens that a starting node presents.
pub const TOKENS_MAX: usize = 16;

/// Maximum length of a node name and of an address in bytes.
const TEXT_BYTES_MAX: usize = 255;
/// Maximum number of addresses of a node.
const ADDRESSES_MAX: usize = 16;

impl Directory {
    pub(super) fn check_found_cluster(&self, cluster: ClusterId) -> Result<(), DirectoryError> {
        match self.cluster {
            Some(founded) if founded != cluster => Err(DirectoryError::AlreadyFounded(founded)),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_is_founded(&self) -> Result<(), DirectoryError> {
        self.cluster.map(|_| ()).ok_or(DirectoryError::NotFounded)
    }

    pub(super) fn check_register_node(
        &self,
        name: &NodeName,
        store: StoreId,
        advertised: &BTreeMap<String, String>,
    ) -> Result<(), DirectoryError> {
        self.check_is_founded()?;
        self.check_node_level(name, advertised)?;
        let fits = |text: &str| (1..=TEXT_BYTES_MAX).contains(&text.len());
        let addresses_fit =
            advertised.iter().all(|(service, address)| fits(service) && fits(address));
        if !fits(&name.0) || advertised.len() > ADDRESSES_MAX || !addresses_fit {
            let (bytes_max, addresses_max) = (TEXT_BYTES_MAX, ADDRESSES_MAX);
            return Err(DirectoryError::NodeDescription { bytes_max, addresses_max });
        }
        match self.nodes().find(|node| node.name == *name || node.store == store) {
            Some(node) if node.store != store => Err(DirectoryError::NodeNameTaken(name.clone())),
            Some(node) if node.name != *name => Err(DirectoryError::StoreTaken(node.name.clone())),
            _ => Ok(()),
        }
    }

    pub(super) fn check_start_node(
        &self,
        name: &NodeName,
        store: StoreId,
        roles: Roles,
        tokens: (&[StartToken], StartToken),
        advertised: &BTreeMap<String, String>,
    ) -> Result<(), DirectoryError> {
        self.check_register_node(name, store, advertised)?;
        let (presented, next) = tokens;
        if presented.len() > TOKENS_MAX {
            return Err(DirectoryError::Tokens { have: presented.len(), most: TOKENS_MAX });
        }
        if !roles.obelisk && !roles.pyramid {
            return Err(DirectoryError::NoRole);
        }
        let known = self.nodes().find(|node| node.store == store);
        match known.and_then(|node| node.token) {
            Some(last) if last != next && !presented.contains(&last) => {
                Err(DirectoryError::NodeCopied(name.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of the node. A new store gets a new number.
    pub(super) fn register_node(
        &mut self,
        name: &NodeName,
        store: StoreId,
        advertised: &BTreeMap<String, String>,
    ) -> NodeNumber {
        let nodes = Arc::make_mut(&mut self.nodes);
        let advertised = advertised.clone();
        if let Some(node) = nodes.values_mut().find(|node| node.store == store) {
            node.advertised = advertised;
            return node.number;
        }
        self.last_node += 1;
        let (number, name) = (NodeNumber(self.last_node), name.clone());
        let (roles, incarnation) = (Roles::BOTH, Incarnation(0));
        let node = NodeEntry { number, name, store, advertised, roles, token: None, incarnation };
        nodes.insert(number, node);
        number
    }

    /// A repeated request for the same start returns the same incarnation.
    pub(super) fn start_node(
        &mut self,
        number: NodeNumber,
        roles: Roles,
        next: StartToken,
    ) -> Incarnation {
        let nodes = Arc::make_mut(&mut self.nodes);
        let node = nodes.get_mut(&number).expect("the node was just registered");
        node.roles = roles;
        if node.token != Some(next) {
            self.last_incarnation += 1;
            node.token = Some(next);
            node.incarnation = Incarnation(self.last_incarnation);
        }
        node.incarnation
    }

    /// Returns the node if this is its current incarnation.
    pub(crate) fn check_current_start(
        &self,
        node: NodeNumber,
        incarnation: Incarnation,
    ) -> Result<&NodeEntry, DirectoryError> {
        let present = self.node(node).filter(|entry| entry.incarnation == incarnation);
        present.filter(|entry| entry.token.is_some()).ok_or(DirectoryError::NotCurrentStart)
    }

    pub(super) fn check_forget_node(&self, number: NodeNumber) -> Result<(), DirectoryError> {
        let node = self.node(number).ok_or(DirectoryError::NodeNotFound(number))?;
        let in_use = |why| Err(DirectoryError::NodeInUse { name: node.name.clone(), why });
        if self.partitions_of(number).next().is_some() {
            return in_use("it has partitions; delete their logs or give them other nodes first");
        }
        match self.moves.values().any(|change| change.earlier_nodes().contains(&number)) {
            true => in_use("other nodes are still taking over its partitions; try again later"),
            false => Ok(()),
        }
    }

    /// The lane of the node becomes free when its lease expires.
    pub(super) fn forget_node(&mut self, number: NodeNumber) {
        Arc::make_mut(&mut self.nodes).remove(&number);
        self.forget_properties_of(number);
        if self.moves.values().any(|change| change.from.contains(&number)) {
            let moves = Arc::make_mut(&mut self.moves);
            moves.values_mut().for_each(|change| change.from.retain(|node| *node != number));
        }
        for lane in Arc::make_mut(&mut self.lanes).leased.values_mut() {
            lane.holder = lane.holder.filter(|(node, _)| *node != number);
        }
    }
}
