//! Sends requests to the HTTP server of an Obelisk, without a socket.

mod admission;
mod sql;

use crate::connections::HttpClient;
use crate::context::HttpContext;
use crate::routes::router;
use crate::{HttpArguments, HttpLimits, NodeInfo, Readiness};
use axum::Router;
use axum::body::Body;
use axum::http::Request;
use futures::StreamExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use pyralog_access::{Access, ClientInfo};
use pyralog_directory::{DirectoryCommand, Roles};
use pyralog_env::{Clock, RealClock, RealEntropy};
use pyralog_model::{BootNumber, ClusterId, NodeName, ScarabId, StartToken, StoreId};
use pyralog_pharaoh::simulated::{SimBehaviour, SimObelisk};
use pyralog_pharaoh::{DirectoryHub, ObeliskRequest, ObeliskService, Pharaoh, PharaohOptions};
use pyralog_query::Queries;
use serde_json::{Value, json};
use std::net::TcpListener;
use std::sync::Arc;
use tokio::sync::watch;

struct TestServer {
    obelisk: SimObelisk,
    context: HttpContext,
    router: Router,
    readiness: watch::Sender<Readiness>,
    obelisk_failure: watch::Sender<Option<String>>,
    stop: watch::Sender<bool>,
}

impl TestServer {
    fn new() -> TestServer {
        TestServer::with_queries(None)
    }

    fn with_queries(queries: Option<Queries>) -> TestServer {
        TestServer::with_limits(queries, HttpLimits::default())
    }

    fn with_limits(queries: Option<Queries>, limits: HttpLimits) -> TestServer {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let obelisk = SimObelisk::new(ClusterId(9), Arc::clone(&clock));
        let hub = DirectoryHub::default();
        tokio::spawn(publish_directory(obelisk.clone(), hub.clone()));
        let pharaoh = Pharaoh::new(PharaohOptions {
            endpoints: vec![obelisk.endpoint()],
            hub,
            clock: Arc::clone(&clock),
            entropy: Arc::new(RealEntropy),
        });
        let (readiness, readiness_seen) = watch::channel(Readiness::Ready);
        let (obelisk_failure, failure_seen) = watch::channel(None);
        let (stop, stopping) = watch::channel(false);
        let arguments = HttpArguments {
            access: Access::new(
                Default::default(),
                pharaoh.hub().clone(),
                Arc::clone(&clock),
                Arc::new(RealEntropy),
            ),
            backups: None,
            mirrors: None,
            registry: None,
            shares: None,
            registry_listener: None,
            listener: Arc::new(TcpListener::bind("127.0.0.1:0").unwrap()),
            pharaoh,
            shen: None,
            groups: None,
            messaging: None,
            durable: None,
            programs: None,
            queries,
            tree: Arc::default(),
            node_info: node_info(&*clock),
            readiness: readiness_seen,
            obelisk_failure: Arc::new(move || failure_seen.borrow().clone()),
            clock,
            additional_metrics: Arc::new(|_| ()),
            debug_faults: false,
            limits,
        };
        let context = HttpContext::new(arguments, "pyralog/console", stopping);
        let router = router(context.clone());
        let info = ClientInfo {
            address: [127, 0, 0, 1].into(),
            protocol: "http",
            has_tls: false,
            certificate: None,
        };
        let router = router
            .layer(axum::Extension(HttpClient { info: Arc::new(info), login: Arc::default() }));
        TestServer { obelisk, context, router, readiness, obelisk_failure, stop }
    }

    /// Returns the status and the body of the response.
    async fn text(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let request = Request::builder().method(method).uri(path);
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let response = TowerToHyperService::new(self.router.clone()).call(request).await.unwrap();
        let status = response.status().as_u16();
        let mut chunks = response.into_body().into_data_stream();
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.next().await {
            bytes.extend_from_slice(&chunk.unwrap());
        }
        (status, String::from_utf8(bytes).unwrap())
    }

