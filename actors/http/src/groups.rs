//! `/v1/groups`: list, describe and delete groups of all types, and reset their offsets.

mod assignment;
mod forwarding;
mod log_rights;
mod reset;
pub mod shares;
mod take_response;

pub use forwarding::{forward, forward_to_coordinator, peer_handler, relayed};
pub use log_rights::{check_log_of_reset, hide_logs};
pub use reset::reset_offsets;

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::permission::{Listing, VisibleList};
use crate::request::PathName;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::{Extension, Json};
use pyralog_access::Caller;
use pyralog_api::{
    GroupDetails, GroupList, GroupListEntry, GroupMember, GroupOffset, ShareGroupDetails,
};
use pyralog_groups::{
    ClusterGroups, DescribedMember, GroupDescription, GroupError, GroupState, GroupSummary, Groups,
    PartitionOffset, TopicPartition,
};
use pyralog_model::{ErrorCode, ResourceType};
use pyralog_shares::ShareSession;
use pyralog_shen::{Shen, Watermarks};
use std::collections::{BTreeMap, BTreeSet};

pub struct GroupContext {
    groups: Groups,
    /// The route has checked the rights, perhaps on another node.
    shares: Option<ShareSession>,
    shen: Shen,
    /// True if another node has forwarded the request.
    is_for_peer: bool,
}

/// Extracts the context of a handler of groups. Fails on a node without groups.
pub struct WithGroups(pub GroupContext);

impl FromRequestParts<HttpContext> for WithGroups {
    type Rejection = HttpError;

    async fn from_request_parts(
        _: &mut Parts,
        context: &HttpContext,
    ) -> Result<WithGroups, HttpError> {
        match (context.groups.clone(), context.shen.clone()) {
            (Some(groups), Some(shen)) => {
                let is_for_peer = context.is_for_peer;
                let shares = context.shares.as_ref().map(|it| it.for_caller(&Caller::node()));
                Ok(WithGroups(GroupContext { groups, shares, shen, is_for_peer }))
            }
            _ => {
                let message =
                    "this node is an Obelisk and has no groups; send the request to a Pyramid";
                Err(HttpError::new(ErrorCode::NotSupported, message))
            }
        }
    }
}

impl Listing for GroupList {
    fn keep_visible(&mut self, caller: &Caller) {
        self.groups.retain(|group| caller.may_see(ResourceType::Group, &group.name));
    }
}

/// `GET /v1/groups`.
pub async fn list(
    WithGroups(context): WithGroups,
    Extension(caller): Extension<Caller>,
) -> Result<VisibleList<GroupList>, HttpError> {
    let groups = match context.is_for_peer {
        true => context.groups.list_local(&GroupState::ALIVE).await,
        false => ClusterGroups::new(&context.groups, &context.shen).list().await,
    };
    let mut groups =
        Vec::from_iter(groups.map_err(|error| http_error("", error))?.into_iter().map(list_entry));
    if let Some(shares) = context.shares.filter(|_| !context.is_for_peer) {
        groups.extend(shares.list(false).await?);
        groups.sort_by(|one, other| one.name.cmp(&other.name));
    }
    Ok(VisibleList::new(&caller, GroupList { groups }))
}

/// `GET /v1/groups/{name}`.
pub async fn describe(
    WithGroups(context): WithGroups,
    PathName(name): PathName,
) -> Result<Json<GroupDetails>, HttpError> {
    let group = match find_group(&context, &name, true).await? {
        FoundGroup::Consumer(group) => group,
        FoundGroup::Share(group) => return Ok(Json(shares::details(group))),
        FoundGroup::Missing => return Err(http_error(&name, GroupError::NotFound)),
    };
    let offsets = context.groups.fetch_with_counts(name.clone()).await;
    let offsets = offsets.map_err(|error| http_error(&name, error))?;
    Ok(Json(group_details(&context, group, offsets).await))
}

/// `DELETE /v1/groups/{name}`.
pub async fn delete(
    WithGroups(context): WithGroups,
    PathName(name): PathName,
) -> Result<Json<GroupListEntry>, HttpError> {
    let group = find_group(&context, &name, false).await?;
    match (context.groups.delete(&name).await, &context.shares) {
        (Err(GroupError::OtherType(_) | GroupError::NotFound), Some(shares))
            if matches!(group, FoundGroup::Share(_)) =>
        {
            shares.delete(&name, false).await?
        }
        // An interrupted deletion has left only the name.
        (Err(GroupError::OtherType(_)), Some(shares)) => shares.delete(&name, false).await?,
        (deleted, _) => deleted.map_err(|error| http_error(&name, error))?,
    }
    Ok(Json(match group {
        FoundGroup::Consumer(group) => list_entry(group.summary),
        _ => GroupListEntry::of_share_group(name, 0),
    }))
}

enum FoundGroup {
    Consumer(GroupDescription),
    Share(ShareGroupDetails),
    Missing,
}

