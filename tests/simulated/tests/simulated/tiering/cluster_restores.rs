//! A cluster loses all disks, and a new cluster continues its work from the bucket.

use super::checks::assert_contains;
use super::objects::{fail_writes, file_name, names_in, snapshot};
use super::{back_up, deploy, replace, with_bucket};
use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use pyralog_tests::http;
use serde_json::json;

const PROGRAM: &str = "
(deftrigger numbering :on :rides :state 0 [seen record]
  (append-record :numbers {:key (:key record) :value seen})
  (+ seen 1))

(defactor account [balance] :durable true
  (init [] 0)
  (receive [:add cents] -> (do (reply (+ balance cents)) (recur (+ balance cents)))))
";

/// Returns the balance. The amount is the idempotency key, so a repetition has no effect.
#[track_caller]
fn deposit(cluster: &Cluster, cents: i64) -> i64 {
    let (address, path) = (cluster.node("pyramid-1").http(), "/v1/actors/bank.account/ada");
    let key = ("idempotency-key", &*cents.to_string());
    let response = http::post_with_header(address, path, &json!(["add", cents]), key).unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.json().unwrap().number()
}

#[track_caller]
fn ticket(cluster: &Cluster) -> i64 {
    let first = &cluster.post("/v1/counters/tickets", json!({}))["first"];
    first.to_string().trim_matches('"').parse().unwrap()
}

#[track_caller]
fn check_trigger(rides: &KnownLog) {
    let outputs = || rides.cluster.consume("numbers", 0);
    let outputs = eventually("the trigger", outputs, |found| found.len() >= rides.records.len());
    let found = outputs.iter().map(|one| format!("{} {}", one.key.as_ref().unwrap(), one.text()));
    let expected = (0..rides.end()).map(|offset| format!("key-{offset} {offset}"));
    assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
}

/// The bucket gets the committed offset, but not the records before it.
fn commit_past_the_backup(log: &KnownLog, group: &str) {
    fail_writes(&log.cluster.bucket(), &log.prefix(), BucketFault::Down);
    let mut longer = log.clone();
    longer.write(20);
    log.cluster.commit_offset(group, &log.name, 0, longer.end()).unwrap();
    log.cluster.log("__groups").wait_uploaded();
}

/// Kills the node that copies an object of the old cluster, and then the node that reads the copy.
fn restore_with_kills(new: &Cluster, old_id: &str, object: &str) {
    let folder = object.strip_suffix(file_name(object)).unwrap().replace(old_id, new.id());
    // The copy of an object has another manifest number before the first dash.
    let ending = file_name(object).split_once('-').unwrap().1;
    let [copying, reading] = ["COPY", "GET"].map(|verb| {
        let (folder, ending) = (folder.clone(), ending.to_owned());
        new.bucket()
            .hold_if(move |call| call.matches(verb, &folder) && call.name.ends_with(&ending))
    });
    let words = ["restore", "--from", old_id, "--newest"];
    let command = RunningCommand::start(new.command(&words), b"");
    for hold in [copying, reading] {
        let node = hold.wait().node;
        new.kill(&node);
        hold.fail(BucketFault::Down);
        new.start(&node);
    }
    let ended = command.finish();
    if ended.code != 0 {
        assert_eq!(ended.code, 4, "{ended:?}");
        new.run_retrying(&words);
    }
}

#[test]
fn a_new_cluster_continues_the_work_of_a_lost_one() {
    simulate(|| {
        let old = with_bucket().pyramids(3).start();
        let bucket = old.bucket();
        let mut rides = KnownLog::create(&old, "rides", TIERED);
        let mut orders = KnownLog::create(&old, "orders", BACKED_UP);
        old.log("numbers").create(&[]);
        for _ in 0..2 {
            for log in [&mut rides, &mut orders] {
                log.write(100);
                log.wait_uploaded();
            }
        }
        rides.wait_cold();
        deploy(&old, "bank", PROGRAM);
        check_trigger(&rides);
        assert_eq!(deposit(&old, 70), 70);
        old.commit_offset("behind", "rides", 0, 50).unwrap();
        old.run(&["counter", "create", "tickets"]);
        old.run(&["cluster", "set", "copy_rate=77MB"]);
        back_up(&old);
        let last_ticket = ticket(&old);
        commit_past_the_backup(&orders, "ahead");
        let last_object = names_in(&orders, "objects/").pop().unwrap();

        let new = replace(&old).pyramids(3).start();
        let backup = snapshot(&bucket, &old.prefix());
        assert_contains(&new.run(&["backup", "list"]), old.id());
        restore_with_kills(&new, old.id(), &last_object);
        let mut rides = rides.expect_as(&new, "rides");
        let mut orders = orders.expect_as(&new, "orders");
        for (log, group, position) in [(&mut rides, "behind", 50), (&mut orders, "ahead", 200)] {
            assert_eq!(log.partitions()[0]["replicas"].items().len(), 3);
            log.check();
            log.write(50);
            assert_eq!(new.committed_offset(group, &log.name, 0), Some(position));
            log.check_from(position);
        }
        assert!(ticket(&new) > last_ticket.max(u32::MAX.into()));
        assert_eq!(deposit(&new, 70), 70);
        assert_eq!(deposit(&new, 5), 75);
        check_trigger(&rides);
        assert_eq!(new.get("/v1/cluster/settings")["copy_rate"], 77_000_000);

        // The new cluster has not changed the old backup, and does not need it any more.
        assert!(bucket.remove(&old.prefix()) == backup, "the old backup has changed");
        back_up(&new);
        new.run(&["backup", "verify"]);
        rides.wait_in_sync();
        new.kill(&rides.leader());
        rides.leader();
        rides.check();
    });
}
