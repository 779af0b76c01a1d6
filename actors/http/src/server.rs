//! The actor that owns the HTTP socket.
//!
//! Accepting and serving run in tasks that end with the actor.

use crate::connections;
use crate::context::HttpContext;
use crate::groups::peer_handler;
use crate::limits::HttpLimits;
use crate::metrics::AdditionalMetrics;
use crate::routes::{peer_router, router};
use crate::status::NodeInfo;
use pyralog_access::Access;
use pyralog_api::Readiness;
use pyralog_backup::Backups;
use pyralog_behaviour::{ChildContext, ChildSpec, Observe, SupervisionTree, Vitals};
use pyralog_durable::DurableActors;
use pyralog_env::Clock;
use pyralog_groups::Groups;
use pyralog_listener::{ConnectionLimits, Listener};
use pyralog_messaging::Messaging;
use pyralog_mirror::Mirrors;
use pyralog_pharaoh::Pharaoh;
use pyralog_programs::Programs;
use pyralog_query::Queries;
use pyralog_registry::Registry;
use pyralog_shares::Shares;
use pyralog_shen::Shen;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::net::TcpListener;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The messages of the HTTP server.
#[derive(Debug, ractor_cluster_derive::RactorMessage)]
pub enum HttpServerMessage {
    /// Asks for the state of the actor.
    Observe(Observe),
}

impl From<Observe> for HttpServerMessage {
    fn from(observe: Observe) -> HttpServerMessage {
        HttpServerMessage::Observe(observe)
    }
}

/// The parts of the node that the HTTP server uses.
#[derive(Clone)]
pub struct HttpArguments {
    /// The bound, nonblocking socket.
    pub listener: Arc<TcpListener>,
    /// A further socket for the schema registry.
    pub registry_listener: Option<Arc<TcpListener>>,
    /// Logins and rights.
    pub access: Access,
    /// The client of the Obelisks, with the copy of the directory.
    pub pharaoh: Pharaoh,
    /// The logs; `None` on a node without logs.
    pub shen: Option<Shen>,
    /// The consumer groups; `None` on a node without logs.
    pub groups: Option<Groups>,
    /// The query engine; `None` on a node without logs.
    pub queries: Option<Queries>,
    /// The named actors; `None` on a node without logs.
    pub messaging: Option<Messaging>,
    /// The keyed and durable actors. `None` on a node that is only an Obelisk.
    pub durable: Option<DurableActors>,
    /// The Batuta programs. `None` on a node that is only an Obelisk.
    pub programs: Option<Programs>,
    /// The backups. `None` on a node without a bucket.
    pub backups: Option<Arc<Backups>>,
    /// The mirrors. `None` on an Obelisk.
    pub mirrors: Option<Arc<Mirrors>>,
    /// The schema registry. `None` on an Obelisk.
    pub registry: Option<Arc<Registry>>,
    /// The share groups. `None` on an Obelisk.
    pub shares: Option<Shares>,
    /// The supervision tree. It is set after the start, because it contains this actor.
    pub tree: Arc<OnceLock<SupervisionTree>>,
    /// Constant properties of the node.
    pub node_info: NodeInfo,
    /// The readiness of the node.
    pub readiness: watch::Receiver<Readiness>,
    /// Returns why the Obelisk of this node does not work, if the node has one.
    pub obelisk_failure: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Writes further metrics to `/metrics`.
    pub additional_metrics: AdditionalMetrics,
    /// Allows requests that kill actors.
    pub debug_faults: bool,
    /// The limits.
    pub limits: HttpLimits,
}

/// The HTTP server.
#[derive(Debug, Default)]
pub struct HttpServer;

impl HttpServer {
    /// The id in the supervision tree. Metrics have it as a label, so it keeps this name.
    pub const ID: &'static str = "console";
}

/// The state of the HTTP server.
pub struct HttpServerState {
    vitals: Vitals,
    context: HttpContext,
    stop: watch::Sender<bool>,
    /// A task for each port. Its drop ends the tasks, also when the actor is killed.
    accept_loop: JoinSet<()>,
    drain_timeout: Duration,
}

/// The spec that starts the HTTP server in a supervision tree.
pub fn http_child(arguments: HttpArguments) -> ChildSpec {
    ChildSpec::new::<HttpServerMessage, _, _>(
        HttpServer::ID,
        "console",
        move |context: ChildContext| {
            let supervisor = context.supervisor();
            Actor::spawn_linked(None, HttpServer, (arguments.clone(), context), supervisor)
        },
    )
}

impl Actor for HttpServer {
    type Msg = HttpServerMessage;
    type State = HttpServerState;
    type Arguments = (HttpArguments, ChildContext);

    async fn pre_start(
        &self,
        _myself: ActorRef<HttpServerMessage>,
        (arguments, child): Self::Arguments,
    ) -> Result<HttpServerState, ActorProcessingErr> {
        let limits = arguments.limits.clone();
        let connections = Arc::new(ConnectionLimits::new(limits.connections_max, usize::MAX));
        let listen =
            |socket| Listener::new(socket, "HTTP", Arc::clone(&connections), child.vitals());
        let mut listeners = vec![(listen(&arguments.listener)?, false)];
        listeners.extend(
            arguments.registry_listener.as_deref().map(listen).transpose()?.map(|it| (it, true)),
        );
        let drain_timeout = limits.drain_timeout;
        let (stop, stopping) = watch::channel(false);
        let context = HttpContext::new(arguments, child.path(), stopping.clone());
        if let Some(shen) = &context.shen {
            shen.answer_forwarded_requests(peer_handler(peer_router(context.clone())));
        }
        let router = router(context.clone());
        let mut accept_loop = JoinSet::new();
        for (listener, is_registry) in listeners {
            let router = connections::PortRouter { router: router.clone(), is_registry };
            accept_loop.spawn(connections::accept(
                listener,
                router,
                context.access.clone(),
                limits.clone(),
                stopping.clone(),
            ));
        }
        Ok(HttpServerState { vitals: child.vitals(), context, stop, accept_loop, drain_timeout })
    }

    async fn handle(
        &self,
        _myself: ActorRef<HttpServerMessage>,
        message: HttpServerMessage,
        state: &mut HttpServerState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            HttpServerMessage::Observe(Observe(reply)) => {
                let requests = state.context.requests.load(Ordering::Relaxed);
                state.vitals.set_detail("requests", requests.to_string());
                // The caller may have stopped waiting.
                let _ = reply.send(state.vitals.snapshot());
                Ok(())
            }
        }
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<HttpServerMessage>,
        state: &mut HttpServerState,
    ) -> Result<(), ActorProcessingErr> {
        state.stop.send_replace(true);
        // The accept loop itself closes the remaining connections after `drain_timeout`.
        let timeout = state.drain_timeout + Duration::from_millis(500);
        let ended = async { while state.accept_loop.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(timeout, ended).await;
        Ok(())
    }
}
