//! Sends records to the server and processes its acknowledgements.

use super::acknowledged_rows::AcknowledgedRows;
use super::chunk_reader::{BodyChunk, CHUNKS_QUEUED_MAX, ChunkReader, ReadTotals, SkipOptions};
use super::progress::UploadProgress;
use super::record::RecordSource;
use crate::client::{ApiClient, Resource};
use futures::StreamExt;
use futures::channel::mpsc;
use http_body_util::{BodyExt, StreamBody};
use hyper::Method;
use hyper::body::Frame;
use indicatif::HumanCount;
use pyralog_api::{ErrorBody, ProduceProgress, ProduceSummary};
use pyralog_env::{Clock, RealClock};
use pyralog_text::failure::{Failure, FailureStatus};
use serde::Deserialize;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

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
}

pub struct UploadResult {
    pub totals: ReadTotals,
    /// Final response of the server.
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
    let (sender, receiver) = mpsc::channel(CHUNKS_QUEUED_MAX);
    let reader = ChunkReader::new(records, skip, sender, progress.clone());
    let reading = tokio::task::spawn_blocking(move || reader.run());
    let upload = Upload { target, progress, noun, rows: Arc::default() };
    // Report an error of the server first, since it also stops the reader.
    let response = upload.send(receiver).await?;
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

struct Upload<'a> {
    target: UploadTarget<'a>,
    progress: UploadProgress,
    noun: &'static str,
    rows: Arc<Mutex<AcknowledgedRows>>,
}

impl Upload<'_> {
    async fn send(&self, chunks: mpsc::Receiver<BodyChunk>) -> Result<ProduceSummary, Failure> {
        match self.append(chunks).await {
            Err(failure) => Err(self
                .target
                .client
                .with_suggestion(Resource::Log, self.target.log, failure)
                .await),
            done => done,
        }
    }

    async fn append(&self, chunks: mpsc::Receiver<BodyChunk>) -> Result<ProduceSummary, Failure> {
        let rows = Arc::clone(&self.rows);
        let body = StreamBody::new(chunks.map(move |BodyChunk { bytes, start }| {
            rows.lock().unwrap_or_else(PoisonError::into_inner).add_chunk(start);
            Ok::<_, Infallible>(Frame::data(bytes))
        }));
        let UploadTarget { client, log, partition } = &self.target;
        let query =
            partition.map(|partition| format!("?partition={partition}")).unwrap_or_default();
        let path = format!("{}/records{query}", Resource::Log.path(log));
        let mut safe = 0;
        let lines = client.stream(Method::POST, &path, body.boxed_unsync()).await;
        let mut lines = lines.map_err(|failure| self.with_progress(failure, safe))?;
        while let Some(line) =
            lines.next_line().await.map_err(|failure| self.with_progress(failure, safe))?
        {
            match serde_json::from_slice(&line) {
                Ok(ProduceResponseLine::Progress(progress)) => {
                    safe = progress.acknowledged;
                    self.rows().acknowledge(progress.without_gap);
                    self.progress.set_acknowledged(safe);
                }
                Ok(ProduceResponseLine::Done(response)) => return Ok(response),
                Ok(ProduceResponseLine::Failed { error, acknowledged, without_gap }) => {
                    self.rows().acknowledge(without_gap);
                    let message = self.rows().with_input_row(&error.message, self.noun);
                    let were = was_or_were(acknowledged);
                    let records = records_text(acknowledged);
                    let safe = format!("{records} {were} acknowledged before that");
                    let failure = Failure::from_server(&error.code, &message);
                    return Err(failure.help(format!("{safe}; {}", self.resume_hint())));
                }
                Err(error) => {
                    return Err(Failure::failed(format!(
                        "cannot decode the server's response: {error}"
                    )));
                }
            }
        }
        Err(self.with_progress(
            Failure::new(FailureStatus::Retryable, "the server's response was interrupted"),
            safe,
        ))
    }

    /// Adds to a failure which records were acknowledged. If the server returned an error code,
    /// this is certain. After a broken connection it is not.
    fn with_progress(&self, failure: Failure, safe: u64) -> Failure {
        if failure.code.is_some() {
            return failure.map_message(|message| self.rows().with_input_row(message, self.noun));
        }
        if failure.status != FailureStatus::Retryable || failure.has_help() {
            return failure;
        }
        let (records, were) = (records_text(safe), was_or_were(safe));
        let known = format!("at least {records} {were} acknowledged; the rest is unknown");
        let doubt = records_text(self.rows().unacknowledged_records());
        failure.help(format!(
            "{known}; {}, but some of about {doubt} that were not acknowledged may already be in \
             the log and would then be duplicated",
            self.resume_hint()
        ))
    }

    /// Explains how to resume.
    fn resume_hint(&self) -> String {
        match self.rows().acknowledged_rows() {
            0 => "send the same input again".to_owned(),
            rows => format!("send the same input with `--skip-rows {rows}` to resume"),
        }
    }

    fn rows(&self) -> std::sync::MutexGuard<'_, AcknowledgedRows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn was_or_were(count: u64) -> &'static str {
    if count == 1 { "was" } else { "were" }
}

/// `1 record`, `27,004 records`.
pub fn records_text(count: u64) -> String {
    if count == 1 { "1 record".into() } else { format!("{} records", HumanCount(count)) }
}
