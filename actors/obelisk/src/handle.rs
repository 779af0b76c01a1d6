//! The Obelisk as other code calls it: through `ObeliskHandle` within this process, and through
//! `ClientService` over the control link. The handle outlives the actors.

use crate::actor_slot::ObeliskActorSlot;
use crate::arena::ArenaMessage;
use crate::change_feed::ChangeFeedMessage;
use crate::counter_allocator::CounterAllocator;
use crate::id_generator::IdGenerator;
use crate::lease_clock::LeaseClock;
use crate::membership::MembershipMessage;
use crate::obelisk_clock::ObeliskClock;
use crate::obelisk_group::ObeliskGroup;
use crate::recent_commands::RecentCommandsLimits;
use crate::timestamp_oracle::TimestampOracle;
use pyralog_cluster::{LinkService, ServiceFuture};
use pyralog_consensus::{RaftGroup, RaftGroupId};
use pyralog_directory::{DIRECTORY_BYTES_MAX, Directory};
use pyralog_env::Clock;
use pyralog_model::StoreId;
use pyralog_pharaoh::{
    DirectoryHub, IssuanceGuard, ObeliskFuture, ObeliskRequest, ObeliskService, decode_request,
    encode_result,
};
use std::fmt;
use std::sync::{Arc, OnceLock};
use tokio::sync::Semaphore;

/// The bounds of an Obelisk.
#[derive(Debug, Clone)]
pub struct ObeliskLimits {
    /// Requests that may be under way.
    pub requests_max: usize,
    /// Nodes that may wait for a change of the directory.
    pub followers_max: usize,
    /// Commands of the directory that are kept in memory for nodes that follow it.
    pub commands_max: usize,
    /// The maximum size of these commands.
    pub commands_bytes_max: usize,
    /// The size of the directory at which additions are refused.
    pub directory_bytes_max: usize,
    /// The term of a lane's lease.
    pub lease_term_ms: u32,
}

impl Default for ObeliskLimits {
    fn default() -> ObeliskLimits {
        let RecentCommandsLimits { commands_max, bytes_max } = RecentCommandsLimits::default();
        ObeliskLimits {
            requests_max: 4_096,
            followers_max: 1_024,
            commands_max,
            commands_bytes_max: bytes_max,
            directory_bytes_max: DIRECTORY_BYTES_MAX,
            lease_term_ms: 600_000,
        }
    }
}

/// An Obelisk in this process. Clones are the same Obelisk. The handle exists before the actors;
/// until they serve, it answers `unavailable`.
#[derive(Clone)]
pub struct ObeliskHandle(Arc<ObeliskShared>);

pub(crate) struct ObeliskShared {
    pub(crate) store: StoreId,
    pub(crate) limits: ObeliskLimits,
    pub(crate) request_permits: Semaphore,
    pub(crate) follower_permits: Semaphore,
    pub(crate) issuance_guard: OnceLock<IssuanceGuard>,

    pub(crate) group: ObeliskGroup,
    pub(crate) change_feed: ObeliskActorSlot<ChangeFeedMessage>,
    pub(crate) membership: ObeliskActorSlot<MembershipMessage>,

    pub(crate) arena: ObeliskActorSlot<ArenaMessage>,
    pub(crate) producer_ids: CounterAllocator,
    pub(crate) epoch_labels: CounterAllocator,
    pub(crate) transaction_ids: CounterAllocator,
    /// Counters that users have created.
    pub(crate) counters: CounterAllocator,

    pub(crate) clock: ObeliskClock,
    pub(crate) lease_clock: LeaseClock,
    pub(crate) ids: IdGenerator,
    pub(crate) timestamps: TimestampOracle,
}

impl ObeliskHandle {
    /// The handle of the Obelisk with this data directory, without actors.
    pub fn new(store: StoreId, clock: Arc<dyn Clock>, limits: ObeliskLimits) -> ObeliskHandle {
        let ObeliskLimits { commands_max, commands_bytes_max: bytes_max, .. } = limits;
        let recent = RecentCommandsLimits { commands_max, bytes_max };
        let group = ObeliskGroup::new(
            RaftGroup::new(RaftGroupId::OBELISKS),
            recent,
            limits.directory_bytes_max,
        );
        let arena = ObeliskActorSlot::new("the arena of counters");
        let wall_clock = ObeliskClock::new(Arc::clone(&clock), group.state().hub().clone());
        let allocator = |name| CounterAllocator::new(name, arena.clone());
        let id_service = ObeliskActorSlot::new("the Obelisk's lane of ids");
        ObeliskHandle(Arc::new(ObeliskShared {
            store,
            request_permits: Semaphore::new(limits.requests_max),
            follower_permits: Semaphore::new(limits.followers_max),
            limits,
            issuance_guard: OnceLock::new(),
            change_feed: ObeliskActorSlot::new("the directory"),
            membership: ObeliskActorSlot::new("the membership of Obelisks"),
            producer_ids: allocator("the service of producer ids"),
            epoch_labels: allocator("the service of epochs"),
            transaction_ids: allocator("the service of transactions"),
            counters: allocator("the service of counters"),
            ids: IdGenerator::new(wall_clock.clone(), id_service, allocator("the count of ids")),
            timestamps: TimestampOracle::new(group.clone(), wall_clock.clone()),
            lease_clock: LeaseClock::new(clock),
            clock: wall_clock,
            arena,
            group,
        }))
    }

    /// The directory as it was replicated to this Obelisk.
    pub fn directory(&self) -> Arc<Directory> {
        self.hub().directory()
    }

    /// Publishes the directory, for a node without a copy of its own.
    pub fn hub(&self) -> DirectoryHub {
        self.0.group.state().hub().clone()
    }

    /// Why this Obelisk cannot work, from a failure of its actors until it has recovered. An Obelisk
    /// that only waits for the others has no failure.
    pub fn failure(&self) -> Option<String> {
        let ObeliskShared { group, membership, change_feed, arena, .. } = &*self.0;
        let actor =
            || membership.failure().or_else(|| change_feed.failure()).or_else(|| arena.failure());
        group.raft().failure().or_else(actor)
    }

    /// Sets the guard that this Obelisk asks before it issues anything, so that one of two running
    /// copies stops. Only the first call has an effect.
    pub fn set_issuance_guard(&self, guard: IssuanceGuard) {
        let _ = self.0.issuance_guard.set(guard);
    }

    pub(crate) fn shared(&self) -> &Arc<ObeliskShared> {
        &self.0
    }
}

impl ObeliskService for ObeliskHandle {
    fn call(&self, request: ObeliskRequest) -> ObeliskFuture {
        let shared = Arc::clone(&self.0);
        Box::pin(async move { shared.execute(request).await })
    }
}

impl fmt::Debug for ObeliskHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.directory().last_index();
        f.debug_struct("ObeliskHandle").field("index", &index).finish_non_exhaustive()
    }
}

/// Serves clients over the control link, under `CallServiceId::Obelisk`.
#[derive(Debug, Clone)]
pub struct ClientService(ObeliskHandle);

impl ClientService {
    /// A service that calls `obelisk`.
    pub fn new(obelisk: ObeliskHandle) -> ClientService {
        ClientService(obelisk)
    }
}

impl LinkService for ClientService {
    fn call(&self, body: Vec<u8>) -> ServiceFuture {
        let obelisk = self.0.clone();
        Box::pin(async move {
            let result = match decode_request(&body) {
                Ok(request) => obelisk.call(request).await,
                Err(error) => Err(error),
            };
            encode_result(&result)
        })
    }
}
