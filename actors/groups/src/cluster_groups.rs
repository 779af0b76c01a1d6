//! The consumer groups of the whole cluster. Each Pyramid coordinates some of them, and answers the
//! requests of the other Pyramids about these.

mod earlier_release;
mod requests;

use crate::groups::GroupShare;
use crate::protocol::{
    FetchOffsets, GroupDescription, GroupError, GroupState, GroupSummary, PartitionOffset,
};
use crate::{GROUPS_LOG, Groups};
use futures::future::{join_all, try_join_all};
use pyralog_model::{ApiError, Durability, ErrorCode, NodeNumber, PartitionId};
use pyralog_shen::{Shen, Watermarks};
use requests::{
    DescribeGroup, DescribedGroup, ListGroups, ListOffsets, ListWarnings, ListedGroups, ReserveName,
};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const WARNINGS_TIMEOUT: Duration = Duration::from_secs(2);
/// The lags that need reads of their logs are unknown after this time.
const LAGS_TIMEOUT: Duration = Duration::from_secs(1);
/// The groups of one node that the warnings name.
const WARNINGS_MAX: usize = 8;
const UNCHECKED: &str =
    "some consumer groups are not checked for lost records, because a node does not answer";

/// Reads consumer groups, wherever they are coordinated. Clones are cheap.
#[derive(Debug, Clone)]
pub struct ClusterGroups {
    groups: Groups,
    shen: Shen,
}

impl ClusterGroups {
    /// `groups` are those of this node.
    pub fn new(groups: &Groups, shen: &Shen) -> ClusterGroups {
        ClusterGroups { groups: groups.clone(), shen: shen.clone() }
    }

    /// Answers the requests of other Pyramids from now on.
    pub fn offer_services(&self) {
        let (to_list, to_describe) = (self.groups.clone(), self.groups.clone());
        self.shen.answer(move |ListGroups| list_own(to_list.clone()));
        self.shen.answer(move |DescribeGroup(group)| describe_own(to_describe.clone(), group));
        let to_reserve = self.groups.clone();
        self.shen.answer(move |request| reserve_own(to_reserve.clone(), request));
        let (to_fetch, to_warn) = (self.groups.clone(), self.groups.clone());
        self.shen.answer(move |ListOffsets(group)| offsets_of_own(to_fetch.clone(), group));
        self.shen.answer(move |ListWarnings| warnings_of_own(to_warn.clone()));
    }

    /// Reserves a name for a share group, or releases it.
    ///
    /// # Errors
    /// `group-exists` if a consumer group has the name; `group-not-found` if a released name was not reserved.
    pub async fn set_reserved(&self, name: &str, is_reserved: bool) -> Result<(), ApiError> {
        let request = || ReserveName { name: name.to_owned(), is_reserved };
        // The first group creates the log of the groups, perhaps on another node.
        let own = reserve_own(self.groups.clone(), request()).await;
        match (own, self.coordinator(name)) {
            (Err(error), Some(node)) if error.code == ErrorCode::Elsewhere => {
                self.shen.ask(node, request()).await?
            }
            (own, _) => own,
        }
    }

    /// The node that coordinates a group, if it is not this one.
    pub fn coordinator(&self, group: &str) -> Option<NodeNumber> {
        self.node_of(self.groups.coordinator_of(group))
    }

    fn node_of(&self, coordinator: u32) -> Option<NodeNumber> {
        let log = self.shen.view().log(GROUPS_LOG)?;
        self.shen.view().served_elsewhere(PartitionId::new(log.number.0, coordinator))
    }

    /// All groups, sorted by name.
    ///
    /// # Errors
    /// A node does not respond, or a coordinator is moving. The list would be incomplete.
    pub async fn list(&self) -> Result<Vec<GroupSummary>, GroupError> {
        let coordinators = self.groups.logs().coordinators();
        let nodes: BTreeSet<_> = (0..coordinators).filter_map(|n| self.node_of(n)).collect();
        let remote = nodes.into_iter().map(|node| self.list_of(node));
        let (local, remote) = futures::future::try_join(
            self.groups.list_by_coordinators(&GroupState::ALIVE),
            try_join_all(remote),
        )
        .await?;
        merge(remote.into_iter().chain([local]), coordinators)
    }

    async fn list_of(&self, node: NodeNumber) -> Result<GroupShare, GroupError> {
        let expected = (0..self.groups.logs().coordinators())
            .filter(|it| self.node_of(*it) == Some(node))
            .collect();
        let list = match self.shen.ask(node, ListGroups).await {
            Err(error) if is_earlier_release(&error) => {
                earlier_release::list(&self.shen, node).await
            }
            list => list.flatten(),
        };
        let ListedGroups { groups, coordinators } = list.map_err(group_error)?;
        let groups = groups.into_iter().map(GroupSummary::from).collect();
        Ok(GroupShare { coordinators: coordinators.unwrap_or(expected), groups })
    }

