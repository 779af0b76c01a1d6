//! A reference to the present incarnation of an actor. It outlives the actor. While the actor
//! restarts, calls fail with `unavailable`.

use pyralog_model::{ApiError, ErrorCode};
use ractor::rpc::CallResult;
use ractor::{ActorRef, ActorStatus, Message, RpcReplyPort};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long an actor may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Clones share the reference.
pub(crate) struct ObeliskActorSlot<M> {
    name: &'static str,
    actor: Arc<Mutex<Option<ActorRef<M>>>>,
}

impl<M: Message> ObeliskActorSlot<M> {
    /// An empty slot. `name` appears in errors: `the directory`.
    pub(crate) fn new(name: &'static str) -> ObeliskActorSlot<M> {
        ObeliskActorSlot { name, actor: Arc::default() }
    }

    pub(crate) fn set(&self, actor: ActorRef<M>) {
        *self.lock() = Some(actor);
    }

    /// Calls the actor for something that may be repeated.
    pub(crate) async fn call<T, F>(&self, message: F) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: FnOnce(RpcReplyPort<Result<T, ApiError>>) -> M,
    {
        match self.send(message).await? {
            CallResult::Success(answer) => answer,
            CallResult::Timeout => Err(self.outcome_unknown("did not answer in time")),
            CallResult::SenderError => Err(ApiError::unavailable(self.name)),
        }
    }

    /// Calls the actor to change something that must not be repeated blindly. An actor that stops
    /// without an answer may have made the change, so the error is `timeout` and not `unavailable`.
    pub(crate) async fn change<T, F>(&self, message: F) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: FnOnce(RpcReplyPort<Result<T, ApiError>>) -> M,
    {
        match self.send(message).await? {
            CallResult::Success(answer) => answer,
            CallResult::Timeout => Err(self.outcome_unknown("did not answer in time")),
            CallResult::SenderError => Err(self.outcome_unknown("stopped during the request")),
        }
    }

    /// An error means that the actor did not receive the message.
    async fn send<T, F>(&self, message: F) -> Result<CallResult<Result<T, ApiError>>, ApiError>
    where
        T: Send + 'static,
        F: FnOnce(RpcReplyPort<Result<T, ApiError>>) -> M,
    {
        let unavailable = || ApiError::unavailable(self.name);
        let actor = self.lock().clone().ok_or_else(unavailable)?;
        actor.call(message, Some(CALL_TIMEOUT)).await.map_err(|_| unavailable())
    }

    fn outcome_unknown(&self, cause: &str) -> ApiError {
        let message = format!("{} {cause}; the change may or may not have been made", self.name);
        ApiError::new(ErrorCode::Timeout, message)
    }

    /// Names the actor if it has stopped, and no later one has started.
    pub(crate) fn failure(&self) -> Option<String> {
        let has_stopped = self.lock().as_ref()?.get_status() == ActorStatus::Stopped;
        has_stopped.then(|| format!("{} has stopped", self.name))
    }

    /// Sends a message without an answer, if the actor runs.
    pub(crate) fn cast(&self, message: M) {
        if let Some(actor) = self.lock().as_ref() {
            let _ = actor.cast(message);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<ActorRef<M>>> {
        self.actor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M> Clone for ObeliskActorSlot<M> {
    fn clone(&self) -> ObeliskActorSlot<M> {
        ObeliskActorSlot { name: self.name, actor: Arc::clone(&self.actor) }
    }
}

impl<M> fmt::Debug for ObeliskActorSlot<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObeliskActorSlot").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ractor::{Actor, ActorProcessingErr};
    use ractor_cluster_derive::RactorMessage;

    #[derive(RactorMessage)]
    enum TestMessage {
        Change(RpcReplyPort<Result<(), ApiError>>),
    }

    /// An actor that stops before it answers.
    struct Dying;

    impl Actor for Dying {
        type Msg = TestMessage;
        type State = ();
        type Arguments = ();

        async fn pre_start(
            &self,
            _: ActorRef<TestMessage>,
            _: (),
        ) -> Result<(), ActorProcessingErr> {
            Ok(())
        }

        async fn handle(
            &self,
            _: ActorRef<TestMessage>,
            TestMessage::Change(reply): TestMessage,
            _: &mut (),
        ) -> Result<(), ActorProcessingErr> {
            drop(reply);
            Err("killed".into())
        }
    }

    #[tokio::test]
    async fn a_change_without_an_answer_may_have_been_made() {
        let slot = ObeliskActorSlot::new("the actor");
        let code = |answer: Result<(), ApiError>| answer.unwrap_err().code;
        assert_eq!(
            code(slot.change(TestMessage::Change).await),
            ErrorCode::Unavailable,
            "no actor"
        );
        for is_change in [true, false] {
            let (actor, join) = Actor::spawn(None, Dying, ()).await.unwrap();
            slot.set(actor);
            assert_eq!(slot.failure(), None);
            match is_change {
                true => {
                    assert_eq!(code(slot.change(TestMessage::Change).await), ErrorCode::Timeout)
                }
                false => {
                    assert_eq!(code(slot.call(TestMessage::Change).await), ErrorCode::Unavailable)
                }
            }
            join.await.unwrap();
            assert_eq!(slot.failure().as_deref(), Some("the actor has stopped"));
            let gone = code(slot.change(TestMessage::Change).await);
            assert_eq!(gone, ErrorCode::Unavailable, "the actor does not get the message");
        }
    }
}
