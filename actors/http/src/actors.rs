//! `/v1/actors` and `/v1/debug/kill`: the supervision tree, and killing an actor on purpose.

pub mod messages;

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::JsonBody;
use axum::Json;
use axum::http::StatusCode;
use pyralog_api::KillRequest;
use pyralog_behaviour::{SupervisionTree, TreeNode};
use pyralog_model::ErrorCode;
use serde_json::{Value, json};
use std::time::Duration;

/// How long the actors of the whole tree may take to report their states.
pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for a response to leave the process before the HTTP server itself is killed.
const KILL_DELAY: Duration = Duration::from_millis(50);

/// `GET /v1/actors`.
pub async fn tree(context: HttpContext) -> Result<Json<TreeNode>, HttpError> {
    Ok(Json(supervision_tree(&context)?.snapshot(SNAPSHOT_TIMEOUT).await))
}

/// `POST /v1/debug/kill`.
pub async fn kill(
    context: HttpContext,
    request: Result<JsonBody<KillRequest>, HttpError>,
) -> Result<(StatusCode, Json<Value>), HttpError> {
    if !context.debug_faults {
        let message = "fault injection is off; start the node with --debug-faults";
        return Err(HttpError::new(ErrorCode::DebugDisabled, message));
    }
    let JsonBody(KillRequest { path }) = request?;
    tracing::warn!(path, "killing an actor on request");
    let tree = supervision_tree(&context)?.clone();
    let own_path = &*context.own_path;
    if own_path == path || own_path.starts_with(&format!("{path}/")) {
        // The response must leave before the HTTP server is killed.
        tokio::spawn(async move {
            tokio::time::sleep(KILL_DELAY).await;
            let _ = tree.kill(&path).await;
        });
        return Ok((StatusCode::ACCEPTED, Json(json!({ "killing": own_path }))));
    }
    tree.kill(&path)
        .await
        .map_err(|error| HttpError::new(ErrorCode::ActorNotFound, error.to_string()))?;
    Ok((StatusCode::OK, Json(json!({ "killed": path }))))
}

fn supervision_tree(context: &HttpContext) -> Result<&SupervisionTree, HttpError> {
    let message = "the supervision tree is still being built; try again in a moment";
    context.tree.get().ok_or_else(|| HttpError::new(ErrorCode::Unavailable, message))
}
