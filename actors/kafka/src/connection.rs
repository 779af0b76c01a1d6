//! The connection of one client, as an actor.
//!
//! The actor owns the task that reads requests and writes responses. When the actor is
//! stopped, the task still answers the requests that it has read. When the actor is killed,
//! the task is dropped, and with it the socket and the shared memory that the connection
//! held. A connection is never restarted: the client connects again.

mod librdkafka;
mod login;
mod pipeline;
mod request_queue;
mod response_writer;

pub(crate) use librdkafka::OldestOffsets;

use crate::context::{ConnectionAddresses, KafkaContext};
use futures::FutureExt;
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_listener::{ConnectionPermit, IncomingConnection};
use pyralog_partition::TurnThread;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// How long a stopped connection may take to answer the requests that it has read.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(RactorMessage)]
pub(crate) enum KafkaConnectionMessage {
    Observe(RpcReplyPort<ActorSnapshot>),
    /// The task has ended; with a reason unless the client closed the connection.
    Ended(Option<String>),
}

impl From<Observe> for KafkaConnectionMessage {
    fn from(observe: Observe) -> KafkaConnectionMessage {
        KafkaConnectionMessage::Observe(observe.0)
    }
}

pub(crate) struct KafkaConnectionArguments {
    pub incoming: IncomingConnection,
    pub context: Arc<KafkaContext>,
    pub vitals: Vitals,
    pub permit: ConnectionPermit,
    pub thread: Arc<TurnThread>,
}

pub(crate) struct KafkaConnection;

pub(crate) struct KafkaConnectionState {
    /// A set of one task. Its drop ends the task, also when the actor is killed.
    task: JoinSet<()>,
    /// Dropping this starts a graceful shutdown: the task answers the requests that it has read.
    stopping: Option<oneshot::Sender<()>>,
    vitals: Vitals,
    addresses: ConnectionAddresses,
    _permit: ConnectionPermit,
    /// The thread that runs the task.
    _thread: Arc<TurnThread>,
}

impl Actor for KafkaConnection {
    type Msg = KafkaConnectionMessage;
    type State = KafkaConnectionState;
    type Arguments = KafkaConnectionArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<KafkaConnectionMessage>,
        arguments: KafkaConnectionArguments,
    ) -> Result<KafkaConnectionState, ActorProcessingErr> {
        let KafkaConnectionArguments { incoming, context, vitals, permit, thread } = arguments;
        let client = incoming.peer();
        let addresses = ConnectionAddresses { local: incoming.local(), client };
        vitals.set_detail("peer", client.to_string());
        let (stopping, stop) = oneshot::channel();
        let pending = permit.expect_login(context.access.is_secure());
        let served =
            pipeline::serve(incoming, context.clone(), addresses, vitals.clone(), pending, stop);
        let mut task = JoinSet::new();
        let connection = async move {
            let reason = match AssertUnwindSafe(served).catch_unwind().await {
                Ok(Ok(())) => None,
                Ok(Err(reason)) => {
                    if let Some(limit) = reason.limit() {
                        let message = format!("a Kafka connection was closed: {reason}");
                        context.warnings.warn(client.ip(), limit, &message);
                    }
                    Some(reason.to_string())
                }
                Err(_) => Some("a panic while serving; please report it with the log".to_owned()),
            };
            // This fails only if the actor has ended already.
            let _ = myself.send_message(KafkaConnectionMessage::Ended(reason));
        };
        task.spawn_on(connection, thread.runtime());
        Ok(KafkaConnectionState {
            task,
            stopping: Some(stopping),
            vitals,
            addresses,
            _permit: permit,
            _thread: thread,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<KafkaConnectionMessage>,
        message: KafkaConnectionMessage,
        state: &mut KafkaConnectionState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            KafkaConnectionMessage::Observe(reply) => {
                // The caller may have stopped waiting.
                let _ = reply.send(state.vitals.snapshot());
            }
            KafkaConnectionMessage::Ended(reason) => {
                if let Some(reason) = reason {
                    let peer = state.addresses.client;
                    tracing::info!(%peer, reason, "Kafka connection closed");
                }
                myself.stop(None);
            }
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<KafkaConnectionMessage>,
        state: &mut KafkaConnectionState,
    ) -> Result<(), ActorProcessingErr> {
        state.stopping = None;
        let _ = tokio::time::timeout(STOP_TIMEOUT, state.task.join_next()).await;
        Ok(())
    }
}
