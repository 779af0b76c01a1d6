//! Names the new leader in the errors of Produce and Fetch (KIP-951). The client then goes there without a
//! Metadata request, and without its backoff.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::{FENCED_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER};
use crate::wire::WireWriter;
use pyralog_model::{LeaderEpoch, NodeNumber, PartitionId};
use pyralog_shen::BrokerAddress;
use std::collections::BTreeSet;

/// The tag of the list of addresses, in both responses.
const ENDPOINTS_TAG: u32 = 0;

/// The hints of one response.
pub(super) struct LeaderHints<'a> {
    context: &'a KafkaContext,
    addresses: ConnectionAddresses,
    /// The tag of the hint in a partition. `None` if the version has no hints.
    tag: Option<u32>,
    /// The brokers that the client can reach. They are looked up for the first hint.
    brokers: Vec<BrokerAddress>,
    named: BTreeSet<NodeNumber>,
}

impl<'a> LeaderHints<'a> {
    pub(super) fn new(
        context: &'a KafkaContext,
        addresses: ConnectionAddresses,
        tag: Option<u32>,
    ) -> LeaderHints<'a> {
        LeaderHints { context, addresses, tag, brokers: Vec::new(), named: BTreeSet::new() }
    }

    /// Ends the structure of a partition that has this error code.
    pub(super) fn end_partition(
        &mut self,
        out: &mut WireWriter,
        error: i16,
        id: impl FnOnce() -> Option<PartitionId>,
    ) {
        if let (Some(tag), NOT_LEADER_OR_FOLLOWER | FENCED_LEADER_EPOCH) = (self.tag, error)
            && let Some((leader, epoch)) = id().and_then(|id| self.leader(id))
        {
            self.named.insert(leader);
            return out.end_struct_with(tag, |out| {
                out.i32(leader.0 as i32);
                out.i32(epoch.0 as i32);
                out.end_struct();
            });
        }
        out.end_struct();
    }

    /// Ends the response with the addresses of the leaders that were named.
    pub(super) fn end_response(mut self, out: &mut WireWriter) {
        self.brokers.retain(|broker| self.named.contains(&broker.node));
        if self.brokers.is_empty() {
            return out.end_struct();
        }
        out.end_struct_with(ENDPOINTS_TAG, |out| {
            out.count(self.brokers.len());
            for broker in &self.brokers {
                out.i32(broker.node.0 as i32);
                out.string(&broker.host);
                out.i32(i32::from(broker.port));
                out.nullable_string(broker.rack.as_deref());
                out.end_struct();
            }
        });
    }

    /// `None` unless the client can expect an answer from the leader.
    fn leader(&mut self, id: PartitionId) -> Option<(NodeNumber, LeaderEpoch)> {
        let view = self.context.view();
        let copies = view.partition_copies(id)?;
        let leader = copies.leader.filter(|leader| *leader != view.node() || view.leads(id))?;
        if self.brokers.is_empty() {
            self.brokers = self.context.brokers(self.addresses);
        }
        self.brokers.iter().any(|broker| broker.node == leader).then_some((leader, copies.epoch?))
    }
}
