//! Children that are added and removed while their supervisor runs.

use std::sync::atomic::Ordering;
use std::time::Duration;

use pyralog_behaviour::{
    ChildSpec, ReportKind, Restart, RestartIntensity, StartChildError, SupervisorSpec,
};

use crate::probe::{EventLog, ProbeMessage, ProbeSpec, probe};
use crate::test_tree::{NO_DELAY, TestTree, unlimited};

fn with_id(mut spec: ChildSpec, id: String) -> ChildSpec {
    spec.id = id;
    spec
}

const NO_RESTARTS: RestartIntensity =
    RestartIntensity { restarts_max: 0, period: Duration::from_secs(10) };

#[pyralog_scheduler::test]
async fn children_are_added_restarted_and_stopped_by_id() {
    let log = EventLog::new();
    let test_tree = TestTree::open(unlimited(SupervisorSpec::dynamic()), &log).await;
    for id in ["a", "b", "c"] {
        test_tree.start_child(probe(id, &log).backoff(NO_DELAY)).await.unwrap();
    }
    let again = test_tree.start_child(probe("b", &log)).await;
    assert_eq!(again, Err(StartChildError::AlreadyExists("root/b".to_owned())));
    let before = test_tree.snapshot().await;
    test_tree.tree.kill("root/b").await.unwrap();
    log.until("start b", 2).await;
    let after = test_tree.until_restarted("root/b", 2).await;
    assert_eq!(crate::test_tree::restarted(&before, &after), ["root/b"]);
    assert!(test_tree.stop_child("b").await);
    assert!(!test_tree.stop_child("b").await);
    assert_eq!(test_tree.snapshot().await.children.len(), 2);
    test_tree.start_child(probe("b", &log)).await.unwrap();
    test_tree.close().await;
    let mut stopped = log.of("stop");
    stopped.sort();
    assert_eq!(stopped, ["a", "b", "b", "c"]);
}

#[pyralog_scheduler::test]
async fn a_supervisor_that_is_not_dynamic_takes_no_children() {
    let log = EventLog::new();
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(Vec::new()), &log).await;
    let refused = test_tree.start_child(probe("a", &log)).await;
    assert_eq!(refused, Err(StartChildError::NotDynamic("root".to_owned())));
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn an_added_child_that_does_not_start_is_removed() {
    let log = EventLog::new();
    let test_tree = TestTree::open(SupervisorSpec::dynamic().intensity(NO_RESTARTS), &log).await;
    log.failures.store(1, Ordering::SeqCst);
    let child = ProbeSpec::new("a", &log).may_fail().spec();
    let refused = test_tree.start_child(child.clone()).await.unwrap_err();
    assert_eq!(refused.to_string(), "root/a did not start: not today");
    assert!(test_tree.snapshot().await.children.is_empty());
    test_tree.start_child(child).await.unwrap();
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn temporary_children_are_removed_after_any_end() {
    let log = EventLog::new();
    let test_tree = TestTree::open(SupervisorSpec::dynamic().intensity(NO_RESTARTS), &log).await;
    for (id, message) in
        [("a", ProbeMessage::Finish), ("b", ProbeMessage::Fail), ("c", ProbeMessage::Panic)]
    {
        test_tree.start_child(probe(id, &log).restart(Restart::Temporary)).await.unwrap();
        log.send(id, message);
    }
    test_tree.until("empty", |tree| tree.children.is_empty()).await;
    assert_eq!(log.of("start").len(), 3);
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_thousand_children_start_and_half_of_them_stop() {
    let log = EventLog::new();
    let test_tree = TestTree::open(SupervisorSpec::dynamic().intensity(NO_RESTARTS), &log).await;
    for number in 0..1000 {
        let connection = ProbeSpec::new("connection", &log).spec().restart(Restart::Temporary);
        let spec = with_id(connection, number.to_string());
        let cell = test_tree.start_child(spec).await.unwrap();
        if number % 2 == 0 {
            cell.stop(None);
        }
    }
    test_tree.until("half are left", |tree| tree.children.len() == 500).await;
    test_tree.close().await;
    assert_eq!(log.of("stop").len(), 1000);
}

#[pyralog_scheduler::test]
async fn a_child_that_keeps_failing_is_quarantined() {
    let log = EventLog::new();
    let mut test_tree =
        TestTree::open(SupervisorSpec::dynamic().intensity(NO_RESTARTS), &log).await;
    test_tree.start_child(probe("good", &log)).await.unwrap();
    let bad = ProbeSpec::new("bad", &log).may_fail().spec().backoff(NO_DELAY).quarantine_after(4);
    test_tree.start_child(bad.clone()).await.unwrap();
    log.failures.store(100, Ordering::SeqCst);
    log.send("bad", ProbeMessage::Fail);
    let report = test_tree.until_report("root/bad", ReportKind::Quarantined).await;
    assert_eq!(report.reason.as_deref(), Some("not today"));
    assert_eq!(log.of("refuse").len(), 3);

    let node = test_tree.node("root/bad").await;
    assert_eq!(
        (node.state.as_str(), node.last_error.as_deref()),
        ("quarantined", Some("not today"))
    );
    let good = test_tree.node("root/good").await;
    assert_eq!((good.state.as_str(), good.restarts), ("running", 0));

    log.failures.store(0, Ordering::SeqCst);
    assert!(test_tree.stop_child("bad").await);
    test_tree.start_child(bad).await.unwrap();
    assert_eq!(test_tree.node("root/bad").await.state, "running");
    test_tree.close().await;
}
