//! Typed calls of the crates above this one to other Pyramids.
//!
//! They use the connections of the records instead of the control link. So a response may be large and
//! slow, and the receiver knows every log that the caller knows.

use super::PeerNode;
use super::protocol::{PeerRequest, PeerResponse};
use crate::shen::Shen;
use crate::view::ClusterView;
use bytes::Bytes;
use pyralog_cluster::{NodeMessage, NodeRequest, request_service};
use pyralog_model::{ApiError, NodeNumber, PartitionId};

impl Shen {
    /// Lets `handler` answer the requests of this type that other nodes send with [`Shen::ask`].
    pub fn answer<R, F>(&self, handler: impl Fn(R) -> F + Send + Sync + 'static)
    where
        R: NodeRequest,
        F: Future<Output = R::Response> + Send + 'static,
    {
        if let Some(peers) = self.view().peers() {
            peers.set_service(R::SERVICE.into(), request_service(handler));
        }
    }

    /// Sends a request that is safe to repeat to another Pyramid.
    ///
    /// # Errors
    /// `unavailable` if the node does not respond; `not-supported` if its release does not know the
    /// request. The error names the node.
    pub async fn ask<R: NodeRequest>(
        &self,
        node: NodeNumber,
        request: R,
    ) -> Result<R::Response, ApiError> {
        self.view().ask(node, request).await
    }

    /// Like `ask`, but gives up when the node ceases to lead the partition.
    ///
    /// # Errors
    /// As `ask`.
    pub async fn ask_leader<R: NodeRequest>(
        &self,
        partition: PartitionId,
        node: NodeNumber,
        request: R,
    ) -> Result<R::Response, ApiError> {
        self.records().while_leader(partition, node, self.ask(node, request)).await
    }

    /// Sends a request that changes something to the leader of these partitions. It gives up only after other
    /// nodes have taken over all of them, because a new epoch often has the same leader.
    ///
    /// # Errors
    /// `timeout` if the node may have executed the request; otherwise as `ask`.
    pub async fn ask_leader_once<R: NodeRequest>(
        &self,
        partitions: &[PartitionId],
        node: NodeNumber,
        request: R,
    ) -> Result<R::Response, ApiError> {
        let (peer, call) = (self.view().peer(node)?, PeerRequest::Call(R::SERVICE.into()));
        let sent = peer.call_once(call, vec![request.encode().into()]);
        decode_response(&peer, self.records().until_replaced(partitions, node, sent).await?)
    }
}

impl ClusterView {
    /// As [`Shen::ask`].
    pub(crate) async fn ask<R: NodeRequest>(
        &self,
        node: NodeNumber,
        request: R,
    ) -> Result<R::Response, ApiError> {
        let (peer, call) = (self.peer(node)?, PeerRequest::Call(R::SERVICE.into()));
        decode_response(&peer, peer.call(call, vec![request.encode().into()]).await?)
    }
}

fn decode_response<T: NodeMessage>(
    peer: &PeerNode,
    response: (PeerResponse, Bytes),
) -> Result<T, ApiError> {
    match response {
        (PeerResponse::Called, response) => T::decode(&response),
        _ => None,
    }
    .ok_or_else(|| peer.unexpected())
}
