//! Listings of the tree, and killing actors by path.

use std::time::Duration;

use pyralog_behaviour::{ChildSpec, KillError, SupervisorMessage, SupervisorSpec, TreeOutcome};
use ractor::call_t;

use crate::probe::{EventLog, ProbeMessage, probe};
use crate::test_tree::{DEADLINE, TestTree, generations};

#[pyralog_scheduler::test]
async fn a_snapshot_describes_the_whole_tree() {
    let log = EventLog::new();
    let mut b = probe("b", &log);
    b.kind = "committer";
    let inner =
        ChildSpec::supervisor("inner", move |_| SupervisorSpec::one_for_all(vec![b.clone()]));
    let children = vec![probe("a", &log), inner];
    let test_tree = TestTree::open(SupervisorSpec::rest_for_one(children), &log).await;
    log.send("b", ProbeMessage::Count);
    log.until("count b", 1).await;

    let tree = test_tree.snapshot().await;
    let paths: Vec<&str> = tree.all().iter().map(|node| node.path.as_str()).collect();
    assert_eq!(paths, ["root", "root/a", "root/inner", "root/inner/b"]);
    assert_eq!((tree.role, tree.strategy.as_deref()), ("supervisor", Some("rest_for_one")));
    let inner = tree.find("root/inner").unwrap();
    assert_eq!((inner.role, inner.strategy.as_deref()), ("supervisor", Some("one_for_all")));
    let b = tree.find("root/inner/b").unwrap();
    assert_eq!((b.role, b.kind.as_str(), b.restart.as_str()), ("worker", "committer", "permanent"));
    assert_eq!((b.state.as_str(), b.handled, b.restarts), ("running", 1, 0));

    let snapshot = call_t!(test_tree.root(), SupervisorMessage::Observe, 20_000).unwrap();
    assert_eq!(snapshot.details["children"], "2");
    let same = call_t!(test_tree.root(), SupervisorMessage::Tree, 20_000).unwrap();
    assert_eq!(generations(&same), generations(&tree));
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_busy_actor_is_described_from_its_vitals() {
    let log = EventLog::new();
    let children = ["a", "b", "c"].map(|id| probe(id, &log).shutdown_timeout(Duration::ZERO));
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(children.to_vec()), &log).await;
    for id in ["a", "b"] {
        log.send(id, ProbeMessage::Count);
        log.send(id, ProbeMessage::Hang);
        log.until(&format!("hang {id}"), 1).await;
    }
    let tree = test_tree.snapshot().await;
    for busy in &tree.children[..2] {
        assert_eq!((busy.state.as_str(), busy.handled), ("hanging", 1));
        assert_eq!(busy.details["observed"], "no answer within 200ms");
    }
    assert_eq!(tree.children[2].state, "running");
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn killing_reports_unknown_paths() {
    let log = EventLog::new();
    let test_tree =
        TestTree::open(SupervisorSpec::one_for_one(vec![probe("a/b", &log)]), &log).await;
    for path in ["", "a/b", "root/", "root/a", "root/a/b/c", "rootless/a/b"] {
        assert_eq!(test_tree.tree.kill(path).await, Err(KillError::NoSuchActor(path.to_owned())));
    }
    test_tree.tree.kill("root/a/b").await.unwrap();
    log.until("start a/b", 2).await;
    test_tree.tree.kill("root").await.unwrap();
    assert_eq!(test_tree.tree.outcome().await, TreeOutcome::Killed);
    test_tree.join.await.unwrap();
    assert_eq!(test_tree.tree.kill("root").await, Err(KillError::Unreachable));
    test_tree.tree.shutdown(DEADLINE).await.unwrap();
}
