//! Supervisors that give up after too many restarts.

use std::time::Duration;

use pyralog_behaviour::{
    Backoff, ChildSpec, ReportKind, RestartIntensity, SupervisionTree, SupervisorSpec, TreeNode,
    TreeOutcome,
};

use crate::probe::{EventLog, ProbeMessage, ProbeSpec, probe};
use crate::test_tree::{DEADLINE, NO_DELAY, TestTree, unlimited};

const TWICE: RestartIntensity =
    RestartIntensity { restarts_max: 2, period: Duration::from_secs(10) };

async fn fail_repeatedly(log: &EventLog, id: &str, times: usize) {
    for _ in 0..times {
        let count = log.of("start").iter().filter(|started| *started == id).count();
        log.send(id, ProbeMessage::Fail);
        log.until(&format!("start {id}"), count + 1).await;
    }
}

#[pyralog_scheduler::test]
async fn too_many_restarts_fail_the_supervisor_and_its_parent_restarts_it() {
    let log = EventLog::new();
    let inner = {
        let log = log.clone();
        ChildSpec::supervisor("inner", move |_| {
            let children = ["b", "c", "d"].map(|id| probe(id, &log).backoff(NO_DELAY));
            SupervisorSpec::one_for_one(children.to_vec()).intensity(TWICE)
        })
    };
    let children = vec![probe("a", &log), inner.backoff(NO_DELAY)];
    let mut test_tree =
        TestTree::open(unlimited(SupervisorSpec::one_for_one(children)), &log).await;
    let before = test_tree.node("root/a").await.generation;
    fail_repeatedly(&log, "c", 3).await;

    let escalated = test_tree.until_report("root/inner", ReportKind::Escalated).await;
    let reason = "root/inner gave up: more than 2 restarts within 10s, \
                  the last because root/inner/c failed: told to fail";
    assert_eq!(escalated.reason.as_deref(), Some(reason));
    let failed = test_tree.until_report("root/inner", ReportKind::Failed).await;
    assert_eq!(failed.reason.as_deref(), Some(reason));
    test_tree.until_report("root/inner", ReportKind::Started).await;
    assert_eq!(log.of("stop"), ["d", "b"], "its other children stopped in reverse order");
    assert_eq!(test_tree.node("root/a").await.generation, before, "its sibling was not restarted");
    assert_eq!(test_tree.node("root/inner").await.last_error.as_deref(), Some(reason));
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_root_that_gives_up_publishes_the_reason() {
    let log = EventLog::new();
    let children = vec![probe("a", &log), probe("b", &log).backoff(NO_DELAY)];
    let test_tree =
        TestTree::open(SupervisorSpec::one_for_one(children).intensity(TWICE), &log).await;
    fail_repeatedly(&log, "b", 2).await;
    log.send("b", ProbeMessage::Fail);
    let outcome = tokio::time::timeout(DEADLINE, test_tree.tree.outcome()).await.unwrap();
    let TreeOutcome::GaveUp(failure) = outcome else { panic!("{outcome:?}") };
    assert_eq!((failure.path.as_str(), failure.child.as_str()), ("root", "root/b"));
    test_tree.join.await.unwrap();
    assert_eq!(log.of("stop"), ["a"]);
    assert!(test_tree.tree.kill("root/a").await.is_err());
    assert_eq!(test_tree.tree.snapshot(DEADLINE).await.state, "unreachable");
    assert_eq!(
        SupervisionTree::new(test_tree.tree.root().clone()).outcome().await,
        TreeOutcome::Killed
    );
}

#[pyralog_scheduler::test]
async fn requested_restarts_lead_to_no_escalation_and_no_quarantine() {
    let log = EventLog::new();
    let children = [probe("a", &log), probe("b", &log).quarantine_after(2)];
    let spec = SupervisorSpec::rest_for_one(children.map(|it| it.backoff(NO_DELAY)).to_vec());
    let mut test_tree = TestTree::open(spec.intensity(TWICE), &log).await;
    test_tree.until_report("root/b", ReportKind::Started).await;
    for path in ["root/a", "root/b"].repeat(4) {
        test_tree.tree.find_running(path).await.unwrap().restart();
        test_tree.until_report("root/b", ReportKind::Started).await;
    }
    let (a, b) = (test_tree.node("root/a").await, test_tree.node("root/b").await);
    assert_eq!((a.restarts, b.restarts), (4, 8));
    assert_eq!(b.last_error.as_deref(), Some("killed on request"));
    fail_repeatedly(&log, "b", 1).await;
    log.send("b", ProbeMessage::Fail);
    test_tree.until_report("root/b", ReportKind::Quarantined).await;
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn failures_outside_the_period_do_not_count() {
    let log = EventLog::new();
    let spec = SupervisorSpec::one_for_one(vec![probe("a", &log).backoff(NO_DELAY)]);
    let test_tree = TestTree::open(spec.intensity(TWICE), &log).await;
    for _ in 0..8 {
        fail_repeatedly(&log, "a", 1).await;
        test_tree.advance_clock(Duration::from_secs(6));
    }
    assert_eq!(test_tree.node("root/a").await.restarts, 8);
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_failed_restart_is_repeated() {
    let log = EventLog::new();
    let child = ProbeSpec::new("b", &log).may_fail().spec().backoff(NO_DELAY);
    let spec = SupervisorSpec::rest_for_one(vec![probe("a", &log), child, probe("c", &log)]);
    let test_tree = TestTree::open(unlimited(spec), &log).await;
    log.failures.store(5, std::sync::atomic::Ordering::SeqCst);
    log.send("b", ProbeMessage::Fail);
    log.until("start c", 2).await;
    assert_eq!(log.of("refuse").len(), 5);
    assert_eq!(log.of("start"), ["a", "b", "c", "b", "c"]);
    let node = test_tree.node("root/b").await;
    assert_eq!((node.restarts, node.last_error.as_deref()), (1, Some("not today")));
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn failed_restarts_count_as_restarts() {
    let log = EventLog::new();
    let child = ProbeSpec::new("a", &log).may_fail().spec().backoff(NO_DELAY);
    let test_tree =
        TestTree::open(SupervisorSpec::one_for_one(vec![child]).intensity(TWICE), &log).await;
    log.failures.store(100, std::sync::atomic::Ordering::SeqCst);
    log.send("a", ProbeMessage::Fail);
    let outcome = tokio::time::timeout(DEADLINE, test_tree.tree.outcome()).await.unwrap();
    let TreeOutcome::GaveUp(failure) = outcome else { panic!("{outcome:?}") };
    assert_eq!(failure.reason, "not today");
    assert_eq!(log.of("refuse").len(), 2, "one crash and two attempts are three failures");
}

#[pyralog_scheduler::test]
async fn a_supervisor_restarts_other_children_during_a_restart_delay() {
    let log = EventLog::new();
    let never = Backoff { first: Duration::from_secs(3600), max: Duration::from_secs(3600) };
    let children = vec![probe("a", &log).backoff(never), probe("b", &log).backoff(NO_DELAY)];
    let test_tree = TestTree::open(unlimited(SupervisorSpec::one_for_one(children)), &log).await;
    log.send("a", ProbeMessage::Fail);
    let state = |tree: &TreeNode, id: usize| tree.children[id].state.clone();
    test_tree.until("a waits", |tree| state(tree, 0) == "waiting").await;
    fail_repeatedly(&log, "b", 3).await;
    test_tree.until("b is back", |tree| state(tree, 1) == "running").await;
    assert_eq!(
        test_tree.tree.kill("root/a").await.unwrap_err().to_string(),
        "root/a is waiting, so there is nothing to kill: try again when it runs"
    );
    test_tree.close().await;
}
