//! The thread that maintains the key indexes. It feeds them with new records, builds and merges
//! their files, and removes the entries of deleted records. On a large machine, further threads help it
//! with the partitions of each pass.
//!
//! An error does no harm to the rest of the store. Lookups scan the records that are not indexed,
//! and the work is retried.

use super::partition_index::PartitionKeyIndex;
use super::slot::PartitionIndexSlot;
use super::{KeyIndexes, KeyLookupError};
use crate::store::stop_signal::StopSignal;
use crate::store::write_watch;
use pyralog_bugs::ClusterBug;
use pyralog_index::{CompletedIndexTask, IndexError, IndexTask, KeyEntry};
use pyralog_log::{HelperThreads, LogError};
use pyralog_model::Offset;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;
use tokio::sync::oneshot;

/// How often the thread checks for new records.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A pass looks at each partition. So the interval grows by that much for this many of them.
const PARTITIONS_PER_INTERVAL: usize = 1_000;
/// How long an index is left alone after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// Memory for building files, in bytes. The threads divide it.
const BUILD_MEMORY_BYTES: usize = 64 << 20;
/// A thread indexes nearly a million records of 1 KiB a second. More threads would leave each one
/// little memory.
const THREADS_MAX: usize = 4;

/// A job of the key index thread.
pub(crate) enum KeyIndexJob {
    /// Update all indexes now, and answer when it is done.
    Update(oneshot::Sender<()>),
    Stop,
}

pub(crate) struct KeyIndexThread {
    pub(crate) indexes: Arc<KeyIndexes>,
    pub(crate) stop: Arc<StopSignal>,
    /// How many indexes have released their cached blocks. Each pass goes on with the next one.
    pub(crate) cache_releases: AtomicUsize,
}

impl KeyIndexThread {
    pub(crate) fn run(self, queue: Receiver<KeyIndexJob>) {
        write_watch::ignore_this_thread();
        let helpers = HelperThreads::new("pyralog-keys", self.threads());
        let mut batches_seen = None;
        while !self.stop.is_sent() {
            let intervals = 1 + self.indexes.read_slots().len() / PARTITIONS_PER_INTERVAL;
            let reply = match queue.recv_timeout(POLL_INTERVAL * intervals as u32) {
                Ok(KeyIndexJob::Update(reply)) => Some(reply),
                Err(RecvTimeoutError::Timeout) => None,
                Ok(KeyIndexJob::Stop) | Err(RecvTimeoutError::Disconnected) => return,
            };
            let batches = self.indexes.gauges.synced_batches();
            let has_work = self.indexes.has_work.swap(false, Ordering::AcqRel);
            if reply.is_none() && !has_work && batches_seen == Some(batches) {
                continue;
            }
            batches_seen = Some(batches);
            if catch_unwind(AssertUnwindSafe(|| self.update_all(&helpers))).is_err() {
                tracing::error!("the key index thread panicked; please report it with the log");
            }
            if let Some(reply) = reply {
                let _ = reply.send(());
            }
        }
    }

    fn update_all(&self, helpers: &HelperThreads) {
        let slots = self.indexes.all_slots();
        helpers.for_each(self.threads(), slots.iter().collect(), |slot| {
            write_watch::ignore_this_thread();
            if !self.stop.is_sent() {
                self.update(slot);
            }
        });
        let maps = slots
            .iter()
            .filter_map(|slot| Some((slot.opened()?.index.memory().memtable_bytes, slot)));
        self.limit_memory(maps.collect());
    }

    fn threads(&self) -> usize {
        self.indexes.settings.threads.clamp(1, THREADS_MAX)
    }

    fn update(&self, slot: &Arc<PartitionIndexSlot>) {
        if slot.is_retry_pending(self.indexes.clock.monotonic()) {
            self.indexes.has_work.store(true, Ordering::Release);
            return;
        }
        let updated = match slot.is_enabled() {
            true => self.update_index(slot),
            false => self.remove_unused_files(slot),
        };
        match updated {
            Ok(()) => {
                slot.succeeded();
                // The index is the last reader of a follower's records.
                let read_end = slot.opened().map(|index| index.fed_end());
                slot.log.release_pages_before(read_end.unwrap_or_else(|| slot.log.bounds().1));
            }
            // The partition is being closed, or the store is stopping.
            Err(_) if self.should_stop(slot) => {}
            Err(error) => {
                self.indexes.gauges.key_index.failed();
                self.indexes.has_work.store(true, Ordering::Release);
                if slot.schedule_retry(self.indexes.clock.monotonic() + RETRY_INTERVAL) {
                    let partition = slot.log.id();
                    tracing::warn!(%partition, %error, "the key index lags: lookups scan the log");
                }
            }
        }
    }

