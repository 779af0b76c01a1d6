//! The documents of `/v1/ids`, `/v1/timestamps` and `/v1/transactions`.

use super::Decimal;
use serde::{Deserialize, Serialize};

/// The most ids of one request.
pub const IDS_MAX: u32 = 1_000_000;
/// The most ids that a response lists. For more ids, it has only the first and the last.
pub const IDS_LISTED_MAX: u32 = 10_000;

/// `POST /v1/ids`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IdsRequest {
    /// The number of ids, 1 to [`IDS_MAX`]. The default is 1.
    #[serde(default = "one")]
    pub count: u32,
}

/// The response to `POST /v1/ids`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdsResponse {
    /// The number of ids.
    pub count: u32,
    /// The first id.
    pub first: Decimal,
    /// The last id.
    pub last: Decimal,
    /// All ids in ascending order, if there are at most [`IDS_LISTED_MAX`]. For more ids, the client
    /// can compute them from `first`, by incrementing the sequence and then the milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ids: Option<Vec<Decimal>>,
}

/// A request without parameters, such as `POST /v1/timestamps/unique`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmptyRequest {}

/// `POST /v1/timestamps/causal`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CausalTimestampRequest {
    /// The latest id or timestamp that the client has seen. The new id is greater.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Decimal>,
}

/// `POST /v1/timestamps/strict`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StrictTimestampsRequest {
    /// The number of consecutive timestamps, 1 to [`IDS_MAX`]. The default is 1.
    #[serde(default = "one")]
    pub count: u32,
}

/// The response to `POST /v1/timestamps/strict`: all numbers from `first` to `last`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrictTimestampsResponse {
    /// The number of ids.
    pub count: u32,
    /// The first id.
    pub first: Decimal,
    /// The last id.
    pub last: Decimal,
    /// The time of `first`, in milliseconds since 1970.
    pub unix_ms: u64,
}

/// The response to `POST /v1/transactions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionIdResponse {
    /// It is unique in the cluster.
    pub id: Decimal,
}

/// The response to `POST /v1/timestamps/unique` and `POST /v1/timestamps/causal`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimestampResponse {
    /// A new Scarab id.
    pub id: Decimal,
    /// The time of the id, in milliseconds since 1970.
    pub unix_ms: u64,
}

/// The response to `GET /v1/lanes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneList {
    /// By number.
    pub lanes: Vec<LeasedLane>,
}

/// A lane of Scarab ids that a node has leased.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasedLane {
    /// The number of the lane.
    pub lane: u16,
    /// The name of the node, unless it was removed from the cluster.
    pub node: Option<String>,
    /// The end of the lease, in milliseconds since 1970.
    pub until_ms: u64,
}

impl Default for IdsRequest {
    fn default() -> IdsRequest {
        IdsRequest { count: one() }
    }
}

impl Default for StrictTimestampsRequest {
    fn default() -> StrictTimestampsRequest {
        StrictTimestampsRequest { count: one() }
    }
}

fn one() -> u32 {
    1
}
