//! Replaces segments by a compacted segment. This runs on the thread of the segment writer.
//!
//! A crash before the manifest is saved leaves the new file unused. A crash after it leaves the old
//! files unused. The next start removes either. Readers see either the old segments or the new one,
//! and may finish reading files that they have open.

use super::{ReplacementOutcome, SegmentReplacement};
use crate::mutation::LogMutation;
use crate::partition_log::LogView;
use crate::segment::Segment;
use crate::segment_file_writer::remove_segment_files;
use crate::{CompactedSegment, LogError, PartitionLog, SegmentWriter};
use pyralog_model::{Offset, PartitionId};
use std::ops::Range;
use std::sync::Arc;

impl SegmentWriter {
    /// Replaces the source segments by the new one, durably and atomically.
    ///
    /// # Errors
    /// After `NotOpen` (the log was deleted) and `DiskFull` nothing has changed. Any other error is
    /// final.
    pub fn replace(
        &mut self,
        log: &PartitionLog,
        replacement: SegmentReplacement,
    ) -> Result<ReplacementOutcome, LogError> {
        self.failure.check()?;
        self.raise_tombstones_removed_below(log, replacement.tombstones_removed_below)?;
        let replaced = self.try_replace(log, &replacement);
        self.classify_error(replaced)
    }

    /// Saves the first dirty offset of a partition durably.
    ///
    /// # Errors
    /// The errors of `replace`.
    pub fn save_first_dirty_offset(
        &mut self,
        log: &PartitionLog,
        first_dirty_offset: Offset,
    ) -> Result<(), LogError> {
        self.failure.check()?;
        let saved = match log.is_directory_removed() {
            Ok(true) => Err(LogError::NotOpen(log.id())),
            Ok(false) => self.checkpoints.save_first_dirty_offset(log.id(), first_dirty_offset),
            Err(error) => Err(error),
        };
        self.classify_error(saved)?;
        log.set_first_dirty_offset(first_dirty_offset);
        Ok(())
    }

    fn try_replace(
        &mut self,
        log: &PartitionLog,
        replacement: &SegmentReplacement,
    ) -> Result<ReplacementOutcome, LogError> {
        if log.is_directory_removed()? {
            return Err(LogError::NotOpen(log.id()));
        }
        // The lock prevents truncation, sealing and a move of the start.
        let mut file_writer = log.lock_file_writer();
        let mutation = file_writer.mutation;
        let Some(range) = log.view(|view| segment_range(view, &replacement.sources)) else {
            return Ok(ReplacementOutcome::SourcesChanged);
        };
        if !is_unchanged(replacement) {
            return Ok(ReplacementOutcome::SourcesChanged);
        }
        if mutation.is(LogMutation::SourcesDeletedBeforeManifest) {
            replacement.sources.iter().try_for_each(|s| remove_segment_files(log, s.name))?;
        }
        if !self.save_in_manifest(log.id(), &replacement.entry)? {
            return Ok(ReplacementOutcome::Unknown);
        }
        let old: Vec<Arc<Segment>> = log.update_view(|view| {
            // The planted bug: only the first segment is replaced.
            let end = match mutation.is(LogMutation::ReplacementNotAtomic) {
                true => range.start + 1,
                false => range.end,
            };
            view.revision.removals += 1;
            view.segments.splice(range.start..end, [Arc::clone(&replacement.segment)]).collect()
        });
        log.retire_segments(old);
        file_writer.segments_without_row += 1;
        file_writer.update_summary(log)?;
        Ok(ReplacementOutcome::Done)
    }

    /// Adds the segment to the manifest. Returns false if the result is not known: the transaction
    /// failed on a full disk, and the manifest cannot be read either.
    fn save_in_manifest(
        &mut self,
        partition: PartitionId,
        entry: &CompactedSegment,
    ) -> Result<bool, LogError> {
        let Err(error) = self.checkpoints.replace(partition, entry) else { return Ok(true) };
        if !matches!(error, LogError::DiskFull { .. }) {
            return Err(error);
        }
        let Ok(known) = self.checkpoints.load() else { return Ok(false) };
        let manifest = known.manifests.get(&partition);
        match manifest.is_some_and(|manifest| manifest.segments.contains(entry)) {
            true => Ok(true),
            false => Err(error),
        }
    }
}

/// The indexes of the source segments in the view, if all of them are there.
fn segment_range(view: &LogView, sources: &[Arc<Segment>]) -> Option<Range<usize>> {
    let first = sources.first()?;
    let start = view.segments.iter().position(|segment| Arc::ptr_eq(segment, first))?;
    let current = view.segments.get(start..start + sources.len())?;
    let is_same = current.iter().zip(sources).all(|(segment, source)| Arc::ptr_eq(segment, source));
    let end = start + sources.len();
    // The last segment may be active, unless compaction wrote it.
    (is_same && (end < view.segments.len() || sources[sources.len() - 1].is_compacted()))
        .then_some(start..end)
}

/// False if the last source segment was truncated and has grown again.
fn is_unchanged(replacement: &SegmentReplacement) -> bool {
    let Some(last) = replacement.sources.last() else { return false };
    let is_same_end = last.extent(|extent| extent.end) == replacement.entry.end;
    is_same_end && last.last_frame().is_ok_and(|frame| frame.lsn == replacement.last_lsn)
}
