//! `/v1/actors`, `/v1/restarts` and `/v1/debug/kill`: the supervision tree, and killing an actor on purpose.

pub mod messages;
pub mod shards;
pub mod waiting;

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::groups::relayed;
use crate::request::{JsonBody, QueryParameters};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use pyralog_api::{KillRequest, RestartActorRequest, RestartActorResponse};
use pyralog_behaviour::{KillError, Restart, SupervisionTree};
use pyralog_durable::DurableActors;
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
    let request =
        ForwardedRequest { method: "GET".into(), path: "/v1/actors".into(), body: Bytes::new() };
    forward_to(&context, &name, request).await
}

fn durable_actors(context: &HttpContext) -> Result<&DurableActors, HttpError> {
    let message =
        "this node is an Obelisk and has no durable actors; send the request to a Pyramid";
    context.durable.as_ref().ok_or_else(|| HttpError::new(ErrorCode::NotSupported, message))
}

/// `POST /v1/restarts`.
pub async fn restart(
    context: HttpContext,
    JsonBody(RestartActorRequest { path, node }): JsonBody<RestartActorRequest>,
) -> Result<Response, HttpError> {
    let node = node.unwrap_or_else(|| context.node_info.name.clone());
    let response = if node == context.node_info.name {
        restart_here(&context, &path).await?
    } else {
        let body = json!({ "path": path }).to_string().into();
        let request = ForwardedRequest { method: "POST".into(), path: "/v1/restarts".into(), body };
        forward_to(&context, &node, request).await?
    };
    if response.status().is_success() {
        context.caller.record("restart-actor", &format!("{path} on {node}"));
    }
    Ok(response)
}

async fn restart_here(context: &HttpContext, path: &str) -> Result<Response, HttpError> {
    if context.own_path.split('/').next() == Some(path) {
        return Err(HttpError::invalid(format!(
            "'{path}' is the root, which no supervisor restarts; restart the process instead"
        )));
    }
    let actor = supervision_tree(context)?.find_running(path).await.map_err(|error| {
        match &error {
            KillError::NoSuchActor(_) => HttpError::new(ErrorCode::ActorNotFound, error.to_string()),
            KillError::NotRunning { state, .. } if state == "quarantined" || state == "finished" => {
                HttpError::invalid(format!(
                    "{path} is {state}, so its supervisor does not start it again; restart that supervisor"
                ))
            }
            _ => HttpError::new(ErrorCode::Unavailable, error.to_string()),
        }
    })?;
    tracing::warn!(path, "restarting an actor on request");
    let response = RestartActorResponse {
        node: context.node_info.name.clone(),
        generation: actor.generation,
        temporary: actor.restart == Restart::Temporary,
    };
    // The response may need this actor: the HTTP server, or the link of a forwarded request.
    after_response(async move { actor.restart() });
    Ok((StatusCode::ACCEPTED, Json(response)).into_response())
}

async fn forward_to(
    context: &HttpContext,
    name: &str,
    request: ForwardedRequest,
) -> Result<Response, HttpError> {
    let directory = context.pharaoh.hub().directory();
    let node = directory.pyramids().find(|node| node.name.0 == name);
    let unknown = || {
        HttpError::invalid(format!(
            "'{name}' is no Pyramid, or runs an earlier release; use `pyralog actors --server` with its address"
        ))
    };
    let (shen, node) = context.shen.as_ref().zip(node).ok_or_else(unknown)?;
    let response = shen.forward(node.number, request).await?;
    // An earlier release does not serve these paths to other nodes, and sends no error document.
    if response.status == StatusCode::NOT_FOUND && response.body.is_empty() {
        return Err(unknown());
    }
    Ok(relayed(response))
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
        after_response(async move { drop(tree.kill(&path).await) });
        return Ok((StatusCode::ACCEPTED, Json(json!({ "killing": own_path }))));
    }
    tree.kill(&path)
        .await
        .map_err(|error| HttpError::new(ErrorCode::ActorNotFound, error.to_string()))?;
    Ok((StatusCode::OK, Json(json!({ "killed": path }))))
}

fn after_response(kill: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(async move {
        tokio::time::sleep(KILL_DELAY).await;
        kill.await;
    });
}

fn supervision_tree(context: &HttpContext) -> Result<&SupervisionTree, HttpError> {
    let message = "the supervision tree is still being built; try again in a moment";
    context.tree.get().ok_or_else(|| HttpError::new(ErrorCode::Unavailable, message))
}
