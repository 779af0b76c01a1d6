//! The stages of a node's life, as health checks and `/v1/status` report them.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The stages of a node's life.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Readiness {
    /// The node recovers its data and serves nothing yet.
    #[default]
    Starting,
    /// The node serves, but its replicas are not in sync yet. Clients see it as starting.
    #[serde(rename(serialize = "starting"))]
    Copying,
    /// The node serves.
    Ready,
    /// The store has failed, so nothing more is acknowledged and the process will end. Or the Obelisk
    /// of this node has failed, and has not recovered yet.
    Failed,
    /// The node is shutting down.
    Stopping,
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Readiness::Starting | Readiness::Copying => "starting",
            Readiness::Ready => "ready",
            Readiness::Failed => "failed",
            Readiness::Stopping => "stopping",
        })
    }
}
