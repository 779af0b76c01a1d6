//! Finding siblings by id.

use pyralog_behaviour::{ChildContext, ChildSpec, SupervisorMessage, SupervisorSpec};
use ractor::ActorRef;

use crate::probe::{EventLog, Probe, ProbeMessage, ProbeSpec, probe};
use crate::test_tree::{NO_DELAY, TestTree, unlimited};

/// A probe that looks up the ids in `sought`, logs the results, and sends `Count` to the
/// actors that it finds.
fn seeker(id: &'static str, log: &EventLog, sought: &'static [&'static str]) -> ChildSpec {
    let log = log.clone();
    ChildSpec::new(id, "seeker", move |context: ChildContext| {
        let (log, probe_spec) = (log.clone(), ProbeSpec::new(id, &log));
        async move {
            for other in sought {
                let found: Option<ActorRef<ProbeMessage>> = context.sibling(other);
                let found = match found {
                    Some(actor) => actor.send_message(ProbeMessage::Count).is_ok(),
                    None => false,
                };
                log.write(format!("{id} {other} {found}"));
            }
            let supervisor = context.supervisor();
            supervisor.spawn_linked(None, Probe, (probe_spec, context.vitals())).await
        }
    })
}

#[pyralog_scheduler::test]
async fn a_child_finds_actors_that_started_before_it() {
    let log = EventLog::new();
    let store = {
        let committer = probe("committer", &log);
        ChildSpec::supervisor("store", move |_| {
            SupervisorSpec::one_for_one(vec![committer.clone()])
        })
    };
    let sought = &["a", "b", "store/committer", "store", "deep", "later", "s", "nobody"];
    let inner = {
        let (b, s) = (probe("b", &log), seeker("s", &log, sought));
        let deep = probe("deep", &log);
        ChildSpec::supervisor("inner", move |_| {
            SupervisorSpec::rest_for_one(vec![b.clone(), s.clone(), deep.clone()])
        })
    };
    let children = vec![probe("a", &log), store, inner, probe("later", &log)];
    let test_tree = TestTree::open(SupervisorSpec::rest_for_one(children), &log).await;
    let expect = [
        "a true",
        "b true",
        "store/committer true",
        "store false", // it exists, but has another message type
        "deep false",
        "later false",
        "s false",
        "nobody false",
    ];
    assert_eq!(log.of("s"), expect);
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_sibling_supervisor_takes_children() {
    let log = EventLog::new();
    let seen = log.clone();
    let pool = ChildSpec::supervisor("pool", |_| SupervisorSpec::dynamic());
    let user = ChildSpec::new("user", "test", move |context: ChildContext| {
        let (log, probe_spec) = (seen.clone(), ProbeSpec::new("user", &seen));
        async move {
            let pool: ActorRef<SupervisorMessage> = context.sibling("pool").unwrap();
            let added = probe("added", &log);
            ractor::call_t!(pool, SupervisorMessage::StartChild, 20_000, added).unwrap().unwrap();
            let supervisor = context.supervisor();
            supervisor.spawn_linked(None, Probe, (probe_spec, context.vitals())).await
        }
    });
    let test_tree = TestTree::open(SupervisorSpec::rest_for_one(vec![pool, user]), &log).await;
    assert_eq!(test_tree.node("root/pool/added").await.state, "running");
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn later_siblings_find_the_new_run_after_a_restart() {
    let log = EventLog::new();
    let children = vec![probe("a", &log).backoff(NO_DELAY), seeker("s", &log, &["a"])];
    let test_tree = TestTree::open(unlimited(SupervisorSpec::rest_for_one(children)), &log).await;
    for round in 1..10 {
        log.until("count a", round).await;
        test_tree.tree.kill("root/a").await.unwrap();
        log.until("start s", round + 1).await;
        test_tree.until_restarted("root/s", 0).await;
    }
    assert!(log.of("s").iter().all(|found| found == "a true"), "{:?}", log.of("s"));
    test_tree.close().await;
}
