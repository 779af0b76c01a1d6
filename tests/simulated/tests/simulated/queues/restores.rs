//! Queues whose log, or whose whole cluster, is restored from the bucket.

use super::group::{Group, STATE_LOG, assert_warning, offsets, values};
use super::jobs::{IN_MEMORY, create_unreplicated, produce_to};
use crate::expectations::start_outdated;
use crate::schemas::backups::{restore_cluster, time_between_events};
use pyralog_simulated::*;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn a_queue_goes_on_in_a_tiered_log_and_after_restores() {
    simulate(|| {
        let old = Cluster::plan().bucket(&Bucket::start()).start();
        let mut log = KnownLog::create(&old, "jobs", TIERED);
        log.write(20);
        let early = time_between_events();
        log.write(230);
        log.wait_cold();
        let group = Group::of(&old).create(&["--dead-letters=dead"]);
        group.work("reject", 1);
        group.postpone(&group.take_up_to(1, 10 * SECOND));
        assert_eq!(offsets(&group.work("accept", 98)), Vec::from_iter(2..100));
        group.wait_for([("dead", 1)]);
        old.run(&["backup", "now"]);
        let late = time_between_events();
        log.delete();

        // A look at a restore that ends too early must not lower the state of the group.
        old.run(&["log", "restore", "jobs", "--until", &early]);
        group.wait_for([("waiting", 0), ("delayed", 1)]);
        old.run(&["status"]);
        log.delete();

        // Work in a mistaken log must not replace the state of the group.
        old.log("jobs").create(&[]);
        group.wait_for([("waiting", 0), ("start", 0), ("delayed", 0)]);
        old.produce("jobs", ["m"]);
        assert_eq!(group.accept(1), ["m"]);
        old.run(&["group", "reset", "g", "--log=jobs", "--to-earliest"]);
        log.delete();
        old.run(&["log", "restore", "jobs", "--until", &late]);
        group.wait_for([("waiting", 150), ("delayed", 1), ("dead", 1)]);
        assert_eq!(offsets(&group.work("accept", 50)), Vec::from_iter(100..150));
        old.log("memory").create(IN_MEMORY);
        Group::named(&old, "memory", "memory").create(&["--log=memory"]);
        old.produce("memory", ["unread"]);
        old.run(&["backup", "now"]);
        old.destroy();

        let new = restore_cluster(&old, &[]);
        let group = Group::of(&new);
        assert_eq!(group.counts(["waiting", "delayed", "dead"]), [100, 1, 1].map(Some));
        assert_warning(&new, "memory/0: the log is in memory");
        new.produce("jobs", ["new"]);
        new.run(&["group", "retry", "g"]);
        let expected = Vec::from_iter([0].into_iter().chain(150..=250));
        assert_eq!(offsets(&group.work("accept", 102)), expected);
        assert!(group.take().is_empty());
    });
}

#[test]
fn a_log_without_uploads_is_restored_above_its_epochs() {
    simulate(|| {
        let old = Cluster::plan().pyramids(2).bucket(&Bucket::start()).start();
        // The nodes give new logs the high epochs of a restored and deleted one.
        let deleted = create_unreplicated(&old, 2);
        old.run(&["backup", "now"]);
        for _ in 0..2 {
            deleted.delete();
            old.run(&["log", "restore", "jobs"]);
        }
        deleted.delete();
        let epoch = |log: &Log| log.partitions()[0]["epoch"].number();
        let kinds = [
            ("a", ("pyralog.durability", "page-cache")),
            ("b", ("remote.log.copy.disable", "true")),
        ];
        let logs = kinds.map(|(name, setting)| {
            let log = old.log(name).create_with(&[setting], json!({ "replication_factor": 1 }));
            old.produce(name, ["1", "2"]);
            Group::named(&old, name, name).create(&[]).accept(2);
            log
        });
        let epochs = logs.each_ref().map(epoch);
        assert!(epochs.iter().all(|epoch| *epoch > 100_000), "{epochs:?}");
        assert_ne!(logs[0].leader(), logs[1].leader());
        old.run(&["backup", "now"]);
        old.destroy();

        let new = restore_cluster(&old, &[]);
        for (Log { name, .. }, old_epoch) in logs.iter().zip(epochs) {
            new.produce(name, ["x", "y", "z"]);
            assert!(epoch(&new.log(name)) >= old_epoch + 50_000, "{name}");
            let group = Group::named(&new, name, name);
            group.wait_for([("waiting", 3)]);
            assert_eq!(group.accept(3), ["x", "y", "z"]);
        }
    });
}

fn catalogs(cluster: &Cluster) -> BTreeSet<String> {
    cluster.bucket().names(&format!("{}catalogs/", cluster.prefix())).into_iter().collect()
}

