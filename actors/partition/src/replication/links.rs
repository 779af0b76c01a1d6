//! Streams between the copies of partitions. A node has up to eight streams to each other node for what it
//! sends. Each partition uses one of them: see `stream_slots`.
//!
//! ```text
//!   Replica ──▶ outbox of the peer ──▶ stream ──▶ reader ──▶ inbox of the replica
//! ```
//!
//! A message that cannot be sent is dropped. When there is a new stream, its replicas on both sides
//! get [`MemberEvent::Connected`], and begin again.

use super::ReplicaMessage;
use super::copy_rate::CopyRate;
use super::frame::ReplicaFrame;
use super::inbox::ReplicaInbox;
use super::outbox::{Outbox, Urgency, lock};
use super::replica::ReplicaEvent;
use super::stream_slots::{STREAMS_MAX, StreamSlots, slot_of};
use crate::circles::link_endpoint;
use crate::store::{AppendObserver, TurnThread};
use futures::poll;
use pyralog_behaviour::ChildSpec;
use pyralog_cluster::{
    LinkRefusal, Links, PeerStream, ServiceFuture, StreamError, StreamService, StreamServiceId,
};
use pyralog_directory::Directory;
use pyralog_model::{PartitionId, StoreId};
use pyralog_ouroboros::{MemberEvent, MemberMessage};
use pyralog_pharaoh::DirectoryHub;
use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet};

/// Records that wait to be sent to one peer, in bytes.
const SEND_BYTES_MAX: usize = 64 << 20;
/// Received records that wait for the committer, in bytes.
const RECEIVE_BYTES_MAX: usize = 64 << 20;
/// What a received message with records takes beside its batches.
const MESSAGE_BYTES: usize = 1 << 10;
/// Received records are committed at this size, although more are arriving.
const UNFLUSHED_BYTES_MAX: usize = 1 << 20;
/// The buffer of a reader. Larger batches bypass it.
const BUFFER_BYTES: usize = 64 << 10;

/// The wait before the next attempt to connect doubles within these bounds.
const RECONNECT_INTERVAL_MIN: Duration = Duration::from_millis(20);
const RECONNECT_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The handle on the streams. Clones share everything.
#[derive(Clone)]
pub struct ReplicaLinks(Arc<SharedLinks>);

struct SharedLinks {
    links: Links,
    hub: DirectoryHub,
    partitions: RwLock<HashMap<PartitionId, Arc<ReplicaInbox>>>,
    peers: Mutex<BTreeMap<StoreId, Arc<Peer>>>,
    /// The outboxes with messages for the next flush.
    unflushed: Mutex<Vec<Arc<Outbox>>>,
    peer_added: Notify,
    /// A permit for each byte of received records.
    receive_memory: Arc<Semaphore>,
    /// For each peer and slot, the number of the last stream. Earlier streams end.
    inbound: Mutex<HashMap<StoreId, [u64; STREAMS_MAX]>>,
    copy_rate: CopyRate,
    /// The threads of the readers. Each ends with its last stream.
    threads: Mutex<Vec<Weak<TurnThread>>>,
    threads_max: usize,
}

/// Another node, as a receiver.
struct Peer {
    store: StoreId,
    /// One for each stream.
    outboxes: Vec<Arc<Outbox>>,
    /// The number of them that are used. An earlier release accepts only one stream.
    streams: AtomicUsize,
    /// A permit for each byte of records.
    memory: Arc<Semaphore>,
}

/// The messages that a reader has delivered since its last flush. Their records form one commit group.
#[derive(Default)]
struct Deliveries {
    last_inbox: Option<Arc<ReplicaInbox>>,
    bytes: usize,
}

impl Deliveries {
    fn flush(&mut self) {
        self.bytes = 0;
        if let Some(inbox) = self.last_inbox.take() {
            inbox.flush();
        }
    }

    /// Flushes if the future must wait.
    async fn wait_for<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        if let Poll::Ready(output) = poll!(&mut future) {
            return output;
        }
        self.flush();
        future.await
    }
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        self.flush();
    }
}

