//! Which requests are admitted: the check of their origin, and the limit of concurrent requests.

use super::TestServer;
use crate::HttpLimits;
use crate::context::HttpContext;
use crate::permission::{Permission, check_permission};
use crate::request::JsonBody;
use axum::body::{Body, Bytes};
use axum::http::Request;
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::{MethodRouter, post};
use axum::{Extension, Json, Router};
use futures::stream;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use pyralog_access::Caller;
use std::convert::Infallible;
use std::time::Duration;

async fn send(server: &TestServer, request: Request<Body>) -> Response {
    TowerToHyperService::new(server.router.clone()).call(request).await.unwrap()
}

fn request(path: &str, headers: &[(&str, &str)], body: Body) -> Request<Body> {
    let start = Request::builder().method("POST").uri(path);
    headers
        .iter()
        .fold(start, |request, (name, value)| request.header(*name, *value))
        .body(body)
        .unwrap()
}

/// A body that never ends.
fn half_sent() -> Body {
    let start = stream::once(async { Ok::<_, Infallible>(Bytes::from_static(b"{\"count\"")) });
    Body::from_stream(futures::StreamExt::chain(start, stream::pending()))
}

#[pyralog_scheduler::test]
async fn page_of_another_site_cannot_change_anything() {
    let server = TestServer::new();
    let local = ("host", "127.0.0.1:7071");
    for headers in [
        [local, ("origin", "https://example.net")],
        [local, ("sec-fetch-site", "cross-site")],
        [("host", "rebound.example.net"), ("content-type", "text/plain")],
    ] {
        let create = Body::from("{\"name\":\"tickets\"}");
        assert_eq!(send(&server, request("/v1/counters", &headers, create)).await.status(), 403);
    }
    let (_, list) = server.json("GET", "/v1/counters", serde_json::Value::Null).await;
    assert_eq!(list["counters"], serde_json::json!([]));
    let create = Body::from("{\"name\":\"tickets\"}");
    let own = [local, ("origin", "http://127.0.0.1:7071")];
    assert_eq!(send(&server, request("/v1/counters", &own, create)).await.status(), 201);
}

#[pyralog_scheduler::test]
async fn probes_can_use_any_host_name() {
    let server = TestServer::new();
    for path in ["/livez", "/readyz", "/startupz"] {
        let probe = Request::get(path).header("host", "pyralog.example.com");
        let response = send(&server, probe.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), 200, "{path}");
    }
}

#[pyralog_scheduler::test]
async fn stalled_requests_time_out_and_do_not_block_probes() {
    let limits = HttpLimits {
        requests_max: 2,
        request_wait_max: Duration::from_millis(20),
        document_timeout: Duration::from_millis(500),
        ..HttpLimits::default()
    };
    let server = TestServer::with_limits(None, limits);
    let stalled = [(); 2].map(|()| {
        let service = TowerToHyperService::new(server.router.clone());
        tokio::spawn(async move {
            service.call(request("/v1/ids", &[], half_sent())).await.unwrap().status()
        })
    });
    // Until both stalled requests have their slots.
    let error = loop {
        let response = server.json("POST", "/v1/ids", serde_json::Value::Null).await;
        if response.0 != 200 {
            break response;
        }
    };
    assert_eq!(TestServer::error(error), (429, "overloaded".into()));
    assert_eq!(server.text("GET", "/readyz", "").await, (200, "ready\n".into()));
    for request in stalled {
        assert_eq!(request.await.unwrap(), 408);
    }
    assert_eq!(server.text("POST", "/v1/ids", "").await.0, 200);
}

#[pyralog_scheduler::test]
async fn a_handler_cannot_forget_the_check_of_its_route() {
    let with = |handler: MethodRouter<HttpContext>, permission: Permission| {
        handler.route_layer(from_fn_with_state(permission, check_permission))
    };
    let echo = async |JsonBody(value): JsonBody<u8>| Json(value);
    let mut server = TestServer::new();
    server.router = Router::new()
        .route("/login", with(post(echo), Permission::Login))
        .route("/list", with(post(echo), Permission::List))
        .route("/body", with(post(echo), Permission::OnBody))
        .route("/unread", with(post(async || ()), Permission::OnBody))
        .layer(Extension(Caller::node()))
        .with_state(server.context.clone());
    for (path, status) in [("/login", 200), ("/list", 500), ("/body", 500), ("/unread", 500)] {
        assert_eq!(server.text("POST", path, "7").await.0, status, "{path}");
    }
}
