//! The paths of the server, and the context of their handlers.

use crate::error::HttpError;
use crate::limits::{RequestSlots, hold_slot};
use crate::server::HttpArguments;
use crate::{
    actors, backups, cluster, counters, groups, health, ids, leases, logs, metrics, nodes,
    obelisks, programs, records, sql, status, triggers, web_origin,
};
use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use pyralog_model::ErrorCode;
use pyralog_shen::Shen;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// The context of all handlers. Clones are cheap.
#[derive(Clone)]
pub struct HttpContext {
    arguments: Arc<HttpArguments>,
    /// The path of the HTTP server in the supervision tree.
    pub own_path: Arc<str>,
    /// The requests since the actor was started.
    pub requests: Arc<AtomicU64>,
    pub route_metrics: Arc<metrics::RouteMetrics>,
    /// Distributes records without a key over the partitions.
    pub next_partition: Arc<AtomicU64>,
    /// True for requests that another node has forwarded.
    pub is_for_peer: bool,
    slots: RequestSlots,
    /// Turns true when the server is stopped.
    stopping: watch::Receiver<bool>,
}

impl HttpContext {
    pub fn new(
        arguments: HttpArguments,
        own_path: &str,
        stopping: watch::Receiver<bool>,
    ) -> HttpContext {
        HttpContext {
            slots: RequestSlots::new(&arguments.limits),
            arguments: Arc::new(arguments),
            own_path: own_path.into(),
            requests: Arc::default(),
            route_metrics: Arc::default(),
            next_partition: Arc::default(),
            is_for_peer: false,
            stopping,
        }
    }

    /// Waits until the server is stopped. Returns the error that ends open streams.
    pub async fn stopped(&self) -> HttpError {
        let mut stopping = self.stopping.clone();
        // An error means that the actor has ended, which stops the server, too.
        let _ = stopping.wait_for(|stop| *stop).await;
        let message = "the node is stopping, so the stream ends here; continue when it is back";
        HttpError::new(ErrorCode::Unavailable, message)
    }
}

impl Deref for HttpContext {
    type Target = HttpArguments;
    fn deref(&self) -> &HttpArguments {
        &self.arguments
    }
}

#[derive(Clone)]
pub struct LogContext {
    context: HttpContext,
    pub shen: Shen,
}

impl Deref for LogContext {
    type Target = HttpContext;
    fn deref(&self) -> &HttpContext {
        &self.context
    }
}

/// Extracts the context of a handler of logs. Fails on a node without logs.
pub struct WithLogs(pub LogContext);

impl FromRequestParts<HttpContext> for WithLogs {
    type Rejection = HttpError;

    async fn from_request_parts(
        _: &mut Parts,
        context: &HttpContext,
    ) -> Result<WithLogs, HttpError> {
        let Some(shen) = context.shen.clone() else {
            let message = "this node is an Obelisk and has no logs; send the request to a Pyramid";
            return Err(HttpError::new(ErrorCode::NotSupported, message));
        };
        Ok(WithLogs(LogContext { context: context.clone(), shen }))
    }
}

