//! Indexes of records by key: one for each partition that wants it, and a thread that maintains
//! them.
//!
//! ```text
//!  durable records ──feed──▶ map of the newest keys ──build──▶ file ──merge──▶ larger file
//!                     ▲                │                                 │
//!       the thread, or a lookup        └────────────┬────────────────────┘
//!                                                   ▼
//!                              candidate offsets: the record there is read, its key compared
//! ```
//!
//! Appends do not wait for the indexes. The thread feeds them several times a second. A lookup
//! first feeds the records that are missing, so its result is complete.
//!
//! [`pyralog_index`] has the rules that keep an index correct. The store adds these:
//!
//! - An index covers only committed records. They are never truncated while the store is open. A
//!   read that returns nothing within a range of the index is an error, and not its end.
//! - Files are used only for the records that the partition had when the *store* was opened, and
//!   that were not truncated since. Records at later offsets may differ from those that they name.
//! - After a start, a replica learns its commit offset from the others. The thread opens the index
//!   only then. A lookup that comes earlier opens it, and cuts its files at the commit offset.
//! - The index of a tiered log also covers the records in the bucket: see `cold_keys`.
//! - Before the files of a partition are removed, its index is closed. That waits for the work in
//!   progress.

mod cold_keys;
mod lookup;
mod partition_index;
mod slot;
mod stored_records;
mod thread;

pub use cold_keys::{ColdKeyRequest, ColdKeySource};
pub use lookup::{FoundRecord, KeyLookup, KeyLookupError};
pub(crate) use thread::{KeyIndexJob, KeyIndexThread};

use super::findings::DamageFindings;
use super::metrics::StoreGauges;
use bytes::Bytes;
use pyralog_env::{Clock, Disk, MonotonicTime};
use pyralog_index::BlockCache;
use pyralog_log::PartitionLog;
use pyralog_model::{PartitionId, StoreId};
use slot::PartitionIndexSlot;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

/// Settings of all key indexes of a store.
#[derive(Debug, Clone, Copy)]
pub struct KeyIndexSettings {
    /// The hash seed of new indexes. It is random, so that nobody can choose keys that collide.
    pub hash_seed: u64,
    /// Memory of all indexes together, in bytes. Three quarters cache blocks of files, the rest
    /// holds the newest keys.
    pub memory_bytes: u64,
    /// The most threads that index different partitions at the same time.
    pub threads: usize,
}

impl Default for KeyIndexSettings {
    fn default() -> KeyIndexSettings {
        KeyIndexSettings { hash_seed: 0, memory_bytes: 256 << 20, threads: 1 }
    }
}

impl KeyIndexSettings {
    fn cache_bytes(&self) -> u64 {
        self.memory_bytes / 4 * 3
    }

    fn map_bytes(&self) -> usize {
        usize::try_from(self.memory_bytes / 4).unwrap_or(usize::MAX)
    }
}

/// All key indexes of a store.
pub(crate) struct KeyIndexes {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    store: StoreId,
    settings: KeyIndexSettings,
    cache: Arc<BlockCache>,
    /// The shards keep the actors that are in use. This small cache keeps the others from taking memory.
    cache_of_actors: Arc<BlockCache>,
    gauges: Arc<StoreGauges>,
    findings: DamageFindings,
    slots: RwLock<BTreeMap<PartitionId, Arc<PartitionIndexSlot>>>,
    cold_keys: RwLock<Option<ColdKeySource>>,
    /// The thread has something to do even if no records were appended.
    has_work: AtomicBool,
    /// Lookups in progress give up.
    is_stopped: AtomicBool,
}

impl KeyIndexes {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        store: StoreId,
        settings: KeyIndexSettings,
        gauges: Arc<StoreGauges>,
        findings: DamageFindings,
    ) -> KeyIndexes {
        KeyIndexes {
            disk,
            clock,
            store,
            settings,
            cache: Arc::new(BlockCache::new(settings.cache_bytes() / 8 * 7)),
            cache_of_actors: Arc::new(BlockCache::new(settings.cache_bytes() / 8)),
            gauges,
            findings,
            slots: RwLock::default(),
            cold_keys: RwLock::default(),
            has_work: AtomicBool::new(true),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// Turns the index of a partition on or off.
    pub(crate) fn set_enabled(&self, log: &Arc<PartitionLog>, enabled: bool) {
        let mut slots = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        // A late call for a deleted partition must not take the slot of its successor.
        if log.is_deleted() {
            return;
        }
        let new_slot = || Arc::new(PartitionIndexSlot::new(Arc::clone(log)));
        let slot = slots.entry(log.id()).or_insert_with(new_slot);
        if slot.set_enabled(enabled) {
            self.has_work.store(true, Ordering::Release);
        }
    }

    /// The records with a key, newest first.
    pub(crate) fn find(
        &self,
        partition: PartitionId,
        lookup: &KeyLookup,
    ) -> Result<Vec<FoundRecord>, KeyLookupError> {
        let slot = self.read_slots().get(&partition).cloned();
        let found = slot.ok_or(KeyLookupError::NoIndex)?.open(self)?.find(lookup, self)?;
        self.gauges.key_index.looked_up(found.len());
        Ok(found)
    }

    /// For each key, whether the partition has or can get a value.
    pub(crate) fn find_values(
        &self,
        partition: PartitionId,
        keys: &[Bytes],
        deadline: MonotonicTime,
    ) -> Result<Vec<bool>, KeyLookupError> {
        let slot = self.read_slots().get(&partition).cloned();
        slot.ok_or(KeyLookupError::NoIndex)?.open(self)?.find_values(keys, deadline, self)
    }

    /// Makes lookups in progress give up.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
    }

    /// Closes the indexes of partitions whose files are about to be removed. Waits for the work in
    /// progress on them.
    pub(crate) fn close(&self, is_deleted: impl Fn(PartitionId) -> bool) {
        let mut slots = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        let closed: Vec<_> = slots.extract_if(.., |id, _| is_deleted(*id)).collect();
        drop(slots);
        closed.iter().for_each(|(_, slot)| slot.close());
    }

    fn all_slots(&self) -> Vec<Arc<PartitionIndexSlot>> {
        self.read_slots().values().cloned().collect()
    }

    fn read_slots(&self) -> RwLockReadGuard<'_, BTreeMap<PartitionId, Arc<PartitionIndexSlot>>> {
        // A panic under the lock leaves the map consistent.
        self.slots.read().unwrap_or_else(PoisonError::into_inner)
    }
}
