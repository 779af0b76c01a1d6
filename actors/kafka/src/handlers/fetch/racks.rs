//! Chooses the replica from which a consumer with `client.rack` reads.
//!
//! The leader names a replica that is in sync and in that rack. The consumer then fetches there, until
//! it gets an error. So a follower answers every offset that it lacks with NOT_LEADER_OR_FOLLOWER, and
//! only the leader says that an offset is out of range.

use super::request::FetchRequest;
use crate::context::{ConnectionAddresses, KafkaContext};
use pyralog_model::{NodeNumber, PartitionId};
use pyralog_shen::{Follower, Records};

/// The replicas that one fetch may use besides the leader.
pub(super) struct RackRouting {
    has_rack: bool,
    /// The other nodes in the client's rack that it can reach. Empty if this node is in that rack.
    in_client_rack: Vec<NodeNumber>,
}

impl RackRouting {
    pub(super) fn new(
        context: &KafkaContext,
        addresses: ConnectionAddresses,
        fetch: &FetchRequest,
    ) -> RackRouting {
        let view = context.view();
        let mut in_client_rack = Vec::new();
        if fetch.rack.is_some() && view.rack().is_some_and(|own| Some(own) != fetch.rack) {
            let others = view.other_brokers(context.listener_name(addresses)).into_iter();
            in_client_rack.extend(
                others.filter(|broker| broker.rack == fetch.rack).map(|broker| broker.node),
            );
        }
        RackRouting { has_rack: fetch.rack.is_some(), in_client_rack }
    }

    /// This node's replica, if it does not lead. A client without a rack has come here by mistake, and
    /// must look for the leader.
    pub(super) fn follower(&self, records: &Records, id: PartitionId) -> Option<Follower> {
        self.has_rack.then(|| records.follower(id))?
    }

    /// True if a leader sends the client to no other replica.
    pub(super) fn keeps_client(&self) -> bool {
        self.in_client_rack.is_empty()
    }

    /// The replica to which the leader sends the client.
    pub(super) fn preferred_read_replica(
        &self,
        context: &KafkaContext,
        id: PartitionId,
    ) -> Option<NodeNumber> {
        self.in_client_rack.first()?;
        let copies = context.view().partition_copies(id)?;
        // A replica that is leaving would send the client back.
        let directory = context.view().directory();
        let stays =
            |node: &NodeNumber| directory.final_replicas(id).is_some_and(|all| all.contains(node));
        copies.in_sync.into_iter().find(|node| self.in_client_rack.contains(node) && stays(node))
    }
}
