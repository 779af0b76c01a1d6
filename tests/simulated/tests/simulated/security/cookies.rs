//! What clients see while a cluster gets a new cookie, or drops `--insecure`.

use super::{NODE, ShortRequests, assert_contains};
use pyralog_simulated::*;
use serde_json::json;

#[test]
fn a_token_ends_with_the_third_step_of_a_rotation() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        let shop = cluster.add_user("shop", "");
        let old = cluster.as_token(&shop.token());
        for status in [200, 200, 401] {
            cluster.shell(&format!("cookie rotate {}/cookie", cluster.folder().display()));
            advance(11 * SECOND);
            cluster
                .shell(&format!("client-config shop --write-ca={}", cluster.ca_file().display()));
            assert_eq!([&old, &shop].map(|client| client.status_of("/v1/login")), [status, 200]);
        }
    });
}

/// Takes all three steps, and waits until the old cookie has no effect.
fn rotate(cluster: &Cluster) {
    for seconds in [11, 11, 30] {
        cluster.shell(&format!("cookie rotate {}/cookie", cluster.folder().display()));
        advance(seconds * SECOND);
    }
}

#[test]
fn a_rotation_ends_no_link_or_stream_between_nodes_with_the_new_cookie() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        cluster.log("orders").create(&[]);
        cluster.produce("orders", ["a"]);
        let nodes = [OBELISK, "pyramid-1", "pyramid-2"];
        let earlier = nodes.map(|node| cluster.log_of(node).len());
        rotate(&cluster);
        for (node, earlier) in nodes.into_iter().zip(earlier) {
            let lines = &cluster.log_of(node)[earlier..];
            assert!(!lines.contains("link ended") && !lines.contains("cookie"), "{lines}");
        }
        assert_eq!(cluster.produce("orders", ["b"]), 1);
    });
}

#[test]
fn a_rotation_shuts_out_a_running_node_with_the_old_cookie() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        cluster.log("orders").create_with(&[], json!({ "replication_factor": 1 }));
        let (stale, old) = (cluster.plan_pyramid(), cluster.folder().join("old-cookie"));
        std::fs::copy(cluster.folder().join("cookie"), &old).unwrap();
        cluster.change_node(&stale, |mut plan| {
            plan.arguments.retain(|argument| !argument.starts_with("--cookie-file"));
            plan.argument(format!("--cookie-file={}", old.display()))
        });
        cluster.start(&stale);
        let succeeds = |node: &str, name: &str| {
            [("/v1/logs/orders/records", "value"), ("/v1/counters", "name")].map(|(path, field)| {
                cluster.request_at(node, "POST", path, json!({ field: name })).error().is_none()
            })
        };
        assert_eq!(succeeds(&stale, "before"), [true; 2]);
        rotate(&cluster);
        assert_eq!(succeeds(&stale, "stale"), [false; 2]);
        assert_eq!(succeeds("pyramid-1", "after"), [true; 2]);
    });
}

#[test]
fn a_node_with_both_roles_is_secure_if_its_obelisk_is() {
    simulate(|| {
        let cluster = Cluster::plan().prepare();
        cluster.change_node(NODE, |plan| plan.variable("PYRALOG_OBELISK_SECURE", "true"));
        cluster.spawn(NODE, &[]);
        cluster.wait_ready(NODE);
        assert_eq!(cluster.status_of("/v1/logs"), 401);
    });
}

#[test]
fn an_insecure_node_shows_who_has_no_login() {
    simulate(|| {
        let cluster = Cluster::plan().argument("--insecure").start();
        let (admin, remote) = (cluster.as_admin(), cluster.with_address("10.0.0.7"));
        cluster.log("orders").create(&[]);
        assert_contains(cluster.refused(&["user", "create", "early"]), "unauthenticated");
        let shop = admin.add_user("shop", "--produce --log orders");
        assert_eq!([remote.produce("orders", ["a"]), shop.produce("orders", ["b"])], [0, 1]);
        assert_eq!(shop.text_at(NODE, "GET", "/v1/status", serde_json::Value::Null).0, 403);
        let query = "SELECT DISTINCT principal FROM __audit WHERE operation = 'write' ORDER BY 1";
        admin.wait_audit(query, |rows| rows == ["User:ANONYMOUS", "User:shop"]);
    });
}
