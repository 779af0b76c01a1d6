//! `sys.groups` and `sys.group_members`: consumer groups and their members.

use super::SystemSources;
use super::share_partitions::{ShareTable, share_rows};
use super::table::SystemColumnType::{Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, text_of,
};
use datafusion::common::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_groups::{ClusterGroups, GroupDescription, GroupError, GroupSummary};
use pyralog_model::{ApiError, ErrorCode, ResourceType};

/// Groups that are described at the same time.
pub const ASKED_AT_ONCE: usize = 16;

pub static GROUPS: SystemTableDefinition = SystemTableDefinition {
    name: "groups",
    meaning: "the consumer groups and share groups",
    access: TableAccess::Rows(|caller, row| caller.may_see(ResourceType::Group, text_of(&row[0]))),
    columns: &[
        ("group_name", Text, "the group"),
        ("state", Text, "Empty, PreparingRebalance, CompletingRebalance, Reconciling or Stable"),
        ("kind", Text, "consumer, or another kind; NULL if it only has offsets"),
        ("members", Number, "the number of members"),
        ("generation", Number, "raised by every rebalance"),
        ("assignor", Text, "the strategy that assigns partitions; NULL without members"),
        ("leader", Text, "the member that assigns the partitions"),
        (
            "group_type",
            Text,
            "classic, consumer if the coordinator assigns the partitions, or share",
        ),
    ],
    read: |sources, wanted| {
        let shared = share_rows(&sources, &GROUPS, ShareTable::Groups);
        groups(sources, wanted).chain(shared).boxed()
    },
};

pub static GROUP_MEMBERS: SystemTableDefinition = SystemTableDefinition {
    name: "group_members",
    meaning: "the members of the consumer groups and share groups",
    access: TableAccess::Rows(|caller, row| caller.may_see(ResourceType::Group, text_of(&row[0]))),
    columns: &[
        ("group_name", Text, "the group"),
        ("member", Text, "the member's id"),
        ("instance", Text, "the member's group.instance.id, if it has one"),
        ("client", Text, "the client's own id"),
        ("host", Text, "the client's address"),
    ],
    read: |sources, wanted| {
        let shared = share_rows(&sources, &GROUP_MEMBERS, ShareTable::Members);
        members(sources, wanted).chain(shared).boxed()
    },
};

/// The error of a query that cannot read a group.
pub fn refused(error: GroupError) -> ApiError {
    match error {
        GroupError::Unavailable(error) => error,
        other => ApiError::new(ErrorCode::Unavailable, format!("consumer groups: {other}")),
    }
}

fn groups(sources: SystemSources, wanted: RequestedColumns) -> RowStream {
    let more = ["generation", "assignor", "leader"].iter().any(|column| wanted.has(column));
    if more {
        return described(sources.cluster_groups(), |group| {
            vec![group_row(&group.summary, Some(&group))]
        });
    }
    let list = async move { sources.cluster_groups().list().await.map_err(refused) };
    let rows = |list: Vec<GroupSummary>| {
        stream::iter(list.into_iter().map(|group| Ok(group_row(&group, None))))
    };
    stream::once(list).map_ok(rows).try_flatten().boxed()
}

fn group_row(group: &GroupSummary, more: Option<&GroupDescription>) -> Row {
    vec![
        group.group.as_str().into(),
        group.state.as_str().into(),
        filled(&group.protocol_type),
        number(group.members),
        more.map_or(ScalarValue::Int64(None), |more| number(more.generation)),
        more.map_or(ScalarValue::Utf8(None), |more| filled(&more.protocol)),
        more.and_then(|more| more.leader.clone()).into(),
        group.group_type.as_str().into(),
    ]
}

fn members(sources: SystemSources, _: RequestedColumns) -> RowStream {
    described(sources.cluster_groups(), |group| {
        let members = group.members.iter();
        let row = |member: &pyralog_groups::DescribedMember| {
            vec![
                group.summary.group.as_str().into(),
                member.member.as_str().into(),
                member.instance.clone().into(),
                member.client_id.as_str().into(),
                member.client_host.as_str().into(),
            ]
        };
        members.map(row).collect()
    })
}

/// Describes each group and returns its rows. A group that was deleted meanwhile has no rows.
fn described(groups: ClusterGroups, rows: fn(GroupDescription) -> Vec<Row>) -> RowStream {
    let list = {
        let groups = groups.clone();
        async move { groups.list().await.map_err(refused) }
    };
    let each = move |list: Vec<GroupSummary>| {
        let groups = groups.clone();
        let requests = stream::iter(list).map(move |summary| {
            let groups = groups.clone();
            async move {
                match groups.describe(&summary.group).await {
                    Ok(group) if group.summary.state != pyralog_groups::GroupState::Dead => {
                        Ok(stream::iter(rows(group).into_iter().map(Ok)))
                    }
                    Ok(_) | Err(GroupError::NotFound) => {
                        Ok(stream::iter(Vec::new().into_iter().map(Ok)))
                    }
                    Err(error) => Err(refused(error)),
                }
            }
        });
        requests.buffered(ASKED_AT_ONCE).try_flatten()
    };
    stream::once(list).map_ok(each).try_flatten().boxed()
}

/// A text, or NULL if it is empty.
fn filled(text: &str) -> ScalarValue {
    Some(text).filter(|text| !text.is_empty()).into()
}