impl ReplicaLinks {
    /// Offers the service to other nodes. Streams are opened when [`replication_child`] runs.
    /// Up to `threads_max` threads read the streams of other nodes.
    pub fn new(links: &Links, hub: DirectoryHub, threads_max: usize) -> ReplicaLinks {
        let shared = ReplicaLinks(Arc::new(SharedLinks {
            links: links.clone(),
            hub,
            partitions: RwLock::default(),
            peers: Mutex::default(),
            unflushed: Mutex::default(),
            peer_added: Notify::new(),
            receive_memory: Arc::new(Semaphore::new(RECEIVE_BYTES_MAX)),
            inbound: Mutex::default(),
            copy_rate: CopyRate::default(),
            threads: Mutex::default(),
            threads_max,
        }));
        for (service, has_header) in
            [(StreamServiceId::Replication, false), (StreamServiceId::ReplicationSlots, true)]
        {
            links.serve_streams(
                service,
                Arc::new(InboundStreams { links: shared.clone(), has_header }),
            );
        }
        shared
    }

    /// From now on the inbox gets the messages for this partition.
    pub(super) fn join(&self, id: PartitionId, inbox: Arc<ReplicaInbox>) {
        self.0.partitions.write().unwrap_or_else(PoisonError::into_inner).insert(id, inbox);
    }

    /// The inbox gets no further messages.
    pub(super) fn leave(&self, id: PartitionId, inbox: &Weak<ReplicaInbox>) {
        let mut partitions = self.0.partitions.write().unwrap_or_else(PoisonError::into_inner);
        if partitions.get(&id).is_some_and(|current| Arc::as_ptr(current) == inbox.as_ptr()) {
            partitions.remove(&id);
        }
    }

    /// Sends a message if there is a stream to the peer.
    pub(crate) fn send(&self, to: StoreId, partition: PartitionId, message: ReplicaMessage) {
        self.queue(to, partition, message, Urgency::NextFlush);
        self.flush_soon();
    }

    /// Queues a message if there is a stream to the peer.
    pub(super) fn queue(
        &self,
        to: StoreId,
        partition: PartitionId,
        message: ReplicaMessage,
        urgency: Urgency,
    ) {
        let peer = self.peer(to);
        let slots = StreamSlots::of(partition, peer.streams.load(Ordering::Acquire));
        let outbox = &peer.outboxes[slots.index];
        outbox.queue(ReplicaFrame { partition, message }.encode(), urgency);
        if urgency == Urgency::NextFlush {
            let mut unflushed = lock(&self.0.unflushed);
            if !unflushed.iter().any(|known| Arc::ptr_eq(known, outbox)) {
                unflushed.push(Arc::clone(outbox));
            }
        }
    }

    /// Sends the queued messages, on this thread if that is quick.
    pub(super) fn flush(&self) {
        let outboxes = std::mem::take(&mut *lock(&self.0.unflushed));
        outboxes.iter().for_each(|outbox| outbox.flush());
    }

    /// Leaves the queued messages to the tasks of the streams, which combine those of many actors.
    pub(super) fn flush_soon(&self) {
        lock(&self.0.unflushed).drain(..).for_each(|outbox| outbox.flush_soon());
    }

    /// Memory for records to this peer, if it is free.
    pub(crate) fn try_reserve(&self, to: StoreId, bytes: u32) -> Option<OwnedSemaphorePermit> {
        let permits = bytes.min(SEND_BYTES_MAX as u32);
        Arc::clone(&self.peer(to).memory).try_acquire_many_owned(permits).ok()
    }

    /// Waits for memory for records to this peer.
    pub(crate) async fn reserve(&self, to: StoreId, bytes: u32) -> OwnedSemaphorePermit {
        reserve(&self.peer(to).memory, bytes as usize, SEND_BYTES_MAX).await
    }

    /// Limits what is sent to the new replicas of moves.
    pub(crate) fn copy_rate(&self) -> &CopyRate {
        &self.0.copy_rate
    }

