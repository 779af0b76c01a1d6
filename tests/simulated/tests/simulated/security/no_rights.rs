//! A user without rights tries every route, Kafka request and system table, through each node.
//!
//! Its requests name things that exist (`target`) and that do not (`absent`), and must get the same answers for both.
//! It never names those called `secret`, and no answer may have that word.

mod every_request;
mod kafka;
mod routes;
mod tables;

use super::{NODE, ShortRequests, assert_contains, write_file};
use pyralog_simulated::*;
use serde_json::{Value, json};

const PROGRAM: &str = "
(defactor till [total] (receive :total -> (reply total)))
(register :till (spawn till 0))
(defactor account [cents] :durable true
  (init [] 0)
  (receive [:add n] -> (do (reply n) (recur (+ cents n)))))
(defudf net :: [Float -> Float] [price] price)
(deftrigger watcher :on :NAME [record] nil)
(defn report [] 1)
";
const STATE_QUERIES: [&str; 13] = [
    "SELECT name, partitions, copies, records FROM sys.logs WHERE NOT internal",
    "SELECT * FROM sys.log_settings WHERE log IN ('secret', 'target')",
    "SELECT log, partition, log_start, generation FROM sys.partitions WHERE log IN ('secret', 'target')",
    "SELECT group_name, state, members FROM sys.groups",
    "SELECT * FROM sys.group_offsets",
    "SELECT group_name, log, waiting, locked FROM sys.share_partitions",
    "SELECT transactional_id, state, producer_epoch, partitions, groups FROM sys.transactions",
    "SELECT name, value FROM sys.counters",
    "SELECT name, state, version FROM sys.programs",
    "SELECT kind, key, state FROM sys.durable_actors",
    "SELECT program FROM sys.triggers WHERE state = 'paused'",
    "SELECT name FROM sys.nodes",
    "SELECT subject, version, deleted FROM sys.schemas",
];
const STATE_PATHS: [&str; 5] =
    ["/v1/users", "/v1/rules", "/v1/quotas", "/v1/revocations", "/v1/cluster/settings"];

/// Creates one thing of each kind with this name.
fn plant(cluster: &Cluster, name: &str) {
    cluster.log(name).create_with(&[], json!({ "partitions": 3 }));
    cluster.run_with(&["produce", name, "--key-separator=:"], format!("{name}:secret value"));
    let owner = cluster.add_user(name, &format!("--consume --log {name}"));
    let schema = write_file("int.avsc", &json!({ "type": "int", "doc": name }).to_string());
    let program = write_file(&format!("{name}.ba"), &PROGRAM.replace("NAME", name));
    for line in [
        format!("group reset {name} --log={name} --to-earliest"),
        format!("group create {name}-queue --share --log={name}"),
        format!("counter create {name}"),
        format!("schema add {name} {schema}"),
        format!("lease acquire {name} --ttl=10m"),
        format!("grant {name} --produce --log={name} --transactional-id={name}"),
        format!("quota set {name} --produce=1GB"),
        format!("grant Program:{name} --consume --log={name}"),
        format!("batuta deploy {program}"),
        format!(r#"actors call {name}.account/one ["add",5]"#),
    ] {
        cluster.shell(&line);
    }
    owner.transactional_producer(name).send_values(name, 0, ["secret value"]).unwrap();
}

fn state(cluster: &Cluster) -> Vec<Value> {
    let tables = STATE_QUERIES.map(|query| {
        let mut rows = cluster.rows(query);
        rows.sort();
        json!(rows)
    });
    let fence = cluster.get("/v1/leases/target")["fence"].take();
    [&[fence][..], &STATE_PATHS.map(|path| cluster.get(path)), &tables].concat()
}

/// Gives `try_all` a user without rights. The audit log must then have its denials in this protocol.
fn nothing_changes(protocol: &str, try_all: fn(&Cluster)) {
    let cluster = Cluster::plan().secure().pyramids(3).set("auto_create_logs", true).start();
    plant(&cluster, "secret");
    plant(&cluster, "target");
    let guest = cluster.add_user("guest", "");
    assert_eq!(cluster.rows("SELECT state FROM sys.transactions"), ["Ongoing"; 2]);
    let before = state(&cluster);
    try_all(&guest);
    assert_eq!(state(&cluster), before);
    let query = "SELECT DISTINCT protocol FROM __audit WHERE principal = 'User:guest' AND outcome = 'denied'";
    cluster.wait_audit(query, |rows| rows == [protocol]);
}

#[test]
fn no_route_changes_or_shows_anything() {
    simulate(|| nothing_changes("http", routes::try_all));
}

#[test]
fn no_kafka_request_changes_or_shows_anything() {
    simulate(|| nothing_changes("kafka", kafka::try_all));
}

#[test]
fn no_query_changes_or_shows_anything() {
    simulate(|| nothing_changes("http", tables::try_all));
}

#[test]
fn a_right_on_one_thing_shows_nothing_of_the_things_that_it_refers_to() {
    simulate(|| {
        let cluster = Cluster::plan().secure().pyramids(3).start();
        plant(&cluster, "secret");
        cluster.log("target").create(&[]);
        cluster.shell("group reset target --log=target --to-earliest");
        cluster.shell("group reset target --log=secret --to-earliest");
        let guest = cluster.add_user("guest", "--consume --group=target");
        cluster.grant("guest", "--operation=describe --log=target");
        for node in &cluster.pyramids() {
            let (_, group) = guest.text_at(node, "GET", "/v1/groups/target", Value::Null);
            assert!(group.contains(r#""log":"target""#) && !group.contains("secret"), "{group}");
            let reset = json!({ "log": "target", "to": "latest" });
            assert_eq!(guest.text_at(node, "POST", "/v1/groups/target/offsets", reset).0, 403);
            let logs = tables::ask(&guest, node, "SELECT DISTINCT log FROM sys.group_offsets");
            assert_eq!(logs, (200, "log\ntarget\n".to_owned()));
            assert_eq!(tables::ask(&guest, node, "SELECT count(*) FROM target").0, 403);
        }
        cluster.grant("guest", "--operation=all --log=*");
        assert_eq!(tables::ask(&guest, NODE, "SELECT count(*) FROM __programs").0, 403);
        let found = guest.text_at("pyramid-2", "GET", "/v1/logs/secret/keys/secret", Value::Null);
        assert_contains(found.1, "secret value");
    });
}
