//! The documents of `/v1/obelisks`.

use serde::{Deserialize, Serialize};

/// The response to all requests of `/v1/obelisks`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObeliskList {
    /// Sorted by name.
    pub obelisks: Vec<ObeliskDescription>,
}

/// An Obelisk, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObeliskDescription {
    /// Its name.
    pub name: String,
    /// The number of the node in the directory.
    pub number: Option<u32>,
    /// The address for other nodes, `host:port`.
    pub endpoint: String,
    /// Its role in the consensus.
    pub standing: ObeliskRoleName,
    /// True if it responds to the leader.
    pub up: bool,
    /// The number of committed log entries that it does not have yet.
    pub lag: u64,
}

/// The role of an Obelisk in the consensus.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ObeliskRoleName {
    /// Proposes log entries, and commits them with a majority of the voters.
    Leader,
    /// Votes in elections and on log entries.
    Voter,
    /// Receives log entries, and does not vote yet.
    Learner,
    /// Has joined the cluster, and is not part of the consensus yet.
    Joined,
}

impl ObeliskRoleName {
    /// The name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            ObeliskRoleName::Leader => "leader",
            ObeliskRoleName::Voter => "voter",
            ObeliskRoleName::Learner => "learner",
            ObeliskRoleName::Joined => "joined",
        }
    }
}