    fn remove_unused_files(&self, slot: &PartitionIndexSlot) -> Result<(), KeyLookupError> {
        if slot.may_have_files.swap(false, Ordering::AcqRel) {
            let removed = slot.remove_files(&self.indexes);
            removed.inspect_err(|_| slot.may_have_files.store(true, Ordering::Release))?;
        }
        Ok(())
    }

    fn update_index(&self, slot: &Arc<PartitionIndexSlot>) -> Result<(), KeyLookupError> {
        let (start, end) = (slot.log.visible_start(), slot.log.stable_end());
        // Without the decided start, all keys would have to come from the bucket.
        let awaits_start = slot.log.is_tiered() && slot.log.decided_start().is_none();
        // That start and the commit offset can move without an append, which would not start another pass.
        if awaits_start || end < slot.log.end() {
            self.indexes.has_work.store(true, Ordering::Release);
        }
        if awaits_start {
            return Ok(());
        }
        let awaits_commit =
            end < slot.log.unchanged_end() && !ClusterBug::IndexSkipsUncommitted.is_planted();
        // A partition without records needs no index files.
        if (start == end || awaits_commit) && slot.opened().is_none() {
            return Ok(());
        }
        let index = slot.open(&self.indexes)?;
        slot.may_have_files.store(true, Ordering::Release);
        index.index.set_log_start(start);
        loop {
            // Full maps are written to files before the next records are fed.
            let has_room = || index.index.memory().frozen_bytes == 0;
            let (fed_before, had_room) = (index.fed_end(), has_room());
            let fed_end = index.feed(end, || has_room() && !self.should_stop(slot))?;
            let sealed_end = slot.log.sealed_end();
            if sealed_end > index.index.memtable_base() && sealed_end <= fed_end {
                index.index.seal(sealed_end);
            }
            index.refresh();
            self.run_planned_work(slot, &index)?;
            // The commit offset can lie within a batch, which is then not readable.
            let is_stuck = had_room && fed_end == fed_before;
            if fed_end >= end || is_stuck || self.should_stop(slot) {
                return Ok(());
            }
        }
    }

    fn run_planned_work(
        &self,
        slot: &PartitionIndexSlot,
        index: &PartitionKeyIndex,
    ) -> Result<(), KeyLookupError> {
        while !self.should_stop(slot) {
            let Some(work) = index.index.plan() else { return Ok(()) };
            let kind = work.kind();
            let is_cold = work.required_range().is_some_and(|it| it.start < slot.log.bounds().0);
            // An index file may name only durable records: after a power cut, other records can
            // get the offsets of records that were not durable.
            slot.log.make_durable().inspect_err(|_| index.index.abandon_task())?;
            let built = slot.change_files(|| self.build(slot, index, work));
            let Some(built) = built else {
                index.index.abandon_task();
                return Ok(());
            };
            index.index.install(built)?;
            self.indexes.gauges.key_index.worked(kind);
            if is_cold && slot.log.is_tiered() {
                // The keys of years take hours, and the other indexes must not wait for all of them.
                self.indexes.has_work.store(true, Ordering::Release);
                break;
            }
        }
        Ok(())
    }

    fn build(
        &self,
        slot: &PartitionIndexSlot,
        index: &PartitionKeyIndex,
        work: IndexTask,
    ) -> Result<CompletedIndexTask, IndexError> {
        let memory_bytes = BUILD_MEMORY_BYTES / self.threads();
        match work.required_range() {
            None => work.run(memory_bytes, []),
            Some(range) => {
                let keyed = Vec::new().into_iter();
                let entries = KeyedRecords { thread: self, slot, index, range, keyed };
                work.run(memory_bytes, entries)
            }
        }
    }

