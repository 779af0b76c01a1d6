//! Finds the end of a leader epoch. Consumers ask for it to detect whether records that they have
//! read were truncated. Followers ask for it to find out where their log departs from that of the
//! copy before them.

use super::PartitionLog;
use crate::LogError;
use crate::segment::{Segment, SegmentExtent};
use pyralog_model::{LeaderEpoch, Offset};
use std::sync::Arc;

/// An epoch, and the offset after its last batch.
type EpochEnd = (LeaderEpoch, Offset);

/// Where the first record of a later epoch is.
enum EpochBoundary {
    /// In this segment. The epoch is that of the batch before the segment.
    In(Arc<Segment>, Option<EpochEnd>),
    /// At this offset. The epoch is that of the batch before it.
    At(Offset, Option<EpochEnd>),
}

impl PartitionLog {
    /// The highest epoch up to `epoch` that has records, and the offset after its last committed
    /// record. `None` if all records have a later epoch, or there are none.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogError> {
        let (found, next) = self.find_epoch_end(epoch)?;
        let (start, committed) = self.bounds();
        // Epochs of removed records are not known.
        Ok(found.filter(|_| next > start).map(|(found, _)| (found, next.min(committed))))
    }

    /// The epoch of the first record. `None` if the log has none. Reads only headers.
    pub fn first_epoch(&self) -> Result<Option<LeaderEpoch>, LogError> {
        let (start, segments, in_tail) = self.view(|view| {
            let start = view.log_start;
            let first = view.tail.iter().find(|frame| frame.header.next_offset() > start);
            (start, view.segments.clone(), first.map(|frame| frame.header.epoch))
        });
        for segment in segments {
            if let Some(epoch) = segment.epoch_from(start)? {
                return Ok(Some(epoch));
            }
        }
        Ok(in_tail)
    }

    /// Compares the log with that of another copy. Returns the highest epoch up to `epoch` that has
    /// records, and the offset after its last batch, also if it is not committed. `None` if all
    /// records have a later epoch, or there are none.
    ///
    /// A follower asks the copy before it with the epoch of its own last record. If it has records
    /// of the epoch in the response, it truncates its log to the smaller of the two ends of this
    /// epoch. Otherwise it asks again with its own next lower epoch. Without a common epoch, it
    /// truncates its log to the committed offset and reads from there.
    pub fn epoch_end_for_replica(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogError> {
        let (found, _) = self.find_epoch_end(epoch)?;
        let (start, _) = self.bounds();
        Ok(found.filter(|(_, end)| *end > start))
    }

    /// The last batch with an epoch of at most `epoch`, and the offset of the first later batch or
    /// the end of the log. Compaction can have removed records between them.
    fn find_epoch_end(&self, epoch: LeaderEpoch) -> Result<(Option<EpochEnd>, Offset), LogError> {
        let boundary = self.view(|view| {
            let mut before = None;
            for segment in &view.segments {
                let (last, end) = segment.extent(|extent| (extent.last_epoch, extent.end));
                if last > epoch {
                    return EpochBoundary::In(Arc::clone(segment), before);
                }
                before = if end == segment.base() { before } else { Some((last, end)) };
            }
            for frame in view.tail.iter() {
                if frame.header.epoch > epoch {
                    return EpochBoundary::At(frame.header.base_offset, before);
                }
                before = Some((frame.header.epoch, frame.header.next_offset()));
            }
            EpochBoundary::At(view.end, before)
        });
        Ok(match boundary {
            EpochBoundary::At(next, found) => (found, next),
            EpochBoundary::In(segment, before) => match segment.first_after_epoch(epoch)? {
                Some((last, next)) => {
                    let in_segment = last.map(|last| (last.epoch, last.next_offset()));
                    (in_segment.or(before), next.base_offset)
                }
                // The segment was truncated meanwhile.
                None => (before, segment.extent(|extent| extent.end)),
            },
        })
    }

    /// The epoch of the last record before `end`, which is the start of a batch or the end of the
    /// log. 0 if there is none.
    pub(crate) fn epoch_before(&self, end: Offset) -> Result<LeaderEpoch, LogError> {
        let (known, segments) = self.view(|view| {
            let last = view.tail.iter().rev().find(|frame| frame.header.base_offset < end);
            let in_tail = last.map(|frame| frame.header.epoch);
            let known = if end == view.end { Some(view.last_epoch) } else { in_tail };
            (known, view.segments.clone())
        });
        if let Some(epoch) = known {
            return Ok(epoch);
        }
        for segment in segments.iter().rev().filter(|segment| segment.base() < end) {
            let extent = match segment.extent(|extent| extent.end) <= end {
                true => segment.extent(SegmentExtent::clone),
                false => segment.extent_below(end)?,
            };
            if extent.end > segment.base() {
                return Ok(extent.last_epoch);
            }
        }
        let first = segments.first().map_or(Offset::ZERO, |segment| segment.base());
        self.files().epoch_before(first)
    }
}
