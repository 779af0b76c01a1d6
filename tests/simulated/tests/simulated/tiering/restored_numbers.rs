//! Counters, fencing tokens, ids and timestamps do not go back with a restore.

use super::{append_over_http, back_up, replace, with_bucket};
use pyralog_simulated::*;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;

const HOUR_MS: i64 = 3_600_000;

/// The next number of each kind.
#[track_caller]
fn take_numbers(cluster: &Cluster) -> BTreeMap<&'static str, u128> {
    let requests = [
        ("/v1/counters/exact", json!({ "mode": "exact" }), "last"),
        ("/v1/counters/leased", json!({ "mode": "leased" }), "last"),
        ("/v1/leases/report/acquire", json!({ "ttl_ms": 1 }), "fence"),
        ("/v1/ids", json!({}), "last"),
        ("/v1/timestamps/strict", json!({}), "last"),
    ];
    BTreeMap::from(requests.map(|(path, body, field)| {
        let request = || cluster.request("POST", path, body.clone());
        // After a restart, the earlier holder of the lease gets its time again.
        let response = eventually(path, request, |one| one.error_code() != Some("lease-held"));
        (path, response.ok()[field].to_string().trim_matches('"').parse().unwrap())
    }))
}

#[track_caller]
fn check_later_numbers(cluster: &Cluster, earlier: &BTreeMap<&str, u128>) {
    for (path, number) in take_numbers(cluster) {
        assert!(number > earlier[path], "{path}: {number} follows {}", earlier[path]);
    }
}

#[test]
fn nodes_from_archives_repeat_no_number() {
    simulate(|| {
        let (cluster, nodes) = (Cluster::plan().pyramids(1).start(), ["pyramid-1", OBELISK]);
        take_numbers(&cluster);
        let archives = nodes.map(|node| {
            let archive = new_folder("archive");
            cluster.stop(node);
            copy_folder(&cluster.data_dir(node), &archive);
            archive
        });
        cluster.start_all();
        let earlier = take_numbers(&cluster);
        assert!(earlier["/v1/counters/exact"] < 1 << 32, "an ordinary start skips nothing");
        cluster.destroy();
        for (node, archive) in nodes.iter().zip(archives) {
            copy_folder(&archive, &cluster.data_dir(node));
        }
        cluster.start_with(&nodes, &["--restored"]);
        check_later_numbers(&cluster, &earlier);
    });
}

/// The clock of the old cluster is an hour ahead, which is longer than the lease of a lane.
#[test]
fn time_does_not_go_back_in_a_restored_cluster() {
    simulate(|| {
        step_wall_clock(HOUR_MS);
        let old = with_bucket().pyramids(1).start();
        take_numbers(&old);
        append_over_http(&old.log("events").create(&[]), "old");
        back_up(&old);
        let earlier = take_numbers(&old);
        let plan = replace(&old);
        step_wall_clock(-HOUR_MS);

        let new = plan.pyramids(1).start();
        new.run(&["restore", "--from", old.id()]);
        append_over_http(&new.log("events"), "new");
        let by_id = "SELECT _value FROM events WHERE _scarab_id > 0 ORDER BY _scarab_id";
        assert_eq!(new.sql(by_id), ["old", "new"]);
        check_later_numbers(&new, &earlier);
    });
}

#[test]
fn a_log_with_later_ids_than_the_cluster_is_not_restored_yet() {
    simulate(|| {
        step_wall_clock(60_000);
        let old = with_bucket().start();
        let log = old.log("events").create(&[]);
        back_up(&old);
        // The catalog stays as it is, so its time is not ahead.
        advance(100 * SECOND);
        append_over_http(&log, "old");
        log.wait_uploaded();
        let plan = replace(&old);
        step_wall_clock(-60_000);

        let (new, restore) = (plan.start(), ["log", "restore", "events", "--from", old.id()]);
        let refusal = new.refused(&restore);
        assert!(refusal.contains("s ahead of this cluster's time"), "{refusal}");
        advance(60 * SECOND);
        new.run(&restore);
        assert_eq!(new.sql("SELECT _value FROM events"), ["old"]);
    });
}

#[track_caller]
fn assert_asks_about_the_copy(cluster: &Cluster, node: &str) {
    let logged_bytes = cluster.log_of(node).len();
    cluster.spawn(node, &[]);
    assert_eq!(cluster.wait_exit(node), 1);
    let said = &cluster.log_of(node)[logged_bytes..];
    assert!(said.contains("--restored") && said.contains("MOVED"), "{said}");
}

#[test]
fn a_copied_obelisk_asks_whether_it_was_moved_or_restored() {
    simulate(|| {
        let (cluster, node) = (Cluster::plan().start(), "pyramid-1");
        let (data, archive) = (cluster.data_dir(node), new_folder("archive"));
        take_numbers(&cluster);
        cluster.stop(node);
        copy_folder(&data, &archive);
        cluster.start(node);
        let earlier = take_numbers(&cluster);
        cluster.kill(node);
        copy_folder(&archive, &data);
        assert_asks_about_the_copy(&cluster, node);

        note("a restore that ends before the counters have skipped is not complete");
        let obelisk = data.join("obelisk");
        let write = disks()
            .hold(move |call| call.verb == DiskVerb::Sync && call.path.starts_with(&obelisk));
        cluster.spawn(node, &["--restored"]);
        write.wait();
        cluster.kill(node);
        assert_asks_about_the_copy(&cluster, node);
        cluster.start_with(&[node], &["--restored"]);
        check_later_numbers(&cluster, &earlier);

        note("a move skips nothing");
        let counter = || take_numbers(&cluster)["/v1/counters/exact"];
        let last = counter();
        cluster.stop(node);
        copy_folder(&data, &archive);
        copy_folder(&archive, &data);
        assert_asks_about_the_copy(&cluster, node);
        fs::write(data.join("MOVED"), "").unwrap();
        cluster.start(node);
        assert_eq!(counter(), last + 1);
        assert!(!data.join("MOVED").exists(), "the answer counts for one start");
    });
}
