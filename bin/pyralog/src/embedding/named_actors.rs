//! The application's actors in the supervision tree, and handles on the actors of all nodes.

use super::served_names::ServedName;
use super::{Pyralog, of_pyramid};
use futures::TryFutureExt;
use pyralog_behaviour::{ChildContext, ChildSpec};
use pyralog_messaging::{
    ActorListing, ActorRequest, Flock, NamedActor, check_public_name, signature,
};
use pyralog_model::ApiError;
use ractor::concurrency::JoinHandle;
use ractor::{ActorRef, SpawnErr};
use serde::de::DeserializeOwned;
use std::sync::Arc;

const USERS_PATH: &str = "pyralog/users";

/// What `Actor::spawn_linked` returns for an actor with a name.
type SpawnedActor<Q, A> = Result<(ActorRef<ActorRequest<Q, A>>, JoinHandle<()>), SpawnErr>;

impl Pyralog {
    /// Starts an actor under `pyralog/users`, and returns when it runs. Messages that any node
    /// sends to `name` reach it.
    ///
    /// `start` is called for the first start and for each restart. It spawns the actor linked to
    /// `context.supervisor()`. An actor that ends is restarted after 10 ms to 5 s. After 20
    /// consecutive failures it is quarantined: it stays down, its name is given up, and the node goes on.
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
        let (child, served) = self.named_child(name, start)?;
        self.supervise(child).await.inspect_err(|_| served.give_up())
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
        self.named_child(name, start).map(|(child, _)| child)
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
        let id = child_id(name);
        // The supervisor drops the specification on another thread. A name that is being dropped
        // cannot be found, and is not yet free. So the names are looked up first.
        let names = self.0.names.below(&format!("{USERS_PATH}/{id}"));
        self.parts().users.remove(&id).await?;
        names.iter().for_each(|name| name.give_up_if_ended());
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

    fn named_child<Q, A, F, Fut>(
        &self,
        name: &str,
        start: F,
    ) -> Result<(ChildSpec, Arc<ServedName>), ApiError>
    where
        Q: DeserializeOwned + Send + 'static,
        A: Send + 'static,
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = SpawnedActor<Q, A>> + Send + 'static,
    {
        check_public_name(name)?;
        let (kind, signature) = ("actor".to_owned(), Some(signature::<Q, A>()));
        let listing = ActorListing { name: name.to_owned(), kind, signature };
        let served = self.0.names.add(&self.parts().messaging, listing)?;
        let owned = Arc::clone(&served);
        let child = ChildSpec::unobserved(child_id(name), "actor", move |context: ChildContext| {
            let (served, listed) = (Arc::clone(&owned), Arc::downgrade(&owned));
            served.set_path(context.path());
            let (handled_before, _) = served.handled_and_waiting();
            context.vitals().refresh_with(move |vitals| {
                let Some(served) = listed.upgrade() else { return };
                let (handled, waiting) = served.handled_and_waiting();
                vitals.set_handled(handled.saturating_sub(handled_before));
                vitals.set_detail("waiting", waiting.to_string());
            });
            start(context).inspect_ok(move |(actor, _)| {
                if let Err(error) = served.occupy(Arc::new(actor.clone())) {
                    actor.stop(Some(error.message));
                }
            })
        });
        Ok((child, served))
    }
}

/// A `/` separates the parts of a path in the tree.
fn child_id(name: &str) -> String {
    name.replace('/', ":")
}
