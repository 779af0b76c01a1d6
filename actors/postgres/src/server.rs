//! Accepts connections, and starts an actor for each. The actors outlive a restart of the listener.

use crate::error::{SqlError, TOO_MANY_CONNECTIONS};
use crate::responses::Responses;
use crate::session::Session;
use crate::startup;
use pyralog_access::{Access, LOGIN_TIMEOUT};
use pyralog_behaviour::{ChildContext, ChildSpec, SupervisorSpec, Vitals};
use pyralog_env::Entropy;
use pyralog_listener::{ConnectionLimits, IncomingConnection, Listener, PendingLogin};
use pyralog_query::Queries;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

const CONNECTIONS_SUPERVISOR: &str = "postgres-connections";
const SESSIONS_MAX: usize = 256;
/// The further connections let clients cancel queries, and learn why they are refused.
const CONNECTIONS_MAX: usize = 2 * SESSIONS_MAX;
/// One address cannot take all of them without a login.
const CONNECTIONS_PER_ADDRESS_MAX: usize = SESSIONS_MAX + 64;

/// What the listener needs.
#[derive(Clone)]
pub struct PostgresArguments {
    /// The bound socket.
    pub listener: Arc<TcpListener>,
    /// TLS and logins.
    pub access: Access,
    /// The query engine.
    pub queries: Queries,
    /// Random bits for the keys that cancel queries.
    pub entropy: Arc<dyn Entropy>,
}

/// The children in start order: the supervisor of connections, and the listener.
pub fn postgres_children(arguments: PostgresArguments) -> [ChildSpec; 2] {
    let limits = Arc::new(ConnectionLimits::new(CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX));
    let server = Arc::new(Server {
        arguments,
        sessions: Semaphore::new(SESSIONS_MAX),
        cancellations: Mutex::default(),
        next_connection: AtomicU64::new(1),
    });
    let listener = ChildSpec::task("postgres", "postgres-listener", move |context| {
        let (socket, limits) = (&server.arguments.listener, Arc::clone(&limits));
        let listener = Listener::new(socket, "PostgreSQL", Arc::clone(&limits), context.vitals())?;
        context.vitals().refresh_with(move |vitals| {
            vitals.set_detail("connections", limits.open_connections().to_string())
        });
        let server = Arc::clone(&server);
        Ok(async move {
            loop {
                server.accept(&listener, &context).await;
            }
        })
    });
    [ChildSpec::supervisor(CONNECTIONS_SUPERVISOR, |_| SupervisorSpec::dynamic()), listener]
}

struct Server {
    arguments: PostgresArguments,
    sessions: Semaphore,
    /// By the process id and the secret of each session.
    cancellations: Mutex<BTreeMap<u64, watch::Sender<()>>>,
    next_connection: AtomicU64,
}

impl Server {
    async fn accept(self: &Arc<Self>, listener: &Listener, context: &ChildContext) {
        let (incoming, permit) = listener.accept().await;
        context.vitals().handled();
        let Ok(permit) = permit else {
            return incoming.refuse(&Responses::of_error(&too_many_connections()));
        };
        let pending = permit.expect_login(self.arguments.access.is_secure());
        let id = format!("connection-{}", self.next_connection.fetch_add(1, Ordering::Relaxed));
        let server = Arc::clone(self);
        let child = ChildSpec::temporary(id, "postgres-session", move |context| async move {
            server.serve(incoming, pending, context.vitals()).await;
            drop(permit);
        });
        if let Err(reason) = context.start_under(CONNECTIONS_SUPERVISOR, child).await {
            tracing::warn!(reason, "a PostgreSQL connection could not be started");
            context.vitals().set_last_error(&reason);
        }
    }

    async fn serve(&self, incoming: IncomingConnection, pending: PendingLogin, vitals: Vitals) {
        vitals.set_state("login");
        vitals.set_detail("peer", incoming.peer().to_string());
        let (peer, cancellations) =
            (incoming.peer(), || self.cancellations.lock().unwrap_or_else(PoisonError::into_inner));
        let cancel = |key| _ = cancellations().get(&key).map(|session| session.send(()));
        let login = tokio::select! {
            login = timeout(LOGIN_TIMEOUT, startup::run(incoming, &self.arguments.access, cancel)) => login,
            () = pending.displaced() => return,
        };
        pending.end();
        let mut login = match login {
            Ok(Ok(Some(login))) => login,
            Ok(Ok(None)) | Err(_) => return,
            Ok(Err(error)) => {
                return tracing::debug!(%peer, error = ?error.message, "a PostgreSQL client is refused");
            }
        };
        let Ok(_permit) = self.sessions.try_acquire() else {
            return login.wire.close_with(too_many_connections()).await;
        };
        // The upper half is the process id, which must be positive.
        let (key, (sender, cancelled)) =
            (self.arguments.entropy.next_u64() >> 1, watch::channel(()));
        cancellations().retain(|_, session| !session.is_closed());
        cancellations().insert(key, sender);
        Session::new(login, self.arguments.queries.clone(), key, cancelled).run(&vitals).await;
    }
}

fn too_many_connections() -> SqlError {
    let message = format!(
        "this node has its limit of {SESSIONS_MAX} PostgreSQL connections; close some, or use another node"
    );
    SqlError::new(TOO_MANY_CONNECTIONS, message).fatal()
}
