//! The application's actors in the supervision tree, and handles on the actors of all nodes.

use super::{Pyralog, of_pyramid};
use futures::TryFutureExt;
use pyralog_behaviour::{ChildContext, ChildSpec};
use pyralog_messaging::{
    ActorListing, ActorRequest, ActorSlot, Flock, MailboxLimits, NamedActor, check_public_name,
    signature,
};
use pyralog_model::ApiError;
use ractor::concurrency::JoinHandle;
use ractor::{ActorRef, SpawnErr};
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError, Weak};

/// What `Actor::spawn_linked` returns for an actor with a name.
type SpawnedActor<Q, A> = Result<(ActorRef<ActorRequest<Q, A>>, JoinHandle<()>), SpawnErr>;

impl Pyralog {
    /// Starts an actor under `pyralog/users`, and returns when it runs. Messages that any node
    /// sends to `name` reach it.
    ///
    /// `start` is called for the first start and for each restart. It spawns the actor linked to
    /// `context.supervisor()`. An actor that ends is restarted after 10 ms to 5 s. After 20
    /// consecutive failures it is quarantined: it stays down, and the node goes on.
    ///
    /// # Errors
    /// `actor-exists` if this node serves the name already; `actor-failed` if the first start fails.
    pub async fn serve<Q, A, F, Fut>(&self, name: &str, start: F) -> Result<(), ApiError>
    where
        Q: DeserializeOwned + Send + 'static,
        A: Send + 'static,
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = SpawnedActor<Q, A>> + Send + 'static,
    {
        let started = self.supervise(self.named(name, start)?).await;
        started.inspect_err(|_| self.withdraw(name))
    }

    /// Like [`serve`](Pyralog::serve), but only returns the specification of the actor. Change its
    /// restart rules or put it under a supervisor of your own, and pass the result to
    /// [`supervise`](Pyralog::supervise). The name is served as long as the specification exists.
    ///
    /// The id of the child is the name, with `:` for each `/`.
    pub fn named<Q, A, F, Fut>(&self, name: &str, start: F) -> Result<ChildSpec, ApiError>
    where
        Q: DeserializeOwned + Send + 'static,
        A: Send + 'static,
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = SpawnedActor<Q, A>> + Send + 'static,
    {
        let slot = self.register(name, signature::<Q, A>())?;
        Ok(ChildSpec::unobserved(child_id(name), "actor", move |context: ChildContext| {
            let (slot, listed) = (Arc::clone(&slot), Arc::downgrade(&slot));
            context.vitals().refresh_with(move |vitals| {
                let waiting = listed.upgrade().map_or(0, |slot| slot.messages());
                vitals.set_detail("waiting", waiting.to_string());
            });
            start(context).inspect_ok(move |(actor, _)| slot.occupy_with(actor.clone()))
        }))
    }

    /// Starts any child under `pyralog/users`: an actor without a name, a task, or a supervisor
    /// with children of its own. Returns when it runs.
    ///
    /// # Errors
    /// `actor-exists` if a child has the same id; `actor-failed` if the first start fails.
    pub async fn supervise(&self, child: ChildSpec) -> Result<(), ApiError> {
        of_pyramid(&self.parts().shen)?;
        self.parts().users.add(child).await
    }

    /// Stops an actor that was started by `serve`, or a child of `supervise` with this id. Its name
    /// is free afterwards. This also removes a quarantined actor.
    ///
    /// # Errors
    /// `actor-not-found` if there is no such actor on this node.
    pub async fn stop_actor(&self, name: &str) -> Result<(), ApiError> {
        of_pyramid(&self.parts().shen)?;
        self.parts().users.remove(&child_id(name)).await?;
        self.withdraw(name);
        Ok(())
    }

    /// A handle on the actor with this name, on whichever node serves it. `Q` is the type of its
    /// requests, and `A` that of its replies.
    pub fn actor<Q, A>(&self, name: impl Into<String>) -> NamedActor<Q, A> {
        self.parts().messaging.actor(name)
    }

    /// The actors on all nodes whose names match a pattern, in which `*` stands for any text.
    /// Partitions have the names `partitions/LOG/NUMBER`.
    pub fn flock(&self, pattern: impl Into<String>) -> Flock {
        self.parts().messaging.flock(pattern)
    }

    fn register(&self, name: &str, signature: String) -> Result<Arc<ActorSlot>, ApiError> {
        check_public_name(name)?;
        let (kind, signature) = ("actor".to_owned(), Some(signature));
        let listing = ActorListing { name: name.to_owned(), kind, signature };
        let slot = Arc::new(self.parts().messaging.register(listing, MailboxLimits::default())?);
        let mut slots = self.slots();
        slots.retain(|_, slot| slot.strong_count() > 0);
        slots.insert(name.to_owned(), Arc::downgrade(&slot));
        Ok(slot)
    }

    /// Frees a name at once. The supervisor drops its specification a moment later.
    fn withdraw(&self, name: &str) {
        let slot = self.slots().remove(name).and_then(|slot| slot.upgrade());
        slot.inspect(|slot| slot.withdraw());
    }

    fn slots(&self) -> MutexGuard<'_, HashMap<String, Weak<ActorSlot>>> {
        self.0.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A `/` separates the parts of a path in the tree.
fn child_id(name: &str) -> String {
    name.replace('/', ":")
}
