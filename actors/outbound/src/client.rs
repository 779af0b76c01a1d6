//! One attempt of a request.

use crate::request::SECRET_PREFIX;
use crate::retries::is_transient_status;
use crate::{HttpRequest, HttpResponse, OutboundHosts, OutboundSecrets};
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_model::{ApiError, ErrorCode};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{CONTENT_LENGTH, HeaderName, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Request};
use std::error::Error;
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use url::Url;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response, with its headers.
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// The client sets these headers. Another `Host` could reach a service that is not allowed.
const OWN_HEADERS: [&str; 5] =
    ["host", "content-length", "transfer-encoding", "connection", "upgrade"];

/// Headers with the names of their secrets.
type SecretHeaders<'a> = Vec<(HeaderName, &'a str)>;

/// Reaches outside services. Simulations have a client of their own.
pub trait OutboundClient: Debug + Send + Sync {
    /// Checks a request without sending it. Returns its service as `host:port`.
    ///
    /// # Errors
    /// `request-invalid` names what is wrong or not allowed.
    fn check(&self, request: &HttpRequest) -> Result<String, ApiError>;

    /// Sends a request once.
    fn send<'a>(
        &'a self,
        request: &'a HttpRequest,
    ) -> BoxFuture<'a, Result<HttpResponse, AttemptError>>;
}

/// Why an attempt has no response. The text has no URL, which may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttemptError {
    /// The service has not got the request. A later attempt may succeed.
    NotSent(String),
    /// The service may have got the request. A later attempt may succeed.
    Transient(String),
    /// A later attempt would have the same result.
    Final(String),
}

/// The client for real services.
#[derive(Debug, Default)]
pub struct HttpClient {
    hosts: Arc<OutboundHosts>,
    secrets_file: Option<PathBuf>,
    /// It is built for the first request, because that reads the system's certificates.
    client: OnceLock<Client>,
}

impl HttpClient {
    /// A client for these hosts.
    pub fn new(hosts: OutboundHosts, secrets_file: Option<PathBuf>) -> HttpClient {
        HttpClient { hosts: Arc::new(hosts), secrets_file, client: OnceLock::new() }
    }

