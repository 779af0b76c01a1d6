//! `POST /v1/sql`: runs a query and streams its result.
//!
//! An error before the first row has an HTTP status and an error document. After that, a result in
//! JSON ends with an error line. A result in CSV cannot contain an error, so the connection is closed
//! before the end of the body: the client can tell that the result is incomplete. The query ends
//! when its client disconnects, or receives nothing for the write timeout.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::records::{NDJSON, json_line};
use crate::request::{parse_json, read_body};
use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use pyralog_access::{Caller, QuotaKind};
use pyralog_api::{SqlFormat, SqlRequest};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_query::{ResultEncoder, ResultFormat, RunOptions};
use std::time::Duration;

const CSV: &str = "text/csv; charset=utf-8; header=present";
/// The number of warnings before the first row. CSV has no other place for them.
const WARNINGS: &str = "pyralog-warnings";

/// `POST /v1/sql`.
pub async fn run(
    context: HttpContext,
    headers: HeaderMap,
    SqlBody(request): SqlBody,
) -> Result<Response, HttpError> {
    let format = result_format(&request, &headers);
    let mut query = RunningQuery { format, context, result: None };
    let first = query.start(&request).await?;
    let media_type = match format {
        ResultFormat::Ndjson => NDJSON,
        ResultFormat::Csv | ResultFormat::Spreadsheet => CSV,
    };
    let warnings = query.result.iter().flat_map(ResultEncoder::warnings).count();
    let warnings = (warnings > 0).then(|| [(WARNINGS, warnings.to_string())]);
    let chunks = stream::try_unfold((query, first), |(mut query, ready)| async {
        let chunk = match ready {
            Some(chunk) => Some(chunk),
            None => query.next_chunk().await?,
        };
        query
            .context
            .throttle(QuotaKind::Consume, chunk.as_ref().map_or(0, Bytes::len))
            .await
            .map_err(|it| it.error)?;
        Ok::<_, ApiError>(chunk.map(|chunk| (chunk, (query, None))))
    });
    Ok(([(CONTENT_TYPE, media_type)], warnings, Body::from_stream(chunks)).into_response())
}

/// A body that is either a JSON document, or SQL text. SQL never begins with `{`.
pub struct SqlBody(SqlRequest);

impl FromRequest<HttpContext> for SqlBody {
    type Rejection = HttpError;

    async fn from_request(request: Request, context: &HttpContext) -> Result<SqlBody, HttpError> {
        let body = read_body(request, context).await?;
        if body.trim_ascii_start().starts_with(b"{") {
            return parse_json(&body).map(SqlBody);
        }
        let query = std::str::from_utf8(&body).map_err(|_| {
            HttpError::invalid("the body is not UTF-8; send SQL or a JSON document")
        })?;
        Ok(SqlBody(SqlRequest {
            query: query.to_owned(),
            format: None,
            time_max_ms: None,
            strict: false,
        }))
    }
}

/// A query whose result is being sent. Its drop ends the query.
struct RunningQuery {
    format: ResultFormat,
    context: HttpContext,
    /// `None` before the start and after an error.
    result: Option<ResultEncoder>,
}

impl RunningQuery {
    /// Starts the query. Returns the first chunk of the result.
    async fn start(&mut self, request: &SqlRequest) -> Result<Option<Bytes>, HttpError> {
        let Some(queries) = self.context.queries.clone() else {
            let message =
                "this node is an Obelisk and has nothing to query; send the request to a Pyramid";
            return Err(HttpError::new(ErrorCode::NotSupported, message));
        };
        let options = run_options(request, self.context.caller.clone())?;
        let started = self.context.clock.monotonic();
        let (context, clock) = (self.context.clone(), self.context.clock.clone());
        let format = self.format;
        let run = async {
            let rows = queries.run(&request.query, options).await?;
            let mut result =
                ResultEncoder::new(rows, format, clock, started).strict(request.strict);
            let first = result.next_chunk().await?;
            Ok((result, first))
        };
        let (result, first) = tokio::select! {
            biased;
            stopped = context.interrupted() => Err(stopped),
            outcome = run => outcome,
        }?;
        self.result = Some(result);
        Ok(first)
    }

    /// Returns the next chunk. In JSON, an error becomes the last one.
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        let Some(result) = &mut self.result else { return Ok(None) };
        let context = self.context.clone();
        let outcome = tokio::select! {
            biased;
            stopped = context.interrupted() => Err(stopped.error),
            outcome = result.next_chunk() => outcome,
        };
        outcome.or_else(|error| {
            self.result = None;
            tracing::debug!(%error, "a query failed after its first rows");
            match self.format {
                ResultFormat::Ndjson => Ok(Some(json_line(&HttpError::from(error).body()))),
                ResultFormat::Csv | ResultFormat::Spreadsheet => Err(error),
            }
        })
    }
}

fn run_options(request: &SqlRequest, caller: Caller) -> Result<RunOptions, HttpError> {
    if request.time_max_ms == Some(0) {
        let message = "time_max_ms is 0; give the query more time, or leave it out";
        return Err(HttpError::invalid(message));
    }
    Ok(RunOptions { time_max: request.time_max_ms.map(Duration::from_millis), caller })
}

/// The format that the request names, or else the one in the header `Accept`.
fn result_format(request: &SqlRequest, headers: &HeaderMap) -> ResultFormat {
    let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let media_types = accepted.split(',').filter_map(|range| range.split(';').next());
    let accepts_csv =
        media_types.map(str::trim).any(|range| range.eq_ignore_ascii_case("text/csv"));
    match request.format {
        Some(SqlFormat::Spreadsheet) => ResultFormat::Spreadsheet,
        Some(SqlFormat::Csv) => ResultFormat::Csv,
        None if accepts_csv => ResultFormat::Csv,
        Some(SqlFormat::Json) | None => ResultFormat::Ndjson,
    }
}
