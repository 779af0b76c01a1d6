//! Random faults from a seed. Clients propose commands while nodes are killed, paused and lose
//! their power, and while the network loses messages. Afterwards no committed command is missing,
//! no refused command was applied, no command was applied twice, and all state machines are
//! equal.

use super::cluster::TestCluster;
use super::*;
use crate::mutation::RaftMutation;
use crate::{RaftGroup, RaftGroupError};
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Computing takes no simulated time. Slow syncs let the clock move, and let faults hit commands in progress.
const SYNC_TIME: Duration = Duration::from_millis(5);

/// The result of a command, as the client sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Applied after this many other commands.
    AppliedAt(u64),
    Refused,
    Unknown,
}

type Results = Arc<Mutex<BTreeMap<u64, Outcome>>>;
/// The groups of the nodes that run.
type RunningGroups = Arc<Mutex<Vec<RaftGroup>>>;

/// Proposes commands one after the other until `stop` is set.
async fn client(number: u64, groups: RunningGroups, results: Results, stop: Arc<AtomicBool>) {
    let entropy = SimEntropy::new(number);
    for command in (number << 32)..u64::MAX {
        if stop.load(Ordering::Acquire) {
            return;
        }
        let group = {
            let groups = groups.lock().unwrap();
            let at = entropy.next_u64() as usize % groups.len().max(1);
            groups.get(at).cloned()
        };
        let Some(group) = group else {
            tokio::time::sleep(Duration::from_millis(5)).await;
            continue;
        };
        let proposed = group.propose(command.to_le_bytes().to_vec(), Duration::from_millis(500));
        let outcome = match proposed.await {
            Ok(answer) => Outcome::AppliedAt(u64::from_le_bytes(answer.try_into().unwrap())),
            Err(RaftGroupError::Unknown(_)) => Outcome::Unknown,
            Err(_) => Outcome::Refused,
        };
        results.lock().unwrap().insert(command, outcome);
        if outcome == Outcome::Refused {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

/// Causes one random fault, and repairs some of the earlier ones.
fn cause_fault(cluster: &mut TestCluster, entropy: &SimEntropy, groups: &RunningGroups) {
    let count = cluster.nodes.len();
    let at = entropy.next_u64() as usize % count;
    let members = cluster.members();
    let other = &members[(at + 1) % count];
    match entropy.next_u64() % 8 {
        0 => cluster.nodes[at].kill(),
        1 => cluster.nodes[at].cut_power(entropy.next_u64()),
        2 => cluster.nodes[at].pause(Duration::from_millis(entropy.next_u64() % 900)),
        3 => cluster.nodes[at].kill_actor(),
        4 => cluster.network.cut_off(&members[at], &members),
        5 => cluster.network.lose(&members[at], other, 100),
        6 => members.iter().for_each(|to| cluster.network.lose(&members[at], to, 30)),
        _ => cluster.network.repair(),
    }
    *groups.lock().unwrap() = cluster.groups();
    cluster.rest(Duration::from_millis(entropy.next_u64() % 500));
    if entropy.next_u64().is_multiple_of(2) {
        cluster.network.repair();
    }
    for node in &mut cluster.nodes {
        if node.process.is_none() && entropy.next_u64().is_multiple_of(2) {
            node.start(true);
        }
    }
    *groups.lock().unwrap() = cluster.groups();
}

/// Runs one random history. Returns an error if it breaks a rule.
fn history(
    nodes: u64,
    seed: u64,
    faults: u32,
    mutation: Option<RaftMutation>,
) -> Result<(), String> {
    let entropy = SimEntropy::new(seed);
    let mut cluster = TestCluster::new(nodes, seed, mutation);
    for node in &cluster.nodes {
        node.sim.as_ref().unwrap().set_sync_time(SYNC_TIME);
    }
    cluster.bootstrap();
    let (results, stop) = (Results::default(), Arc::new(AtomicBool::new(false)));
    let groups: RunningGroups = Arc::new(Mutex::new(cluster.groups()));
    let clients: Vec<_> = (1..=4)
        .map(|number| {
            let client =
                client(number, Arc::clone(&groups), Arc::clone(&results), Arc::clone(&stop));
            cluster.clients.spawn(client)
        })
        .collect();
    for _ in 0..faults {
        cause_fault(&mut cluster, &entropy, &groups);
    }
    cluster.network.repair();
    cluster
        .nodes
        .iter_mut()
        .filter(|node| node.process.is_none())
        .for_each(|node| node.start(true));
    *groups.lock().unwrap() = cluster.groups();
    cluster.leader();
    stop.store(true, Ordering::Release);
    cluster.clients.block_on(async {
        for client in clients {
            client.await.unwrap();
        }
    });
    let last = cluster.propose(u64::MAX);
    check_history(&cluster.settle(), &results.lock().unwrap(), last)
}

fn check_history(
    committed: &[u64],
    results: &BTreeMap<u64, Outcome>,
    last: u64,
) -> Result<(), String> {
    if committed.get(last as usize) != Some(&u64::MAX) {
        return Err("the last command is not at the index in its answer".to_owned());
    }
    let mut found = BTreeMap::new();
    for (at, command) in committed.iter().enumerate() {
        if let Some(before) = found.insert(*command, at as u64) {
            return Err(format!("{command:x} was applied twice, at {before} and {at}"));
        }
    }
    for (command, outcome) in results {
        let at = found.get(command);
        match (outcome, at) {
            (Outcome::AppliedAt(position), at) if at != Some(position) => {
                return Err(format!("{command:x} was committed at {position} and is at {at:?}"));
            }
            (Outcome::Refused, Some(at)) => {
                return Err(format!("{command:x} was refused and is at {at}"));
            }
            _ => {}
        }
    }
    let committed =
        results.values().filter(|outcome| matches!(outcome, Outcome::AppliedAt(_))).count();
    if committed < 20 {
        Err(format!("only {committed} commands: this proves nothing"))
    } else {
        Ok(())
    }
}

#[pyralog_scheduler::test]
fn three_replicas_lose_no_committed_command() {
    for seed in pyralog_effort::seeds(2, 10, 200) {
        history(3, seed, 20, None).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    }
}

#[pyralog_scheduler::test]
fn five_replicas_lose_no_committed_command() {
    for seed in pyralog_effort::seeds(1, 5, 100) {
        history(5, seed, 20, None).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    }
}
