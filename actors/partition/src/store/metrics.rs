//! Metrics of the store. The threads update them, and anybody can read them without asking an
//! actor.

use pyralog_index::IndexTaskKind;
use pyralog_log::{
    CommitterCounts, CompactionReport, JOURNALS_MAX, ScrubReport, UnsyncedCommitterCounts,
};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the buckets of commit latency, in microseconds.
const BUCKETS_MICROS: [u64; 14] = [
    50,
    100,
    200,
    400,
    800,
    1_600,
    3_200,
    6_400,
    12_800,
    25_600,
    51_200,
    102_400,
    409_600,
    u64::MAX,
];

const _: () = assert!(JOURNALS_MAX <= u64::BITS as usize);

/// A bucket of the histogram of commit latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LatencyBucket {
    /// Upper bound in microseconds. That of the last bucket is 2⁶⁴−1.
    pub micros_max: u64,
    /// Commits in this bucket, without those in lower ones.
    pub commits: u64,
}

/// A snapshot of [`StoreGauges`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoreMetrics {
    /// Commit groups made durable in the WAL.
    pub rounds: u64,
    /// Writes made durable directly in a segment.
    pub direct_writes: u64,
    /// Batches acknowledged, of logs of every durability.
    pub batches: u64,
    /// Bytes of the acknowledged batches.
    pub batch_bytes: u64,
    /// Batches acknowledged without a sync.
    pub unsynced_batches: u64,
    /// Bytes of the batches acknowledged without a sync.
    pub unsynced_batch_bytes: u64,
    /// Bytes of the records of logs in memory.
    pub memory_log_bytes: u64,
    /// Appends refused.
    pub refused: u64,
    /// Retries of batches that were stored before.
    pub duplicates: u64,
    /// Batches refused because of their sequence number.
    pub sequences_refused: u64,
    /// Sum of all commit times in microseconds.
    pub commit_micros: u64,
    /// Commits by latency.
    pub commit_buckets: Vec<LatencyBucket>,
    /// True while a disk has no room for segments.
    pub disk_full: bool,
    /// Partitions that the last start could not open.
    pub partitions_damaged: u64,
    /// Bytes of sealed segments that were scrubbed.
    pub scrub_bytes: u64,
    /// Scrub passes that were completed.
    pub scrub_passes: u64,
    /// Damaged places found by scrubs. Each pass counts them again.
    pub scrub_damages: u64,
    /// Retention and compaction.
    pub cleanup: CleanupMetrics,
    /// Key indexes.
    pub key_index: KeyIndexMetrics,
}

/// Metrics of retention and compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CleanupMetrics {
    /// Offsets removed by retention.
    pub expired_offsets: u64,
    /// Bytes of segments removed by retention.
    pub expired_bytes: u64,
    /// Compactions completed.
    pub compactions: u64,
    /// Bytes read by compaction.
    pub compaction_bytes_read: u64,
    /// Bytes written by compaction.
    pub compaction_bytes_written: u64,
    /// Records removed by compaction.
    pub compacted_records: u64,
    /// Duration of the last compaction in microseconds.
    pub compaction_micros_last: u64,
    /// How often the cleanup of a partition was postponed after an error.
    pub given_up: u64,
    /// The share of bytes that are not compacted yet, in millionths, of the partition where it is
    /// greatest.
    pub dirty_millionths_max: u32,
}

/// Metrics of the key indexes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyIndexMetrics {
    /// Lookups of a key in a partition.
    pub lookups: u64,
    /// Records found.
    pub found: u64,
    /// Index files built from records.
    pub built: u64,
    /// Index files merged into larger ones.
    pub merged: u64,
    /// Errors. The work is retried.
    pub failures: u64,
    /// Bytes of index files that are cached in memory.
    pub cached_bytes: u64,
    /// Bytes of the maps that hold the newest keys.
    pub map_bytes: u64,
}

