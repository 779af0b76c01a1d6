//! Waits for uploads or restores, which run in the cluster, and shows their progress.

use pyralog_api::{BackupResponse, PartitionBackupDescription};
use pyralog_model::{ApiError, ErrorCode, Remedy};
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, print_note};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest time between two lines of progress.
const NOTE_INTERVAL: Duration = Duration::from_secs(2);

/// Work that has not ended.
pub(crate) struct Remaining {
    /// How far it is.
    pub(crate) text: String,
    /// Why a part of it has failed.
    pub(crate) error: Option<ApiError>,
}

/// The error of a partition, with its name.
pub(crate) fn error_of(partition: &PartitionBackupDescription) -> Option<ApiError> {
    let error = partition.error.as_ref()?;
    Some(ApiError::new(error.code, format!("{}/{}: {error}", partition.log, partition.partition)))
}

/// Repeats `ask` until nothing remains, or until errors have lasted for a while without any progress.
pub(crate) async fn wait_for(
    ask: impl AsyncFn() -> Result<BackupResponse, Failure>,
    mut remaining: impl FnMut(&BackupResponse) -> Option<Remaining>,
) -> Result<BackupResponse, Failure> {
    let (mut progress, mut progress_at) = (String::new(), Instant::now());
    let (mut shown, mut shown_at) = (String::new(), Instant::now());
    loop {
        let asked_at = Instant::now();
        let note;
        let failure = match ask().await {
            Ok(status) => {
                let Some(Remaining { text, error }) = remaining(&status) else { return Ok(status) };
                note = error.as_ref().map_or(text.clone(), |error| format!("{text}; {error}"));
                if text != progress || error.is_none() {
                    (progress, progress_at) = (text, Instant::now());
                }
                error.map(|error| {
                    Failure::from_server(error.code.as_str(), &error.message)
                        .help("the cluster keeps trying; see `pyralog backup status`")
                })
            }
            // No server has ever answered.
            Err(failure) if failure.code.is_none() && progress.is_empty() => return Err(failure),
            Err(failure) => {
                note = format!("trying again: {}", failure.message());
                Some(failure)
            }
        };
        if let Some(failure) = failure.filter(|it| progress_at.elapsed() >= time_limit(it.code)) {
            return Err(failure);
        }
        if note != shown && shown_at.elapsed() >= NOTE_INTERVAL {
            print_note(&escape_control(&note));
            (shown, shown_at) = (note, Instant::now());
        }
        sleep(POLL_INTERVAL.max(asked_at.elapsed())).await;
    }
}

/// Repeats a request for a while if the bucket or the node is unavailable.
pub(crate) async fn repeat<T>(ask: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let mut failed_at = None;
    loop {
        match ask().await {
            Err(failure)
                if matches!(
                    failure.code,
                    None | Some(ErrorCode::TierUnavailable | ErrorCode::Unavailable)
                ) && failed_at.get_or_insert_with(Instant::now).elapsed()
                    < time_limit(failure.code) =>
            {
                sleep(POLL_INTERVAL).await
            }
            answer => return answer,
        }
    }
}

/// How long an error may last. A node checks a failing bucket every 5 s, and may need longer to restart.
fn time_limit(code: Option<ErrorCode>) -> Duration {
    Duration::from_secs(match code {
        Some(code) if matches!(code.remedy(), Remedy::Repair | Remedy::GiveUp) => 6,
        Some(ErrorCode::TierUnavailable) => 15,
        _ => 45,
    })
}
