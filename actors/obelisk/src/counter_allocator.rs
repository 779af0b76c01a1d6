//! Issues values of counters. The allocator outlives the service that opens and closes it, and
//! claims do not pass through an actor.
//!
//! A claim holds the allocator's lock for reading. So after `close` no claim is under way, and the
//! arena can be closed.

use crate::actor_slot::ObeliskActorSlot;
use crate::arena::ArenaMessage;
use pyralog_counter::{ClaimError, CounterHandle, RaiseRequest};
use pyralog_model::{ApiError, CounterNumber, ErrorCode};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The size of each half of the cache.
const HALF_CACHE_MAX: usize = 8_192;
/// How often concurrent claims may take the values of a raise first.
const ATTEMPTS_MAX: usize = 64;

/// Clones are the same allocator.
#[derive(Clone)]
pub(crate) struct CounterAllocator(Arc<AllocatorShared>);

struct AllocatorShared {
    /// The name in errors.
    name: &'static str,
    arena: ObeliskActorSlot<ArenaMessage>,
    cache: RwLock<AllocatorCache>,
    claims: AtomicU64,
    issued: AtomicU64,
}

/// The counters that were used lately.
#[derive(Default)]
struct AllocatorCache {
    is_open: bool,
    /// Grows with each `open`. A handle that was requested before belongs to an earlier arena.
    generation: u64,
    newer: HashMap<CounterNumber, CachedCounter>,
    older: HashMap<CounterNumber, CachedCounter>,
}

struct CachedCounter {
    handle: CounterHandle,
    /// A raise was requested ahead of the demand, and has not come yet.
    raise_requested: AtomicBool,
}

enum ClaimAttempt {
    Claimed(u64),
    NotCached { generation: u64 },
    NeedsRaise,
    Refused(ApiError),
}

impl CounterAllocator {
    pub(crate) fn new(
        name: &'static str,
        arena: ObeliskActorSlot<ArenaMessage>,
    ) -> CounterAllocator {
        CounterAllocator(Arc::new(AllocatorShared {
            name,
            arena,
            cache: RwLock::default(),
            claims: AtomicU64::new(0),
            issued: AtomicU64::new(0),
        }))
    }

    pub(crate) fn open(&self) {
        let mut cache = self.cache_mut();
        let generation = cache.generation + 1;
        *cache = AllocatorCache { is_open: true, generation, ..AllocatorCache::default() };
    }

    /// Issues nothing after this, until the next `open`.
    pub(crate) fn close(&self) {
        let mut cache = self.cache_mut();
        *cache = AllocatorCache { generation: cache.generation, ..AllocatorCache::default() };
    }

    /// Claims `count` consecutive values and returns the first. Waits if the bound has to be
    /// raised.
    pub(crate) async fn claim(&self, counter: CounterNumber, count: u64) -> Result<u64, ApiError> {
        self.claim_if(counter, count, &|_| true).await
    }

    /// As `claim`, but only from the counter's last range. `last_allocated` returns the end of that
    /// range, which may belong to another Obelisk. The rest of an earlier range is skipped.
    pub(crate) async fn claim_in_last_range(
        &self,
        counter: CounterNumber,
        count: u64,
        last_allocated: &(dyn Fn() -> u64 + Sync),
    ) -> Result<u64, ApiError> {
        self.claim_if(counter, count, &|bound| bound == last_allocated()).await
    }

    async fn claim_if(
        &self,
        counter: CounterNumber,
        count: u64,
        is_allowed: &(dyn Fn(u64) -> bool + Sync),
    ) -> Result<u64, ApiError> {
        for _ in 0..ATTEMPTS_MAX {
            match self.attempt(counter, count, is_allowed) {
                ClaimAttempt::Claimed(first) => return Ok(first),
                ClaimAttempt::Refused(error) => return Err(error),
                ClaimAttempt::NotCached { generation } => {
                    self.load(counter, generation).await?;
                }
                ClaimAttempt::NeedsRaise => self.raise(RaiseRequest { counter, count }).await?,
            }
        }
        let message = format!("{} has too many concurrent claims; try again", self.0.name);
        Err(ApiError::new(ErrorCode::Overloaded, message))
    }

