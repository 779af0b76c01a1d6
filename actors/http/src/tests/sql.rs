//! `/v1/sql` with a real query engine, on a node without logs.

use super::*;
use axum::response::Response;
use bytes::Bytes;
use pyralog_api::{SqlLine, SqlSummary};
use pyralog_behaviour::{Supervisor, SupervisorSpec};
use pyralog_groups::{GroupSettings, Groups};
use pyralog_query::{
    QueryEngineArguments, QuerySettings, SystemSchema, SystemSources, queries_child,
};
use pyralog_shen::test_node::TestMachine;

/// Starts a query engine, and an HTTP server that uses it.
async fn server() -> TestServer {
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let entropy = Arc::new(RealEntropy);
    let shen = TestMachine::new(1).idle_facade();
    let pharaoh = shen.view().pharaoh().clone();
    let groups = Groups::new(shen.clone(), clock.clone(), entropy, GroupSettings::default());
    let transactions = pyralog_groups::Transactions::new(&groups, &shen);
    let tree = Arc::default();
    let config = Arc::new([]);
    let system = SystemSources {
        durable: None,
        column_files: None,
        mirrors: None,
        shares: None,
        shen: shen.clone(),
        pharaoh: pharaoh.clone(),
        groups,
        tree,
        programs: None,
        config,
    };
    let queries = Queries::default();
    let engine = queries_child(QueryEngineArguments {
        programs: None,
        queries: queries.clone(),
        shen,
        access: Access::new(
            Default::default(),
            pharaoh.hub().clone(),
            clock.clone(),
            Arc::new(RealEntropy),
        ),
        transactions,
        pharaoh,
        system: Arc::new(SystemSchema::new(system)),
        ids: None,
        column_files: None,
        links: None,
        settings: QuerySettings::default(),
    });
    Supervisor::start("test", SupervisorSpec::one_for_one(vec![engine]), clock, None)
        .await
        .unwrap();
    TestServer::with_queries(Some(queries))
}

impl TestServer {
    async fn post(&self, accept: &str, body: &str) -> Response {
        let request = Request::builder().method("POST").uri("/v1/sql").header("accept", accept);
        let request = request.body(Body::from(body.to_owned())).unwrap();
        TowerToHyperService::new(self.router.clone()).call(request).await.unwrap()
    }

    /// Returns the chunks of the body of a successful response. `None` means that it broke off.
    async fn chunks(&self, accept: &str, body: &str) -> Vec<Option<Bytes>> {
        let response = self.post(accept, body).await;
        assert_eq!(response.status(), 200, "{body}");
        response.into_body().into_data_stream().map(Result::ok).collect().await
    }

    async fn run(&self, accept: &str, body: &str) -> String {
        let chunks = self.chunks(accept, body).await;
        let whole: Vec<_> =
            chunks.into_iter().map(|chunk| chunk.expect("the body is complete")).collect();
        String::from_utf8(whole.concat()).unwrap()
    }
}

#[pyralog_scheduler::test]
async fn request_body_is_json_or_sql() {
    let server = server().await;
    let csv = "x,y\n1,\n";
    for (accept, body) in [
        ("text/csv", "SELECT 1 AS x, NULL AS y"),
        ("application/json, text/csv;q=0.5", " SELECT 1 AS x, NULL AS y; "),
        ("", "{\"query\":\"SELECT 1 AS x, NULL AS y\",\"format\":\"csv\"}"),
        ("text/csv", "\n {\"query\":\"SELECT 1 AS x, NULL AS y\"}"),
    ] {
        assert_eq!(server.run(accept, body).await, csv, "{accept} {body}");
    }
    let json = "{\"query\":\"SELECT 1 AS x\",\"format\":\"json\",\"time_max_ms\":60000}";
    assert!(server.run("text/csv", json).await.starts_with("{\"columns\":"));
}