    /// Describes a group. A missing group has the state `Dead`, or the error `NotFound`.
    pub async fn describe(&self, group: &str) -> Result<GroupDescription, GroupError> {
        match self.coordinator(group) {
            None => self.groups.describe(group).await,
            Some(node) => Ok(self.details(node, group).await?.into()),
        }
    }

    /// The committed offsets of a group, and the partitions without one whose losses are counted.
    pub async fn offsets(&self, group: &str) -> Result<Vec<PartitionOffset>, GroupError> {
        let Some(node) = self.coordinator(group) else {
            return self.groups.fetch_with_counts(group.to_owned()).await;
        };
        match self.shen.ask(node, ListOffsets(group.to_owned())).await {
            Err(error) if is_earlier_release(&error) => {
                let offsets = self.details(node, group).await?.offsets.into_iter();
                Ok(offsets.map(PartitionOffset::from).collect())
            }
            offsets => offsets.flatten().map_err(group_error),
        }
    }

    /// The lag of each offset, from the watermarks of its partition. `None` without a committed offset, or if it is unknown.
    pub async fn lags(
        &self,
        offsets: &[PartitionOffset],
        watermarks: &[Option<Watermarks>],
    ) -> Vec<Option<u64>> {
        let (deadline, mut lags) = (Instant::now() + LAGS_TIMEOUT, Vec::new());
        for (PartitionOffset { partition, committed, .. }, ends) in offsets.iter().zip(watermarks) {
            let log = self.shen.view().log(&partition.topic).map(|log| log.number);
            let (Some(log), Some(committed), Some(ends)) = (log, committed, ends) else {
                lags.push(None);
                continue;
            };
            let (id, unread) =
                (PartitionId::new(log.0, partition.partition), ends.unread(committed.offset));
            lags.push(self.shen.records().count_without_gaps(id, unread, deadline).await);
        }
        lags
    }

    /// An upper bound of the records that a partition has removed before the group read them: a removed offset may have
    /// had no record, or the group may have read it. `None` if the count has not begun,
    /// and after a loss in a log in memory, whose offsets do not count records.
    pub fn expired(&self, offset: &PartitionOffset, watermarks: Watermarks) -> Option<u64> {
        let PartitionOffset { partition, committed, expired } = offset;
        let next = offset.has_count().then(|| committed.as_ref().map_or(0, |it| it.offset))?;
        let more = expired.uncounted(next, watermarks.log_start.0);
        let is_unknown = (more > 0 || expired.end > 0)
            && self.shen.view().log(&partition.topic)?.settings.durability == Durability::Memory;
        (!is_unknown).then_some(expired.count.saturating_add(more))
    }

