//! The stored values of groups of the type `consumer`. They need feature level 6.

use crate::log_catalog::{TopicId, TopicIdPartition};
use crate::protocol::ServerAssignor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};

/// The approximate memory of a member without its texts and partitions.
const MEMBER_BYTES: usize = 512;

/// Partitions, each with the member epoch at which the member got it.
pub type PartitionEpochs = BTreeMap<TopicIdPartition, i32>;

/// A group of the type `consumer`, without its members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredConsumerGroup {
    /// The group epoch.
    pub epoch: i32,
    /// The time of the last change in milliseconds since 1970.
    pub since_ms: i64,
}

/// A member of a group of the type `consumer`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredConsumer {
    /// The member epoch.
    pub epoch: i32,
    /// The epoch that the client has if it has missed the responses with later epochs.
    pub previous_epoch: i32,
    /// True for a static member that has left and may return.
    pub is_away: bool,
    /// The member's identity, settings and subscription.
    pub profile: ConsumerProfile,
    /// The partitions that the member may read.
    #[serde(serialize_with = "encode_partitions", deserialize_with = "decode_partitions")]
    pub assigned: PartitionEpochs,
    /// The partitions that the member must release, and may still read.
    #[serde(serialize_with = "encode_partitions", deserialize_with = "decode_partitions")]
    pub revoking: PartitionEpochs,
}

/// The identity, settings and subscription of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerProfile {
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.rack`.
    pub rack: Option<String>,
    /// The `client.id`.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// How long the member may take to release partitions, in milliseconds.
    pub rebalance_timeout_ms: u32,
    /// The logs that the member has named.
    pub topics: BTreeSet<String>,
    /// The regular expression for further logs.
    pub pattern: Option<String>,
    /// The logs that match `pattern`, and that the member may see.
    pub matched_topics: BTreeSet<String>,
    /// The assignor that the member prefers.
    pub assignor: Option<ServerAssignor>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicProfile>,
}

/// The settings that only a member of the classic protocol has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicProfile {
    /// The session timeout in milliseconds.
    pub session_timeout_ms: u32,
    /// The name of the client's assignor. Responses must repeat it.
    pub protocol: String,
}

impl ConsumerProfile {
    /// The names of all subscribed logs, sorted.
    pub(crate) fn subscribed(&self) -> impl Iterator<Item = &String> {
        self.topics.union(&self.matched_topics)
    }

    /// The approximate bytes in memory.
    pub(crate) fn bytes(&self) -> usize {
        let optional = [&self.instance, &self.rack, &self.pattern].into_iter().flatten();
        let texts = optional
            .chain([&self.client_id, &self.client_host])
            .chain(self.classic.iter().map(|classic| &classic.protocol))
            .chain(&self.topics)
            .chain(&self.matched_topics);
        MEMBER_BYTES + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
    }
}

impl StoredConsumer {
    /// The partitions that no other member may get.
    pub(crate) fn held(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }

    /// The approximate bytes in memory.
    pub(crate) fn bytes(&self) -> usize {
        let partitions = self.assigned.len() + self.revoking.len();
        self.profile.bytes() + partitions * size_of::<(TopicIdPartition, i32)>()
    }
}

/// The encoded form of [`PartitionEpochs`]. It has the id of each log only once.
type EpochsByTopic = BTreeMap<TopicId, BTreeMap<u32, i32>>;

fn encode_partitions<S: Serializer>(epochs: &PartitionEpochs, out: S) -> Result<S::Ok, S::Error> {
    let mut topics = EpochsByTopic::new();
    for (TopicIdPartition { topic, partition }, epoch) in epochs {
        topics.entry(*topic).or_default().insert(*partition, *epoch);
    }
    topics.serialize(out)
}

fn decode_partitions<'de, D: Deserializer<'de>>(input: D) -> Result<PartitionEpochs, D::Error> {
    let mut epochs = PartitionEpochs::new();
    for (topic, partitions) in EpochsByTopic::deserialize(input)? {
        for (partition, epoch) in partitions {
            epochs.insert(TopicIdPartition { topic, partition }, epoch);
        }
    }
    Ok(epochs)
}
