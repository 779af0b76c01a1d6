//! SQL and `consume --decode` read the values of each format.

use super::registry::{Registry, frame, versions};
use pyralog_simulated::*;
use serde_json::{Value, json};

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
