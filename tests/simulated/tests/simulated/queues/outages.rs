//! No job waits longer than it must: after an outage, behind scheduled jobs, or behind locks.

use super::group::{Group, HOUR_MS, attempts, values};
use super::jobs::schedule;
use pyralog_simulated::*;
use std::time::Duration;

const BACKLOG: usize = 4_000;
const TAKE_MAX: usize = 500;

/// Ends the locks of the whole backlog with `action`. Returns the number of takes.
fn count_takes(group: &Group, action: &str, attempt: i64) -> usize {
    let (mut count, mut takes) = (0, 0);
    while count < BACKLOG {
        let jobs = group.take_up_to(TAKE_MAX, Duration::ZERO);
        assert!(jobs.iter().all(|job| job["attempt"] == attempt), "{:?}", attempts(&jobs));
        group.end(action, &jobs);
        (count, takes) = (count + jobs.len(), takes + 1);
        assert!(takes <= 2 * BACKLOG / TAKE_MAX, "{takes} takes have brought {count} jobs");
    }
    takes
}

#[test]
fn a_backlog_of_failed_jobs_needs_few_more_takes_than_fresh_jobs() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        cluster.produce("jobs", vec![""; BACKLOG]);
        let group = Group::of(&cluster).create(&["--attempts=4", "--backoff=2s"]);
        let takes = [(1, "release"), (2, "release"), (3, "release"), (4, "accept")].map(
            |(attempt, action)| {
                advance(3 * SECOND);
                count_takes(&group, action, attempt)
            },
        );
        // One job comes alone before the others use their last attempt.
        assert_eq!(takes, [8, 8, 8, 9]);
    });
}

#[test]
fn scheduled_jobs_are_on_time_after_their_node_was_off() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let (group, due_ms) = (Group::of(&cluster).create(&["--scheduled"]), now_ms() + 195_000);
        schedule(&cluster, "jobs", &["a"], due_ms);
        assert!(group.take().is_empty());
        cluster.stop("pyramid-1");
        advance(3 * MINUTE);
        cluster.start("pyramid-1");
        assert_eq!(group.accept(1), ["a"]);
        assert!((due_ms..due_ms + 1_000).contains(&now_ms()), "{} ms late", now_ms() - due_ms);

        // A step of the clock still makes no job early.
        schedule(&cluster, "jobs", &["b"], now_ms() + HOUR_MS);
        step_wall_clock(2 * HOUR_MS);
        assert!(group.take_up_to(1, 2 * SECOND).is_empty());
    });
}

#[test]
fn a_due_job_behind_many_scheduled_ones_comes_with_the_first_take() {
    /// A queue reads 50,000 delayed records while it stores the first ones.
    const SCHEDULED: usize = 60_000;
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&["--scheduled"]);
        schedule(&cluster, "jobs", &vec![""; SCHEDULED], now_ms() + HOUR_MS);
        cluster.produce("jobs", ["due"]);
        disks().set_sync_delay(&cluster.data_dir("pyramid-1"), 200 * MILLISECOND);
        assert_eq!(values(&group.take()), ["due"]);
    });
}

#[test]
fn the_limit_of_locks_is_no_empty_queue() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&["--set=share.partition.max.record.locks=1"]);
        cluster.produce("jobs", ["a"]);
        let jobs = group.take();
        assert!(group.take().is_empty());
        cluster.produce("jobs", ["b"]);
        let began = elapsed();
        assert_eq!(group.try_take(1, 2 * SECOND).error_code(), Some("overloaded"));
        assert!(elapsed() - began >= 2 * SECOND);
        group.end("accept", &jobs);
        assert_eq!(values(&group.take()), ["b"]);
    });
}

#[test]
fn a_description_shows_expired_locks() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&["--lock=1s"]);
        cluster.produce("jobs", ["a", "b"]);
        group.take();
        group.accept(2);
        let description = cluster.run(&["group", "describe", "g"]);
        assert!(description.contains("locks have expired lately: 2"), "{description}");
    });
}
