//! `sys.logs` and `sys.log_settings`: logs and their settings.

use super::SystemSources;
use super::table::SystemColumnType::{Boolean, Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
    text_of,
};
use futures::{StreamExt, stream};
use pyralog_model::{Operation, PartitionId, ResourceType};
use pyralog_shen::{LogMetadata, PartitionView, Shen};
use std::time::Duration;
use tokio::time::Instant;

pub static LOGS: SystemTableDefinition = SystemTableDefinition {
    name: "logs",
    meaning: "the logs",
    access: TableAccess::Rows(|caller, row| caller.may_see(ResourceType::Log, text_of(&row[0]))),
    columns: &[
        ("name", Text, "the name of the log and of its table"),
        ("number", Number, "the log's number, never reused"),
        ("partitions", Number, "the number of partitions"),
        ("copies", Number, "the number of copies of each partition"),
        ("internal", Boolean, "true for logs of the system"),
        (
            "records",
            Number,
            "the number of offsets, also those of compacted records, but not the gap of a forced promotion; NULL while a partition is not available, or if compaction has hidden that gap",
        ),
        ("bytes", Number, "the size in bytes; NULL while a partition is not available"),
        ("schema", Text, "the columns of the log's schema"),
        ("schema_version", Number, "1 for the first schema, raised by every change"),
        ("topic_id", Text, "Kafka's topic id"),
    ],
    read: logs,
};

pub static LOG_SETTINGS: SystemTableDefinition = SystemTableDefinition {
    name: "log_settings",
    meaning: "the settings of the logs, by Kafka's names",
    access: TableAccess::Rows(|caller, row| {
        caller.may(Operation::DescribeConfigs, ResourceType::Log, text_of(&row[0]))
    }),
    columns: &[
        ("log", Text, "the log"),
        ("key", Text, "the setting"),
        ("value", Text, "the value"),
        ("settable", Boolean, "true if the setting can be changed in this version"),
    ],
    read: settings,
};

/// Logs whose partitions are described at the same time.
const LOGS_AT_ONCE: usize = 16;
/// The time for finding the gaps that forced promotions have left in some partitions.
pub const GAPS_TIMEOUT: Duration = Duration::from_secs(5);

fn logs(sources: SystemSources, wanted: RequestedColumns) -> RowStream {
    let shen = sources.shen;
    let needs_sums = wanted.has("records") || wanted.has("bytes");
    let rows = stream::iter(shen.view().logs()).map(move |log| {
        let shen = shen.clone();
        async move {
            let sums = if needs_sums { sizes(&shen, &log).await } else { None };
            Ok(row(&log, sums))
        }
    });
    rows.buffered(LOGS_AT_ONCE).boxed()
}

fn row(log: &LogMetadata, sums: Option<(Option<u64>, u64)>) -> Row {
    let (records, bytes) = sums.unzip();
    let topic_id: String = log.topic_id.iter().map(|byte| format!("{byte:02x}")).collect();
    vec![
        log.name.as_str().into(),
        number(log.number.0),
        number(log.partitions),
        number(log.replication_factor),
        log.internal.into(),
        optional_number(records.flatten()),
        optional_number(bytes),
        log.schema.as_ref().map(ToString::to_string).into(),
        optional_number(log.schema.as_ref().map(|schema| schema.version)),
        topic_id.into(),
    ]
}

/// The records and bytes of a log. `None` if a partition is not available. The records also need each start.
async fn sizes(shen: &Shen, log: &LogMetadata) -> Option<(Option<u64>, u64)> {
    let (ids, deadline) = (Vec::from_iter(log.partition_ids()), Instant::now() + GAPS_TIMEOUT);
    let (mut all_records, mut all_bytes) = (Some(0_u64), 0_u64);
    for (id, view) in ids.iter().zip(shen.records().partitions(&ids).await) {
        let view = view.ok()?;
        let records = records(shen, log, *id, &view, deadline).await;
        all_records = all_records.zip(records).map(|(sum, more)| sum.saturating_add(more));
        all_bytes = all_bytes.saturating_add(bytes(&view));
    }
    Some((all_records, all_bytes))
}

/// The offsets of a partition, without the gaps of forced promotions. `None` if these are unknown at the deadline.
pub async fn records(
    shen: &Shen,
    log: &LogMetadata,
    id: PartitionId,
    view: &PartitionView,
    deadline: Instant,
) -> Option<u64> {
    let offsets = view.exact_start()?.0..view.watermarks.high.0;
    match log.is_from_mirror {
        true => shen.records().count_without_gaps(id, offsets, deadline).await,
        false => Some(offsets.end.saturating_sub(offsets.start)),
    }
}

pub fn bytes(view: &PartitionView) -> u64 {
    view.sizes.segment_bytes.saturating_add(view.sizes.tail_bytes as u64)
}

fn settings(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let rows = sources.shen.view().logs().into_iter().flat_map(|log| {
        let name = log.name.to_string();
        let row = move |row: pyralog_model::SettingRow| {
            Ok(vec![name.as_str().into(), row.key.into(), row.value.into(), row.settable.into()])
        };
        log.setting_rows().into_iter().map(row)
    });
    stream::iter(rows).boxed()
}
