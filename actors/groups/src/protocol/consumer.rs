//! The requests and results of Kafka's consumer protocol (KIP-848).

use super::{GroupError, GroupState};
use crate::log_catalog::{AssignedTopic, TopicId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The most bytes of a member id, an instance id or a rack.
const ID_BYTES_MAX: usize = 255;

/// ConsumerGroupHeartbeat. A field that is `None` has not changed since the last heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: String,
    /// The member id. A member that joins without an id gets one.
    pub member: String,
    /// The member epoch, or one of the constants of this type.
    pub epoch: i32,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.rack`.
    pub rack: Option<String>,
    /// The `client.id`.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// How long the member may take to release partitions.
    pub rebalance_timeout: Option<Duration>,
    /// The names of the subscribed logs.
    pub topics: Option<Vec<String>>,
    /// A regular expression for further logs. An empty text removes it.
    pub pattern: Option<String>,
    /// The assignor that the member prefers.
    pub assignor: Option<ServerAssignor>,
    /// The partitions that the member reads now.
    pub owned: Option<Vec<(TopicId, Vec<u32>)>>,
    /// The logs that the member's regular expression may match.
    pub visible_logs: LogVisibility,
}

impl ConsumerHeartbeat {
    /// The epoch with which a member joins.
    pub const JOIN: i32 = 0;
    /// The epoch with which a member leaves.
    pub const LEAVE: i32 = -1;
    /// The epoch with which a static member leaves and keeps its partitions for its next start.
    pub const LEAVE_TEMPORARILY: i32 = -2;

    /// The checks that need no state.
    pub(crate) fn check(&self) -> Result<(), GroupError> {
        let joins = self.epoch == Self::JOIN;
        let mut ids = [&self.member].into_iter().chain(&self.instance).chain(&self.rack);
        let reason = if self.epoch < Self::LEAVE_TEMPORARILY {
            "the member epoch must be at least -2"
        } else if ids.any(|id| id.len() > ID_BYTES_MAX) {
            "a member id, an instance id and a rack have at most 255 bytes each"
        } else if self.instance.as_deref() == Some("") {
            "the instance id must not be empty"
        } else if joins && self.rebalance_timeout.is_none() {
            "a member must join with a rebalance timeout"
        } else if joins && self.topics.is_none() && self.pattern.is_none() {
            "a member must join with topics or a regular expression"
        } else if joins && self.owned.iter().flatten().any(|(_, owned)| !owned.is_empty()) {
            "a member must release its partitions before it joins"
        } else {
            return Ok(());
        };
        Err(GroupError::InvalidHeartbeat(reason))
    }
}

/// Tells by the name of a log whether a client may see it. The default shows no log.
#[derive(Clone)]
pub struct LogVisibility(pub Arc<dyn Fn(&str) -> bool + Send + Sync>);

impl Default for LogVisibility {
    fn default() -> LogVisibility {
        LogVisibility(Arc::new(|_| false))
    }
}

impl fmt::Debug for LogVisibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogVisibility")
    }
}

impl PartialEq for LogVisibility {
    fn eq(&self, other: &LogVisibility) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for LogVisibility {}

/// How a coordinator distributes partitions. Records store the position of the variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerAssignor {
    /// Gives all members about the same number of partitions, and moves few of them.
    Uniform,
    /// Gives each member a range of the partitions of each log.
    Range,
}

impl ServerAssignor {
    /// Kafka's name of the assignor.
    pub fn as_str(self) -> &'static str {
        match self {
            ServerAssignor::Uniform => "uniform",
            ServerAssignor::Range => "range",
        }
    }

    /// The assignor with this name.
    ///
    /// # Errors
    /// `UnsupportedAssignor`.
    pub fn named(name: &str) -> Result<ServerAssignor, GroupError> {
        let mut all = [ServerAssignor::Uniform, ServerAssignor::Range].into_iter();
        all.find(|it| it.as_str() == name).ok_or(GroupError::UnsupportedAssignor)
    }
}

/// The result of a ConsumerGroupHeartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatResult {
    /// The member id.
    pub member: String,
    /// The member epoch.
    pub epoch: i32,
    /// The time until the next heartbeat.
    pub interval: Duration,
    /// The partitions that the member may read; `None` if it knows them.
    pub assignment: Option<Vec<AssignedTopic>>,
}

/// The member that sends an OffsetFetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchingMember {
    /// The group.
    pub group: String,
    /// The member id.
    pub member: String,
    /// The member epoch.
    pub epoch: i32,
}

/// Says who assigns the partitions of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupType {
    /// A member assigns them.
    Classic,
    /// The coordinator assigns them.
    Consumer,
}

impl GroupType {
    /// Kafka's name of the type.
    pub fn as_str(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
        }
    }
}

/// The result of a ConsumerGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// The state.
    pub state: GroupState,
    /// The group epoch.
    pub epoch: i32,
    /// The assignor.
    pub assignor: ServerAssignor,
    /// The members, sorted by id.
    pub members: Vec<DescribedConsumer>,
}

/// A member in a [`ConsumerGroupDescription`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConsumer {
    /// The member id.
    pub member: String,
    /// The member epoch.
    pub epoch: i32,
    /// The member's identity, settings and subscription.
    pub profile: crate::record::ConsumerProfile,
    /// The partitions that the member may read.
    pub assignment: Vec<AssignedTopic>,
    /// The partitions that the member has when the group is stable.
    pub target: Vec<AssignedTopic>,
}
