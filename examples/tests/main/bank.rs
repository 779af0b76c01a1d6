//! The example `bank`: durable and keyed actors in real processes that are killed and paused.

#[path = "bank/audit.rs"]
mod audit;

use audit::{AnsweredTransfer, audit};
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::rng::{SeededRng, seed};
use pyralog_tests::{http, is_full_run, wait};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const CLIENTS: usize = 4;
const ACCOUNTS_PER_CLIENT: usize = 8;

fn bank(folder: &Path, name: &str, obelisks: &[u16]) -> NodePlan {
    let plan = NodePlan::embedded(env!("CARGO_BIN_EXE_bank"), folder, name, obelisks);
    plan.argument("serve").argument("data")
}

/// Clients that send transfers to any node, and repeat each one until it is answered.
#[derive(Default)]
struct Customers {
    is_done: AtomicBool,
    answers: AtomicU64,
}

impl Customers {
    /// Runs the clients while `faults` runs. Returns all their transfers.
    fn during(nodes: &[SocketAddr], faults: impl FnOnce(&Customers)) -> Vec<AnsweredTransfer> {
        struct Done<'a>(&'a AtomicBool);
        impl Drop for Done<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let customers = &Customers::default();
        thread::scope(|scope| {
            let start = |client| scope.spawn(move || customers.run(client, nodes));
            let clients: Vec<_> = (0..CLIENTS).map(start).collect();
            let done = Done(&customers.is_done);
            faults(customers);
            drop(done);
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        })
    }

    fn run(&self, client: usize, nodes: &[SocketAddr]) -> Vec<AnsweredTransfer> {
        let (mut random, mut answered) = (SeededRng::new(client as u64), Vec::new());
        while !self.is_done.load(Ordering::Relaxed) {
            let id = format!("{client}-{}", answered.len());
            let account = format!("{client}/{}", random.below(ACCOUNTS_PER_CLIENT));
            let cents = [-300, -7, 1, 250][random.below(4)];
            let path = format!("/v1/actors/account/{account}?timeout_ms=3000");
            let (body, header) = (json!({ "id": id, "cents": cents }), ("Idempotency-Key", &*id));
            let reply = wait::until(READY_TIMEOUT, || {
                let node = nodes[random.below(nodes.len())];
                let response = http::post_with_header(node, &path, &body, header).ok()?;
                assert_ne!(response.status, 400, "{}", response.body);
                response.json().ok().filter(|_| response.status == 200)
            });
            let balance = reply.unwrap_or_else(|| panic!("no answer to {id}"))["Ok"].as_i64();
            answered.push(AnsweredTransfer { id, account, cents, balance });
            self.answers.fetch_add(1, Ordering::Relaxed);
            if is_full_run() {
                // A long run at a low rate leaves the processor to other tests.
                thread::sleep(Duration::from_millis(40));
            }
        }
        answered
    }

    fn wait_for_answers(&self, more: u64) {
        let wanted = self.answers.load(Ordering::Relaxed) + more;
        let goes_on = || self.answers.load(Ordering::Relaxed) >= wanted;
        assert!(wait::holds(READY_TIMEOUT, goes_on), "the transfers have stopped");
    }
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn each_transfer_is_in_the_ledger_once_although_the_process_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let plan = bank(folder.path(), "bank", &[]);
    let (mut node, mut random, mut kills) = (None, SeededRng::new(seed()), 0);
    let end = Instant::now() + Duration::from_secs(if is_full_run() { 600 } else { 15 });
    let transfers = Customers::during(&[plan.http()], |customers| {
        while Instant::now() < end {
            // Some kills come before the node is ready. Every third run must get work done.
            let process = plan.spawn().unwrap();
            if kills % 3 == 0 {
                customers.wait_for_answers(10);
            }
            thread::sleep(Duration::from_millis(200 + random.below(1_800) as u64));
            process.kill().unwrap();
            kills += 1;
        }
        node = Some(plan.start().unwrap());
    });
    audit(plan.kafka(), &transfers);
    println!("{kills} kills, {} transfers", transfers.len());
}

