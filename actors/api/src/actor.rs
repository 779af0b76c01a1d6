//! The documents of `/v1/actors/{name}` and `/v1/restarts`.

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

/// `POST /v1/restarts`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestartActorRequest {
    /// The path of the actor in the supervision tree, as in `GET /v1/actors`.
    pub path: String,
    /// The name of a Pyramid. The default is the node that gets the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// The response of `POST /v1/restarts`. It precedes the kill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartActorResponse {
    /// The name of the actor's node.
    pub node: String,
    /// The number of the run that ends. The next run has a higher one.
    pub generation: u64,
    /// True if no supervisor starts the actor again, as for a connection.
    pub temporary: bool,
}