/// The restored cluster has the newest records, but one of the `earlier` catalogs.
fn restore_without_later_catalogs(old: &Cluster, earlier: &BTreeSet<String>) -> Cluster {
    old.run(&["backup", "now"]);
    old.destroy();
    for name in catalogs(old).difference(earlier) {
        old.bucket().remove(name);
    }
    restore_cluster(old, &["--newest"])
}

#[test]
fn a_restore_corrects_a_queue_that_is_newer_than_the_catalog() {
    simulate(|| {
        let old = Cluster::plan().pyramids(1).bucket(&Bucket::start()).start();
        old.log("jobs").create(&[]);
        old.produce("jobs", ["a", "b", "c"]);
        let group = Group::of(&old).create(&[]);
        assert_eq!(group.accept(1), ["a"]);
        old.run(&["backup", "now"]);
        old.id();
        // The bucket must get no record that the disks lack, and each start writes to `__groups`.
        old.stop("pyramid-1");
        let earlier = catalogs(&old);
        old.start_with(&["pyramid-1"], &["--restored"]);
        assert_eq!(group.accept(1), ["b"]);
        let new = restore_without_later_catalogs(&old, &earlier);
        assert_eq!(values(&Group::of(&new).take_waiting()), ["c"]);
    });
}

#[test]
fn a_restore_forgets_the_queues_of_partitions_that_it_lacks() {
    simulate(|| {
        let old = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let add_partition = |cluster: &Cluster| {
            cluster.run(&["log", "alter", "jobs", "--partitions=2"]);
            cluster.log("jobs").wait_in_sync();
        };
        old.log("jobs").create(&[]);
        old.produce("jobs", ["a"]);
        let group = Group::of(&old).create(&[]);
        group.accept(1);
        old.run(&["backup", "now"]);
        let earlier = catalogs(&old);
        add_partition(&old);
        produce_to(&old, 1, &["b", "c"]);
        group.accept(1);
        group.postpone(&group.take());

        let new = restore_without_later_catalogs(&old, &earlier);
        assert_eq!(new.log("jobs").partitions().len(), 1);
        add_partition(&new);
        produce_to(&new, 1, &["x", "y", "z"]);
        let group = Group::of(&new);
        assert_eq!(values(&group.take_waiting()), ["x", "y", "z"]);
        group.wait_for([("waiting", 0), ("delayed", 0)]);
    });
}

#[test]
fn a_node_that_has_missed_a_restore_takes_no_queue() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let log = create_unreplicated(&cluster, 1);
        let (group, host) = (Group::of(&cluster).create(&[]), log.leader());
        cluster.produce("jobs", ["a", "b", "c"]);
        assert_eq!(group.accept(1), ["a"]);
        cluster.log(STATE_LOG).wait_in_sync();
        cluster.run(&["backup", "now"]);
        cluster.kill(&host);
        log.delete();
        cluster.run_retrying(&["log", "restore", "jobs"]);
        assert_eq!(group.accept(1), ["b"]);

        // Without an Obelisk, the node still believes in the deleted log.
        let other = cluster.running().remove(0);
        cluster.pause(OBELISK);
        let outdated = start_outdated(&cluster, &host);
        let take_there = || format!("{:?}", group.at(&host).try_take(1, Duration::ZERO));
        let has_answered = |text: &String| text.contains("receipt") || text.contains("deleted");
        let answer = eventually("the old node", take_there, has_answered);
        assert!(answer.contains("deleted"), "{answer}");
        outdated.release();
        cluster.resume(OBELISK);
        cluster.run_retrying(&["group", "alter", "g", "--attempts=6"]);
        assert_eq!(values(&group.at(&other).take_waiting()), ["c"]);
    });
}

#[test]
fn a_queue_outlasts_a_slow_restore() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = Cluster::plan().bucket(&bucket).set("tier_delete_delay", "8s").start();
        let (log, group) = (cluster.log("jobs").create(BACKED_UP), Group::of(&cluster).create(&[]));
        cluster.produce("jobs", ["a", "b"]);
        assert_eq!(group.accept(1), ["a"]);
        cluster.run(&["backup", "now"]);
        let prefix = format!("{}objects/", log.prefix());
        log.delete();
        let objects = bucket.remove(&prefix);
        let refusal = cluster.refused(&["log", "restore", "jobs", "--no-verify"]);
        assert!(refusal.contains("the cluster keeps trying"), "{refusal}");
        // A shard looks every 10 s for queues whose logs have been deleted for 16 s.
        advance(42 * SECOND);
        bucket.objects().extend(objects);
        assert_eq!(group.accept(1), ["b"]);
    });
}
