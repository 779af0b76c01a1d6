//! The *marks* of a replica: what it knows about its records, besides the records themselves.
//!
//! | mark | saved |
//! |---|---|
//! | the commit offset | lazily; an older value is a valid lower bound |
//! | the end of the removed tombstones | before a tombstone is removed |
//! | the end of the gaps that were copied from a compacted log | lazily; a start searches the rest |
//!
//! The records can change after the marks were saved. A truncation can replace them, and an earlier
//! release can delete the partition and copy it again without knowing the marks. So the marks have
//! the highest LSN of their time. A saved offset is valid only if the batch before it is not newer.

use super::{LogView, PartitionLog};
use crate::{Frame, FrameHeader, LogError};
use pyralog_bugs::ClusterBug;
use pyralog_model::{BatchHeader, Durability, Lsn, Offset, ScarabId};

/// Bytes of one read of the search for gaps.
const SEARCH_READ_BYTES: usize = 1 << 20;

/// The marks of a replica, as they are saved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaMarks {
    /// No frame of the partition had a higher LSN when the marks were taken.
    pub lsn: Lsn,
    /// The records before this offset are committed.
    pub committed: Offset,
    /// The offset after the highest tombstone that compaction has removed.
    pub tombstones_removed_below: Offset,
    /// `gaps_end` covers the batches before this offset.
    pub gaps_searched_below: Offset,
    /// The offset after the last batch that was appended with fewer records than offsets.
    pub gaps_end: Offset,
}

/// The marks in the read view.
#[derive(Debug, Default)]
pub(crate) struct MarkState {
    /// The current marks. The commit offset is the one from the start of the store.
    current: ReplicaMarks,
    saved: ReplicaMarks,
    /// The records before this offset are those that the store found when it was opened.
    unchanged_end: Offset,
    /// The partition has never received batches from another replica or cluster, so it needs no marks.
    is_original: bool,
    /// The greatest Scarab id of the last batch at the start and of all later batches. It is not saved.
    last_id: Option<ScarabId>,
}

impl MarkState {
    /// Takes note of a frame that is appended.
    pub(super) fn add_frame(&mut self, frame: &Frame) {
        self.current.lsn = self.current.lsn.max(frame.header.lsn);
        self.last_id = self.last_id.max(last_id_of(&frame.header));
        if frame.lacks_records() {
            self.is_original &= ClusterBug::MirrorSetsNoGapMark.is_planted();
            self.current.gaps_end = frame.header.next_offset().max(self.current.gaps_end);
        }
    }

    /// Takes note of a truncation to `end`.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.unchanged_end = self.unchanged_end.min(end);
        self.current.committed = self.current.committed.min(end);
        self.current.gaps_searched_below = self.current.gaps_searched_below.min(end);
    }

    /// The partition has several replicas from now on. Returns the commit offset that the store has
    /// found at its start.
    pub(super) fn begin_replication(&mut self) -> Offset {
        self.is_original = false;
        self.current.committed
    }
}

impl LogView {
    /// The first offset that may lie in a gap that nobody has found yet.
    fn unsearched_from(&self) -> Option<Offset> {
        let from = self.marks.current.gaps_searched_below.max(self.log_start);
        (from < self.marks.unchanged_end).then_some(from)
    }

    /// True if a batch that was copied from another replica may lack records.
    pub(super) fn may_have_copied_gaps(&self) -> bool {
        let has_gaps = self.marks.current.gaps_end > self.log_start;
        (has_gaps || self.unsearched_from().is_some()) && !ClusterBug::GapsAreForgotten.is_planted()
    }

    fn current_marks(&self) -> ReplicaMarks {
        let (current, end) = (self.marks.current, self.committed_end());
        ReplicaMarks {
            committed: self.committed.map_or(current.committed, |_| end),
            gaps_searched_below: self.unsearched_from().unwrap_or(end).min(end),
            ..current
        }
    }
}

impl PartitionLog {
    /// The offset after the highest tombstone that compaction has removed, here or on the source of
    /// this replica. It is raised before the tombstone disappears. So a value that is taken after a
    /// read covers every tombstone that the read has missed.
    pub fn tombstones_removed_below(&self) -> Offset {
        self.view(|view| view.marks.current.tombstones_removed_below)
    }

    /// The greatest Scarab id that this replica is known to have stored.
    pub fn last_scarab_id(&self) -> Option<ScarabId> {
        self.view(|view| view.marks.last_id)
    }

    /// The records before this offset are those that the store found when it was opened. It is
    /// lower than the end at that time after a truncation, and zero for a new partition.
    pub fn unchanged_end(&self) -> Offset {
        self.view(|view| view.marks.unchanged_end)
    }

