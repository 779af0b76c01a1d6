//! `/v1/actors` and `/v1/debug/kill`: the supervision tree, and killing an actor on purpose.

pub mod messages;

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::groups::forward;
use crate::request::{JsonBody, QueryParameters};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use pyralog_api::KillRequest;
use pyralog_behaviour::SupervisionTree;
use pyralog_model::ErrorCode;
use pyralog_shen::ForwardedRequest;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// How long the actors of the whole tree may take to report their states.
pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for a response to leave the process before the HTTP server itself is killed.
const KILL_DELAY: Duration = Duration::from_millis(50);

#[derive(Deserialize)]
pub struct TreeQuery {
    /// The name of a Pyramid. The default is this node.
    node: Option<String>,
}

/// `GET /v1/actors`.
pub async fn tree(
    context: HttpContext,
    QueryParameters(query): QueryParameters<TreeQuery>,
) -> Result<Response, HttpError> {
    let Some(name) = query.node.filter(|name| *name != context.node_info.name) else {
        return Ok(
            Json(supervision_tree(&context)?.snapshot(SNAPSHOT_TIMEOUT).await).into_response()
        );
    };
    let directory = context.pharaoh.hub().directory();
    let node = directory.pyramids().find(|node| node.name.0 == name);
    let unknown = || {
        HttpError::invalid(format!(
            "'{name}' is no Pyramid, or runs an earlier release; use `pyralog actors --server` with its address"
        ))
    };
    let (shen, node) = context.shen.as_ref().zip(node).ok_or_else(unknown)?;
    let request =
        ForwardedRequest { method: "GET".into(), path: "/v1/actors".into(), body: Bytes::new() };
    let response = forward(shen, node.number, request).await?;
    // An earlier release does not serve this path to other nodes.
    if response.status() == StatusCode::NOT_FOUND { Err(unknown()) } else { Ok(response) }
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
