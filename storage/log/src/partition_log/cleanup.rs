//! The state of a partition that retention and compaction use: settings, the first dirty offset,
//! and segments that are no longer in use.

use super::PartitionLog;
use super::arrival_times::ArrivalTimes;
use super::pins::PinTable;
use crate::LogError;
use crate::paths::KEYS_DIR;
use crate::segment::{SEGMENT_HEADER_BYTES, Segment};
use crate::segment_file_writer::remove_segment_files;
use crate::sparse_index::SealedFacts;
use pyralog_env::MonotonicTime;
use pyralog_model::{CleanupSettings, Durability, Offset};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// Without settings, no old records are removed.
#[derive(Debug, Default)]
pub(super) struct CleanupState {
    settings: Option<CleanupSettings>,
    has_deltas: bool,
    other_partitions: u32,
    /// Retention keeps the records from `source_start` on.
    follows_source: bool,
    /// The start of the partition that a mirror copies into this one. Only the leader learns it.
    source_start: Offset,
    first_dirty_offset: Offset,
    /// Records that compaction has removed since the store was opened.
    records_removed: u64,
    /// Base offset of the active segment, and when its age was first asked for.
    age_measured_from: Option<(Offset, MonotonicTime)>,
    /// The end of the log when the store was opened.
    end_at_open: Offset,
    /// The longest time for which tombstones were to be kept since the last `update_tombstone_hold`.
    requested_hold: Option<Duration>,
    /// Compaction removes no tombstone before this time.
    tombstones_held_until: Option<MonotonicTime>,
    pub(super) arrivals: ArrivalTimes,
    pub(super) pins: PinTable,
}

/// The facts about a segment that determine its age and size. The tail counts as a part of the
/// active segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentFacts {
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) bytes: u64,
    /// The newest timestamp in milliseconds. Negative if no record has one.
    pub(crate) max_timestamp: i64,
    /// The newest timestamp of the first batch, if known.
    pub(crate) first_timestamp: Option<i64>,
    /// Nothing is appended to it any more.
    pub(crate) is_sealed: bool,
}

impl SegmentFacts {
    pub(crate) fn is_empty(&self) -> bool {
        self.base == self.end
    }
}

impl PartitionLog {
    /// Sets the cleanup settings. Returns true if they have changed.
    pub fn set_cleanup_settings(&self, settings: CleanupSettings) -> bool {
        self.cleanup().settings.replace(settings) != Some(settings)
    }

    /// Lets compaction tell deltas from other records. Call it before `set_cleanup_settings`.
    pub fn set_has_deltas(&self, has_deltas: bool) {
        self.cleanup().has_deltas = has_deltas;
    }

    /// Makes compaction keep the tombstones that hide a value in one of so many other partitions. Call it before
    /// `set_cleanup_settings`.
    pub fn set_other_partitions(&self, count: u32) {
        self.cleanup().other_partitions = count;
    }

    pub(crate) fn other_partitions(&self) -> u32 {
        self.cleanup().other_partitions
    }

    /// Makes retention keep the records that the source of a mirror still has. Call it before `set_cleanup_settings`.
    pub fn set_follows_source(&self, follows_source: bool) {
        self.cleanup().follows_source = follows_source;
    }

    /// Tells the log that the source of its mirror has no record before this offset.
    pub fn set_source_start(&self, start: Offset) {
        self.cleanup().source_start = start;
    }

    /// Clients must be able to read the records from this offset on, whatever their age and size are.
    pub fn kept_for_source(&self) -> Offset {
        let cleanup = self.cleanup();
        if cleanup.follows_source { cleanup.source_start } else { Offset(u64::MAX) }
    }

    /// The value of `set_has_deltas`.
    pub fn has_deltas(&self) -> bool {
        self.cleanup().has_deltas
    }

    /// Makes the compactions that begin within this time keep all tombstones. The time begins with
    /// the next call of `update_tombstone_hold`, because the log has no clock.
    pub fn keep_tombstones_for(&self, time: Duration) {
        let mut cleanup = self.cleanup();
        cleanup.requested_hold = cleanup.requested_hold.max(Some(time));
    }

    /// Tells the log the time, so that the effect of `keep_tombstones_for` can end.
    pub fn update_tombstone_hold(&self, now: MonotonicTime) {
        let mut cleanup = self.cleanup();
        let requested = cleanup.requested_hold.take().map(|time| now + time);
        let until = cleanup.tombstones_held_until.max(requested);
        cleanup.tombstones_held_until = until.filter(|until| *until > now);
    }

    /// The offset from which compaction must keep all tombstones, if there is one.
    pub(crate) fn keeps_tombstones_from(&self) -> Option<Offset> {
        let pinned = self.pinned_tombstones_from();
        let cleanup = self.cleanup();
        let is_held = cleanup.requested_hold.is_some() || cleanup.tombstones_held_until.is_some();
        if is_held { Some(Offset::ZERO) } else { pinned }
    }

