//! Keyed and durable actors: the kinds that this node hosts, and handles on the actors of all nodes.

use super::{Pyralog, of_pyramid};
use pyralog_durable::{DurableActor, DurableHandle, DurableMetrics, KeyedContext, KeyedHandle};
use pyralog_messaging::ActorRequest;
use pyralog_model::ApiError;
use ractor::concurrency::JoinHandle;
use ractor::{ActorRef, SpawnErr};
use serde::Serialize;
use serde::de::DeserializeOwned;

impl Pyralog {
    /// Runs the durable actors of this kind whose shards this node leads. Every Pyramid must do so,
    /// right after its start. The first call in a cluster creates the log `__actors`.
    ///
    /// # Errors
    /// `request-invalid` for the name of the kind; `obelisk-away` if the log cannot be created.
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
