//! What a request must pass before its handler: the origin, the login and a free slot.

use crate::connections::HttpClient;
use crate::context::HttpContext;
use crate::error::HttpError;
use crate::limits::hold_slot;
use crate::{console, web_origin};
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use pyralog_access::{Access, Caller, ClientInfo, LoginToken};
use pyralog_model::{ApiError, ErrorCode};
use std::sync::atomic::Ordering;

/// The middleware of all requests. It counts them, and adds their callers.
pub async fn admit(
    State(context): State<HttpContext>,
    Extension(client): Extension<HttpClient>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    context.requests.fetch_add(1, Ordering::Relaxed);
    // Probes use any host name and change nothing, and must always be answered.
    if matches!(request.uri().path(), "/livez" | "/readyz" | "/startupz") {
        request.extensions_mut().insert(Caller::default());
        return Ok(next.run(request).await);
    }
    let is_scraper = request.uri().path() == "/metrics";
    let names = &context.node_info.http_hosts;
    let origin = web_origin::check(request.method(), request.uri(), request.headers(), names);
    // A scraper with a login may use any host name, because a web page of another site has no login.
    let refusal_without_login = match origin {
        Err(refusal) if !is_scraper => return Err(refusal),
        origin => origin.err(),
    };
    if console::has_path(request.uri().path()) {
        request.extensions_mut().insert(Caller::default());
        return Ok(next.run(request).await);
    }
    let caller = login(&context.access, &client.info, request.headers()).await?;
    if let Some(refusal) = refusal_without_login.filter(|_| caller.is_anonymous()) {
        return Err(refusal);
    }
    client.login.set_done();
    request.extensions_mut().insert(caller);
    if is_scraper {
        return Ok(next.run(request).await);
    }
    let path = request.uri().path();
    let is_take = path.starts_with("/v1/groups/") && path.ends_with("/take");
    let slot = if is_take { &context.take_slots } else { &context.slots }.acquire().await?;
    Ok(hold_slot(slot, next.run(request).await))
}

async fn login(
    access: &Access,
    client: &ClientInfo,
    headers: &HeaderMap,
) -> Result<Caller, ApiError> {
    if access.is_secure() {
        client.check_is_private()?;
    }
    let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let (scheme, credentials) =
        header.and_then(|header| header.split_once(' ')).unwrap_or_default();
    let credentials = credentials.trim();
    // A proxy in front of a node without users may send credentials that are not meant for the node.
    let is_for_node = access.is_in_use() || credentials.starts_with(LoginToken::PREFIX);
    if is_for_node && scheme.eq_ignore_ascii_case("bearer") {
        access.login_with_token(client, credentials).await
    } else if is_for_node && scheme.eq_ignore_ascii_case("basic") {
        let decoded = BASE64_STANDARD
            .decode(credentials)
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok());
        let (user, password) =
            decoded.as_deref().and_then(|text| text.split_once(':')).ok_or_else(|| {
                ApiError::new(
                    ErrorCode::Unauthenticated,
                    "the Basic credentials are not USER:PASSWORD in Base64",
                )
            })?;
        access.login_with_password(client, user, password.as_bytes()).await
    } else {
        access.login_without_credentials(client).await
    }
}
