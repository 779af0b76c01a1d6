//! Triggers and durable actors that read and write logs with transactions.

use super::outcome_log::{Outcome, OutcomeLog};
use super::{restart, wait_served};
use pyralog_simulated::*;
use serde_json::json;

const COPIER: &str = r#"
(deftrigger copier :on :inputs [record]
  (append-record :outputs {:key "trigger" :value (:value record)}))
"#;
const RELAY: &str = r#"
(defactor relay [n] :durable true
  (init [] 0)
  (receive [:copy value] -> (do (append-record :outputs {:key "actor" :value value}) (recur (+ n 1)))))
(deftrigger sender :on :inputs [record]
  (send (actor :relay "one") [:copy (:value record)]))
"#;

#[track_caller]
fn deploy(cluster: &Cluster, text: &str) {
    let sources = json!({ "sources": [{ "name": "copies.ba", "text": text }] });
    cluster.request("PUT", "/v1/programs/copies", sources).ok();
}

/// The outputs with this key must be the stable inputs. It also reads behind an open transaction.
#[track_caller]
fn check_copies(inputs: &OutcomeLog, key: &str) {
    let copies = || {
        let batches = inputs.cluster.ask_leader("outputs", 0, |client| {
            client.read_all("outputs", 0).map(|batches| (0, batches))
        });
        let records = batches.unwrap().into_iter().flat_map(|batch| batch.records().unwrap());
        let records = records.map(|(offset, record)| ConsumedRecord::new(offset, &record));
        let copies = records.filter(|record| record.key.as_deref() == Some(key));
        Vec::from_iter(copies.map(|record| record.text().to_owned()))
    };
    let expected = Vec::from_iter(inputs.stable().iter().map(|record| record.text().to_owned()));
    assert_eq!(eventually(key, copies, |found| found.contains(expected.last().unwrap())), expected);
}

#[test]
fn a_trigger_gets_each_committed_record() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let mut inputs = OutcomeLog::create(&cluster, "inputs", &[]);
        cluster.log("outputs").create(&[]);
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        inputs.interleave(&mut first, &mut second, 1);
        deploy(&cluster, COPIER);
        check_copies(&inputs, "trigger");
        for (outcome, restarts) in
            [(Outcome::Committed, false), (Outcome::Aborted, false), (Outcome::Committed, true)]
        {
            inputs.write(&mut first, &["slow", "slow"]);
            inputs.write_and_commit(&mut second, &["delayed"]);
            if restarts {
                restart(&cluster);
            }
            // The trigger finds nothing to read during this time.
            advance(2 * SECOND);
            check_copies(&inputs, "trigger");
            inputs.write(&mut first, &["slow"]);
            inputs.end(&mut first, outcome);
            check_copies(&inputs, "trigger");
        }
        let lag = || cluster.sql("SELECT sum(lag) FROM sys.triggers");
        eventually("no lag after the last marker", lag, |rows| *rows == ["0"]);
    });
}

/// A new leader of a shard searches the target for outputs that are older than half the expiration.
/// All Pyramids are killed, so the leaders of the shards are among them, and no failover is earlier.
#[test]
fn outputs_behind_an_open_transaction_are_not_doubled() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).set("producer_id_expiration", "4s").start();
        let [mut inputs, mut outputs] =
            ["inputs", "outputs"].map(|name| OutcomeLog::create(&cluster, name, &[]));
        let mut blocker = cluster.transactional_producer("blocker");
        outputs.write(&mut blocker, &["open"]);
        deploy(&cluster, &[COPIER, RELAY].concat());
        let high = || cluster.offset_at("outputs", 0, -1).unwrap();
        for _ in 0..3 {
            let before = high();
            wait_until("new outputs", || {
                inputs.write_plain(&["a", "b", "c"]);
                high() > before + 20
            });
            cluster.pyramids().iter().for_each(|name| cluster.kill(name));
            advance(2 * SECOND);
            cluster.start_all();
            wait_served(&cluster);
            inputs.write_plain(&["last"]);
            check_copies(&inputs, "trigger");
            check_copies(&inputs, "actor");
        }
        outputs.wait_for_markers();
        outputs.write_and_commit(&mut blocker, &["open"]);
        outputs.wait_for_markers();
        let count = 2 * inputs.records.len() + outputs.records.len();
        assert_eq!(outputs.read("from=start").len(), count);
    });
}
