//! The data of one partition: sealed segments, the active segment, and the tail.
//!
//! The *tail* has frames that are durable in the WAL and not yet in a segment. A log with
//! durability `page-cache` has no tail. A log in memory consists of its tail only.
//!
//! Two threads write: the committer and the segment writer. Any number of threads read. The
//! [`SegmentFileWriter`] lock is held while segments are written. The lock of the read view is held
//! only briefly and never during I/O. Everything before the end of the view is as durable as the log
//! demands, so readers need no watermark of their own.

mod arrival_times;
mod cleanup;
mod cut_transactions;
mod durability;
mod epochs;
mod marks;
mod memory;
mod page_cache;
mod pins;
mod read_filter;
mod replication;
mod staging;
mod tier;
mod timestamps;
mod transactions;

pub(crate) use cleanup::SegmentFacts;
pub use marks::ReplicaMarks;
pub use pins::PartitionPin;
pub use replication::ReplicaRead;
pub use transactions::{ActiveProducer, UnstableRecords};

use crate::LogOptions;
use crate::epoch_floors::range_of;
use crate::error::io_error;
use crate::mutation::ActiveMutation;
use crate::reservation_file::ReservationFile;
use crate::segment::Segment;
use crate::segment_cache::SegmentCache;
use crate::segment_file_writer::SegmentFileWriter;
use crate::sessions::{PartitionFiles, SessionState, SessionTable};
use crate::transactions::ProducerFrame;
use crate::{Frame, FrameHeader, LogError, StoredMarker};
use bytes::Bytes;
use cleanup::CleanupState;
use durability::DurabilityState;
use marks::MarkState;
use page_cache::PageCacheUse;
use pyralog_env::{Disk, MonotonicTime};
use pyralog_model::{BatchHeader, Isolation, LeaderEpoch, Lsn, Offset, PartitionId, StoreId};
use read_filter::LogRevision;
use staging::Staging;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard};
use std::time::Duration;
use tier::TierOffsets;

/// One partition of a store.
#[derive(Debug)]
pub struct PartitionLog {
    pub(crate) id: PartitionId,
    pub(crate) store: StoreId,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    segment_bytes: AtomicU64,
    deleted: AtomicBool,
    /// The directory was renamed and the files are closed. Another partition with the same id can
    /// have a directory with the same name then.
    files_closed: AtomicBool,
    /// The highest compaction number of a compacted segment so far.
    compaction_number: AtomicU64,
    pub(crate) mutation: ActiveMutation,
    file_writer: Mutex<SegmentFileWriter>,
    view: RwLock<LogView>,
    cleanup: Mutex<CleanupState>,
    /// Segments that were replaced and may still have readers. Locked while their files are
    /// removed.
    retired: Mutex<Vec<Arc<Segment>>>,
    durability_state: DurabilityState,
    page_cache_use: PageCacheUse,
    pub(crate) cache: Arc<SegmentCache>,
    journal: usize,
}

/// The state that readers see.
#[derive(Debug, Default)]
pub(crate) struct LogView {
    pub(crate) log_start: Offset,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) tail: VecDeque<Frame>,
    pub(crate) tail_bytes: usize,
    pub(crate) end: Offset,
    /// With several copies: the offset before which all records are committed. `None` with one
    /// copy, whose records are all committed.
    pub(crate) committed: Option<Offset>,
    /// With several copies: the latest start that a leader has decided, once this replica has learned it.
    pub(crate) decided_start: Option<Offset>,
    /// The epoch of the record before `end`, also if that record was removed.
    pub(crate) last_epoch: LeaderEpoch,
    /// Deleted logs have used epochs up to this one.
    pub(crate) epoch_floor: LeaderEpoch,
    /// The node's floor when it created the partition. It applies unless the records are in another range.
    pub(crate) node_floor: LeaderEpoch,
    /// No record from this offset on has a key.
    pub(crate) keyless_from: Offset,
    /// The sessions as of `end`.
    pub(crate) sessions: SessionTable,
    /// The last markers that this process has appended, the oldest first.
    pub(crate) recent_markers: VecDeque<StoredMarker>,
    /// For the first offset of a transaction before the log start, that of its first remaining batch.
    pub(crate) cut_transactions: BTreeMap<Offset, Offset>,
    pub(crate) revision: LogRevision,
    pub(crate) marks: MarkState,
    pub(crate) tier: TierOffsets,
    pub(crate) staging: Staging,
}

