//! Confluent's API of a schema registry, under `/registry`. `RegistrySession` checks the rights.
//!
//! - `schemas`: subjects, versions and ids. `settings`: levels, modes, and the owner of the log.
//! - `exchange`: the parts of requests and responses.

mod exchange;
pub mod schemas;
pub mod settings;

use crate::error::HttpError;
use axum::extract::Request;
use axum::http::Uri;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use exchange::{Answer, Refusal, RegistryRequest, error_response};
use pyralog_model::ApiError;
use pyralog_schemas::RegistryCode;

const PREFIX: &str = "/registry";
/// A schema has up to 1 MiB, and JSON escapes its quotes and line ends.
pub const BODY_BYTES_MAX: usize = 4 << 20;

pub fn has_path(path: &str) -> bool {
    path.strip_prefix(PREFIX).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The URI that the router gets. Clients may end a path with a slash, and leave out the prefix on the registry's own port.
pub fn routed_uri(uri: &Uri, is_own_port: bool) -> Option<Uri> {
    if !is_own_port && !has_path(uri.path()) {
        return None;
    }
    let (prefix, path) = (if is_own_port { PREFIX } else { "" }, uri.path().trim_end_matches('/'));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query =
        format!("{prefix}{path}?{}", uri.query().unwrap_or_default()).parse().ok();
    Uri::from_parts(parts).ok()
}

/// The middleware that gives all errors under the prefix the form that clients of a registry read.
pub async fn translate_errors(request: Request, next: Next) -> Response {
    let is_registry = has_path(request.uri().path());
    let response = next.run(request).await;
    match response.extensions().get::<ApiError>().filter(|_| is_registry).cloned() {
        Some(error) => {
            let (mut head, _) = response.into_parts();
            let code = if head.status == 403 {
                RegistryCode::Forbidden as u32
            } else {
                head.status.as_u16().into()
            };
            let (translated, body) = error_response(head.status, code, error.message).into_parts();
            head.headers.extend(translated.headers);
            head.headers.remove(axum::http::header::CONTENT_LENGTH);
            Response::from_parts(head, body)
        }
        None => response,
    }
}

/// `GET /registry`.
pub async fn root(_: RegistryRequest) -> Result<Answer, Refusal> {
    Answer::of(&serde_json::Map::new())
}

/// `GET /registry/contexts`: there is only the default one.
pub async fn contexts(_: RegistryRequest) -> Result<Answer, Refusal> {
    Answer::of(&["."])
}

/// Serializers ask for associations first, and go on only after a 404.
pub fn unknown_path(path: &str) -> Response {
    let part = path.split('/').nth(2).unwrap_or_default();
    match part {
        "contexts" | "exporters" | "dek-registry" => Refusal(
            RegistryCode::NotPermitted
                .error(format!("Pyralog's registry has no {part}; see docs/schemas.md")),
        )
        .into_response(),
        _ => HttpError::invalid("the registry has no such path; docs/schemas.md lists its paths")
            .with_status(axum::http::StatusCode::NOT_FOUND)
            .into_response(),
    }
}