    async fn json(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, body) = self.text(method, path, &body).await;
        (status, serde_json::from_str(&body).unwrap_or(Value::String(body)))
    }

    #[track_caller]
    fn error((status, body): (u16, Value)) -> (u16, String) {
        (status, body["error"]["code"].as_str().unwrap_or_else(|| panic!("{body}")).to_owned())
    }
}

/// Publishes each new version of the directory, as the directory actor of an Obelisk does.
async fn publish_directory(obelisk: SimObelisk, hub: DirectoryHub) {
    loop {
        let after = hub.directory().last_index();
        let fetched = obelisk.call(ObeliskRequest::FetchChanges { after, wait_ms: 1_000 }).await;
        hub.publish(Arc::new(obelisk.directory()));
        if fetched.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        // The call may return at once, and the test runs on the same thread.
        tokio::task::yield_now().await;
    }
}

fn node_info(clock: &dyn Clock) -> NodeInfo {
    NodeInfo {
        version: "0".into(),
        name: "o".into(),
        role: "obelisk".into(),
        store: StoreId(1),
        boot: BootNumber(1),
        data_dir: "data".into(),
        kafka_address: None,
        link_address: None,
        sql_address: None,
        http_address: "127.0.0.1:7071".parse().unwrap(),
        http_hosts: Vec::new(),
        started: clock.monotonic(),
    }
}

#[pyralog_scheduler::test]
async fn ids_are_ascending_strings() {
    let server = TestServer::new();
    let (status, reply) = server.json("POST", "/v1/ids", json!({ "count": 3 })).await;
    assert_eq!(status, 200, "{reply}");
    let id = |value: &Value| value.as_str().unwrap().parse::<u64>().unwrap();
    let ids: Vec<u64> = reply["ids"].as_array().unwrap().iter().map(id).collect();
    assert!(ids.len() == 3 && ids.is_sorted_by(|a, b| a < b), "{reply}");
    assert_eq!((id(&reply["first"]), id(&reply["last"])), (ids[0], ids[2]));
    let (_, one) = server.json("POST", "/v1/ids", Value::Null).await;
    assert!(id(&one["first"]) > ids[2], "{one}");
    let (_, many) = server.json("POST", "/v1/ids", json!({ "count": 10_001 })).await;
    assert!(many.get("ids").is_none(), "{many}");
    assert_eq!(id(&many["last"]), ScarabId(id(&many["first"])).nth(10_000).0);
    for bad in [json!({ "count": 0 }), json!({ "count": 1_000_001 }), json!({ "cuont": 1 })] {
        let error = TestServer::error(server.json("POST", "/v1/ids", bad).await);
        assert_eq!(error, (400, "request-invalid".into()));
    }
    let (_, unique) = server.json("POST", "/v1/timestamps/unique", Value::Null).await;
    let after = json!({ "after": unique["id"] });
    let (status, causal) = server.json("POST", "/v1/timestamps/causal", after).await;
    assert!(status == 200 && id(&causal["id"]) > id(&unique["id"]), "{causal}");
    // Numbers in JSON can lose digits, so ids are strings.
    let number = json!({ "after": 17 });
    let error = TestServer::error(server.json("POST", "/v1/timestamps/causal", number).await);
    assert_eq!(error, (400, "request-invalid".into()));
}

