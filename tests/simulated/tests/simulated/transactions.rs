//! Each transaction keeps its outcome: for all readers, in the bucket, after restores and on full disks.

mod outcome_log;

mod full_disks;
mod log_restores;
mod lost_offsets;
mod lost_records;
mod older_copy;
mod programs;
mod readers;
mod restore_points;
mod shop;
mod storage;

use pyralog_simulated::*;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Waits until each partition has a leader that serves it, after the test has killed or restarted nodes.
#[track_caller]
fn wait_served(cluster: &Cluster) {
    let query = "SELECT log, partition FROM sys.partitions WHERE high IS NULL";
    let unserved = || cluster.run_retrying(&["sql", "-o", "csv", query]);
    eventually("the leaders", unserved, |rows| rows.lines().count() <= 1);
}

/// Stops and starts the running Pyramids.
#[track_caller]
fn restart(cluster: &Cluster) {
    cluster.restart();
    wait_served(cluster);
}

/// Waits until no transaction is open in a log, and all markers are written.
#[track_caller]
fn wait_decided(log: &Log) {
    let query = format!("SELECT stable = high FROM sys.partitions WHERE log = '{}'", log.name);
    eventually("the last marker", || log.cluster.sql(&query), |rows| *rows == ["true"]);
}

/// The committed values of a log, once all its transactions have ended. Fetch and SQL must agree.
#[track_caller]
fn final_values(log: &Log) -> Vec<String> {
    wait_decided(log);
    let values = log.cluster.values(&log.name, 0);
    assert_eq!(
        log.cluster.sql(&format!("SELECT _value FROM {} ORDER BY _offset", log.name)),
        values
    );
    values
}

/// Repeats each step in a thread of its own, with a pause before it, while `body` runs.
fn repeat_during(pause: Duration, steps: Vec<&mut (dyn FnMut() + Send)>, body: impl FnOnce()) {
    let has_ended = &AtomicBool::new(false);
    thread::scope(|scope| {
        for step in steps {
            scope.spawn(move || {
                while !has_ended.load(Ordering::Relaxed) {
                    advance(pause);
                    step();
                }
            });
        }
        body();
        has_ended.store(true, Ordering::Relaxed);
    });
}
