//! `pyralog backup verify`: lets a node check the objects of each partition.

use crate::client::{ApiClient, Resource, block_on};
use crate::flags::ApiFlags;
use pyralog_api::{
    BackupResponse, LogDescription, LogList, LogSummary, VerifyBackupRequest, VerifyBackupResponse,
};
use pyralog_model::ErrorCode;
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, format_count, format_size, print_note};
use std::time::Duration;
use tokio::time::Instant;

const NOTE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn run(log: Option<String>, api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let logs = match log {
        Some(name) => vec![client.get_one::<LogDescription>(Resource::Log, &name)?.summary],
        None => block_on(client.get::<LogList>("/v1/logs"))?.logs,
    };
    let total = block_on(verify(&client, &logs))?;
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

async fn verify(client: &ApiClient, logs: &[LogSummary]) -> Result<VerifyBackupResponse, Failure> {
    let (mut total, mut shown_at) = (VerifyBackupResponse::default(), Instant::now());
    for log in logs {
        let path = format!("{}/backup/verify", Resource::Log.path(&log.name));
        for partition in 0..log.partition_count {
            let mut next = Some(0);
            while let Some(from) = next {
                let part: VerifyBackupResponse =
                    client.post(&path, &VerifyBackupRequest { partition, from }).await?;
                (total.objects, total.bytes, next) =
                    (total.objects + part.objects, total.bytes + part.bytes, part.next);
                total.findings.extend(
                    part.findings.iter().map(|it| format!("{}/{partition}: {it}", log.name)),
                );
                if shown_at.elapsed() >= NOTE_INTERVAL {
                    print_note(&format!("{}, up to {}/{partition}", progress(&total), log.name));
                    shown_at = Instant::now();
                }
            }
        }
    }
    // The objects of an old copy of the bucket are intact. Only the leaders see that records are missing.
    for partition in client.get::<BackupResponse>("/v1/backup").await?.partitions {
        let place = format!("{}/{}: ", partition.log, partition.partition);
        let is_new = logs.iter().any(|log| log.name == partition.log)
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
