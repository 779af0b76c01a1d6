//! Asks another node for the state of its copies of partitions.
//!
//! The response has the offsets. Its payload has the obstacles, which earlier releases neither send nor
//! read.

use super::node::PeerNode;
use super::protocol::{PeerRequest, PeerResponse, decode, encode};
use crate::view::NodeCopies;
use bytes::Bytes;
use pyralog_model::{ApiError, LogNumber};

impl PeerNode {
    /// The copies on the node. With `log`, only of that log.
    pub(crate) async fn copies(&self, log: Option<LogNumber>) -> Result<NodeCopies, ApiError> {
        match self.call(PeerRequest::DescribeCopies(log), Vec::new()).await? {
            (PeerResponse::Copies(offsets), payload) => {
                Ok(NodeCopies { offsets, obstacles: decode(&payload).unwrap_or_default() })
            }
            _ => Err(self.unexpected()),
        }
    }
}

/// The response to `DescribeCopies`, with its payload.
pub(super) fn encode_copies(copies: NodeCopies) -> (PeerResponse, Vec<Bytes>) {
    (PeerResponse::Copies(copies.offsets), vec![encode(&copies.obstacles).into()])
}
