//! Measures sends and calls. On one node, a plain ractor actor with the same work runs beside them.

use crate::TIMEOUT;
use crate::counter::{CounterActor, Message, Tally};
use pyralog::ractor::{self, Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use tokio::time::Instant;

const ROUNDS: usize = 7;
const SENDS: u64 = 500_000;
const CALLS: usize = 3_000;

struct PlainMessage(Message, Option<RpcReplyPort<Tally>>);

impl ractor::Message for PlainMessage {}

struct PlainCounter;

impl Actor for PlainCounter {
    type Msg = PlainMessage;
    type State = Tally;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<Tally, ActorProcessingErr> {
        Ok(Tally::default())
    }

    async fn handle(
        &self,
        _myself: ActorRef<Self::Msg>,
        PlainMessage(body, reply): PlainMessage,
        tally: &mut Tally,
    ) -> Result<(), ActorProcessingErr> {
        tally.apply(body).await;
        if let Some(reply) = reply {
            reply.send(*tally)?;
        }
        Ok(())
    }
}

fn numbered(number: u64) -> Message {
    Message::Number(number, "x".repeat(100))
}

/// Messages per second, until the actor has handled all of them.
async fn sends(counter: CounterActor) -> anyhow::Result<f64> {
    let started = Instant::now();
    for number in 0..SENDS {
        counter.send(numbered(number)).await?;
    }
    counter.call(Message::Reset, TIMEOUT).await?;
    Ok(SENDS as f64 / started.elapsed().as_secs_f64())
}

async fn casts(actor: ActorRef<PlainMessage>) -> anyhow::Result<f64> {
    let started = Instant::now();
    for number in 0..SENDS {
        anyhow::ensure!(
            actor.cast(PlainMessage(numbered(number), None)).is_ok(),
            "the actor ended"
        );
    }
    let reset = actor.call(|reply| PlainMessage(Message::Reset, Some(reply)), None).await;
    anyhow::ensure!(reset.is_ok(), "the actor ended");
    Ok(SENDS as f64 / started.elapsed().as_secs_f64())
}

/// The median duration of a call in microseconds.
async fn calls(counter: CounterActor) -> anyhow::Result<f64> {
    let mut durations = Vec::with_capacity(CALLS);
    for _ in 0..CALLS {
        let started = Instant::now();
        counter.call(numbered(0), TIMEOUT).await?;
        durations.push(started.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(durations))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Each measurement runs in a task, as the code of an actor does.
pub async fn run(counter: &CounterActor, is_local: bool) -> anyhow::Result<()> {
    let (plain, _) = Actor::spawn(None, PlainCounter, ()).await?;
    let (mut sent, mut cast, mut called) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        sent.push(tokio::spawn(sends(counter.clone())).await??);
        called.push(tokio::spawn(calls(counter.clone())).await??);
        if is_local {
            cast.push(tokio::spawn(casts(plain.clone())).await??);
        }
    }
    println!("send of 100 bytes  {:>10.0} per second", median(sent));
    if is_local {
        println!("ractor's own cast  {:>10.0} per second", median(cast));
    }
    println!("call, p50          {:>10.1} µs", median(called));
    Ok(())
}
