//! A trigger that calls a durable actor for each payment, and writes a receipt.

use super::{back_up, deploy};
use pyralog_simulated::*;

/// A receipt has the payment, and the number of calls that the account has got.
const PROGRAM: &str = r#"
(defactor account [calls] :durable true
  (init [] 0)
  (receive [:pay what] -> (do (reply (str what (inc calls))) (recur (inc calls)))))

(deftrigger book :on :payments OPTIONS [record]
  (let [receipt (call (actor :account "shop") [:pay (:value record)])]
    (quot 1 DIVISOR)
    (append-record :receipts {:value receipt})))
"#;

pub struct Shop {
    pub cluster: Cluster,
    pub payments: Log,
}

impl Shop {
    /// The shop of a cluster. It need not exist yet.
    pub fn of(cluster: &Cluster) -> Shop {
        Shop { cluster: cluster.clone(), payments: cluster.log("payments") }
    }

    /// Creates the logs, and deploys the program. The settings are those of `payments`.
    #[track_caller]
    pub fn open(cluster: &Cluster, settings: Settings<'_>) -> Shop {
        cluster.log("payments").create(settings);
        cluster.log("receipts").create(BACKED_UP);
        let shop = Shop::of(cluster);
        shop.deploy();
        shop
    }

    #[track_caller]
    pub fn deploy(&self) {
        deploy(&self.cluster, "shop", &PROGRAM.replace("DIVISOR", "1").replace("OPTIONS", ""));
    }

    /// Deploys a trigger with these options that fails after its call.
    #[track_caller]
    pub fn deploy_failing(&self, options: &str) {
        deploy(&self.cluster, "shop", &PROGRAM.replace("DIVISOR", "0").replace("OPTIONS", options));
    }

    /// The trigger makes its call for this payment, and stops before its commit.
    #[track_caller]
    pub fn stop_at(&self, payment: &str) {
        self.deploy_failing("");
        self.pay(payment);
        self.wait_for("stopped", &["trigger", "list"]);
    }

    /// Appends one payment for each word.
    #[track_caller]
    pub fn pay(&self, words: &str) {
        let records = Vec::from_iter(words.split(' ').map(|word| record(word, word)));
        self.cluster.producer().send("payments", 0, &records).unwrap();
    }

    /// Waits for as many receipts as there are words. They must be those words.
    #[track_caller]
    pub fn expect(&self, words: &str) {
        let expected = Vec::from_iter(words.split(' '));
        let receipts = || self.cluster.values("receipts", 0);
        eventually("the receipts", receipts, |found| found.len() >= expected.len());
        assert_eq!(
            self.cluster.sql("SELECT text(_value) FROM receipts ORDER BY _offset"),
            expected
        );
    }

    /// Waits until the output of a command has this text.
    #[track_caller]
    pub fn wait_for(&self, text: &str, words: &[&str]) {
        eventually(text, || self.cluster.run(words), |output| output.contains(text));
    }

    /// Deletes `payments` after its backup.
    #[track_caller]
    pub fn delete(&self) {
        back_up(&self.cluster);
        self.payments.delete();
    }

    #[track_caller]
    pub fn restore(&self, flags: &[&str]) {
        self.cluster.run(&[&["log", "restore", "payments"], flags].concat());
    }

    #[track_caller]
    pub fn commit(&self, group: &str, offset: i64) {
        let offset = format!("--to-offset={offset}");
        self.cluster.run(&["group", "reset", group, "--log=payments", &offset]);
    }

    #[track_caller]
    pub fn offset(&self, group: &str) -> Option<i64> {
        self.cluster.committed_offset(group, "payments", 0)
    }
}
