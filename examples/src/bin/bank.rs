//! A bank. Each account is a durable actor, and each transfer is in the log `ledger` exactly once.
//! A teller is a keyed actor, which keeps its state in memory.
//!
//! ```text
//! bank serve data
//! curl http://127.0.0.1:8080/v1/actors/account/ada -d '{"id": "t1", "cents": 500}'
//! curl http://127.0.0.1:8080/v1/actors/teller/north -d '"Ada"'
//! bank bench other-data
//! ```

#![allow(clippy::disallowed_macros, reason = "a program prints")]

use anyhow::{Context, anyhow};
use clap::Parser;
use futures::future::try_join_all;
use pyralog::ractor::{Actor, ActorProcessingErr, ActorRef};
use pyralog::{ActorRequest, CommandEffects, DurableActor, Pyralog};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Adds cents to an account, or takes them if they are negative. 0 only asks for the balance.
#[derive(Serialize, Deserialize)]
struct Transfer {
    id: String,
    cents: i64,
}

struct Account;

impl DurableActor for Account {
    const KIND: &'static str = "account";
    type State = i64;
    type Command = Transfer;
    type Event = i64;
    /// The new balance.
    type Reply = Result<i64, String>;

    fn decide(balance: &i64, transfer: Transfer, effects: &mut CommandEffects<i64>) -> Self::Reply {
        let Transfer { id, cents } = transfer;
        let new_balance = balance.checked_add(cents).filter(|new_balance| *new_balance >= 0);
        let new_balance = new_balance.ok_or_else(|| format!("the balance is {balance}"))?;
        if cents != 0 {
            let account = effects.key().to_owned();
            let entry = json!({ "id": id, "cents": cents, "balance": new_balance });
            effects.event(cents);
            effects.append("ledger", Some(account.as_bytes()), entry.to_string());
        }
        Ok(new_balance)
    }

    fn apply(balance: &mut i64, cents: &i64) {
        *balance += cents;
    }
}

/// Greets customers and counts them.
struct Teller;

struct Desk {
    place: String,
    customers: u64,
}

impl Actor for Teller {
    type Msg = ActorRequest<String, String>;
    type State = Desk;
    type Arguments = String;

    async fn pre_start(
        &self,
        _: ActorRef<Self::Msg>,
        place: String,
    ) -> Result<Desk, ActorProcessingErr> {
        Ok(Desk { place, customers: 0 })
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        ActorRequest { body: name, reply }: Self::Msg,
        desk: &mut Desk,
    ) -> Result<(), ActorProcessingErr> {
        desk.customers += 1;
        reply.send(format!("{name} is customer {} at {}", desk.customers, desk.place));
        Ok(())
    }
}

/// A bank of durable actors.
#[derive(Parser)]
enum Command {
    /// Runs a node with accounts and tellers.
    Serve {
        /// The data directory.
        directory: PathBuf,
        /// Joins the cluster whose Obelisk has this address.
        #[arg(long, value_name = "HOST:PORT")]
        join: Option<String>,
        /// Waits for so many Pyramids first, so that the logs of a new bank get copies.
        #[arg(long, default_value_t = 1)]
        pyramids: usize,
        /// Listens on free ports.
        #[arg(long)]
        random_ports: bool,
    },
    /// Measures commands per second, the time to load an account, and memory.
    Bench {
        /// A new data directory.
        directory: PathBuf,
        /// The accounts that are opened.
        #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(4..))]
        accounts: u64,
        /// The commands that are in flight.
        #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u64).range(1..=4_096))]
        clients: u64,
    },
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Command::parse() {
        Command::Serve { directory, join, pyramids, random_ports } => {
            let mut builder = Pyralog::at(directory);
            if let Some(obelisk) = join {
                builder = builder.joining(obelisk);
            }
            if random_ports {
                builder = builder.random_ports();
            }
            let node = builder.start().await?;
            wait_for_pyramids(&node, pyramids).await?;
            open_bank(&node).await?;
            println!("HTTP at {}, other nodes at {}", node.http_address(), node.link_address());
            println!("ready");
            Ok(node.until_stopped().await?)
        }
        Command::Bench { directory, accounts, clients } => {
            let builder = Pyralog::at(directory).set("actor_idle_timeout", "1s").random_ports();
            let node = builder.start().await?;
            open_bank(&node).await?;
            bench(&node, accounts, clients).await?;
            Ok(node.stop().await?)
        }
    }
}

