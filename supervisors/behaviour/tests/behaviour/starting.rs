//! Starting a tree, and starts that fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pyralog_behaviour::{
    ChildContext, ChildSpec, ReportKind, Restart, Supervisor, SupervisorReports, SupervisorSpec,
};
use ractor::{ActorRef, SpawnErr};

use crate::probe::{EventLog, ProbeMessage, ProbeSpec, probe};
use crate::test_tree::{DEADLINE, NO_DELAY, StoppedClock, TestTree, unlimited};

async fn start_fails(spec: SupervisorSpec) -> String {
    let clock = Arc::new(StoppedClock::default());
    let started = Supervisor::start("root", spec, clock, None).await;
    started.expect_err("it does not start").to_string()
}

#[pyralog_scheduler::test]
async fn when_a_first_start_fails_the_earlier_children_are_stopped() {
    let log = EventLog::new();
    log.failures.store(1, Ordering::SeqCst);
    let deep = {
        let failing = ProbeSpec::new("c", &log).may_fail().spec();
        let b = probe("b", &log);
        ChildSpec::supervisor("inner", move |_| {
            SupervisorSpec::one_for_one(vec![b.clone(), failing.clone()])
        })
    };
    let children = vec![probe("a", &log), deep, probe("d", &log)];
    let error = start_fails(SupervisorSpec::rest_for_one(children)).await;
    assert!(
        error.contains("root/inner did not start: root/inner/c did not start: not today"),
        "{error}"
    );
    assert_eq!(log.of("start"), ["a", "b"]);
    assert_eq!(log.of("stop"), ["b", "a"]);
    log.until("gone a", 1).await;
    log.until("gone b", 1).await;
}

#[pyralog_scheduler::test]
async fn a_failed_first_start_also_ends_the_earlier_tasks() {
    let log = EventLog::new();
    log.failures.store(1, Ordering::SeqCst);
    let endless = ChildSpec::task("a", "test", |_| Ok(std::future::pending()));
    let children = vec![endless, ProbeSpec::new("b", &log).may_fail().spec()];
    let failing = start_fails(SupervisorSpec::rest_for_one(children));
    let error = tokio::time::timeout(DEADLINE, failing).await.expect("the start ends");
    assert!(error.contains("root/b did not start"), "{error}");
}

/// More threads than processors make it likely that a thread is interrupted between two steps.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_task_that_ends_at_once_has_not_failed() {
    for _ in 0..300 {
        let task = |number: u32| {
            ChildSpec::task(number.to_string(), "test", |_| Ok(async { Ok(()) }))
                .restart(Restart::Transient)
        };
        let (spec, reports) = (
            SupervisorSpec::one_for_one((0..20).map(task).collect()),
            SupervisorReports::default(),
        );
        let (clock, mut seen) = (Arc::new(StoppedClock::default()), reports.subscribe());
        let (root, _) = Supervisor::start("root", spec, clock, Some(reports)).await.unwrap();
        for _ in 0..2 * 20 {
            let report = tokio::time::timeout(DEADLINE, seen.recv()).await.unwrap().unwrap();
            assert_ne!(report.kind, ReportKind::Failed, "{report:?}");
        }
        root.stop(None);
    }
}

#[pyralog_scheduler::test]
async fn a_panic_in_a_start_function_is_reported() {
    let child = ChildSpec::new("a", "test", |_: ChildContext| async {
        panic!("no luck");
        #[allow(unreachable_code)]
        Err::<(ActorRef<ProbeMessage>, _), _>(SpawnErr::ActorAlreadyStarted)
    });
    let error = start_fails(SupervisorSpec::one_for_one(vec![child])).await;
    assert!(error.contains("root/a did not start: panicked: no luck"), "{error}");
}

