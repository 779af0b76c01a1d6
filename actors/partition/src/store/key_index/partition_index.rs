//! The open key index of one partition, and how records are fed to it.

use super::stored_records::StoredRecords;
use super::{KeyIndexes, KeyLookupError};
use crate::store::findings::DamageFindings;
use pyralog_bugs::ClusterBug;
use pyralog_env::Disk;
use pyralog_index::{IndexError, IndexedPartition, KeyIndex, KeyIndexOptions};
use pyralog_log::{LogError, PartitionLog};
use pyralog_model::{Isolation, Offset};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

pub(crate) struct PartitionKeyIndex {
    pub(super) log: Arc<PartitionLog>,
    pub(super) index: KeyIndex,
    pub(super) findings: DamageFindings,
    /// Records before this offset were fed. The lock is held while records are fed.
    fed_end: Mutex<Offset>,
    /// How many records compaction had removed when the files were last rebuilt.
    removed_at_refresh: AtomicU64,
}

impl PartitionKeyIndex {
    /// Opens the files of the index, for the committed records that have not changed since the store
    /// was opened.
    pub(super) fn open(
        indexes: &KeyIndexes,
        log: &Arc<PartitionLog>,
    ) -> Result<PartitionKeyIndex, KeyLookupError> {
        let of = IndexedPartition { store: indexes.store, partition: log.id() };
        let map_bytes = indexes.settings.map_bytes();
        let options = KeyIndexOptions {
            memtable_bytes_max: map_bytes / 2,
            frozen_bytes_max: map_bytes,
            ..KeyIndexOptions::new(of, indexes.settings.hash_seed)
        };
        let dir = log.key_index_dir();
        let is_tiered_with_transactions = log.is_tiered() && log.transactions_end() > Offset::ZERO;
        if KeyIndex::discard_untrusted_files(&*indexes.disk, &dir, is_tiered_with_transactions)? {
            tracing::info!(partition = %log.id(), "the key index is from an earlier release and is rebuilt");
        }
        let (start, stable) = (log.bounds().0, log.stable_end());
        let end = match ClusterBug::IndexSkipsUncommitted.is_planted() {
            true => log.unchanged_end(),
            false => log.unchanged_end().min(stable),
        };
        let sealed = log.visible_start().min(start)..end.max(start);
        let cache = if log.has_deltas() { &indexes.cache_of_actors } else { &indexes.cache };
        let opened = KeyIndex::open(&indexes.disk, &dir, options, sealed, cache)?;
        for damage in &opened.damages {
            tracing::warn!(partition = %log.id(), %damage, "a part of the key index is rebuilt");
        }
        let fed_end = Mutex::new(opened.index.memtable_base());
        Ok(PartitionKeyIndex {
            log: Arc::clone(log),
            index: opened.index,
            findings: indexes.findings.clone(),
            fed_end,
            removed_at_refresh: AtomicU64::new(0),
        })
    }

    /// Feeds all records before `until`. Stops early if `may_continue` returns false, which is
    /// asked before each read. Returns the end of the records that were fed.
    pub(super) fn feed(
        &self,
        until: Offset,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<Offset, KeyLookupError> {
        let mut fed_end = self.fed_end.lock().unwrap_or_else(PoisonError::into_inner);
        while *fed_end < until && may_continue() {
            if let Some(end) = self.log.keyless_end(*fed_end) {
                *fed_end = end.max(*fed_end);
                break;
            }
            let batches = self.read(*fed_end)?;
            // Without a batch, the remaining records were deleted meanwhile, or are not committed.
            let end = batches.last().map_or(self.log.bounds().0, StoredRecords::end).max(*fed_end);
            if self.may_lack_cold_keys(&batches, *fed_end) {
                self.index.skip(*fed_end..end);
            } else {
                batches
                    .iter()
                    .for_each(|batch| self.index.insert_all(batch.keyed(&self.index, *fed_end)));
            }
            *fed_end = end;
            if batches.is_empty() {
                break;
            }
        }
        Ok(*fed_end)
    }

    /// Some committed batches from `from` on. Damage that the read meets becomes a finding.
    pub(super) fn read(&self, from: Offset) -> Result<Vec<StoredRecords>, LogError> {
        self.read_isolated(from, Isolation::ReadCommitted)
    }

    pub(super) fn read_isolated(
        &self,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Vec<StoredRecords>, LogError> {
        self.findings.check_read(&self.log, || StoredRecords::read(&self.log, from, isolation))
    }

    /// True if the bucket may have records that a read from this offset has not returned. Call it after
    /// the read.
    pub(super) fn may_lack_cold_keys(&self, read: &[StoredRecords], from: Offset) -> bool {
        self.log.is_tiered()
            && (self.log.decided_start().is_none_or(|start| from < start)
                || read.iter().any(StoredRecords::replaces_records))
            && !ClusterBug::ColdKeysAreSkipped.is_planted()
    }

    /// True if all records before `end` are removed. Any other empty read before `end` means that the
    /// records are not committed yet.
    pub(super) fn is_removed_up_to(&self, end: Offset) -> bool {
        self.log.bounds().0 >= end || ClusterBug::IndexSkipsUncommitted.is_planted()
    }

    /// The end of the records that were fed.
    pub(super) fn fed_end(&self) -> Offset {
        *self.fed_end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Rebuilds the files if compaction has removed more than half of the records that they name.
    pub(super) fn refresh(&self) {
        let removed = self.log.records_removed();
        let since_refresh = removed - self.removed_at_refresh.load(Ordering::Relaxed);
        // The usual case: the log is not compacted.
        if since_refresh == 0 {
            return;
        }
        let versions: u64 = self.index.files().iter().map(|file| file.metadata().versions).sum();
        if versions > 0 && since_refresh > versions / 2 {
            self.index.rebuild_files(self.log.first_dirty_offset());
            self.removed_at_refresh.store(removed, Ordering::Relaxed);
        }
    }

    /// Removes the index files of a partition.
    pub(super) fn remove(disk: &dyn Disk, log: &PartitionLog) -> Result<(), IndexError> {
        let dir = log.key_index_dir();
        match disk.remove_dir_all(&dir) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(IndexError::Io { what: "cannot remove", path: dir, cause: error.to_string() })
            }
            _ => Ok(()),
        }
    }
}