/// The live metrics of a store. They outlive its actor.
#[derive(Debug, Default)]
pub struct StoreGauges {
    rounds: AtomicU64,
    direct_writes: AtomicU64,
    batches: AtomicU64,
    batch_bytes: AtomicU64,
    unsynced_batches: AtomicU64,
    unsynced_batch_bytes: AtomicU64,
    memory_log_bytes: AtomicU64,
    refused: AtomicU64,
    duplicates: AtomicU64,
    sequences_refused: AtomicU64,
    commit_micros: AtomicU64,
    /// A bit for each journal.
    journals: AtomicU64,
    disk_full: AtomicU64,
    partitions_damaged: AtomicU64,
    scrub_bytes: AtomicU64,
    scrub_passes: AtomicU64,
    scrub_damages: AtomicU64,
    ended_clean: AtomicU64,
    buckets: [AtomicU64; BUCKETS_MICROS.len()],
    pub(crate) cleanup: CleanupGauges,
    pub(crate) key_index: KeyIndexGauges,
}

impl StoreGauges {
    /// Forgets the state of an earlier start of the store.
    pub(crate) fn opened(&self, journals: usize) {
        set(&self.journals, (0..journals).map(|journal| 1 << journal).sum());
        set(&self.disk_full, 0);
        set(&self.ended_clean, 0);
        set(&self.memory_log_bytes, 0);
    }

    pub(crate) fn committed(
        &self,
        before: CommitterCounts,
        after: CommitterCounts,
        took: Duration,
    ) {
        add(&self.rounds, after.rounds - before.rounds);
        add(&self.direct_writes, after.direct_writes - before.direct_writes);
        add(&self.batches, after.batches - before.batches);
        add(&self.batch_bytes, after.batch_bytes - before.batch_bytes);
        let micros = micros(took);
        add(&self.commit_micros, micros);
        add(&self.buckets[BUCKETS_MICROS.partition_point(|bound| *bound < micros)], 1);
    }

    pub(crate) fn committed_unsynced(
        &self,
        before: UnsyncedCommitterCounts,
        after: UnsyncedCommitterCounts,
    ) {
        add(&self.unsynced_batches, after.batches - before.batches);
        add(&self.unsynced_batch_bytes, after.batch_bytes - before.batch_bytes);
        add(&self.memory_log_bytes, after.memory_bytes.wrapping_sub(before.memory_bytes));
    }

    pub(crate) fn refused(&self) {
        add(&self.refused, 1);
    }

    pub(crate) fn duplicate(&self) {
        add(&self.duplicates, 1);
    }

    pub(crate) fn sequence_refused(&self) {
        add(&self.sequences_refused, 1);
    }

    pub(crate) fn scrubbed(&self, step: &ScrubReport) {
        add(&self.scrub_bytes, step.bytes);
        add(&self.scrub_passes, u64::from(step.is_pass_complete));
        add(&self.scrub_damages, step.findings.len() as u64);
    }

    pub(crate) fn is_disk_full(&self, journal: usize) -> bool {
        get(&self.disk_full) & 1 << journal != 0
    }

    pub(crate) fn set_disk_full(&self, journal: usize, full: bool) {
        match full {
            true => self.disk_full.fetch_or(1 << journal, Ordering::Relaxed),
            false => self.disk_full.fetch_and(!(1 << journal), Ordering::Relaxed),
        };
    }

    pub(crate) fn set_partitions_damaged(&self, partitions: usize) {
        set(&self.partitions_damaged, partitions as u64);
    }

    pub(crate) fn ended_clean(&self, journal: usize) {
        self.ended_clean.fetch_or(1 << journal, Ordering::Release);
    }

    /// True if the store stopped with all records in synced segments.
    pub fn has_ended_clean(&self) -> bool {
        let ended = self.ended_clean.load(Ordering::Acquire);
        ended != 0 && ended == get(&self.journals)
    }

    /// Batches acknowledged with a sync.
    pub(crate) fn synced_batches(&self) -> u64 {
        get(&self.batches)
    }

    pub(crate) fn all_batches(&self) -> u64 {
        get(&self.batches) + get(&self.unsynced_batches)
    }

