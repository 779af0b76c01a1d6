//! `sys.partitions`: the state and the nodes of each partition.

use super::SystemSources;
use super::logs::{GAPS_TIMEOUT, bytes, records};
use super::table::SystemColumnType::{Number, Text, Unsigned};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
    text_of,
};
use futures::{StreamExt, stream};
use pyralog_directory::Directory;
use pyralog_model::{ApiError, PartitionId, ResourceType};
use pyralog_shen::{BackupReport, LogMetadata, PartitionBackup, PartitionCopies, PartitionView};
use std::sync::Arc;
use tokio::time::Instant;

pub static PARTITIONS: SystemTableDefinition = SystemTableDefinition {
    name: "partitions",
    meaning: "the partitions of the logs",
    access: TableAccess::Rows(|caller, row| caller.may_see(ResourceType::Log, text_of(&row[0]))),
    columns: &[
        ("log", Text, "the log"),
        ("partition", Number, "the partition's number, from 0"),
        ("log_start", Number, "the first available offset"),
        ("high", Number, "the high watermark: the offset after the last acknowledged record"),
        (
            "records",
            Number,
            "the number of offsets, also those of compacted records, but not the gap of a forced promotion; NULL if compaction has hidden that gap",
        ),
        ("bytes", Number, "the size in bytes"),
        ("segments", Number, "the number of segment files"),
        ("epoch", Number, "the current leader epoch"),
        ("epoch_label", Unsigned, "the Obelisks' label of the epoch; NULL until it is known"),
        ("producers", Number, "the number of producers that the partition remembers"),
        ("generation", Number, "raised whenever the partition moves to other nodes"),
        ("nodes", Text, "the numbers of the nodes with a copy, the leader first"),
        ("error", Text, "why the partition is not available; else NULL"),
        ("leader", Text, "the name of the node that leads; NULL while there is none"),
        ("local_start", Number, "the first offset on the leader's disk; NULL without a backup"),
        ("uploaded_end", Number, "the bucket has the records before this offset"),
        ("upload_lag_ms", Number, "for how long the oldest record that is not uploaded has waited"),
        ("upload_error", Text, "why the last upload has failed; else NULL"),
        ("stable", Number, "the start of the oldest open transaction; else the high watermark"),
    ],
    read,
};

/// Partitions that are described at the same time.
const PARTITIONS_AT_ONCE: usize = 1_024;

/// These columns need another request to each node.
const BACKUP_COLUMNS: [&str; 4] = ["local_start", "uploaded_end", "upload_lag_ms", "upload_error"];

fn read(sources: SystemSources, columns: RequestedColumns) -> RowStream {
    let rows = async move {
        let backups = match BACKUP_COLUMNS.iter().any(|name| columns.has(name)) {
            true => sources.shen.view().backup_report().await,
            false => BackupReport::default(),
        };
        rows(sources, Arc::new(backups))
    };
    stream::once(rows).flatten().boxed()
}

fn rows(sources: SystemSources, backups: Arc<BackupReport>) -> RowStream {
    let shen = sources.shen;
    let directory = sources.pharaoh.hub().directory();
    let all = shen.view().logs().into_iter().flat_map(|log| {
        let partitions = 0..log.partitions;
        partitions.map(move |partition| (log.clone(), partition))
    });
    let rows = stream::iter(all).chunks(PARTITIONS_AT_ONCE).then(move |partitions| {
        let (shen, directory, backups) =
            (shen.clone(), Arc::clone(&directory), Arc::clone(&backups));
        async move {
            let id = |(log, partition): &(Arc<LogMetadata>, u32)| {
                PartitionId::new(log.number.0, *partition)
            };
            let ids: Vec<_> = partitions.iter().map(id).collect();
            let views = shen.records().partitions(&ids).await;
            let down = shen.view().pyramids_down();
            let (mut rows, deadline) = (Vec::new(), Instant::now() + GAPS_TIMEOUT);
            for (((log, number), view), id) in partitions.into_iter().zip(views).zip(ids) {
                let records = match &view {
                    Ok(view) => records(&shen, &log, id, view, deadline).await,
                    Err(_) => None,
                };
                let mut copies = shen.view().partition_copies(id);
                if let Some(copies) = &mut copies {
                    copies.leader = copies.leader.filter(|leader| !down.contains(leader));
                }
                let backup = backups.partitions.get(&id).cloned().unwrap_or_default();
                rows.push(Ok(row(&directory, &log, number, (view, copies), records, backup)));
            }
            stream::iter(rows)
        }
    });
    rows.flatten().boxed()
}

fn row(
    directory: &Directory,
    log: &LogMetadata,
    partition: u32,
    (view, copies): (Result<PartitionView, ApiError>, Option<PartitionCopies>),
    records: Option<u64>,
    backup: PartitionBackup,
) -> Row {
    let id = PartitionId::new(log.number.0, partition);
    let serving = view.as_ref().ok();
    let placement = directory.placement(id);
    let leader = copies.as_ref().and_then(|copies| copies.leader);
    let nodes = copies.map(|copies| {
        let followers = copies.nodes.into_iter().filter(|node| Some(*node) != leader);
        let nodes = leader.into_iter().chain(followers);
        nodes.map(|node| node.0.to_string()).collect::<Vec<_>>().join(",")
    });
    let leader = leader.and_then(|leader| directory.node(leader));
    vec![
        log.name.as_str().into(),
        number(partition),
        optional_number(serving.and_then(PartitionView::exact_start).map(|start| start.0)),
        optional_number(serving.map(|view| view.watermarks.high.0)),
        optional_number(records),
        optional_number(serving.map(bytes)),
        optional_number(serving.map(|view| view.sizes.segments)),
        optional_number(serving.map(|view| view.watermarks.epoch.0)),
        serving.and_then(|view| view.epoch_label).into(),
        optional_number(serving.map(|view| view.sessions)),
        optional_number(placement.map(|placement| placement.generation)),
        nodes.into(),
        view.as_ref().err().map(ToString::to_string).into(),
        leader.map(|leader| leader.name.to_string()).into(),
        optional_number(backup.local_start.map(|offset| offset.0)),
        optional_number(backup.uploaded_end.map(|offset| offset.0)),
        optional_number(backup.lag_ms),
        backup.error.map(|error| error.message).into(),
        optional_number(serving.map(|view| view.watermarks.stable.0)),
    ]
}
