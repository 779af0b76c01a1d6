//! The logs of the cluster, as far as a coordinator needs them to assign partitions.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's id of a log. A log that is created again under the same name has another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TopicId(pub [u8; 16]);

/// A partition by the id of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicIdPartition {
    /// The log.
    pub topic: TopicId,
    /// The number of the partition.
    pub partition: u32,
}

/// A log that members can subscribe to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AssignableLog {
    /// The id of the log.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: u32,
    /// No regular expression matches an internal log.
    pub is_internal: bool,
}

/// Some partitions of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedTopic {
    /// The id of the log.
    pub id: TopicId,
    /// The name of the log.
    pub name: String,
    /// The partitions in ascending order.
    pub partitions: Vec<u32>,
}

/// All logs at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogCatalog {
    logs: BTreeMap<String, AssignableLog>,
    names: BTreeMap<TopicId, String>,
}

impl FromIterator<(String, AssignableLog)> for LogCatalog {
    fn from_iter<T: IntoIterator<Item = (String, AssignableLog)>>(logs: T) -> LogCatalog {
        let logs = BTreeMap::from_iter(logs);
        LogCatalog { names: logs.iter().map(|(name, log)| (log.id, name.clone())).collect(), logs }
    }
}

impl LogCatalog {
    pub(crate) fn log(&self, name: &str) -> Option<AssignableLog> {
        self.logs.get(name).copied()
    }

    pub(crate) fn partition(&self, name: &str, partition: u32) -> Option<TopicIdPartition> {
        Some(TopicIdPartition { topic: self.log(name)?.id, partition })
    }

    /// The names of the logs that are not internal.
    pub(crate) fn public_names(&self) -> impl Iterator<Item = &String> {
        self.logs.iter().filter(|(_, log)| !log.is_internal).map(|(name, _)| name)
    }

    /// The names of the logs that differ between two catalogs.
    pub(crate) fn differences<'a>(&'a self, other: &'a LogCatalog) -> BTreeSet<&'a String> {
        let names = self.logs.keys().chain(other.logs.keys());
        names.filter(|name| self.log(name) != other.log(name)).collect()
    }

    /// Groups sorted partitions by their logs. Leaves out deleted logs.
    pub(crate) fn topics<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    ) -> Vec<AssignedTopic> {
        let partitions = Vec::from_iter(partitions);
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|chunk| {
            let (id, partitions) = (chunk[0].topic, chunk.iter().map(|it| it.partition).collect());
            Some(AssignedTopic { id, name: self.names.get(&id)?.clone(), partitions })
        });
        topics.collect()
    }
}