    /// Writes the largest maps to files if all maps together use too much memory.
    fn limit_memory(&self, mut maps: Vec<(u64, &Arc<PartitionIndexSlot>)>) {
        let bytes_max = self.indexes.settings.map_bytes() as u64;
        let mut bytes: u64 = maps.iter().map(|(bytes, _)| bytes).sum();
        let cached = self.indexes.cache.used_bytes() + self.indexes.cache_of_actors.used_bytes();
        self.indexes.gauges.key_index.set_memory(cached, bytes);
        self.limit_cache(&maps);
        if bytes <= bytes_max {
            return;
        }
        maps.sort_unstable_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        for (map_bytes, slot) in maps {
            if bytes <= bytes_max / 2 || self.stop.is_sent() {
                return;
            }
            bytes -= map_bytes;
            if let Some(index) = slot.opened() {
                index.index.seal(index.fed_end());
                self.update(slot);
            }
        }
    }

    /// When the block cache is nearly full, one index after the other releases its blocks.
    fn limit_cache(&self, maps: &[(u64, &Arc<PartitionIndexSlot>)]) {
        let cache = &self.indexes.cache;
        if cache.used_bytes() < cache.limit_bytes() / 8 * 7 {
            return;
        }
        for _ in maps {
            if cache.used_bytes() <= cache.limit_bytes() / 2 {
                return;
            }
            let releases = self.cache_releases.fetch_add(1, Ordering::Relaxed);
            if let Some(index) = maps[releases % maps.len()].1.opened() {
                index.index.evict_blocks();
            }
        }
    }

    fn should_stop(&self, slot: &PartitionIndexSlot) -> bool {
        self.stop.is_sent() || slot.is_closing()
    }
}

/// Reads the records with a key in a range, to index a range that was missing.
struct KeyedRecords<'a> {
    thread: &'a KeyIndexThread,
    slot: &'a PartitionIndexSlot,
    index: &'a PartitionKeyIndex,
    /// The offsets that are still to be read.
    range: Range<Offset>,
    /// Hash, offset and tombstone flag of the records of the last read.
    keyed: std::vec::IntoIter<(u64, Offset, bool)>,
}

impl KeyedRecords<'_> {
    fn next_entry(&mut self) -> Result<Option<KeyEntry>, IndexError> {
        loop {
            if let Some((hash, offset, tombstone)) = self.keyed.next() {
                return Ok(Some(KeyEntry::at(hash, offset, tombstone)));
            }
            if self.range.start >= self.range.end {
                return Ok(None);
            }
            if self.thread.should_stop(self.slot) {
                return Err(IndexError::BuildFailed { what: "it is closing" });
            }
            let batches = self.index.read(self.range.start).map_err(unreadable)?;
            if self.index.may_lack_cold_keys(&batches, self.range.start)
                && self.read_from_bucket()?
            {
                continue;
            }
            let end = match batches.last() {
                Some(last) => last.end(),
                None if self.index.is_removed_up_to(self.range.end) => self.range.end,
                None => {
                    return Err(IndexError::BuildFailed {
                        what: "its records are not committed yet",
                    });
                }
            };
            let mut keyed = Vec::new();
            for batch in &batches {
                keyed.extend(batch.keyed(&self.index.index, self.range.start));
            }
            keyed.retain(|(_, offset, _)| *offset < self.range.end);
            self.keyed = keyed.into_iter();
            self.range.start = end.max(self.range.start);
        }
    }

    /// Returns false if the disk has all remaining records.
    fn read_from_bucket(&mut self) -> Result<bool, IndexError> {
        let KeyedRecords { thread, slot, index, .. } = *self;
        let read = thread
            .indexes
            .read_cold_keys(slot.log.id(), self.range.start, || thread.should_stop(slot));
        let read = read.map_err(|error| IndexError::Io {
            what: "cannot read keys from",
            path: PathBuf::from("the bucket"),
            cause: error.message,
        });
        let Some(section) = read? else { return Ok(false) };
        let keys = section.keys().filter(|key| self.range.contains(&key.offset));
        let keyed = keys.map(|key| (index.index.hash(key.key), key.offset, key.is_tombstone));
        self.keyed = keyed.collect::<Vec<_>>().into_iter();
        self.range.start = section.end();
        Ok(true)
    }
}

impl Iterator for KeyedRecords<'_> {
    type Item = Result<KeyEntry, IndexError>;

    fn next(&mut self) -> Option<Result<KeyEntry, IndexError>> {
        self.next_entry().transpose()
    }
}

fn unreadable(error: LogError) -> IndexError {
    IndexError::Io {
        what: "cannot read the records of",
        path: PathBuf::from("the log"),
        cause: error.to_string(),
    }
}
