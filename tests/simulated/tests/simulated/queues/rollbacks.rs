//! Queues whose nodes go back to an archive of their data directories.

use super::group::{Group, STATE_LOG, values};
use super::jobs::create_unreplicated;
use crate::schemas::backups::{Archive, restore_cluster};
use pyralog_simulated::*;

/// The only replica of the log goes back, and the state of the groups does not.
#[test]
fn new_records_at_lost_offsets_are_offered() {
    simulate(|| {
        let plan = Cluster::plan().pyramids(3).set("tier_interval", "1h");
        let cluster = plan.bucket(&Bucket::start()).start();
        let log = create_unreplicated(&cluster, 1);
        let [taking, watched, untouched] =
            ["g", "h", "i"].map(|name| Group::named(&cluster, name, "jobs").create(&[]));
        cluster.produce("jobs", ["a"]);
        untouched.postpone(&untouched.take());
        cluster.log(STATE_LOG).wait_in_sync();
        let archive = Archive::of(&cluster, &[&log.leader()]);
        cluster.produce("jobs", ["b", "c"]);
        for (group, expected) in
            [(&taking, &["a", "b"][..]), (&watched, &["a", "b"]), (&untouched, &["b"])]
        {
            assert_eq!(group.accept(expected.len()), expected);
            group.postpone(&group.take());
        }
        cluster.log(STATE_LOG).wait_in_sync();
        archive.roll_back();
        cluster.produce("jobs", ["x", "y", "z"]);
        assert_eq!(values(&taking.take_waiting()), ["x", "y", "z"]);
        taking.wait_for([("delayed", 0)]);

        // No worker of the other groups has come since the loss.
        watched.wait_for([("waiting", 3), ("delayed", 0), ("start", 1)]);
        cluster.run(&["backup", "now"]);
        log.delete();
        cluster.run(&["log", "restore", "jobs"]);
        let counts = || untouched.counts(["waiting", "delayed"]);
        let counts = eventually("the restored log", counts, |[waiting, _]| waiting.is_some());
        assert_eq!(counts, [3, 1].map(Some));
        assert_eq!(values(&untouched.take_waiting()), ["x", "y", "z"]);
    });
}

#[test]
fn a_restore_follows_a_rollback() {
    simulate(|| {
        let old = Cluster::plan().pyramids(1).bucket(&Bucket::start()).start();
        old.log("jobs").create(&[]);
        old.produce("jobs", ["a", "b", "c"]);
        old.run(&["backup", "now"]);
        let archive = Archive::of(&old, &["pyramid-1", OBELISK]);
        old.run(&["log", "restore", "jobs", "--as", "forgotten"]);
        old.run(&["backup", "now"]);
        let forgotten = old.log("forgotten").number();
        archive.roll_back();
        old.run(&["backup", "reset", "--accept-data-loss"]);
        // This log has a high epoch, and the bucket has another log under its number.
        let log = old.log("new").create(&[("pyralog.durability", "page-cache")]);
        assert_eq!(log.number(), forgotten);
        // The queue stores an epoch that no record has.
        assert_eq!(Group::of(&old).create(&[]).accept(2), ["a", "b"]);
        old.run(&["backup", "now"]);
        old.destroy();

        let new = restore_cluster(&old, &[]);
        assert!(new.log("new").read("from=start").is_empty());
        assert_eq!(values(&Group::of(&new).take_waiting()), ["c"]);
    });
}

#[test]
fn the_lost_records_in_a_diverged_backup_are_offered() {
    simulate(|| {
        let old = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let host = create_unreplicated(&old, 1).leader();
        let group = Group::of(&old).create(&[]);
        old.produce("jobs", ["a"]);
        group.accept(1);
        old.log(STATE_LOG).wait_in_sync();
        let archive = Archive::of(&old, &[&host]);
        old.produce("jobs", ["b", "c"]);
        old.run(&["backup", "now"]);
        old.log(STATE_LOG).wait_in_sync();
        archive.roll_back();
        old.produce("jobs", ["x", "y"]);
        assert_eq!(group.accept(2), ["x", "y"]);
        old.wait_backup_error("tier-diverged", "");
        old.log(STATE_LOG).wait_uploaded();
        old.destroy();

        let new = restore_cluster(&old, &["--newest"]);
        let group = Group::of(&new);
        assert_eq!(values(&new.log("jobs").read("from=start")), ["a", "b", "c"]);
        assert_eq!(group.counts(["waiting"]), [Some(2)]);
        assert_eq!(group.accept(2), ["b", "c"]);
        new.restart();
        assert!(group.take().is_empty());
    });
}
