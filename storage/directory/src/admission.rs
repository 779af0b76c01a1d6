//! Checks of a starting Pyramid that an Obelisk makes before it proposes `StartNode`.
//!
//! These checks are not part of `apply`. Earlier releases accept such a start, and all copies of the
//! directory must decide alike.

use crate::directory::Directory;
use crate::entry::NodeEntry;
use crate::error::DirectoryError;
use pyralog_model::{NodeName, NodeNumber, StoreId};
use std::collections::BTreeMap;

impl NodeEntry {
    /// The key by which a node advertises that it can keep a replica of `__actors`.
    pub const ACTORS_KEY: &str = "actors";
    /// The key by which a node advertises that it needs TLS and logins.
    pub const SECURE_KEY: &str = "secure";
    /// The key by which a node advertises that it needs logins while the cluster has rules.
    pub const SECURE_WITH_RULES_KEY: &str = "secure-with-rules";
    /// The key under which a node advertises the number that its data directory has stored.
    pub const NUMBER_KEY: &str = "number";
}

impl Directory {
    /// Refuses a Pyramid that would destroy records.
    ///
    /// # Errors
    /// `NodeRemoved`: as a new node it would delete its replicas. `NodeLacksActors`: its compaction
    /// would remove records that durable actors need.
    pub fn check_pyramid_start(
        &self,
        name: &NodeName,
        store: StoreId,
        advertised: &BTreeMap<String, String>,
    ) -> Result<(), DirectoryError> {
        let number = advertised.get(NodeEntry::NUMBER_KEY).and_then(|text| text.parse().ok());
        let is_removed =
            |number| number <= self.last_node && self.node(NodeNumber(number)).is_none();
        if number.is_some_and(is_removed) && self.node_of_store(store).is_none() {
            return Err(DirectoryError::NodeRemoved(name.clone()));
        }
        // A user of the first release could create a log with this name.
        let mut logs = self.logs();
        let has_actors = logs.any(|log| {
            log.name.has_deltas()
                && log.settings.cleanup.policy.compacts()
                && !log.settings.scarab_ids
        });
        match has_actors && !advertised.contains_key(NodeEntry::ACTORS_KEY) {
            true => Err(DirectoryError::NodeLacksActors(name.clone())),
            false => Ok(()),
        }
    }
}
