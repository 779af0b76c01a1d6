//! A compaction run over one partition.

use super::batch_filter::{BatchFilter, FilteredBatch, SourceBatch, readable_records};
use super::compacted_file::{CompactedFile, discard};
use super::kept_markers::KeptMarkers;
use super::key_offset_map::KeyOffsetMap;
use super::needed_tombstones::NeededTombstones;
use super::planning::{DirtyRange, dirty_range, groups};
use super::{CompactionHost, ReplacementOutcome, SegmentReplacement};
use crate::mutation::{ActiveMutation, LogMutation};
use crate::paths::SegmentName;
use crate::segment::{SEGMENT_HEADER_BYTES, Segment};
use crate::transactions::ProducerFrame;
use crate::{FrameHeader, LogError, PartitionLog, RetentionTime};
use bytes::Bytes;
use pyralog_model::{BatchHeader, LeaderEpoch, Offset, ScarabId};
use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// Options of a run.
#[derive(Debug, Clone, Copy)]
pub struct CompactionOptions {
    /// Memory for keys, in bytes. If a dirty range has more keys, it takes several runs.
    pub key_bytes_max: usize,
}

/// The result of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionReport {
    /// Bytes of frames read. Some are read twice.
    pub bytes_read: u64,
    /// Bytes of frames written.
    pub bytes_written: u64,
    /// Records removed.
    pub records_removed: u64,
    /// New segments that replaced old ones.
    pub segments_written: u64,
    /// The partition is compacted up to this offset.
    pub first_dirty_offset: Offset,
}

/// Compacts the committed records of a partition before `below`, if that is due.
///
/// # Errors
/// `Closed` if the host stopped the run, `NotOpen` if the log was deleted, `DiskFull`, and
/// `Corrupt` or `Io` if a segment cannot be read. After these errors the partition is in a valid
/// state. `Failed` is final for the store.
pub fn compact(
    log: &Arc<PartitionLog>,
    options: &CompactionOptions,
    now: RetentionTime,
    below: Offset,
    host: &mut dyn CompactionHost,
) -> Result<Option<CompactionReport>, LogError> {
    let revision = log.view(|view| view.revision);
    let range = dirty_range(log, now.earliest, below);
    let Some(range) = range.filter(|range| range.is_due && !revision.is_truncating()) else {
        return Ok(None);
    };
    let report = CompactionReport { first_dirty_offset: range.from, ..CompactionReport::default() };
    let mut run = CompactionRun {
        log,
        now,
        host,
        report,
        markers: KeptMarkers::default(),
        truncations: revision.truncations,
    };
    match run.compact(&range, options) {
        Ok(()) => Ok(Some(run.report)),
        // If the log was deleted meanwhile, any error can result.
        Err(_) if log.is_directory_removed()? => Err(LogError::NotOpen(log.id)),
        Err(error) => Err(error),
    }
}

struct CompactionRun<'a> {
    log: &'a Arc<PartitionLog>,
    now: RetentionTime,
    host: &'a mut dyn CompactionHost,
    report: CompactionReport,
    markers: KeptMarkers,
    /// The count of the partition when the run began.
    truncations: u64,
}