    /// Tells the log that its store has never received batches from another store. Unless the log
    /// has saved marks, it then needs no search for gaps, and saves no marks until it is replicated.
    pub fn set_original(&self) {
        self.update_view(|view| {
            if view.marks.saved == ReplicaMarks::default() && view.committed.is_none() {
                view.marks.current.gaps_searched_below = view.end;
                view.marks.is_original = true;
            }
        });
    }

    /// Searches some of the committed batches that the saved marks do not cover for gaps. Returns the
    /// bytes that were read, or `None` if there is nothing to search now.
    ///
    /// # Errors
    /// The errors of `read`.
    pub fn search_for_gaps(&self) -> Result<Option<u64>, LogError> {
        let Some(from) = self.view(LogView::unsearched_from) else { return Ok(None) };
        let read = match self.read(from, SEARCH_READ_BYTES) {
            // The start of the log has moved.
            Err(LogError::OutOfRange { .. }) => return Ok(None),
            read => read?,
        };
        let (mut end, mut gaps_end) = (from, Offset::ZERO);
        for header in read.batches.iter().filter_map(|batch| BatchHeader::parse(batch).ok()) {
            end = Offset(header.base_offset as u64).plus(header.offset_count());
            if header.records() < header.offset_count() {
                gaps_end = end;
            }
        }
        self.update_view(|view| {
            let marks = &mut view.marks.current;
            marks.gaps_searched_below = marks.gaps_searched_below.max(end);
            marks.gaps_end = marks.gaps_end.max(gaps_end);
        });
        Ok((end > from).then_some(read.bytes as u64))
    }

    /// The current marks.
    pub(crate) fn marks(&self) -> ReplicaMarks {
        self.view(LogView::current_marks)
    }

    /// The current marks, if they should be saved.
    pub(crate) fn changed_marks(&self) -> Option<ReplicaMarks> {
        // Only logs with this durability have several replicas.
        if self.durability() != Durability::Fsync || self.is_deleted() {
            return None;
        }
        self.view(|view| {
            let (marks, saved) = (view.current_marks(), view.marks.saved);
            let has_changed = ReplicaMarks { lsn: saved.lsn, ..marks } != saved;
            (has_changed && !view.marks.is_original).then_some(marks)
        })
    }

    /// Call this when `saved` is durable.
    pub(crate) fn set_marks_saved(&self, saved: ReplicaMarks) {
        self.update_view(|view| {
            view.marks.saved = saved;
            view.marks.current.tombstones_removed_below = saved.tombstones_removed_below;
        });
    }

    /// Takes over those of the saved marks that are still valid. Call it at the end of recovery.
    pub(crate) fn restore_marks(&self, saved: ReplicaMarks) {
        let (lsn, end) = (self.last_lsn(), self.end());
        let valid = |offset: Offset| {
            let offset = offset.min(end);
            let is_valid = lsn <= saved.lsn
                || self.frame_before(offset).is_some_and(|frame| frame.lsn <= saved.lsn);
            if is_valid { offset } else { Offset::ZERO }
        };
        let committed = valid(saved.committed);
        let gaps_searched_below = match self.durability() {
            Durability::Fsync if saved.gaps_searched_below == saved.committed => committed,
            Durability::Fsync => valid(saved.gaps_searched_below),
            Durability::PageCache | Durability::Memory => end,
        };
        // Without marks, all ids are from this node, and its own ids increase over restarts.
        let last_frame =
            (saved != ReplicaMarks::default()).then(|| self.frame_before(end)).flatten();
        self.update_view(|view| {
            let last_id = view.marks.last_id.max(last_frame.as_ref().and_then(last_id_of));
            let gaps_end = view.marks.current.gaps_end.max(saved.gaps_end);
            let current = ReplicaMarks { lsn, committed, gaps_searched_below, gaps_end, ..saved };
            view.marks =
                MarkState { current, saved, unchanged_end: end, is_original: false, last_id };
        });
    }

    /// The frame with the offset before `end`. `None` if it is removed or cannot be read.
    fn frame_before(&self, end: Offset) -> Option<FrameHeader> {
        let last = (end > self.bounds().0).then(|| Offset(end.0 - 1))?;
        self.frame_containing(last).ok().flatten()
    }
}

/// The Scarab id of the last offset of a frame, if it has ids.
fn last_id_of(frame: &FrameHeader) -> Option<ScarabId> {
    let last = u64::from(frame.offset_count.checked_sub(1)?);
    (frame.scarab_base != 0).then(|| ScarabId(frame.scarab_base).nth(last))
}
