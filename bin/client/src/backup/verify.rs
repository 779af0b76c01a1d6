//! Lets a node check the objects of each partition, for `pyralog backup verify` and after a restore.

use super::waiting::repeat;
use crate::client::{ApiClient, Resource, block_on};
use crate::flags::ApiFlags;
use pyralog_api::{
    BackupList, BackupResponse, LogDescription, LogList, PartitionBackupDescription,
    VerifyBackupRequest, VerifyBackupResponse,
};
use pyralog_model::ErrorCode;
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, format_count, format_size, print_note};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const NOTE_INTERVAL: Duration = Duration::from_secs(2);

/// Names of logs with numbers of partitions.
type PartitionSet<'a> = BTreeSet<(&'a str, u32)>;

pub(super) fn run(log: Option<String>, api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let is_whole = log.is_none();
    let logs = match log {
        Some(name) => vec![client.get_one::<LogDescription>(Resource::Log, &name)?.summary],
        None => block_on(client.get::<LogList>("/v1/logs"))?.logs,
    };
    let partitions =
        logs.iter().flat_map(|log| (0..log.partition_count).map(|number| (&*log.name, number)));
    let mut total = block_on(verify(&client, &partitions.collect()))?;
    // A sweep can delete a document between its listing and its read, so damage must show twice.
    if is_whole && block_on(damaged_document(&client))?.is_some() {
        total.findings.extend(block_on(damaged_document(&client))?);
    }
    api.print(&total, || {
        let findings =
            total.findings.iter().map(|finding| format!("{}\n", escape_control(finding)));
        let result = if total.findings.is_empty() { ": all are intact" } else { "" };
        format!("{}{}{result}", findings.collect::<String>(), progress(&total))
    })?;
    match total.findings.len() as u64 {
        0 => Ok(()),
        count => Err(Failure::failed(format!(
            "the backup is damaged in {}",
            format_count(count, "place")
        ))
        .help("docs/tiering.md says what to do about storage-corrupt")),
    }
}

/// The list of clusters reads the last catalog and the last restore point.
async fn damaged_document(client: &ApiClient) -> Result<Option<String>, Failure> {
    let list: BackupList = repeat(async || client.get("/v1/backup/clusters").await).await?;
    let error = list.clusters.into_iter().find(|it| it.here).and_then(|it| it.error);
    Ok(error.filter(|it| it.code == ErrorCode::StorageCorrupt).map(|it| it.message))
}

/// The store has copied the objects of tiered logs. The nodes have read and checked all others.
pub(crate) fn check_restored(
    client: &ApiClient,
    restored: &[PartitionBackupDescription],
) -> Result<(), Failure> {
    let tiered = only_tiered(restored);
    if tiered.is_empty() {
        return Ok(());
    }
    print_note(
        "clients can connect now; checking the copied objects, which --no-verify leaves out",
    );
    // The exit code must not ask a script to repeat the restore.
    let total = block_on(verify(client, &tiered)).map_err(|failure| {
        Failure::failed(format!(
            "the restore is complete, but its check has failed: {}",
            failure.message()
        ))
        .help("run `pyralog backup verify`")
    })?;
    total.findings.iter().for_each(|finding| print_note(&escape_control(finding)));
    if total.findings.is_empty() {
        print_note(&format!("{}: all are intact", progress(&total)));
        return Ok(());
    }
    let places = format_count(total.findings.len() as u64, "place");
    Err(Failure::failed(format!("the restored records are damaged in {places}"))
        .help("the others can be read; docs/tiering.md says what to do about storage-corrupt"))
}

/// Checks the tiered partitions, whose leaders then know their damaged objects.
pub(super) fn has_damaged_objects(
    client: &ApiClient,
    partitions: &[PartitionBackupDescription],
) -> Result<bool, Failure> {
    let total = block_on(verify(client, &only_tiered(partitions)))?;
    total.findings.iter().for_each(|finding| print_note(&escape_control(finding)));
    Ok(!total.findings.is_empty())
}

fn only_tiered(partitions: &[PartitionBackupDescription]) -> PartitionSet<'_> {
    partitions.iter().filter(|it| it.tiered).map(|it| (&*it.log, it.partition)).collect()
}

async fn verify(
    client: &ApiClient,
    partitions: &PartitionSet<'_>,
) -> Result<VerifyBackupResponse, Failure> {
    let (mut total, mut shown_at) = (VerifyBackupResponse::default(), Instant::now());
    for &(log, partition) in partitions {
        let path = format!("{}/backup/verify", Resource::Log.path(log));
        let mut next = Some(0);
        while let Some(from) = next {
            let request = VerifyBackupRequest { partition, from };
            let part: VerifyBackupResponse =
                repeat(async || client.post(&path, &request).await).await?;
            (total.objects, total.bytes, next) =
                (total.objects + part.objects, total.bytes + part.bytes, part.next);
            total
                .findings
                .extend(part.findings.iter().map(|it| format!("{log}/{partition}: {it}")));
            if shown_at.elapsed() >= NOTE_INTERVAL {
                print_note(&format!("{}, up to {log}/{partition}", progress(&total)));
                shown_at = Instant::now();
            }
        }
    }
    let status: BackupResponse = repeat(async || client.get("/v1/backup").await).await?;
    // The objects of an old copy of the bucket are intact. Only the leaders see that records are missing.
    for partition in status.partitions {
        let place = format!("{}/{}: ", partition.log, partition.partition);
        let is_new = partitions.contains(&(&*partition.log, partition.partition))
            && !total.findings.iter().any(|finding| finding.starts_with(&place));
        let error = partition.error.filter(|error| {
            is_new && matches!(error.code, ErrorCode::TierDiverged | ErrorCode::StorageCorrupt)
        });
        total.findings.extend(error.map(|error| format!("{place}{}", error.message)));
    }
    Ok(total)
}

fn progress(total: &VerifyBackupResponse) -> String {
    format!("checked {} with {}", format_count(total.objects, "object"), format_size(total.bytes))
}
