//! The registry of a secure node.

use super::registry::{Registry, schema, versions};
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
