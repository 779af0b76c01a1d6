//! The routes of the registry, and their refusals.

use super::registry::{Registry, SCHEMAS_LOG, assert_refused, schema, versions};
use pyralog_simulated::*;
use pyralog_tests::{http, ports};
use serde_json::{Value, json};
use std::net::SocketAddr;

const NO_BODY: Value = Value::Null;

#[test]
fn each_route_answers_on_the_port_without_a_prefix() {
    simulate(|| {
        let address = SocketAddr::from(([127, 0, 0, 1], ports::free()));
        let cluster = Cluster::plan().set("registry_addr", address).start();
        let call = |method: &str, path: &str, body: Value| {
            let body = (!body.is_null()).then(|| body.to_string());
            http::request(address, method, path, body).unwrap().json().unwrap()
        };
        let get = |path: &str| call("GET", path, NO_BODY);
        let post = |path: &str, schema: &str| call("POST", path, json!({ "schema": schema }));
        let delete = |path: &str| call("DELETE", path, NO_BODY);
        let (first, second) = (schema("a"), schema("b"));
        let broken = second.replace("\"int\"", "\"bytes\"").replace(":0", ":\"\"");
        assert_eq!(get("/subjects"), json!([]));
        assert_eq!(get("/config")["compatibilityLevel"], "BACKWARD");
        assert_eq!(post(&versions("s"), "{")["error_code"], 42201);
        assert!(cluster.sql("SELECT name FROM sys.logs WHERE NOT internal").is_empty());

        let (subject, escaped) = ("a/b c%é", "a%2Fb%20c%25%C3%A9");
        let own = versions(escaped);
        assert_eq!(
            [&first, &second, &first].map(|text| post(&own, text)["id"].number()),
            [1, 2, 1]
        );
        assert_eq!(post(&own, &broken)["error_code"], 409);
        assert_eq!(post(&format!("/compatibility{own}/latest"), &broken)["is_compatible"], false);
        assert_eq!(post(&format!("/compatibility{own}/1"), &broken)["is_compatible"], true);
        let found = post(&format!("/subjects/{escaped}"), &second);
        assert_eq!(found["version"], 2);
        let by_guid = get(&format!("/schemas/guids/{}", found["guid"].text()));
        assert_eq!(by_guid["schema"].text(), get("/schemas/ids/2")["schema"].text());
        assert_eq!(get(&format!("{own}/latest"))["id"], 2);
        assert_eq!(get(&own), json!([1, 2]));
        call("PUT", &format!("/config/{escaped}"), json!({ "compatibility": "NONE" }));
        assert_eq!(post(&own, &broken)["id"], 3);
        assert_eq!(get(&format!("/config/{escaped}"))["compatibilityLevel"], "NONE");

        let references = [json!({ "name": "R", "subject": subject, "version": 1 })];
        let user = json!({ "schema": r#"["null", "R"]"#, "references": references });
        assert_eq!(call("POST", &versions("user"), user)["id"], 4);
        assert_eq!(get(&format!("{own}/1/referencedby")), json!([4]));
        assert_eq!(delete(&format!("/subjects/{escaped}"))["error_code"], 42206);
        assert_eq!(delete("/subjects/user/versions/1?permanent=true")["error_code"], 40407);
        assert_eq!(delete("/subjects/user/versions/1"), 1);
        assert_eq!(get("/subjects"), json!([subject]));
        assert_eq!(get("/schemas/ids/4/subjects?deleted=true"), json!(["user"]));
        assert_eq!(delete("/subjects/user?permanent=true"), json!([1]));
        assert_eq!(get("/schemas/ids/4")["error_code"], 40403);

        assert_eq!(call("PUT", "/mode/imported", json!({ "mode": "IMPORT" }))["mode"], "IMPORT");
        let imported = json!({ "schema": schema("c"), "id": 70, "version": 5 });
        assert_eq!(call("POST", "/subjects/imported/versions/", imported)["version"], 5);
        assert_eq!(cluster.register("next", "d"), 71);
        call("PUT", "/mode", json!({ "mode": "READONLY" }));
        assert_eq!(post(&versions("next"), &first)["error_code"], 42205);
        let query = "SELECT subject, version, id FROM sys.schemas WHERE id > 3 ORDER BY id";
        assert_eq!(cluster.sql(query), ["imported,5,70", "next,1,71"]);
    });
}

#[test]
fn bad_requests_get_quick_refusals() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        cluster.register("s", "a");
        let padded = json!({ "type": "int", "doc": "x".repeat(1_000_000) }).to_string();
        for node in cluster.pyramids() {
            cluster.registry_at(&node, "POST", &versions(&node), json!({ "schema": padded })).ok();
        }
        let (own, rules) = (versions("s"), json!({ "domainRules": [{ "name": "encrypt" }] }));
        for (method, path, body, code) in [
            ("POST", &*own, json!({ "schema": schema("a"), "ruleSet": rules }), 42210),
            ("POST", &own, json!({ "schema": padded.repeat(2) }), 42209),
            ("POST", &own, json!({ "schema": "[".repeat(1_000_000) }), 42201),
            ("POST", &own, json!({ "schema": "int", "schemaType": "XML" }), 422),
            ("POST", &own, json!({}), 422),
            ("POST", &versions(":.staging:s"), json!({ "schema": schema("a") }), 42208),
            ("PUT", "/config", json!({ "compatibility": "FULL", "defaultRuleSet": rules }), 42205),
            ("PUT", "/config", json!({ "compatibility": "ANY" }), 42203),
            ("GET", "/config/s", NO_BODY, 40408),
            ("GET", "/subjects/s/versions/0", NO_BODY, 42202),
            ("GET", "/subjects/s/versions/2", NO_BODY, 40402),
            ("GET", "/subjects/t/versions", NO_BODY, 40401),
            ("GET", "/exporters", NO_BODY, 42205),
            ("GET", "/associations/resources/-/s", NO_BODY, 404),
            ("PATCH", "/subjects", NO_BODY, 405),
        ] {
            let (began, refusal) = (elapsed(), cluster.registry(method, path, body).body);
            assert_eq!(refusal["error_code"], code, "{method} {path}");
            assert!(refusal["message"].text().len() < 1_000, "{refusal}");
            assert!(elapsed() - began < SECOND, "{refusal}");
        }
        assert_refused(&cluster, &["log", "delete", SCHEMAS_LOG], "pyralog schema release");
        let alter = ["log", "alter", SCHEMAS_LOG, "--set=retention.ms=1"];
        assert_refused(&cluster, &alter, "log-of-registry");
    });
}
