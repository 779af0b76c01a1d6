//! Sends records to the server and processes its acknowledgements.
//!
//! Each request has the chunks that are ready, and an idempotency key of its own. So it can be repeated at any server.

use super::acknowledged_rows::AcknowledgedRows;
use super::chunk_reader::{
    BodyChunk, CHUNKS_QUEUED_MAX, ChunkReader, ReadTotals, RoundRobin, SkipOptions,
};
use super::progress::UploadProgress;
use super::record::RecordSource;
use super::target_log::existing_log;
use crate::client::{ApiClient, Resource, ResponseLines};
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc;
use http_body_util::{BodyExt, Full};
use hyper::Method;
use indicatif::HumanCount;
use pyralog_api::{ErrorBody, LogDescription, ProduceProgress, ProduceSummary};
use pyralog_env::{Clock, Entropy, RealClock, RealEntropy};
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// A request takes no further chunk once it has this many bytes.
const REQUEST_BYTES: usize = 2 << 20;
/// Smaller requests begin at least this far apart. Each one has a key, and a partition refuses more than about 700
/// keys per second.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
/// The pause before a request is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Ends an attempt whose server seems alive, as a frozen one does behind a load balancer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_mins(10);
/// The bounds of the parameter `batch_bytes`.
const BATCH_BYTES_MIN: u32 = 1_000;
const BATCH_BYTES_MAX: u32 = 256 * 1024;

#[derive(Deserialize)]
#[serde(untagged)]
enum ProduceResponseLine {
    Failed {
        error: ErrorBody,
        #[serde(default)]
        acknowledged: u64,
        #[serde(default)]
        without_gap: u64,
    },
    Done(ProduceSummary),
    Progress(ProduceProgress),
}

/// Destination of the records.
pub struct UploadTarget<'a> {
    pub client: &'a ApiClient,
    pub log: &'a str,
    /// Partition for all records. `None` selects it by key, or round-robin without a key.
    pub partition: Option<u32>,
    /// A failed request is repeated until this time has passed since its first attempt.
    pub retry_for: Duration,
}

pub struct UploadResult {
    pub totals: ReadTotals,
    /// The sum of the server's final responses.
    pub response: ProduceSummary,
    /// Time until the last acknowledgement.
    pub elapsed: Duration,
    /// What a record is called in messages: `line`, `row` or `document`.
    pub noun: &'static str,
}

/// Appends all records. After an error the reader thread may still block on its input; it is not
/// awaited.
pub async fn upload(
    target: UploadTarget<'_>,
    records: Box<dyn RecordSource>,
    skip: SkipOptions,
    progress: UploadProgress,
) -> Result<UploadResult, Failure> {
    let clock = RealClock::new();
    let started = clock.monotonic();
    let noun = records.record_noun();
    let log = match existing_log(target.client, target.log).await {
        // The append names the right that the user lacks, if any.
        Err(failure) if failure.code == Some(ErrorCode::Forbidden) => None,
        found => Some(found?),
    };
    let is_spread = |log: &&LogDescription| target.partition.is_none() && log.partitions.len() > 1;
    let round_robin = log.as_ref().filter(is_spread).map(round_robin);
    let (sender, mut receiver) = mpsc::channel(CHUNKS_QUEUED_MAX);
    let reader = ChunkReader::new(records, skip, sender, progress.clone(), round_robin);
    let reading = tokio::task::spawn_blocking(move || reader.run());
    let mut upload = Upload {
        client: target.client.clone(),
        path: append_path(&target, log.as_ref()),
        retry_for: target.retry_for,
        progress,
        noun,
        rows: AcknowledgedRows::default(),
        acknowledged: 0,
        total: ProduceSummary::default(),
    };
    let mut earliest = Instant::now();
    while let Some(chunks) = next_request(&mut receiver, earliest).await {
        earliest = Instant::now() + REQUEST_INTERVAL;
        // Report an error of the server first, since it also stops the reader.
        upload.append(chunks).await?;
    }
    let response = upload.total;
    let (totals, outcome) = reading.await.map_err(Failure::failed)?;
    outcome.map_err(|failure| {
        let appended = records_text(response.records);
        let were = was_or_were(response.records);
        let mut help = match totals.rows {
            0 => "nothing was appended".to_owned(),
            rows => {
                format!("{appended} before it {were} appended; `--skip-rows {rows}` resumes there")
            }
        };
        for message in totals.warnings.messages(noun) {
            help.push_str(&format!("\n{message}"));
        }
        failure.help(help)
    })?;
    Ok(UploadResult { totals, response, elapsed: clock.monotonic().since(started), noun })
}

/// Waits for a chunk, and adds those that are ready by `earliest` or now. `None` at the end of the input.
async fn next_request(
    receiver: &mut mpsc::Receiver<BodyChunk>,
    earliest: Instant,
) -> Option<Vec<BodyChunk>> {
    let first = receiver.next().await?;
    let (mut bytes, mut chunks) = (first.bytes.len(), vec![first]);
    while bytes < REQUEST_BYTES
        && let Ok(Some(chunk)) = timeout_at(earliest, receiver.next()).await
    {
        bytes += chunk.bytes.len();
        chunks.push(chunk);
    }
    Some(chunks)
}

/// Continues where earlier records in turn would have ended, but begins with a partition that has a leader.
fn round_robin(log: &LogDescription) -> RoundRobin {
    let count = log.partitions.len();
    let records: u64 = log.partitions.iter().filter_map(|partition| partition.high).sum();
    let first = (records % count as u64) as usize;
    let mut in_turn = log.partitions.iter().cycle().skip(first).take(count);
    let served = in_turn.find(|partition| partition.high.is_some());
    RoundRobin { next: served.map_or(0, |served| served.partition), partitions: count as u32 }
}

