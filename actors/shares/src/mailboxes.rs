//! The mailboxes of actors that start on demand. An actor runs while its mailbox exists, and a restart finds the same mailbox.

use pyralog_behaviour::{ChildSpec, DynamicChildren};
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, mpsc};

/// Further senders wait.
const MESSAGES_MAX: usize = 4_096;

/// The actor holds the lock while it runs.
pub(crate) type SharedReceiver<M> = Arc<tokio::sync::Mutex<mpsc::Receiver<M>>>;

type Mailbox<M> = (mpsc::Sender<M>, SharedReceiver<M>);

pub(crate) struct Mailboxes<K, M> {
    open: Mutex<BTreeMap<K, Mailbox<M>>>,
    changed: Notify,
}

impl<K: Ord + Clone, M> Mailboxes<K, M> {
    pub(crate) fn new() -> Mailboxes<K, M> {
        Mailboxes { open: Mutex::default(), changed: Notify::new() }
    }

    /// Starts the actor, unless it runs.
    pub(crate) fn open(&self, key: &K) -> mpsc::Sender<M> {
        self.find(key).unwrap_or_else(|| {
            let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
            let sender = self
                .lock()
                .entry(key.clone())
                .or_insert((sender, Arc::new(receiver.into())))
                .0
                .clone();
            self.changed.notify_one();
            sender
        })
    }

    pub(crate) fn find(&self, key: &K) -> Option<mpsc::Sender<M>> {
        self.lock().get(key).map(|(sender, _)| sender.clone())
    }

    pub(crate) fn find_all(&self, is_wanted: impl Fn(&K) -> bool) -> Vec<(K, mpsc::Sender<M>)> {
        self.lock()
            .iter()
            .filter(|(key, _)| is_wanted(key))
            .map(|(key, (sender, _))| (key.clone(), sender.clone()))
            .collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    /// Lets the actor be stopped. The senders of waiting messages get no reply.
    pub(crate) fn close(&self, key: &K, receiver: &mut mpsc::Receiver<M>) {
        self.lock().remove(key);
        receiver.close();
        while receiver.try_recv().is_ok() {}
        self.changed.notify_one();
    }

    /// Keeps a child for each mailbox. `id` must be unique.
    pub(crate) async fn start_actors(
        &self,
        children: DynamicChildren,
        id: impl Fn(&K) -> String,
        child: impl Fn(String, K, SharedReceiver<M>) -> ChildSpec,
    ) -> Result<(), ActorProcessingErr> {
        let mut running: BTreeMap<K, SharedReceiver<M>> = BTreeMap::new();
        loop {
            let wanted = BTreeMap::from_iter(
                self.lock().iter().map(|(key, (_, it))| (key.clone(), Arc::clone(it))),
            );
            let is_kept = |(key, old): &(&K, &SharedReceiver<M>)| {
                wanted.get(key).is_some_and(|new| Arc::ptr_eq(old, new))
            };
            let kept = BTreeSet::from_iter(running.iter().filter(is_kept).map(|(key, _)| key));
            let ended = running.keys().filter(|key| !kept.contains(key)).map(&id).collect();
            let new = wanted.iter().filter(|(key, _)| !kept.contains(key));
            let new = new
                .map(|(key, receiver)| child(id(key), key.clone(), Arc::clone(receiver)))
                .collect();
            children.replace(ended, new).await?;
            running = wanted;
            self.changed.notified().await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<K, Mailbox<M>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
