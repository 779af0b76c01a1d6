//! Checks a bank from its two logs alone, as a Kafka client. It decodes `__actors` by
//! `docs/formats.md`, and shares no code with the node.

use anyhow::{Context, Result, bail, ensure};
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::node::READY_TIMEOUT;
use pyralog_tests::wait;
use serde::Deserialize;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;

/// A transfer and its reply. `balance` is `None` if it was refused.
#[derive(Debug)]
pub struct AnsweredTransfer {
    pub id: String,
    pub account: String,
    pub cents: i64,
    pub balance: Option<i64>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct LedgerEntry {
    id: String,
    cents: i64,
    balance: i64,
}

/// The first fields of an actor's record.
#[derive(Deserialize)]
enum ActorRecord {
    Snapshot { revision: u64, state: Option<Vec<u8>> },
    Delta { revision: u64, events: Vec<Vec<u8>> },
}

/// Panics unless the ledger has exactly the accepted transfers, in their order, and each account has
/// one history that ends with the balance of the ledger.
pub fn audit(broker: SocketAddr, transfers: &[AnsweredTransfer]) {
    assert!(transfers.iter().any(|transfer| transfer.balance.is_none()), "none was refused");
    // The last outputs may be on their way.
    wait::holds(READY_TIMEOUT, || check(broker, transfers).is_ok());
    check(broker, transfers).unwrap();
}

fn check(broker: SocketAddr, transfers: &[AnsweredTransfer]) -> Result<()> {
    let mut ledger = BTreeMap::<String, Vec<LedgerEntry>>::new();
    for (_, account, value) in records(broker, "ledger")? {
        ledger.entry(account).or_default().push(serde_json::from_slice(&value)?);
    }
    let mut expected = BTreeMap::<String, Vec<LedgerEntry>>::new();
    for AnsweredTransfer { id, account, cents, balance } in transfers {
        let Some(balance) = *balance else { continue };
        let entry = LedgerEntry { id: id.clone(), cents: *cents, balance };
        expected.entry(account.clone()).or_default().push(entry);
    }
    ensure!(ledger.keys().eq(expected.keys()), "the ledger has other accounts");
    let balances = balances(broker)?;
    for (account, entries) in &ledger {
        let mut sum = 0;
        for (entry, expected) in entries.iter().zip(&expected[account]) {
            sum += entry.cents;
            ensure!(entry == expected && entry.balance == sum, "{entry:?} is not {expected:?}");
        }
        ensure!(
            entries.len() == expected[account].len(),
            "{account} has {} entries",
            entries.len()
        );
        let balance = balances.get(account).map(|(_, balance)| *balance);
        ensure!(balance == Some(sum), "{account} has {balance:?}, its ledger {sum}");
    }
    Ok(())
}

/// The revision and the balance of each account.
fn balances(broker: SocketAddr) -> Result<HashMap<String, (u64, i64)>> {
    let mut accounts = HashMap::<String, (u64, i64)>::new();
    let cents = |bytes: &[u8]| ciborium::from_reader::<i64, _>(bytes);
    let mut shards = HashMap::new();
    for (partition, key, value) in records(broker, "__actors")? {
        let Some(account) = key.strip_prefix("account/") else { continue };
        // A split copies an account to a later partition, and removes an interrupted copy.
        if shards.insert(account.to_owned(), partition) != Some(partition) || value.is_empty() {
            accounts.remove(account);
        }
        if value.is_empty() {
            continue;
        }
        let (last, balance) = accounts.entry(account.to_owned()).or_default();
        ensure!(value[0] == 1, "version {}", value[0]);
        match postcard::from_bytes(&value[1..])? {
            ActorRecord::Snapshot { revision, state } if revision > *last => {
                (*last, *balance) = (revision, state.map_or(Ok(0), |state| cents(&state))?);
            }
            ActorRecord::Delta { revision, events } if revision == *last + 1 => {
                *last = revision;
                for event in events {
                    *balance += cents(&event)?;
                }
            }
            _ => bail!("{account} has a second history after revision {last}"),
        }
    }
    Ok(accounts)
}

/// The partitions, keys and values of a log, in its order. A tombstone has an empty value.
fn records(broker: SocketAddr, log: &str) -> Result<Vec<(i32, String, Vec<u8>)>> {
    let mut records = Vec::new();
    for (partition, leader) in (0..).zip(KafkaClient::connect(broker)?.leaders(log)?) {
        let mut leader = KafkaClient::connect(leader.context("a partition has no leader")?)?;
        for batch in leader.read_all(log, partition)? {
            for (_, record) in batch.records()? {
                let key = String::from_utf8(record.key.context("no key")?)?;
                records.push((partition, key, record.value.unwrap_or_default()));
            }
        }
    }
    Ok(records)
}
