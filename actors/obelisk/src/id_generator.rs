//! Scarab ids from the Obelisk's own lane, for clients without a lane. Ids are generated without an
//! actor. `IdService` keeps the lease and the durable bound ahead of them.

mod service;

pub(crate) use service::{IdService, IdServiceArguments, IdServiceMessage};

use crate::actor_slot::ObeliskActorSlot;
use crate::counter_allocator::CounterAllocator;
use crate::obelisk_clock::ObeliskClock;
use pyralog_counter::{LaneIdError, LaneIdGenerator};
use pyralog_model::{ApiError, CounterNumber, ErrorCode, LogicalTime, ScarabId};
use pyralog_pharaoh::last_time_up_to;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

/// The maximum number of ids in one request: half a second of a lane.
pub(crate) const IDS_MAX: u32 = 4_000_000;
/// How far ids may be ahead of the clock.
const AHEAD_MS: u64 = 1_000;
/// How often concurrent requests may be faster, or a wait for the clock may be repeated.
const ATTEMPTS_MAX: usize = 16;

/// Clones share the lane.
#[derive(Clone)]
pub(crate) struct IdGenerator(Arc<GeneratorShared>);

struct GeneratorShared {
    clock: ObeliskClock,
    service: ObeliskActorSlot<IdServiceMessage>,
    lane: RwLock<Option<Arc<LaneIdGenerator>>>,
    /// The service was asked to prepare more ids, and has not finished.
    prepare_requested: AtomicBool,
    issued: AtomicU64,
    /// Counter #5, which shows users how many ids the Obelisks have issued.
    id_count: CounterAllocator,
    /// Issued ids that are not in `id_count` yet.
    uncounted: AtomicU64,
}

impl IdGenerator {
    pub(crate) fn new(
        clock: ObeliskClock,
        service: ObeliskActorSlot<IdServiceMessage>,
        id_count: CounterAllocator,
    ) -> IdGenerator {
        IdGenerator(Arc::new(GeneratorShared {
            clock,
            service,
            lane: RwLock::default(),
            prepare_requested: AtomicBool::new(false),
            issued: AtomicU64::new(0),
            id_count,
            uncounted: AtomicU64::new(0),
        }))
    }

    /// Generates `count` consecutive ids that are later than `after`, and returns the first.
    pub(crate) async fn generate(
        &self,
        count: u32,
        after: Option<ScarabId>,
    ) -> Result<ScarabId, ApiError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(lane) = self.lane() else {
                self.prepare().await?;
                continue;
            };
            let now = self.0.clock.now();
            let after = after.map_or(LogicalTime(0), |id| last_time_up_to(id, lane.lane()));
            if after > now.plus_ms(AHEAD_MS) {
                let ahead_ms = after.unix_ms() - now.unix_ms();
                return Err(ApiError::from(&LaneIdError::Ahead { ahead_ms }));
            }
            match lane.claim_after(now, after, count) {
                Ok(first) => {
                    self.record(count);
                    if lane.needs_raise(now) || lane.needs_lease(now) {
                        self.request_prepare();
                    }
                    return Ok(first);
                }
                Err(LaneIdError::Ahead { ahead_ms }) => {
                    let wait_ms = ahead_ms.saturating_sub(AHEAD_MS).clamp(1, AHEAD_MS);
                    tokio::time::sleep(Duration::from_millis(wait_ms)).await;
                }
                Err(LaneIdError::NotDurable { .. } | LaneIdError::Exhausted { .. }) => {
                    self.prepare().await?;
                }
            }
        }
        let message = "too many ids are requested at once; try again, or ask a Pyramid";
        Err(ApiError::new(ErrorCode::Overloaded, message))
    }

    fn record(&self, count: u32) {
        let count = u64::from(count);
        self.0.issued.fetch_add(count, Ordering::Relaxed);
        self.0.uncounted.fetch_add(count, Ordering::Relaxed);
        self.update_id_count();
    }

    /// Returns when the service has a lease and a durable bound, or an error.
    async fn prepare(&self) -> Result<(), ApiError> {
        self.0.service.call(|reply| IdServiceMessage::Prepare { reply: Some(reply) }).await
    }

    fn request_prepare(&self) {
        if !self.0.prepare_requested.swap(true, Ordering::Relaxed) {
            self.0.service.cast(IdServiceMessage::Prepare { reply: None });
        }
    }
}

/// For the service.
impl IdGenerator {
    /// How many ids this process has issued.
    fn issued(&self) -> u64 {
        self.0.issued.load(Ordering::Relaxed)
    }

    fn lane(&self) -> Option<Arc<LaneIdGenerator>> {
        self.0.lane.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn clock(&self) -> &ObeliskClock {
        &self.0.clock
    }

    fn service(&self) -> &ObeliskActorSlot<IdServiceMessage> {
        &self.0.service
    }

    fn id_count(&self) -> &CounterAllocator {
        &self.0.id_count
    }

    /// Replaces the lane. The earlier lane issues no more ids.
    fn install(&self, lane: Option<LaneIdGenerator>) {
        let mut current = self.0.lane.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(earlier) = current.take() {
            earlier.retire();
        }
        *current = lane.map(Arc::new);
    }

    /// The next `request_prepare` reaches the service again.
    fn prepare_done(&self) {
        self.0.prepare_requested.store(false, Ordering::Relaxed);
    }

    /// Adds the issued ids to the counter if that is possible without waiting. Otherwise requests
    /// a raise of the counter: there may be no leader to get values from.
    fn update_id_count(&self) {
        let count = self.0.uncounted.swap(0, Ordering::Relaxed);
        if count > 0 && self.0.id_count.try_claim(CounterNumber::SCARAB_IDS, count).is_none() {
            self.0.uncounted.fetch_add(count, Ordering::Relaxed);
            self.0.id_count.request_raise(CounterNumber::SCARAB_IDS, count);
        }
    }

    /// As `update_id_count`, but waits for the raise.
    async fn finish_id_count(&self) {
        let count = self.0.uncounted.swap(0, Ordering::Relaxed);
        if count > 0 && self.0.id_count.claim(CounterNumber::SCARAB_IDS, count).await.is_err() {
            self.0.uncounted.fetch_add(count, Ordering::Relaxed);
        }
    }
}
