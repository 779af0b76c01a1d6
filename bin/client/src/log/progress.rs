//! Shows how far the nodes have come with the new partitions of a log.

use crate::client::ApiClient;
use pyralog_api::ClusterResponse;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::print_note;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The shortest pause between two questions. An answer about 10,000 partitions takes a node 0.3 s.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The server gives up sooner, so this applies only if it does not answer.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Fewer partitions are served within moments, and need no progress lines.
const SHOWN_PARTITIONS_MIN: usize = 100;

/// Waits for a request that creates partitions of `log`, for as long as the nodes make progress. The
/// request must have no time limit of its own.
pub async fn with_progress<T>(
    client: &ApiClient,
    log: &str,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        response = request => response,
        stalled = show_progress(client, log) => Err(stalled),
    }
}

/// Returns when there has been no progress for too long.
async fn show_progress(client: &ApiClient, log: &str) -> Failure {
    let (mut steps_before, mut progress_at) = (0, Instant::now());
    let mut pause = POLL_INTERVAL;
    while progress_at.elapsed() < STALL_TIMEOUT {
        sleep(pause).await;
        let asked_at = Instant::now();
        let cluster = client.get::<ClusterResponse>("/v1/cluster").await;
        // A busy node needs its time for the partitions.
        pause = (asked_at.elapsed() * 4).clamp(POLL_INTERVAL, POLL_INTERVAL * 5);
        let mut partitions = cluster.ok().and_then(|all| all.partitions).unwrap_or_default();
        partitions.retain(|partition| partition.log == log);
        let served = partitions.iter().filter(|partition| partition.leader.is_some()).count();
        let replicas = partitions.iter().flat_map(|partition| &partition.replicas);
        let steps = served + replicas.filter(|replica| replica.end.is_some()).count();
        if steps > steps_before {
            (steps_before, progress_at) = (steps, Instant::now());
            if partitions.len() >= SHOWN_PARTITIONS_MIN {
                print_note(&format!("{served} of {} partitions are served", partitions.len()));
            }
        }
    }
    let message = "the server does not answer, and shows no progress; the outcome is unknown";
    Failure::new(FailureStatus::Retryable, message).help("see `pyralog status`")
}
