//! The context of all connections: the handles of logs and groups, the settings, and the memory
//! for requests and responses.

use crate::authorization::GuardedParts;
use crate::children::ProducerIdSource;
use crate::client_warnings::ClientWarnings;
use crate::connection::OldestOffsets;
use crate::kafka_errors::UNKNOWN_TOPIC_OR_PARTITION;
use crate::metrics::KafkaMetrics;
use crate::settings::{KafkaSettings, NamedListener};
use pyralog_access::Access;
use pyralog_shen::BrokerAddress;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// A fetch response may take this part of the free response memory, or [`FETCH_BYTES_MIN`] if
/// that is more.
const FETCH_MEMORY_DIVISOR: usize = 8;
const FETCH_BYTES_MIN: usize = 1 << 20;

/// The most bytes of metadata and assignments that the members of a group have.
const GROUP_RESPONSE_BYTES: usize = 16 << 20;

/// The fetch sessions of all connections may take this part of the memory for requests, in addition to it.
const SESSION_MEMORY_DIVISOR: usize = 4;

pub(crate) struct KafkaContext {
    pub guarded: GuardedParts,
    pub access: Access,
    pub producer_ids: Arc<dyn ProducerIdSource>,
    pub settings: KafkaSettings,
    pub metrics: KafkaMetrics,
    pub warnings: ClientWarnings,
    pub oldest_offsets: OldestOffsets,
    /// A permit for each byte of requests in flight.
    request_memory: Arc<Semaphore>,
    /// A permit for each byte of large responses. It is separate from `request_memory`, so that
    /// slow consumers do not block producers.
    response_memory: Arc<Semaphore>,
    /// A permit for each byte of fetch sessions.
    session_memory: Arc<Semaphore>,
    /// The number of fetch sessions so far.
    sessions: AtomicU32,
    /// Batches that may be decompressed at the same time for validation.
    decompressions: Semaphore,
}

/// Both ends of a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionAddresses {
    /// The address of this node that the client connected to.
    pub local: SocketAddr,
    pub client: SocketAddr,
}

impl KafkaContext {
    pub(crate) fn new(
        guarded: GuardedParts,
        access: Access,
        producer_ids: Arc<dyn ProducerIdSource>,
        settings: KafkaSettings,
        metrics: KafkaMetrics,
    ) -> KafkaContext {
        let (bytes, decompressions) = (settings.global_bytes_max, settings.decompressions_max);
        KafkaContext {
            guarded,
            access,
            producer_ids,
            settings,
            metrics,
            warnings: ClientWarnings::default(),
            oldest_offsets: OldestOffsets::default(),
            request_memory: Arc::new(Semaphore::new(bytes)),
            response_memory: Arc::new(Semaphore::new(bytes)),
            session_memory: Arc::new(Semaphore::new(bytes / SESSION_MEMORY_DIVISOR)),
            sessions: AtomicU32::new(0),
            decompressions: Semaphore::new(decompressions),
        }
    }

    /// Waits until a batch may be decompressed for validation.
    pub(crate) async fn acquire_decompression(&self) -> SemaphorePermit<'_> {
        self.decompressions.acquire().await.expect("the semaphore is never closed")
    }

    /// Waits for `bytes` of request memory. A request that is larger than all of it waits for
    /// all of it.
    pub(crate) async fn acquire_request_memory(&self, bytes: usize) -> OwnedSemaphorePermit {
        acquire_up_to(&self.request_memory, bytes, self.settings.global_bytes_max).await
    }

    /// Waits for `bytes` of response memory.
    pub(crate) async fn acquire_response_memory(&self, bytes: usize) -> OwnedSemaphorePermit {
        acquire_up_to(&self.response_memory, bytes, self.settings.global_bytes_max).await
    }

    /// Waits for memory for a response about groups, which may be a thousand times larger than
    /// its request. `KafkaResponse::with_permit` releases what the response does not need.
    pub(crate) async fn acquire_group_response_memory(
        &self,
        bytes_min: usize,
    ) -> OwnedSemaphorePermit {
        self.acquire_response_memory(bytes_min.max(GROUP_RESPONSE_BYTES)).await
    }

    /// Waits for memory for up to `bytes` of fetched records. The less memory is free, the less
    /// is granted, so that a few slow consumers do not block all others.
    pub(crate) async fn acquire_fetch_memory(&self, bytes: usize) -> OwnedSemaphorePermit {
        let share = self.response_memory.available_permits() / FETCH_MEMORY_DIVISOR;
        self.acquire_response_memory(bytes.min(share.max(FETCH_BYTES_MIN))).await
    }

    /// Response memory, if three quarters of it stay free.
    pub(crate) fn try_acquire_spare_response_memory(
        &self,
        bytes: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let is_spare = self.response_memory.available_permits()
            >= bytes + self.settings.global_bytes_max / 4 * 3;
        let permits = u32::try_from(bytes).ok().filter(|_| is_spare)?;
        Arc::clone(&self.response_memory).try_acquire_many_owned(permits).ok()
    }

    /// Memory for a fetch session, if it is free.
    pub(crate) fn try_acquire_session_memory(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.session_memory).try_acquire_many_owned(bytes.try_into().ok()?).ok()
    }

    /// A positive id for a fetch session.
    pub(crate) fn next_session_id(&self) -> i32 {
        (self.sessions.fetch_add(1, Ordering::Relaxed) % i32::MAX as u32) as i32 + 1
    }

    fn named_listener(&self, addresses: ConnectionAddresses) -> Option<&NamedListener> {
        self.settings.named_listeners.iter().find(|listener| listener.accepts(addresses.local))
    }

    /// The name of the listener that a client has used, if that has one.
    pub(crate) fn listener_name(&self, addresses: ConnectionAddresses) -> Option<&str> {
        self.named_listener(addresses).map(|listener| listener.name.as_str())
    }

    /// The host and port of this node for a client.
    pub(crate) fn advertised_address(&self, addresses: ConnectionAddresses) -> (String, u16) {
        let named = self.named_listener(addresses).map(|listener| &listener.advertised);
        match named.or(self.settings.advertised.as_ref()) {
            Some(address) => address.clone(),
            // An IPv4 client of a dual-stack socket does not know ::ffff:1.2.3.4.
            None => (addresses.local.ip().to_canonical().to_string(), addresses.local.port()),
        }
    }

    /// The error for a log or partition that is not in this node's copy of the directory. While the
    /// copy may lack some, the client gets `retriable` and asks again.
    pub(crate) fn unknown_log(&self, retriable: i16) -> i16 {
        match self.view().may_lack_logs() {
            true => retriable,
            false => UNKNOWN_TOPIC_OR_PARTITION,
        }
    }

    /// This node and the other brokers, without those that have been down for a while or lack the client's listener.
    pub(crate) fn brokers(&self, addresses: ConnectionAddresses) -> Vec<BrokerAddress> {
        let (host, port) = self.advertised_address(addresses);
        let view = self.view();
        let mut brokers = vec![BrokerAddress { node: view.node(), host, port, rack: view.rack() }];
        brokers.extend(view.recent_brokers(self.listener_name(addresses)));
        brokers
    }
}

/// Acquires `count` permits, or `count_max` if that is less. To wait for more permits than a
/// semaphore has would never end.
async fn acquire_up_to(
    semaphore: &Arc<Semaphore>,
    count: usize,
    count_max: usize,
) -> OwnedSemaphorePermit {
    let permits = u32::try_from(count.min(count_max)).unwrap_or(u32::MAX);
    semaphore.clone().acquire_many_owned(permits).await.expect("the semaphore is never closed")
}
