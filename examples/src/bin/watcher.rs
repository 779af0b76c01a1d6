//! An actor that watches a log. Any Kafka client writes temperatures, and the actor knows the highest
//! one of each sensor.
//!
//! ```sh
//! cargo build --workspace --bin watcher && target/debug/watcher
//! echo 'boiler:81.5' | kcat -b 127.0.0.1:9092 -t temperatures -P -K :
//! curl http://127.0.0.1:8080/v1/actors/highest -d '"boiler"'
//! ```
//!
//! A task follows the log and sends each record to the actor. The two restart together, so a new
//! actor gets the whole log again.
#![allow(clippy::disallowed_macros, reason = "an example prints")]

use pyralog::ractor::{Actor, ActorProcessingErr, ActorRef};
use pyralog::{ActorRequest, ChildSpec, LogHandle, NamedActor, Pyralog, ReadFrom, SupervisorSpec};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Message {
    /// Asks for the highest temperature of this sensor.
    Sensor(String),
    Reading {
        sensor: String,
        degrees: f64,
    },
}

struct Highest;

impl Actor for Highest {
    type Msg = ActorRequest<Message, Option<f64>>;
    type State = HashMap<String, f64>;
    type Arguments = ();

    async fn pre_start(
        &self,
        _myself: ActorRef<Self::Msg>,
        (): (),
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(HashMap::new())
    }

    async fn handle(
        &self,
        _myself: ActorRef<Self::Msg>,
        ActorRequest { body, reply }: Self::Msg,
        highest: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match body {
            Message::Sensor(sensor) => reply.send(highest.get(&sensor).copied()),
            Message::Reading { sensor, degrees } => {
                let known = highest.entry(sensor).or_insert(degrees);
                *known = known.max(degrees);
                reply.send(Some(*known));
            }
        }
        Ok(())
    }
}

/// Sends each reading of the log to the actor. `send` waits while the actor's mailbox is full.
async fn follow(
    log: LogHandle,
    actor: NamedActor<Message, Option<f64>>,
) -> Result<(), ActorProcessingErr> {
    let mut reader = log.follow(ReadFrom::Start).await?;
    while let Some(record) = reader.next().await? {
        match (&record.key, record.json()) {
            (Some(sensor), Ok(degrees)) => {
                let sensor = String::from_utf8_lossy(sensor).into_owned();
                actor.send(Message::Reading { sensor, degrees }).await?;
            }
            _ => eprintln!("skipping offset {}: it needs a key and a number", record.offset),
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let debug_faults = std::env::args().any(|argument| argument == "--debug-faults");
    let node = Pyralog::at("data").debug_faults(debug_faults).start().await?;
    let log = node.log("temperatures").partitions(4).create_if_missing().await?;
    let highest = node
        .named("highest", |context| Actor::spawn_linked(None, Highest, (), context.supervisor()))?;
    let actor = node.actor("highest");
    let follower =
        ChildSpec::task("follower", "task", move |_| Ok(follow(log.clone(), actor.clone())));
    let both = move |_| SupervisorSpec::one_for_all(vec![highest.clone(), follower.clone()]);
    node.supervise(ChildSpec::supervisor("watcher", both)).await?;
    println!("curl http://{}/v1/actors/highest -d '\"boiler\"'\nready", node.http_address());
    tokio::select! {
        failed = node.until_stopped() => failed?,
        _ = tokio::signal::ctrl_c() => node.stop().await?,
    }
    Ok(())
}
