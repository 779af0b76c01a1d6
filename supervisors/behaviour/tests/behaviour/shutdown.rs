//! Shutdown: its order and its timeouts.

use std::time::Duration;

use pyralog_behaviour::{ChildSpec, ReportKind, ShutdownError, SupervisorSpec, TreeOutcome};

use crate::probe::{EventLog, ProbeMessage, ProbeSpec, probe};
use crate::test_tree::{DEADLINE, TestTree};

const SHORT: Duration = Duration::from_millis(50);

#[pyralog_scheduler::test]
async fn a_child_that_does_not_stop_is_killed_after_its_timeout() {
    let log = EventLog::new();
    let children =
        vec![probe("a", &log), probe("b", &log).shutdown_timeout(SHORT), probe("c", &log)];
    let mut test_tree = TestTree::open(SupervisorSpec::rest_for_one(children), &log).await;
    log.send("b", ProbeMessage::Hang);
    log.until("hang b", 1).await;
    test_tree.tree.shutdown(DEADLINE).await.unwrap();
    assert_eq!(log.of("stop"), ["c", "a"]);
    assert_eq!(log.of("gone"), ["c", "b", "a"]);
    assert_eq!(test_tree.tree.outcome().await, TreeOutcome::Stopped);
    let killed = test_tree.until_report("root/b", ReportKind::Stopped).await;
    assert_eq!(killed.reason.as_deref(), Some("killed"));
}

#[pyralog_scheduler::test]
async fn a_nested_supervisor_waits_for_its_children() {
    let log = EventLog::new();
    let slow = ProbeSpec::new("b", &log).waits_to_stop().spec().shutdown_timeout(DEADLINE);
    let inner =
        ChildSpec::supervisor("inner", move |_| SupervisorSpec::one_for_one(vec![slow.clone()]));
    let children = vec![probe("a", &log), inner];
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(children), &log).await;
    let tree = test_tree.tree.clone();
    let stopped = tokio::spawn(async move { tree.shutdown(DEADLINE).await });
    log.until("stopping b", 1).await;
    let seen = test_tree.snapshot().await;
    let states = ["root", "root/a", "root/inner", "root/inner/b"]
        .map(|path| seen.find(path).unwrap().state.clone());
    assert_eq!(states, ["stopping", "running", "stopping", "stopping"], "seen while stopping");
    log.gate.add_permits(1);
    stopped.await.unwrap().unwrap();
    assert_eq!(log.of("stop"), ["b", "a"]);
}

#[pyralog_scheduler::test]
async fn a_tree_that_exceeds_the_timeout_is_killed() {
    let log = EventLog::new();
    let slow = ProbeSpec::new("a", &log).waits_to_stop().spec().shutdown_timeout(DEADLINE);
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(vec![slow]), &log).await;
    assert_eq!(test_tree.tree.shutdown(SHORT).await, Err(ShutdownError::TimedOut(SHORT)));
    test_tree.join.await.unwrap();
    assert_eq!(test_tree.tree.outcome().await, TreeOutcome::Killed);
    assert!(log.of("stop").is_empty());
}

#[pyralog_scheduler::test]
async fn post_stop_may_wait_until_the_state_of_a_later_child_is_dropped() {
    // The gate opens only when the state of `b` is dropped. The supervision event of a child
    // that ended normally contains its state.
    let log = EventLog::new();
    let a = ProbeSpec::new("a", &log).waits_to_stop().spec().shutdown_timeout(DEADLINE);
    let children = vec![a, probe("b", &log)];
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(children), &log).await;
    let watcher = log.clone();
    tokio::spawn(async move {
        watcher.until("gone b", 1).await;
        watcher.gate.add_permits(1);
    });
    test_tree.tree.shutdown(DEADLINE).await.unwrap();
    assert_eq!(log.of("gone"), ["b", "a"]);
    assert_eq!(log.of("stop"), ["b", "a"]);
}
