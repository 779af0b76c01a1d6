//! SIGKILL while triggers run, and during deployments.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::is_full_run;
use pyralog_tests::programs::{ProgramClient, eventually, success};
use pyralog_tests::rng::{SeededRng, seed};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Appends the running count of each word in each partition.
pub const WORD_COUNT: &str = r#"
(deftrigger words :on :lines :state {} [counts record]
  (reduce (fn [counts word]
            (let [n (+ (get counts word 0) 1)]
              (append :counts {:key (str (:partition record) "/" word) :value n})
              (assoc counts word n)))
          counts
          (str/split (:value record) " ")))
"#;

/// Appends a few lines of random words. The records may or may not be stored.
pub fn produce_lines(client: ProgramClient, rng: &mut SeededRng) {
    let mut line = || {
        let words: Vec<String> = (0..3).map(|_| format!("w{}", rng.below(20))).collect();
        json!({ "value": words.join(" "), "partition": rng.below(3) })
    };
    let _ = client.produce("lines", (0..5).map(|_| line()).collect::<Vec<_>>());
}

/// Reads only the two logs. A word that `lines` has n times must have the counts 1 to n in `counts`,
/// each once and in this order. Returns the number of words.
pub fn check_counts(client: ProgramClient) -> usize {
    let rows = |sql: &str| eventually(|| client.try_sql(sql).ok()?.as_array().cloned()).unwrap();
    let mut expect: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for row in rows("SELECT _partition, text(_value) FROM lines") {
        for word in row[1].as_str().unwrap().split(' ') {
            let counts = expect.entry(format!("{}/{word}", row[0])).or_default();
            counts.push(counts.len() as u64 + 1);
        }
    }
    let words: usize = expect.values().map(Vec::len).sum();
    let offsets = "SELECT (SELECT count(*) FROM lines) = sum(next_offset) FROM sys.triggers";
    client.wait_for_rows(offsets, &json!([[true]]));
    // The appends of the last commit follow it.
    eventually(|| {
        (rows("SELECT count(*) FROM counts")[0][0].as_u64() >= Some(words as u64)).then_some(())
    });
    let mut found: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for row in
        rows("SELECT text(_key), text(_value)::BIGINT FROM counts ORDER BY _partition, _offset")
    {
        found
            .entry(row[0].as_str().unwrap().to_owned())
            .or_default()
            .push(row[1].as_u64().unwrap());
    }
    for (word, counts) in &expect {
        assert_eq!(found.get(word), Some(counts), "the counts of {word}");
    }
    assert_eq!(found.len(), expect.len());
    words
}

/// Runs `work` again and again, while the node is killed whenever it has run for up to a second.
fn under_kills(mut node: DevNode, time: Duration, mut work: impl FnMut() + Send) -> (DevNode, u32) {
    let (is_done, mut rng, mut kills) = (AtomicBool::new(false), SeededRng::new(seed()), 0);
    let node = thread::scope(|scope| {
        let worker = scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                work();
                thread::sleep(Duration::from_millis(10));
            }
        });
        let started = Instant::now();
        while started.elapsed() < time && !worker.is_finished() {
            thread::sleep(Duration::from_millis(200 + rng.below(800) as u64));
            node = node.kill_and_restart();
            kills += 1;
        }
        is_done.store(true, Ordering::SeqCst);
        node
    });
    (node, kills)
}

#[test]
fn a_trigger_applies_each_record_once_under_kills() {
    simulate(|| {
        let node = DevNode::start();
        let (client, mut rng) = (node.client, SeededRng::new(seed()));
        client.create_log("lines", 3);
        client.create_log("counts", 2);
        client.deploy("count", WORD_COUNT);
        let time = Duration::from_secs(if is_full_run() { 300 } else { 10 });
        let (node, kills) = under_kills(node, time, || produce_lines(client, &mut rng));
        let words = check_counts(client);
        println!("{words} words were counted once each, with {kills} kills");
        assert!(words > 100 && kills >= 2);
        node.stop();
    });
}

#[test]
fn after_a_kill_during_a_deployment_the_old_or_the_new_version_runs() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let text = |number: u64| format!("(defn number [] {number})");
        client.deploy("p", &text(0));
        let (attempted, mut known) = (AtomicU64::new(0), 0);
        let running =
            || eventually(|| success(client.try_call("p", "number", json!([]))).ok()).unwrap();
        let time = Duration::from_secs(if is_full_run() { 60 } else { 3 });
        let (node, _) = under_kills(node, time, || {
            let number = attempted.fetch_add(1, Ordering::SeqCst) + 1;
            let is_acknowledged = success(client.try_deploy("p", &text(number))).is_ok();
            let now = running();
            assert!(
                now == number || (!is_acknowledged && now == known),
                "{now} runs after {known} and {number}"
            );
            known = now.as_u64().unwrap();
        });
        assert!(attempted.into_inner() > 1);
        let sources =
            success(pyralog_tests::http::get(client.0, "/v1/programs/p/sources")).unwrap();
        assert_eq!(sources["sources"][0]["text"], Value::from(text(running().as_u64().unwrap())));
        node.stop();
    });
}
