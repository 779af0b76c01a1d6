//! Queues on logs that hide, remove or lose records. Only records that exist are offered.

use super::group::{Group, assert_warning, offsets, values, warnings};
use super::jobs::{IN_MEMORY, JobForm, produce_to};
use pyralog_simulated::*;
use serde_json::json;
use std::thread;
use std::time::Duration;

#[test]
fn only_committed_jobs_are_offered() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&[]);
        let mut producer = cluster.transactional_producer("t");
        let form = JobForm { is_compressed: true, ..JobForm::default() };
        let committed = ["yes 0", "yes 1", "yes 2"];
        for jobs in [["no 0", "no 1", "no 2"], committed] {
            producer.add_partition("jobs", 0).unwrap();
            form.send(&mut producer, "jobs", &jobs);
            assert!(group.take().is_empty());
            if jobs == committed { producer.commit() } else { producer.abort() }.unwrap();
        }
        for job in committed {
            assert_eq!(group.accept(1), [job]);
        }
        group.wait_for([("waiting", 0), ("expired", 0)]);
        assert!(group.take().is_empty());

        // A record of an open transaction waits again after a change of the isolation.
        let flags = ["--from=latest", "--log=jobs", "--backoff=0"];
        let group = Group::named(&cluster, "open", "jobs").create(&flags);
        cluster.run(&["group", "alter", "open", "--set=share.isolation.level=read_uncommitted"]);
        producer.send_values("jobs", 0, ["open"]).unwrap();
        group.work("release", 1);
        cluster.run(&["group", "alter", "open", "--unset=share.isolation.level"]);
        assert!(group.take().is_empty());
        producer.commit().unwrap();
        assert_eq!(group.accept(1), ["open"]);
    });
}

#[test]
fn deleted_and_compacted_jobs_expire() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&[]);
        cluster.produce("jobs", ["delayed", "unread", "kept"]);
        group.postpone(&group.take_up_to(1, Duration::ZERO));
        assert_eq!(cluster.delete_records("jobs", 0, 2), Ok(2));
        assert_eq!(group.accept(1), ["kept"]);
        group.wait_for([("expired", 2), ("delayed", 0)]);
        assert_warning(&cluster, "that their logs have removed: 2");

        let states = cluster.log("states").create(&[
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ]);
        let (group, mut producer) = (Group::named(&cluster, "g", "states"), cluster.producer());
        cluster.run(&["group", "alter", "g", "--backoff=0"]);
        producer.send("states", 0, &[record("k", "old")]).unwrap();
        group.work("release", 1);
        wait_until("the compaction", || {
            producer.send("states", 0, &[record("k", "new")]).unwrap();
            states.wake_cleanup();
            states.read("from=start")[0]["value"] == "new"
        });
        let mut offered = values(&group.take());
        offered.dedup();
        assert_eq!(offered, ["new"]);
        group.wait_for([("expired", 1)]);
    });
}

#[test]
fn a_group_begins_at_the_start_of_a_new_log_or_partition() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("jobs").create(&[]);
        cluster.produce("jobs", ["a", "b"]);
        let group = Group::of(&cluster).create(&["--from=latest", "--log=jobs"]);
        assert!(group.take().is_empty());
        log.delete();
        log.create(&[]);
        cluster.run(&["log", "alter", "jobs", "--partitions=2"]);
        produce_to(&cluster, 0, &["c"]);
        produce_to(&cluster, 1, &["d"]);
        let mut accepted = group.accept(2);
        accepted.sort();
        assert_eq!(accepted, ["c", "d"]);
    });
}

#[test]
fn a_log_in_memory_warns_only_of_unfinished_jobs() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(IN_MEMORY);
        let group = Group::of(&cluster).create(&[]);
        for value in ["a", "b"] {
            cluster.produce("jobs", [value]);
            assert_eq!(group.accept(1), [value]);
            cluster.restart();
            group.wait_for([("waiting", 0), ("expired", 0)]);
        }
        assert!(!warnings(&cluster).contains("is in memory"));
        cluster.produce("jobs", ["released", "unread"]);
        group.postpone(&group.take_up_to(1, Duration::ZERO));
        for value in ["c", "d"] {
            cluster.restart();
            eventually("the warning", || warnings(&cluster), |text| text.contains("is in memory"));
            cluster.produce("jobs", [value]);
            assert_eq!(group.accept(1), [value]);
            group.wait_for([("waiting", 0), ("delayed", 0), ("expired", 1)]);
            assert_warning(&cluster, "is in memory");
        }
    });
}

#[test]
fn a_slow_read_is_no_empty_queue() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = Cluster::plan().bucket(&bucket).start();
        let mut log = KnownLog::create(&cluster, "jobs", TIERED);
        log.write(200);
        log.wait_cold();
        cluster.restart();
        let (group, objects) = (Group::of(&cluster), format!("{}objects/", log.prefix()));
        let settings = json!({ "settings": { "share.auto.offset.reset": "earliest" } });
        cluster.request("PUT", &group.path(), settings).ok();
        let read = bucket.hold("GET", &objects);
        let taking = thread::spawn(move || group.take_up_to(1, Duration::ZERO));
        read.wait();
        // This is longer than one attempt of a take waits for its read.
        advance(2_500 * MILLISECOND);
        assert!(!taking.is_finished());
        read.release();
        assert_eq!(offsets(&taking.join().unwrap()), [0]);
    });
}
