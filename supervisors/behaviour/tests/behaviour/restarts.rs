//! Which children are restarted, by strategy and restart type.

use pyralog_behaviour::{ReportKind, Restart, SupervisorSpec};

use crate::probe::{EventLog, ProbeMessage, probe};
use crate::test_tree::{NO_DELAY, TestTree, restarted, unlimited};

type MakeSpec = fn(Vec<pyralog_behaviour::ChildSpec>) -> SupervisorSpec;

/// Lets `c` of `a b c d` fail in every possible way. Compares which children were restarted.
async fn check(make_spec: MakeSpec, expect: &[&str], stops: &[&str], starts: &[&str]) {
    let log = EventLog::new();
    let children = ["a", "b", "c", "d"].map(|id| probe(id, &log).backoff(NO_DELAY));
    let test_tree = TestTree::open(unlimited(make_spec(children.to_vec())), &log).await;
    for failure in ["kill", "fail", "panic", "finish"] {
        let before = test_tree.snapshot().await;
        let generation = before.find("root/c").unwrap().generation;
        log.clear();
        match failure {
            "kill" => test_tree.tree.kill("root/c").await.unwrap(),
            "fail" => log.send("c", ProbeMessage::Fail),
            "panic" => log.send("c", ProbeMessage::Panic),
            _ => log.send("c", ProbeMessage::Finish),
        }
        let last = format!("start {}", starts.last().unwrap());
        log.until(&last, 1).await;
        let after = test_tree.until_restarted("root/c", generation).await;
        assert_eq!(restarted(&before, &after), expect, "after {failure}");
        let stopped: Vec<_> = log.of("stop").into_iter().filter(|id| id != "c").collect();
        assert_eq!(stopped, stops, "stopped in reverse after {failure}");
        assert_eq!(log.of("start"), starts, "started in order after {failure}");
    }
    assert_eq!(test_tree.node("root/c").await.restarts, 4);
    assert!(!log.has_overlapped());
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn one_for_one_restarts_the_failed_child_alone() {
    check(SupervisorSpec::one_for_one, &["root/c"], &[], &["c"]).await;
}

#[pyralog_scheduler::test]
async fn rest_for_one_restarts_the_failed_child_and_later_ones() {
    check(SupervisorSpec::rest_for_one, &["root/c", "root/d"], &["d"], &["c", "d"]).await;
}

#[pyralog_scheduler::test]
async fn one_for_all_restarts_all_children() {
    let all = ["root/a", "root/b", "root/c", "root/d"];
    check(SupervisorSpec::one_for_all, &all, &["d", "b", "a"], &["a", "b", "c", "d"]).await;
}

#[pyralog_scheduler::test]
async fn a_transient_child_is_restarted_only_after_a_failure() {
    let log = EventLog::new();
    let child = probe("a", &log).backoff(NO_DELAY).restart(Restart::Transient);
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(vec![child]), &log).await;
    log.send("a", ProbeMessage::Fail);
    log.until("start a", 2).await;
    test_tree.until_restarted("root/a", 1).await;
    log.send("a", ProbeMessage::Finish);
    test_tree.until("a has finished", |tree| tree.children[0].state == "finished").await;
    assert_eq!(log.of("start").len(), 2);
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_temporary_child_is_never_restarted() {
    let log = EventLog::new();
    let child = probe("a", &log).backoff(NO_DELAY).restart(Restart::Temporary);
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(vec![child]), &log).await;
    test_tree.tree.kill("root/a").await.unwrap();
    test_tree.until("a has finished", |tree| tree.children[0].state == "finished").await;
    assert_eq!(log.of("start").len(), 1);
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_restart_is_reported_step_by_step() {
    let log = EventLog::new();
    let child = probe("a", &log).backoff(NO_DELAY);
    let mut test_tree = TestTree::open(SupervisorSpec::one_for_one(vec![child]), &log).await;
    assert_eq!(test_tree.reports_of("root/a"), [ReportKind::Started]);
    test_tree.advance_clock(std::time::Duration::from_secs(3));
    log.send("a", ProbeMessage::Fail);
    let failed = test_tree.until_report("root/a", ReportKind::Failed).await;
    assert_eq!(failed.reason.as_deref(), Some("told to fail"));
    assert_eq!((failed.generation, failed.at.0), (1, 3_000_000_000));
    test_tree.until_report("root/a", ReportKind::Restarting).await;
    let started = test_tree.until_report("root/a", ReportKind::Started).await;
    assert_eq!(started.generation, 2);
    let node = test_tree.node("root/a").await;
    assert_eq!(node.last_error.as_deref(), Some("told to fail"));
    test_tree.close().await;
}
