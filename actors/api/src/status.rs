//! The document of `/v1/status`. A field is `null` if the role of the node does not have it, or if the
//! node does not know it yet.

use super::Decimal;
use crate::Readiness;
use serde::{Deserialize, Serialize};

/// `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusResponse {
    /// The version of Pyralog.
    pub version: String,
    /// `obelisk`, `pyramid` or `obelisk,pyramid`.
    pub role: String,
    /// Whether the node serves requests.
    pub readiness: Readiness,
    /// The condition that the node waits for before it is ready.
    pub waits_for: Option<String>,
    /// Why the Obelisk of this node does not work. `null` if it works, or only waits for the others.
    #[serde(default)]
    pub obelisk_failure: Option<String>,
    /// The name of the node.
    pub node: String,
    /// The number of the node in the directory. It is also the Kafka broker id.
    pub number: Option<u32>,
    /// The cluster id: 32 hexadecimal digits.
    pub cluster: Option<String>,
    /// The number of this start. The directory counts the starts of all nodes.
    pub incarnation: Option<u64>,
    /// The index of the last change in the node's copy of the directory.
    pub directory_index: Option<u64>,
    /// The feature level of the cluster.
    #[serde(default)]
    pub feature_level: Option<u16>,
    /// The state of the node's copy of the directory: `following`, `kept`, `waiting: …` or
    /// `diverged: …`.
    pub directory_copy: Option<String>,
    /// The last error of a call to the Obelisks. `null` after a successful call.
    pub coordination_error: Option<String>,
    /// The Obelisks, in the order in which the node tries them.
    pub obelisks: Vec<ObeliskEndpointStatus>,
    /// The lease for creating Scarab ids.
    pub lease: Option<LaneLease>,
    /// The id of the data directory: 32 hexadecimal digits.
    pub store: String,
    /// The number of starts with this data directory.
    pub boot: u64,
    /// The path of the data directory.
    pub data_dir: String,
    /// The address for Kafka clients.
    pub kafka_address: Option<String>,
    /// The address for PostgreSQL clients.
    pub sql_address: Option<String>,
    /// The address for other nodes.
    pub link_address: Option<String>,
    /// The address of the HTTP server.
    pub http_address: String,
    /// The time since the start in milliseconds.
    pub uptime_ms: u64,
    /// The number of logs, without internal logs.
    pub logs: Option<u64>,
    /// The number of their partitions.
    pub partitions: Option<u64>,
    /// The number of records that were ever committed to these partitions.
    pub records_appended: Option<Decimal>,
    /// The number of Pyramids in the cluster. Stopped ones are included.
    pub pyramids: u64,
    /// The number of id lanes that nodes of the cluster hold.
    pub lanes_leased: u64,
    /// The number of Scarab ids that the node has created since its start.
    pub ids_issued: Option<Decimal>,
    /// The resident memory in bytes. `null` if the operating system does not report it.
    pub resident_bytes: Option<u64>,
}

/// An Obelisk, as the node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObeliskEndpointStatus {
    /// The address, or `this process` if the node itself is the Obelisk.
    pub endpoint: String,
    /// True if it responded to the last call.
    pub up: bool,
    /// The error of the last call.
    pub error: Option<String>,
}

/// The lease of an id lane. Ids of a lane are unique, because only one node holds it at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneLease {
    /// The number of the lane.
    pub lane: u16,
    /// The time until the lease expires in milliseconds. Without an Obelisk, the node cannot renew it.
    pub remaining_ms: u64,
}
