//! Checks the bank from the logs `payments` and `ledger` and from the record of the service.

use super::ACCOUNTS;
use anyhow::{Context, Result, ensure};
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::service::ServedRequest;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const OPENING_BALANCE: i64 = 1_000;

struct LogEntry {
    partition: i32,
    offset: i64,
    account: String,
    fields: Value,
}

impl LogEntry {
    fn number(&self, field: &str) -> i64 {
        self.fields[field].as_i64().unwrap()
    }

    fn text(&self, field: &str) -> &str {
        self.fields[field].as_str().unwrap()
    }
}

/// Returns the number of payments. Fails while one is not complete.
pub fn check(broker: &mut KafkaClient, requests: &[ServedRequest]) -> Result<usize> {
    let payments = read(broker, "payments")?
        .into_iter()
        .map(|it| (format!("{}-{}", it.partition, it.offset), it));
    let (payments, ledger): (BTreeMap<_, _>, _) = (payments.collect(), read(broker, "ledger")?);
    let (mut balances, mut last_payment, mut steps) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for entry in &ledger {
        let (id, step) = (entry.text("id"), entry.text("step"));
        let payment = payments.get(id).with_context(|| format!("{id} is no payment"))?;
        let owner = if step == "credited" { payment.text("to") } else { &payment.account };
        let balance = balances.entry(owner).or_insert(OPENING_BALANCE);
        *balance += match step {
            "debited" => -payment.number("cents"),
            "credited" | "returned" => payment.number("cents"),
            _ => 0,
        };
        ensure!(
            entry.account == owner && entry.number("balance") == *balance,
            "{owner} has {balance}, not {}",
            entry.fields
        );
        if matches!(step, "debited" | "refused") {
            let earlier = last_payment.insert(owner, payment.offset);
            ensure!(earlier < Some(payment.offset), "{id} follows offset {earlier:?}");
        }
        steps.entry(id).or_default().push(entry);
    }
    let mut attempts = BTreeMap::<_, Vec<_>>::new();
    requests.iter().for_each(|it| attempts.entry(it.body.as_str()).or_default().push(it));
    for (id, payment) in &payments {
        let (steps, attempts) =
            (steps.remove(&**id).unwrap_or_default(), attempts.remove(&**id).unwrap_or_default());
        check_payment(payment, &steps, &attempts).with_context(|| format!("payment {id}"))?;
    }
    let sum: i64 = balances.values().sum();
    ensure!(
        balances.len() == ACCOUNTS && sum == ACCOUNTS as i64 * OPENING_BALANCE,
        "{} accounts have {sum}",
        balances.len()
    );
    let keys: BTreeSet<_> = requests.iter().map(|it| &it.headers["idempotency-key"]).collect();
    let bodies: BTreeSet<_> = requests.iter().map(|it| &it.body).collect();
    ensure!(
        attempts.is_empty() && keys.len() == bodies.len(),
        "{} keys for {} payments",
        keys.len(),
        bodies.len()
    );
    Ok(payments.len())
}

fn check_payment(
    payment: &LogEntry,
    steps: &[&LogEntry],
    attempts: &[&ServedRequest],
) -> Result<()> {
    let mut names: Vec<_> = steps.iter().map(|it| it.text("step")).collect();
    names.sort_unstable();
    let expected: &[&str] =
        match attempts.iter().map(|it| it.status).find(|it| matches!(it, 200 | 403)) {
            Some(200) => &["approved", "credited", "debited", "due"],
            Some(_) => &["debited", "due", "returned"],
            None if attempts.is_empty() => &["refused"],
            None => anyhow::bail!("the service has given no result"),
        };
    ensure!(names == expected, "it has the steps {names:?} instead of {expected:?}");
    ensure!(attempts.iter().all(|it| it.headers == attempts[0].headers), "its key has changed");
    let time =
        |step: &str| steps.iter().find(|it| it.text("step") == step).map(|it| it.number("time"));
    let earliest = payment.number("timestamp") + payment.number("delay");
    ensure!(time("due").is_none_or(|due| due >= earliest), "its timer has fired early");
    Ok(())
}

/// The records of a log, partition after partition. Their fields include their timestamps.
fn read(broker: &mut KafkaClient, log: &str) -> Result<Vec<LogEntry>> {
    let mut entries = Vec::new();
    for (partition, leader) in (0..).zip(broker.leaders(log)?) {
        for batch in KafkaClient::connect(leader.context("a partition has no leader")?)?
            .read_all(log, partition)?
        {
            for (offset, record) in batch.records()? {
                let account = String::from_utf8(record.key.context("no key")?)?;
                let mut fields: Value = serde_json::from_slice(&record.value.context("no value")?)?;
                fields["timestamp"] = record.timestamp.into();
                entries.push(LogEntry { partition, offset, account, fields });
            }
        }
    }
    Ok(entries)
}
