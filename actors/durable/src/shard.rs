//! A shard: the actors of one partition of `__actors`, while this node leads it.
//!
//! ```text
//!  mailbox ─▶ dispatcher ─▶ a task for each turn ─▶ committer ─▶ __actors
//!                                                       └─▶ a task for each delivery ─▶ other logs
//! ```
//!
//! A run begins with a *barrier*: it appends a record and waits for its commit. All appends of
//! earlier runs are decided by then, so the run reads everything that they stored. After an append
//! with an unknown outcome the run ends, and its callers repeat their commands.

mod committer;
mod delivery;
mod dispatcher;
mod durable_turn;
mod keyed_turn;
mod log;

use crate::DurableActors;
use crate::actors::DurableNode;
use crate::metrics::ShardCounters;
use crate::protocol::{ShardResponse, shard_name};
use committer::ShardCommitter;
use log::ShardLog;
use pyralog_behaviour::{Backoff, ChildSpec, RestartIntensity, Vitals};
use pyralog_messaging::{
    ActorListing, BodyFormat, Delivery, EncodedReply, Envelope, Inbox, MailboxLimits,
};
use pyralog_model::ApiError;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Limits the messages that a shard has accepted and not yet answered.
const MAILBOX: MailboxLimits = MailboxLimits { messages_max: 2_048, bytes_max: 16 << 20 };
/// A shard that cannot start answers its callers with the error for this time, and then restarts.
const START_FAILURE_TIME: Duration = Duration::from_secs(1);
/// How long a shard waits for a change of leader after a failed append. An append may fail a moment
/// before this node learns that it was deposed.
const DEPOSITION_TIMEOUT: Duration = Duration::from_millis(100);
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(10), max: Duration::from_secs(1) };

/// The supervisor `actors`, with one child for each shard. A shard is idle until `__actors` exists
/// and this node leads its partition.
pub fn durable_child(actors: &DurableActors) -> ChildSpec {
    let actors = actors.clone();
    ChildSpec::supervisor("actors", move |_| {
        let for_children = actors.clone();
        let shards =
            actors.0.log.shard_supervisor(move |number| shard_child(for_children.clone(), number));
        // A shard that keeps failing, for example on a full disk, must not end the node.
        shards.intensity(RestartIntensity::unlimited())
    })
}

fn shard_child(actors: DurableActors, number: u32) -> ChildSpec {
    ChildSpec::task(number.to_string(), "shard", move |context| {
        let (node, vitals) = (Arc::clone(&actors.0), context.vitals());
        vitals.set_state("idle");
        Ok(async move {
            let count = node.log.wait_for_shards().await;
            Err(Shard { node, number, count, vitals }.run().await.into())
        })
    })
    .backoff(BACKOFF)
}

/// What the parts of a shard share.
#[derive(Clone)]
struct Shard {
    node: Arc<DurableNode>,
    number: u32,
    /// The number of all shards.
    count: u32,
    vitals: Vitals,
}

impl Shard {
    /// Serves the shard whenever this node leads it. Returns the error that ends it.
    async fn run(self) -> ApiError {
        loop {
            let log = ShardLog { partition: self.node.log.wait_until_led(self.number).await };
            let _gauges = GaugeReset(&self);
            tokio::select! {
                () = log.partition.leadership().ended() => {}
                Err(error) = self.serve(&log) => {
                    if timeout(DEPOSITION_TIMEOUT, log.partition.leadership().ended()).await.is_err() {
                        return error;
                    }
                }
            }
            self.vitals.set_state("idle");
        }
    }

    async fn serve(&self, log: &ShardLog) -> Result<Infallible, ApiError> {
        self.vitals.set_state("loading");
        let name = shard_name(self.number);
        let listing = ActorListing { name, kind: "shard".to_owned(), signature: None };
        let slot = self.node.messaging.register(listing, MAILBOX)?;
        // This channel can be unbounded, because the slot already limits the messages.
        let (inbox, mut mailbox) = mpsc::unbounded_channel();
        slot.occupy(Arc::new(ShardInbox(inbox)));
        let (committer, commits) = match ShardCommitter::start(self, log).await {
            Ok(started) => started,
            Err(error) => {
                let refuse = async {
                    while let Some(Delivery { reply, .. }) = mailbox.recv().await {
                        respond(reply, &ShardResponse::Refused(error.clone()));
                    }
                };
                let _ = timeout(START_FAILURE_TIME, refuse).await;
                return Err(error);
            }
        };
        self.vitals.set_state("running");
        tokio::select! {
            failed = committer.run() => failed,
            failed = dispatcher::run(self, log, commits, mailbox) => failed,
        }
    }

    fn counters(&self) -> &ShardCounters {
        &self.node.counters[self.number as usize]
    }

    /// Milliseconds since 1970.
    fn now(&self) -> i64 {
        self.node.clock.wall().0
    }
}

/// Sets the gauges of a shard to 0 when its run ends.
struct GaugeReset<'a>(&'a Shard);

impl Drop for GaugeReset<'_> {
    fn drop(&mut self) {
        self.0.counters().active.set(0);
        self.0.counters().outputs_waiting.set(0);
    }
}

struct ShardInbox(mpsc::UnboundedSender<Delivery>);

impl Inbox for ShardInbox {
    fn is_running(&self) -> bool {
        !self.0.is_closed()
    }

    fn deliver(&self, delivery: Delivery) {
        // If the run has ended, the reply is dropped, and the caller repeats its request.
        let _ = self.0.send(delivery);
    }
}

fn respond(reply: EncodedReply, response: &ShardResponse) {
    let encode = |response: &ShardResponse| Envelope::encode(BodyFormat::Postcard, response);
    reply.send(encode(response).or_else(|too_large| encode(&ShardResponse::Failed(too_large))));
}