    fn peer(&self, store: StoreId) -> Arc<Peer> {
        let mut peers = lock(&self.0.peers);
        let peer = peers.entry(store).or_insert_with(|| {
            self.0.peer_added.notify_one();
            Arc::new(Peer {
                store,
                outboxes: (0..StreamSlots::count_for(self.0.threads_max))
                    .map(|_| Arc::default())
                    .collect(),
                streams: AtomicUsize::new(1),
                memory: Arc::new(Semaphore::new(SEND_BYTES_MAX)),
            })
        });
        Arc::clone(peer)
    }

    /// There is a new stream to or from this peer.
    fn connected(&self, store: StoreId, slots: StreamSlots) {
        let partitions = self.0.partitions.read().unwrap_or_else(PoisonError::into_inner);
        for (_, inbox) in partitions.iter().filter(|(id, _)| slots.has_slot(slot_of(**id))) {
            inbox.deliver(ReplicaEvent::Member(MemberEvent::Connected(store)));
        }
    }

    /// Keeps streams to the peer. If it accepts only one, the next attempt asks again, because it may be upgraded.
    async fn keep_connected(self, peer: Arc<Peer>) {
        let mut interval = RECONNECT_INTERVAL_MIN;
        loop {
            if peer.outboxes.len() > 1 {
                self.keep_streams_connected(&peer).await;
            }
            peer.streams.store(1, Ordering::Release);
            self.connect_once(&peer, StreamSlots::ALL, &mut interval).await;
        }
    }

    /// Returns if the peer does not offer several streams.
    async fn keep_streams_connected(&self, peer: &Arc<Peer>) {
        peer.streams.store(peer.outboxes.len(), Ordering::Release);
        let mut tasks = JoinSet::new();
        for slots in StreamSlots::all(peer.outboxes.len()) {
            let (links, peer, mut interval) =
                (self.clone(), Arc::clone(peer), RECONNECT_INTERVAL_MIN);
            tasks.spawn(
                async move { while links.connect_once(&peer, slots, &mut interval).await {} },
            );
        }
        if let Some(Err(Ok(panic))) =
            tasks.join_next().await.map(|it| it.map_err(JoinError::try_into_panic))
        {
            std::panic::resume_unwind(panic);
        }
        tasks.shutdown().await;
    }

    /// Serves a stream until it ends, and pauses. Returns false if the peer does not offer its service.
    async fn connect_once(&self, peer: &Peer, slots: StreamSlots, interval: &mut Duration) -> bool {
        // A node that was removed is not dialled any more.
        let is_listed = |directory: &Arc<Directory>| directory.node_of_store(peer.store).is_some();
        let _ = self.0.hub.watch().wait_for(is_listed).await;
        let (store, stream) = (peer.store, slots.index);
        let is_offered = match self.connect(store, slots).await {
            Ok(connected) => {
                *interval = RECONNECT_INTERVAL_MIN;
                tracing::info!(%store, stream, "connected to a node with copies");
                let error =
                    peer.outboxes[stream].serve(connected, || self.connected(store, slots)).await;
                tracing::info!(%store, stream, %error, "the connection to a node with copies ended");
                true
            }
            Err(error) => {
                tracing::debug!(%store, stream, %error, "cannot connect to a node with copies");
                error != StreamError::Refused(LinkRefusal::NoSuchService)
            }
        };
        tokio::time::sleep(*interval).await;
        *interval = (*interval * 2).min(RECONNECT_INTERVAL_MAX);
        is_offered
    }

    async fn connect(&self, store: StoreId, slots: StreamSlots) -> Result<PeerStream, StreamError> {
        let unreachable = |cause: &str| StreamError::Unreachable(cause.to_owned());
        let endpoint = link_endpoint(&self.0.hub.directory(), store)
            .ok_or_else(|| unreachable("it has no address"))?;
        let service = match slots {
            StreamSlots::ALL => StreamServiceId::Replication,
            _ => StreamServiceId::ReplicationSlots,
        };
        let mut stream = self.0.links.open_stream(&endpoint, service).await?;
        if stream.peer().store != store {
            return Err(unreachable("another node has its address"));
        }
        if slots != StreamSlots::ALL {
            let sent = stream.write_all(&slots.encode()).await.and(stream.flush().await);
            sent.map_err(|error| unreachable(&error.to_string()))?;
        }
        Ok(stream)
    }