#[pyralog_scheduler::test]
async fn two_siblings_cannot_have_the_same_id() {
    let log = EventLog::new();
    let children = vec![probe("a", &log), probe("a", &log)];
    let error = start_fails(SupervisorSpec::one_for_one(children)).await;
    assert!(error.contains("root/a exists already"), "{error}");
    assert_eq!(log.of("stop"), ["a"]);
}

#[pyralog_scheduler::test]
async fn a_child_is_told_its_path_and_generation() {
    let log = EventLog::new();
    let seen = log.clone();
    let child = ChildSpec::new("a", "test", move |context: ChildContext| {
        seen.write(format!("told {} {}", context.path(), context.generation()));
        let probe_spec = ProbeSpec::new("a", &seen);
        async move {
            let vitals = context.vitals();
            context.supervisor().spawn_linked(None, crate::probe::Probe, (probe_spec, vitals)).await
        }
    });
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(vec![child]), &log).await;
    test_tree.tree.kill("root/a").await.unwrap();
    log.until("start a", 2).await;
    assert_eq!(log.of("told"), ["root/a 1", "root/a 2"]);
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_child_that_is_not_linked_is_linked_by_the_supervisor() {
    let log = EventLog::new();
    let seen = log.clone();
    let child = ChildSpec::new("a", "test", move |context: ChildContext| {
        let probe_spec = ProbeSpec::new("a", &seen);
        async move {
            ractor::Actor::spawn(None, crate::probe::Probe, (probe_spec, context.vitals())).await
        }
    });
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(vec![child]), &log).await;
    log.send("a", ProbeMessage::Fail);
    log.until("start a", 2).await;
    assert_eq!(test_tree.node("root/a").await.last_error.as_deref(), Some("told to fail"));
    test_tree.close().await;
}

#[pyralog_scheduler::test]
async fn a_task_is_restarted_when_it_returns_an_error_or_panics() {
    let log = EventLog::new();
    let seen = log.clone();
    let task = ChildSpec::task("a", "test", move |context: ChildContext| {
        seen.write(format!("start {}", context.generation()));
        context.vitals().refresh_with(|vitals| vitals.set_detail("refreshed", "yes"));
        Ok(async move {
            match context.generation() {
                1 => Err("first error".into()),
                2 => panic!("second error"),
                _ => std::future::pending().await,
            }
        })
    });
    let children = vec![task.backoff(NO_DELAY)];
    let test_tree = TestTree::open(SupervisorSpec::one_for_one(children), &log).await;
    let tree = test_tree.until_restarted("root/a", 2).await;
    assert_eq!(log.of("start"), ["1", "2", "3"]);
    let task = tree.find("root/a").unwrap();
    assert_eq!(task.last_error.as_deref(), Some("panicked: second error"));
    assert_eq!(task.details["refreshed"], "yes");
    test_tree.close().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_future_of_a_task_is_dropped_before_the_next_run() {
    struct Running(Arc<AtomicBool>);

    impl Drop for Running {
        fn drop(&mut self) {
            std::thread::sleep(Duration::from_millis(3));
            self.0.store(false, Ordering::SeqCst);
        }
    }

    let log = EventLog::new();
    let (seen, is_running) = (log.clone(), Arc::new(AtomicBool::new(false)));
    let task = ChildSpec::task("a", "test", move |_| {
        let overlaps = is_running.swap(true, Ordering::SeqCst);
        seen.write(format!("start {overlaps}"));
        let running = Running(is_running.clone());
        Ok(async move {
            let _running = running;
            std::future::pending().await
        })
    });
    let children = vec![task.backoff(NO_DELAY)];
    let spec = unlimited(SupervisorSpec::one_for_one(children));
    let test_tree = TestTree::open(spec, &log).await;
    for run in 1..20 {
        test_tree.tree.kill("root/a").await.unwrap();
        log.until("start false", run + 1).await;
        test_tree.until_restarted("root/a", run as u64).await;
    }
    assert!(log.of("start").iter().all(|overlaps| overlaps == "false"));
    test_tree.close().await;
}