    /// What the status of the cluster must mention.
    pub async fn warnings(&self) -> Vec<String> {
        let (coordinators, here) = (self.groups.logs().coordinators(), self.shen.view().node());
        let nodes =
            BTreeSet::from_iter((0..coordinators).map(|it| self.node_of(it).unwrap_or(here)));
        let ask = |node: NodeNumber| async move {
            match node == here {
                true => warnings_of_own(self.groups.clone()).await,
                false => self.shen.ask(node, ListWarnings).await.flatten(),
            }
        };
        let answers = join_all(nodes.into_iter().map(|node| timeout(WARNINGS_TIMEOUT, ask(node))));
        let warnings = answers.await.into_iter().flat_map(|answer| match answer {
            Ok(Ok(warnings)) => warnings,
            Ok(Err(error)) if is_earlier_release(&error) => Vec::new(),
            _ => vec![UNCHECKED.to_owned()],
        });
        BTreeSet::from_iter(warnings).into_iter().collect()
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

    async fn details(&self, node: NodeNumber, group: &str) -> Result<DescribedGroup, GroupError> {
        let details = match self.shen.ask(node, DescribeGroup(group.to_owned())).await {
            Err(error) if is_earlier_release(&error) => {
                earlier_release::describe(&self.shen, node, group).await
            }
            details => details.flatten(),
        };
        details.map_err(group_error)
    }
}

/// All groups, if each coordinator has answered. A coordinator that moves meanwhile may answer on no
/// node, or on two.
fn merge(
    shares: impl Iterator<Item = GroupShare>,
    coordinators: u32,
) -> Result<Vec<GroupSummary>, GroupError> {
    let (mut answered, mut groups) = (BTreeSet::new(), Vec::new());
    for share in shares {
        answered.extend(share.coordinators);
        groups.extend(share.groups);
    }
    if !(0..coordinators).all(|coordinator| answered.contains(&coordinator)) {
        return Err(GroupError::Unavailable(ApiError::unavailable("a coordinator of the groups")));
    }
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    groups.dedup_by(|a, b| a.group == b.group);
    Ok(groups)
}

async fn list_own(groups: Groups) -> Result<ListedGroups, ApiError> {
    let share = groups.list_by_coordinators(&GroupState::ALIVE).await.map_err(api_error)?;
    let groups = share.groups.into_iter().map(Into::into).collect();
    Ok(ListedGroups { groups, coordinators: Some(share.coordinators) })
}

async fn describe_own(groups: Groups, group: String) -> Result<DescribedGroup, ApiError> {
    let description = groups.describe(&group).await.map_err(api_error)?;
    if description.summary.state == GroupState::Dead {
        return Err(api_error(GroupError::NotFound));
    }
    let offsets =
        groups.fetch(FetchOffsets { group, partitions: None }).await.map_err(api_error)?;
    Ok(DescribedGroup::new(description, offsets))
}

async fn offsets_of_own(groups: Groups, group: String) -> Result<Vec<PartitionOffset>, ApiError> {
    groups.fetch_with_counts(group).await.map_err(api_error)
}

async fn warnings_of_own(groups: Groups) -> Result<Vec<String>, ApiError> {
    let losses = groups.losses().await.map_err(api_error)?;
    let named = losses.iter().take(WARNINGS_MAX).map(|(name, count)| {
        format!(
            "group '{}' may have lost unread records, at most {count}; add consumers, keep the \
             records longer, or delete the group if it is not needed",
            name.escape_debug()
        )
    });
    let others = (losses.len() > WARNINGS_MAX).then(|| {
        "more groups may have lost unread records; see `expired_max` in sys.group_offsets"
            .to_owned()
    });
    let evicted = groups.recent_eviction().map(|name| {
        format!(
            "a node has deleted idle groups and their offsets, because a coordinator is nearly full: {}, most \
             recently '{}'; its log names all; delete the groups that are not needed",
            groups.evictions(),
            name.escape_debug()
        )
    });
    Ok(named.chain(others).chain(evicted).collect())
}

async fn reserve_own(groups: Groups, request: ReserveName) -> Result<(), ApiError> {
    groups.set_reserved(&request.name, request.is_reserved).await.map_err(api_error)
}

fn is_earlier_release(error: &ApiError) -> bool {
    error.code == ErrorCode::NotSupported
}

/// The error for [`GroupError::Loading`].
pub fn no_coordinator() -> ApiError {
    let message = "the group's coordinator is starting, or too few of its nodes are up; try again, or see `pyralog status`";
    ApiError::new(ErrorCode::Unavailable, message)
}

/// The error that the other Pyramid gets.
pub(crate) fn api_error(error: GroupError) -> ApiError {
    match error {
        GroupError::Loading => no_coordinator(),
        GroupError::Unavailable(cause) => cause,
        GroupError::NotFound => ApiError::new(ErrorCode::GroupNotFound, error.to_string()),
        GroupError::OtherType(_) => ApiError::new(ErrorCode::GroupExists, error.to_string()),
        GroupError::InvalidGroup => ApiError::new(ErrorCode::GroupNameInvalid, error.to_string()),
        _ => ApiError::new(ErrorCode::RequestInvalid, error.to_string()),
    }
}

fn group_error(error: ApiError) -> GroupError {
    match error.code {
        ErrorCode::GroupNotFound => GroupError::NotFound,
        _ => GroupError::Unavailable(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    /// One group for each of these coordinators.
    fn share(coordinators: Range<u32>) -> GroupShare {
        let group = |number| GroupSummary {
            group: format!("group-{number}"),
            state: GroupState::Empty,
            group_type: crate::GroupType::Classic,
            protocol_type: String::new(),
            members: 0,
        };
        let groups = coordinators.clone().map(group).collect();
        GroupShare { coordinators: coordinators.collect(), groups }
    }

    #[test]
    fn a_list_is_whole_or_unavailable_while_a_coordinator_moves() {
        let merged = |first, second| merge([share(first), share(second)].into_iter(), 16);
        assert_eq!(merged(0..8, 8..16).unwrap().len(), 16);
        assert_eq!(merged(0..9, 8..16).unwrap().len(), 16);
        assert!(matches!(merged(0..7, 8..16), Err(GroupError::Unavailable(_))));
    }
}
