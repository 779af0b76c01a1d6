//! Workers over HTTP while their partitions begin new epochs, with the same leader or another one.

use super::group::{Group, STATE_LOG, attempts};
use pyralog_simulated::*;
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::wait;
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

const JOBS: usize = 5_000;
const EPOCHS: usize = 6;
const WORKERS_PER_NODE: usize = 2;
/// A worker needs this long for a job.
const JOB_TIME: Duration = Duration::from_millis(20);

/// Returns the number of accepted jobs.
fn work_until(is_over: &AtomicBool, worker: &Group) -> usize {
    let mut accepted = 0;
    while !is_over.load(Ordering::Relaxed) {
        let jobs = worker.take_up_to(1, Duration::ZERO);
        assert_eq!(jobs.len(), 1);
        advance(JOB_TIME);
        worker.end("accept", &jobs);
        accepted += 1;
    }
    accepted
}

fn take_until_the_node_stops(worker: &Group) -> Vec<Value> {
    let mut jobs = Vec::new();
    loop {
        let response = worker.try_take(1, Duration::ZERO);
        match response.documents[0]["records"].as_array() {
            Some(taken) if !taken.is_empty() => jobs.extend_from_slice(taken),
            _ => return jobs,
        }
    }
}

/// A share consumer drops its acknowledgements when it hears that there is no leader.
fn watch_metadata_until(is_over: &AtomicBool, cluster: &Cluster, node: &str) {
    let connect = || KafkaClient::connect(cluster.node(node).kafka()).ok();
    let mut client = wait::until(PATIENCE, connect).unwrap();
    while !is_over.load(Ordering::Relaxed) {
        assert!(client.leaders("jobs").unwrap()[0].is_some(), "{node} names no leader");
        advance(10 * MILLISECOND);
    }
}

#[test]
fn no_request_fails_while_the_leader_stays() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("jobs").create(&[]);
        cluster.produce("jobs", vec!["a"; JOBS]);
        let group = Group::of(&cluster).create(&["--lock=1h", "--log=jobs"]);
        cluster.log(STATE_LOG).wait_in_sync();
        let leader = log.leader();
        let mut others = cluster.pyramids().into_iter().filter(|name| *name != leader);
        let (follower, restarted) = (others.next().unwrap(), others.next().unwrap());
        let epoch = || log.partitions()[0]["epoch"].as_i64();
        let is_over = AtomicBool::new(false);
        let (accepted, held) = thread::scope(|scope| {
            let nodes = [&leader, &follower].repeat(WORKERS_PER_NODE).into_iter();
            let workers = Vec::from_iter(
                nodes.map(|node| scope.spawn(|| work_until(&is_over, &group.at(node)))),
            );
            scope.spawn(|| watch_metadata_until(&is_over, &cluster, &follower));
            // Each change of this setting begins an epoch, as does each replica that leaves or returns.
            for replicas in ["3", "2"].repeat(EPOCHS / 2) {
                let before = eventually("an epoch", epoch, Option::is_some);
                log.alter(&[("min.insync.replicas", replicas)]);
                eventually("the next epoch", epoch, |now| *now > before);
            }
            let takers = [(); WORKERS_PER_NODE]
                .map(|()| scope.spawn(|| take_until_the_node_stops(&group.at(&restarted))));
            wait_until("the takes", || group.counts(["locked"])[0] > Some(20));
            cluster.stop(&restarted);
            let held = takers.map(|taker| taker.join().unwrap()).concat();
            scope.spawn(|| watch_metadata_until(&is_over, &cluster, &restarted));
            cluster.start(&restarted);
            log.wait_in_sync();
            is_over.store(true, Ordering::Relaxed);
            (workers.into_iter().map(|worker| worker.join().unwrap()).sum::<usize>(), held)
        });
        assert!(accepted > EPOCHS);
        group.at(&follower).end("accept", &held);
        assert_eq!(log.leader(), leader);
        // A take that its node has given up would leave a lock.
        let waiting = (JOBS - accepted - held.len()) as i64;
        assert_eq!(group.counts(["locked", "waiting"]), [Some(0), Some(waiting)]);
    });
}

#[test]
fn a_new_leader_ends_the_locks_and_no_waiting_take() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let leader = cluster.log("jobs").create(&[]).leader();
        let node = cluster.pyramids().into_iter().find(|name| *name != leader).unwrap();
        let flags = ["--lock=1h", "--attempts=1", "--log=jobs"];
        let group = Group::of(&cluster).create(&flags).at(&node);
        cluster.log(STATE_LOG).wait_in_sync();
        cluster.produce("jobs", ["a"]);
        let (first, worker) = (group.take_waiting(), group.clone());
        let waiting = thread::spawn(move || worker.take_up_to(1, 30 * SECOND));
        // This is longer than a take waits for a leader.
        advance(6 * SECOND);
        cluster.kill(&leader);
        // The node may still send the request over its last connection to the old leader.
        let response = group.try_end("accept", &first);
        assert!(matches!(response.error_code(), Some("lock-lost" | "timeout")), "{response:?}");
        let second = waiting.join().unwrap();
        assert_eq!(attempts(&second), [("a", 1)]);
        assert_eq!(group.try_end("accept", &first).error_code(), Some("lock-lost"));
        group.end("accept", &second);
    });
}
