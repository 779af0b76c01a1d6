//! The handle on the named actors of the cluster, and the state behind it.

use crate::calls::{CallOutcome, PendingCalls};
use crate::flock::Flock;
use crate::lock;
use crate::mailbox::MailboxLimits;
use crate::named_actor::NamedActor;
use crate::partitions::{PartitionActors, partition_name};
use crate::peer::PeerSender;
use crate::protocol::QueuedMessage;
use crate::registry::{
    ActorAddress, ActorListing, ActorRegistry, FlockEvent, FlockMember, ListPage, ListPosition,
};
use crate::slot::{ActorSlot, SlotState};
use pyralog_env::Entropy;
use pyralog_model::{ApiError, NodeNumber};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{broadcast, watch};
use tokio::time::{sleep, timeout};

/// A subscriber that falls behind by more events gets the difference of the members instead.
const EVENTS_MAX: usize = 1_024;
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The handle on the named actors of the cluster. Clones are the same handle. It outlives the
/// actors of [`messaging_child`](crate::messaging_child), and works on its own node without them.
#[derive(Clone)]
pub struct Messaging(Arc<SharedMessaging>);

struct SharedMessaging {
    run: u64,
    names: Mutex<KnownNames>,
    /// Notified after each change of `names`.
    changes: watch::Sender<()>,
    events: broadcast::Sender<FlockEvent>,
    peers: Mutex<BTreeMap<NodeNumber, Arc<PeerSender>>>,
    calls: PendingCalls,
    partitions: OnceLock<Box<dyn PartitionActors>>,
    /// Each subscriber whose pattern can match partitions has a clone.
    partition_subscribers: Arc<()>,
    lost: AtomicU64,
    /// Whether all nodes can decode CBOR.
    has_cbor: AtomicBool,
}

/// What routing needs.
pub(crate) struct KnownNames {
    pub registry: ActorRegistry,
    pub slots: HashMap<String, Arc<SlotState>>,
    pub peers: BTreeMap<NodeNumber, PeerContact>,
}

/// What this node has heard from a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerContact {
    /// Its first answer is still expected, so it may serve any name.
    Expected,
    Reachable,
    Unreachable,
}

/// Figures for `/metrics`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessagingMetrics {
    /// The names that this node serves.
    pub names: u64,
    /// The messages that wait for actors of this node, or for their replies.
    pub messages_waiting: u64,
    /// The messages of `send` that could not be delivered to another node, or may not have been.
    pub messages_lost: u64,
}

impl Messaging {
    /// A handle without names.
    pub fn new(entropy: &dyn Entropy) -> Messaging {
        let run = entropy.next_u64().max(1);
        let registry = ActorRegistry::new(run);
        let names = KnownNames { registry, slots: HashMap::new(), peers: BTreeMap::new() };
        Messaging(Arc::new(SharedMessaging {
            run,
            names: Mutex::new(names),
            changes: watch::Sender::new(()),
            events: broadcast::Sender::new(EVENTS_MAX),
            peers: Mutex::default(),
            calls: PendingCalls::new(run),
            partitions: OnceLock::new(),
            partition_subscribers: Arc::default(),
            lost: AtomicU64::new(0),
            has_cbor: AtomicBool::new(false),
        }))
    }

    /// This node's number. 0 before it has joined a cluster.
    pub fn node(&self) -> NodeNumber {
        self.read(|names| names.registry.node())
    }

    pub(crate) fn has_cbor(&self) -> bool {
        self.0.has_cbor.load(Ordering::Relaxed)
    }

    pub(crate) fn set_has_cbor(&self, has_cbor: bool) {
        self.0.has_cbor.store(has_cbor, Ordering::Relaxed);
    }

    /// Serves a name on this node until the slot is dropped.
    ///
    /// # Errors
    /// `actor-exists` if this node serves the name already; `request-invalid` for an invalid name.
    pub fn register(
        &self,
        listing: ActorListing,
        limits: MailboxLimits,
    ) -> Result<ActorSlot, ApiError> {
        let (name, signature) = (listing.name.clone(), listing.signature.clone());
        let state = Arc::new(SlotState::new(name.clone(), signature, limits));
        self.change(|names| {
            names.registry.add_own(listing)?;
            names.slots.insert(name, Arc::clone(&state));
            Ok::<(), ApiError>(())
        })?;
        Ok(ActorSlot::new(self.clone(), state))
    }

    /// A handle on the actor with this name, wherever it runs. The actor need not exist yet.
    pub fn actor<Q, A>(&self, name: impl Into<String>) -> NamedActor<Q, A> {
        NamedActor::new(self.clone(), ActorAddress { name: name.into(), node: None })
    }

    /// The actors whose names match a pattern, in which `*` stands for any text.
    pub fn flock(&self, pattern: impl Into<String>) -> Flock {
        Flock::new(self.clone(), pattern.into())
    }

    /// Makes partitions members of flocks. Only the first call has an effect.
    pub fn set_partitions(&self, partitions: Box<dyn PartitionActors>) {
        let _ = self.0.partitions.set(partitions);
    }