/// The name of the node that runs a teller.
fn node_of_teller(asked: &NodePlan, desk: usize) -> Option<String> {
    let path = format!("/v1/actors/teller/{desk}");
    let greeting = http::post(asked.http(), &path, &json!("Ada")).ok()?.json().ok()?;
    Some(greeting.as_str()?.rsplit(' ').next()?.to_owned())
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn actors_move_when_a_node_is_killed_or_paused() {
    let folder = tempfile::tempdir().unwrap();
    let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
    let names = ["a", "b", "c"];
    let plans = names
        .map(|name| bank(folder.path(), name, &[obelisk.plan.link_port]).argument("--pyramids=3"));
    let mut nodes: Vec<ServerProcess> = plans.iter().map(|plan| plan.spawn().unwrap()).collect();
    nodes.iter_mut().for_each(|node| node.wait_ready(READY_TIMEOUT).unwrap());
    let partitions = |asked: &NodePlan, log| KafkaClient::connect(asked.kafka())?.partitions(log);
    let transfers = Customers::during(&plans.each_ref().map(NodePlan::http), |customers| {
        for round in 0..if is_full_run() { 30 } else { 3 } {
            // A node that has just returned may still see itself in sync.
            let is_in_sync = |log| {
                let mut views = plans.iter().map(|asked| partitions(asked, log));
                views.all(|view| view.is_ok_and(|all| all.iter().all(|it| it.in_sync == 3)))
            };
            assert!(wait::holds(READY_TIMEOUT, || is_in_sync("__actors") && is_in_sync("ledger")));
            customers.wait_for_answers(50);
            let name = wait::until(READY_TIMEOUT, || node_of_teller(&plans[0], round)).unwrap();
            let victim = names.iter().position(|it| *it == name).unwrap();
            let (other, is_pause) = (&plans[(victim + 1) % 3], round % 3 == 1);
            nodes[victim].signal(if is_pause { Signal::STOP } else { Signal::KILL }).unwrap();
            let started = Instant::now();
            let has_leaders = || {
                let is_alive = |leader: SocketAddr| leader != plans[victim].kafka();
                let shards = partitions(other, "__actors");
                shards.is_ok_and(|all| all.iter().all(|it| it.leader.is_some_and(is_alive)))
            };
            assert!(wait::holds(READY_TIMEOUT, has_leaders), "no failover");
            let failover = started.elapsed();
            let successor = wait::until(READY_TIMEOUT, || node_of_teller(other, round)).unwrap();
            let answer = started.elapsed();
            println!("paused: {is_pause}, failover after {failover:?}, answer after {answer:?}");
            assert_ne!(successor, name);
            assert!(answer < failover + Duration::from_secs(1), "{answer:?}, {failover:?}");
            match is_pause {
                // The node goes on with the commands that it had, and must commit none of them.
                true => nodes[victim].signal(Signal::CONT).unwrap(),
                false => {
                    customers.wait_for_answers(50);
                    nodes[victim].wait_end(READY_TIMEOUT).unwrap();
                    nodes[victim] = plans[victim].start().unwrap();
                }
            }
        }
        customers.wait_for_answers(50);
    });
    audit(plans[0].kafka(), &transfers);
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn the_bank_stays_exact_while_a_node_is_killed_in_a_split() {
    let folder = tempfile::tempdir().unwrap();
    let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
    let plans = ["a", "b", "c"]
        .map(|name| bank(folder.path(), name, &[obelisk.plan.link_port]).argument("--pyramids=3"));
    let mut nodes: Vec<ServerProcess> = plans.iter().map(|plan| plan.spawn().unwrap()).collect();
    nodes.iter_mut().for_each(|node| node.wait_ready(READY_TIMEOUT).unwrap());
    let transfers = Customers::during(&plans.each_ref().map(NodePlan::http), |customers| {
        for (victim, shards) in [(1, 32), (2, 64)] {
            customers.wait_for_answers(50);
            let asked = plans[0].http();
            let count = || http::get(asked, "/v1/shards").ok()?.json().ok();
            let is_whole = || {
                plans
                    .iter()
                    .all(|it| http::get(it.http(), "/readyz").is_ok_and(|it| it.status == 200))
            };
            assert!(wait::holds(READY_TIMEOUT, is_whole));
            thread::scope(|scope| {
                // The kill may fail this request, but not the split.
                scope.spawn(|| http::post(asked, "/v1/shards", &json!({ "shards": shards })));
                let has_begun = || {
                    let partitions = KafkaClient::connect(plans[0].kafka())
                        .and_then(|mut it| it.partitions("__actors"));
                    partitions.is_ok_and(|all| all.len() == shards)
                };
                assert!(wait::holds(READY_TIMEOUT, has_begun));
                nodes[victim].signal(Signal::KILL).unwrap();
            });
            let is_done = || count() == Some(json!({ "shards": shards, "ready": shards }));
            assert!(wait::holds(READY_TIMEOUT, is_done), "{:?}", count());
            nodes[victim].wait_end(READY_TIMEOUT).unwrap();
            nodes[victim] = plans[victim].start().unwrap();
        }
        customers.wait_for_answers(50);
    });
    audit(plans[0].kafka(), &transfers);
}

#[test]
fn http_explains_mistakes_and_knows_idempotency_keys() {
    let folder = tempfile::tempdir().unwrap();
    let plan = bank(folder.path(), "bank", &[]);
    let _node = plan.start().unwrap();
    let pay = |cents: Value| json!({ "id": "t", "cents": cents });
    let long = format!("account/{}", "x".repeat(2_000));
    for (path, key, body, status, expect) in [
        ("account/J%C3%BCrgen%20*", "one", pay(json!(5)), 200, r#"{"Ok":5}"#),
        ("account/J%C3%BCrgen%20*", "\"one\"", pay(json!(5)), 200, r#"{"Ok":5}"#),
        ("account/J%C3%BCrgen%20*", "one", pay(json!(6)), 400, "another command"),
        ("account/J%C3%BCrgen%20*?reply=false", "two", pay(json!(1)), 202, "queued"),
        ("account/J%C3%BCrgen%20*", "three", pay(json!(-7)), 200, "the balance is 6"),
        ("account/ada", "four", pay(json!("5")), 400, "expected i64"),
        ("account/", "five", pay(json!(5)), 400, "1 to 1024 bytes"),
        (&long, "five", pay(json!(5)), 400, "not 2000"),
        ("acount/ada", "six", pay(json!(5)), 404, "If 'acount' is a keyed or durable kind"),
        ("trigger/ada", "seven", pay(json!(5)), 404, "no running node has a named actor"),
        ("teller/north", "eight", json!("Ada"), 400, "not durable"),
    ] {
        let (path, header) = (format!("/v1/actors/{path}"), ("Idempotency-Key", key));
        let response = http::post_with_header(plan.http(), &path, &body, header).unwrap();
        assert_eq!(response.status, status, "{path} {key}: {}", response.body);
        assert!(response.body.contains(expect), "{path} {key}: {}", response.body);
    }
    let forged =
        http::post(plan.http(), "/v1/logs/__actors/records", &json!({ "key": "account/ada" }));
    assert_eq!(forged.unwrap().status, 400);
    let metrics = http::get(plan.http(), "/metrics").unwrap().body;
    for line in ["pyralog_actor_commits_total 3", "pyralog_actor_repeats_total 1"] {
        assert!(metrics.lines().any(|it| it == line), "{line}");
    }
}

#[test]
#[ignore = "soak: measures memory"]
fn memory_depends_on_the_active_accounts_and_an_idle_one_needs_one_lookup() {
    let folder = tempfile::tempdir().unwrap();
    let accounts: u64 = if is_full_run() { 1_000_000 } else { 4_000 };
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bank"));
    bench.arg("bench").arg(folder.path().join("data")).arg(format!("--accounts={accounts}"));
    bench.env("PYRALOG_PYRAMID_COOKIE_FILE", folder.path().join("cookie"));
    let output = bench.env("PYRALOG_PYRAMID_KEY_INDEX_MEMORY", "16MiB").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    println!("{report}");
    let numbers = |start: String| -> Vec<u64> {
        let line = report.lines().find_map(|line| line.strip_prefix(&start)).unwrap();
        line.split(' ').filter_map(|word| word.parse().ok()).collect()
    };
    // The program reads these accounts after all have left the memory.
    assert_eq!(numbers("1000 idle accounts:".to_owned()), [1_000]);
    if is_full_run() {
        let [early, late] = [accounts / 4, accounts].map(|it| numbers(format!("{it} accounts:")));
        assert!(late[0] <= 16 * 10_000 + 256, "{late:?}");
        // An active account takes more than 500 bytes.
        let bytes_per_account = late[1].saturating_sub(early[1]) * 1_024 / (accounts / 4 * 3);
        assert!(bytes_per_account < 100, "{bytes_per_account} bytes for each further account");
    }
}
