//! Compaction: keeps only the last record of each key.
//!
//! ```text
//!          first dirty offset        high watermark
//!  ├─ clean ────┼─ dirty ────────────────┼─ too young, or not sealed ─ …
//!
//!  1. Read the dirty part into a KeyOffsetMap: key ─▶ its last offset  (limited memory)
//!  2. Rewrite all segments from the first on, without records whose key has a later offset:
//!     …00  …40  …90   ──▶   …00.1          in groups, the oldest first
//!  3. For each group: write and sync the new file, save the manifest, update the read view.
//!     Delete the old files when no reader uses them.
//!  4. Move the first dirty offset to the end of the map.
//! ```
//!
//! The *last* record is the one with the highest offset. Clocks do not matter. Offsets do not
//! change: a batch keeps its first and last offset, even if records between them are removed.
//! Batches without remaining records are removed, with three exceptions, which stay as empty batches:
//! the last batch of a file, so that the file ends at its stated offset; the last batch of a leader
//! epoch, so that the end of the epoch is known when two copies of the log are compared; and the last
//! batch of a producer's session.
//!
//! A tombstone (a record without a value) is removed in two steps. The first run that finds all
//! older records of its key removed writes a *delete horizon* into the batch: the time from which
//! the tombstone may be removed. A run after that time removes it. A deleted record can therefore
//! not reappear: in both runs, and after a crash, groups are rewritten in order, so all older
//! segments are finished first. A replica that lacks the tombstone would keep the deleted record, so
//! the log saves [`PartitionLog::tombstones_removed_below`] before the removal.
//!
//! A tombstone also stays while another partition has a value for its key, which readers would find then. Before a
//! run removes any, `needed_tombstones` asks the host.
//!
//! In a log with deltas, a delta does not enter the map. So a key keeps its last record that is not a
//! delta, and all deltas after it.
//!
//! Aborted records are removed, and supersede nothing. `kept_markers` says which markers stay.
//!
//! Records without a key and batches that cannot be read are kept.
//!
//! This module decides and writes. A [`CompactionHost`] controls when and how fast it runs, and
//! which thread changes the manifest.

mod batch_filter;
mod compacted_file;
mod kept_markers;
mod key_offset_map;
mod needed_tombstones;
mod planning;
mod replacement;
mod run;

pub use planning::{DirtyRange, dirty_range};
pub use run::{CompactionOptions, CompactionReport, compact};

use crate::segment::Segment;
use crate::{CompactedSegment, LogError, PartitionLog};
use bytes::Bytes;
use pyralog_model::{Lsn, Offset};
use std::sync::Arc;

/// The services that compaction needs from its caller.
pub trait CompactionHost {
    /// Called after every few bytes read or written. May wait, to limit the rate. Returns false to
    /// stop the run, which leaves the partition in a valid state.
    fn may_continue(&mut self, bytes: u64) -> bool;

    /// For each key, whether its last record in any other partition of the log has a value. `None` if that is unknown.
    /// It is called only if [`PartitionLog::set_other_partitions`] has named some.
    fn find_values_elsewhere(
        &mut self,
        _log: &PartitionLog,
        _keys: Vec<Bytes>,
    ) -> Option<Vec<bool>> {
        None
    }

    /// Calls `SegmentWriter::replace` on the thread of the segment writer.
    ///
    /// # Errors
    /// The errors of `SegmentWriter::replace`.
    fn replace(
        &mut self,
        log: &Arc<PartitionLog>,
        replacement: SegmentReplacement,
    ) -> Result<ReplacementOutcome, LogError>;

    /// Calls `SegmentWriter::save_first_dirty_offset` on the thread of the segment writer.
    ///
    /// # Errors
    /// The errors of `SegmentWriter::save_first_dirty_offset`.
    fn save_first_dirty_offset(
        &mut self,
        log: &Arc<PartitionLog>,
        first_dirty_offset: Offset,
    ) -> Result<(), LogError>;
}

/// The result of an attempt to replace segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplacementOutcome {
    /// The new segment is in use.
    Done,
    /// The partition no longer has the source segments, because it was truncated or its start
    /// moved. Nothing has changed.
    SourcesChanged,
    /// The disk is so full that the state of the manifest is not known. The old segments stay in
    /// use. The files of both stay, and the next start decides.
    Unknown,
}

/// A new segment that will replace old ones. The file and its indexes are written and synced.
#[derive(Debug)]
pub struct SegmentReplacement {
    entry: CompactedSegment,
    segment: Arc<Segment>,
    sources: Vec<Arc<Segment>>,
    /// LSN of the last frame.
    last_lsn: Lsn,
    /// The offset after the highest tombstone that the run has removed so far.
    tombstones_removed_below: Offset,
}
