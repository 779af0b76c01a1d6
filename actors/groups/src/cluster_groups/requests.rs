//! The requests about groups that Pyramids send to each other.
//!
//! The fields of the responses have the names of the HTTP API, because `earlier_release` decodes its JSON
//! into the same types.

use crate::protocol::{
    CommittedOffset, DescribedMember, GroupDescription, GroupState, GroupSummary, GroupType,
    PartitionOffset, TopicPartition,
};
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::ApiError;
use serde::{Deserialize, Serialize};

/// Precedes the state of a group of the type `consumer`. A field for the type would change the
/// messages of earlier releases, which never meet such a group.
const CONSUMER_PREFIX: &str = "consumer:";

/// Asks for the groups that a node coordinates.
#[derive(Serialize, Deserialize)]
pub(super) struct ListGroups;

impl NodeRequest for ListGroups {
    const SERVICE: CallServiceId = CallServiceId::ListGroups;
    type Response = Result<ListedGroups, ApiError>;
}

/// Asks the coordinator of the group with this name for its members and offsets.
#[derive(Serialize, Deserialize)]
pub(super) struct DescribeGroup(pub(super) String);

impl NodeRequest for DescribeGroup {
    const SERVICE: CallServiceId = CallServiceId::DescribeGroup;
    type Response = Result<DescribedGroup, ApiError>;
}

/// Asks the coordinator of the group with this name for its offsets and their losses.
#[derive(Serialize, Deserialize)]
pub(super) struct ListOffsets(pub(super) String);

impl NodeRequest for ListOffsets {
    const SERVICE: CallServiceId = CallServiceId::GroupOffsets;
    type Response = Result<Vec<PartitionOffset>, ApiError>;
}

/// Asks a node for the warnings about its groups.
#[derive(Serialize, Deserialize)]
pub(super) struct ListWarnings;

impl NodeRequest for ListWarnings {
    const SERVICE: CallServiceId = CallServiceId::GroupLosses;
    type Response = Result<Vec<String>, ApiError>;
}

/// Reserves the name of a share group, or releases it.
#[derive(Serialize, Deserialize)]
pub(super) struct ReserveName {
    pub(super) name: String,
    pub(super) is_reserved: bool,
}

impl NodeRequest for ReserveName {
    const SERVICE: CallServiceId = CallServiceId::ReserveGroupName;
    type Response = Result<(), ApiError>;
}

#[derive(Serialize, Deserialize)]
pub(super) struct ListedGroups {
    pub(super) groups: Vec<ListedGroup>,
    /// The coordinators whose groups these are. An earlier release does not say.
    pub(super) coordinators: Option<Vec<u32>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ListedGroup {
    name: String,
    state: String,
    protocol_type: String,
    member_count: usize,
}

#[derive(Serialize, Deserialize)]
pub(super) struct DescribedGroup {
    name: String,
    state: String,
    protocol_type: String,
    generation: i32,
    assignor: String,
    leader: Option<String>,
    members: Vec<GroupMember>,
    pub(super) offsets: Vec<GroupOffset>,
}

#[derive(Serialize, Deserialize)]
struct GroupMember {
    member: String,
    instance: Option<String>,
    client_id: String,
    client_host: String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct GroupOffset {
    log: String,
    partition: u32,
    committed: Option<i64>,
    #[serde(default)]
    metadata: String,
}

impl From<GroupSummary> for ListedGroup {
    fn from(group: GroupSummary) -> ListedGroup {
        let prefix = if group.group_type == GroupType::Consumer { CONSUMER_PREFIX } else { "" };
        ListedGroup {
            name: group.group,
            state: [prefix, group.state.as_str()].concat(),
            protocol_type: group.protocol_type,
            member_count: group.members,
        }
    }
}

impl DescribedGroup {
    pub(super) fn new(group: GroupDescription, offsets: Vec<PartitionOffset>) -> DescribedGroup {
        let ListedGroup { name, state, protocol_type, .. } = group.summary.into();
        let member = |DescribedMember { member, instance, client_id, client_host, .. }| {
            GroupMember { member, instance, client_id, client_host }
        };
        let offset = |PartitionOffset { partition, committed, .. }| GroupOffset {
            log: partition.topic,
            partition: partition.partition,
            committed: committed.as_ref().map(|committed| committed.offset),
            metadata: committed.map(|committed| committed.metadata).unwrap_or_default(),
        };
        DescribedGroup {
            name,
            state,
            protocol_type,
            generation: group.generation,
            assignor: group.protocol,
            leader: group.leader,
            members: group.members.into_iter().map(member).collect(),
            offsets: offsets.into_iter().map(offset).collect(),
        }
    }
}

impl From<ListedGroup> for GroupSummary {
    fn from(group: ListedGroup) -> GroupSummary {
        let (group_type, name) = match group.state.strip_prefix(CONSUMER_PREFIX) {
            Some(name) => (GroupType::Consumer, name),
            None => (GroupType::Classic, group.state.as_str()),
        };
        let state = GroupState::ALIVE.into_iter().find(|state| state.as_str() == name);
        GroupSummary {
            group: group.name,
            state: state.unwrap_or(GroupState::Dead),
            group_type,
            protocol_type: group.protocol_type,
            members: group.member_count,
        }
    }
}

impl From<DescribedGroup> for GroupDescription {
    fn from(group: DescribedGroup) -> GroupDescription {
        let member = |member: GroupMember| DescribedMember {
            member: member.member,
            instance: member.instance,
            client_id: member.client_id,
            client_host: member.client_host,
            metadata: Default::default(),
            assignment: Default::default(),
        };
        let (name, state, protocol_type) = (group.name, group.state, group.protocol_type);
        let listed = ListedGroup { name, state, protocol_type, member_count: group.members.len() };
        GroupDescription {
            summary: listed.into(),
            generation: group.generation,
            protocol: group.assignor,
            leader: group.leader,
            members: group.members.into_iter().map(member).collect(),
        }
    }
}

impl From<GroupOffset> for PartitionOffset {
    fn from(offset: GroupOffset) -> PartitionOffset {
        let GroupOffset { log, partition, committed, metadata } = offset;
        let committed =
            committed.map(|offset| CommittedOffset { offset, leader_epoch: -1, metadata });
        let partition = TopicPartition { topic: log, partition };
        PartitionOffset { committed, ..PartitionOffset::uncommitted(partition) }
    }
}
