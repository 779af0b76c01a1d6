//! The documents of `/v1/shards`.

use serde::{Deserialize, Serialize};

/// The response: the shards of keyed and durable actors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorShards {
    /// Their number, once all splits have ended.
    pub shards: u32,
    /// How many of them have finished their splits, and can be reached.
    pub ready: u32,
}

/// The request of `POST`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitShardsRequest {
    /// The wanted number of shards.
    pub shards: u32,
}
