//! Extractors for requests. They accept any content type, and explain errors better than those of
//! the framework.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::permission::{BodyCheck, missing_check};
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::error::Error;
use tokio::time::timeout;

const SEE_DOCS: &str = "see docs/http.md";

/// A body that is one JSON document.
#[derive(Debug)]
pub struct JsonBody<T>(pub T);

impl<T: DeserializeOwned> FromRequest<HttpContext> for JsonBody<T> {
    type Rejection = HttpError;

    async fn from_request(
        request: Request,
        context: &HttpContext,
    ) -> Result<JsonBody<T>, HttpError> {
        parse_json(&read_body(request, context).await?).map(JsonBody)
    }
}

/// A body that is one JSON document, or empty for the default.
#[derive(Debug)]
pub struct OptionalJsonBody<T>(pub T);

impl<T: DeserializeOwned + Default> FromRequest<HttpContext> for OptionalJsonBody<T> {
    type Rejection = HttpError;

    async fn from_request(
        request: Request,
        context: &HttpContext,
    ) -> Result<OptionalJsonBody<T>, HttpError> {
        let body = read_body(request, context).await?;
        let document = if body.is_empty() { T::default() } else { parse_json(&body)? };
        Ok(OptionalJsonBody(document))
    }
}

/// Reads a whole body, within the limits of size and time.
pub async fn read_body(request: Request, context: &HttpContext) -> Result<Bytes, HttpError> {
    if request.extensions().get::<BodyCheck>().is_some() {
        return Err(missing_check());
    }
    let document_timeout = context.limits.document_timeout;
    let read = timeout(document_timeout, Bytes::from_request(request, context));
    let Ok(body) = read.await else {
        let seconds = document_timeout.as_secs();
        let message = format!("the document did not arrive within {seconds} s");
        return Err(HttpError::invalid(message).with_status(StatusCode::REQUEST_TIMEOUT));
    };
    body.map_err(|rejection| {
        if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
            let message = "the document is too large; send one of at most 256 KiB";
            return HttpError::invalid(message).with_status(rejection.status());
        }
        HttpError::invalid("the body broke off before its end; send it again")
    })
}

pub fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, HttpError> {
    serde_json::from_slice(body).map_err(|error| {
        HttpError::invalid(format!(
            "the body is not the expected JSON document: {error}; {SEE_DOCS}"
        ))
    })
}

/// The query string of the URL.
#[derive(Debug)]
pub struct QueryParameters<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for QueryParameters<T> {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &S,
    ) -> Result<QueryParameters<T>, HttpError> {
        let query = Query::<T>::from_request_parts(parts, state).await;
        let invalid = |rejection: QueryRejection| {
            // The source names the parameter; the rejection itself does not.
            let cause = rejection.source().map_or_else(String::new, |source| format!(": {source}"));
            HttpError::invalid(format!("the query string is invalid{cause}; {SEE_DOCS}"))
        };
        query.map(|Query(query)| QueryParameters(query)).map_err(invalid)
    }
}

/// The name in the path, such as that of a log.
#[derive(Debug)]
pub struct PathName(pub String);

impl<S: Send + Sync> FromRequestParts<S> for PathName {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<PathName, HttpError> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        path.map(|Path(name)| PathName(name)).map_err(|_| {
            HttpError::invalid(
                "the name in the path is not UTF-8; names are letters, digits, '.', '_', '-'",
            )
        })
    }
}