#[pyralog_scheduler::test]
async fn counters_are_created_incremented_and_listed() {
    let server = TestServer::new();
    let create = json!({ "name": "tickets" });
    let (status, made) = server.json("POST", "/v1/counters", create.clone()).await;
    assert_eq!((status, &made["mode"]), (201, &json!("exact")), "{made}");
    assert_eq!(server.json("POST", "/v1/counters", create).await.0, 200);
    let path = "/v1/counters/tickets";
    let (status, next) = server.json("POST", path, json!({ "count": 5 })).await;
    assert_eq!((status, &next["first"], &next["last"]), (200, &json!("1"), &json!("5")), "{next}");
    let (_, next) = server.json("POST", path, Value::Null).await;
    assert_eq!((&next["first"], &next["count"]), (&json!("6"), &json!(1)), "{next}");
    let (_, found) = server.json("GET", path, Value::Null).await;
    assert_eq!((&found["name"], &found["value"]), (&json!("tickets"), &json!("6")), "{found}");
    // With a mode, the first use creates the counter.
    let first = json!({ "mode": "exact" });
    assert_eq!(server.json("POST", "/v1/counters/seats", first).await.0, 200);
    let (_, list) = server.json("GET", "/v1/counters", Value::Null).await;
    let names: Vec<_> = list["counters"].as_array().unwrap().iter().map(|c| &c["name"]).collect();
    assert_eq!(names, ["tickets", "seats"]);
    let after = format!("/v1/counters?after={}", made["number"].as_str().unwrap());
    let (_, list) = server.json("GET", &after, Value::Null).await;
    assert_eq!(list["counters"].as_array().unwrap().len(), 1, "{list}");
}

#[pyralog_scheduler::test]
async fn invalid_requests_have_status_and_code() {
    let server = TestServer::new();
    server.json("POST", "/v1/counters", json!({ "name": "tickets" })).await;
    for (method, path, body, status, code) in [
        ("GET", "/v1/counters/none", Value::Null, 404, "counter-not-found"),
        ("POST", "/v1/counters/none", Value::Null, 404, "counter-not-found"),
        ("POST", "/v1/counters/..", json!({ "mode": "exact" }), 400, "counter-name-invalid"),
        ("POST", "/v1/counters", json!({ "name": "a b" }), 400, "counter-name-invalid"),
        ("POST", "/v1/counters/tickets", json!({ "mode": "leased" }), 409, "counter-exists"),
        ("POST", "/v1/counters/tickets", json!({ "count": 0 }), 400, "request-invalid"),
        ("POST", "/v1/counters/tickets", json!({ "mode": "odd" }), 400, "request-invalid"),
        ("POST", "/v1/counters/sessions", Value::Null, 400, "counter-name-invalid"),
        ("GET", "/v1/counters?after=x", Value::Null, 400, "request-invalid"),
        ("GET", "/v1/logs", Value::Null, 501, "not-supported"),
        ("POST", "/v1/logs/a/records", Value::Null, 501, "not-supported"),
        ("POST", "/v1/sql", json!({ "query": "SELECT 1" }), 501, "not-supported"),
        ("GET", "/v1/groups", Value::Null, 501, "not-supported"),
    ] {
        let error = TestServer::error(server.json(method, path, body).await);
        assert_eq!(error, (status, code.to_owned()), "{method} {path}");
    }
}

#[pyralog_scheduler::test]
async fn a_node_is_not_ready_while_its_obelisk_has_failed() {
    let server = TestServer::new();
    server.obelisk_failure.send_replace(Some("it panicked".to_owned()));
    let expected = "failed: the Obelisk of this node does not work: it panicked\n";
    assert_eq!(server.text("GET", "/readyz", "").await, (503, expected.into()));
    let (_, status) = server.json("GET", "/v1/status", Value::Null).await;
    assert_eq!(status["obelisk_failure"], "it panicked");
    let (_, page) = server.text("GET", "/metrics", "").await;
    assert!(page.contains("pyralog_ready 0"), "{page}");
    server.obelisk_failure.send_replace(None);
    assert_eq!(server.text("GET", "/readyz", "").await, (200, "ready\n".into()));
}