    /// Call this when the store has been opened.
    pub(crate) fn record_end_at_open(&self) {
        let end = self.end();
        self.cleanup().end_at_open = end;
        self.update_view(|view| view.keyless_from = end);
    }

    /// True if nothing was appended since the store was opened.
    pub(crate) fn is_unchanged_since_open(&self) -> bool {
        let end = self.end();
        self.cleanup().end_at_open == end
    }

    /// True if the active segment and the tail together exceed the segment size. The next append
    /// would begin a new segment, but a log may have no further appends. This check is cheap.
    pub fn exceeds_segment_bytes(&self) -> bool {
        let segment_bytes = self.segment_bytes();
        self.durability() != Durability::Memory
            && self.view(|view| {
                let growing = view.segments.last().filter(|segment| !segment.is_compacted());
                let bytes = growing.map_or(0, |segment| segment.extent(|extent| extent.bytes));
                bytes + view.tail_bytes as u64 > segment_bytes
            })
    }

    /// The cleanup settings, if they were set.
    pub fn cleanup_settings(&self) -> Option<CleanupSettings> {
        self.cleanup().settings
    }

    /// How long the active segment with base offset `base` has existed at least.
    pub(crate) fn active_segment_age(&self, base: Offset, at: MonotonicTime) -> Duration {
        let mut cleanup = self.cleanup();
        match cleanup.age_measured_from.filter(|(known, _)| *known == base) {
            Some((_, since)) => at.since(since),
            None => {
                cleanup.age_measured_from = Some((base, at));
                Duration::ZERO
            }
        }
    }

    /// Before this offset, no two records have the same key, except for deltas.
    pub fn first_dirty_offset(&self) -> Offset {
        self.cleanup().first_dirty_offset
    }

    /// Records that compaction has removed since the store was opened.
    pub fn records_removed(&self) -> u64 {
        self.cleanup().records_removed
    }

    pub(crate) fn add_removed_records(&self, records: u64) {
        self.cleanup().records_removed += records;
    }

    /// True if offsets may have no record: a segment is compacted, or batches were copied from a
    /// compacted log, or the log has transactions. The records in the bucket count too.
    pub fn has_gaps(&self) -> bool {
        self.view(|view| {
            view.may_have_copied_gaps()
                || view.sessions.transactions.end > view.log_start
                || view.tier.may_have_gaps(view.log_start)
                || view.segments.iter().any(|segment| segment.is_compacted())
        })
    }

    /// True if compaction has rewritten a segment that the partition still has.
    pub fn has_compacted_segments(&self) -> bool {
        self.view(|view| view.segments.iter().any(|segment| segment.is_compacted()))
    }

    /// The offset after the last sealed segment, or the start if there is none.
    pub fn sealed_end(&self) -> Offset {
        self.view(|view| match view.segments.split_last() {
            Some((last, _)) if !last.is_compacted() => last.base().max(view.log_start),
            Some((last, _)) => last.extent(|extent| extent.end),
            None => view.log_start,
        })
    }

    /// The directory for the key index.
    pub fn key_index_dir(&self) -> PathBuf {
        self.dir.join(KEYS_DIR)
    }

    /// The segments that end at or before `end`.
    pub(crate) fn sealed_segments_to(&self, end: Offset) -> Vec<Arc<Segment>> {
        self.view(|view| {
            let within = |segment: &&Arc<Segment>| segment.extent(|extent| extent.end) <= end;
            view.segments.iter().take_while(within).cloned().collect()
        })
    }