/// The result of a read.
#[derive(Debug, Clone, Default)]
pub struct LogReadResult {
    /// Complete batches in order. The first one may begin before the requested offset.
    pub batches: Vec<Bytes>,
    /// For each batch, the Scarab id of its first record. 0 without one.
    pub scarab_bases: Vec<u64>,
    /// The indexes of the batches that the read has emptied: markers and aborted batches. They ascend.
    pub emptied: Vec<usize>,
    /// Total length of the batches.
    pub bytes: usize,
    /// The first offset that is kept.
    pub log_start: Offset,
    /// The end of the records that the read could return.
    pub end: Offset,
}

/// A verified batch that is borrowed from its segment.
#[derive(Debug, Clone, Copy)]
pub struct StoredBatch<'a> {
    /// The header of the batch.
    pub header: BatchHeader,
    /// The whole batch, including its header.
    pub bytes: &'a [u8],
    /// The Scarab id of its first record. 0 without one.
    pub scarab_base: u64,
}

/// The size of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionSizes {
    /// Number of segments.
    pub segments: usize,
    /// Bytes in segments.
    pub segment_bytes: u64,
    /// Bytes in memory: frames that are durable in the WAL and not yet in a segment, or all records
    /// of a log in memory.
    pub tail_bytes: usize,
}

impl PartitionSizes {
    /// The bytes in segments and in memory.
    pub fn total_bytes(&self) -> u64 {
        self.segment_bytes + self.tail_bytes as u64
    }
}

impl LogReadResult {
    pub(crate) fn push(&mut self, batch: Bytes, header: &FrameHeader) {
        self.bytes += batch.len();
        self.batches.push(batch);
        self.scarab_bases.push(header.scarab_base);
    }
}

impl PartitionLog {
    pub(crate) fn new(
        id: PartitionId,
        store: StoreId,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        segment_bytes: u64,
        file_writer: SegmentFileWriter,
        view: LogView,
    ) -> PartitionLog {
        let compaction_numbers = view.segments.iter().map(|segment| segment.name.compaction_number);
        let compaction_number = compaction_numbers.max().unwrap_or(0);
        PartitionLog {
            id,
            store,
            disk,
            dir,
            segment_bytes: AtomicU64::new(segment_bytes),
            deleted: AtomicBool::new(false),
            files_closed: AtomicBool::new(false),
            compaction_number: AtomicU64::new(compaction_number),
            mutation: file_writer.mutation,
            file_writer: Mutex::new(file_writer),
            view: RwLock::new(view),
            cleanup: Mutex::default(),
            retired: Mutex::default(),
            durability_state: DurabilityState::default(),
            page_cache_use: PageCacheUse::default(),
            cache: Arc::default(),
            journal: 0,
        }
    }

    /// Joins the journal with these options, and uses its cache of segments.
    pub(crate) fn in_journal(self, options: &LogOptions) -> PartitionLog {
        PartitionLog { cache: Arc::clone(&options.segment_cache), journal: options.journal, ..self }
    }

    /// The [`LogOptions::journal`] of the journal that has this log.
    pub fn journal(&self) -> usize {
        self.journal
    }

    /// Gives the log the durability that its reservation file states.
    pub(crate) fn with_reservation_file(self, reservation: ReservationFile) -> PartitionLog {
        PartitionLog { durability_state: DurabilityState::with(reservation), ..self }
    }

    /// The id of the partition.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The first offset that is kept, and the offset after the last committed record. Consumers see
    /// the records between them.
    pub fn bounds(&self) -> (Offset, Offset) {
        self.view(|view| (view.log_start, view.committed_end()))
    }

    /// The offset after the last record, which may not be committed yet.
    pub fn end(&self) -> Offset {
        self.view(|view| view.end)
    }