    /// Passes the messages of a stream to the partitions.
    async fn read_frames(&self, stream: PeerStream, slots: StreamSlots) {
        let store = stream.peer().store;
        let number = {
            let mut inbound = lock(&self.0.inbound);
            let last = inbound.entry(store).or_default();
            let number = last.iter().max().unwrap_or(&0) + 1;
            (0..STREAMS_MAX)
                .filter(|slot| slots.has_slot(*slot))
                .for_each(|slot| last[slot] = number);
            number
        };
        self.connected(store, slots);
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, stream);
        let mut deliveries = Deliveries::default();
        loop {
            let frame = match deliveries.wait_for(ReplicaFrame::read(&mut reader)).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(error) => {
                    tracing::info!(%store, %error, "the connection from a node with copies ended");
                    return;
                }
            };
            if lock(&self.0.inbound)[&store][slot_of(frame.partition)] != number {
                return;
            }
            self.deliver(store, frame, &mut deliveries).await;
        }
    }

    async fn deliver(&self, from: StoreId, frame: ReplicaFrame, deliveries: &mut Deliveries) {
        let ReplicaFrame { partition, mut message } = frame;
        if let ReplicaMessage::Member(MemberMessage::Records { chunk, .. }, _) = &mut message {
            let bytes = chunk.payload.bytes() + MESSAGE_BYTES;
            let memory = reserve(&self.0.receive_memory, bytes, RECEIVE_BYTES_MAX);
            chunk.payload.memory = Some(deliveries.wait_for(memory).await);
            deliveries.bytes += bytes;
        }
        let inbox = self
            .0
            .partitions
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&partition)
            .cloned();
        // A partition that does not run yet asks its peers when it starts.
        if let Some(inbox) = inbox {
            let event = match message {
                ReplicaMessage::Member(message, sample) => {
                    if let Some(sample) = sample {
                        inbox.deliver(ReplicaEvent::SampleReceived(sample));
                    }
                    ReplicaEvent::Member(MemberEvent::Received { from, message })
                }
                ReplicaMessage::Notice(notice) => ReplicaEvent::Notice { from, notice },
            };
            inbox.deliver(event);
            deliveries.last_inbox = Some(inbox);
        }
        if deliveries.bytes >= UNFLUSHED_BYTES_MAX {
            deliveries.flush();
        }
    }
}

struct InboundStreams {
    links: ReplicaLinks,
    /// A stream begins with its slots. Otherwise it carries all partitions.
    has_header: bool,
}

impl StreamService for InboundStreams {
    fn serve(&self, mut stream: PeerStream) -> ServiceFuture<()> {
        let (links, has_header) = (self.links.clone(), self.has_header);
        Box::pin(async move {
            let mut header = StreamSlots::ALL.encode();
            if (!has_header || stream.read_exact(&mut header).await.is_ok())
                && let Some(slots) = StreamSlots::decode(header)
            {
                links.read_frames(stream, slots).await;
            }
        })
    }

    /// A new thread while there are few, and otherwise the one with the fewest streams.
    fn runtime(&self) -> Option<Arc<dyn AsRef<Handle> + Send + Sync>> {
        let mut threads = lock(&self.links.0.threads);
        threads.retain(|thread| thread.strong_count() > 0);
        if threads.len() < self.links.0.threads_max
            && let Ok(started) = TurnThread::for_replicas().map(Arc::new)
        {
            threads.push(Arc::downgrade(&started));
            return Some(started);
        }
        Some(threads.iter().min_by_key(|thread| thread.strong_count())?.upgrade()?)
    }
}

