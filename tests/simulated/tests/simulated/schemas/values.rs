//! SQL and `consume --decode` read the values of each format.

use super::registry::{Registry, frame, versions};
use pyralog_simulated::*;
use serde_json::{Value, json};

/// Makes the schema of one field from its name and its earlier names.
type SchemaOfField = fn(&str, &[&str]) -> String;

#[test]
fn all_formats_reach_sql_and_the_consumer() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let fields =
            json!([{ "name": "customer", "type": "string" }, { "name": "total", "type": "long" }]);
        let avro = json!({ "type": "record", "name": "Order", "fields": fields }).to_string();
        let properties =
            json!({ "customer": { "type": "string" }, "total": { "type": "integer" } });
        let object = json!({ "type": "object", "properties": properties }).to_string();
        let message =
            r#"syntax = "proto3"; message Order { string customer = 1; int32 total = 2; }"#;
        let order = json!({ "customer": "Ada", "total": 7 });
        for (log, kind, schema, payload) in [
            ("avro", "AVRO", &*avro, &b"\x06Ada\x0e"[..]),
            ("json", "JSON", &object, order.to_string().as_bytes()),
            // The first byte names the first message of the file.
            ("protobuf", "PROTOBUF", message, b"\x00\x0a\x03Ada\x10\x07"),
        ] {
            let (subject, body) =
                (format!("{log}-value"), json!({ "schemaType": kind, "schema": schema }));
            let id = cluster.registry("POST", &versions(&subject), body).id();
            cluster.run(&["log", "create", log, "--schema-from", &subject]);
            cluster.produce(log, [frame(id, payload)]);
            assert_eq!(cluster.sql(&format!("SELECT customer, total FROM \"{log}\"")), ["Ada,7"]);
            let line = cluster.run(&["consume", log, "--decode", "--until-end"]);
            assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), order);
        }
    });
}

#[test]
fn a_column_keeps_the_values_of_a_renamed_field() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let avro = |name: &str, earlier: &[&str]| {
            let fields = [json!({ "name": name, "aliases": earlier, "type": "string" })];
            json!({ "type": "record", "name": "Order", "fields": fields }).to_string()
        };
        let protobuf = |name: &str, _: &[&str]| {
            format!(r#"syntax = "proto3"; message Order {{ string {name} = 1; }}"#)
        };
        let formats: [(_, _, SchemaOfField, &[u8]); 2] = [
            ("avro", "AVRO", avro, b"\x06Ada"),
            ("protobuf", "PROTOBUF", protobuf, b"\x00\x0a\x03Ada"),
        ];
        for (log, kind, schema, payload) in formats {
            cluster.run(&["log", "create", log, "--schema", "customer TEXT, buyer TEXT"]);
            let names = [("customer", &[][..]), ("buyer", &["customer"]), ("client", &["buyer"])];
            for (name, earlier) in names {
                let body = json!({ "schemaType": kind, "schema": schema(name, earlier) });
                let id = cluster.registry("POST", &versions(&format!("{log}-value")), body).id();
                cluster.produce(log, [frame(id, payload)]);
            }
            let query = format!("SELECT customer, buyer FROM \"{log}\"");
            assert_eq!(cluster.sql(&query), ["Ada,Ada"; 3], "{log}");
            cluster
                .registry("DELETE", &format!("/subjects/{log}-value/versions/1"), Value::Null)
                .ok();
            assert_eq!(cluster.sql(&query), ["Ada,Ada"; 3], "{log}");
        }
    });
}
