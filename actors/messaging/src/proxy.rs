//! A plain `ActorRef` for an actor on any node: a local actor that passes its messages on.

use crate::{ActorRequest, NamedActor};
use pyralog_model::ApiError;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How long a message waits for its actor. A caller can set a shorter limit with `call_t!`.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The calls that are in flight. Further messages wait in the mailbox of the proxy.
const CALLS_MAX: usize = 1_024;

/// The handle of an actor.
pub trait ProxyTarget<Q, A>: Send + Sync + 'static {
    /// Returns when no later message can overtake this one.
    fn send(&self, body: Q, timeout: Duration)
    -> impl Future<Output = Result<(), ApiError>> + Send;

    /// Returns the reply.
    fn call(&self, body: Q, timeout: Duration) -> impl Future<Output = Result<A, ApiError>> + Send;
}

/// Starts a proxy. It runs until it is stopped.
pub async fn spawn_proxy<Q, A>(target: impl ProxyTarget<Q, A>) -> ActorRef<ActorRequest<Q, A>>
where
    Q: Send + 'static,
    A: Serialize + Send + 'static,
{
    let calls = Arc::new(Semaphore::new(CALLS_MAX));
    let proxy = Proxy { target: Arc::new(target), calls, types: PhantomData };
    Actor::spawn(None, proxy, ()).await.expect("a proxy has no name, and its start cannot fail").0
}

struct Proxy<T, Q, A> {
    target: Arc<T>,
    calls: Arc<Semaphore>,
    types: PhantomData<fn(Q) -> A>,
}

impl<T: ProxyTarget<Q, A>, Q: Send + 'static, A: Serialize + Send + 'static> Actor
    for Proxy<T, Q, A>
{
    type Msg = ActorRequest<Q, A>;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        ActorRequest { body, reply }: Self::Msg,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        if !reply.is_awaited() {
            if let Err(error) = self.target.send(body, TIMEOUT).await {
                tracing::warn!(%error, "a message to an ActorRef has failed");
            }
            return Ok(());
        }
        let (target, permit) =
            (Arc::clone(&self.target), Arc::clone(&self.calls).acquire_owned().await?);
        tokio::spawn(async move {
            match target.call(body, TIMEOUT).await {
                Ok(answer) => reply.send(answer),
                Err(error) => reply.fail(error),
            }
            drop(permit);
        });
        Ok(())
    }
}

impl<Q, A> ProxyTarget<Q, A> for NamedActor<Q, A>
where
    Q: Serialize + Send + 'static,
    A: DeserializeOwned + Send + 'static,
{
    async fn send(&self, body: Q, _: Duration) -> Result<(), ApiError> {
        NamedActor::send(self, body).await
    }

    async fn call(&self, body: Q, timeout: Duration) -> Result<A, ApiError> {
        NamedActor::call(self, body, timeout).await
    }
}

impl<Q, A> NamedActor<Q, A>
where
    Q: Serialize + Send + 'static,
    A: Serialize + DeserializeOwned + Send + 'static,
{
    /// Starts a ractor actor on this node that passes its messages on to the named actor.
    pub async fn actor_ref(&self) -> ActorRef<ActorRequest<Q, A>> {
        spawn_proxy(self.clone()).await
    }
}
