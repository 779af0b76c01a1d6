//! Tests on a node in this process: the real log engine on a simulated disk.

mod commands;
mod keyed;
mod messages;
mod node;
mod outputs;
mod power_cuts;
mod repeats;
mod requests;
mod split_faults;
mod splits;
mod waiting;

use crate::{CommandEffects, DurableActor};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Long enough for a machine under load. No test waits for it to pass.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Adds up numbers, and writes each step to the log `ledger`.
struct Account;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Balance {
    cents: i64,
    transfers: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Transfer {
    id: u64,
    cents: i64,
}

impl DurableActor for Account {
    const KIND: &'static str = "account";
    type State = Balance;
    type Command = Transfer;
    type Event = i64;
    /// The number of the transfer in its account.
    type Reply = u64;

    fn decide(balance: &Balance, transfer: Transfer, effects: &mut CommandEffects<i64>) -> u64 {
        let Transfer { id, cents } = transfer;
        if cents == 0 {
            return balance.transfers;
        }
        assert_ne!(cents, 13, "decide dislikes it");
        let (key, number) = (effects.key().to_owned(), balance.transfers + 1);
        effects.event(cents);
        effects.append("ledger", Some(key.as_bytes()), format!("{number} {id} {cents}"));
        number
    }

    fn apply(balance: &mut Balance, cents: &i64) {
        assert_ne!(*cents, 17, "apply dislikes it");
        balance.cents += cents;
        balance.transfers += 1;
    }
}

/// Waits until a condition holds.
async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}
