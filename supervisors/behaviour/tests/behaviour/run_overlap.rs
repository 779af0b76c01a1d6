//! Cases in which ractor alone would let two runs of a child overlap, or kill a child without
//! its `post_stop`. Each test fails when the code that prevents its case is removed.

use std::time::Duration;

use pyralog_behaviour::{ChildSpec, SupervisorMessage, SupervisorSpec};
use ractor::{call_t, registry};

use crate::probe::{EventLog, ProbeMessage, ProbeSpec, probe};
use crate::test_tree::{DEADLINE, NO_DELAY, TestTree, unlimited};

const SLOW_DROP: Duration = Duration::from_millis(3);

/// The supervision event of a failure often comes before the state is dropped.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_child_is_restarted_after_its_state_is_dropped() {
    let log = EventLog::new();
    let child = ProbeSpec::new("a", &log).drop_time(SLOW_DROP).spec().backoff(NO_DELAY);
    let spec = unlimited(SupervisorSpec::one_for_one(vec![child]));
    let test_tree = TestTree::open(spec, &log).await;
    for round in 0..60 {
        match round % 4 {
            0 => log.send("a", ProbeMessage::Fail),
            1 => log.send("a", ProbeMessage::Panic),
            2 => log.send("a", ProbeMessage::Finish),
            _ => log.actors("a").kill(),
        }
        log.until("start a", round + 2).await;
    }
    assert!(!log.has_overlapped(), "two runs at once");
    test_tree.close().await;
}

/// The supervision event of an actor that ended normally contains its state.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 4)]
async fn siblings_are_restarted_after_their_states_are_dropped() {
    let log = EventLog::new();
    let slow = |id| ProbeSpec::new(id, &log).drop_time(SLOW_DROP).spec().backoff(NO_DELAY);
    let spec = unlimited(SupervisorSpec::one_for_all(vec![slow("a"), slow("b"), slow("c")]));
    let test_tree = TestTree::open(spec, &log).await;
    for round in 0..20 {
        log.send("b", ProbeMessage::Fail);
        log.until("start c", round + 2).await;
    }
    assert!(!log.has_overlapped(), "two runs at once");
    test_tree.close().await;
}

/// ractor kills the children of an actor that stops. A supervisor must stop them before.
async fn check_order(stop: impl AsyncFnOnce(&TestTree)) {
    let log = EventLog::new();
    let inner = {
        let log = log.clone();
        ChildSpec::supervisor("inner", move |_| {
            SupervisorSpec::one_for_one(vec![probe("b", &log), probe("c", &log)])
        })
    };
    let children = vec![probe("a", &log), inner, probe("d", &log)];
    let test_tree = TestTree::open(SupervisorSpec::rest_for_one(children), &log).await;
    stop(&test_tree).await;
    tokio::time::timeout(DEADLINE, test_tree.join).await.expect("it ends").unwrap();
    assert_eq!(log.of("stop"), ["d", "c", "b", "a"]);
    let gone = log.of("gone").len();
    assert_eq!(gone, 4, "every state was dropped before the root ended");
}

#[pyralog_scheduler::test]
async fn shutdown_stops_children_in_reverse_order() {
    check_order(async |test_tree| test_tree.tree.shutdown(Duration::from_secs(20)).await.unwrap())
        .await;
}

#[pyralog_scheduler::test]
async fn a_shutdown_message_is_answered_when_all_children_are_gone() {
    check_order(async |test_tree| {
        call_t!(test_tree.root(), SupervisorMessage::Shutdown, 20_000).unwrap();
        assert_eq!(test_tree.log.of("stop").len(), 4);
    })
    .await;
}

#[pyralog_scheduler::test]
async fn ractors_own_stop_stops_children_in_reverse_order() {
    check_order(async |test_tree| test_tree.root().stop(None)).await;
}

/// ractor frees the name of an actor before `post_stop` has run.
#[pyralog_scheduler::test]
async fn a_child_is_not_restarted_while_its_post_stop_runs() {
    let log = EventLog::new();
    let probe_spec = ProbeSpec::new("a", &log).waits_to_stop().named("probe-name");
    let spec = SupervisorSpec::dynamic();
    let test_tree = TestTree::open(spec, &log).await;
    test_tree.start_child(probe_spec.clone().spec().backoff(NO_DELAY)).await.unwrap();

    // First by itself: it must be restarted, but only after its `post_stop`.
    log.send("a", ProbeMessage::Finish);
    log.until("stopping a", 1).await;
    assert!(registry::where_is("probe-name").is_none(), "the name is free already");
    // Time enough for a supervisor that would rely on the name.
    for _ in 0..200 {
        assert_eq!(test_tree.node("root/a").await.restarts, 0);
    }
    assert_eq!(log.of("start").len(), 1);
    log.gate.add_permits(1);
    log.until("start a", 2).await;
    test_tree.until_restarted("root/a", 1).await;

    // Then by request: until its `post_stop` is done, its id is not free.
    let stopped = stop_in_background(&test_tree, "a");
    log.until("stopping a", 2).await;
    assert!(registry::where_is("probe-name").is_none());
    let taken = test_tree.start_child(probe_spec.clone().spec()).await;
    assert_eq!(
        taken.unwrap_err().to_string(),
        "root/a exists already: stop it first or choose another id"
    );
    assert!(!stopped.is_finished());
    log.gate.add_permits(1);
    assert!(stopped.await.unwrap());
    test_tree.start_child(probe_spec.spec()).await.unwrap();
    assert!(!log.has_overlapped());
    log.gate.add_permits(1);
    test_tree.close().await;
}

fn stop_in_background(test_tree: &TestTree, id: &str) -> tokio::task::JoinHandle<bool> {
    let (root, id) = (test_tree.root().clone(), id.to_owned());
    tokio::spawn(async move { call_t!(root, SupervisorMessage::StopChild, 20_000, id).unwrap() })
}

/// When a supervisor is killed, its children may exist a little longer.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_killed_supervisor_is_restarted_after_its_children_are_gone() {
    let log = EventLog::new();
    let slow = |id| ProbeSpec::new(id, &log).drop_time(SLOW_DROP).spec();
    let (b, c) = (slow("b"), slow("c"));
    let deep = ChildSpec::supervisor("deep", move |_| SupervisorSpec::one_for_one(vec![c.clone()]));
    let inner = ChildSpec::supervisor("inner", move |_| {
        SupervisorSpec::one_for_one(vec![b.clone(), deep.clone()])
    });
    let spec = unlimited(SupervisorSpec::one_for_one(vec![inner.backoff(NO_DELAY)]));
    let test_tree = TestTree::open(spec, &log).await;
    for round in 0..20 {
        let generation = test_tree.node("root/inner/deep/c").await.generation;
        test_tree.tree.kill("root/inner").await.unwrap();
        log.until("start c", round + 2).await;
        test_tree.until_restarted("root/inner/deep/c", generation).await;
    }
    assert!(!log.has_overlapped(), "two runs at once");
    assert_eq!(log.of("gone").len(), 40);
    test_tree.close().await;
}
