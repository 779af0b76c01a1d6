//! Durable actors that count their deposits. Each deposit is repeated until it is acknowledged, and must
//! count once.

use super::messages::{Arrival, Audit, Auditor, SUBSCRIBED_LOG};
use super::parking;
use super::reads::answered;
use crate::cluster::Cluster;
use crate::report::{add, count, note, require};
use crate::world::NodeProcess;
use pyralog_durable::{CommandEffects, DurableActor, DurableHandle};
use pyralog_trees::NodeTree;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const ACCOUNTS: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(2);

pub struct Account;

impl DurableActor for Account {
    const KIND: &'static str = "account";
    type State = u64;
    type Command = u64;
    type Event = u64;
    type Reply = u64;

    fn decide(balance: &u64, amount: u64, effects: &mut CommandEffects<u64>) -> u64 {
        let key = effects.key().to_owned();
        effects.event(amount);
        effects.send::<Auditor>(&key, Arrival::Deposit(balance + amount));
        if key == "a0" {
            parking::send_with_deposit(balance + amount, effects);
        }
        balance + amount
    }

    fn apply(balance: &mut u64, amount: &u64) {
        *balance += amount;
    }
}

fn account(tree: NodeTree, number: usize) -> DurableHandle<Account> {
    tree.durable.expect("a Pyramid").durable(&format!("a{number}"))
}

/// The acknowledged balances.
#[derive(Default)]
pub struct ActorModel([Cell<u64>; ACCOUNTS]);

impl ActorModel {
    pub fn deposits(&self) -> u64 {
        self.0.iter().map(Cell::get).sum()
    }

    /// Reads the state of an account. Any number names one.
    pub async fn read(&self, process: &NodeProcess, number: usize) -> Result<(), String> {
        let number = number % ACCOUNTS;
        let acknowledged = self.0[number].get();
        let state = process.call(|tree| async move { account(tree, number).state(TIMEOUT).await });
        let balance = answered(state.await)?;
        let possible = acknowledged..=self.0[number].get() + 1;
        require!(possible.contains(&balance), "account {number} has {balance}, not {possible:?}");
        count("checked actor states");
        Audit::read(process, &format!("a{number}")).await.map(drop)
    }

    /// Takes over the balances that a restore has kept.
    pub async fn continue_from(
        &self,
        lost: &ActorModel,
        process: &NodeProcess,
    ) -> Result<(), String> {
        for (number, acknowledged) in lost.0.iter().map(Cell::get).enumerate() {
            let state =
                process.call(|tree| async move { account(tree, number).state(TIMEOUT).await });
            let balance = answered(state.await)?;
            require!(balance <= acknowledged + 1, "account {number} is restored with {balance}");
            self.0[number].set(balance);
        }
        add("restores: kept deposits", self.deposits());
        Ok(())
    }

    /// Fails until all messages, timers and results have arrived.
    pub async fn check_arrivals(
        &self,
        cluster: &Cluster,
        process: &NodeProcess,
    ) -> Result<(), String> {
        for (number, acknowledged) in self.0.iter().map(Cell::get).enumerate() {
            self.read(process, number).await?;
            Audit::read(process, &format!("a{number}"))
                .await?
                .has_deposits(acknowledged..=acknowledged + 1)?;
        }
        parking::check_arrivals(process, self.0[0].get()).await?;
        let subscribed = cluster
            .partitions()
            .into_iter()
            .find(|model| model.log == SUBSCRIBED_LOG && model.id.partition.0 == 0);
        match subscribed {
            Some(model) => Audit::read(process, SUBSCRIBED_LOG).await?.has_records(model.sent()),
            None => Ok(()),
        }
    }
}

/// Doubles the shards in half of the runs, at any time.
pub async fn split_shards(cluster: Rc<Cluster>) {
    if cluster.random.chance(50) {
        return;
    }
    cluster.random.sleep(500..10_000).await;
    while !cluster.is_ending.get() {
        if let Some(process) = cluster.any_process() {
            let total = 2 * pyralog_shen::SHARDS_DEFAULT;
            let split = process.call(|tree| async move {
                tree.durable.expect("a Pyramid").split_shards(total).await
            });
            if let Some(Ok(())) = split.await {
                note(format_args!("the shards of actors are being split"));
                return count("operations: splits of shards");
            }
        }
        cluster.pause_client(200..1_000).await;
    }
}

pub async fn deposit(cluster: Rc<Cluster>) {
    while !cluster.is_ending.get() {
        cluster.pause_client(20..300).await;
        let Some(process) = cluster.any_process() else { continue };
        let number = cluster.random.below(ACCOUNTS);
        let expected = cluster.actors.0[number].get() + 1;
        let reply = process.call(|tree| async move {
            account(tree, number).call_once(&format!("deposit-{expected}"), 1, TIMEOUT).await
        });
        if let Ok(balance) = answered(reply.await) {
            require!(
                balance == expected,
                "deposit {expected} to account {number} answers {balance}"
            );
            cluster.actors.0[number].set(expected);
        }
    }
}
