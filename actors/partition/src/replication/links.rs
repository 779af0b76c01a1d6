//! Streams between the copies of partitions. A node has one stream to each other node for what it
//! sends. All partitions share it.
//!
//! ```text
//!   Replica ── send ──▶ queue of the peer ──▶ stream ──▶ reader ──▶ actor of the partition
//! ```
//!
//! A message that cannot be sent is dropped. When there is a new stream, the replicas on both sides
//! get [`MemberEvent::Connected`], and begin again.

use super::ReplicaMessage;
use super::copy_rate::CopyRate;
use super::frame::{EncodedFrame, ReplicaFrame};
use super::replica::ReplicaEvent;
use crate::circles::link_endpoint;
use crate::partition::PartitionMessage;
use pyralog_behaviour::ChildSpec;
use pyralog_cluster::{Links, PeerStream, ServiceFuture, StreamService, StreamServiceId};
use pyralog_directory::Directory;
use pyralog_model::{PartitionId, StoreId};
use pyralog_ouroboros::{MemberEvent, MemberMessage};
use pyralog_pharaoh::DirectoryHub;
use ractor::ActorRef;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

/// Records that wait to be sent to one peer, in bytes.
const SEND_BYTES_MAX: usize = 64 << 20;
/// Received records that are not stored yet, in bytes.
const RECEIVE_BYTES_MAX: usize = 64 << 20;
/// Messages without records that wait to be sent to one peer. A peer that is this far behind must
/// begin again.
const QUEUE_MAX: usize = 100_000;
/// The buffers of a stream. Larger batches bypass them.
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
    partitions: RwLock<HashMap<PartitionId, ActorRef<PartitionMessage>>>,
    peers: Mutex<HashMap<StoreId, Arc<Peer>>>,
    peer_added: Notify,
    /// A permit for each byte of received records.
    receive_memory: Arc<Semaphore>,
    /// The number of the last stream from each peer. Earlier streams end.
    inbound: Mutex<HashMap<StoreId, u64>>,
    copy_rate: CopyRate,
}

/// Another node, as a receiver.
struct Peer {
    store: StoreId,
    queue: Mutex<SendQueue>,
    /// Wakes the task that writes to the stream.
    queued: Notify,
    /// A permit for each byte of records.
    memory: Arc<Semaphore>,
}

#[derive(Default)]
struct SendQueue {
    is_connected: bool,
    frames: VecDeque<EncodedFrame>,
}

/// Empties the queue of a peer when its stream ends, also by a panic or a stop of the task.
struct DisconnectOnDrop<'a>(&'a Peer);

impl Drop for DisconnectOnDrop<'_> {
    fn drop(&mut self) {
        *lock(&self.0.queue) = SendQueue::default();
    }
}

impl ReplicaLinks {
    /// Offers the service to other nodes. Streams are opened when [`replication_child`] runs.
    pub fn new(links: &Links, hub: DirectoryHub) -> ReplicaLinks {
        let shared = ReplicaLinks(Arc::new(SharedLinks {
            links: links.clone(),
            hub,
            partitions: RwLock::default(),
            peers: Mutex::default(),
            peer_added: Notify::new(),
            receive_memory: Arc::new(Semaphore::new(RECEIVE_BYTES_MAX)),
            inbound: Mutex::default(),
            copy_rate: CopyRate::default(),
        }));
        links.serve_streams(StreamServiceId::Replication, Arc::new(shared.clone()));
        shared
    }

    /// From now on the actor gets the messages for this partition.
    pub(crate) fn join(&self, id: PartitionId, actor: ActorRef<PartitionMessage>) {
        self.0.partitions.write().unwrap_or_else(PoisonError::into_inner).insert(id, actor);
    }

    /// The actor gets no further messages.
    pub(crate) fn leave(&self, id: PartitionId, actor: &ActorRef<PartitionMessage>) {
        let mut partitions = self.0.partitions.write().unwrap_or_else(PoisonError::into_inner);
        if partitions.get(&id).is_some_and(|present| present.get_id() == actor.get_id()) {
            partitions.remove(&id);
        }
    }

