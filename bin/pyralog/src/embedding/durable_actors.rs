//! Keyed and durable actors: the kinds that this node hosts, and handles on the actors of all nodes.

use super::{LogRecord, Pyralog, of_pyramid};
use pyralog_durable::{
    DurableActor, DurableHandle, DurableMetrics, KeyedContext, KeyedHandle, StartPosition,
};
use pyralog_messaging::ActorRequest;
use pyralog_model::{ApiError, Offset, PartitionId};
use ractor::concurrency::JoinHandle;
use ractor::{ActorRef, SpawnErr};
use serde::Serialize;
use serde::de::DeserializeOwned;

impl Pyralog {
    /// Runs the durable actors of this kind whose shards this node leads. Every Pyramid must do so,
    /// right after its start. The first call in a cluster creates the log `__actors`.
    ///
    /// # Errors
    /// `request-invalid` for the name of the kind; `obelisk-away` if the log cannot be created;
    /// `not-supported` if no node with a shard hosts the kind, and no shard can come to this node.
    pub async fn host<K: DurableActor>(&self) -> Result<(), ApiError> {
        of_pyramid(&self.parts().durable)?.host::<K>().await
    }

    /// A handle on the durable actor of this kind with this key, on whichever node it runs.
    pub fn durable<K: DurableActor>(&self, key: &str) -> DurableHandle<K> {
        match of_pyramid(&self.parts().durable) {
            Ok(actors) => actors.durable(key),
            Err(error) => DurableHandle::failing(error),
        }
    }

    /// Sends a command to a durable actor for each record of a log, exactly once, from the first record on.
    /// `route` returns the key and the command, or `None` to leave the record out. It must be pure and quick.
    ///
    /// Every Pyramid must call this after each start. The cluster stores the position under `name`.
    ///
    /// # Errors
    /// `request-invalid` for the name; `log-name-invalid`; as `host`.
    pub async fn subscribe<K: DurableActor>(
        &self,
        name: &str,
        log: &str,
        route: impl Fn(LogRecord) -> Option<(String, K::Command)> + Send + Sync + 'static,
    ) -> Result<(), ApiError> {
        self.subscribe_from::<K>(name, log, StartPosition::Start, route).await
    }

    /// Like [`subscribe`](Pyralog::subscribe). A subscription without a stored position begins at `start`.
    ///
    /// # Errors
    /// As `subscribe`.
    pub async fn subscribe_from<K: DurableActor>(
        &self,
        name: &str,
        log: &str,
        start: StartPosition,
        route: impl Fn(LogRecord) -> Option<(String, K::Command)> + Send + Sync + 'static,
    ) -> Result<(), ApiError> {
        let route = move |partition, offset, record| {
            route(LogRecord::new(PartitionId::new(0, partition), Offset(offset), record))
        };
        of_pyramid(&self.parts().durable)?.subscribe::<K>(name, log, start, route).await
    }

    /// Like [`host`](Pyralog::host), for ractor actors with their state in memory. `start` is called
    /// with the first message for a key. It spawns the actor linked to `context.supervisor()`.
    ///
    /// # Errors
    /// As `host`.
    pub async fn serve_keyed<Q, A, F, Fut>(&self, kind: &str, start: F) -> Result<(), ApiError>
    where
        Q: DeserializeOwned + Send + 'static,
        A: Serialize + Send + 'static,
        F: Fn(KeyedContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(ActorRef<ActorRequest<Q, A>>, JoinHandle<()>), SpawnErr>>
            + Send
            + 'static,
    {
        of_pyramid(&self.parts().durable)?.serve_keyed(kind, start).await
    }

    /// A handle on the keyed actor of this kind with this key, on whichever node it runs.
    pub fn keyed_actor<Q, A>(&self, kind: &str, key: &str) -> KeyedHandle<Q, A> {
        match of_pyramid(&self.parts().durable) {
            Ok(actors) => actors.keyed_actor(kind, key),
            Err(error) => KeyedHandle::failing(error),
        }
    }

    /// The counters of the keyed and durable actors on this node.
    pub fn durable_metrics(&self) -> DurableMetrics {
        self.parts().durable.as_ref().map(|actors| actors.metrics()).unwrap_or_default()
    }
}