    /// The present values.
    pub fn snapshot(&self) -> StoreMetrics {
        let unsynced_batches = get(&self.unsynced_batches);
        let unsynced_batch_bytes = get(&self.unsynced_batch_bytes);
        let buckets = BUCKETS_MICROS.into_iter().zip(&self.buckets);
        let bucket = |(micros_max, commits)| LatencyBucket { micros_max, commits: get(commits) };
        StoreMetrics {
            rounds: get(&self.rounds),
            direct_writes: get(&self.direct_writes),
            batches: get(&self.batches) + unsynced_batches,
            batch_bytes: get(&self.batch_bytes) + unsynced_batch_bytes,
            unsynced_batches,
            unsynced_batch_bytes,
            memory_log_bytes: get(&self.memory_log_bytes),
            refused: get(&self.refused),
            duplicates: get(&self.duplicates),
            sequences_refused: get(&self.sequences_refused),
            commit_micros: get(&self.commit_micros),
            commit_buckets: buckets.map(bucket).collect(),
            disk_full: get(&self.disk_full) != 0,
            partitions_damaged: get(&self.partitions_damaged),
            scrub_bytes: get(&self.scrub_bytes),
            scrub_passes: get(&self.scrub_passes),
            scrub_damages: get(&self.scrub_damages),
            cleanup: self.cleanup.snapshot(),
            key_index: self.key_index.snapshot(),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct CleanupGauges {
    expired_offsets: AtomicU64,
    expired_bytes: AtomicU64,
    compactions: AtomicU64,
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    records: AtomicU64,
    micros_last: AtomicU64,
    given_up: AtomicU64,
    dirty_millionths_max: JournalValues,
}

/// A value for each journal.
#[derive(Debug)]
struct JournalValues([AtomicU64; JOURNALS_MAX]);

impl Default for JournalValues {
    fn default() -> JournalValues {
        JournalValues([const { AtomicU64::new(0) }; JOURNALS_MAX])
    }
}

impl CleanupGauges {
    pub(crate) fn expired(&self, offsets: u64, bytes: u64) {
        add(&self.expired_offsets, offsets);
        add(&self.expired_bytes, bytes);
    }

    pub(crate) fn compacted(&self, report: &CompactionReport, took: Duration) {
        add(&self.compactions, 1);
        add(&self.bytes_read, report.bytes_read);
        add(&self.bytes_written, report.bytes_written);
        add(&self.records, report.records_removed);
        set(&self.micros_last, micros(took));
    }

    pub(crate) fn gave_up(&self) {
        add(&self.given_up, 1);
    }

    pub(crate) fn set_dirty_millionths(&self, journal: usize, millionths: u32) {
        set(&self.dirty_millionths_max.0[journal], u64::from(millionths));
    }

    fn snapshot(&self) -> CleanupMetrics {
        CleanupMetrics {
            expired_offsets: get(&self.expired_offsets),
            expired_bytes: get(&self.expired_bytes),
            compactions: get(&self.compactions),
            compaction_bytes_read: get(&self.bytes_read),
            compaction_bytes_written: get(&self.bytes_written),
            compacted_records: get(&self.records),
            compaction_micros_last: get(&self.micros_last),
            given_up: get(&self.given_up),
            dirty_millionths_max: self.dirty_millionths_max.0.iter().map(get).max().unwrap_or(0)
                as u32,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct KeyIndexGauges {
    lookups: AtomicU64,
    found: AtomicU64,
    built: AtomicU64,
    merged: AtomicU64,
    failures: AtomicU64,
    cached_bytes: AtomicU64,
    map_bytes: AtomicU64,
}

impl KeyIndexGauges {
    pub(crate) fn looked_up(&self, found: usize) {
        add(&self.lookups, 1);
        add(&self.found, found as u64);
    }

    pub(crate) fn worked(&self, kind: IndexTaskKind) {
        match kind {
            IndexTaskKind::Build | IndexTaskKind::Fill => add(&self.built, 1),
            IndexTaskKind::Merge => add(&self.merged, 1),
            IndexTaskKind::Save | IndexTaskKind::Delete => {}
        }
    }

    pub(crate) fn failed(&self) {
        add(&self.failures, 1);
    }

    pub(crate) fn set_memory(&self, cached_bytes: u64, map_bytes: u64) {
        set(&self.cached_bytes, cached_bytes);
        set(&self.map_bytes, map_bytes);
    }

    fn snapshot(&self) -> KeyIndexMetrics {
        KeyIndexMetrics {
            lookups: get(&self.lookups),
            found: get(&self.found),
            built: get(&self.built),
            merged: get(&self.merged),
            failures: get(&self.failures),
            cached_bytes: get(&self.cached_bytes),
            map_bytes: get(&self.map_bytes),
        }
    }
}

fn get(value: &AtomicU64) -> u64 {
    value.load(Ordering::Relaxed)
}

fn set(value: &AtomicU64, new: u64) {
    value.store(new, Ordering::Relaxed);
}

fn add(value: &AtomicU64, more: u64) {
    value.fetch_add(more, Ordering::Relaxed);
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
