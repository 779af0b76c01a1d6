//! A small HTTP/1.1 client for the `/v1` API.
//!
//! `--server` may name several servers. They are tried in order until one accepts the connection.
//! A request that was sent is never repeated automatically, since the server may already have
//! executed it.

mod connection;
mod credentials;
mod lines;
mod resource;
mod server;

pub use credentials::{Credentials, read_ca_file};
pub use lines::ResponseLines;
pub use resource::Resource;
pub use server::{ServerAddress, ServerAddressError};

use bytes::Bytes;
use connection::connect_to_first;
use futures::future::{Either, select};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use pyralog_api::ErrorResponse;
use pyralog_text::failure::{Failure, FailureStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::time::Duration;

pub type RequestBody = UnsyncBoxBody<Bytes, Infallible>;

/// Timeout of a request whose response is not a stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two checks whether a server is alive, and the time limit of each.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// A proxy that drains refuses these checks, and still serves its open connections.
const PROBE_FAILURES_MAX: u32 = 30;
/// Maximum size of a response that is not a stream.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A client for a list of equivalent servers.
#[derive(Debug, Clone)]
pub struct ApiClient {
    servers: Vec<ServerAddress>,
    ca_pem: Option<String>,
    /// It is marked as sensitive, so that `Debug` hides it.
    authorization: Option<HeaderValue>,
    idempotency_key: Option<String>,
    response_timeout: Duration,
}

/// Runs a future to completion on the current thread.
pub fn block_on<T>(future: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Failure::failed)?;
    // A trait object: otherwise the runtime is compiled again for the future of each command.
    let future: Pin<&mut dyn Future<Output = _>> = pin!(future);
    runtime.block_on(future)
}

impl ApiClient {
    /// A client without a login for a comma-separated list of servers.
    pub fn new(list: &str) -> Result<ApiClient, Failure> {
        let servers = ServerAddress::parse_list(list)?;
        Ok(ApiClient {
            servers,
            ca_pem: None,
            authorization: None,
            idempotency_key: None,
            response_timeout: RESPONSE_TIMEOUT,
        })
    }

    /// Trusts these authorities instead of those of the system.
    pub fn trusting(self, ca_pem: Option<String>) -> ApiClient {
        ApiClient { ca_pem, ..self }
    }

    /// The authorities that it trusts, unless they are those of the system.
    pub fn ca_pem(&self) -> Option<&str> {
        self.ca_pem.as_deref()
    }

    /// True if all its servers have TLS.
    pub fn has_tls(&self) -> bool {
        self.servers.iter().all(ServerAddress::has_tls)
    }

    /// Sends the header `Authorization` with each request.
    pub fn with_authorization(self, value: &str) -> Result<ApiClient, Failure> {
        let refuse = |message: String| Failure::new(FailureStatus::Usage, message);
        if let Some(server) = self.servers.iter().find(|server| !server.is_private()) {
            return Err(refuse(format!("others could read a login to {server}"))
                .help(format!("use https://{}", server.authority())));
        }
        let mut value = HeaderValue::from_str(value)
            .map_err(|_| refuse("the token has control characters".to_owned()))?;
        value.set_sensitive(true);
        Ok(ApiClient { authorization: Some(value), ..self })
    }

    /// Sends the header `Idempotency-Key` with each request.
    pub fn with_idempotency_key(self, idempotency_key: Option<String>) -> ApiClient {
        ApiClient { idempotency_key, ..self }
    }

    /// Moves the first server to the end of the list.
    pub fn prefer_next_server(&mut self) {
        self.servers.rotate_left(1);
    }

    /// The same client without a time limit for the responses of a server that is alive.
    pub fn without_timeout(&self) -> ApiClient {
        ApiClient { response_timeout: Duration::MAX, ..self.clone() }
    }