#[pyralog_scheduler::test]
async fn response_consists_of_sql_lines() {
    let server = server().await;
    let text = server.run("", "SELECT value AS n FROM generate_series(1, 2500)").await;
    let (mut columns, mut rows, mut done) = (Vec::new(), Vec::new(), SqlSummary::default());
    for line in text.lines() {
        match serde_json::from_str(line).unwrap() {
            SqlLine::Columns(found) => columns = found,
            SqlLine::Rows(found) => rows.extend(found),
            SqlLine::Done(found) => done = found,
            SqlLine::Error(error) => panic!("{error:?}"),
        }
    }
    assert_eq!((columns.len(), &*columns[0].name, &*columns[0].kind), (1, "n", "BIGINT"));
    assert_eq!((rows.len(), rows[2_499][0].get(), done.rows), (2_500, "2500", 2_500));
}

#[pyralog_scheduler::test]
async fn error_before_the_first_row_has_an_http_status() {
    let server = server().await;
    for (body, status, code) in [
        ("SELEKT 1", 400, "query-invalid"),
        ("SELECT nothing", 400, "query-invalid"),
        ("SELECT 1; SELECT 2", 400, "query-invalid"),
        ("{\"query\":\"SELECT 1\",\"time_max_ms\":0}", 400, "request-invalid"),
        ("{\"query\":\"SELECT 1\",\"from\":0}", 400, "request-invalid"),
        ("DROP TABLE flights", 403, "query-read-only"),
        ("SELECT * FROM sys.actors", 503, "unavailable"),
        ("SELECT 1 / (value - 1) FROM generate_series(1, 1)", 422, "query-failed"),
    ] {
        let error = TestServer::error(server.json("POST", "/v1/sql", Value::Null).await);
        assert_eq!(error.0, 400, "an empty query");
        let (found, text) = server.text("POST", "/v1/sql", body).await;
        let error: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (found, error["error"]["code"].as_str()),
            (status, Some(code)),
            "{body}: {text}"
        );
    }
}

#[pyralog_scheduler::test]
async fn warnings_are_counted_in_a_header_and_fail_a_strict_query() {
    let server = server().await;
    let sql = |last| {
        format!(
            "SELECT json_text((CASE value WHEN {last} THEN 'x' END)::BYTEA, 'n') FROM range({last} + 1)"
        )
    };
    let strict = |last| serde_json::json!({"query": sql(last), "strict": true}).to_string();
    assert_eq!(server.post("text/csv", &sql(1)).await.headers()["pyralog-warnings"], "1");
    assert_eq!(server.post("text/csv", &strict(1)).await.status(), 422);
    assert_eq!(server.chunks("text/csv", &strict(300_000)).await.last(), Some(&None));
}

/// A query that fails at its last row.
const FAILS_LATE: &str = "SELECT 1 / (value - 300000) FROM generate_series(1, 300000)";

#[pyralog_scheduler::test]
async fn error_after_rows_is_the_last_line_of_json_and_breaks_off_csv() {
    let server = server().await;
    let text = server.run("", FAILS_LATE).await;
    let SqlLine::Error(error) = serde_json::from_str(text.lines().last().unwrap()).unwrap() else {
        panic!("an error")
    };
    assert_eq!((&*error.code, &*error.remedy), ("query-failed", "give-up"));
    let csv = server.chunks("text/csv", FAILS_LATE).await;
    assert!(
        csv.len() > 2
            && csv.last() == Some(&None)
            && csv[..csv.len() - 1].iter().all(Option::is_some)
    );
}

#[pyralog_scheduler::test]
async fn stopping_the_server_ends_responses_with_an_error() {
    let server = server().await;
    let endless = "SELECT * FROM generate_series(1, 1000000000000)";
    let mut chunks = server.post("", endless).await.into_body().into_data_stream();
    chunks.next().await.unwrap().unwrap();
    server.stop.send_replace(true);
    let mut last = Bytes::new();
    while let Some(chunk) = chunks.next().await {
        last = chunk.unwrap();
    }
    assert!(String::from_utf8_lossy(&last).contains("\"code\":\"unavailable\""), "{last:?}");
    let (status, _) = server.text("POST", "/v1/sql", "SELECT 1").await;
    assert_eq!(status, 503);
}
