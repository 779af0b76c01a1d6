//! Counts the records of the log `events` by key, on any number of nodes. Each key is a durable actor.
//!
//! ```sh
//! pyralog --role obelisk --data-dir obelisk --listen-addr 127.0.0.1:7070 &
//! for node in a b c; do count $node 127.0.0.1:7070 & done   # each prints its HTTP address
//! export PYRALOG_SERVER=http://ADDRESS
//! pyralog log create events --partitions 4
//! curl $PYRALOG_SERVER/v1/logs/events/records -d '{"key": "ada", "value": "login"}'
//! pyralog sql "SELECT key, state FROM sys.durable_actors WHERE kind = 'count'"
//! ```
#![allow(clippy::disallowed_macros, reason = "an example prints")]

use pyralog::{CommandEffects, DurableActor, Pyralog};

/// The allocator of `pyralog`. With that of the system, a node needs more memory and processor time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

struct Count;

impl DurableActor for Count {
    const KIND: &'static str = "count";
    type State = u64;
    /// The number to add. 0 only asks.
    type Command = u64;
    type Event = u64;
    type Reply = u64;

    fn decide(count: &u64, more: u64, effects: &mut CommandEffects<u64>) -> u64 {
        if more > 0 {
            effects.event(more);
        }
        count + more
    }

    fn apply(count: &mut u64, more: &u64) {
        *count += more;
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let node = match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => Pyralog::at("data"),
        [name, obelisk] => Pyralog::at(name).name(name).joining(obelisk).random_ports(),
        _ => anyhow::bail!("usage: count [NAME OBELISK]"),
    };
    let node = node.start().await?;
    // Every node makes the same two calls. The cluster decides which node does which part.
    node.host::<Count>().await?;
    node.subscribe::<Count>("count", "events", |record| Some((record.key_text()?, 1))).await?;
    println!("HTTP at {}\nready", node.http_address());
    Ok(node.until_stopped().await?)
}
