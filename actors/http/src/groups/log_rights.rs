//! The rights on logs in requests for a group. The node that the client has reached checks them, because the
//! coordinator does not know the caller.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::{parse_json, read_body};
use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use pyralog_api::{GroupDetails, ResetOffsetsRequest};
use pyralog_model::{ApiError, Operation, ResourceType};

/// Removes the logs and settings that the caller may not see from the description of a group.
pub async fn hide_logs(
    context: HttpContext,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let response = next.run(request).await;
    if context.caller.limited_user().is_none() || !response.status().is_success() {
        return Ok(response);
    }
    let body = to_bytes(response.into_body(), usize::MAX).await.ok();
    let group = body.and_then(|body| serde_json::from_slice::<GroupDetails>(&body).ok());
    let mut group = group.ok_or_else(|| ApiError::unavailable("the group's coordinator"))?;
    group.offsets.retain(|offset| context.caller.may_see(ResourceType::Log, &offset.log));
    for member in &mut group.members {
        member.assigned.retain(|assigned| context.caller.may_see(ResourceType::Log, &assigned.log));
    }
    if let Some(share) = &mut group.share {
        let sees_settings =
            context.caller.may(Operation::DescribeConfigs, ResourceType::Group, &share.name);
        share.restrict(sees_settings, |log| context.caller.may_see(ResourceType::Log, log));
    }
    Ok(Json(group).into_response())
}

/// A reset of offsets needs the right to read its log.
pub async fn check_log_of_reset(
    context: HttpContext,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let (head, body) = request.into_parts();
    let body = read_body(Request::from_parts(head.clone(), body), &context).await?;
    let reset: ResetOffsetsRequest = parse_json(&body)?;
    context.caller.check(Operation::Read, ResourceType::Log, &reset.log)?;
    Ok(next.run(Request::from_parts(head, Body::from(body))).await)
}
