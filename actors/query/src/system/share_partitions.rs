//! `sys.share_partitions`: the queues of share groups.

use super::SystemSources;
use super::programs::row;
use super::table::SystemColumnType::{Number, Text};
use super::table::{Row, RowStream, SystemTableDefinition, TableAccess, text_of};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_model::{ApiError, ResourceType};
use std::sync::Arc;

/// The system tables that have rows of share groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareTable {
    /// `sys.groups`.
    Groups,
    /// `sys.group_members`.
    Members,
    /// `sys.share_partitions`. The ages need a read of each partition.
    Partitions {
        /// True if the query uses the ages.
        with_ages: bool,
    },
}

/// Returns a JSON object for each row of a table.
pub type ShareRows = Arc<
    dyn Fn(ShareTable) -> BoxFuture<'static, Result<Vec<serde_json::Value>, ApiError>>
        + Send
        + Sync,
>;

pub static SHARE_PARTITIONS: SystemTableDefinition = SystemTableDefinition {
    name: "share_partitions",
    meaning: "the queue of each share group in each of its partitions",
    access: TableAccess::Rows(|caller, row| {
        caller.may_see(ResourceType::Group, text_of(&row[0]))
            && caller.may_see(ResourceType::Log, text_of(&row[1]))
    }),
    columns: &[
        ("group_name", Text, "the group"),
        ("log", Text, "the log"),
        ("partition", Number, "the partition"),
        ("start", Number, "the first offset that is not finished"),
        (
            "waiting",
            Number,
            "offsets that wait for a worker; NULL if the partition is not available",
        ),
        ("locked", Number, "records that workers have; NULL like waiting"),
        ("delayed", Number, "records that wait for their time"),
        ("dying", Number, "records whose dead letters are not written yet"),
        ("dead", Number, "dead records that a retry would offer again"),
        ("dead_letters", Number, "all dead letters so far"),
        ("dropped", Number, "dead records without dead letters that the log has removed"),
        ("expired", Number, "unfinished offsets that the log has removed; NULL like waiting"),
        ("oldest_age_ms", Number, "the age of the first waiting or locked record"),
        ("problem", Text, "why the queue does not work fully"),
    ],
    read: |sources, wanted| {
        share_rows(
            &sources,
            &SHARE_PARTITIONS,
            ShareTable::Partitions { with_ages: wanted.has("oldest_age_ms") },
        )
    },
};

/// The rows of share groups in a table.
pub(super) fn share_rows(
    sources: &SystemSources,
    definition: &'static SystemTableDefinition,
    table: ShareTable,
) -> RowStream {
    let rows = |objects: Vec<serde_json::Value>| {
        stream::iter(objects).map(|it| Ok::<Row, ApiError>(row(definition.columns, &it)))
    };
    stream::iter(sources.shares.clone())
        .then(move |objects| objects(table))
        .map_ok(rows)
        .try_flatten()
        .boxed()
}
