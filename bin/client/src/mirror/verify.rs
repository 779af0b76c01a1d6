//! `pyralog mirror verify`: lets a node compare the records, partition by partition.

use super::{MirrorTarget, path_of, summary_of};
use crate::client::{ApiClient, block_on};
use pyralog_api::{VerifyMirrorRequest, VerifyMirrorResponse};
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::{format_count, print_note, table};
use serde::Serialize;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// A comparison of hours must outlast a failover.
const ATTEMPTS_MAX: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Serialize)]
struct VerifiedLog {
    name: String,
    equal: u64,
    compacted: u64,
    removed: u64,
    not_copied: u64,
    /// The first one of each partition.
    differences: Vec<String>,
    /// Why its other partitions were not compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

struct Verification {
    client: ApiClient,
    path: String,
    shown_at: Instant,
    attempts: u32,
}

pub(super) fn run(target: &MirrorTarget, names: &[String]) -> Result<(), Failure> {
    let client = target.api.client()?;
    let logs = block_on(async {
        let mut logs = summary_of(&client, &target.name).await?.logs;
        logs.retain(|log| {
            log.partitions > 0
                && (names.contains(&log.name) || names.is_empty() && log.state != "promoted")
        });
        if let Some(name) = names.iter().find(|name| logs.iter().all(|log| log.name != **name)) {
            return Err(Failure::new(
                FailureStatus::NotFound,
                format!("mirror {} has no log '{name}'", target.name),
            ));
        } else if logs.is_empty() {
            return Err(Failure::failed(format!("mirror {} has no read-only log", target.name))
                .help("name a promoted one with --log"));
        }
        let path = format!("{}/verify", path_of(&target.name));
        let (mut verification, mut verified) = (
            Verification { client, path, shown_at: Instant::now(), attempts: ATTEMPTS_MAX },
            Vec::new(),
        );
        for log in logs {
            let mut result = VerifiedLog { name: log.name, ..VerifiedLog::default() };
            for partition in 0..log.partitions {
                match verification.compare(&mut result, partition).await {
                    Err(failure) if failure.code == Some(ErrorCode::SourceUnavailable) => {
                        result.error = Some(format!(
                            "{}/{partition} is not compared: {}",
                            result.name,
                            failure.message()
                        ));
                        // A source that is away must not cost each log all attempts.
                        verification.attempts = 2;
                        break;
                    }
                    compared => compared?,
                }
            }
            verified.push(result);
        }
        Ok(verified)
    })?;
    let differences: Vec<&str> =
        logs.iter().flat_map(|log| &log.differences).map(String::as_str).collect();
    let errors: Vec<&str> = logs.iter().filter_map(|log| log.error.as_deref()).collect();
    target.api.print(&serde_json::json!({ "logs": logs }), || {
        let row = |log: &VerifiedLog| {
            vec![
                log.name.clone(),
                log.equal.to_string(),
                log.compacted.to_string(),
                log.removed.to_string(),
                log.not_copied.to_string(),
                log.differences.len().to_string(),
            ]
        };
        let header = [
            "log",
            "equal records",
            "compacted on one side",
            "offsets removed here",
            "offsets not copied yet",
            "different partitions",
        ];
        [
            table(&header, &[1, 2, 3, 4, 5], logs.iter().map(row)),
            [&differences[..], &errors].concat().join("\n"),
        ]
        .join("\n\n")
        .trim_end()
        .to_owned()
    })?;
    for log in logs.iter().filter(|log| log.removed > 0) {
        print_note(&format!(
            "warning: the source has records of {} that retention has removed here; to get them, delete the mirror and all its logs, and create it again with --set retention.ms=-1 --set retention.bytes=-1, and with --accept-other-schemas if it has copied _schemas",
            log.name
        ));
    }
    match differences.len() {
        0 if errors.is_empty() => Ok(()),
        0 => Err(Failure::new(
            FailureStatus::Retryable,
            format!("{} could not be compared", format_count(errors.len() as u64, "log")),
        )),
        count => Err(Failure::failed(format!(
            "the records differ in {}",
            format_count(count as u64, "partition")
        ))),
    }
}

impl Verification {
    async fn compare(&mut self, log: &mut VerifiedLog, partition: u32) -> Result<(), Failure> {
        let mut request =
            VerifyMirrorRequest { log: log.name.clone(), partition, from: 0, until: None };
        loop {
            let VerifyMirrorResponse {
                next,
                until,
                equal,
                compacted,
                removed,
                not_copied,
                difference,
            } = self.step(&request).await?;
            (log.equal, log.compacted) = (log.equal + equal, log.compacted + compacted);
            (log.removed, log.not_copied) = (log.removed + removed, log.not_copied + not_copied);
            if self.shown_at.elapsed() >= PROGRESS_INTERVAL {
                self.shown_at = Instant::now();
                print_note(&format!(
                    "{}/{partition}: compared up to offset {next} of {until}",
                    log.name
                ));
            }
            if difference.is_some() || next >= until {
                log.differences
                    .extend(difference.map(|cause| format!("{}/{partition}: {cause}", log.name)));
                return Ok(());
            }
            (request.from, request.until) = (next, Some(until));
        }
    }

    async fn step(&self, request: &VerifyMirrorRequest) -> Result<VerifyMirrorResponse, Failure> {
        for _ in 1..self.attempts {
            match self.client.post(&self.path, request).await {
                // Retention can remove records between the two reads of a step.
                Err(failure)
                    if failure.status == FailureStatus::Retryable
                        || failure.code == Some(ErrorCode::OffsetOutOfRange) =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                result => return result,
            }
        }
        self.client.post(&self.path, request).await
    }
}
