//! The consumer groups of the whole cluster. Each node coordinates some of them. Those of other
//! nodes are read through their HTTP API.

use futures::future::try_join_all;
use pyralog_groups::{
    COORDINATORS, CommittedOffset, DescribedMember, FetchOffsets, GROUPS_LOG, GroupDescription,
    GroupError, GroupState, GroupSummary, Groups, PartitionOffset, TopicPartition, coordinator_of,
};
use pyralog_model::{ApiError, ErrorCode, NodeNumber, PartitionId};
use pyralog_shen::{ForwardedRequest, Shen, Watermarks};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;

/// Reads consumer groups, wherever they are coordinated. Clones are cheap.
#[derive(Debug, Clone)]
pub struct ClusterGroups {
    groups: Groups,
    shen: Shen,
}

/// `GET /v1/groups` of another node.
#[derive(Deserialize)]
struct GroupList {
    groups: Vec<ListedGroup>,
}

#[derive(Deserialize)]
struct ListedGroup {
    name: String,
    state: String,
    protocol_type: String,
    member_count: usize,
}

/// `GET /v1/groups/{name}` of another node.
#[derive(Deserialize)]
struct GroupDetails {
    #[serde(flatten)]
    listed: ListedGroup,
    generation: i32,
    assignor: String,
    leader: Option<String>,
    members: Vec<GroupMember>,
    offsets: Vec<GroupOffset>,
}

#[derive(Deserialize)]
struct GroupMember {
    member: String,
    instance: Option<String>,
    client_id: String,
    client_host: String,
}

#[derive(Deserialize)]
struct GroupOffset {
    log: String,
    partition: u32,
    committed: Option<i64>,
    #[serde(default)]
    metadata: String,
}

/// The response to a request that has failed.
#[derive(Deserialize)]
struct ErrorResponse {
    error: ApiError,
}

impl ClusterGroups {
    /// `groups` are those of this node.
    pub fn new(groups: &Groups, shen: &Shen) -> ClusterGroups {
        ClusterGroups { groups: groups.clone(), shen: shen.clone() }
    }

    /// The node that coordinates a group, if it is not this one.
    pub fn coordinator(&self, group: &str) -> Option<NodeNumber> {
        self.node_of(coordinator_of(group))
    }

    fn node_of(&self, coordinator: u32) -> Option<NodeNumber> {
        let log = self.shen.view().log(GROUPS_LOG)?;
        self.shen.view().served_elsewhere(PartitionId::new(log.number.0, coordinator))
    }

    /// All groups, sorted by name.
    ///
    /// # Errors
    /// A node does not respond. Without its groups the list would be incomplete.
    pub async fn list(&self) -> Result<Vec<GroupSummary>, GroupError> {
        let nodes: BTreeSet<_> = (0..COORDINATORS).filter_map(|n| self.node_of(n)).collect();
        let remote = nodes.into_iter().map(|node| self.list_of(node));
        let (local, remote) = futures::future::try_join(
            self.groups.list_local(&GroupState::ALIVE),
            try_join_all(remote),
        )
        .await?;
        let mut groups = [vec![local], remote].concat().concat();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(groups)
    }

    async fn list_of(&self, node: NodeNumber) -> Result<Vec<GroupSummary>, GroupError> {
        let list: GroupList = self.get(node, "/v1/groups".to_owned()).await?;
        Ok(list.groups.into_iter().map(GroupSummary::from).collect())
    }

    /// Describes a group. A missing group has the state `Dead`, or the error `NotFound`.
    pub async fn describe(&self, group: &str) -> Result<GroupDescription, GroupError> {
        match self.coordinator(group) {
            None => self.groups.describe(group).await,
            Some(node) => Ok(self.details(node, group).await?.into()),
        }
    }

    /// The committed offsets of a group.
    pub async fn offsets(&self, group: &str) -> Result<Vec<PartitionOffset>, GroupError> {
        let Some(node) = self.coordinator(group) else {
            let fetch = FetchOffsets { group: group.to_owned(), partitions: None };
            return self.groups.fetch(fetch).await;
        };
        let offsets = self.details(node, group).await?.offsets.into_iter();
        Ok(offsets.map(PartitionOffset::from).collect())
    }