/// The parameters fix the batches, so that a request needs only the partitions that get its records.
fn append_path(target: &UploadTarget<'_>, log: Option<&LogDescription>) -> String {
    let fixed = log.map(|log| {
        let limit = log.settings.iter().find(|row| row.key == "max.message.bytes");
        let limit = limit.and_then(|row| row.value.parse().ok()).unwrap_or(BATCH_BYTES_MAX);
        let batch_bytes = limit.clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX);
        format!("partitions={}&batch_bytes={batch_bytes}", log.partitions.len())
    });
    let partition = target.partition.map(|partition| format!("partition={partition}"));
    let query = Vec::from_iter(fixed.into_iter().chain(partition)).join("&");
    format!("{}/records?{query}", Resource::Log.path(target.log))
}

struct Upload {
    client: ApiClient,
    path: String,
    retry_for: Duration,
    progress: UploadProgress,
    noun: &'static str,
    rows: AcknowledgedRows,
    /// The number of records that are known to be durable.
    acknowledged: u64,
    /// The sum of the requests that have succeeded.
    total: ProduceSummary,
}

impl Upload {
    /// Sends the chunks in one request, and repeats it after failures that may pass.
    async fn append(&mut self, chunks: Vec<BodyChunk>) -> Result<(), Failure> {
        chunks.iter().for_each(|chunk| self.rows.add_chunk(chunk.start));
        let body =
            Bytes::from(Vec::from_iter(chunks.into_iter().map(|chunk| chunk.bytes)).concat());
        let key = format!("{:032x}", RealEntropy.next_u128());
        self.client = self.client.clone().with_idempotency_key(Some(key));
        let clock = RealClock::new();
        let (started, mut is_repeat) = (clock.monotonic(), false);
        loop {
            let failure = match self.attempt(body.clone()).await {
                Ok(summary) => {
                    self.add(summary);
                    return Ok(());
                }
                Err(failure) => failure,
            };
            let may_pass = failure.status == FailureStatus::Retryable;
            if !may_pass || clock.monotonic().since(started) >= self.retry_for {
                return Err(self.with_progress(failure, may_pass || is_repeat));
            }
            if !is_repeat {
                output::print_note(&format!("{}; trying again", failure.message()));
            }
            is_repeat = true;
            self.client.prefer_next_server();
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(&mut self, body: Bytes) -> Result<ProduceSummary, Failure> {
        let body = Full::new(body).boxed_unsync();
        let attempt = async {
            let lines = self.client.stream(Method::POST, &self.path, body).await?;
            self.read_response(lines).await
        };
        timeout(ATTEMPT_TIMEOUT, attempt).await.unwrap_or_else(|_| {
            let message = "the server has not finished an append within ten minutes";
            Err(Failure::new(FailureStatus::Retryable, message))
        })
    }

    async fn read_response(&mut self, mut lines: ResponseLines) -> Result<ProduceSummary, Failure> {
        while let Some(line) = lines.next_line().await? {
            match serde_json::from_slice(&line) {
                Ok(ProduceResponseLine::Progress(progress)) => {
                    self.acknowledge(progress.acknowledged, progress.without_gap);
                }
                Ok(ProduceResponseLine::Done(response)) => return Ok(response),
                Ok(ProduceResponseLine::Failed { error, acknowledged, without_gap }) => {
                    self.acknowledge(acknowledged, without_gap);
                    return Err(Failure::from_server(&error.code, &error.message));
                }
                Err(error) => {
                    return Err(Failure::failed(format!(
                        "cannot decode the server's response: {error}"
                    )));
                }
            }
        }
        Err(Failure::new(FailureStatus::Retryable, "the server's response was interrupted"))
    }

    /// Both numbers count the records of the current request.
    fn acknowledge(&mut self, records: u64, without_gap: u64) {
        self.acknowledged = self.acknowledged.max(self.total.records + records);
        self.rows.acknowledge(self.total.records + without_gap);
        self.progress.set_acknowledged(self.acknowledged);
    }

    fn add(&mut self, summary: ProduceSummary) {
        self.acknowledge(summary.records, summary.records);
        self.total.records += summary.records;
        let all = &mut self.total.partitions;
        for new in summary.partitions {
            match all.binary_search_by_key(&new.partition, |known| known.partition) {
                Ok(at) => {
                    all[at].last_offset = new.last_offset;
                    all[at].records += new.records;
                }
                Err(at) => all.insert(at, new),
            }
        }
    }

    /// Adds to a failure which records were acknowledged, and how to resume.
    fn with_progress(&self, failure: Failure, is_in_doubt: bool) -> Failure {
        let failure = failure.map_message(|message| {
            self.rows.with_input_row(message, self.total.records, self.noun)
        });
        let (records, were) = (records_text(self.acknowledged), was_or_were(self.acknowledged));
        let resume = match self.rows.acknowledged_rows() {
            0 => "send the same input again".to_owned(),
            rows => format!("send the same input with `--skip-rows {rows}` to resume"),
        };
        if is_in_doubt {
            failure.help(format!(
                "at least {records} {were} acknowledged; the rest is unknown; {resume}, but some \
                 of the next records may already be in the log and would then be duplicated"
            ))
        } else if self.acknowledged > 0 {
            failure.help(format!("{records} {were} acknowledged before that; {resume}"))
        } else {
            failure
        }
    }
}

fn was_or_were(count: u64) -> &'static str {
    if count == 1 { "was" } else { "were" }
}

/// `1 record`, `27,004 records`.
pub fn records_text(count: u64) -> String {
    if count == 1 { "1 record".into() } else { format!("{} records", HumanCount(count)) }
}
