//! The client of the Obelisks. Clones share it, and it outlives the actors behind it: while they
//! restart, requests that need them fail with `unavailable`.
//!
//! ```text
//!  new_ids, causal_id ─▶ the node's own lane of ids; an Obelisk if it has none
//!  next_values ────────▶ leased counter: a range that this node has leased ─▶ an Obelisk
//!                        exact counter: the leader of the Obelisks
//!  everything else ────▶ an Obelisk
//! ```

use crate::allocator::{AllocatorMessage, AllocatorRegistryMessage};
use crate::call_counts::CallCounts;
use crate::directory_hub::DirectoryHub;
use crate::endpoint_pool::{EndpointPool, EndpointStatus, ObeliskEndpoint};
use crate::issuance::IssuanceSignal;
use crate::lane::{LaneHandle, LaneState};
use crate::membership::NodeMembership;
use crate::protocol::{ObeliskRequest, ObeliskResponse, ObeliskResult};
use crate::reachability::LastSeen;
use crate::retry_policy::RetryPolicy;
use crate::token_renewal::TokenRenewal;
use pyralog_cluster::Links;
use pyralog_env::{Clock, Entropy};
use pyralog_model::{ApiError, CounterNumber, ErrorCode};
use ractor::ActorRef;
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// The timeout of most calls to the Obelisks.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes the endpoint of an Obelisk at `host:port`.
pub type EndpointFactory = Arc<dyn Fn(&str) -> ObeliskEndpoint + Send + Sync>;

/// The arguments of `Pharaoh::new`.
#[derive(Debug)]
pub struct PharaohOptions {
    /// The Obelisks in order of preference. In a node of both roles, its own one is first.
    pub endpoints: Vec<ObeliskEndpoint>,
    /// Publishes this node's copy of the directory.
    pub hub: DirectoryHub,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// For random backoffs, tokens and ids.
    pub entropy: Arc<dyn Entropy>,
}

/// The client's state at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PharaohState {
    /// The Obelisks in order of preference.
    pub endpoints: Vec<EndpointStatus>,
    /// The node's registration, once an Obelisk has accepted it.
    pub membership: Option<NodeMembership>,
    /// The node's lane of ids.
    pub lane: LaneState,
    /// The last error of a background task, until the task succeeds.
    pub last_error: Option<ApiError>,
    /// Results of all calls since the start.
    pub calls: CallCounts,
    /// How often the node has renewed its start token.
    pub renewals: u64,
}

/// The running allocators. Each one adds itself.
type Allocators = HashMap<CounterNumber, ActorRef<AllocatorMessage>>;

/// The client of the Obelisks.
#[derive(Clone)]
pub struct Pharaoh(Arc<PharaohShared>);

pub(crate) struct PharaohShared {
    pub(crate) endpoints: EndpointPool,
    pub(crate) connect: OnceLock<EndpointFactory>,
    pub(crate) links: OnceLock<Links>,
    /// When each node was last seen to be up.
    pub(crate) last_up: Mutex<LastSeen>,
    pub(crate) hub: DirectoryHub,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) membership: watch::Sender<Option<NodeMembership>>,
    pub(crate) lane: LaneHandle,
    registry: Mutex<Option<ActorRef<AllocatorRegistryMessage>>>,
    allocators: Mutex<Allocators>,
    last_error: Mutex<Option<ApiError>>,
    pub(crate) issuance: Arc<IssuanceSignal>,
    /// Why this process must not issue any more.
    issuance_error: watch::Sender<Option<ApiError>>,
    renewal: Mutex<TokenRenewal>,
    pub(crate) renewals: AtomicU64,
    pub(crate) changed: watch::Sender<u64>,
}

impl PharaohShared {
    pub(crate) fn allocators(&self) -> MutexGuard<'_, Allocators> {
        self.allocators.lock().expect("no one panics holding references")
    }

    pub(crate) fn renewal(&self) -> MutexGuard<'_, TokenRenewal> {
        self.renewal.lock().expect("no one panics holding a token")
    }

    pub(crate) fn registry(&self) -> Option<ActorRef<AllocatorRegistryMessage>> {
        self.registry.lock().expect("no one panics holding a reference").clone()
    }

    pub(crate) fn set_registry(&self, registry: ActorRef<AllocatorRegistryMessage>) {
        *self.registry.lock().expect("no one panics holding a reference") = Some(registry);
    }

    pub(crate) fn notify_change(&self) {
        self.changed.send_modify(|changes| *changes += 1);
    }
}

impl Pharaoh {
    /// A client of the given Obelisks. Ids and leased counters also need the actors of
    /// `pharaoh_child`.
    pub fn new(options: PharaohOptions) -> Pharaoh {
        let PharaohOptions { endpoints, hub, clock, entropy } = options;
        let changed = watch::Sender::new(0);
        let issuance = Arc::<IssuanceSignal>::default();
        Pharaoh(Arc::new(PharaohShared {
            endpoints: EndpointPool::new(
                endpoints,
                Arc::clone(&clock),
                Arc::clone(&entropy),
                changed.clone(),
            ),
            connect: OnceLock::new(),
            links: OnceLock::new(),
            last_up: Mutex::default(),
            hub,
            lane: LaneHandle::new(Arc::clone(&clock), Arc::clone(&issuance)),
            clock,
            entropy,
            membership: watch::Sender::new(None),
            registry: Mutex::default(),
            allocators: Mutex::default(),
            last_error: Mutex::default(),
            issuance,
            issuance_error: watch::Sender::new(None),
            renewal: Mutex::default(),
            renewals: AtomicU64::new(0),
            changed,
        }))
    }