#[pyralog_scheduler::test]
async fn unreachable_obelisk_is_reported() {
    let server = TestServer::new();
    server.obelisk.set_behaviour(SimBehaviour::Unavailable);
    let error = TestServer::error(server.json("POST", "/v1/ids", Value::Null).await);
    assert_eq!(error, (503, "obelisk-away".into()));
    let (_, status) = server.json("GET", "/v1/status", Value::Null).await;
    assert_eq!((&status["obelisks"][0]["up"], &status["logs"]), (&json!(false), &Value::Null));
    assert_eq!((&status["role"], &status["lease"]), (&json!("obelisk"), &Value::Null));
    // An Obelisk that is not reachable later does not end the readiness.
    assert_eq!(server.text("GET", "/readyz", "").await, (200, "ready\n".into()));
    server.readiness.send_replace(Readiness::Starting);
    let (status, why) = server.text("GET", "/readyz", "").await;
    assert!(status == 503 && why.starts_with("starting: no Obelisk reached yet at"), "{why}");
    let (_, page) = server.text("GET", "/metrics", "").await;
    assert!(page.contains("pyralog_obelisk_up{endpoint=\"simulated:1\"} 0"), "{page}");
    assert!(page.contains("pyralog_obelisk_calls_total{outcome=\"away\"} 1"), "{page}");
    server.obelisk.set_behaviour(SimBehaviour::Healthy);
    let (_, page) = server.text("GET", "/metrics", "").await;
    assert!(page.contains("pyralog_sessions_total 0"), "{page}");
}

#[test]
fn the_status_does_not_deadlock_with_a_change_of_the_readiness() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (done, finished) = std::sync::mpsc::channel();
    runtime.spawn(async move {
        let server = TestServer::new();
        let readiness = server.readiness.clone();
        tokio::task::spawn_blocking(move || while readiness.send(Readiness::Ready).is_ok() {});
        for _ in 0..500 {
            assert_eq!(server.text("GET", "/v1/status", "").await.0, 200);
        }
        done.send(()).unwrap();
    });
    let outcome = finished.recv_timeout(std::time::Duration::from_secs(60));
    // A plain drop would wait for blocked threads.
    runtime.shutdown_background();
    outcome.unwrap();
}

#[pyralog_scheduler::test]
async fn strict_timestamps_and_transaction_ids_increase() {
    let server = TestServer::new();
    let number = |value: &Value| value.as_str().unwrap().parse::<u64>().unwrap();
    let (status, one) = server.json("POST", "/v1/timestamps/strict", Value::Null).await;
    assert_eq!((status, &one["count"], &one["first"]), (200, &json!(1), &one["last"]), "{one}");
    let (_, many) = server.json("POST", "/v1/timestamps/strict", json!({ "count": 100 })).await;
    assert!(number(&many["first"]) > number(&one["last"]), "{many}");
    assert_eq!(number(&many["last"]) - number(&many["first"]), 99);
    let unix_ms = pyralog_model::LogicalTime(number(&many["first"])).unix_ms();
    assert_eq!(many["unix_ms"], json!(unix_ms));
    let none = server.json("POST", "/v1/timestamps/strict", json!({ "count": 0 })).await;
    assert_eq!(TestServer::error(none), (400, "request-invalid".into()));
    let (_, first) = server.json("POST", "/v1/transactions", Value::Null).await;
    let (_, second) = server.json("POST", "/v1/transactions", json!({})).await;
    assert!(number(&second["id"]) > number(&first["id"]), "{first} {second}");
}

#[pyralog_scheduler::test]
async fn leases_are_listed_in_pages() {
    let server = TestServer::new();
    let names: Vec<_> = (0..1_002).map(|number| format!("job-{number:04}")).collect();
    let mut last = Value::Null;
    for name in &names {
        let path = format!("/v1/leases/{name}/acquire");
        (_, last) = server.json("POST", &path, json!({ "ttl_ms": 3_600_000 })).await;
    }
    server.json("POST", "/v1/leases/job-1001/release", json!({ "fence": last["fence"] })).await;
    let (_, first) = server.json("GET", "/v1/leases", Value::Null).await;
    let (_, second) = server.json("GET", "/v1/leases?after=job-0999", Value::Null).await;
    assert_eq!((&first["next"], &second["next"]), (&json!("job-0999"), &Value::Null));
    let listed = [&first, &second].into_iter().flat_map(|page| page["leases"].as_array().unwrap());
    let listed: Vec<_> = listed.map(|lease| lease["name"].as_str().unwrap()).collect();
    assert_eq!(listed, names[..1_001]);
}

