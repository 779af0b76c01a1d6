//! A bank with messages and timers, while its shards double twice. A seed chooses when shards are killed, and
//! when the power fails.

use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::{CommandEffects, DurableActor, ListedActor};
use futures::TryStreamExt;
use futures::future::{join_all, pending};
use pyralog_env::sim::SeededRandom;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

const ACCOUNTS: u64 = 24;
/// The power fails at most this often for each number of shards.
const CUTS_MAX: usize = 5;

struct Saver;

#[derive(Clone, Serialize, Deserialize)]
enum Booking {
    /// Payments count from 0. Each sends a credit to another account, and starts a timer for a refund.
    Pay(u64),
    Credit {
        from: u64,
        number: u64,
    },
    Refund,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Books {
    payments: u64,
    refunds: u64,
    /// The numbers of the payments of each sender, in the order of their arrival.
    credits: BTreeMap<u64, Vec<u64>>,
}

/// Few receivers get many payments of one sender, so that their order counts.
fn receiver(from: u64, number: u64) -> u64 {
    (from + number % 3) % ACCOUNTS
}

impl DurableActor for Saver {
    const KIND: &'static str = "saver";
    type State = Books;
    type Command = Booking;
    type Event = Booking;
    type Reply = u64;

    fn decide(books: &Books, booking: Booking, effects: &mut CommandEffects<Booking>) -> u64 {
        if let Booking::Pay(number) = booking {
            let from: u64 = effects.key().parse().unwrap();
            effects.send::<Saver>(
                &receiver(from, number).to_string(),
                Booking::Credit { from, number },
            );
            effects.send_after(
                &number.to_string(),
                Duration::from_millis(number * 617 % 2_000),
                Booking::Refund,
            );
            effects.append("ledger", None, format!("{from} {number}"));
        }
        effects.event(booking);
        books.payments
    }

    fn apply(books: &mut Books, booking: &Booking) {
        match *booking {
            Booking::Pay(_) => books.payments += 1,
            Booking::Credit { from, number } => books.credits.entry(from).or_default().push(number),
            Booking::Refund => books.refunds += 1,
        }
    }
}

/// Each account makes `count` further payments. One without a reply is repeated.
async fn pay(node: &TestNode, paid: &mut [u64], count: u64) {
    let client = async |(account, next): (usize, &mut u64)| {
        for _ in 0..count {
            let saver = node.actors.durable::<Saver>(&account.to_string());
            match saver.call_once(&next.to_string(), Booking::Pay(*next), TIMEOUT).await {
                Ok(earlier) => assert_eq!(earlier, *next, "account {account}"),
                // The power has failed. `check` notices any other cause.
                Err(_) => return,
            }
            *next += 1;
        }
    };
    join_all(paid.iter_mut().enumerate().map(client)).await;
}

async fn start(machine: &Machine) -> TestNode {
    let node = machine.start_bank().await;
    node.actors.host::<Saver>().await.unwrap();
    node
}

/// Returns how many power cuts have interrupted the split.
async fn split_under_faults(
    machine: &Machine,
    paid: &mut [u64],
    total: u32,
    random: &mut SeededRandom,
) -> usize {
    for cuts in 0..=CUTS_MAX {
        let node = start(machine).await;
        let (kill_after_ms, crash_at) = (random.below(100), random.below(150));
        if cuts == 0 {
            pay(&node, paid, 3).await;
        }
        let split = async {
            node.actors.split_shards(total).await.unwrap();
            if cuts < CUTS_MAX {
                machine.base.disk.arm_crash_at(crash_at);
            }
            sleep(Duration::from_millis(kill_after_ms)).await;
            node.kill_shards().await;
            node.wait_for_split(total).await;
        };
        let load = async {
            pay(&node, paid, 6).await;
            pending::<()>().await;
        };
        let is_done = tokio::select! {
            () = split => true,
            () = load => unreachable!("it never ends"),
            () = eventually("the power cut", async || machine.base.disk.is_off()), if cuts < CUTS_MAX => false,
        };
        node.kill().await;
        machine.base.disk.crash(random.next_u64());
        if is_done {
            return cuts;
        }
    }
    unreachable!("the last round has no power cut")
}

async fn check(node: &TestNode, paid: &mut [u64], seed: u64) {
    let before = paid.to_vec();
    pay(node, paid, 2).await;
    assert!(before.iter().zip(&*paid).all(|(before, after)| before + 2 == *after));
    let mut expected: Vec<Books> = paid
        .iter()
        .map(|count| Books { payments: *count, refunds: *count, ..Books::default() })
        .collect();
    for (from, number) in
        (0..ACCOUNTS).flat_map(|from| (0..paid[from as usize]).map(move |it| (from, it)))
    {
        expected[receiver(from, number) as usize].credits.entry(from).or_default().push(number);
    }
    let credits = |books: &Books| books.credits.values().map(Vec::len).sum::<usize>();
    for (account, expected) in expected.iter().enumerate() {
        let books = async || {
            node.actors.durable::<Saver>(&account.to_string()).state(TIMEOUT).await.unwrap()
        };
        let has_all =
            |it: Books| it.refunds >= expected.refunds && credits(&it) >= credits(expected);
        eventually(&format!("messages and timers of seed {seed}"), async || has_all(books().await))
            .await;
        assert_eq!(books().await, *expected, "seed {seed}, account {account}");
    }
    let mut entries = vec![0; paid.len()];
    for entry in node.delivered("ledger").await {
        let from: usize = entry.split(' ').next().unwrap().parse().unwrap();
        assert_eq!(entry, format!("{from} {}", entries[from]), "seed {seed}");
        entries[from] += 1;
    }
    assert_eq!(entries, paid);
    let listed: Vec<ListedActor> = node.actors.list(false).try_collect().await.unwrap();
    assert_eq!(listed.len(), paid.len());
    let is_empty =
        async || node.actors.metrics().messages_waiting + node.actors.metrics().timers_waiting == 0;
    eventually("the gauges", is_empty).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_bank_stays_exact_while_its_shards_double() {
    let mut cuts = 0;
    for seed in pyralog_effort::seeds(1, 15, 100) {
        let (machine, mut random, mut paid) =
            (Machine::new(seed), SeededRandom::new(seed), [0; ACCOUNTS as usize]);
        for total in [32, 64] {
            cuts += split_under_faults(&machine, &mut paid, total, &mut random).await;
        }
        let node = start(&machine).await;
        check(&node, &mut paid, seed).await;
        node.kill().await;
    }
    assert!(cuts > 0, "no power cut has interrupted a split");
}
