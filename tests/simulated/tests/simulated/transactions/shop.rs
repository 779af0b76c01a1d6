//! A busy shop loses all disks at a random moment. Each restore point is a state that existed.

use super::repeat_during;
use super::restore_points::{next_point_ms, until_flag};
use super::storage::COMPACTED;
use pyralog_env::{Entropy, RealEntropy};
use pyralog_simulated::*;
use serde_json::json;
use std::time::Duration;

const POINTS: usize = 3;
/// The pause before each order, and before each step of a worker.
const PAUSE: Duration = Duration::from_millis(270);
/// Each order moves one cent between two accounts, by two messages and a timer.
const PROGRAM: &str = r#"
(defactor account [balance] :durable true
  (init [] 0)
  (receive
    [:pay order] -> (do (send-after 200 (actor :account "shop") [:get order]) (recur (- balance 1)))
    [:get order] -> (do (append-record :receipts {:value order}) (recur (+ balance 1)))))

(deftrigger bill :on :orders [record]
  (append-record :invoices {:value (:value record)})
  (send (actor :account (:key record)) [:pay (:value record)]))
"#;

/// Reads the orders from the offset of a group.
struct OrderReader {
    cluster: Cluster,
    next_offset: i64,
}

impl OrderReader {
    fn new(cluster: &Cluster, group: &str) -> OrderReader {
        let next_offset = cluster.committed_offset(group, "orders", 0).unwrap_or(0);
        OrderReader { cluster: cluster.clone(), next_offset }
    }

    /// `None` if there is no new order.
    fn poll(&mut self) -> Option<Vec<String>> {
        let orders = self.cluster.try_consume("orders", 0, self.next_offset).unwrap();
        self.next_offset = orders.last()?.offset + 1;
        Some(orders.iter().map(|order| order.text().to_owned()).collect())
    }
}

/// A step that copies orders to `shipments`, and the last of them to `last`, in one transaction.
fn shipper(cluster: &Cluster) -> impl FnMut() + Send + use<> {
    let mut producer = cluster.transactional_producer("shipments");
    let mut reader = OrderReader::new(cluster, "shipments");
    move || {
        let Some(orders) = reader.poll() else { return };
        producer.send("last", 0, &[record("order", orders.last().unwrap())]).unwrap();
        producer.send_values("shipments", 0, &orders).unwrap();
        producer.send_offset("shipments", "orders", 0, reader.next_offset).unwrap();
        // The transaction stays open for about half of the time.
        advance(PAUSE);
        producer.commit().unwrap();
    }
}

/// A step that copies orders to `notices`, and commits their offset afterwards.
fn notifier(cluster: &Cluster) -> impl FnMut() + Send + use<> {
    let (mut producer, mut reader) = (cluster.producer(), OrderReader::new(cluster, "notices"));
    move || {
        let Some(orders) = reader.poll() else { return };
        producer.send_values("notices", 0, &orders).unwrap();
        reader.cluster.commit_offset("notices", "orders", 0, reader.next_offset).unwrap();
    }
}

fn sorted_values(cluster: &Cluster, log: &str) -> Vec<String> {
    cluster.sql(&format!("SELECT text(_value) FROM {log} ORDER BY 1"))
}

fn check_shop(cluster: &Cluster) {
    let [orders, shipments] = ["orders", "shipments"].map(|log| sorted_values(cluster, log));
    note(format_args!("restored {} orders and {} shipments", orders.len(), shipments.len()));
    assert_eq!(cluster.log("last").value("order").as_ref(), Some(shipments.last().unwrap()));
    shipper(cluster)();
    notifier(cluster)();
    for log in ["invoices", "receipts", "shipments"] {
        let is_complete = |values: &Vec<String>| orders.iter().all(|order| values.contains(order));
        eventually(log, || cluster.values(log, 0), is_complete);
    }
    for log in ["invoices", "receipts", "shipments"] {
        assert_eq!(sorted_values(cluster, log), orders, "{log}");
    }
    assert_eq!(cluster.sql("SELECT DISTINCT text(_value) FROM notices ORDER BY 1"), orders);
    let sums = "SELECT sum((state ->> 'balance')::INT), max((state ->> 'balance')::INT)";
    assert_eq!(
        cluster.sql(&format!("{sums} FROM sys.durable_actors")),
        [format!("0,{}", orders.len())]
    );
}

fn random_below(limit: usize) -> usize {
    (RealEntropy.next_u128() % limit as u128) as usize
}

#[test]
fn each_restored_order_has_its_outputs() {
    simulate(|| {
        let plan = Cluster::plan().bucket(&Bucket::start());
        let old = plan.clone().pyramids(3).set("tier_interval", "1s").start();
        for log in ["orders", "invoices", "receipts", "shipments"] {
            old.log(log).create(TIERED);
        }
        old.log("notices").create(BACKED_UP);
        old.log("last").create(COMPACTED);
        let sources = json!({ "sources": [{ "name": "shop.ba", "text": PROGRAM }] });
        old.request("PUT", "/v1/programs/shop", sources).ok();
        let (mut customers, mut numbers) = (old.producer(), 0..);
        let mut order = || {
            let number = numbers.next().unwrap();
            let order = record(&format!("customer-{}", number % 7), format!("order-{number:06}"));
            customers.send("orders", 0, &[order]).unwrap();
        };
        let mut points_ms = Vec::new();
        repeat_during(PAUSE, vec![&mut order, &mut shipper(&old), &mut notifier(&old)], || {
            let has_records = |log: &&str| !old.values(log, 0).is_empty();
            wait_until("the first outputs", || ["shipments", "receipts"].iter().all(has_records));
            for _ in 0..POINTS {
                points_ms
                    .push(next_point_ms(&old, points_ms.last().copied().unwrap_or_else(now_ms)));
            }
            advance(random_below(1_000) as u32 * MILLISECOND);
        });
        old.destroy();

        let earlier = until_flag(points_ms[random_below(POINTS - 1)]);
        for (plan, flags) in [(plan.clone().pyramids(3), &[][..]), (plan, &[earlier.as_str()])] {
            let new = plan.start();
            new.run(&[&["restore", "--from", old.id()], flags].concat());
            check_shop(&new);
            new.destroy();
        }
    });
}