    /// The epoch of the last record. 0 without one.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.view(|view| view.last_epoch)
    }

    /// The highest epoch that this log or a deleted one has used. If the log has one copy, its next
    /// epoch must be higher.
    pub fn highest_epoch(&self) -> LeaderEpoch {
        self.view(|view| {
            let own = view.last_epoch.max(view.epoch_floor);
            let applies =
                view.last_epoch == LeaderEpoch(0) || range_of(view.node_floor) == range_of(own);
            if applies { own.max(view.node_floor) } else { own }
        })
    }

    /// Sets the highest epoch of deleted logs. Does not affect the epochs of appends.
    pub(crate) fn set_epoch_floor(&self, epoch: LeaderEpoch) {
        self.update_view(|view| view.epoch_floor = epoch);
    }

    /// The highest epoch that a deleted log with the same name may have used on this node.
    pub fn node_floor(&self) -> LeaderEpoch {
        self.view(|view| view.node_floor)
    }

    pub(crate) fn set_node_floor(&self, epoch: LeaderEpoch) {
        self.update_view(|view| view.node_floor = epoch);
    }

    /// The size of the partition.
    pub fn sizes(&self) -> PartitionSizes {
        self.view(|view| PartitionSizes {
            segments: view.segments.len(),
            segment_bytes: view.segments.iter().map(|s| s.extent(|e| e.bytes)).sum(),
            tail_bytes: view.tail_bytes,
        })
    }

    /// Sets the size at which segments are sealed, in bytes.
    pub fn set_segment_bytes(&self, bytes: u64) {
        self.segment_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The state of a producer's session, and the end of the log at that time.
    pub fn session(&self, session: i64) -> (SessionState, Offset) {
        self.view(|view| (view.sessions.state(session), view.end))
    }

    /// True if the log may have known this session and has forgotten it.
    pub fn may_have_forgotten_session(&self, session: i64) -> bool {
        self.view(|view| view.sessions.may_have_expired(session))
    }

    /// The number of recent batches with an idempotency key that the log is certain to remember.
    pub fn hashed_session_capacity(&self) -> usize {
        self.view(|view| view.sessions.hashed_capacity())
    }

    /// Number of known sessions.
    pub fn session_count(&self) -> usize {
        self.view(|view| view.sessions.len())
    }

    /// Removes sessions that have been idle for longer than `expiration`. Returns their number.
    pub fn expire_idle_sessions(&self, now: MonotonicTime, expiration: Duration) -> usize {
        // A writer may hold the lock for long. The next call will do it.
        if let Some(mut file_writer) = self.try_lock_file_writer() {
            file_writer.sessions.expire_idle(now, expiration);
        }
        self.update_view(|view| view.sessions.expire_idle(now, expiration))
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes.load(Ordering::Relaxed)
    }

    /// The last stable offset, if it is known without a read that no record from `from` on has a key.
    pub fn keyless_end(&self, from: Offset) -> Option<Offset> {
        self.view(|view| (from >= view.keyless_from.max(view.log_start)).then(|| view.stable_end()))
    }

    /// True if a read from `from` needs no I/O.
    pub fn is_in_memory(&self, from: Offset) -> bool {
        self.view(|view| from >= view.committed_end() || view.tail_contains(from))
    }

    /// Reads complete, committed batches. Begins with the batch that contains `from`, or the next batch if
    /// compaction has removed it. Returns at least one batch if there is any, and more up to
    /// `bytes_max`. It may return fewer than exist: continue where they end. Returns nothing if the
    /// records from `from` on are not committed yet, or lie at or after the last stable offset. Markers and
    /// aborted batches are empty.
    pub fn read(&self, from: Offset, bytes_max: usize) -> Result<LogReadResult, LogError> {
        self.read_isolated(from, bytes_max, Isolation::ReadCommitted)
    }

    /// Passes the batch that contains `offset` to `look`, or the next batch in the same part of the
    /// segment. Returns `None` if there is none. Suited to reading single records: it reads as
    /// little as possible and copies nothing. It does not filter, so `read` must have returned the record.
    ///
    /// # Errors
    /// The errors of `read`.
    pub fn with_batch_at<T>(
        &self,
        offset: Offset,
        look: impl FnOnce(StoredBatch<'_>) -> T,
    ) -> Result<Option<T>, LogError> {
        let segment = {
            let view = self.view.read().expect("no panic while holding the lock");
            let (start, end) = (view.log_start, view.committed_end());
            if offset < start || offset >= end {
                return Err(self.out_of_range(offset, start, end));
            }
            if let Some(frame) = view.tail_frame(offset) {
                let (batch, scarab_base) = (frame.stored_batch(), frame.header.scarab_base);
                drop(view);
                // Batches in the tail were parsed when they were accepted.
                let header = BatchHeader::parse(&batch).ok();
                let stored =
                    header.map(|header| StoredBatch { header, bytes: &batch, scarab_base });
                return Ok(stored.map(look));
            }
            view.segment_containing(offset)
        };
        segment.with_batch_at(offset, &self.cache, look)
    }

    /// The error for an offset outside the log.
    fn out_of_range(&self, from: Offset, start: Offset, end: Offset) -> LogError {
        match self.deleted.load(Ordering::Acquire) {
            true => LogError::NotOpen(self.id),
            false => LogError::OutOfRange { from, start, end },
        }
    }

    /// The offsets of the batch that contains `offset`. `None` at the end of the log.
    pub(crate) fn batch_containing(
        &self,
        offset: Offset,
    ) -> Result<Option<Range<Offset>>, LogError> {
        Ok(self.frame_containing(offset)?.map(|frame| frame.base_offset..frame.next_offset()))
    }

    /// The header of the frame that contains `offset`. `None` at the end of the log.
    fn frame_containing(&self, offset: Offset) -> Result<Option<FrameHeader>, LogError> {
        let (in_tail, segment) = self.view(|view| {
            let in_tail = view.tail_frame(offset).map(|frame| frame.header);
            let is_in_segment = offset < view.end && in_tail.is_none();
            (in_tail, is_in_segment.then(|| view.segment_containing(offset)))
        });
        match segment {
            Some(segment) => segment.frame_containing(offset).map(Some),
            None => Ok(in_tail),
        }
    }

    /// True if this file is one of the segments that the log consists of now.
    pub fn has_segment(&self, path: &Path) -> bool {
        self.view(|view| view.segments.iter().any(|segment| segment.path == path))
    }

    /// True if the partition is deleted, or is being deleted.
    pub fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
    }

    /// The sessions as of the start of `last`, the last segment.
    pub(crate) fn sessions_before(&self, last: &Segment) -> Result<SessionTable, LogError> {
        let mut sealed = self.view(|view| view.segments.clone());
        let first = sealed.first().map_or(last.base(), |segment| segment.base());
        sealed.retain(|segment| segment.base() < last.base());
        let mut sessions = self.files().sessions_after(first, &sealed)?;
        sessions.begin_segment(last.base());
        Ok(sessions)
    }

    pub(crate) fn files(&self) -> PartitionFiles<'_> {
        let (disk, dir) = (&*self.disk, self.dir.as_path());
        PartitionFiles { disk, dir, store: self.store, partition: self.id }
    }

    /// Call this before the directory of the partition is removed.
    pub(crate) fn mark_deleted(&self) {
        self.deleted.store(true, Ordering::Release);
    }

    /// The highest LSN of the partition, also if its records were removed.
    pub(crate) fn last_lsn(&self) -> Lsn {
        let written = self.lock_file_writer().last_lsn();
        let in_tail = self.view(|view| view.tail.back().map(|frame| frame.header.lsn));
        written.max(in_tail.unwrap_or_default())
    }

    /// True if the directory of a deleted partition was removed. Until then all of its data is
    /// kept, because recovery after a crash would need it.
    pub(crate) fn is_directory_removed(&self) -> Result<bool, LogError> {
        if self.files_closed.load(Ordering::Acquire) {
            return Ok(true);
        }
        if !self.deleted.load(Ordering::Acquire) {
            return Ok(false);
        }
        let exists = self.disk.exists(&self.dir).map_err(io_error("cannot look at", &self.dir))?;
        Ok(!exists)
    }

    pub(crate) fn view<T>(&self, look: impl FnOnce(&LogView) -> T) -> T {
        look(&self.view.read().expect("no panic while holding the lock"))
    }

    pub(crate) fn update_view<T>(&self, change: impl FnOnce(&mut LogView) -> T) -> T {
        change(&mut self.view.write().expect("no panic while holding the lock"))
    }

    pub(crate) fn lock_file_writer(&self) -> MutexGuard<'_, SegmentFileWriter> {
        self.file_writer.lock().expect("the store stops after a panic in a writer")
    }

    pub(crate) fn try_lock_file_writer(&self) -> Option<MutexGuard<'_, SegmentFileWriter>> {
        self.file_writer.try_lock().ok()
    }

    /// Appends frames to the tail and shows them to readers. They must already be as durable as the
    /// log demands. Returns the bytes of the tail.
    pub(crate) fn publish_tail(&self, frames: impl IntoIterator<Item = Frame>) -> usize {
        self.update_view(|view| {
            for mut frame in frames {
                frame.detach();
                view.advance(&frame);
                view.tail_bytes += frame.header.frame_bytes();
                view.tail.push_back(frame);
            }
            view.tail_bytes
        })
    }
}

