//! Requests and responses. `__actors` stores them in postcard, so their fields must not change.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use thiserror::Error;

/// The node adds this header to a response if an earlier attempt may have been executed.
pub(crate) const REPEATED_HEADER: &str = "pyralog-repeated";
/// Precedes the stored name of a header whose value is the name of a secret. No real header has a colon, so
/// an earlier release does not send such a request.
pub(crate) const SECRET_PREFIX: &str = "secret:";

/// A request to an outside service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HttpRequest {
    /// Such as `POST`.
    pub method: String,
    /// An `http` or `https` URL.
    pub url: String,
    /// Names and values. The node adds `Idempotency-Key` unless it is among them.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// No further attempt begins after this time. The default is 24 hours.
    pub retry_for: Duration,
}

/// The final response of a service. Its status is not 408, 425, 429 or 5xx, because those are repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpResponse {
    /// Such as 200.
    pub status: u16,
    /// Names in lower case, and values.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

/// Why a request has no final response. The service may have executed it.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{0}")]
pub struct HttpFailure(pub String);

/// The result of a request.
pub type HttpResult = Result<HttpResponse, HttpFailure>;

impl HttpRequest {
    /// A request without headers and without a body.
    pub fn new(method: impl Into<String>, url: impl Into<String>) -> HttpRequest {
        let (method, url, retry_for) = (method.into(), url.into(), Duration::from_hours(24));
        HttpRequest { method, url, headers: Vec::new(), body: Vec::new(), retry_for }
    }

    /// A `GET`.
    pub fn get(url: impl Into<String>) -> HttpRequest {
        HttpRequest::new("GET", url)
    }

    /// A `POST` with this body.
    pub fn post(url: impl Into<String>, body: impl Into<Vec<u8>>) -> HttpRequest {
        HttpRequest { body: body.into(), ..HttpRequest::new("POST", url) }
    }

    /// Adds a header.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> HttpRequest {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Adds a header whose value is a secret in `outbound_secrets_file`. Only the name of the secret is stored.
    pub fn secret_header(self, name: impl Into<String>, secret: impl Into<String>) -> HttpRequest {
        self.header(format!("{SECRET_PREFIX}{}", name.into()), secret)
    }

    /// Sets for how long the request is repeated.
    pub fn retry_for(self, retry_for: Duration) -> HttpRequest {
        HttpRequest { retry_for, ..self }
    }

    /// True if it has a header with this name, in any case.
    pub fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|(other, _)| other.eq_ignore_ascii_case(name))
    }
}

impl HttpResponse {
    /// True for a status of 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// True if an earlier attempt may have been executed. A status such as 401 or 404 then does not prove
    /// that the request had no effect.
    pub fn is_repeated(&self) -> bool {
        self.header(REPEATED_HEADER).is_some()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.trim())
    }

    /// The body as text. Bytes that are not UTF-8 become U+FFFD.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Decodes the body as JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&self.body)
    }
}
