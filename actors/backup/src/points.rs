//! Takes restore points (invariant POINT).
//!
//! ```text
//!  coordinator   prepare ──▶ hold ──────────▶ release ──▶ collect ────────▶ store the point
//!  participant   lists its   pins, stops new  confirms    uploads up to
//!                partitions  appends, reads   its ends    its ends
//!                            their ends
//! ```
//!
//! The release begins when all participants hold, so there is an instant at which no partition takes an append.
//! The point has exactly the appends that were queued before it. The cause of an append was queued earlier than
//! that append, on whatever way a client has carried it. So the point has the cause too.
//!
//! Any failure ends the attempt. Nothing of an attempt is stored before its last step.

mod assembly;
mod coordinator;
mod held_partition;
mod participant;
mod protocol;
mod retention;

pub(crate) use coordinator::PointCoordinator;
pub(crate) use participant::participant_child;
pub use protocol::PointStatus;

use crate::backups::Backups;
use participant::ParticipantMessage;
use protocol::{AttemptRequest, AttemptResponse, StatusRequest};
use pyralog_cluster::NodeRequest;
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use pyralog_tier::RestorePoint;
use ractor::ActorRef;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{Instant, timeout};

/// How long a request for a new point waits for it. The attempt goes on afterwards.
const NEW_POINT_TIMEOUT: Duration = Duration::from_secs(3);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects requests with the actors of restore points. It outlives them.
#[derive(Default)]
pub(crate) struct PointHandles {
    participant: watch::Sender<Option<ActorRef<ParticipantMessage>>>,
    progress: watch::Sender<PointProgress>,
    /// Makes the coordinator begin an attempt.
    wanted: Notify,
    /// The oldest point in the bucket, and when it was loaded.
    oldest: Mutex<Option<(Arc<RestorePoint>, Instant)>>,
}

/// What the coordinator on this node has achieved.
#[derive(Debug, Clone, Default)]
struct PointProgress {
    /// The time of the last point in the bucket.
    time_ms: Option<i64>,
    /// The last point has all that was written before this time.
    complete_at: Option<Instant>,
    /// When the last attempt that has ended began.
    tried_at: Option<Instant>,
    /// Why that attempt has failed, or what the current one waits for.
    obstacle: Option<ApiError>,
    is_uploading: bool,
}

impl Backups {
    /// The state of the restore points, from the Pyramid that takes them.
    pub async fn point_status(&self) -> PointStatus {
        self.ask_for_status(self.maintainer(), StatusRequest::Current).await
    }

    /// Asks for a new restore point, and waits a moment for it.
    pub async fn request_point(&self) -> PointStatus {
        self.ask_for_status(self.maintainer(), StatusRequest::AfterAttempt).await
    }

    /// Checks that no Pyramid that is up runs a release which would ignore a restore point.
    pub(crate) async fn check_all_know_points(&self) -> Result<(), ApiError> {
        for node in self.shen.view().pyramids_up() {
            let obstacle = self.ask_for_status(node, StatusRequest::Current).await.obstacle;
            if let Some(error) = obstacle.filter(|it| it.code == ErrorCode::NotSupported) {
                let message = format!(
                    "{error}; all Pyramids need this release and tier_url, or else use --newest"
                );
                return Err(ApiError::new(error.code, message));
            }
        }
        Ok(())
    }

    pub(crate) fn offer_point_services(self: &Arc<Self>) {
        self.offer(|backups, request| async move { backups.answer_attempt(request).await });
        self.offer(|backups, request| async move { Ok(backups.answer_status(request).await) });
    }

    fn offer<R, T, F>(self: &Arc<Self>, answer: fn(Arc<Backups>, R) -> F)
    where
        R: NodeRequest<Response = Result<T, ApiError>>,
        F: Future<Output = R::Response> + Send + 'static,
    {
        let backups = Arc::downgrade(self);
        self.shen.answer(move |request: R| {
            let answered = backups.upgrade().map(|backups| answer(backups, request));
            async move { answered.ok_or_else(not_running)?.await }
        });
    }

    async fn ask_for_status(&self, node: NodeNumber, request: StatusRequest) -> PointStatus {
        if node == self.shen.view().node() {
            return self.answer_status(request).await;
        }
        let limit = match request {
            StatusRequest::Current => STATUS_TIMEOUT,
            StatusRequest::AfterAttempt => STATUS_TIMEOUT + NEW_POINT_TIMEOUT,
        };
        let status = timeout(limit, self.shen.ask(node, request)).await;
        let status = status.unwrap_or_else(|_| Err(self.no_answer(node))).flatten();
        status
            .unwrap_or_else(|error| PointStatus { obstacle: Some(error), ..PointStatus::default() })
    }

    async fn answer_status(&self, request: StatusRequest) -> PointStatus {
        let (asked_at, mut progress) = (Instant::now(), self.points.progress.subscribe());
        if matches!(request, StatusRequest::AfterAttempt) {
            self.points.wanted.notify_one();
            let _ =
                timeout(NEW_POINT_TIMEOUT, progress.wait_for(|it| it.tried_at >= Some(asked_at)))
                    .await;
        }
        let PointProgress { time_ms, complete_at, obstacle, is_uploading, .. } =
            progress.borrow().clone();
        PointStatus {
            time_ms,
            age: complete_at.map(|at| asked_at.duration_since(at)),
            obstacle,
            is_uploading,
        }
    }

    async fn answer_attempt(&self, request: AttemptRequest) -> Result<AttemptResponse, ApiError> {
        let (reply, response) = oneshot::channel();
        let participant = self.points.participant.borrow().clone().ok_or_else(not_running)?;
        participant.cast(ParticipantMessage::Request(request, reply)).map_err(|_| not_running())?;
        response.await.map_err(|_| not_running())?
    }

    fn no_answer(&self, node: NodeNumber) -> ApiError {
        let name = self
            .directory()
            .node(node)
            .map_or_else(|| node.0.to_string(), |it| it.name.to_string());
        unavailable(format!("node {name} has not answered in time"))
    }
}

fn unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Unavailable, message.into())
}

fn not_running() -> ApiError {
    ApiError::unavailable("the backup")
}