/// Reads batches that end at or before `end`. `from` is not below the first segment.
fn read_up_to(
    view: RwLockReadGuard<'_, LogView>,
    end: Offset,
    from: Offset,
    bytes_max: usize,
) -> Result<LogReadResult, LogError> {
    let mut result = LogReadResult { log_start: view.log_start, end, ..LogReadResult::default() };
    if from >= end {
        return Ok(result);
    }
    if view.tail_contains(from) {
        view.read_tail(from, bytes_max, &mut result);
        return Ok(result);
    }
    let segment = view.segment_containing(from);
    drop(view);
    segment.read(from, bytes_max, &mut result)?;
    Ok(result)
}

impl LogView {
    /// The offset after the last committed record.
    pub(crate) fn committed_end(&self) -> Offset {
        self.committed.map_or(self.end, |committed| committed.min(self.end))
    }

    /// Moves the end past a frame, which must continue the log.
    pub(crate) fn advance(&mut self, frame: &Frame) {
        let header = &frame.header;
        assert_eq!(header.base_offset, self.end, "offsets are contiguous");
        assert!(header.epoch >= self.last_epoch, "epochs never go back");
        self.end = header.next_offset();
        self.last_epoch = header.epoch;
        if frame.may_have_keys {
            self.keyless_from = self.end;
        }
        self.marks.add_frame(frame);
        let Some(frame) = frame.producer_frame() else { return };
        if let ProducerFrame::Transactional(batch) = frame {
            self.forget_removed_transaction(batch.session);
        }
        self.sessions.apply_frame(&frame);
        if let ProducerFrame::Marker(marker, _) = frame
            && let Some(stored) = self.transactions_of(marker.producer.id).last
        {
            self.remember_marker(stored);
        }
    }

