//! Accepts connections and serves HTTP/1.1 on each.

use crate::limits::HttpLimits;
use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use pyralog_listener::{IncomingConnection, Listener, WriteTimeout};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Accepts connections until `stop` turns true, then waits for open requests to end.
pub async fn accept(
    listener: Listener,
    router: Router,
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
        let (router, limits, stop) = (router.clone(), limits.clone(), stop.clone());
        connections.spawn(async move {
            serve(incoming, router, &limits, stop).await;
            drop(permit);
        });
    }
    let drained = async { while connections.join_next().await.is_some() {} };
    // After the timeout, the drop of the set closes the remaining connections.
    let _ = tokio::time::timeout(limits.drain_timeout, drained).await;
}

async fn serve(
    incoming: IncomingConnection,
    router: Router,
    limits: &HttpLimits,
    mut stop: watch::Receiver<bool>,
) {
    let stream = match incoming.open().await {
        Ok(stream) => TokioIo::new(WriteTimeout::new(stream, limits.write_timeout)),
        Err(error) => return tracing::debug!(%error, "an HTTP connection could not be opened"),
    };
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_timeout)
        .max_buf_size(limits.head_bytes_max)
        .serve_connection(stream, TowerToHyperService::new(router));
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
