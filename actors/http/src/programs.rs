//! `/v1/programs`: deploys, describes, calls and stops Batuta programs.

use crate::actors::messages::{idempotency_key, time_max};
use crate::context::HttpContext;
use crate::error::HttpError;
use crate::permission::{Listing, VisibleList};
use crate::request::{OptionalJsonBody, PathName, QueryParameters, parse_json, read_body};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use pyralog_access::Caller;
use pyralog_api::{
    CallFunctionRequest, DeletedProgram, DeployProgramRequest, DeployProgramResponse,
    InvalidProgramResponse, OpenedPrompt, ProgramList, RollbackProgramRequest,
    RollbackProgramResponse,
};
use pyralog_model::{ErrorCode, ResourceType};
use pyralog_programs::{
    DeployOutcome, FunctionCall, ProgramLogPage, ProgramSource, ProgramSources, ProgramStatus,
    Programs, PromptOutcome,
};
use serde::Deserialize;
use std::convert::Infallible;
use std::time::Duration;

/// The response of a prompt gets an empty line this often, which shows whether its client has left.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourcesQuery {
    version: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogsQuery {
    #[serde(default)]
    cursor: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CallQuery {
    timeout_ms: Option<u64>,
}

fn programs(context: &HttpContext) -> Result<&Programs, HttpError> {
    let message = "this node is an Obelisk and has no programs; send the request to a Pyramid";
    context.programs.as_ref().ok_or_else(|| HttpError::new(ErrorCode::NotSupported, message))
}

impl Listing for ProgramList {
    fn keep_visible(&mut self, caller: &Caller) {
        self.programs.retain(|program| caller.may_see(ResourceType::Program, &program.name));
        self.programs.iter_mut().for_each(|program| keep_visible_part(caller, program));
    }
}

pub async fn list(context: HttpContext) -> Result<VisibleList<ProgramList>, HttpError> {
    let programs = programs(&context)?.list().await?;
    Ok(VisibleList::new(&context.caller, ProgramList { programs }))
}

fn visible_part(context: &HttpContext, mut status: ProgramStatus) -> ProgramStatus {
    keep_visible_part(&context.caller, &mut status);
    status
}

fn keep_visible_part(caller: &Caller, status: &mut ProgramStatus) {
    for fault in [&mut status.last_error, &mut status.rolled_back] {
        caller.hide_fault(&status.name, "", fault);
    }
    crate::triggers::keep_visible(caller, &mut status.triggers);
}

pub async fn describe(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<ProgramStatus>, HttpError> {
    Ok(Json(visible_part(&context, programs(&context)?.describe(&name).await?)))
}

/// 201 for a new version, 200 for the sources of the present one.
pub async fn deploy(
    context: HttpContext,
    PathName(name): PathName,
    request: Request,
) -> Result<Response, HttpError> {
    let sources = parse_sources(&name, &read_body(request, &context).await?)?;
    Ok(match programs(&context)?.deploy(&name, sources).await? {
        DeployOutcome::Deployed { status, is_new_version } => {
            let code = if is_new_version { StatusCode::CREATED } else { StatusCode::OK };
            let warnings = programs(&context)?.source_warnings(&name);
            let missing_grants = programs(&context)?.missing_grants(&name);
            let response = DeployProgramResponse {
                new_version: is_new_version,
                warnings,
                missing_grants,
                program: visible_part(&context, *status),
            };
            (code, Json(response)).into_response()
        }
        DeployOutcome::Invalid(diagnostics) => {
            let first = diagnostics.first().map(ToString::to_string).unwrap_or_default();
            let error = HttpError::new(ErrorCode::ProgramInvalid, first);
            let response = InvalidProgramResponse { error: error.body().error, diagnostics };
            (error.status(), Json(response)).into_response()
        }
    })
}

/// A body that begins with `{` is a JSON document. Any other body is the text of one file.
fn parse_sources(name: &str, body: &[u8]) -> Result<Vec<ProgramSource>, HttpError> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    match (body.trim_ascii_start().first(), str::from_utf8(body)) {
        (None, _) => Err(HttpError::invalid("the body is empty; send the text of the program")),
        (Some(b'{'), _) => parse_json(body).map(|DeployProgramRequest { sources }| sources),
        (_, Ok(text)) => Ok(vec![ProgramSource { name: format!("{name}.ba"), text: text.into() }]),
        (_, Err(error)) => Err(HttpError::invalid(format!("the program is not UTF-8: {error}"))),
    }
}

pub async fn delete(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<DeletedProgram>, HttpError> {
    programs(&context)?.delete(&name).await?;
    Ok(Json(DeletedProgram { deleted: name }))
}

pub async fn stop(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<ProgramStatus>, HttpError> {
    Ok(Json(visible_part(&context, programs(&context)?.stop(&name).await?)))
}

pub async fn rollback(
    context: HttpContext,
    PathName(name): PathName,
    OptionalJsonBody(request): OptionalJsonBody<RollbackProgramRequest>,
) -> Result<Json<RollbackProgramResponse>, HttpError> {
    let programs = programs(&context)?;
    let program = visible_part(&context, programs.rollback(&name, request.version).await?);
    Ok(Json(RollbackProgramResponse { warnings: programs.state_warnings(&name).await, program }))
}

pub async fn sources(
    context: HttpContext,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<SourcesQuery>,
) -> Result<Json<ProgramSources>, HttpError> {
    Ok(Json(programs(&context)?.sources(&name, query.version).await?))
}

pub async fn logs(
    context: HttpContext,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<LogsQuery>,
) -> Result<Json<ProgramLogPage>, HttpError> {
    Ok(Json(programs(&context)?.logs(&name, &query.cursor).await?))
}

/// The response is the result of the function.
pub async fn call(
    context: HttpContext,
    path: Result<Path<(String, String)>, PathRejection>,
    QueryParameters(query): QueryParameters<CallQuery>,
    headers: HeaderMap,
    OptionalJsonBody(request): OptionalJsonBody<CallFunctionRequest>,
) -> Result<Response, HttpError> {
    let Path((name, function)) = path.map_err(|_| HttpError::invalid("the path is not UTF-8"))?;
    let arguments: Vec<&str> = request.args.iter().map(|argument| argument.get()).collect();
    let call = FunctionCall {
        function,
        arguments: format!("[{}]", arguments.join(",")),
        idempotency_key: idempotency_key(&headers)?,
        timeout: time_max(query.timeout_ms)?,
    };
    tokio::select! {
        result = programs(&context)?.call(&name, call) => {
            Ok(([(CONTENT_TYPE, "application/json")], result?).into_response())
        }
        error = context.revoked() => Err(error),
        _ = context.stopped() => {
            let message = "the node is stopping; the function may have run";
            Err(HttpError::new(ErrorCode::Timeout, message))
        }
    }
}

/// The prompt lasts as long as the response.
pub async fn open_prompt(context: HttpContext) -> Result<Response, HttpError> {
    let guard = programs(&context)?.open_prompt(context.caller.clone()).await?;
    let first = format!("{}\n", serde_json::json!(OpenedPrompt { prompt: guard.name().into() }));
    let heartbeats = stream::unfold((guard, context), |(guard, context)| async move {
        let is_open =
            tokio::time::timeout(HEARTBEAT_INTERVAL, context.interrupted()).await.is_err();
        is_open.then(|| ("\n".to_owned(), (guard, context)))
    });
    let lines = stream::iter([first]).chain(heartbeats).map(Ok::<_, Infallible>);
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

pub async fn evaluate(
    context: HttpContext,
    PathName(name): PathName,
    request: Request,
) -> Result<Json<PromptOutcome>, HttpError> {
    let DeployProgramRequest { sources } = parse_json(&read_body(request, &context).await?)?;
    if sources.is_empty() {
        return Err(HttpError::invalid("`sources` is empty; its first file is the input"));
    }
    Ok(Json(programs(&context)?.evaluate(&name, &context.caller, sources).await?))
}
