//! `sys.group_offsets`: the committed offsets of consumer groups, and their lag.

use super::SystemSources;
use super::groups::{ASKED_AT_ONCE, refused};
use super::table::SystemColumnType::{Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
    text_of,
};
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_groups::{ClusterGroups, GroupError, GroupSummary, PartitionOffset};
use pyralog_model::{ApiError, ResourceType};
use pyralog_shen::Watermarks;

pub static GROUP_OFFSETS: SystemTableDefinition = SystemTableDefinition {
    name: "group_offsets",
    meaning: "the offsets that consumer groups have committed",
    access: TableAccess::Rows(|caller, row| {
        caller.may_see(ResourceType::Group, text_of(&row[0]))
            && caller.may_see(ResourceType::Log, text_of(&row[1]))
    }),
    columns: &[
        ("group_name", Text, "the group"),
        ("log", Text, "the log"),
        ("partition", Number, "the partition"),
        (
            "committed",
            Number,
            "the next offset that the group reads; NULL if records have expired before its first commit in the partition",
        ),
        (
            "high",
            Number,
            "the offset after the last record; NULL if the partition is not available",
        ),
        ("lag", Number, "records that the group has not read yet, without deleted ones"),
        ("metadata", Text, "metadata that the client committed with the offset"),
        (
            "expired_max",
            Number,
            "an upper bound of the records that the log has removed before the group read them; NULL if unknown",
        ),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let list = {
        let groups = sources.cluster_groups();
        async move { groups.list().await.map_err(refused) }
    };
    let each = move |list: Vec<GroupSummary>| {
        let sources = sources.clone();
        let requests = stream::iter(list).map(move |group| of_group(sources.clone(), group.group));
        let rows = |rows: Vec<Row>| stream::iter(rows.into_iter().map(Ok));
        requests.buffered(ASKED_AT_ONCE).map_ok(rows).try_flatten()
    };
    stream::once(list).map_ok(each).try_flatten().boxed()
}

async fn of_group(sources: SystemSources, group: String) -> Result<Vec<Row>, ApiError> {
    let groups = sources.cluster_groups();
    let mut offsets = match groups.offsets(&group).await {
        // It was deleted meanwhile.
        Err(GroupError::NotFound) => Vec::new(),
        offsets => offsets.map_err(refused)?,
    };
    offsets.sort_by(|a, b| a.partition.cmp(&b.partition));
    let partitions = offsets.iter().map(|o| (&*o.partition.topic, o.partition.partition));
    let watermarks = groups.watermarks(partitions).await;
    let lags = groups.lags(&offsets, &watermarks).await;
    let rows = offsets.iter().zip(watermarks).zip(lags);
    Ok(rows.filter_map(|((offset, ends), lag)| row(&groups, &group, offset, ends, lag)).collect())
}

fn row(
    groups: &ClusterGroups,
    group: &str,
    offset: &PartitionOffset,
    watermarks: Option<Watermarks>,
    lag: Option<u64>,
) -> Option<Row> {
    let at = offset.committed.as_ref();
    let expired = watermarks.and_then(|watermarks| groups.expired(offset, watermarks));
    if at.is_none() && expired.is_none_or(|count| count == 0) {
        return None;
    }
    Some(vec![
        group.into(),
        offset.partition.topic.as_str().into(),
        number(offset.partition.partition),
        optional_number(at.map(|at| at.offset)),
        optional_number(watermarks.map(|watermarks| watermarks.high.0)),
        optional_number(lag),
        at.map(|at| at.metadata.as_str()).filter(|text| !text.is_empty()).into(),
        optional_number(expired),
    ])
}