    /// A compaction number for a new file. It is never used twice, not even if the manifest may or
    /// may not name the earlier file.
    pub(crate) fn next_compaction_number(&self) -> u64 {
        self.compaction_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn set_first_dirty_offset(&self, first_dirty_offset: Offset) {
        let mut cleanup = self.cleanup();
        cleanup.first_dirty_offset = cleanup.first_dirty_offset.max(first_dirty_offset);
    }

    /// The first offset to which the log may be truncated. Compacted segments have only committed
    /// records, which must stay. With one copy, no other offset is known to be committed for good.
    pub(crate) fn truncatable_from(&self) -> Offset {
        self.view(|view| {
            let committed = view.committed.map_or(Offset::ZERO, |_| view.committed_end());
            view.certainly_committed().max(committed)
        })
    }

    pub(crate) fn segment_facts(&self) -> Vec<SegmentFacts> {
        self.view(|view| {
            let sealed = view.segments.len().saturating_sub(1);
            let of_segment = |(index, segment): (usize, &Arc<Segment>)| {
                segment.extent(|extent| SegmentFacts {
                    base: segment.base(),
                    end: extent.end,
                    bytes: extent.bytes - SEGMENT_HEADER_BYTES as u64,
                    max_timestamp: extent.index.max_timestamp(),
                    first_timestamp: extent.first_timestamp,
                    is_sealed: index < sealed || segment.is_compacted(),
                })
            };
            let mut facts: Vec<SegmentFacts> =
                view.segments.iter().enumerate().map(of_segment).collect();
            let Some(first) = view.tail.front() else { return facts };
            if facts.last().is_none_or(|last| last.is_sealed) {
                facts.push(SegmentFacts {
                    base: first.header.base_offset,
                    end: first.header.base_offset,
                    bytes: 0,
                    max_timestamp: i64::MIN,
                    first_timestamp: None,
                    is_sealed: false,
                });
            }
            let last = facts.last_mut().expect("facts is not empty");
            last.end = view.end;
            last.bytes += view.tail_bytes as u64;
            let tail = view.tail.iter().map(|frame| frame.max_timestamp);
            last.max_timestamp = tail.max().unwrap_or(i64::MIN).max(last.max_timestamp);
            last.first_timestamp.get_or_insert(first.max_timestamp);
            facts
        })
    }

    /// Closes the files of a deleted partition after its directory was renamed. Other owners may
    /// keep the partition for long, and the disk frees a file only when it is closed. Later reads
    /// return `NotOpen`, and no file is changed any more.
    pub(crate) fn close_files(&self) {
        self.mark_deleted();
        self.files_closed.store(true, Ordering::Release);
        self.lock_file_writer().active = None;
        self.retired().clear();
        self.update_view(|view| {
            if !view.segments.is_empty() {
                view.log_start = view.end;
                view.segments.clear();
                view.revision.removals += 1;
            }
        });
    }

    /// Loads the record timestamps of segments before `end`, unless they are known already. Returns
    /// true if there was such a segment.
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub(crate) fn load_record_times_before(&self, end: Offset) -> Result<bool, LogError> {
        let mut segments = self.sealed_segments_to(end);
        segments.retain(|segment| !segment.extent(|extent| extent.index.has_record_times()));
        segments.iter().try_for_each(|segment| segment.load_record_times())?;
        Ok(!segments.is_empty())
    }

    /// Keeps replaced segments until no reader uses them.
    pub(crate) fn retire_segments(&self, segments: Vec<Arc<Segment>>) {
        self.retired().extend(segments);
    }

    /// Deletes the files of replaced segments that no reader uses. Returns how many segments are
    /// still in use. After a crash, the next start deletes them.
    ///
    /// # Errors
    /// An error of the disk. The remaining files are left for the next call.
    pub fn delete_retired_segments(&self) -> Result<usize, LogError> {
        let mut retired = self.retired();
        // The deletion of a partition removes all of its files. A new partition can have files with
        // the same names afterwards, so `close_files` waits for this lock.
        if self.is_directory_removed()? {
            retired.clear();
        }
        let mut deleted = Ok(());
        retired.retain(|segment| {
            if deleted.is_ok() && Arc::strong_count(segment) == 1 {
                deleted = remove_segment_files(self, segment.name);
                return deleted.is_err();
            }
            true
        });
        deleted.map(|()| retired.len())
    }

    fn retired(&self) -> MutexGuard<'_, Vec<Arc<Segment>>> {
        self.retired.lock().expect("no panic while holding the lock")
    }

    pub(super) fn cleanup(&self) -> MutexGuard<'_, CleanupState> {
        self.cleanup.lock().expect("no panic while holding the lock")
    }

    /// The sealed segments that end at or before `start`.
    pub(crate) fn segments_before(&self, start: Offset) -> Vec<Arc<Segment>> {
        self.view(|view| {
            let sealed_count = view.segments.len().saturating_sub(1);
            let sealed = view.segments[..sealed_count].iter();
            sealed.take_while(|s| s.extent(|extent| extent.end) <= start).cloned().collect()
        })
    }

    /// Moves the start of the log and removes segments before `first` from the view. Readers may
    /// finish with segments that they use.
    pub(crate) fn set_start(&self, start: Offset, first: Option<Offset>) {
        self.update_view(|view| {
            view.log_start = start;
            view.revision.removals += u64::from(first.is_some());
            view.segments.retain(|segment| first.is_none_or(|first| segment.base() >= first));
        });
        self.locate_cut_transactions();
    }

    /// Makes sure that the sessions as of the end of these segments can be read after the segments
    /// are removed.
    pub(crate) fn preserve_sessions_of(&self, removed: &[Arc<Segment>]) -> Result<(), LogError> {
        let (Some(first), Some(last)) = (removed.first(), removed.last()) else { return Ok(()) };
        let files = self.files();
        if files.sessions_after_segment(last)?.is_some() {
            return Ok(());
        }
        let sessions = files.sessions_after(first.base(), removed)?;
        let (index, bytes) = last.with_index(|index, bytes| (index.clone(), bytes))?;
        let (next_offset, last_epoch) = last.extent(|extent| (extent.end, extent.last_epoch));
        let facts = SealedFacts {
            segment_bytes: bytes,
            next_offset,
            last_lsn: last.last_frame()?.lsn,
            last_epoch,
            has_sessions: !sessions.is_empty(),
        };
        files.write_derived_files(last.name, &sessions, &index, &facts)
    }
}
