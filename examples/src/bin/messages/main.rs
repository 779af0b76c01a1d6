//! Shows what messages between actors guarantee, and measures what they cost.
//!
//! ```text
//! messages serve [NAME]   serves an actor that checks the order of its messages, as counter/NAME
//! messages order COUNT    sends COUNT numbers to counter/main and prints what arrived
//! messages flock          prints each change of the flock counter/*, and the list of its members
//! messages bench          measures messages to counter/main
//! messages durable …      measures the `messages` or `timers` of durable actors
//! messages requests ADDR  measures durable actors beside failing requests to a service that it runs at ADDR
//! ```
//!
//! With `PYRALOG_PYRAMID_PHARAOH_ENDPOINTS` the node joins a cluster, and another node serves
//! `counter/main`. Without it, `order` and `bench` serve the actor themselves.
#![allow(clippy::disallowed_macros, reason = "an example prints")]

mod bench;
mod counter;
mod durable;
mod requests;

use anyhow::{Context, bail};
use counter::{CounterActor, Message, serve_counter};
use pyralog::{FlockActor, FlockEvent, Pyralog};
use std::time::Duration;

/// The allocator of `pyralog`. With that of the system, a node needs more memory and processor time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const TIMEOUT: Duration = Duration::from_secs(600);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let node = Pyralog::at("data").start().await?;
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["serve"] => serve(&node, "main").await?,
        ["serve", name] => serve(&node, name).await?,
        ["order", count] => order(&node, count.parse().context("COUNT is not a number")?).await?,
        ["flock"] => watch_flock(&node).await,
        ["bench"] => bench::run(&main_counter(&node).await?, is_alone()).await?,
        ["durable", ..] => durable::run(&node, &arguments).await?,
        ["requests", address] => requests::run(&node, address).await?,
        _ => bail!(
            "usage: messages serve [NAME] | order COUNT | flock | bench | durable … | requests ADDR"
        ),
    }
    Ok(node.stop().await?)
}

fn is_alone() -> bool {
    std::env::var_os("PYRALOG_PYRAMID_PHARAOH_ENDPOINTS").is_none()
}

async fn serve(node: &Pyralog, name: &str) -> anyhow::Result<()> {
    serve_counter(node, name).await?;
    println!("ready");
    Ok(tokio::signal::ctrl_c().await?)
}

/// The handle is the same whether the actor is on this node or on another one.
async fn main_counter(node: &Pyralog) -> anyhow::Result<CounterActor> {
    if is_alone() {
        serve_counter(node, "main").await?;
    }
    let counter = node.actor("counter/main").postcard();
    counter.wait_until_served().await;
    println!("ready");
    Ok(counter)
}

async fn order(node: &Pyralog, count: u64) -> anyhow::Result<()> {
    let counter = main_counter(node).await?;
    counter.call(Message::Reset, TIMEOUT).await?;
    for number in 0..count {
        counter.send(Message::Number(number, "x".repeat(100))).await?;
    }
    let tally = counter.call(Message::Tally, TIMEOUT).await?;
    println!("{} received, {} out of order", tally.received, tally.out_of_order);
    Ok(())
}

async fn watch_flock(node: &Pyralog) {
    let flock = node.flock("counter/*");
    let (members, mut events) = flock.subscribe();
    members.iter().for_each(|member| println!("+ {}", member.name));
    // Only members that have answered are in the list.
    let ask = |member: FlockActor| async move {
        let tally = member.call::<_, counter::Tally>(Message::Tally, TIMEOUT).await;
        tally.map(|_| member.name.clone())
    };
    let mut list = flock.deploy_reduce(|list, name| format!("{list} {name}"), "=".to_owned(), ask);
    println!("ready");
    loop {
        tokio::select! {
            event = events.next() => match event {
                FlockEvent::Added(member) => println!("+ {}", member.name),
                FlockEvent::Removed(member) => println!("- {}", member.name),
            },
            Ok(()) = list.changed() => println!("{}", *list.borrow_and_update()),
            _ = tokio::signal::ctrl_c() => return,
        }
    }
}
