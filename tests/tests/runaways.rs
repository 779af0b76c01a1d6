//! Programs that exceed their limits beside a producer, and programs beside a busy process.

use pyralog_tests::dev_node::DevNode;
use pyralog_tests::journal::{WriteJournal, between, percentile};
use pyralog_tests::programs::eventually;
use pyralog_tests::{is_full_run, process};
use serde_json::json;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The name, what the actor does for one message, and words of its fault.
const RUNAWAYS: [(&str, &str, &str); 12] = [
    ("loop", "(loop [] (recur))", "steps"),
    ("recursion", "((fn deep [n] (+ 1 (deep n))) 0)", "nested too deeply"),
    ("nesting", "(loop [v nil] (recur [v]))", "512"),
    ("allocation", "(loop [s \"x\"] (recur (str s s)))", "memory"),
    ("number", "(loop [n 3] (recur (* n n)))", "bits"),
    ("messages", "(loop [] (send (self) :more) (recur))", "is full"),
    ("spawns", "(loop [] (spawn holder nil) (recur))", "at most 10000 processes"),
    ("timers", "(loop [] (send-after 999999 (self) :x) (recur))", "at most 10000 timers"),
    ("names", "(loop [n 0] (register (str n) (self)) (recur (+ n 1)))", "at most 1000 names"),
    ("states", "(loop [] (spawn holder (str/repeat \"x\" 2000000)) (recur))", "more than 256 MiB"),
    ("prints", "(loop [] (println \"again\") (recur))", "limit of 10000 prints"),
    (
        "appends",
        "(loop [] (append-value :flood (str/repeat \"x\" 65536)) (recur))",
        "at most 16 MiB",
    ),
];
/// The limit of one program, and what the allocator and the other programs need.
const GROWTH_BYTES_MAX: u64 = 900 << 20;
const BASELINE_WRITES: usize = 300;

#[test]
#[ignore = "soak: bounds real time or memory"]
fn runaway_programs_are_stopped_and_producers_go_on() {
    let node = DevNode::start();
    let client = node.client;
    client.create_log("steady", 1);
    client.create_log("flood", 1);
    for (name, body, _) in RUNAWAYS {
        let text = format!(
            "(defactor holder [held] (receive :never -> nil))\n\
             (defactor runaway [] (receive :go -> {body}))"
        );
        client.deploy(name, &text);
    }
    let memory_before = process::resident_bytes(node.process.id()).unwrap();
    let (journal, began) =
        (WriteJournal::start(node.process.plan.kafka(), "steady"), Instant::now());
    eventually(|| (journal.written() >= BASELINE_WRITES).then_some(())).unwrap();
    let loaded = Instant::now();
    for (name, ..) in RUNAWAYS {
        let path = format!("/v1/actors/{name}/runaway?reply=false");
        assert_eq!(pyralog_tests::http::post(client.0, &path, &json!("go")).unwrap().status, 202);
    }
    for (name, _, words) in RUNAWAYS {
        let status = client.wait_for(name, |status| status["faults"] == 1);
        assert!(
            status["last_error"].as_str().unwrap().contains(words),
            "{name}: {}",
            status["last_error"]
        );
        assert_eq!(status["state"], "running");
    }
    let ended = Instant::now();
    let (writes, errors) = journal.stop();
    assert_eq!(errors, [""; 0]);
    let [normal, beside] = [(began, loaded), (loaded, ended)]
        .map(|(from, to)| percentile(&between(&writes, from, to), 99));
    let growth = process::peak_bytes(node.process.id()).unwrap().saturating_sub(memory_before);
    println!(
        "p99 of a producer: {normal:?} alone, {beside:?} beside the runaways, which took {:?} and {} MiB",
        ended - loaded,
        growth >> 20
    );
    // Other tests share the machine, except in a full run.
    let slack = if is_full_run() { Duration::ZERO } else { Duration::from_millis(500) };
    assert!(beside < 5 * normal + slack);
    assert!(growth < GROWTH_BYTES_MAX);
    assert!(client.logs("prints").lines().count() < 1_010);
    for name in ["spawns", "states"] {
        client.change(name, "stop");
    }
    client.wait_for_rows("SELECT count(*) FROM sys.actors WHERE kind = 'process'", &json!([[0]]));
    node.stop();
}

#[test]
#[ignore = "soak: bounds real time or memory"]
fn calls_and_queries_go_on_beside_a_busy_process() {
    let node = DevNode::start();
    let client = node.client;
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let allowed = status.split("Cpus_allowed_list:").nth(1).unwrap().trim_start();
    let core = allowed.split(|character: char| !character.is_ascii_digit()).next().unwrap();
    let mut pin = Command::new("taskset");
    pin.args(["--all-tasks", "--cpu-list", "--pid", core, &node.process.id().to_string()]);
    assert!(pin.stdout(Stdio::null()).status().unwrap().success());
    client.deploy("p", "(defn total [n] (reduce + (map inc (range n))))");
    let call = || assert_eq!(client.call("p", "total", json!([200_000])), 20_000_100_000_u64);
    let query = || {
        assert_eq!(client.sql("SELECT count(DISTINCT value % 7) FROM range(2000000)"), json!([[7]]))
    };
    let medians = || {
        [&call as &dyn Fn(), &query].map(|work| {
            let mut times = [(); 3].map(|()| {
                let began = Instant::now();
                work();
                began.elapsed()
            });
            times.sort_unstable();
            times[1]
        })
    };
    let alone = medians();
    let mut busy = Command::new("taskset");
    busy.args(["--cpu-list", core, "timeout", "120", "sha256sum", "/dev/zero"]);
    let mut busy = busy.spawn().unwrap();
    let beside = std::panic::catch_unwind(std::panic::AssertUnwindSafe(medians));
    // `timeout` passes this signal on.
    assert!(Command::new("kill").arg(busy.id().to_string()).status().unwrap().success());
    busy.wait().unwrap();
    println!("a call and a query: {alone:?} alone, {beside:?} beside a busy process");
    // Other tests share the machine, except in a full run. Starved work takes 300 times as long.
    let factor = if is_full_run() { 4 } else { 40 };
    for (alone, beside) in alone.into_iter().zip(beside.unwrap()) {
        assert!(beside < factor * alone, "{alone:?} alone, {beside:?} beside a busy process");
    }
    node.stop();
}
