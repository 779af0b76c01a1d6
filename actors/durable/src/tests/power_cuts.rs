//! The invariants FOLD and OUTBOX, and commands exactly once, under faults from a seed: the power
//! fails during a disk operation, shards are killed during a slow sync, and compaction runs.
//!
//! The seed chooses the faults and what survives them. The scheduler's seed chooses the order of
//! the threads.

use super::node::{Machine, TestNode};
use super::{Account, Balance, TIMEOUT, Transfer, eventually};
use crate::{ACTORS_LOG, DurableActors, DurableMutation};
use futures::future::try_join_all;
use pyralog_env::sim::SeededRandom;
use pyralog_model::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::sleep;

const ACCOUNTS: u64 = 4;
const ROUNDS: usize = 3;
/// A client repeats so many answered commands after a restart, as if their answers were lost.
const REPEATS: usize = 40;

/// Sends transfers to one account, one after the other.
struct Client {
    account: String,
    /// True if it sets idempotency keys, so that it can repeat commands after a restart.
    has_keys: bool,
    next_id: u64,
    /// The ids of its commands, with their replies if they came.
    sent: Vec<(u64, Option<u64>)>,
}

fn transfer(id: u64) -> Transfer {
    Transfer { id, cents: 100 + (id % 50) as i64 }
}

impl Client {
    async fn call(&mut self, actors: &DurableActors, index: usize) -> Result<(), String> {
        let (account, (id, earlier)) = (actors.durable::<Account>(&self.account), self.sent[index]);
        let reply = match self.has_keys {
            true => account.call_once(&id.to_string(), transfer(id), TIMEOUT).await,
            false => account.call(transfer(id), TIMEOUT).await,
        };
        let reply = reply.map_err(|error| format!("transfer {id}: {error}"))?;
        self.sent[index].1 = Some(reply);
        match earlier.filter(|earlier| *earlier != reply) {
            Some(earlier) => Err(format!("transfer {id} got {earlier}, and then {reply}")),
            None => Ok(()),
        }
    }

    async fn repeat(&mut self, actors: &DurableActors) -> Result<(), String> {
        let repeats = if self.has_keys { REPEATS } else { 0 };
        for index in self.sent.len().saturating_sub(repeats)..self.sent.len() {
            self.call(actors, index).await?;
        }
        Ok(())
    }

    async fn send(&mut self, actors: &DurableActors, count: usize) -> Result<(), String> {
        for _ in 0..count {
            self.next_id += 1;
            self.sent.push((self.next_id, None));
            self.call(actors, self.sent.len() - 1).await?;
        }
        Ok(())
    }
}

async fn send(clients: &mut [Client], node: &TestNode, count: usize) -> Result<(), String> {
    let sending = clients.iter_mut().map(|client| client.send(&node.actors, count));
    try_join_all(sending).await.map(|_| ())
}

/// Returns whether compaction has removed records.
async fn simulate(seed: u64, mutation: Option<DurableMutation>) -> Result<bool, String> {
    let (mut machine, mut random) = (Machine::new(seed), SeededRandom::new(seed));
    machine.mutation = mutation;
    let client = |number: u64| Client {
        account: (number / 2).to_string(),
        has_keys: number.is_multiple_of(2),
        next_id: number * 1_000_000,
        sent: Vec::new(),
    };
    let mut clients: Vec<_> = (0..2 * ACCOUNTS).map(client).collect();
    for _ in 0..ROUNDS {
        let node = machine.start_bank().await;
        let result = round(&machine, &node, &mut clients, &mut random).await;
        node.kill().await;
        machine.base.disk.crash(random.next_u64());
        result?;
    }
    let node = machine.start_bank().await;
    let result = check(&node, &mut clients).await;
    node.kill().await;
    result
}

