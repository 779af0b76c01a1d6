//! `/v1/mirrors`: creates, describes, changes and promotes mirrors.

use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::request::{JsonBody, OptionalJsonBody, PathName};
use axum::Json;
use pyralog_api::{
    CreateMirrorRequest, MirrorList, MirrorPlan, MirrorStatus, PromoteMirrorRequest,
    ResumeMirrorRequest, VerifyMirrorRequest, VerifyMirrorResponse,
};
use pyralog_mirror::Mirrors;
use pyralog_model::ApiError;

type StatusResult = Result<Json<MirrorStatus>, HttpError>;

pub async fn list(WithLogs(context): WithLogs) -> Result<Json<MirrorList>, HttpError> {
    Ok(Json(MirrorList { mirrors: mirrors(&context)?.list().await }))
}

pub async fn status(WithLogs(context): WithLogs, PathName(name): PathName) -> StatusResult {
    Ok(Json(mirrors(&context)?.status(&name).await?))
}

pub async fn create(
    WithLogs(context): WithLogs,
    JsonBody(request): JsonBody<CreateMirrorRequest>,
) -> Result<Json<MirrorPlan>, HttpError> {
    let audited = (!request.check)
        .then(|| format!("mirror {} logs {}", request.name, request.logs.join(",")));
    let plan = mirrors(&context)?.create(request).await?;
    audited.inspect(|resource| context.caller.record("create-mirror", resource));
    Ok(Json(plan))
}

pub async fn pause(WithLogs(context): WithLogs, PathName(name): PathName) -> StatusResult {
    Ok(Json(audited(&context, "pause-mirror", &name, &[])?.pause(&name).await?))
}

pub async fn delete(WithLogs(context): WithLogs, PathName(name): PathName) -> StatusResult {
    Ok(Json(audited(&context, "delete-mirror", &name, &[])?.delete(&name).await?))
}

pub async fn resume(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    OptionalJsonBody(request): OptionalJsonBody<ResumeMirrorRequest>,
) -> StatusResult {
    let operation = match request {
        ResumeMirrorRequest { from_scratch: true, .. } => "resume-mirror-from-scratch",
        ResumeMirrorRequest { accept_data_loss: true, .. } => "resume-mirror-with-loss",
        ResumeMirrorRequest { accept_other_schemas: true, .. } => {
            "resume-mirror-with-other-schemas"
        }
        _ => "resume-mirror",
    };
    Ok(Json(audited(&context, operation, &name, &request.logs)?.resume(&name, request).await?))
}

pub async fn promote(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    OptionalJsonBody(request): OptionalJsonBody<PromoteMirrorRequest>,
) -> StatusResult {
    let operation =
        if request.accept_data_loss { "promote-mirror-with-loss" } else { "promote-mirror" };
    Ok(Json(audited(&context, operation, &name, &request.logs)?.promote(&name, request).await?))
}

pub async fn verify(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<VerifyMirrorRequest>,
) -> Result<Json<VerifyMirrorResponse>, HttpError> {
    Ok(Json(mirrors(&context)?.verify(&name, request).await?))
}

/// The event comes first, because a change can outlast its request.
fn audited<'a>(
    context: &'a LogContext,
    operation: &str,
    name: &str,
    logs: &[String],
) -> Result<&'a Mirrors, ApiError> {
    context.shen.view().directory().mirrors().mirror(name)?;
    let logs = if logs.is_empty() { String::new() } else { format!(" logs {}", logs.join(",")) };
    context.caller.record(operation, &format!("mirror {name}{logs}"));
    mirrors(context)
}

fn mirrors(context: &LogContext) -> Result<&Mirrors, ApiError> {
    context.mirrors.as_deref().ok_or_else(|| ApiError::unavailable("the mirrors"))
}
