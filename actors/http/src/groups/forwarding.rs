//! Requests for a consumer group are forwarded to the node that coordinates it. That node answers
//! them itself, so that no request is forwarded twice.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::{PathName, read_body};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use pyralog_groups::ClusterGroups;
use pyralog_model::{ApiError, NodeNumber};
use pyralog_shen::{ForwardedRequest, ForwardedResponse, HttpHandler, Shen};
use std::sync::Arc;

/// The middleware of the paths of single groups.
pub async fn forward_to_coordinator(
    context: HttpContext,
    PathName(group): PathName,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let (Some(groups), Some(shen)) = (&context.groups, &context.shen) else {
        return Ok(next.run(request).await);
    };
    let groups = ClusterGroups::new(groups, shen);
    let (method, path) = (request.method().to_string(), request.uri().to_string());
    let (head, body) = request.into_parts();
    let body = read_body(Request::new(body), &context).await?;
    let forwarded = ForwardedRequest { method, path, body: body.clone() };
    if let Some(node) = groups.coordinator(&group) {
        return forward(shen, node, forwarded).await;
    }
    let response = next.run(Request::from_parts(head, Body::from(body))).await;
    // The first commit creates the log of the groups, perhaps on another node.
    match groups.coordinator(&group) {
        Some(node) if response.status() == StatusCode::MISDIRECTED_REQUEST => {
            forward(shen, node, forwarded).await
        }
        _ => Ok(response),
    }
}

/// The response of another node to a request.
pub async fn forward(
    shen: &Shen,
    node: NodeNumber,
    request: ForwardedRequest,
) -> Result<Response, HttpError> {
    Ok(relayed(shen.forward(node, request).await?))
}

/// The response of another node, for this node's client.
pub fn relayed(ForwardedResponse { status, body }: ForwardedResponse) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    (status, [(CONTENT_TYPE, "application/json")], body).into_response()
}

/// Lets `router` answer the requests that other nodes forward to this one.
pub fn peer_handler(router: Router) -> HttpHandler {
    let service = TowerToHyperService::new(router);
    Arc::new(move |request| {
        let service = service.clone();
        Box::pin(async move {
            let answered = answer(&service, request).await;
            answered.unwrap_or_else(|error| ForwardedResponse {
                status: error.status().as_u16(),
                body: serde_json::to_vec(&error.body()).unwrap_or_default().into(),
            })
        })
    })
}

async fn answer(
    service: &TowerToHyperService<Router>,
    request: ForwardedRequest,
) -> Result<ForwardedResponse, HttpError> {
    let ForwardedRequest { method, path, body } = request;
    let request = Request::builder().method(&*method).uri(path).body(Body::from(body));
    let request = request.map_err(|error| HttpError::invalid(error.to_string()))?;
    let Ok(response) = service.call(request).await;
    let status = response.status().as_u16();
    let body: Result<Bytes, _> = to_bytes(response.into_body(), usize::MAX).await;
    let body = body.map_err(|_| ApiError::unavailable("the HTTP API"))?;
    Ok(ForwardedResponse { status, body })
}
