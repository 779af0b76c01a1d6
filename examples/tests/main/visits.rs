//! The example `visits`: kills of the actor and of the process, HTTP, and the command line.

use crate::command_line;
use pyralog_tests::node::{EXIT_TIMEOUT, NodePlan, READY_TIMEOUT};
use pyralog_tests::{actors, http, is_full_run, wait};
use serde_json::json;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

fn visits(folder: &Path) -> NodePlan {
    NodePlan::embedded(env!("CARGO_BIN_EXE_visits"), folder, "site", &[]).argument("--debug-faults")
}

fn visit(plan: &NodePlan) -> Option<u64> {
    http::post(plan.http(), "/v1/actors/visits", &json!("/")).ok()?.json().ok()?.as_u64()
}

#[test]
fn no_visit_is_lost_when_the_actor_or_the_process_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let plan = visits(folder.path());
    let mut node = Some(plan.start().unwrap());
    let (is_done, count) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            wait::holds(20 * READY_TIMEOUT, || {
                if let Some(now) = visit(&plan) {
                    let before = count.swap(now, Ordering::Relaxed);
                    assert!(now > before, "the count went from {before} to {now}");
                }
                is_done.load(Ordering::Relaxed)
            })
        });
        let mut goes_on = true;
        for round in 0..if is_full_run() { 200 } else { 12 } {
            let wanted = count.load(Ordering::Relaxed) + 5;
            goes_on = wait::holds(READY_TIMEOUT, || count.load(Ordering::Relaxed) >= wanted)
                && match round % 4 {
                    0 | 1 => actors::kill(&plan, "pyralog/users/visits").code == 0,
                    2 => actors::kill(&plan, "pyralog/users").code == 0,
                    _ => {
                        drop(node.take());
                        node = plan.start().ok();
                        node.is_some()
                    }
                };
            if !goes_on {
                break;
            }
        }
        is_done.store(true, Ordering::Relaxed);
        assert!(goes_on, "the visits have stopped at {count:?}");
    });
    let last = visit(&plan).unwrap();
    let records = command_line(&plan, &["consume", "visits", "--until-end"]).stdout.lines().count();
    assert_eq!(last, records as u64);
    let mut node = node.unwrap();
    node.interrupt().unwrap();
    assert!(node.wait_end(EXIT_TIMEOUT).unwrap().success());
}

#[test]
fn a_program_calls_the_rust_actor() {
    let folder = tempfile::tempdir().unwrap();
    let plan = visits(folder.path());
    let _site = plan.start().unwrap();
    let program = folder.path().join("twice.ba");
    std::fs::write(&program, r#"(defn twice [page] (call "visits" page) (call "visits" page))"#)
        .unwrap();
    let deployed = command_line(&plan, &["batuta", "deploy", program.to_str().unwrap()]);
    assert_eq!(deployed.code, 0, "{}", deployed.stderr);
    let called = command_line(&plan, &["batuta", "call", "twice", "twice", "\"/\""]);
    assert_eq!(called.stdout, "2\n", "{}", called.stderr);
    assert_eq!(visit(&plan), Some(3));
}

#[test]
fn any_node_reaches_the_actor_and_explains_mistakes() {
    let folder = tempfile::tempdir().unwrap();
    let site = visits(folder.path());
    let _site = site.start().unwrap();
    let other = NodePlan::pyramid(folder.path(), "other", &[site.link_port]);
    let _other = other.start().unwrap();
    for (plan, first) in [(&site, 1), (&other, 3)] {
        let sent = command_line(plan, &["actors", "send", "visits", "\"/é\""]);
        assert_eq!((sent.code, sent.stderr.as_str()), (0, ""));
        let called = command_line(plan, &["actors", "call", "visits", "\"/é\"", "--node", "site"]);
        assert_eq!(called.stdout, format!("{}\n", first + 1));
        let listed = command_line(plan, &["actors", "list"]).stdout;
        let rows: Vec<Vec<&str>> =
            listed.lines().map(|row| row.split_whitespace().collect()).collect();
        assert_eq!(rows[1..], [["visits", "site", "actor", "String", "->", "u64"]]);
        for (path, body, status, expect) in [
            ("visits", "17", 400, "expected a string"),
            ("visits", "/pricing", 400, "text needs double quotes"),
            ("visits", "", 400, "invalid type: null"),
            ("visitz", "1", 404, "no running node has an actor"),
            ("visits?node=other", "\"/\"", 404, "has no actor"),
            ("visits?node=nowhere", "\"/\"", 400, "no Pyramid"),
            ("visits?timeout_ms=0", "\"/\"", 400, "timeout_ms must be"),
            ("$keyed/account", "1", 400, "are internal"),
            ("partitions/visits/9", "", 404, "no partition 9"),
            ("partitions/visits/0", "", 200, "log_start"),
        ] {
            let path = format!("/v1/actors/{path}");
            let response = http::request(plan.http(), "POST", &path, Some(body.into())).unwrap();
            assert_eq!(response.status, status, "{path} {body}: {}", response.body);
            assert!(response.body.contains(expect), "{path} {body}: {}", response.body);
        }
    }
    let listed = command_line(&site, &["actors", "pyralog/users/visits", "-o", "json"]).stdout;
    // Four visits, and four messages of the wrong type.
    assert_eq!(serde_json::from_str::<serde_json::Value>(&listed).unwrap()["handled"], 8);
    assert_eq!(command_line(&other, &["actors", "call", "visitz"]).code, 3);
    assert_eq!(command_line(&other, &["actors", "call", "visits", "/pricing"]).code, 2);
}
