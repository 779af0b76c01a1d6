//! Flocks: live sets of actors, and values that are computed from their members.

use crate::messaging::Messaging;
use crate::named_actor::NamedActor;
use crate::pattern;
use crate::registry::{FlockEvent, FlockMember, PARTITION_PREFIX};
use futures::StreamExt;
use futures::stream::{self, AbortHandle, Abortable, SelectAll};
use pyralog_model::ApiError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, broadcast, watch};
use tokio::time::sleep;

/// The most members that one deployed function works on at a time.
const CONCURRENCY_MAX: usize = 64;
/// The delay before a deployed function is repeated after an error.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The actors on all nodes whose names match a pattern. The set changes as actors and nodes come
/// and go.
#[derive(Debug, Clone)]
pub struct Flock {
    messaging: Messaging,
    pattern: String,
    interval: Option<Duration>,
}

impl Flock {
    pub(crate) fn new(messaging: Messaging, pattern: String) -> Flock {
        Flock { messaging, pattern, interval: None }
    }

    /// Makes `deploy_map` and `deploy_reduce` repeat their function for each member, with this
    /// delay. Without it they call the function once for each member.
    pub fn every(self, interval: Duration) -> Flock {
        Flock { interval: Some(interval), ..self }
    }

    /// The present members, by name and node.
    pub fn members(&self) -> Vec<FlockMember> {
        self.subscribe().0
    }

    /// The present members, and every change after them.
    pub fn subscribe(&self) -> (Vec<FlockMember>, FlockEvents) {
        let prefix = pattern::prefix(&self.pattern);
        let has_partitions = prefix.starts_with(PARTITION_PREFIX);
        let _partitions = has_partitions.then(|| self.messaging.subscribe_to_partitions());
        let (members, receiver) = self.messaging.subscribe(&self.pattern);
        let present = members.iter().cloned().collect();
        let flock = self.clone();
        (members, FlockEvents { flock, receiver, present, missed: VecDeque::new(), _partitions })
    }

    /// Calls `function` for each member when it is added, and keeps the results. The result of a
    /// member is removed with the member. After an error the function is repeated, and the last
    /// result stays.
    ///
    /// The work runs on this node, and ends when all receivers are dropped.
    pub fn deploy_map<T, F, Fut>(&self, function: F) -> watch::Receiver<BTreeMap<FlockMember, T>>
    where
        T: Send + Sync + 'static,
        F: Fn(FlockActor) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let (results, receiver) = watch::channel(BTreeMap::new());
        let (members, mut events) = self.subscribe();
        events.missed.extend(members.into_iter().map(FlockEvent::Added));
        let deployment = Arc::new(Deployment {
            flock: self.clone(),
            function,
            permits: Semaphore::new(CONCURRENCY_MAX),
        });
        tokio::spawn(deployment.run(events, results));
        receiver
    }

    /// Like `deploy_map`, and folds the results into one value, beginning with `start`, in the
    /// order of the members. Each change folds all results again and asks no member. So `fold` need
    /// not be commutative or invertible, and the value cannot drift.
    pub fn deploy_reduce<R, T, F, Fut>(
        &self,
        fold: impl Fn(R, &T) -> R + Send + 'static,
        start: R,
        function: F,
    ) -> watch::Receiver<R>
    where
        R: Clone + Send + Sync + 'static,
        T: Send + Sync + 'static,
        F: Fn(FlockActor) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let mut results = self.deploy_map(function);
        let (value, receiver) = watch::channel(start.clone());
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = value.closed() => return,
                    changed = results.changed() => if changed.is_err() { return },
                }
                let folded = results.borrow_and_update().values().fold(start.clone(), &fold);
                value.send_replace(folded);
            }
        });
        receiver
    }
}

/// The changes of a flock.
#[derive(Debug)]
pub struct FlockEvents {
    flock: Flock,
    receiver: broadcast::Receiver<FlockEvent>,
    /// The members after the events in `missed`.
    present: BTreeSet<FlockMember>,
    missed: VecDeque<FlockEvent>,
    _partitions: Option<Arc<()>>,
}

