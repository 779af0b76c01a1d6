//! The context of handlers: the parts of the node, and the caller of the request.

use crate::error::HttpError;
use crate::limits::RequestSlots;
use crate::metrics;
use crate::server::HttpArguments;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use pyralog_access::{Caller, QuotaKind};
use pyralog_api::Readiness;
use pyralog_model::ErrorCode;
use pyralog_shen::Shen;
use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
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
    /// Who has sent the request. It may do nothing unless the context was extracted from a request.
    pub caller: Caller,
    pub slots: RequestSlots,
    /// Idle workers wait in their takes, and must not delay the acknowledgements of the others.
    pub take_slots: RequestSlots,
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
            take_slots: RequestSlots::new(&arguments.limits),
            arguments: Arc::new(arguments),
            own_path: own_path.into(),
            requests: Arc::default(),
            route_metrics: Arc::default(),
            next_partition: Arc::default(),
            is_for_peer: false,
            caller: Caller::default(),
            stopping,
        }
    }

    /// A copy of the readiness. A `borrow` holds a lock to the end of its statement, so a second
    /// one there can deadlock with a writer.
    pub fn current_readiness(&self) -> Readiness {
        let readiness = *self.readiness.borrow();
        match readiness {
            Readiness::Ready | Readiness::Copying if (self.obelisk_failure)().is_some() => {
                Readiness::Failed
            }
            _ => readiness,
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

    /// Waits until the caller has lost its login, or a right that the request has used.
    pub async fn revoked(&self) -> HttpError {
        if !self.caller.can_lose_rights() {
            std::future::pending::<()>().await;
        }
        self.caller.wait_until_revoked().await.into()
    }

    /// Waits until a stream must end, and returns why.
    pub async fn interrupted(&self) -> HttpError {
        tokio::select! {
            biased;
            error = self.stopped() => error,
            error = self.revoked() => error,
        }
    }

    /// Counts bytes against the caller's quota, and waits as long as the quota demands.
    pub async fn throttle(&self, kind: QuotaKind, bytes: usize) -> Result<(), HttpError> {
        tokio::select! {
            biased;
            () = self.caller.pay(kind, bytes) => Ok(()),
            error = self.interrupted() => Err(error),
        }
    }

    /// The same context with the caller of a request.
    pub fn of_request(&self, parts: &Parts) -> HttpContext {
        HttpContext { caller: parts.extensions.get().cloned().unwrap_or_default(), ..self.clone() }
    }
}

impl FromRequestParts<HttpContext> for HttpContext {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &HttpContext,
    ) -> Result<HttpContext, Infallible> {
        Ok(context.of_request(parts))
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
        parts: &mut Parts,
        context: &HttpContext,
    ) -> Result<WithLogs, HttpError> {
        let Some(shen) = context.shen.clone() else {
            let message = "this node is an Obelisk and has no logs; send the request to a Pyramid";
            return Err(HttpError::new(ErrorCode::NotSupported, message));
        };
        Ok(WithLogs(LogContext { context: context.of_request(parts), shen }))
    }
}
