//! Compaction, tiering and restores keep the outcome of each transaction.

use super::outcome_log::{Outcome, OutcomeLog};
use super::{restart, wait_served};
use pyralog_simulated::*;
use std::collections::{BTreeMap, BTreeSet};

pub const COMPACTED: Settings<'static> = &[
    ("segment.bytes", "65536"),
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "500"),
    ("min.cleanable.dirty.ratio", "0.01"),
];
const VALUE_BYTES: usize = 1_000;
/// These records fill more than a segment.
const FILLER: &[&str] = &["filler"; 70];

/// Waits until each key has only its last stable value, and the tombstones have expired.
#[track_caller]
fn compact(log: &mut OutcomeLog, writer: &mut Producer) {
    let stable = log.stable().into_iter().filter(|record| record.key != "filler").cloned();
    let stable = Vec::from_iter(stable);
    let last = BTreeMap::from_iter(stable.iter().map(|record| (record.key.as_str(), record)));
    let allowed = BTreeSet::from_iter(stable.iter().map(|record| record.offset));
    let values = last.values().filter(|record| record.value.is_some());
    let expected = BTreeSet::from_iter(values.map(|record| record.offset));
    log.wait_for_markers();
    let offsets = || {
        log.write_and_commit(writer, FILLER);
        log.wake_cleanup();
        advance(500 * MILLISECOND);
        let others = log.read("from=start").into_iter().filter(|record| record["key"] != "filler");
        let found = Vec::from_iter(others.map(|record| record["offset"].number()));
        let distinct = BTreeSet::from_iter(found.iter().copied());
        assert!(
            expected.is_subset(&distinct) && distinct.is_subset(&allowed),
            "{found:?}, {expected:?}"
        );
        found
    };
    eventually(&format!("compaction to {expected:?}"), offsets, |found| found.iter().eq(&expected));
    for key in log.keys().into_iter().filter(|key| *key != "filler") {
        assert_eq!(log.value(key), last.get(key).and_then(|record| record.value.clone()), "{key}");
    }
}

#[test]
fn compaction_keeps_committed_values() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let mut log =
            OutcomeLog::create(&cluster, "profiles", COMPACTED).with_value_bytes(VALUE_BYTES);
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        log.write_and_commit(&mut first, &["deleted", "kept"]);
        log.write(&mut first, &["kept"]);

        note("a replica misses an abort, a tombstone and their compaction");
        let absent = log.leader();
        cluster.log("__groups").wait_in_sync();
        cluster.kill(&absent);
        log.abort(&mut first);
        log.interleave(&mut first, &mut second, 20);
        log.write_tombstone(&mut first, "deleted");
        log.commit(&mut first);
        compact(&mut log, &mut second);
        cluster.start(&absent);
        eventually("the return of the first leader", || log.leader(), |leader| *leader == absent);
        compact(&mut log, &mut second);

        note("an open record supersedes nothing");
        log.write(&mut second, &[&["shared"], FILLER, FILLER].concat());
        log.write(&mut first, &["kept"]);
        log.write_tombstone(&mut first, "shared");
        log.commit(&mut second);
        compact(&mut log, &mut second);
        log.abort(&mut first);
        log.write_and_commit(&mut second, &["plain"]);
        compact(&mut log, &mut second);
    });
}

#[test]
fn cold_records_keep_their_outcomes() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let mut log = OutcomeLog::create(&cluster, "events", TIERED).with_value_bytes(VALUE_BYTES);
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        log.interleave(&mut first, &mut second, 10);
        for outcome in [Outcome::Aborted, Outcome::Committed] {
            note("a transaction stays open during uploads and local retention");
            let open = log.write(&mut first, &["shared", "slow"]);
            log.write_plain(&FILLER.repeat(2));
            log.wait_backup("the stable records", |state| state["uploaded_end"] == open);
            log.wake_cleanup();
            advance(SECOND);
            log.check();
            log.end(&mut first, outcome);
            log.write_plain(&FILLER.repeat(2));
            log.wait_for_markers();
            log.wait_cold_except(2 * FILLER.len() as i64);
            log.check();
        }
        restart(&cluster);
        log.wait_in_sync();
        cluster.log("__groups").wait_in_sync();
        let leader = log.leader();
        cluster.kill(&leader);
        wait_served(&cluster);
        log.check();
        cluster.start(&leader);
        let preferred = log.partitions()[0]["replicas"][0]["node"].clone();
        eventually(
            "the return of the first leader",
            || log.leader(),
            |current| preferred == *current,
        );
        log.verify();
        log.restore_as("restored").check();
    });
}

#[test]
fn a_restored_log_keeps_the_outcomes() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
        let mut log =
            OutcomeLog::create(&cluster, "events", BACKED_UP).with_value_bytes(VALUE_BYTES);
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        log.interleave(&mut first, &mut second, 20);

        note("the backup ends in the middle of a committed transaction, before an open one");
        log.write(&mut second, &["shared"]);
        let open = log.write(&mut first, &["shared", "open"]);
        log.commit(&mut second);
        log.wait_for_markers();
        log.wait_backup("the stable records", |state| state["uploaded_end"] == open);
        let mut restored = log.restore_as("restored");
        restored.records.retain(|record| !record.is_open());
        log.commit(&mut first);
        restored.check();
        restored.interleave(&mut first, &mut second, 1);
        restart(&cluster);
        restored.check();
        log.check();
    });
}

#[test]
fn a_restored_cluster_aborts_open_transactions() {
    simulate(|| {
        let plan = Cluster::plan().bucket(&Bucket::start());
        let old = plan.clone().start();
        let mut log = OutcomeLog::create(&old, "events", BACKED_UP);
        let mut writer = old.transactional_producer("worker");
        log.write(&mut writer, &["committed"]);
        writer.send_offset("readers", "events", 0, 0).unwrap();
        log.commit(&mut writer);
        old.run(&["backup", "now"]);
        writer.send_values("events", 0, ["open"]).unwrap();
        writer.send_offset("readers", "events", 0, 1).unwrap();
        old.log("__groups").wait_uploaded();
        log.wait_backup("the lag", |state| state["lag_ms"].as_i64() > Some(1_000));
        old.destroy();

        let new = plan.start();
        new.run(&["restore", "--from", old.id(), "--newest"]);
        let states = new.sql("SELECT state FROM sys.transactions");
        assert!(states == ["PrepareAbort"] || states == ["CompleteAbort"], "{states:?}");
        assert_eq!(new.sql("SELECT committed FROM sys.group_offsets"), ["0"]);
        log.log = new.log("events");
        log.write_and_commit(&mut new.transactional_producer("worker"), &["next"]);
        log.check();
    });
}

/// A read gives the key index an aborted batch without records, like a batch that is only in the bucket.
#[test]
fn local_aborts_cost_no_requests_to_the_bucket() {
    const ABORTS: usize = 20;
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = Cluster::plan().bucket(&bucket).set("tier_interval", "1h").start();
        let mut log = OutcomeLog::create(&cluster, "events", TIERED);
        let mut writer = cluster.transactional_producer("writer");
        log.write_and_commit(&mut writer, &["key"]);
        cluster.run(&["backup", "now"]);
        let before = bucket.count("LIST", &log.prefix());
        for _ in 0..ABORTS {
            log.write(&mut writer, &["key"]);
            log.abort(&mut writer);
            log.write_and_commit(&mut writer, &["key"]);
            log.wait_for_markers();
            assert_eq!(log.value("key"), log.records.last().unwrap().value);
        }
        let listings = bucket.count("LIST", &log.prefix()) - before;
        assert!(listings < ABORTS / 2, "{listings}");
    });
}
