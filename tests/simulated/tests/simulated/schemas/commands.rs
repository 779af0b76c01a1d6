//! `pyralog schema`, as the manual has it.

use super::registry::{Registry, schema};
use pyralog_simulated::*;
use serde_json::{Value, json};
use std::fs;

const PLACE: &str = "syntax = \"proto3\";\npackage common;\nmessage Place { string city = 1; }\n";
const ORDER: &str = r#"syntax = "proto3";
package shop;
import "common/place.proto";
import "google/protobuf/timestamp.proto";

// One order.
message Order {
  enum State { NEW = 0; PAID = 1; }
  string customer = 1;
  uint64 total = 2;
  State state = 3;
  google.protobuf.Timestamp at = 4;
  common.Place place = 5;
  map<string, int32> lines = 6;
  optional string note = 7;
  message Refund { string customer = 1; }
}
"#;

#[test]
fn files_are_read_as_people_save_them() {
    simulate(|| {
        let (cluster, folder) = (Cluster::plan().start(), new_folder("files"));
        let save = |name: &str, text: &str| {
            let file = folder.join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
            file.display().to_string()
        };
        let run = |words: &[&str]| cluster.run(&[&["schema"], words].concat());
        let fails = |words: &[&str], code: i32, cause: &str| {
            let ended = cluster.try_run(&[&["schema"], words].concat());
            let output = format!("{}{}", ended.stdout, ended.stderr);
            assert!(ended.code == code && output.contains(cause), "{words:?}: {ended:?}");
        };
        let order = save("shop/order.proto", ORDER);
        fails(&["add", "orders-value", &order], 1, "name its folder with -I");
        save("common/place.proto", PLACE);
        for _ in 0..2 {
            let added = "common/place.proto: version 1, id 1\norders-value: version 1, id 2\n";
            assert_eq!(run(&["add", "orders-value", &order]), added);
        }
        assert_eq!(run(&["show", "orders-value"]), ORDER);
        assert_eq!(run(&["check", "orders-value", &order]), "compatible\n");
        save("shop/order.proto", &ORDER.replace("uint64", "double"));
        fails(&["check", "orders-value", &order], 1, "field 'shop.Order.total'");
        save("shop/order.proto", &ORDER.replace("= 2;", "= ;"));
        fails(&["add", "orders-value", &order], 1, "line 10 column 18");

        let part = save("part.avsc", &format!("// A part.\n{}", schema("a")));
        let whole = save("whole.avsc", "{\"type\": \"array\",\n \"items\": \"R\"}");
        run(&["add", "part", &part]);
        fails(&["add", "whole", &whole], 1, "'R' is not defined");
        run(&["add", "whole", &whole, "--reference=R=part"]);
        let without_comma = save("x.json", "{\"type\": \"object\"\n \"a\": 1}");
        fails(&["add", "x", &without_comma], 1, "line 2 column 2");
        fails(&["add", "x", &save("x.txt", "{}")], 2, "--type");
        assert_eq!(run(&["compatibility", "part", "--set=full"]), "FULL\n");
        assert_eq!(run(&["delete", "whole"]), "deleted the versions [1] of whole\n");
        fails(&["show", "whole"], 3, "");
        let listed: Value = serde_json::from_str(&run(&["list", "-ojson"])).unwrap();
        let subjects = Vec::from_iter(listed.items().iter().map(|version| &version["subject"]));
        assert_eq!(subjects, ["common/place.proto", "orders-value", "part"]);
    });
}

/// A tombstone with the new id would not delete the record with the old one.
#[test]
fn the_keys_of_a_compacted_log_keep_their_schema() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        // Just after its start, a node may count as down.
        advance(SECOND);
        for (log, policy) in [("states", "compact"), ("events", "delete")] {
            let created = cluster
                .log(log)
                .create_with(&[("cleanup.policy", policy)], json!({ "partitions": 2 }));
            assert_ne!(created.leader_of(0), created.leader_of(1), "no node leads the whole log");
            // An empty log has no keys yet.
            for field in ["a", "b"] {
                cluster.register(&format!("{log}-key"), field);
            }
            cluster.producer().send(log, 0, &[record("key", "value")]).unwrap();
        }
        let refusal = cluster.try_register("states-key", &schema("c"));
        assert_eq!(refusal.status, 409, "{refusal:?}");
        let file = new_folder("files").join("key.avsc");
        fs::write(&file, schema("c")).unwrap();
        let check = cluster.try_run(&["schema", "check", "states-key", file.to_str().unwrap()]);
        assert!(check.code == 1 && check.stdout.contains("is compacted"), "{check:?}");

        for (subject, field) in [("states-key", "b"), ("states-value", "c"), ("events-key", "c")] {
            cluster.register(subject, field);
        }
        cluster.run(&["schema", "compatibility", "states-key", "--set=none"]);
        cluster.register("states-key", "c");
    });
}
