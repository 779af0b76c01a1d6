//! Invariant SCHEMA while nodes are paused or killed.

use super::registry::{Registry, SCHEMAS_LOG, UNAVAILABLE, schema, versions};
use pyralog_simulated::*;
use serde_json::{Value, json};
use std::thread;

/// The leader of `_schemas`, and then its two followers.
fn nodes_by_role(cluster: &Cluster) -> [String; 3] {
    let log = cluster.log(SCHEMAS_LOG);
    log.wait_in_sync();
    let (leader, mut nodes) = (log.leader(), cluster.pyramids());
    nodes.sort_by_key(|name| *name != leader);
    nodes.try_into().unwrap()
}

#[test]
fn a_node_without_the_log_never_answers_404() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let known = cluster.register("s", "a");
        let [leader, stale, other] = nodes_by_role(&cluster);
        let get = |path: &str| cluster.registry_at(&stale, "GET", path, Value::Null);
        assert_eq!(get("/subjects").ok(), json!(["s"]));
        cluster.pause(&stale);
        let later = cluster.register_retrying("s", "b");
        cluster.kill(&leader);
        cluster.kill(&other);
        cluster.resume(&stale);
        assert_eq!(get(&format!("/schemas/ids/{known}")).id(), known);
        assert_eq!(cluster.register("s", "a"), known);
        let path = format!("/schemas/ids/{later}");
        assert_eq!(get(&path).status, UNAVAILABLE);
        cluster.start_all();
        assert_eq!(cluster.registry_retrying("GET", &path, Value::Null).id(), later);
    });
}

/// Registers schemas at this node, all at once, while `fault` runs. Returns each id with its schema.
fn register_during(
    cluster: &Cluster,
    node: &str,
    fields: [&str; 3],
    fault: impl FnOnce(),
) -> [(i64, Value); 3] {
    let register = |field| {
        let body = json!({ "schema": schema(field) });
        let ask = || cluster.registry_at(node, "POST", &versions("s"), body.clone());
        let id = eventually(field, ask, |response| response.status != UNAVAILABLE).id();
        (id, serde_json::from_str(&schema(field)).unwrap())
    };
    thread::scope(|scope| {
        let clients = fields.map(|field| scope.spawn(move || register(field)));
        fault();
        clients.map(|client| client.join().unwrap())
    })
}

#[test]
fn an_undecided_append_gives_no_id_twice() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.register("s", "a");
        let [leader, first, second] = nodes_by_role(&cluster);
        let followers = [&first, &second];
        let hang = |hangs| {
            followers.iter().for_each(|name| disks().set_hanging(&cluster.data_dir(name), hangs));
        };

        // The writer gives its append up after 10 s, and that append is committed later.
        hang(true);
        let before = register_during(&cluster, &leader, ["b", "c", "d"], || {
            advance(12 * SECOND);
            hang(false);
        });

        // The next leader has an append that its predecessor has not acknowledged.
        cluster.log(SCHEMAS_LOG).wait_in_sync();
        hang(true);
        let after = register_during(&cluster, &first, ["e", "f", "g"], || {
            advance(100 * MILLISECOND);
            cluster.kill(&leader);
            hang(false);
        });

        let mut acknowledged = [before, after].concat();
        acknowledged.sort_by_key(|(id, _)| *id);
        assert_eq!(Vec::from_iter(acknowledged.iter().map(|(id, _)| *id)), [2, 3, 4, 5, 6, 7]);
        cluster.start(&leader);
        for node in cluster.pyramids() {
            for (id, expected) in &acknowledged {
                let path = format!("/schemas/ids/{id}");
                let found = cluster.registry_at(&node, "GET", &path, Value::Null).ok();
                assert_eq!(
                    serde_json::from_str::<Value>(found["schema"].text()).unwrap(),
                    *expected
                );
            }
        }
        assert_eq!(cluster.sql("SELECT count(*) FROM \"_schemas\""), ["7"]);
    });
}