    pub(crate) fn pop_tail(&mut self, frames: usize) {
        for frame in self.tail.drain(..frames) {
            self.tail_bytes -= frame.header.frame_bytes();
        }
    }

    fn tail_contains(&self, from: Offset) -> bool {
        self.tail.front().is_some_and(|first| from >= first.header.base_offset)
    }

    fn tail_frame(&self, offset: Offset) -> Option<&Frame> {
        if !self.tail_contains(offset) {
            return None;
        }
        self.tail.get(self.tail.partition_point(|frame| frame.header.next_offset() <= offset))
    }

    fn segment_containing(&self, from: Offset) -> Arc<Segment> {
        let after = self.segments.partition_point(|segment| segment.base() <= from);
        Arc::clone(&self.segments[after.checked_sub(1).expect("from is not below the start")])
    }

    fn read_tail(&self, from: Offset, bytes_max: usize, result: &mut LogReadResult) {
        let first = self.tail.partition_point(|frame| frame.header.next_offset() <= from);
        for frame in self.tail.range(first..) {
            let size = frame.header.batch_bytes as usize;
            let is_full = result.bytes > 0 && result.bytes + size > bytes_max;
            if is_full || frame.header.next_offset() > result.end {
                break;
            }
            result.push(frame.stored_batch(), &frame.header);
        }
    }
}
