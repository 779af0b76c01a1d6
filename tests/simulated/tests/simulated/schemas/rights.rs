//! The registry of a secure node.

use super::registry::{Registry, SCHEMAS_LOG, framed, schema, versions};
use pyralog_simulated::*;
use serde_json::{Value, json};

const FORBIDDEN: i64 = 40301;
const LOGS: &str = "--log avro --log json";

#[test]
fn a_grant_for_a_log_is_enough() {
    simulate(|| {
        let admin = Cluster::plan().secure().start();
        admin.log("avro").create(&[]);
        let writer = admin.add_user("writer", &format!("--produce {LOGS}"));
        let reader = admin.add_user("reader", &format!("--consume {LOGS}"));
        let get = |user: &Cluster, path: &str| user.registry("GET", path, Value::Null);
        for subject in ["avro-value", "json-value"] {
            let id = writer.register(subject, "own");
            assert_eq!(get(&reader, &format!("/schemas/ids/{id}")).id(), id);
        }

        let (secret, part) = (admin.register("part", "a"), json!({ "schema": schema("a") }));
        let references = [json!({ "name": "R", "subject": "part", "version": 1 })];
        let whole = json!({ "schema": r#"["R"]"#, "references": references });
        for (user, method, path, body) in [
            (&reader, "POST", &*versions("avro-value"), &part),
            (&writer, "DELETE", "/subjects/avro-value", &Value::Null),
            (&writer, "PUT", "/config/avro-value", &json!({ "compatibility": "NONE" })),
            (&writer, "GET", &format!("/schemas/ids/{secret}"), &Value::Null),
            (&writer, "POST", "/subjects/part", &part),
            (&writer, "POST", &versions("avro-key"), &whole),
        ] {
            let refusal = user.registry(method, path, body.clone()).body;
            assert_eq!(refusal["error_code"], FORBIDDEN, "{method} {path}");
        }
        assert_eq!(get(&reader, "/subjects").ok(), json!(["avro-value", "json-value"]));

        // The right to read a schema includes the versions that it refers to.
        admin.registry("POST", &versions("avro-key"), whole).ok();
        assert_eq!(get(&reader, "/subjects/part/versions/1").id(), secret);
        assert_eq!(writer.register("part", "a"), secret);
        assert_eq!(get(&reader, &versions("part")).body["error_code"], FORBIDDEN);

        let team = admin.add_user("team", "--produce --log avro-* --log json");
        admin.grant("team", "--deny --operation=write --subject=json-key");
        for subject in ["avro-key", "json-key"] {
            assert_eq!(team.try_register(subject, &schema("a")).body["error_code"], FORBIDDEN);
        }
        assert_eq!(team.register("avro-2-key", "a"), secret);
        admin.grant("writer", "--consume --log=avro");
        admin.run(&["revoke", "writer", "--produce", "--log=avro", "--log=json"]);
        admin.wait_for_rules();
        assert_eq!(get(&writer, "/subjects").ok(), json!(["avro-key", "avro-value"]));
        let query = "SELECT count(*) FROM __audit WHERE principal = 'User:writer' AND operation = 'register'";
        eventually("the audit log", || admin.sql(query), |rows| *rows == ["2"]);
    });
}

#[test]
fn only_its_exact_name_allows_the_log_of_the_registry() {
    simulate(|| {
        let admin = Cluster::plan().secure().start();
        admin.register("salaries-value", "secret");
        let intern = admin.add_user("intern", "--consume --log *");
        let consume = ["consume", SCHEMAS_LOG, "--until-end"];
        assert!(intern.refused(&consume).contains("forbidden"));
        admin.grant("intern", "--consume --log _schemas");
        assert!(intern.run(&consume).contains("secret"));
    });
}

#[test]
fn a_value_is_decoded_only_with_a_schema_that_its_reader_may_read() {
    simulate(|| {
        let plan = Cluster::plan().secure().pyramids(2).set("query_distribution_records", 1);
        let admin = plan.set("cores", 2).start();
        let log = admin.log("own").create_with(&[], json!({ "replication_factor": 1 }));
        let [secret, own] = [("salaries-value", "secret"), ("own-value", "mine")]
            .map(|(subject, field)| admin.register(subject, field));
        let intern = admin.add_user("intern", "--produce --consume --log own");
        // The other node sends a task to the leader.
        let asked = admin.pyramids().into_iter().find(|node| *node != log.leader()).unwrap();
        let ask = |query: &str| {
            let response = intern.request_at(&asked, "POST", "/v1/sql", json!({ "query": query }));
            let code = response.error_code().map(str::to_owned);
            code.unwrap_or_else(|| response.all()[1]["rows"].to_string())
        };
        let of_log = "SELECT max(json_object_keys(_value)[1]) FROM own";
        intern.produce("own", [framed(own, 1), framed(own, 2)]);
        assert_eq!(ask(of_log), r#"[["mine"]]"#);
        assert!(admin.metric_at(&asked, "pyralog_query_tasks_remote_total") > 0.0);

        intern.produce("own", [framed(secret, 1)]);
        let constant = format!("X'00{secret:08x}02'");
        let of_constant = format!("SELECT json_object_keys({constant})[1]");
        for query in [of_log, &of_constant, &format!("SELECT json_text({constant}, 'secret')")] {
            assert_eq!(ask(query), "forbidden", "{query}");
        }
        for path in ["records?decode=true&until_end=true", "page?decode=true"] {
            let records = intern.request("GET", &format!("/v1/logs/own/{path}"), Value::Null).all();
            let text = json!(records).to_string();
            assert!(text.contains("mine") && !text.contains("secret"), "{text}");
        }
        admin.grant("intern", "--consume --subject salaries-value");
        assert_eq!([ask(of_log), ask(&of_constant)], [r#"[["secret"]]"#; 2]);
    });
}

#[test]
fn a_column_shows_only_schemas_that_its_reader_may_read() {
    simulate(|| {
        let plan = Cluster::plan().secure().pyramids(2).set("query_distribution_records", 1);
        let admin = plan.set("cores", 2).set("column_files_delay", "1s").start();
        let [first, second] = ["a", "secret"].map(|field| admin.register("salaries-value", field));
        // The later version of the other subject would give its default to this schema.
        assert_eq!(admin.register("shared", "a"), first);
        let intern = admin.add_user("intern", "--consume --log * --subject shared");
        admin.grant("intern", "--deny --operation all --log salaries");
        let clerk = admin.add_user("clerk", "--consume --log *");
        for (log, id) in [("guessed", second), ("resolved", first)] {
            let options = json!({ "replication_factor": 1, "schema": "secret INT" });
            admin.log(log).create_with(&[], options);
            admin.produce(log, vec![framed(id, 0); 4_100]);
            let ask_both_nodes = |user: &Cluster| {
                let query = json!({ "query": format!("SELECT max(secret) FROM {log}") });
                ["pyramid-1", "pyramid-2"].map(|node| {
                    let response = user.request_at(node, "POST", "/v1/sql", query.clone());
                    let code = response.error_code().map(str::to_owned);
                    code.unwrap_or_else(|| response.all()[1]["rows"].to_string())
                })
            };
            assert_eq!(ask_both_nodes(&intern), ["forbidden"; 2], "{log}");
            let files = format!("SELECT end_offset FROM sys.column_files WHERE log = '{log}'");
            eventually("the column file", || admin.sql(&files), |ends| *ends == ["4100"]);
            assert_eq!(ask_both_nodes(&intern), ["forbidden"; 2], "{log}");
            assert_eq!(ask_both_nodes(&clerk), ["[[0]]"; 2], "{log}");
        }
    });
}