async fn round(
    machine: &Machine,
    node: &TestNode,
    clients: &mut [Client],
    random: &mut SeededRandom,
) -> Result<(), String> {
    try_join_all(clients.iter_mut().map(|client| client.repeat(&node.actors))).await?;
    send(clients, node, 10 + random.below(30) as usize).await?;
    node.pyramid.store.run_cleanup().await.unwrap();
    // The shards are back long before their last appends are decided.
    machine.base.disk.set_sync_time(Duration::from_millis(40));
    let kill = async {
        sleep(Duration::from_millis(5 + random.below(20))).await;
        node.kill_shards().await;
    };
    let (sent, ()) = tokio::join!(send(clients, node, 1), kill);
    machine.base.disk.set_sync_time(Duration::ZERO);
    sent?;
    machine.base.disk.arm_crash_at(random.below(200));
    let sent = tokio::select! {
        sent = async { tokio::join!(send(clients, node, usize::MAX), node.pyramid.store.run_cleanup()).0 } => sent,
        () = eventually("the power cut", async || machine.base.disk.is_off()) => Ok(()),
    };
    if machine.base.disk.is_off() { Ok(()) } else { sent }
}

async fn check(node: &TestNode, clients: &mut [Client]) -> Result<bool, String> {
    try_join_all(clients.iter_mut().map(|client| client.repeat(&node.actors))).await?;
    let mut balances = BTreeMap::new();
    for account in (0..ACCOUNTS).map(|account| account.to_string()) {
        let state = node.actors.durable::<Account>(&account).state(TIMEOUT).await;
        balances.insert(account, state.map_err(|error| format!("FOLD: {error}"))?);
    }
    node.delivered("ledger").await;
    let (mut folded, mut numbers) = (BTreeMap::<String, Balance>::new(), BTreeMap::new());
    for record in node.records("ledger").await {
        let text = |bytes: Option<bytes::Bytes>| String::from_utf8(bytes.unwrap().into()).unwrap();
        let (account, value) = (text(record.key), text(record.value));
        let fields: Vec<u64> = value.split(' ').map(|field| field.parse().unwrap()).collect();
        let balance = folded.entry(account.clone()).or_default();
        balance.transfers += 1;
        balance.cents += fields[2] as i64;
        if fields[0] != balance.transfers || numbers.insert(fields[1], fields[0]).is_some() {
            return Err(format!("OUTBOX: '{value}' is entry {} of {account}", balance.transfers));
        }
    }
    if folded != balances {
        return Err(format!("OUTBOX: the ledger has {folded:?}, the accounts {balances:?}"));
    }
    let sent: BTreeSet<_> = clients.iter().flat_map(|client| &client.sent).collect();
    let is_lost =
        |(id, reply): &&(u64, Option<u64>)| reply.is_some() && numbers.get(id) != reply.as_ref();
    if let Some(lost) = sent.into_iter().find(is_lost) {
        return Err(format!("the ledger lacks the answered transfer {lost:?}"));
    }
    let log = node.shen.view().log(ACTORS_LOG).unwrap();
    let mut partitions = (0..log.partitions).map(|number| PartitionId::new(log.number.0, number));
    Ok(partitions.any(|id| node.shen.records().partition(id).unwrap().has_gaps))
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn commands_and_outputs_take_effect_once() {
    let mut is_compacted = false;
    for seed in pyralog_effort::seeds(4, 20, 100) {
        is_compacted |= simulate(seed, None).await.unwrap_or_else(|it| panic!("seed {seed}: {it}"));
    }
    assert!(is_compacted, "the simulation does not reach compaction");
}

async fn assert_caught(mutation: DurableMutation, symptoms: &[&str]) {
    for seed in 0..20 {
        let violation = simulate(seed, Some(mutation)).await.err().unwrap_or_default();
        if symptoms.iter().any(|symptom| violation.contains(symptom)) {
            return;
        }
    }
    panic!("{mutation:?} was not caught");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn deltas_that_supersede_earlier_records_are_caught() {
    assert_caught(DurableMutation::DeltasSupersede, &["snapshot of the actor", "revision"]).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn outputs_before_their_commit_are_caught() {
    assert_caught(DurableMutation::OutputsBeforeCommit, &["OUTBOX", "the ledger lacks"]).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_read_before_the_barrier_is_caught() {
    let symptoms = ["revision", "OUTBOX", "the ledger lacks"];
    assert_caught(DurableMutation::ReadBeforeBarrier, &symptoms).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_snapshot_without_the_reply_cache_is_caught() {
    assert_caught(DurableMutation::SnapshotLosesReplies, &["and then", "OUTBOX"]).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_forgotten_producer_session_is_caught() {
    assert_caught(DurableMutation::SessionForgotten, &["OUTBOX"]).await;
}