    /// From now on the client also calls the Obelisks that the directory lists, at the addresses
    /// that they advertise for `link`. Needs the actors of `pharaoh_child`. Only the first call has
    /// an effect.
    pub fn discover_obelisks(&self, connect: EndpointFactory) {
        if self.0.connect.set(connect).is_ok() {
            self.0.notify_change();
        }
    }

    /// Calls an Obelisk: any of them, or the leader if the request needs it. Repeats the request
    /// until it is answered or `timeout` has passed. During an outage that has lasted longer than
    /// `timeout` already, each call fails at once.
    ///
    /// # Errors
    /// - `obelisk-away`: no Obelisk has executed the request;
    /// - `timeout`: an Obelisk may have executed it;
    /// - `directory-diverged`: the Obelisk's directory is not the one that this node has
    ///   followed;
    /// - `unavailable`: this node has not read its copy of the directory yet;
    /// - any error that an Obelisk answers.
    pub async fn call(&self, request: ObeliskRequest, timeout: Duration) -> ObeliskResult {
        let request = self.with_directory_version(request, timeout).await?;
        let policy = RetryPolicy::of(&request, &self.0.hub.directory());
        self.0.endpoints.call(request, policy, timeout).await
    }

    /// Adds the version of this node's copy of the directory, so that an Obelisk with another
    /// directory refuses the request.
    pub(crate) async fn with_directory_version(
        &self,
        request: ObeliskRequest,
        timeout: Duration,
    ) -> Result<ObeliskRequest, ApiError> {
        if !request.needs_directory_version() {
            return Ok(request);
        }
        // A node with a lane of its own also has a copy of the directory.
        if self.0.lane.is_enabled() {
            self.0.hub.opened(timeout).await?;
        }
        let version = self.0.hub.directory().version();
        match version.index {
            0 => Ok(request),
            _ => Ok(ObeliskRequest::WithDirectoryVersion { version, request: Box::new(request) }),
        }
    }

    /// The client's state at this moment.
    pub fn state(&self) -> PharaohState {
        PharaohState {
            endpoints: self.0.endpoints.statuses(),
            membership: self.membership(),
            lane: self.0.lane.state(),
            last_error: self.issuance_error().or_else(|| self.last_error().clone()),
            calls: self.0.endpoints.counts(),
            renewals: self.0.renewals.load(Ordering::Relaxed),
        }
    }

    /// Changes when an endpoint is added, removed, goes up or down, when the node becomes a member,
    /// and when the lane's lease changes. The number has no meaning.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.0.changed.subscribe()
    }

    /// Publishes this node's copy of the directory.
    pub fn hub(&self) -> &DirectoryHub {
        &self.0.hub
    }

    /// The node's lane of ids, for writers that assign ids to records.
    pub fn lane(&self) -> LaneHandle {
        self.0.lane.clone()
    }

    pub(crate) fn shared(&self) -> &PharaohShared {
        &self.0
    }

    pub(crate) fn set_error(&self, error: &ApiError) {
        *self.last_error() = Some(error.clone());
    }

    pub(crate) fn clear_error(&self) {
        *self.last_error() = None;
    }

    /// Why this process must not issue any more: a copy of this running machine renewed the start
    /// token first, or a later start of the node has taken over.
    pub(crate) fn issuance_error(&self) -> Option<ApiError> {
        self.0.issuance_error.borrow().clone()
    }

    pub(crate) fn watch_issuance_error(&self) -> watch::Receiver<Option<ApiError>> {
        self.0.issuance_error.subscribe()
    }

    /// Stops issuing for the rest of the process.
    pub(crate) fn stop_issuing(&self, error: ApiError) {
        tracing::error!(%error, "this process issues no more ids and counter values");
        // The lane closes under the lock of the error, so no id is issued once the error is visible.
        self.0.issuance_error.send_modify(|current| {
            self.0.lane.close_forever();
            *current = Some(error);
        });
        self.0.notify_change();
    }

    /// `wait` times 0.5 to 1.5, so that nodes do not act in step.
    pub(crate) fn jittered(&self, wait: Duration) -> Duration {
        let millis = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).max(1);
        Duration::from_millis(millis / 2 + self.0.entropy.next_u64() % millis)
    }

    pub(crate) fn unexpected(response: &ObeliskResponse) -> ApiError {
        let message = format!("the Obelisk's response does not fit the request: {response:?}");
        ApiError::new(ErrorCode::Internal, message)
    }

    fn last_error(&self) -> MutexGuard<'_, Option<ApiError>> {
        self.0.last_error.lock().expect("no one panics holding an error")
    }
}

impl fmt::Debug for Pharaoh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pharaoh").field("state", &self.state()).finish_non_exhaustive()
    }
}
