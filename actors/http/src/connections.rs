//! Accepts connections and serves HTTP/1.1 on each, with or without TLS.

use crate::limits::HttpLimits;
use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use pyralog_access::{Access, ClientInfo, LOGIN_TIMEOUT};
use pyralog_listener::{IncomingConnection, Listener, PendingLogin, WriteTimeout};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The client of a connection. Each of its requests has this as an extension.
#[derive(Clone)]
pub struct HttpClient {
    pub info: Arc<ClientInfo>,
    pub login: Arc<FirstLogin>,
}

/// The routes of one port.
#[derive(Clone)]
pub struct PortRouter {
    pub router: Router,
    /// The port has only the schema registry, without its prefix.
    pub is_registry: bool,
}

/// The first request of a connection with a valid login.
#[derive(Default)]
pub struct FirstLogin {
    is_done: AtomicBool,
    pending: PendingLogin,
}

impl FirstLogin {
    pub fn set_done(&self) {
        if !self.is_done.swap(true, Ordering::Relaxed) {
            self.pending.end();
        }
    }

    /// Returns if the login does not come in time.
    async fn missed(&self) {
        let _ = timeout(LOGIN_TIMEOUT, self.pending.displaced()).await;
        if self.is_done.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }
}

/// Accepts connections until `stop` turns true, then waits for open requests to end.
pub async fn accept(
    listener: Listener,
    router: PortRouter,
    access: Access,
    limits: HttpLimits,
    mut stop: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    loop {
        let (incoming, permit) = tokio::select! {
            () = stopped(&mut stop) => break,
            // Remove ended tasks from the set.
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept_within_limits() => accepted,
        };
        let (router, access, limits, stop) =
            (router.clone(), access.clone(), limits.clone(), stop.clone());
        let pending = permit.expect_login(access.is_secure());
        let login = Arc::new(FirstLogin { is_done: AtomicBool::new(!access.is_secure()), pending });
        connections.spawn(async move {
            tokio::select! {
                () = serve(incoming, router, &access, &login, &limits, stop) => {}
                () = login.missed() => {}
            }
            drop(permit);
        });
    }
    let drained = async { while connections.join_next().await.is_some() {} };
    // After the timeout, the drop of the set closes the remaining connections.
    let _ = timeout(limits.drain_timeout, drained).await;
}

async fn serve(
    incoming: IncomingConnection,
    PortRouter { router, is_registry }: PortRouter,
    access: &Access,
    login: &Arc<FirstLogin>,
    limits: &HttpLimits,
    mut stop: watch::Receiver<bool>,
) {
    let opened = tokio::select! {
        opened = timeout(limits.head_timeout, access.open(incoming, "http")) => opened,
        () = stopped(&mut stop) => return,
    };
    let (stream, info) = match opened.map_err(std::io::Error::from).flatten() {
        Ok((stream, info)) => (TokioIo::new(WriteTimeout::new(stream, limits.write_timeout)), info),
        Err(error) => return tracing::debug!(%error, "an HTTP connection could not be opened"),
    };
    let client = HttpClient { info: Arc::new(info), login: Arc::clone(login) };
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(client.clone());
        if let Some(uri) = crate::registry::routed_uri(request.uri(), is_registry) {
            *request.uri_mut() = uri;
        }
        routes.call(request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_timeout)
        // A read can exceed the size of the buffer, so that size alone is no exact limit.
        .max_header_size(limits.head_bytes_max)
        .max_buf_size(limits.head_bytes_max)
        .serve_connection(stream, service);
    tokio::pin!(connection);
    let outcome = tokio::select! {
        outcome = connection.as_mut() => outcome,
        () = stopped(&mut stop) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!(%error, "an HTTP connection ended early");
    }
}

/// Waits until the server is stopped, or its actor is killed.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    // The guard that `wait_for` returns must not be held across another wait.
    drop(stop.wait_for(|stop| *stop).await);
}
