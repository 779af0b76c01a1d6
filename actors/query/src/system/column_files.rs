//! `sys.column_files`: how far the column files of each partition reach.

use super::SystemSources;
use super::table::SystemColumnType::{Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
    text_of,
};
use crate::column_files::{ColumnFile, ColumnFiles};
use datafusion::common::ScalarValue;
use futures::{StreamExt, stream};
use pyralog_model::{PartitionId, ResourceType};
use pyralog_shen::LogMetadata;
use std::sync::Arc;

const PARTITIONS_AT_ONCE: usize = 16;

pub static COLUMN_FILES: SystemTableDefinition = SystemTableDefinition {
    name: "column_files",
    meaning: "the column files of each partition that can have some",
    access: TableAccess::Rows(|caller, row| caller.may_see(ResourceType::Log, text_of(&row[0]))),
    columns: &[
        ("log", Text, "the log"),
        ("partition", Number, "the partition"),
        ("files", Number, "the number of files; NULL if the leader does not answer"),
        ("records", Number, "the records in them"),
        ("bytes", Number, "their size"),
        ("end_offset", Number, "the offset after the last file; NULL without files"),
        ("iceberg", Text, "the URL of the log's Iceberg table, if it has one"),
        ("error", Text, "why files are not built, uploaded or published; else NULL"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let mut partitions = Vec::new();
    for log in sources.shen.view().logs() {
        if let Some(files) = &sources.column_files
            && let Some(fingerprint) = files.fingerprint(&log)
        {
            partitions.extend(
                log.partition_ids()
                    .map(|id| (Arc::clone(files), Arc::clone(&log), id, fingerprint)),
            );
        }
    }
    let rows = stream::iter(partitions)
        .map(|(files, log, id, fingerprint)| row(files, log, id, fingerprint));
    rows.buffered(PARTITIONS_AT_ONCE).map(Ok).boxed()
}

async fn row(
    node: Arc<ColumnFiles>,
    log: Arc<LogMetadata>,
    id: PartitionId,
    fingerprint: u64,
) -> Row {
    let (files, error) = match node.list(id, fingerprint).await {
        Ok(list) => (Some(list.files), list.error),
        Err(error) => (None, Some(error.to_string())),
    };
    let sum = |of: fn(&ColumnFile) -> u64| {
        optional_number(files.as_ref().map(|files| files.iter().map(of).sum::<u64>()))
    };
    let table = node.table_folder(log.number).ok().filter(|_| log.settings.is_iceberg_table());
    vec![
        log.name.as_str().into(),
        number(id.partition.0),
        sum(|_| 1),
        sum(|file| file.name.rows),
        sum(|file| file.bytes),
        optional_number(files.iter().flatten().map(|file| file.name.to).max()),
        ScalarValue::Utf8(table.map(|table| table.url())),
        ScalarValue::Utf8(error),
    ]
}