    /// Gets values for a counter without claiming any.
    pub(crate) async fn preallocate(&self, counter: CounterNumber) -> Result<(), ApiError> {
        self.raise(RaiseRequest { counter, count: 0 }).await
    }

    async fn raise(&self, request: RaiseRequest) -> Result<(), ApiError> {
        self.0.arena.call(|reply| ArenaMessage::Raise { request, reply }).await
    }

    /// Requests values for a counter and does not wait for them.
    pub(crate) fn request_raise(&self, counter: CounterNumber, count: u64) {
        self.0.arena.cast(ArenaMessage::RaiseAhead(RaiseRequest { counter, count }));
    }

    /// Claims if that is possible without waiting.
    pub(crate) fn try_claim(&self, counter: CounterNumber, count: u64) -> Option<u64> {
        match self.attempt(counter, count, &|_| true) {
            ClaimAttempt::Claimed(first) => Some(first),
            ClaimAttempt::NotCached { .. }
            | ClaimAttempt::NeedsRaise
            | ClaimAttempt::Refused(_) => None,
        }
    }

    /// The last value that a cached counter has issued.
    pub(crate) fn value(&self, counter: CounterNumber) -> Option<u64> {
        self.cache().find(counter).map(|cached| cached.handle.value())
    }

    /// Adds a counter to the cache, unless the allocator was closed since `generation`.
    pub(crate) async fn load(
        &self,
        counter: CounterNumber,
        generation: u64,
    ) -> Result<(), ApiError> {
        let handle = self.0.arena.call(|reply| ArenaMessage::Open { counter, reply }).await?;
        let mut cache = self.cache_mut();
        if cache.generation == generation && cache.is_open {
            cache
                .insert(counter, CachedCounter { handle, raise_requested: AtomicBool::new(false) });
        }
        Ok(())
    }

    pub(crate) fn generation(&self) -> u64 {
        self.cache().generation
    }

    /// The number of successful claims, and of the values in them.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.0.claims.load(Ordering::Relaxed), self.0.issued.load(Ordering::Relaxed))
    }

    pub(crate) fn cached_counters(&self) -> usize {
        let cache = self.cache();
        cache.newer.len() + cache.older.len()
    }

    fn attempt(
        &self,
        counter: CounterNumber,
        count: u64,
        is_allowed: &dyn Fn(u64) -> bool,
    ) -> ClaimAttempt {
        let cache = self.cache();
        if !cache.is_open {
            return ClaimAttempt::Refused(ApiError::unavailable(self.0.name));
        }
        let Some(cached) = cache.find(counter) else {
            return ClaimAttempt::NotCached { generation: cache.generation };
        };
        if !is_allowed(cached.handle.bound()) {
            return ClaimAttempt::NeedsRaise;
        }
        match cached.handle.claim(count) {
            Ok(first) => {
                self.0.claims.fetch_add(1, Ordering::Relaxed);
                self.0.issued.fetch_add(count, Ordering::Relaxed);
                self.raise_ahead(cached);
                ClaimAttempt::Claimed(first)
            }
            Err(ClaimError::NeedsRaise) => ClaimAttempt::NeedsRaise,
            Err(error) => ClaimAttempt::Refused(ApiError::from(&error)),
        }
    }

    /// Requests a raise once, until it has come.
    fn raise_ahead(&self, cached: &CachedCounter) {
        if !cached.handle.wants_raise() {
            cached.raise_requested.store(false, Ordering::Relaxed);
        } else if !cached.raise_requested.swap(true, Ordering::Relaxed) {
            self.request_raise(cached.handle.number(), 0);
        }
    }

    fn cache(&self) -> RwLockReadGuard<'_, AllocatorCache> {
        self.0.cache.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn cache_mut(&self) -> RwLockWriteGuard<'_, AllocatorCache> {
        self.0.cache.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AllocatorCache {
    fn find(&self, counter: CounterNumber) -> Option<&CachedCounter> {
        self.newer.get(&counter).or_else(|| self.older.get(&counter))
    }

    /// When the newer half is full it replaces the older half, whose counters are dropped.
    fn insert(&mut self, counter: CounterNumber, cached: CachedCounter) {
        if self.newer.len() >= HALF_CACHE_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(counter, cached);
    }
}