    /// The offsets of partitions, each with the name of its log. `None` if a partition does not
    /// exist or is not available.
    pub async fn watermarks<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a str, u32)>,
    ) -> Vec<Option<Watermarks>> {
        let id = |(log, partition): (&str, u32)| {
            let log = self.shen.view().log(log).filter(|log| partition < log.partitions)?;
            Some(PartitionId::new(log.number.0, partition))
        };
        let ids: Vec<Option<PartitionId>> = partitions.map(id).collect();
        let existing: Vec<PartitionId> = ids.iter().copied().flatten().collect();
        let mut offsets = self.shen.records().offsets(&existing).await.into_iter();
        ids.into_iter().map(|id| id.and_then(|_| offsets.next()?.ok())).collect()
    }

    async fn details(&self, node: NodeNumber, group: &str) -> Result<GroupDetails, GroupError> {
        let name = percent_encoding::utf8_percent_encode(group, percent_encoding::NON_ALPHANUMERIC);
        self.get(node, format!("/v1/groups/{name}")).await
    }

    async fn get<T: DeserializeOwned>(
        &self,
        node: NodeNumber,
        path: String,
    ) -> Result<T, GroupError> {
        let request = ForwardedRequest { method: "GET".to_owned(), path, body: Default::default() };
        let response = self.shen.forward(node, request).await.map_err(GroupError::Unavailable)?;
        let unreadable = |error: serde_json::Error| {
            let message = format!("the response of node {} cannot be read: {error}", node.0);
            GroupError::Unavailable(ApiError::new(ErrorCode::Unavailable, message))
        };
        if response.status == 200 {
            return serde_json::from_slice(&response.body).map_err(unreadable);
        }
        let failed: ErrorResponse = serde_json::from_slice(&response.body).map_err(unreadable)?;
        Err(match failed.error.code {
            ErrorCode::GroupNotFound => GroupError::NotFound,
            _ => GroupError::Unavailable(failed.error),
        })
    }
}

impl From<ListedGroup> for GroupSummary {
    fn from(group: ListedGroup) -> GroupSummary {
        let state = GroupState::ALIVE.into_iter().find(|state| state.as_str() == group.state);
        GroupSummary {
            group: group.name,
            state: state.unwrap_or(GroupState::Dead),
            protocol_type: group.protocol_type,
            members: group.member_count,
        }
    }
}

impl From<GroupDetails> for GroupDescription {
    fn from(group: GroupDetails) -> GroupDescription {
        let member = |member: GroupMember| DescribedMember {
            member: member.member,
            instance: member.instance,
            client_id: member.client_id,
            client_host: member.client_host,
            metadata: Default::default(),
            assignment: Default::default(),
        };
        GroupDescription {
            summary: group.listed.into(),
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
        PartitionOffset { partition: TopicPartition { topic: log, partition }, committed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documents_of_another_node_are_read() {
        let details = r#"{
            "name": "readers", "state": "Stable", "protocol_type": "consumer", "member_count": 1,
            "generation": 3, "assignor": "range", "leader": "m-1",
            "members": [{"member": "m-1", "client_id": "c", "client_host": "h", "assigned": []}],
            "offsets": [
                {"log": "a", "partition": 2, "committed": 17, "end": 20, "lag": 3, "member": null},
                {"log": "a", "partition": 3, "committed": null, "end": null, "lag": null}
            ]
        }"#;
        let details: GroupDetails = serde_json::from_str(details).unwrap();
        let committed: Vec<_> = details.offsets.iter().map(|offset| offset.committed).collect();
        assert_eq!(committed, [Some(17), None]);
        let group = GroupDescription::from(details);
        assert_eq!((group.summary.state, group.members.len()), (GroupState::Stable, 1));
        let error = r#"{"error":{"code":"group-not-found","message":"m","remedy":"give-up"}}"#;
        let error: ErrorResponse = serde_json::from_str(error).unwrap();
        assert_eq!(error.error.code, ErrorCode::GroupNotFound);
    }
}
