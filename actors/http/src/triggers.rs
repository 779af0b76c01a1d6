//! `/v1/triggers`: lists triggers and subscriptions, and gives them orders.

use crate::error::HttpError;
use crate::request::JsonBody;
use crate::routes::{HttpContext, LogContext, WithLogs};
use axum::routing::{get, post};
use axum::{Json, Router};
use pyralog_api::{TriggerList, TriggerPosition, TriggerRequest};
use pyralog_durable::{DurableActors, FeedControl, StartPosition};
use pyralog_model::ApiError;

type ListResult = Result<Json<TriggerList>, HttpError>;

pub fn routes() -> Router<HttpContext> {
    Router::new()
        .route("/v1/triggers", get(list))
        .route(
            "/v1/triggers/pause",
            post(|context, request| order(context, request, FeedControl::Pause)),
        )
        .route(
            "/v1/triggers/resume",
            post(|context, request| order(context, request, FeedControl::Resume)),
        )
        .route(
            "/v1/triggers/replay",
            post(|context, request| order(context, request, FeedControl::Replay)),
        )
        .route("/v1/triggers/reset", post(reset))
}

async fn list(WithLogs(context): WithLogs) -> ListResult {
    Ok(Json(TriggerList { triggers: actors(&context)?.feed_statuses().await }))
}

async fn order(
    WithLogs(context): WithLogs,
    JsonBody(request): JsonBody<TriggerRequest>,
    order: FeedControl,
) -> ListResult {
    if request.to.is_some() || request.clear_state {
        return Err(HttpError::invalid("only a reset has the fields 'to' and 'clear_state'"));
    }
    control(&context, &request, order).await
}

async fn reset(
    WithLogs(context): WithLogs,
    JsonBody(request): JsonBody<TriggerRequest>,
) -> ListResult {
    let to = match request.to {
        None if !request.clear_state => {
            return Err(HttpError::invalid("a reset needs 'to', 'clear_state' or both"));
        }
        Some(TriggerPosition::Offset(_)) if request.partition.is_none() => {
            return Err(HttpError::invalid("a reset to an offset needs a partition"));
        }
        None => None,
        Some(TriggerPosition::Start) => Some(StartPosition::Start),
        Some(TriggerPosition::End) => Some(StartPosition::End),
        Some(TriggerPosition::TimeMs(time_ms)) => Some(StartPosition::Time(time_ms)),
        Some(TriggerPosition::Offset(offset)) => Some(StartPosition::Offset(offset)),
    };
    control(&context, &request, FeedControl::Reset { to, clears_state: request.clear_state }).await
}

async fn control(context: &LogContext, request: &TriggerRequest, order: FeedControl) -> ListResult {
    let triggers = actors(context)?.control_feed(&request.name, request.partition, order).await?;
    Ok(Json(TriggerList { triggers }))
}

fn actors(context: &LogContext) -> Result<&DurableActors, ApiError> {
    context.durable.as_ref().ok_or_else(|| ApiError::unavailable("the actors"))
}