pub fn router(context: HttpContext) -> Router {
    let body_limit = DefaultBodyLimit::max(context.limits.body_bytes_max);
    Router::new()
        .route("/livez", get(health::live))
        .route("/readyz", get(health::ready))
        .route("/startupz", get(health::started))
        .route("/metrics", get(metrics::metrics))
        .route("/v1/status", get(status::status))
        .route("/v1/cluster", get(cluster::describe))
        .route("/v1/cluster/level", post(cluster::raise_level))
        .route("/v1/cluster/planner", get(cluster::planner))
        .route("/v1/cluster/settings", get(cluster::settings).patch(cluster::change_settings))
        .route("/v1/logs", get(logs::list).post(logs::create))
        .route("/v1/logs/{name}", get(logs::describe).patch(logs::alter).delete(logs::delete))
        .route("/v1/logs/{name}/records", get(records::consume).post(records::produce))
        .route("/v1/logs/{name}/keys/", get(records::find))
        .route("/v1/logs/{name}/keys/{*key}", get(records::find))
        .route("/v1/ids", post(ids::ids))
        .route("/v1/timestamps/unique", post(ids::unique_timestamp))
        .route("/v1/timestamps/causal", post(ids::causal_timestamp))
        .route("/v1/timestamps/strict", post(ids::strict_timestamps))
        .route("/v1/transactions", post(ids::transaction_id))
        .route("/v1/leases/{name}", get(leases::describe))
        .route("/v1/leases/{name}/acquire", post(leases::acquire))
        .route("/v1/leases/{name}/renew", post(leases::renew))
        .route("/v1/leases/{name}/release", post(leases::release))
        .route("/v1/nodes", get(nodes::list))
        .route("/v1/nodes/{name}", delete(nodes::remove))
        .route("/v1/nodes/{name}/drain", post(nodes::drain).delete(nodes::cancel_drain))
        .route("/v1/nodes/{name}/replace", post(nodes::replace))
        .route("/v1/nodes/{name}/recover", post(nodes::recover))
        .route("/v1/obelisks", get(obelisks::list))
        .route("/v1/obelisks/{name}", post(obelisks::add).delete(obelisks::remove))
        .route("/v1/counters", get(counters::list).post(counters::create))
        .route("/v1/counters/{name}", get(counters::describe).post(counters::next_values))
        .route("/v1/counters/{name}/raise", post(counters::raise))
        .route("/v1/sql", post(sql::run))
        .merge(group_routes().route_layer(middleware::from_fn_with_state(
            context.clone(),
            groups::forward_to_coordinator,
        )))
        .route("/v1/groups", get(groups::list))
        .route("/v1/actors", get(actors::tree))
        .route("/v1/actors/{*name}", get(actors::messages::list).post(actors::messages::send))
        .merge(programs::routes())
        .merge(backups::routes())
        .merge(triggers::routes())
        .route("/v1/debug/kill", post(actors::kill))
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(not_found)
        .layer(body_limit)
        .layer(middleware::from_fn_with_state(context.clone(), admit))
        .layer(middleware::from_fn_with_state(context.clone(), metrics::measure))
        .with_state(context)
}

/// The paths of single consumer groups.
fn group_routes() -> Router<HttpContext> {
    Router::new()
        .route("/v1/groups/{name}", get(groups::describe).delete(groups::delete))
        .route("/v1/groups/{name}/offsets", post(groups::reset_offsets))
}

/// The paths that other nodes forward to this one. They have no limits of their own, because the
/// requests are limited where they come from.
pub fn peer_router(context: HttpContext) -> Router {
    let context = HttpContext { is_for_peer: true, ..context };
    group_routes()
        .route("/v1/groups", get(groups::list))
        .route("/v1/nodes/{name}/recover", post(nodes::recover))
        .with_state(context)
}

/// Counts every request. Requests of the API must also come from an allowed origin, and wait for a
/// free slot.
async fn admit(State(context): State<HttpContext>, request: Request, next: Next) -> Response {
    context.requests.fetch_add(1, Ordering::Relaxed);
    // Probes and scrapers use any host name and change nothing, and must always be answered.
    if matches!(request.uri().path(), "/livez" | "/readyz" | "/startupz" | "/metrics") {
        return next.run(request).await;
    }
    let names = &context.node_info.http_hosts;
    let (method, uri, headers) = (request.method(), request.uri(), request.headers());
    if let Err(error) = web_origin::check(method, uri, headers, names) {
        return error.into_response();
    }
    match context.slots.acquire().await {
        Ok(slot) => hold_slot(slot, next.run(request).await),
        Err(error) => error.into_response(),
    }
}

async fn not_found(uri: Uri) -> HttpError {
    let message = format!(
        "there is no {} here; the paths are /v1/status, /v1/cluster, /v1/logs, /v1/logs/{{name}}, \
         /v1/logs/{{name}}/records, /v1/logs/{{name}}/keys/{{key}}, /v1/ids, \
         /v1/timestamps/unique, /v1/timestamps/causal, /v1/timestamps/strict, /v1/transactions, \
         /v1/leases/{{name}}, /v1/leases/{{name}}/acquire, /v1/leases/{{name}}/renew, \
         /v1/leases/{{name}}/release, /v1/obelisks, /v1/obelisks/{{name}}, /v1/counters, \
         /v1/counters/{{name}}, /v1/groups, /v1/groups/{{name}}, /v1/groups/{{name}}/offsets, \
         /v1/sql, /v1/actors, /v1/actors/{{name}}, /v1/programs, /v1/programs/{{name}}, \
         /v1/triggers, /v1/backup, /v1/debug/kill, /livez, /readyz, /startupz and /metrics",
        uri.path()
    );
    HttpError::invalid(message).with_status(StatusCode::NOT_FOUND)
}

async fn method_not_allowed(method: Method, uri: Uri) -> HttpError {
    let message =
        format!("{} does not support {method}; the header 'Allow' lists its methods", uri.path());
    HttpError::invalid(message).with_status(StatusCode::METHOD_NOT_ALLOWED)
}