    /// Also returns the headers that the request still lacks, with the names of their secrets.
    fn build<'a>(&self, given: &'a HttpRequest) -> Result<(Request, SecretHeaders<'a>), String> {
        let url =
            Url::parse(&given.url).map_err(|error| format!("its URL is not valid: {error}"))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err("its URL must begin with http:// or https://".to_owned());
        } else if !url.username().is_empty() || url.password().is_some() {
            return Err("its URL has a user; use the header Authorization".to_owned());
        } else if !self.hosts.allows(&url) {
            let service = service_of(&url);
            return Err(format!("{service} is not in outbound_hosts; add it on every Pyramid"));
        }
        let method = Method::from_bytes(given.method.as_bytes()).ok();
        let method = method.filter(|it| it != Method::CONNECT).ok_or("its method is not valid")?;
        let (mut request, mut secret_headers) = (Request::new(method, url), Vec::new());
        for (stored_name, text) in &given.headers {
            let secret_name = stored_name.strip_prefix(SECRET_PREFIX);
            let name = secret_name.unwrap_or(stored_name);
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(text).ok());
            let header = header.filter(|(name, _)| !OWN_HEADERS.contains(&name.as_str()));
            let (name, value) =
                header.ok_or_else(|| format!("it cannot have this header {name:?}"))?;
            match secret_name {
                Some(_) => secret_headers.push((name, text.as_str())),
                None => drop(request.headers_mut().append(name, value)),
            }
        }
        if !secret_headers.is_empty() && self.secrets_file.is_none() {
            return Err("it names a secret; set outbound_secrets_file on every Pyramid".to_owned());
        }
        // The library omits this header for an empty body, and some servers then answer 411.
        if given.body.is_empty()
            && [Method::POST, Method::PUT, Method::PATCH].contains(request.method())
        {
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        *request.body_mut() = Some(given.body.clone().into());
        Ok((request, secret_headers))
    }

    /// Reads the secrets for each attempt, so a changed file needs no restart.
    async fn build_with_secrets(&self, given: &HttpRequest) -> Result<Request, String> {
        let (mut request, headers) = self.build(given)?;
        let Some(path) = self.secrets_file.clone().filter(|_| !headers.is_empty()) else {
            return Ok(request);
        };
        let secrets = tokio::task::spawn_blocking(move || OutboundSecrets::read(&path)).await;
        let secrets = secrets.map_err(|error| error.to_string())??;
        for (header, name) in headers {
            let value = secrets.find(request.url(), name).ok_or_else(|| {
                let service = service_of(request.url());
                format!("outbound_secrets_file has no secret {name:?} for {service}")
            })?;
            request.headers_mut().append(header, value);
        }
        Ok(request)
    }

    fn client(&self) -> Result<&Client, reqwest::Error> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let builder = || {
            Client::builder()
                .no_proxy()
                .redirect(Policy::none())
                .dns_resolver(CheckedResolver(Arc::clone(&self.hosts)))
                .connect_timeout(CONNECT_TIMEOUT)
                .timeout(ATTEMPT_TIMEOUT)
                .user_agent("pyralog")
        };
        // A system without certificates can still use plain HTTP.
        let client = builder().build().or_else(|_| builder().tls_certs_only([]).build())?;
        Ok(self.client.get_or_init(|| client))
    }

    async fn attempt(&self, request: &HttpRequest) -> Result<HttpResponse, AttemptError> {
        let request = self.build_with_secrets(request).await.map_err(AttemptError::NotSent)?;
        let mut response =
            self.client().map_err(transient)?.execute(request).await.map_err(transient)?;
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let headers: Vec<_> = response
            .headers()
            .iter()
            .map(|(name, value)| (name.to_string(), text(value)))
            .collect();
        let header_bytes: usize =
            headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let (status, mut body) = (response.status(), Vec::new());
        // The body of a response that is repeated is of no use.
        if is_transient_status(status.as_u16()) {
            return Ok(HttpResponse { status: status.as_u16(), headers, body });
        }
        while header_bytes + body.len() <= RESPONSE_BYTES_MAX {
            let Some(chunk) = response.chunk().await.map_err(transient)? else {
                return Ok(HttpResponse { status: status.as_u16(), headers, body });
            };
            body.extend_from_slice(&chunk);
        }
        Err(AttemptError::Final(format!(
            "the response with the status {status} has more than {} KiB",
            RESPONSE_BYTES_MAX >> 10
        )))
    }
}

impl OutboundClient for HttpClient {
    fn check(&self, request: &HttpRequest) -> Result<String, ApiError> {
        self.build(request).map(|(request, _)| service_of(request.url())).map_err(|cause| {
            ApiError::new(
                ErrorCode::RequestInvalid,
                format!("an HTTP request cannot be sent: {cause}"),
            )
        })
    }

    fn send<'a>(
        &'a self,
        request: &'a HttpRequest,
    ) -> BoxFuture<'a, Result<HttpResponse, AttemptError>> {
        self.attempt(request).boxed()
    }
}

fn service_of(url: &Url) -> String {
    format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(0))
}

/// The innermost error has the cause.
fn transient(error: reqwest::Error) -> AttemptError {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    if error.is_connect() { AttemptError::NotSent(cause) } else { AttemptError::Transient(cause) }
}

/// Checks the addresses that the client then connects to, so a name cannot change in between.
struct CheckedResolver(Arc<OutboundHosts>);

impl Resolve for CheckedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let hosts = Arc::clone(&self.0);
        Box::pin(async move {
            let name = name.as_str();
            let found = tokio::net::lookup_host((name, 0)).await?;
            let (allowed, refused): (Vec<_>, Vec<_>) =
                found.partition(|address| hosts.allows_address(name, address.ip()));
            match refused.first().filter(|_| allowed.is_empty()) {
                Some(local) => {
                    let local = local.ip();
                    Err(format!(
                        "{name} has the local address {local}, which is not in outbound_hosts"
                    )
                    .into())
                }
                None => Ok(Box::new(allowed.into_iter()) as Addrs),
            }
        })
    }
}
