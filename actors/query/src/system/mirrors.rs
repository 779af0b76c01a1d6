//! `sys.mirrors`: the partitions that are copied from other clusters.

use super::programs::row;
use super::table::SystemColumnType::{Number, Text};
use super::table::{SystemTableDefinition, TableAccess};
use futures::future::{BoxFuture, OptionFuture};
use futures::{StreamExt, stream};
use std::sync::Arc;

/// Returns a JSON object for each row.
pub type MirrorRows = Arc<dyn Fn() -> BoxFuture<'static, Vec<serde_json::Value>> + Send + Sync>;

pub static MIRRORS: SystemTableDefinition = SystemTableDefinition {
    name: "mirrors",
    meaning: "each partition of the logs that are read-only mirrors",
    access: TableAccess::Cluster,
    columns: &[
        ("mirror", Text, "the mirror"),
        ("log", Text, "the log, which has the name of its topic"),
        ("partition", Number, "the partition"),
        ("node", Text, "the node that leads it"),
        ("state", Text, "current, copying, checking, promoting, paused, waiting or stopped"),
        ("end_offset", Number, "the end of its records"),
        ("source_start", Number, "the last known start of the source's partition"),
        ("source_end", Number, "the last known end of the source, with its open transactions"),
        (
            "lag",
            Number,
            "the offsets that remain to be copied; NULL unless the source has just answered",
        ),
        ("lag_ms", Number, "the age of its newest record, or 0 without a lag"),
        ("error_code", Text, "the code of the error"),
        ("error", Text, "why it waits or has stopped"),
    ],
    read: |sources, _| {
        let objects = stream::once(OptionFuture::from(sources.mirrors.map(|rows| rows())));
        let objects = objects.flat_map(|objects| stream::iter(objects.unwrap_or_default()));
        objects.map(|object| Ok(row(MIRRORS.columns, &object))).boxed()
    },
};