    /// Sends a `GET` request and decodes the response.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.document(Method::GET, path, empty_body()).await
    }

    /// Sends a `DELETE` request and decodes the response.
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.document(Method::DELETE, path, empty_body()).await
    }

    /// Sends a `POST` request and decodes the response.
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        self.document(Method::POST, path, json_body(body)?).await
    }

    /// Sends a `PUT` request and decodes the response.
    pub async fn put<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        self.document(Method::PUT, path, json_body(body)?).await
    }

    /// Sends a `PATCH` request and decodes the response.
    pub async fn patch<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        self.document(Method::PATCH, path, json_body(body)?).await
    }

    /// Sends a request whose response is a stream of lines.
    pub async fn stream(
        &self,
        method: Method,
        path: &str,
        body: RequestBody,
    ) -> Result<ResponseLines, Failure> {
        let (server, response) = self.send(method, path, body).await?;
        Ok(ResponseLines::new(server, response.into_body()))
    }

    /// Waits for `future`, and fails when the first server stops answering other requests.
    /// Silence alone does not show that, because a quota, a long query or an idle log also delays a response.
    async fn while_alive<T>(
        &self,
        future: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let probe = async || {
            let (_, sender) = connect_to_first(&self.servers, self.ca_pem()).await?;
            self.send_on(sender, Method::GET, "/livez", empty_body()).await
        };
        let silence = async {
            let mut failures = 0;
            while failures < PROBE_FAILURES_MAX {
                tokio::time::sleep(PROBE_INTERVAL).await;
                match tokio::time::timeout(PROBE_INTERVAL, Box::pin(probe())).await {
                    Ok(Ok(_)) => failures = 0,
                    Ok(Err(_)) => failures += 1,
                    Err(_) => break,
                }
            }
            format!(
                "{} does not answer new connections, so it is frozen, gone or at its limit; the outcome is unknown",
                self.servers[0]
            )
        };
        match select(pin!(future), pin!(silence)).await {
            Either::Left((result, _)) => result,
            Either::Right((message, _)) => Err(Failure::new(FailureStatus::Retryable, message)),
        }
    }

    async fn document<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: RequestBody,
    ) -> Result<T, Failure> {
        let exchange = async {
            let (server, response) = self.send(method, path, body).await?;
            server.while_alive(read_body(response)).await
        };
        let bytes =
            tokio::time::timeout(self.response_timeout, exchange).await.map_err(|_| {
                Failure::new(
                    FailureStatus::Retryable,
                    "the server did not answer within a minute; the outcome is unknown",
                )
            })??;
        serde_json::from_slice(&bytes).map_err(|error| {
            Failure::failed(format!("cannot decode the server's response: {error}"))
        })
    }

    /// Returns a client of the server that has answered, and its successful response.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: RequestBody,
    ) -> Result<(ApiClient, Response<Incoming>), Failure> {
        let (address, sender) = connect_to_first(&self.servers, self.ca_pem()).await?;
        let server = ApiClient { servers: vec![address.clone()], ..self.clone() };
        let exchange =
            async { success_response(server.send_on(sender, method, path, body).await?).await };
        let response = server.while_alive(exchange).await?;
        Ok((server, response))
    }

    /// `sender` is a connection to the first server.
    async fn send_on(
        &self,
        mut sender: SendRequest<RequestBody>,
        method: Method,
        path: &str,
        body: RequestBody,
    ) -> Result<Response<Incoming>, Failure> {
        let (server, mut request) = (&self.servers[0], Request::builder());
        if let Some(value) = &self.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        if let Some(key) = &self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        let request = request
            .method(method)
            .uri(path)
            .header("host", server.authority())
            .header("content-type", "application/json")
            .body(body)
            .map_err(Failure::failed)?;
        sender.send_request(request).await.map_err(|error| {
            Failure::new(
                FailureStatus::Retryable,
                format!("the connection to {server} broke: {error}; the outcome is unknown"),
            )
        })
    }
}

pub fn empty_body() -> RequestBody {
    Empty::new().boxed_unsync()
}

pub fn json_body(document: &impl Serialize) -> Result<RequestBody, Failure> {
    let json = serde_json::to_vec(document).map_err(Failure::failed)?;
    Ok(Full::new(Bytes::from(json)).boxed_unsync())
}

async fn success_response(response: Response<Incoming>) -> Result<Response<Incoming>, Failure> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let body = read_body(response).await?;
    match serde_json::from_slice::<ErrorResponse>(&body) {
        Ok(ErrorResponse { error }) => Err(Failure::from_server(&error.code, &error.message)),
        Err(_) if let Ok(error) = serde_json::from_slice(&body) => {
            Err(crate::schema::failure_of(status, error))
        }
        Err(_) if status == StatusCode::NOT_FOUND => {
            Err(Failure::failed("the server does not have this API; is it a Pyralog node?"))
        }
        Err(_) => Err(Failure::failed(format!("the server responded with {status}"))),
    }
}

async fn read_body(response: Response<Incoming>) -> Result<Bytes, Failure> {
    let body = http_body_util::Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
    let collected = body.collect().await;
    collected.map(|body| body.to_bytes()).map_err(|error| {
        Failure::new(FailureStatus::Retryable, format!("the response was interrupted: {error}"))
    })
}

/// Percent-encodes a name for a URL path. Invalid names are encoded too, so that the server can
/// report what is wrong with them.
pub fn encode_path_segment(name: &str) -> String {
    encode_path_bytes(name.as_bytes())
}

pub fn encode_path_bytes(bytes: &[u8]) -> String {
    let escape = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => char::from(byte).to_string(),
        // The segments "." and ".." have a special meaning in paths.
        b'.' if bytes != b"." && bytes != b".." => ".".to_owned(),
        _ => format!("%{byte:02X}"),
    };
    bytes.iter().map(|byte| escape(*byte)).collect()
}