#[pyralog_scheduler::test]
async fn lease_has_one_holder_and_an_increasing_fencing_token() {
    let server = TestServer::new();
    let lease = "/v1/leases/report";
    let [acquire, renew, release] = ["acquire", "renew", "release"].map(|w| format!("{lease}/{w}"));
    let (_, free) = server.json("GET", lease, Value::Null).await;
    assert_eq!(free, json!({ "name": "report", "held": false, "remaining_ms": 0 }));
    let (status, first) = server.json("POST", &acquire, Value::Null).await;
    assert_eq!((status, &first["held"]), (200, &json!(true)), "{first}");
    let held = TestServer::error(server.json("POST", &acquire, Value::Null).await);
    assert_eq!(held, (409, "lease-held".into()));
    let again = json!({ "holder": first["holder"], "ttl_ms": 60_000 });
    let (_, again) = server.json("POST", &acquire, again).await;
    assert_eq!(again["fence"], first["fence"], "the same holder");
    let (_, shown) = server.json("GET", lease, Value::Null).await;
    assert_eq!((&shown["fence"], shown.get("holder")), (&first["fence"], None), "{shown}");
    let token = json!({ "fence": first["fence"] });
    let (status, renewed) = server.json("POST", &renew, token.clone()).await;
    assert_eq!((status, &renewed["held"]), (200, &json!(true)), "{renewed}");
    assert_eq!(server.json("POST", &release, token.clone()).await.0, 200);
    let lost = TestServer::error(server.json("POST", &renew, token).await);
    assert_eq!(lost, (409, "lease-lost".into()));
    let (_, second) = server.json("POST", &acquire, json!({ "ttl_ms": 1_000 })).await;
    let number = |value: &Value| value.as_str().unwrap().parse::<u64>().unwrap();
    assert!(number(&second["fence"]) > number(&first["fence"]), "{second}");
    for (path, body, code) in [
        ("/v1/leases/a%20b/acquire", Value::Null, "lease-name-invalid"),
        (&*acquire, json!({ "ttl_ms": 0 }), "request-invalid"),
        (&*acquire, json!({ "holder": "me" }), "request-invalid"),
        (&*release, Value::Null, "request-invalid"),
    ] {
        assert_eq!(
            TestServer::error(server.json("POST", path, body).await),
            (400, code.into()),
            "{path}"
        );
    }
}

#[pyralog_scheduler::test]
async fn joined_obelisks_are_added_and_removed() {
    let server = TestServer::new();
    for (number, name) in [(1, "a"), (2, "b")] {
        let start = DirectoryCommand::StartNode {
            name: NodeName(name.to_owned()),
            store: StoreId(100 + number),
            roles: Roles { obelisk: true, pyramid: false },
            presented: Vec::new(),
            next: StartToken(number),
            advertised: [("link".to_owned(), format!("{name}:7070"))].into(),
        };
        server.obelisk.apply(start).unwrap();
    }
    let (_, list) = server.json("GET", "/v1/obelisks", Value::Null).await;
    let b = json!({
        "name": "b", "number": 2, "endpoint": "b:7070", "standing": "joined", "up": true, "lag": 0,
    });
    assert_eq!(list["obelisks"][1], b, "{list}");
    for name in ["a", "b"] {
        assert_eq!(server.text("POST", &format!("/v1/obelisks/{name}"), "").await.0, 200);
    }
    let (_, list) = server.json("GET", "/v1/obelisks", Value::Null).await;
    let standings = [0, 1].map(|place| list["obelisks"][place]["standing"].clone());
    assert_eq!(standings, ["leader", "voter"]);
    let (_, list) = server.json("DELETE", "/v1/obelisks/b", Value::Null).await;
    assert_eq!(list["obelisks"].as_array().unwrap().len(), 1, "{list}");
    let gone = TestServer::error(server.json("POST", "/v1/obelisks/b", Value::Null).await);
    assert_eq!(gone, (400, "request-invalid".into()));
}
