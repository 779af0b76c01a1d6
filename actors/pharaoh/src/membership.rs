//! Registration of a node's start with the Obelisks, by which it becomes a member of its cluster.

use crate::pharaoh::{CALL_TIMEOUT, Pharaoh};
use crate::protocol::{NodeStart, ObeliskRequest, ObeliskResponse};
use pyralog_model::{ApiError, ClusterId, ErrorCode, Incarnation, NodeNumber};
use std::time::Duration;
use tokio::sync::watch;

/// The first and the longest backoff between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// This start of this node, as the directory has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeMembership {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node's number.
    pub node: NodeNumber,
    /// The number of this start.
    pub incarnation: Incarnation,
    /// The directory's index of the registration.
    pub index: u64,
}

impl Pharaoh {
    /// Registers this start of the node. Tries until an Obelisk accepts or rejects it. After that
    /// the node may serve its partitions and use leases.
    ///
    /// `start.next` must be durable *before* this is called, beside the tokens in
    /// `start.presented`. When a membership is returned, only `start.next` is needed any more. It
    /// is safe to call this again with the same start.
    ///
    /// # Errors
    /// `node-copied`, `node-name-taken` and other final rejections.
    pub async fn join(&self, start: NodeStart) -> Result<NodeMembership, ApiError> {
        let mut backoff = BACKOFF_MIN;
        let mut warned = false;
        loop {
            match self.call(ObeliskRequest::StartNode(start.clone()), CALL_TIMEOUT).await {
                Ok(ObeliskResponse::NodeStarted { cluster, node, incarnation, index }) => {
                    let membership = NodeMembership { cluster, node, incarnation, index };
                    self.shared().renewal().joined((node, incarnation), start.next);
                    self.clear_error();
                    self.set_membership(membership);
                    return Ok(membership);
                }
                Ok(other) => return Err(Pharaoh::unexpected(&other)),
                Err(error) if !is_transient(error.code) => return Err(error),
                Err(error) => {
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!(%error, "this node is not registered yet; trying again");
                    }
                    self.set_error(&error);
                }
            }
            tokio::time::sleep(self.jittered(backoff)).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// The result of `join`; `None` before.
    pub fn membership(&self) -> Option<NodeMembership> {
        *self.shared().membership.borrow()
    }

    /// Changes when the node becomes a member.
    pub fn watch_membership(&self) -> watch::Receiver<Option<NodeMembership>> {
        self.shared().membership.subscribe()
    }

    fn set_membership(&self, membership: NodeMembership) {
        self.hub().set_registered(membership.index);
        self.shared().membership.send_replace(Some(membership));
        self.shared().notify_change();
    }
}

/// Whether a later attempt may succeed.
fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::ObeliskAway
            | ErrorCode::Unavailable
            | ErrorCode::Timeout
            | ErrorCode::Overloaded
            | ErrorCode::Elsewhere
            | ErrorCode::PeerRefused
            | ErrorCode::DiskFull
    )
}