/// The child that connects to the other nodes.
pub fn replication_child(links: &ReplicaLinks) -> ChildSpec {
    let links = links.clone();
    ChildSpec::task("replication", "replication", move |context| {
        let observed = links.clone();
        context.vitals().refresh_with(move |vitals| {
            let peers = lock(&observed.0.peers);
            let connected = peers.values().filter(|peer| peer.outboxes[0].is_connected()).count();
            vitals.set_detail("nodes", peers.len().to_string());
            vitals.set_detail("connected", connected.to_string());
        });
        let links = links.clone();
        Ok(async move {
            let mut tasks = JoinSet::new();
            let mut known: Vec<StoreId> = Vec::new();
            loop {
                let peers: Vec<Arc<Peer>> = lock(&links.0.peers).values().cloned().collect();
                for peer in peers {
                    if !known.contains(&peer.store) {
                        known.push(peer.store);
                        tasks.spawn(links.clone().keep_connected(peer));
                    }
                }
                tokio::select! {
                    () = links.0.peer_added.notified() => {}
                    // A task ends only by a panic. The supervisor then connects to all nodes again.
                    Some(ended) = tasks.join_next() => ended?,
                }
            }
        })
    })
}

async fn reserve(memory: &Arc<Semaphore>, bytes: usize, bytes_max: usize) -> OwnedSemaphorePermit {
    let permits = u32::try_from(bytes.min(bytes_max)).expect("the limit fits");
    // Unlike the wait, this never yields to other tasks in the middle of a commit group.
    if let Ok(reserved) = Arc::clone(memory).try_acquire_many_owned(permits) {
        return reserved;
    }
    Arc::clone(memory).acquire_many_owned(permits).await.expect("the semaphore is never closed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_behaviour::{Supervisor, SupervisorSpec};
    use pyralog_cluster::{
        Cookie, LinkArguments, LinkIdentity, LinkSettings, SimulatedNetwork, SimulatedSocket,
        link_child,
    };
    use pyralog_directory::{DirectoryCommand, Roles};
    use pyralog_env::{RealClock, RealEntropy};
    use pyralog_model::{BootNumber, ClusterId, NodeName};
    use std::net::SocketAddr;
    use tokio::sync::watch;

    /// Counts the attempts to connect, and panics in the first one.
    struct PanickingNetwork(watch::Sender<u32>);

    impl SimulatedNetwork for PanickingNetwork {
        fn connect(
            &self,
            _: SocketAddr,
        ) -> ServiceFuture<std::io::Result<Box<dyn SimulatedSocket>>> {
            self.0.send_modify(|attempts| *attempts += 1);
            let attempts = *self.0.borrow();
            assert!(attempts > 1, "the first attempt panics");
            Box::pin(std::future::pending())
        }

        fn accept(&self) -> ServiceFuture<(Box<dyn SimulatedSocket>, SocketAddr)> {
            Box::pin(std::future::pending())
        }
    }

    #[pyralog_scheduler::test]
    async fn a_peer_is_dialled_again_after_a_panic() {
        let (peer, mut directory) = (StoreId(2), Directory::default());
        let (name, advertised) =
            (NodeName("p2".into()), [("link".into(), "192.0.2.2:7070".into())].into());
        directory.apply(1, &DirectoryCommand::FoundCluster { cluster: ClusterId(1) }).unwrap();
        directory
            .apply(2, &DirectoryCommand::RegisterNode { name, store: peer, advertised })
            .unwrap();
        let hub = DirectoryHub::not_serving();
        hub.publish(Arc::new(directory));
        let (clock, (counter, mut attempts)) = (Arc::new(RealClock::new()), watch::channel(0));
        let settings = LinkSettings {
            identity: LinkIdentity {
                cluster: None,
                node: None,
                store: StoreId(1),
                boot: BootNumber(1),
                roles: Roles::BOTH,
            },
            cookie: Cookie::from_bytes([1; 32]),
            clock: clock.clone(),
            entropy: Arc::new(RealEntropy),
        };
        let links = Links::simulated(settings, Arc::new(PanickingNetwork(counter)));
        let replicas = ReplicaLinks::new(&links, hub, 1);
        let children =
            vec![link_child(LinkArguments { links, listener: None }), replication_child(&replicas)];
        let _root = Supervisor::start("node", SupervisorSpec::one_for_one(children), clock, None)
            .await
            .unwrap();
        replicas.peer(peer);
        let second = tokio::time::timeout(
            Duration::from_secs(30),
            attempts.wait_for(|attempts| *attempts > 1),
        );
        assert!(second.await.is_ok(), "the peer is not dialled again");
    }
}