async fn wait_for_pyramids(node: &Pyralog, pyramids: usize) -> anyhow::Result<()> {
    let query = "SELECT name FROM sys.nodes WHERE roles LIKE '%pyramid%'";
    while pyramids > 1 && node.sql::<serde_json::Value>(query).await?.len() < pyramids {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn open_bank(node: &Pyralog) -> anyhow::Result<()> {
    node.host::<Account>().await?;
    node.log("ledger").partitions(3).create_if_missing().await?;
    let name = node.name().to_owned();
    node.serve_keyed("teller", move |context| {
        let place = format!("desk {} of {name}", context.key());
        Actor::spawn_linked(None, Teller, place, context.supervisor())
    })
    .await?;
    Ok(())
}

async fn bench(node: &Pyralog, accounts: u64, clients: u64) -> anyhow::Result<()> {
    let quarter = accounts / 4;
    let mut opened = 0;
    for end in [quarter, accounts] {
        let first = opened;
        measure(node, "new accounts", clients, end - first, |number| (first + number, 100)).await?;
        let (active, memory) = (node.durable_metrics().active, resident_kilobytes());
        println!("{end} accounts: {active} active, {memory} kB resident");
        opened = end;
    }
    let busy = quarter.min(4 * clients);
    measure(node, "active accounts", clients, accounts.min(100_000), |number| (number % busy, 1))
        .await?;
    measure(node, "one client", 1, quarter.min(1_000), |_| (0, 1)).await?;
    while node.durable_metrics().active > 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let (idle, lookups) = (quarter.min(1_000), node.durable_metrics().lookups);
    let spread = |number| (number * (accounts / idle), 0);
    measure(node, "balance of an idle account", 1, idle, spread).await?;
    println!("{idle} idle accounts: {} lookups", node.durable_metrics().lookups - lookups);
    Ok(())
}

/// Sends `count` transfers. `transfer` gives the account and the cents of each.
async fn measure(
    node: &Pyralog,
    what: &str,
    clients: u64,
    count: u64,
    transfer: impl Fn(u64) -> (u64, i64),
) -> anyhow::Result<()> {
    let (next, started) = (AtomicU64::new(0), Instant::now());
    let client = async |_| {
        let mut micros = Vec::new();
        while let number = next.fetch_add(1, Ordering::Relaxed)
            && number < count
        {
            let ((account, cents), sent) = (transfer(number), Instant::now());
            let account = node.durable::<Account>(&account.to_string()).postcard();
            let reply =
                account.call(Transfer { id: format!("{what} {number}"), cents }, TIMEOUT).await;
            let balance =
                reply.context("a transfer failed")?.map_err(|refusal| anyhow!(refusal))?;
            anyhow::ensure!(balance >= 100, "an account has lost its money");
            micros.push(sent.elapsed().as_micros() as u32);
        }
        Ok(micros)
    };
    let mut micros = try_join_all((0..clients).map(client)).await?.concat();
    let rate = count as f64 / started.elapsed().as_secs_f64();
    micros.sort_unstable();
    let percentile = |percent: usize| f64::from(micros[micros.len() * percent / 100]) / 1e3;
    let (p50, p99) = (percentile(50), percentile(99));
    println!("{what}: {rate:.0} commands/s, p50 {p50:.2} ms, p99 {p99:.2} ms");
    Ok(())
}

/// The memory of this process, on Linux.
fn resident_kilobytes() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()).unwrap_or("?").to_owned()
}
