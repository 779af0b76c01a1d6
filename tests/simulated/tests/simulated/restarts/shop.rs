//! A secure cluster with a bucket, and clients that use each of its services once in a round.
//!
//! The records of a round have its number. The test restarts actors, so the clients repeat their requests.

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::*;
use pyralog_tests::kafka::topic;
use serde_json::{Value, json};
use std::fs;

const PARTITIONS: i32 = 2;
const PROGRAM: &str = "
(defactor account [count] :durable true
  (init [] 0)
  (receive
    [:pay value] -> (do (append-record :receipts {:value value}) (recur (+ count 1)))
    [:count] -> (reply count)))
(deftrigger cashier :on :payments [record]
  (send (actor :account (:key record)) [:pay (:value record)]))
(defn payments-of [name] (call (actor :account name) [:count]))
";
/// A restart can interrupt the call of a durable actor with these results.
const INTERRUPTIONS: [&str; 3] = ["failed: :elsewhere", "failed: :timeout", "failed: :unavailable"];

pub struct Shop {
    pub admin: Cluster,
    user: Cluster,
    writer: Producer,
    payer: Producer,
    round: i64,
    last_ticket: i64,
}

fn value(number: i64) -> String {
    json!({ "n": number }).to_string()
}

impl Shop {
    /// Returns after the first round, when all services have started their actors.
    pub fn open() -> Shop {
        let plan = Cluster::plan().pyramids(3).secure().set("tier_interval", "2s");
        let admin = plan.bucket(&Bucket::start()).start();
        let rights = "--produce --consume --log=* --group=* --transactional-id=*";
        let user = admin.as_token(&admin.add_user("shop", rights).token());
        admin.run(&["quota", "set", "shop", "--produce=1MB", "--consume=1MB"]);
        let partitions = format!("--partitions={PARTITIONS}");
        for (log, flags) in [
            ("events", &["--set=remote.storage.enable=true", "--set=local.retention.ms=1000"][..]),
            ("prices", &["--set=cleanup.policy=compact"]),
            ("orders", &[]),
            ("payments", &[]),
            ("receipts", &[]),
        ] {
            let words =
                ["log", "create", log, &partitions, "--schema=n BIGINT", "--set=segment.ms=2000"];
            admin.run(&[&words, flags].concat());
        }
        admin.run(&["counter", "create", "tickets"]);
        admin.grant("Program:till", "--produce --consume --log=*");
        let program = new_folder("programs").join("till.ba");
        fs::write(&program, PROGRAM).unwrap();
        admin.run(&["batuta", "deploy", program.to_str().unwrap()]);
        let (writer, payer) = (user.producer(), user.transactional_producer("payer"));
        let mut shop = Shop { admin, user, writer, payer, round: 0, last_ticket: 0 };
        shop.begin_payment();
        shop.finish_round();
        shop
    }

    fn pay(&mut self, number: i64) {
        for partition in 0..PARTITIONS {
            self.payer.send("payments", partition, &[record("ada", value(number))]).unwrap();
        }
    }

    /// Aborts a transaction, and begins the one of the next round.
    pub fn begin_payment(&mut self) {
        self.pay(-1);
        self.payer.abort().unwrap();
        self.pay(self.round);
    }

    /// Commits the payment, and uses each other service.
    pub fn finish_round(&mut self) {
        let (round, value) = (self.round, value(self.round));
        self.payer.commit().unwrap();
        for partition in 0..PARTITIONS {
            assert_eq!(self.writer.send_values("events", partition, [&value]), Ok(round));
            assert_eq!(self.user.try_consume("events", partition, round).unwrap()[0].text(), value);
            self.user.commit_offset("readers", "events", partition, round + 1).unwrap();
        }
        self.join_group();
        self.order();
        let price = json!({ "key": "tea", "value": value });
        self.user.request_retrying("POST", "/v1/logs/prices/records", price).ok();
        let found = self.user.request_retrying("GET", "/v1/logs/prices/keys/tea", Value::Null).ok();
        assert_eq!(found["value"], value);
        let query = format!("SELECT count(*) FROM events WHERE n = {round}");
        assert_eq!(self.user.run_retrying(&["sql", "-ocsv", &query]).lines().last(), Some("2"));
        let ticket = self.admin.request_retrying("POST", "/v1/counters/tickets", Value::Null).ok();
        let ticket = ticket["first"].text().parse().unwrap();
        assert!(ticket > self.last_ticket);
        (self.last_ticket, self.round) = (ticket, round + 1);
        self.wait_for_payments();
    }

    fn join_group(&self) {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from_static_str("members").into())
            .with_member_id(StrBytes::from_static_str("only"))
            .with_rebalance_timeout_ms(30_000)
            .with_subscribed_topic_names(Some(vec![topic("events")]))
            .with_topic_partitions(Some(Vec::new()));
        let joined = self.user.ask_coordinator(CoordinatorKind::Group, "members", |client| {
            Ok((client.call(1, &request)?.error_code, ()))
        });
        assert_eq!(joined, Ok(()));
    }

    /// Appends to each partition over HTTP. The key lets the request take effect only once.
    fn order(&self) {
        let line =
            |partition| json!({ "value": value(self.round), "partition": partition }).to_string();
        let body = Vec::from_iter((0..PARTITIONS).map(line)).join("\n");
        let path = format!("/v1/logs/orders/records?partitions={PARTITIONS}");
        let key = format!("idempotency-key: order-{}\r\n", self.round);
        wait_until("the order", || {
            let sent =
                self.user.exchange_http("pyramid-1", "POST", &path, &key, Some(body.clone()));
            let Ok(response) = sent else { return false };
            let last: Value = serde_json::from_str(response.body.lines().last().unwrap()).unwrap();
            let remedy = last["error"]["remedy"].as_str();
            assert!(matches!(remedy, None | Some("retry" | "refresh" | "go-elsewhere")), "{last}");
            remedy.is_none()
        });
    }

    /// Waits until the durable actor has counted each committed payment.
    fn wait_for_payments(&self) {
        let (path, expected) =
            ("/v1/programs/till/call/payments-of", self.round * i64::from(PARTITIONS));
        wait_until("the payments", || {
            let response = self.admin.request_retrying("POST", path, json!({ "args": ["ada"] }));
            let message = response.error().map_or("", |error| error["message"].text());
            if INTERRUPTIONS.iter().any(|result| message.contains(result)) {
                return false;
            }
            let counted = response.ok().number();
            assert!(counted <= expected, "{counted} of {expected} payments");
            counted == expected
        });
    }

    /// Each log must have each record once.
    pub fn check(&self) {
        let numbers = Vec::from_iter((0..self.round).map(|number| number.to_string()));
        for log in ["events", "payments", "orders"] {
            let query = format!("SELECT n FROM {log} ORDER BY _partition, _offset");
            assert_eq!(self.user.sql(&query), vec![numbers.clone(); PARTITIONS as usize].concat());
            for partition in 0..PARTITIONS {
                assert_eq!(
                    self.user.values(log, partition),
                    Vec::from_iter((0..self.round).map(value))
                );
            }
        }
        let receipts = numbers.iter().flat_map(|number| vec![number.clone(); PARTITIONS as usize]);
        let (receipts, query) = (Vec::from_iter(receipts), "SELECT n FROM receipts ORDER BY n");
        eventually("the receipts", || self.user.sql(query), |rows| *rows == receipts);
        for partition in 0..PARTITIONS {
            assert_eq!(
                self.user.committed_offset("readers", "events", partition),
                Some(self.round)
            );
        }
        self.admin.run(&["backup", "now"]);
    }
}
