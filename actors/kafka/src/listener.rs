//! Accepts connections and starts an actor for each.
//!
//! ```text
//!   listening sockets (bound once, by the node)
//!        │ clone                        kafka-connections (supervisor)
//!   accept loop ── within limits? ─yes─▶   ├── connection-1
//!                     │no                  ├── connection-2
//!                   closed                 └── …
//! ```

use crate::client_warnings::ClientLimit;
use crate::connection::{KafkaConnection, KafkaConnectionArguments, KafkaConnectionMessage};
use crate::connection_threads::ConnectionThreads;
use crate::context::KafkaContext;
use futures::future::join_all;
use pyralog_behaviour::{ChildContext, ChildSpec, Restart};
use pyralog_listener::{
    ConnectionLimits, ConnectionPermit, IncomingConnection, LimitReached, Listener,
};
use pyralog_partition::TurnThread;
use ractor::{Actor, SpawnErr};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The id of the supervisor of connections, an earlier sibling of the listener.
pub(crate) const CONNECTIONS_SUPERVISOR: &str = "kafka-connections";

/// The number of the next connection. It is static so that no number is used twice in a
/// process.
static NEXT_CONNECTION: AtomicU64 = AtomicU64::new(1);

/// The child that accepts connections, with a loop for each socket.
pub(crate) fn listener_child(
    listeners: Arc<[std::net::TcpListener]>,
    kafka: Arc<KafkaContext>,
    connection_limits: Arc<ConnectionLimits>,
    threads: Arc<ConnectionThreads>,
) -> ChildSpec {
    ChildSpec::task("kafka", "kafka-door", move |context| {
        let (mut accept_loops, mut addresses) = (Vec::new(), Vec::new());
        for listener in listeners.iter() {
            let listener =
                Listener::new(listener, "Kafka", connection_limits.clone(), context.vitals())?;
            addresses.push(listener.address()?.to_string());
            let accept_loop = AcceptLoop {
                listener,
                kafka: kafka.clone(),
                threads: threads.clone(),
                context: context.clone(),
            };
            accept_loops.push(accept_loop.run());
        }
        let vitals = context.vitals();
        vitals.set_detail("address", addresses.join(", "));
        let limits = connection_limits.clone();
        vitals.refresh_with(move |vitals| {
            vitals.set_detail("connections", limits.open_connections().to_string());
            vitals.set_detail("turned away", limits.refused_connections().to_string());
        });
        Ok(async move {
            join_all(accept_loops).await;
            Ok(())
        })
    })
}

struct AcceptLoop {
    listener: Listener,
    kafka: Arc<KafkaContext>,
    threads: Arc<ConnectionThreads>,
    context: ChildContext,
}

impl AcceptLoop {
    /// Accepts connections for ever. It starts when this node has joined its cluster, because
    /// responses contain the node's number. Until then the kernel queues connections.
    async fn run(self) {
        self.kafka.view().wait_until_joined().await;
        loop {
            let (incoming, permit) = self.listener.accept().await;
            let client = incoming.peer();
            self.context.vitals().handled();
            let started = match permit {
                Ok(permit) => self.start_connection(incoming, permit).await,
                Err(reached) => {
                    self.warn_refused(client, reached);
                    continue;
                }
            };
            if let Err(reason) = started {
                tracing::warn!(peer = %client, reason, "a Kafka connection could not be started");
                self.context.vitals().set_last_error(&reason);
            }
        }
    }

    /// Logs that a connection is closed. The client is not told: in Kafka's protocol, a server
    /// sends nothing before a request.
    fn warn_refused(&self, client: SocketAddr, reached: LimitReached) {
        let settings = &self.kafka.settings;
        let (limit, message) = match reached {
            LimitReached::Total => (
                ClientLimit::Connections,
                format!(
                    "a Kafka connection was refused: {} are open, the maximum set by \
                     kafka_connections_max",
                    settings.connections_max
                ),
            ),
            LimitReached::PerAddress => (
                ClientLimit::ConnectionsPerAddress,
                format!(
                    "a Kafka connection was refused: {} from this address are open, the maximum \
                     set by kafka_connections_per_address_max",
                    settings.connections_per_address_max
                ),
            ),
        };
        self.kafka.warnings.warn(client.ip(), limit, &message);
    }

    async fn start_connection(
        &self,
        incoming: IncomingConnection,
        permit: ConnectionPermit,
    ) -> Result<(), String> {
        let thread = self.threads.assign().map_err(|error| error.to_string())?;
        let spec = connection_spec(incoming, (permit, thread), self.kafka.clone());
        self.context.start_under(CONNECTIONS_SUPERVISOR, spec).await
    }
}

/// The spec of a connection's actor. It can be started only once, because the socket moves
/// into it.
fn connection_spec(
    incoming: IncomingConnection,
    resources: (ConnectionPermit, Arc<TurnThread>),
    kafka: Arc<KafkaContext>,
) -> ChildSpec {
    let socket = Arc::new(Mutex::new(Some((incoming, resources))));
    let start = move |context: ChildContext| {
        let socket = socket.lock().unwrap_or_else(PoisonError::into_inner).take();
        let kafka = kafka.clone();
        async move {
            let Some((incoming, (permit, thread))) = socket else {
                return Err(SpawnErr::StartupFailed("a connection cannot be restarted".into()));
            };
            let vitals = context.vitals();
            let arguments =
                KafkaConnectionArguments { incoming, context: kafka, vitals, permit, thread };
            Actor::spawn_linked(None, KafkaConnection, arguments, context.supervisor()).await
        }
    };
    let id = format!("connection-{}", NEXT_CONNECTION.fetch_add(1, Ordering::Relaxed));
    let spec = ChildSpec::new::<KafkaConnectionMessage, _, _>(id, "connection", start);
    spec.restart(Restart::Temporary)
}