    /// Waits until the actors of this node have handled their messages and the messages for other
    /// nodes are delivered, or until `time_max` has passed.
    pub async fn drain(&self, time_max: Duration) {
        let is_idle = || {
            self.metrics().messages_waiting == 0
                && lock(&self.0.peers).values().all(|peer| peer.is_idle())
        };
        let drained = async {
            while !is_idle() {
                sleep(DRAIN_CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(time_max, drained).await;
    }

    /// The present figures.
    pub fn metrics(&self) -> MessagingMetrics {
        self.read(|names| MessagingMetrics {
            names: names.slots.len() as u64,
            messages_waiting: names.slots.values().map(|slot| slot.counter.messages()).sum(),
            messages_lost: self.0.lost.load(Ordering::Relaxed),
        })
    }
}

/// The names.
impl Messaging {
    pub(crate) fn read<T>(&self, read: impl FnOnce(&KnownNames) -> T) -> T {
        read(&lock(&self.0.names))
    }

    /// Changes the names and publishes the events, in the order of the changes.
    fn change<T>(&self, change: impl FnOnce(&mut KnownNames) -> T) -> T {
        let mut names = lock(&self.0.names);
        let result = change(&mut names);
        for event in names.registry.take_events() {
            // There may be no subscriber.
            let _ = self.0.events.send(event);
        }
        drop(names);
        self.0.changes.send_replace(());
        result
    }

    pub(crate) fn watch_changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    pub(crate) fn slot(&self, name: &str) -> Option<Arc<SlotState>> {
        self.read(|names| names.slots.get(name).cloned())
    }

    pub(crate) fn withdraw(&self, slot: &SlotState) {
        if slot.close() {
            self.change(|names| {
                names.slots.remove(&slot.name);
                names.registry.remove_own(&slot.name);
            });
        }
    }

    pub(crate) fn set_node(&self, node: NodeNumber) {
        self.change(|names| names.registry.set_node(node));
    }

    /// The matching members, and a receiver of all later events.
    pub(crate) fn subscribe(
        &self,
        pattern: &str,
    ) -> (Vec<FlockMember>, broadcast::Receiver<FlockEvent>) {
        self.read(|names| (names.registry.matching(pattern), self.0.events.subscribe()))
    }

    /// Lists the partitions, and keeps them up to date until the result is dropped.
    pub(crate) fn subscribe_to_partitions(&self) -> Arc<()> {
        let subscription = Arc::clone(&self.0.partition_subscribers);
        self.refresh_partitions();
        subscription
    }

    pub(crate) fn has_partition_subscribers(&self) -> bool {
        Arc::strong_count(&self.0.partition_subscribers) > 1
    }

    pub(crate) fn partitions(&self) -> Option<&dyn PartitionActors> {
        self.0.partitions.get().map(|partitions| &**partitions)
    }

    /// Brings the members that are partitions up to date.
    pub(crate) fn refresh_partitions(&self) {
        let Some(partitions) = self.partitions() else { return };
        let member = |(log, number, node): (String, u32, _)| (partition_name(&log, number), node);
        // Under the lock, so that an older list cannot replace a newer one.
        self.change(|names| {
            names.registry.set_partitions(partitions.leaders().into_iter().map(member).collect());
        });
    }
}

/// Other nodes.
impl Messaging {
    /// Identifies this process.
    pub(crate) fn run(&self) -> u64 {
        self.0.run
    }

    pub(crate) fn calls(&self) -> &PendingCalls {
        &self.0.calls
    }

    pub(crate) fn peer(&self, node: NodeNumber) -> Arc<PeerSender> {
        let mut peers = lock(&self.0.peers);
        Arc::clone(peers.entry(node).or_insert_with(|| Arc::new(PeerSender::new(node))))
    }

    /// Notes a peer whose list is not known yet.
    pub(crate) fn expect(&self, peer: NodeNumber) {
        self.change(|names| *names.peers.entry(peer).or_insert(PeerContact::Expected));
    }

    /// The changes of this node's list. Waits up to `time_max` for the first.
    pub(crate) async fn page(&self, after: ListPosition, time_max: Duration) -> ListPage {
        let mut changes = self.watch_changes();
        let has_changed = |(): &()| self.read(|names| names.registry.own_position() != after);
        let _ = timeout(time_max, async { changes.wait_for(has_changed).await.is_ok() }).await;
        self.read(|names| names.registry.page(after))
    }

    pub(crate) fn position_of(&self, peer: NodeNumber) -> ListPosition {
        self.read(|names| names.registry.position_of(peer))
    }

    pub(crate) fn apply_page(&self, peer: NodeNumber, page: ListPage) {
        self.change(|names| {
            names.registry.apply(peer, page);
            names.peers.insert(peer, PeerContact::Reachable);
        });
    }

    pub(crate) fn set_unreachable(&self, peer: NodeNumber) {
        if self.read(|names| names.peers.get(&peer) == Some(&PeerContact::Reachable)) {
            self.change(|names| names.peers.insert(peer, PeerContact::Unreachable));
        }
    }

    /// Removes the names of a silent peer, and fails the calls to it.
    pub(crate) fn forget(&self, peer: NodeNumber) {
        self.change(|names| {
            names.registry.forget(peer);
            names.peers.insert(peer, PeerContact::Unreachable);
        });
        self.calls().fail_all(peer);
    }

    /// Ends the calls among these messages with `outcome`, and counts the other messages as lost.
    pub(crate) fn give_up(&self, messages: Vec<QueuedMessage>, outcome: impl Fn() -> CallOutcome) {
        for message in messages {
            match message.call {
                Some(call) => self.calls().finish(call, outcome()),
                None => drop(self.0.lost.fetch_add(1, Ordering::Relaxed)),
            }
        }
    }
}

impl fmt::Debug for Messaging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messaging").finish_non_exhaustive()
    }
}