impl CompactionRun<'_> {
    fn compact(&mut self, range: &DirtyRange, options: &CompactionOptions) -> Result<(), LogError> {
        let sources = self.log.sealed_segments_to(range.to);
        let (keys, mapped_end) = self.map_keys(&sources, range, options)?;
        // Segments after the end of the map do not change.
        let changed_segments = sources.partition_point(|segment| segment.base() < mapped_end);
        let sources = &sources[..changed_segments];
        let (Some(settings), Some(first)) = (self.log.cleanup_settings(), sources.first()) else {
            return Ok(());
        };
        let sessions = self.log.files().sessions_after(first.base(), sources)?;
        if sessions.transactions.end > first.base() {
            self.find_markers(sources, settings.delete_retention_ms)?;
        }
        let epoch_ends = epoch_ends(sources)?;
        let mut filter = BatchFilter {
            keys: &keys,
            mapped_end,
            sessions: &sessions,
            epoch_ends: &epoch_ends,
            now: self.now,
            delete_retention_ms: settings.delete_retention_ms,
            has_unreadable_batch: Cell::new(false),
            keeps_tombstones_from: self.log.keeps_tombstones_from(),
            needed: NeededTombstones::default(),
            tombstones_removed_below: Cell::default(),
            mutation: self.log.mutation,
        };
        if self.log.other_partitions() > 0 {
            filter.needed = self.find_needed_tombstones(&filter, sources)?;
        }
        let header = SEGMENT_HEADER_BYTES as u64;
        let bytes = sources.iter().map(|segment| segment.extent(|e| e.bytes) - header);
        let bytes: Vec<u64> = bytes.collect();
        for group in groups(&bytes, self.log.segment_bytes().saturating_sub(header)) {
            if !self.rewrite_group(&filter, sources, group)? {
                return Ok(());
            }
        }
        if self.may_have_lost_markers() {
            return Ok(());
        }
        self.host.save_first_dirty_offset(self.log, mapped_end)?;
        self.report.first_dirty_offset = mapped_end;
        Ok(())
    }

    fn find_needed_tombstones(
        &mut self,
        filter: &BatchFilter<'_>,
        sources: &[Arc<Segment>],
    ) -> Result<NeededTombstones, LogError> {
        let mut needed = NeededTombstones::default();
        for segment in sources.iter().filter(|segment| segment.is_compacted()) {
            segment.walk(segment.base(), |header, batch| {
                self.count_read(header.frame_bytes())?;
                for record in filter.records_past_horizon(batch).unwrap_or_default() {
                    let offset = header.base_offset.plus(record.offset_delta as u64);
                    if let Some(key) = record.key.filter(|_| record.is_tombstone) {
                        needed.add((offset, &key), self.log, self.host);
                    }
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        needed.check_waiting(self.log, self.host);
        Ok(needed)
    }

    /// A marker has no timestamp. Its age is that of its Scarab id, or else that of its segment.
    fn find_markers(
        &mut self,
        sources: &[Arc<Segment>],
        retention_ms: u64,
    ) -> Result<(), LogError> {
        let old = 0..=self.now.earliest.0.saturating_sub_unsigned(retention_ms);
        sources.iter().try_for_each(|segment| {
            let segment_ms = segment.extent(|extent| extent.index.max_timestamp());
            segment.walk(segment.base(), |header, batch| {
                self.count_read(header.frame_bytes())?;
                if let Some(ProducerFrame::Marker(marker, offset)) =
                    ProducerFrame::of(header, batch)
                {
                    let time_ms = match header.scarab_base {
                        0 => segment_ms,
                        id => ScarabId(id).time().unix_ms() as i64,
                    };
                    self.markers.add(&marker, offset, old.contains(&time_ms), self.log.mutation);
                }
                Ok(ControlFlow::Continue(()))
            })
        })
    }

    /// True if a truncation may have removed a marker on which this run relies.
    fn may_have_lost_markers(&self) -> bool {
        self.log.view(|view| {
            view.revision.truncations != self.truncations && !view.sessions.transactions.is_unused()
        })
    }

    /// Decides about markers and aborted batches, and leaves the others to `filter`.
    fn filter_batch(
        &self,
        filter: &BatchFilter<'_>,
        source: &SourceBatch<'_>,
    ) -> Result<(FilteredBatch, u64), LogError> {
        if ProducerFrame::is_marker(source.header) {
            let FrameHeader { producer_id, base_offset: offset, .. } = *source.header;
            let expires = || self.markers.has_expired(producer_id, offset) && filter.expire(offset);
            let stays = source.is_last || self.markers.contains(offset) && !expires();
            return Ok((if stays { FilteredBatch::Unchanged } else { FilteredBatch::Removed }, 0));
        }
        Ok(match BatchHeader::parse(source.batch) {
            // A restored log has empty control batches in place of its markers.
            Ok(header) if header.records() == 0 => {
                (filter.filter_emptied(source, &header, true), 0)
            }
            Ok(header) if self.log.is_aborted(&header)? => {
                (filter.filter_emptied(source, &header, false), header.records())
            }
            _ => filter.filter(source),
        })
    }

    /// Reads the keys of the dirty range. Returns their map and the offset where it ends: the end
    /// of the range, or the first record whose key did not fit.
    fn map_keys(
        &mut self,
        sources: &[Arc<Segment>],
        range: &DirtyRange,
        options: &CompactionOptions,
    ) -> Result<(KeyOffsetMap, Offset), LogError> {
        let mut keys = KeyOffsetMap::new(options.key_bytes_max);
        let mut times = LatestTimes::new(self.log.mutation);
        let mut full_at = None;
        let skips_deltas =
            self.log.has_deltas() && !self.log.mutation.is(LogMutation::DeltasSupersede);
        let dirty = sources.iter().filter(|segment| segment.extent(|e| e.end) > range.from);
        for segment in dirty {
            segment.walk(range.from, |header, batch| {
                self.count_read(header.frame_bytes())?;
                let records = match readable_records(batch) {
                    Some((_, records))
                        if self.log.mutation.is(LogMutation::AbortedRecordsSupersede) =>
                    {
                        records
                    }
                    Some((batch, records)) if !self.log.is_aborted(&batch)? => records,
                    _ => Vec::new(),
                };
                for record in records.into_iter().filter(|it| !(skips_deltas && it.is_delta())) {
                    let offset = header.base_offset.plus(record.offset_delta as u64);
                    let Some(key) = record.key.filter(|_| offset >= range.from) else { continue };
                    if !times.is_older(&key, record.timestamp) && !keys.insert(&key, offset) {
                        full_at = Some(offset);
                        return Ok(ControlFlow::Break(()));
                    }
                }
                Ok(ControlFlow::Continue(()))
            })?;
            if full_at.is_some() {
                break;
            }
        }
        Ok((keys, full_at.unwrap_or(range.to)))
    }

    /// Replaces a group of segments by one new segment, unless nothing would change. Returns false
    /// if the partition has changed since the run began.
    fn rewrite_group(
        &mut self,
        filter: &BatchFilter<'_>,
        sources: &[Arc<Segment>],
        group: Range<usize>,
    ) -> Result<bool, LogError> {
        let sources_to_end = &sources[..group.end];
        let group = &sources[group];
        if let [segment] = group
            && !self.changes_segment(filter, segment)?
        {
            return Ok(true);
        }
        let compaction_number = self.log.next_compaction_number();
        let name = SegmentName { base: group[0].base(), compaction_number };
        let written = self.write_group(filter, name, group, sources_to_end);
        let outcome = match written {
            Ok(_) if self.may_have_lost_markers() => Ok(ReplacementOutcome::SourcesChanged),
            Ok(replacement) => self.host.replace(self.log, replacement),
            Err(error) => Err(error),
        };
        match &outcome {
            Ok(ReplacementOutcome::Done) => self.report.segments_written += 1,
            // The manifest may name the file, or the store has stopped.
            Ok(ReplacementOutcome::Unknown) | Err(LogError::Failed { .. }) => {}
            Ok(ReplacementOutcome::SourcesChanged) | Err(_) => discard(self.log, name),
        }
        outcome.map(|outcome| outcome == ReplacementOutcome::Done)
    }

    fn changes_segment(
        &mut self,
        filter: &BatchFilter<'_>,
        segment: &Segment,
    ) -> Result<bool, LogError> {
        let mut changes = false;
        let end = segment.extent(|extent| extent.end);
        segment.walk(segment.base(), |header, batch| {
            self.count_read(header.frame_bytes())?;
            let is_last = filter.is_last_batch(header, end);
            let is_compacted = segment.is_compacted();
            let source = SourceBatch { header, batch, is_compacted, is_last };
            changes = self.filter_batch(filter, &source)?.0 != FilteredBatch::Unchanged;
            Ok(if changes { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(changes)
    }

    fn write_group(
        &mut self,
        filter: &BatchFilter<'_>,
        name: SegmentName,
        group: &[Arc<Segment>],
        sources_to_end: &[Arc<Segment>],
    ) -> Result<SegmentReplacement, LogError> {
        let sessions = self.log.files().sessions_after(sources_to_end[0].base(), sources_to_end)?;
        let end = group[group.len() - 1].extent(|extent| extent.end);
        let mut output =
            CompactedFile::create(self.log, name, end).map_err(fatal_unless_disk_full)?;
        let mut removed = 0;
        for segment in group {
            let is_compacted = segment.is_compacted();
            segment.walk(segment.base(), |header, batch| {
                self.count_read(header.frame_bytes())?;
                let is_last = filter.is_last_batch(header, end);
                let (filtered, removed_here) = self
                    .filter_batch(filter, &SourceBatch { header, batch, is_compacted, is_last })?;
                removed += removed_here;
                let pushed = match &filtered {
                    FilteredBatch::Removed => Ok(0),
                    FilteredBatch::Unchanged => output.push(header, batch),
                    FilteredBatch::Rewritten(rewritten) => output.push(header, rewritten),
                };
                self.count_written(pushed.map_err(fatal_unless_disk_full)?)?;
                Ok(ControlFlow::Continue(()))
            })?;
        }
        let mut replacement = output.finish(group, &sessions).map_err(fatal_unless_disk_full)?;
        replacement.tombstones_removed_below = filter.tombstones_removed_below.get();
        self.report.records_removed += removed;
        self.log.add_removed_records(removed);
        Ok(replacement)
    }

    fn count_read(&mut self, bytes: usize) -> Result<(), LogError> {
        self.report.bytes_read += bytes as u64;
        self.check_continue(bytes as u64)
    }

    fn count_written(&mut self, bytes: u64) -> Result<(), LogError> {
        self.report.bytes_written += bytes;
        self.check_continue(bytes)
    }

    fn check_continue(&mut self, bytes: u64) -> Result<(), LogError> {
        if self.host.may_continue(bytes) { Ok(()) } else { Err(LogError::Closed) }
    }
}

/// The ends of the leader epochs that end before the last of these segments does.
fn epoch_ends(segments: &[Arc<Segment>]) -> Result<BTreeSet<Offset>, LogError> {
    let mut ends = BTreeSet::new();
    let mut before: Option<(LeaderEpoch, Offset)> = None;
    for segment in segments {
        let (last_epoch, end) = segment.extent(|extent| (extent.last_epoch, extent.end));
        if end == segment.base() {
            continue;
        }
        let (mut epoch, before_segment) = (segment.first_frame()?.epoch, before);
        ends.extend(before_segment.filter(|(last, _)| *last < epoch).map(|(_, end)| end));
        while let Some((Some(last), next)) = segment.first_after_epoch(epoch)? {
            ends.insert(last.next_offset());
            epoch = next.epoch;
        }
        before = Some((last_epoch, end));
    }
    Ok(ends)
}

/// The planted bug: the producers' timestamps decide which record is the last.
struct LatestTimes(Option<HashMap<Bytes, i64>>);

impl LatestTimes {
    fn new(mutation: ActiveMutation) -> LatestTimes {
        LatestTimes(mutation.is(LogMutation::CompactionByTime).then(HashMap::new))
    }

    fn is_older(&mut self, key: &Bytes, time: i64) -> bool {
        let Some(times) = &mut self.0 else { return false };
        let latest = times.entry(key.clone()).or_insert(time);
        *latest = time.max(*latest);
        time < *latest
    }
}

/// Any failed write or sync stops the store, except on a full disk.
fn fatal_unless_disk_full(error: LogError) -> LogError {
    match error {
        LogError::Io { .. } => LogError::Failed { cause: error.to_string() },
        error => error,
    }
}
