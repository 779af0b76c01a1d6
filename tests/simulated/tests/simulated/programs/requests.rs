//! Requests to outside services. Each test calls only servers of its own, on loopback.

use super::DevNode;
use pyralog_simulated::{files_below, simulate};
use pyralog_tests::commands::run;
use pyralog_tests::programs::{assert_refused, eventually};
use pyralog_tests::service::RecordingService;
use regex::bytes::Regex;
use serde_json::json;

const CLIENT: &str = r#"
(defactor client [] :durable true
  (receive
    [:ask request] -> (http/request request [:answer (:url request)])
    [:answer url {:ok {:status status :body body}}] -> (append-record :answers {:key url :value (str status " " body)})
    [:answer url {:error cause}] -> (append-record :answers {:key url :value cause})))
"#;

#[test]
fn a_request_is_repeated_with_one_key_and_has_one_result() {
    simulate(|| {
        let mut failures = [0, 408, 409, 429, 503].into_iter();
        let service = RecordingService::start(move |request| match request.target.as_str() {
            "PUT /flaky" => (failures.next().unwrap_or(201), request.body.clone()),
            "POST /empty" => {
                (200, request.headers.get("content-length").cloned().unwrap_or_default())
            }
            "GET /redirect" => (307, "elsewhere".to_owned()),
            "GET /large" => (200, "x".repeat(300_000)),
            _ => (500, String::new()),
        });
        let (service, other) =
            (service.unwrap(), RecordingService::start(|_| (200, String::new())).unwrap());
        let node = DevNode::start_with(&[("OUTBOUND_HOSTS", &service.address.to_string())]);
        let client = node.client;
        client.create_log("answers", 1);
        client.deploy("t", CLIENT);
        let url = |path: &str| format!("http://{}/{path}", service.address);
        let ask = |request| client.try_ask("t.client/a", json!(["ask", request]));
        let answer = |path: &str| {
            format!("SELECT text(_value) FROM answers WHERE text(_key) = '{}'", url(path))
        };

        assert_refused(
            ask(json!({ "url": format!("http://{}/", other.address) })),
            "program-fault",
            "is not in outbound_hosts",
        );
        assert_refused(
            ask(json!({ "url": url("a"), "headers": { "Host": "b" } })),
            "program-fault",
            "cannot have this header",
        );
        assert_refused(
            ask(json!({ "url": url("a"), "headers": { "a": "b\r\nc: d" } })),
            "program-fault",
            "cannot have this header",
        );
        assert_refused(
            ask(json!({ "url": url("a"), "secret-headers": { "a": "b" } })),
            "program-fault",
            "set outbound_secrets_file",
        );
        for request in [
            json!({ "url": url("dead") }),
            json!({ "url": url("late"), "retry-for": 300 }),
            json!({ "url": url("redirect") }),
            json!({ "url": url("large") }),
            json!({ "url": url("empty"), "method": "post" }),
            json!({ "url": url("flaky"), "method": "put", "body": { "cents": 5 }, "headers": { "Authorization": "secret" } }),
        ] {
            assert_eq!(ask(request).unwrap().status, 200);
        }
        let node = node.kill_and_restart();
        let late = format!(
            "the time for retries is over; the last attempt at {} has failed: the service has answered 500 Internal Server Error",
            service.address
        );
        for (path, expect) in [
            ("flaky", r#"201 {"cents":5}"#),
            ("redirect", "307 elsewhere"),
            ("large", "the response with the status 200 OK has more than 256 KiB"),
            ("empty", "200 0"),
            ("late", &late),
        ] {
            client.wait_for_rows(&answer(path), &json!([[expect]]));
        }
        let is_reported =
            || run(client.0, &["status"]).contains("are being repeated").then_some(());
        eventually(is_reported).expect("status names the dead service");
        assert_eq!(client.sql("SELECT count(*) FROM answers"), json!([[5]]));
        let flaky: Vec<_> =
            service.requests().into_iter().filter(|it| it.target == "PUT /flaky").collect();
        assert!(
            flaky.len() >= 6 && flaky.iter().all(|it| it.headers == flaky[0].headers),
            "{flaky:?}"
        );
        let header = |name: &str| flaky[0].headers[name].as_str();
        assert_eq!(
            (header("authorization"), header("content-type"), header("idempotency-key").len()),
            ("secret", "application/json", 32)
        );
        assert!(
            other.requests().is_empty()
                && service.requests().iter().all(|it| it.target != "GET /moved")
        );
        node.stop();
    });
}

#[test]
fn a_secret_reaches_only_its_service_and_no_file_of_the_node() {
    simulate(|| {
        let start = || RecordingService::start(|_| (200, String::new())).unwrap();
        let (service, other, folder) = (start(), start(), tempfile::tempdir().unwrap());
        let file = folder.path().join("secrets.toml");
        let write = |secrets: &str| {
            std::fs::write(&file, format!("\u{feff}[\"{}\"]\r\n{secrets}", service.address))
                .unwrap()
        };
        write("first = \"Bearer hunter1\"");
        let node = DevNode::start_with(&[
            ("OUTBOUND_HOSTS", &format!("{},{}", service.address, other.address)),
            ("OUTBOUND_SECRETS_FILE", file.to_str().unwrap()),
        ]);
        let client = node.client;
        client.create_log("answers", 1);
        client.deploy("t", CLIENT);
        for (to, secret) in [(&service, "first"), (&service, "second"), (&other, "first")] {
            let url = format!("http://{}/{secret}", to.address);
            let request = json!({ "url": url, "secret-headers": { "Authorization": secret } });
            assert_eq!(client.try_ask("t.client/a", json!(["ask", request])).unwrap().status, 200);
        }
        client.wait_for_rows("SELECT count(*) FROM answers", &json!([[1]]));
        let is_reported = || run(client.0, &["status"]).contains("has no secret").then_some(());
        eventually(is_reported).expect("status names the missing secret");
        write("second = \"Bearer hunter2\"");
        client.wait_for_rows("SELECT count(*) FROM answers", &json!([[2]]));
        let requests = service.requests();
        let sent: Vec<_> = requests.iter().map(|it| it.headers["authorization"].as_str()).collect();
        assert_eq!((sent, other.requests().len()), (vec!["Bearer hunter1", "Bearer hunter2"], 0));
        let is_stored = |text: &str| {
            // The counters of the Obelisk are in a sparse file of a terabyte.
            let files = files_below(node.folder.path())
                .into_iter()
                .filter(|path| path.metadata().unwrap().len() < 1 << 30);
            let pattern = Regex::new(text).unwrap();
            files.into_iter().any(|path| pattern.is_match(&std::fs::read(path).unwrap()))
        };
        assert_eq!([is_stored("secret:Authorization"), is_stored("hunter")], [true, false]);
        node.stop();
    });
}
