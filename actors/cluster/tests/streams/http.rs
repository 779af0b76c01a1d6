//! HTTP requests over streams.

use super::node::Node;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Extension;
use axum::http::{Request, StatusCode};
use axum::routing::{get, post};
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, Empty, StreamBody};
use hyper::body::Frame;
use pyralog_cluster::{LinkRefusal, PeerHttpError, PeerIdentity, StreamError};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

const HTTP: u16 = 5;

/// The server's counts of chunks that were produced, and of handlers that never answer.
#[derive(Clone, Default)]
struct Counts {
    chunks: Arc<AtomicU64>,
    stuck: Arc<AtomicU64>,
}

impl Counts {
    async fn wait_until_stuck(&self, wanted: u64) {
        while self.stuck.load(Ordering::SeqCst) != wanted {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

/// Counts a handler until it is dropped.
struct StuckHandler(Arc<AtomicU64>);

impl Drop for StuckHandler {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

fn router(counts: &Counts) -> Router {
    let Counts { chunks, stuck } = counts.clone();
    let endless = move || async move {
        Body::from_stream(stream::repeat_with(move || {
            chunks.fetch_add(1, Ordering::SeqCst);
            Ok::<_, Infallible>(Bytes::from(vec![1; 64 << 10]))
        }))
    };
    let stuck = move || async move {
        stuck.fetch_add(1, Ordering::SeqCst);
        let _counted = StuckHandler(stuck);
        std::future::pending::<()>().await;
    };
    Router::new()
        .route(
            "/peer",
            get(|Extension(peer): Extension<PeerIdentity>| async move {
                format!("{} {}", peer.store.0, peer.address)
            }),
        )
        .route("/echo", post(|body: Body| async move { body }))
        .route("/endless", get(endless))
        .route("/stuck", get(stuck))
}

fn request(path: &str) -> Request<Empty<Bytes>> {
    Request::get(path).body(Empty::new()).unwrap()
}

#[pyralog_scheduler::test]
async fn connections_are_used_for_many_requests() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    two.links.serve_http(HTTP, router(&Counts::default()));
    let client = one.links.http_client(HTTP);
    let mut answers = BTreeSet::new();
    for _ in 0..50 {
        let response = client.clone().send(&two.address, request("/peer")).await.unwrap();
        assert_eq!(response.extensions().get::<PeerIdentity>().unwrap().store.0, 2);
        answers.insert(response.into_body().collect().await.unwrap().to_bytes());
        // A task returns the connection to the pool. On the only thread, it runs before the timer.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(answers.len(), 1, "{answers:?}");
    assert!(answers.iter().all(|answer| answer.starts_with(b"1 127.0.0.1:")), "{answers:?}");
    let response = client.send(&two.address, request("/nothing?a=b")).await.unwrap();
    assert_eq!(response.status(), StatusCode::NOT_FOUND);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_of_unknown_length_are_streamed_in_both_directions() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    two.links.serve_http(HTTP, router(&Counts::default()));
    let (sender, receiver) = mpsc::channel::<Bytes>(1);
    let frames = stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|bytes| (Ok::<_, Infallible>(Frame::data(bytes)), receiver))
    });
    let request = Request::post("/echo").body(StreamBody::new(frames)).unwrap();
    let response = one.links.http_client(HTTP).send(&two.address, request).await.unwrap();
    let mut body = response.into_body().into_data_stream();
    // Each chunk comes back before the next one is sent.
    for length in [1, 70_000, 3] {
        sender.send(vec![length as u8; length].into()).await.unwrap();
        let mut received = 0;
        while received < length {
            received += body.next().await.unwrap().unwrap().len();
        }
        assert_eq!(received, length);
    }
    drop(sender);
    assert!(body.next().await.is_none());
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_waits_for_a_client_that_does_not_read() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let counts = Counts::default();
    two.links.serve_http(HTTP, router(&counts));
    let client = one.links.http_client(HTTP);
    let response = client.send(&two.address, request("/endless")).await.unwrap();
    let mut before = u64::MAX;
    let produced = || counts.chunks.load(Ordering::SeqCst);
    while before != produced() {
        before = produced();
        assert!(before < 1_600, "only the buffers of the kernel take bytes");
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    let mut body = response.into_body().into_data_stream();
    while produced() == before {
        body.next().await.unwrap().unwrap();
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_is_dropped_when_its_client_gives_up() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let counts = Counts::default();
    two.links.serve_http(HTTP, router(&counts));
    let client = one.links.http_client(HTTP);
    tokio::select! {
        _ = client.send(&two.address, request("/stuck")) => panic!("there is no answer"),
        () = counts.wait_until_stuck(1) => (),
    }
    counts.wait_until_stuck(0).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_tell_whether_the_request_was_sent() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let client = one.links.http_client(HTTP);
    let there = two.address.clone();
    let refused = client.send(&there, request("/peer")).await.unwrap_err();
    let no_service = StreamError::Refused(LinkRefusal::NoSuchService);
    assert_eq!(refused, PeerHttpError::NotSent(no_service));
    let counts = Counts::default();
    two.links.serve_http(HTTP, router(&counts));
    client.send(&there, request("/peer")).await.unwrap();
    let stopping = async {
        counts.wait_until_stuck(1).await;
        two.stop().await;
    };
    let (lost, ()) = tokio::join!(client.send(&there, request("/stuck")), stopping);
    let lost = lost.unwrap_err();
    assert!(matches!(lost, PeerHttpError::Unknown(_)), "{lost:?}");
    for endpoint in [there.as_str(), "no address", ""] {
        let unreachable = client.send(endpoint, request("/peer")).await.unwrap_err();
        let is_unreachable =
            matches!(unreachable, PeerHttpError::NotSent(StreamError::Unreachable(_)));
        assert!(is_unreachable, "{endpoint}: {unreachable:?}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_requests_can_start_at_once() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let counts = Counts::default();
    two.links.serve_http(HTTP, router(&counts));
    let client = one.links.http_client(HTTP);
    let waiting = (0..300).map(|_| client.send(&two.address, request("/stuck")));
    tokio::select! {
        (answer, ..) = futures::future::select_all(waiting.map(Box::pin)) => panic!("{answer:?}"),
        () = counts.wait_until_stuck(300) => (),
    }
}