impl FlockEvents {
    /// Waits for the next change. Dropping the future loses nothing.
    ///
    /// A subscriber that falls behind by more than a thousand events gets the difference between
    /// the members that it knows and the present ones.
    pub async fn next(&mut self) -> FlockEvent {
        loop {
            if let Some(event) = self.missed.pop_front() {
                return event;
            }
            // The flock has the sender, so the only error is that events were missed.
            let Ok(event) = self.receiver.recv().await else {
                self.catch_up();
                continue;
            };
            if pattern::matches(&self.flock.pattern, &event.member().name) {
                match &event {
                    FlockEvent::Added(member) => self.present.insert(member.clone()),
                    FlockEvent::Removed(member) => self.present.remove(member),
                };
                return event;
            }
        }
    }

    fn catch_up(&mut self) {
        let (members, receiver) = self.flock.messaging.subscribe(&self.flock.pattern);
        let members: BTreeSet<FlockMember> = members.into_iter().collect();
        self.missed.extend(self.present.difference(&members).cloned().map(FlockEvent::Removed));
        self.missed.extend(members.difference(&self.present).cloned().map(FlockEvent::Added));
        (self.present, self.receiver) = (members, receiver);
    }
}

/// A member of a flock that can be called.
#[derive(Debug, Clone)]
pub struct FlockActor {
    member: FlockMember,
    messaging: Messaging,
}

impl FlockActor {
    /// Calls exactly this member. See [`NamedActor::call`].
    pub async fn call<Q, A>(&self, body: Q, time_max: Duration) -> Result<A, ApiError>
    where
        Q: Serialize + Send + 'static,
        A: DeserializeOwned + Send + 'static,
    {
        NamedActor::new(self.messaging.clone(), self.member.address()).call(body, time_max).await
    }
}

impl Deref for FlockActor {
    type Target = FlockMember;

    fn deref(&self) -> &FlockMember {
        &self.member
    }
}

/// A function that is deployed over a flock.
struct Deployment<F> {
    flock: Flock,
    function: F,
    permits: Semaphore,
}

impl<T, F, Fut> Deployment<F>
where
    T: Send + Sync + 'static,
    F: Fn(FlockActor) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    /// One task takes events and results, so no result arrives after the removal of its member.
    async fn run(
        self: Arc<Self>,
        mut events: FlockEvents,
        results: watch::Sender<BTreeMap<FlockMember, T>>,
    ) {
        let mut running = SelectAll::new();
        let mut handles: BTreeMap<FlockMember, AbortHandle> = BTreeMap::new();
        loop {
            tokio::select! {
                () = results.closed() => return,
                event = events.next() => match event {
                    FlockEvent::Added(member) => {
                        let (handle, registration) = AbortHandle::new_pair();
                        handles.insert(member.clone(), handle);
                        let values = Arc::clone(&self).results_of(member);
                        running.push(Abortable::new(values, registration));
                    }
                    FlockEvent::Removed(member) => {
                        handles.remove(&member).inspect(|handle| handle.abort());
                        results.send_if_modified(|results| results.remove(&member).is_some());
                    }
                },
                Some((member, value)) = running.next() => {
                    results.send_modify(|results| drop(results.insert(member, value)));
                }
            }
        }
    }

    fn results_of(
        self: Arc<Self>,
        member: FlockMember,
    ) -> stream::BoxStream<'static, (FlockMember, T)> {
        let next = |(deployment, member, is_first): (Arc<Self>, FlockMember, bool)| async move {
            if !is_first {
                sleep(deployment.flock.interval?).await;
            }
            let value = deployment.result_of(&member).await;
            Some(((member.clone(), value), (deployment, member, false)))
        };
        stream::unfold((self, member, true), next).boxed()
    }

    async fn result_of(&self, member: &FlockMember) -> T {
        loop {
            let permit = self.permits.acquire().await;
            let messaging = self.flock.messaging.clone();
            match (self.function)(FlockActor { member: member.clone(), messaging }).await {
                Ok(value) => return value,
                Err(error) => tracing::debug!(member.name, %error, "a function of a flock failed"),
            }
            drop(permit);
            sleep(RETRY_INTERVAL).await;
        }
    }
}