    /// Sends a message if there is a stream to the peer.
    pub(crate) fn send(&self, to: StoreId, partition: PartitionId, message: ReplicaMessage) {
        let peer = self.peer(to);
        let mut queue = lock(&peer.queue);
        if queue.frames.len() >= QUEUE_MAX {
            queue.is_connected = false;
        }
        if queue.is_connected {
            queue.frames.push_back(ReplicaFrame { partition, message }.encode());
        }
        drop(queue);
        peer.queued.notify_one();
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
                queue: Mutex::default(),
                queued: Notify::new(),
                memory: Arc::new(Semaphore::new(SEND_BYTES_MAX)),
            })
        });
        Arc::clone(peer)
    }

    /// There is a new stream to or from this peer.
    fn connected(&self, store: StoreId) {
        let partitions = self.0.partitions.read().unwrap_or_else(PoisonError::into_inner);
        for actor in partitions.values() {
            let event = ReplicaEvent::Member(MemberEvent::Connected(store));
            // The actor may have ended.
            let _ = actor.cast(PartitionMessage::Replicate(event));
        }
    }

    /// Keeps a stream to the peer.
    async fn keep_connected(self, peer: Arc<Peer>) {
        let mut interval = RECONNECT_INTERVAL_MIN;
        loop {
            // A node that was removed is not dialled any more.
            let is_listed =
                |directory: &Arc<Directory>| directory.node_of_store(peer.store).is_some();
            let _ = self.0.hub.watch().wait_for(is_listed).await;
            if let Some(stream) = self.connect(&peer).await {
                interval = RECONNECT_INTERVAL_MIN;
                tracing::info!(store = %peer.store, "connected to a node with copies");
                let error = self.write_frames(&peer, stream).await;
                tracing::info!(store = %peer.store, %error, "the connection to a node with copies ended");
            }
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(RECONNECT_INTERVAL_MAX);
        }
    }

    async fn connect(&self, peer: &Peer) -> Option<PeerStream> {
        let endpoint = link_endpoint(&self.0.hub.directory(), peer.store)?;
        match self.0.links.open_stream(&endpoint, StreamServiceId::Replication).await {
            // Another node may have taken over the address.
            Ok(stream) => (stream.peer().store == peer.store).then_some(stream),
            Err(error) => {
                tracing::debug!(store = %peer.store, %error, "cannot connect to a node with copies");
                None
            }
        }
    }

    /// Writes queued frames until the stream fails.
    async fn write_frames(&self, peer: &Peer, stream: PeerStream) -> std::io::Error {
        *lock(&peer.queue) = SendQueue { is_connected: true, frames: VecDeque::new() };
        let _disconnect = DisconnectOnDrop(peer);
        self.connected(peer.store);
        // The peer sends nothing on this stream. Reading ends when the stream does.
        let (mut reader, writer) = stream.into_split();
        let mut writer = BufWriter::with_capacity(BUFFER_BYTES, writer);
        loop {
            let frames = {
                let mut queue = lock(&peer.queue);
                if !queue.is_connected {
                    break std::io::Error::other("the node is too far behind");
                }
                std::mem::take(&mut queue.frames)
            };
            if frames.is_empty() {
                if let Err(error) = writer.flush().await {
                    break error;
                }
                tokio::select! {
                    () = peer.queued.notified() => continue,
                    _ = reader.read_u8() => break std::io::ErrorKind::ConnectionReset.into(),
                }
            }
            if let Err(error) = write_all(&mut writer, frames).await {
                break error;
            }
        }
    }

    /// Passes the messages of a stream to the partitions.
    async fn read_frames(&self, stream: PeerStream) {
        let store = stream.peer().store;
        let number = {
            let mut inbound = lock(&self.0.inbound);
            let last = inbound.entry(store).or_default();
            *last += 1;
            *last
        };
        self.connected(store);
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, stream);
        loop {
            let frame = match ReplicaFrame::read(&mut reader).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(error) => {
                    tracing::info!(%store, %error, "the connection from a node with copies ended");
                    return;
                }
            };
            if lock(&self.0.inbound).get(&store) != Some(&number) {
                return;
            }
            self.deliver(store, frame).await;
        }
    }

    async fn deliver(&self, from: StoreId, frame: ReplicaFrame) {
        let ReplicaFrame { partition, mut message } = frame;
        if let ReplicaMessage::Member(MemberMessage::Records { chunk, .. }) = &mut message {
            let bytes = chunk.payload.batches.iter().map(|batch| batch.bytes().len()).sum();
            let memory = reserve(&self.0.receive_memory, bytes, RECEIVE_BYTES_MAX).await;
            chunk.payload.memory = Some(memory);
        }
        let partitions = self.0.partitions.read().unwrap_or_else(PoisonError::into_inner);
        // A partition that does not run yet asks its peers when it starts.
        if let Some(actor) = partitions.get(&partition) {
            let event = match message {
                ReplicaMessage::Member(message) => {
                    ReplicaEvent::Member(MemberEvent::Received { from, message })
                }
                ReplicaMessage::Notice(notice) => ReplicaEvent::Notice { from, notice },
            };
            let _ = actor.cast(PartitionMessage::Replicate(event));
        }
    }
}

impl StreamService for ReplicaLinks {
    fn serve(&self, stream: PeerStream) -> ServiceFuture<()> {
        let links = self.clone();
        Box::pin(async move { links.read_frames(stream).await })
    }
}

/// The child that connects to the other nodes.
pub fn replication_child(links: &ReplicaLinks) -> ChildSpec {
    let links = links.clone();
    ChildSpec::task("replication", "replication", move |context| {
        let observed = links.clone();
        context.vitals().refresh_with(move |vitals| {
            let peers = lock(&observed.0.peers);
            let connected = peers.values().filter(|peer| lock(&peer.queue).is_connected).count();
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

async fn write_all(
    writer: &mut (impl tokio::io::AsyncWrite + Unpin),
    frames: VecDeque<EncodedFrame>,
) -> std::io::Result<()> {
    for frame in frames {
        frame.write(writer).await?;
    }
    Ok(())
}

async fn reserve(memory: &Arc<Semaphore>, bytes: usize, bytes_max: usize) -> OwnedSemaphorePermit {
    let permits = u32::try_from(bytes.min(bytes_max)).expect("the limit fits");
    Arc::clone(memory).acquire_many_owned(permits).await.expect("the semaphore is never closed")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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

    #[tokio::test]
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
        let replicas = ReplicaLinks::new(&links, hub);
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