/// The partitions of a share group need requests to their leaders.
async fn find_group(
    context: &GroupContext,
    name: &str,
    with_partitions: bool,
) -> Result<FoundGroup, HttpError> {
    let group = context.groups.describe(name).await.map_err(|error| http_error(name, error))?;
    match (group.summary.state, &context.shares) {
        (GroupState::Dead, None) => Ok(FoundGroup::Missing),
        (GroupState::Dead, Some(shares)) => {
            let described = match with_partitions {
                true => shares.describe(name, true).await,
                false => shares.describe_members(name).await,
            };
            match described {
                Err(error) if error.code == ErrorCode::GroupNotFound => Ok(FoundGroup::Missing),
                described => Ok(FoundGroup::Share(described?)),
            }
        }
        _ => Ok(FoundGroup::Consumer(group)),
    }
}

fn list_entry(group: GroupSummary) -> GroupListEntry {
    GroupListEntry {
        name: group.group,
        state: group.state.as_str().to_owned(),
        group_type: group.group_type.as_str().to_owned(),
        protocol_type: group.protocol_type,
        member_count: group.members,
    }
}

async fn group_details(
    context: &GroupContext,
    group: GroupDescription,
    offsets: Vec<PartitionOffset>,
) -> GroupDetails {
    let members: Vec<GroupMember> = group.members.into_iter().map(group_member).collect();
    // The partitions that have an offset or a count of losses, or that a member reads.
    let mut partitions =
        BTreeMap::from_iter(offsets.into_iter().map(|it| (it.partition.clone(), (it, None))));
    // A subscription covers a whole log, so its other partitions are part of the lag.
    let topics = partitions.keys().filter(|_| group.summary.protocol_type == "consumer");
    for topic in BTreeSet::from_iter(topics.map(|it| it.topic.clone())) {
        for partition in 0..context.shen.view().log(&topic).map_or(0, |log| log.partitions) {
            let key = TopicPartition { topic: topic.clone(), partition };
            partitions.entry(key.clone()).or_insert((PartitionOffset::uncommitted(key), None));
        }
    }
    for member in &members {
        for assigned in &member.assigned {
            for &partition in &assigned.partitions {
                let key = TopicPartition { topic: assigned.log.clone(), partition };
                let uncommitted = (PartitionOffset::uncommitted(key.clone()), None);
                partitions.entry(key).or_insert(uncommitted).1 = Some(member.member.clone());
            }
        }
    }
    let groups = ClusterGroups::new(&context.groups, &context.shen);
    let watermarks =
        groups.watermarks(partitions.keys().map(|it| (it.topic.as_str(), it.partition))).await;
    let (offsets, readers): (Vec<_>, Vec<_>) = partitions.into_values().unzip();
    let lags = groups.lags(&offsets, &watermarks).await;
    let offset = |(((offset, member), watermarks), lag)| {
        group_offset(&groups, offset, member, watermarks, lag)
    };
    let rows = offsets.into_iter().zip(readers).zip(watermarks).zip(lags).map(offset);
    let matters =
        |it: &GroupOffset| it.committed.is_some() || it.member.is_some() || it.end != Some(0);
    GroupDetails {
        summary: list_entry(group.summary),
        generation: group.generation,
        assignor: group.protocol,
        leader: group.leader,
        members,
        offsets: rows.filter(matters).collect(),
        share: None,
    }
}

fn group_member(member: DescribedMember) -> GroupMember {
    GroupMember {
        assigned: assignment::decode(&member.assignment).unwrap_or_default(),
        member: member.member,
        instance: member.instance,
        client_id: member.client_id,
        client_host: member.client_host,
    }
}

fn group_offset(
    groups: &ClusterGroups,
    offset: PartitionOffset,
    member: Option<String>,
    watermarks: Option<Watermarks>,
    lag: Option<u64>,
) -> GroupOffset {
    let expired_max = watermarks.and_then(|watermarks| groups.expired(&offset, watermarks));
    let TopicPartition { topic: log, partition } = offset.partition;
    let (committed, metadata) = match offset.committed {
        Some(committed) => (Some(committed.offset), committed.metadata),
        None => (None, String::new()),
    };
    let end = watermarks.map(|watermarks| watermarks.high.0);
    GroupOffset { log, partition, committed, metadata, end, lag, expired_max, member }
}

fn http_error(group: &str, error: GroupError) -> HttpError {
    match error {
        GroupError::Loading => pyralog_groups::no_coordinator().into(),
        GroupError::Unavailable(cause) => cause.into(),
        GroupError::OtherType(_) => HttpError::new(ErrorCode::GroupExists, error.to_string()),
        GroupError::InvalidGroup => HttpError::new(ErrorCode::GroupNameInvalid, error.to_string()),
        GroupError::NotFound => {
            HttpError::new(ErrorCode::GroupNotFound, format!("there is no group '{group}'"))
        }
        // `UnknownMember` is the error of a commit without a member id while the group has members.
        GroupError::NotEmpty | GroupError::UnknownMember | GroupError::Subscribed => {
            let message = format!(
                "group '{group}' has members; stop its consumers, or wait until their sessions end"
            );
            HttpError::new(ErrorCode::GroupNotEmpty, message)
        }
        error => HttpError::invalid(format!("group '{group}': {error}")),
    }
}
