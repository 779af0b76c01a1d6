//! The documents of `/v1/actors/{name}`.

use serde::{Deserialize, Serialize};

/// The response of `GET /v1/actors/{pattern}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedActorList {
    /// By name and node.
    pub actors: Vec<NamedActorSummary>,
}

/// An actor that can be reached by its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedActorSummary {
    /// Its name.
    pub name: String,
    /// The name of its node.
    pub node: String,
    /// What it is, such as `actor` or `partition`.
    pub kind: String,
    /// The Rust types of its messages and replies, if it has any.
    pub signature: Option<String>,
}
