//! Finds batches by timestamp.

use super::PartitionLog;
use crate::frame::stored_max_timestamp;
use crate::{Frame, LogError};
use bytes::Bytes;
use pyralog_model::{BatchHeader, Offset};

impl PartitionLog {
    /// The first batch that ends after `from` and has a timestamp of at least `time` (in
    /// milliseconds). Markers and the batches of aborted transactions do not count.
    pub fn batch_at_time(&self, time: i64, mut from: Offset) -> Result<Option<Bytes>, LogError> {
        loop {
            let revision = self.view(|view| view.revision);
            let found = self.stored_batch_at_time(time, from)?;
            let header = found.as_ref().and_then(|batch| BatchHeader::parse(batch).ok());
            let Some(header) = header.filter(|it| it.is_transactional()) else { return Ok(found) };
            let is_hidden = self.is_hidden(&header);
            if !self.has_revision(revision) {
                continue;
            } else if !is_hidden? {
                return Ok(found);
            }
            from = Offset(header.base_offset as u64).plus(header.offset_count());
        }
    }

    fn stored_batch_at_time(&self, time: i64, from: Offset) -> Result<Option<Bytes>, LogError> {
        let (segments, offsets, found_in_tail) = self.view(|view| {
            let offsets = from.max(view.log_start)..view.committed_end();
            let found = |frame: &&Frame| {
                frame.max_timestamp >= time && frame.header.next_offset() > offsets.start
            };
            let is_committed = |frame: &&Frame| frame.header.next_offset() <= offsets.end;
            let found_in_tail = view.tail.iter().find(found).filter(is_committed);
            (view.segments.clone(), offsets, found_in_tail.map(Frame::stored_batch))
        });
        for segment in &segments {
            if segment.extent(|extent| extent.end) <= offsets.start {
                continue;
            }
            segment.load_record_times()?;
            if let Some(batch) = segment.batch_at_time(time, &offsets)? {
                return Ok(Some(batch));
            }
        }
        Ok(found_in_tail)
    }

    /// The first batch with the newest timestamp of the log. `None` if no batch has a timestamp.
    pub fn newest_batch(&self) -> Result<Option<Bytes>, LogError> {
        let segments = self.view(|view| view.segments.clone());
        segments.iter().try_for_each(|segment| segment.load_record_times())?;
        let start = self.bounds().0;
        let facts = self.segment_facts();
        let times = facts.iter().filter(|segment| segment.end > start);
        let Some(greatest) = times.map(|segment| segment.max_timestamp).max() else {
            return Ok(None);
        };
        if greatest < 0 {
            return Ok(None);
        }
        if let Some(newest) = self.batch_at_time(greatest, start)? {
            return Ok(Some(newest));
        }
        // The newest timestamp belongs to a batch that was deleted or is not committed. Find the newest
        // of the other batches by bisection: a batch exists at `low` or later, and none at `high`.
        let (mut newest, mut low, mut high) = (self.batch_at_time(0, start)?, 0, greatest);
        while newest.is_some() && high - low > 1 {
            let middle = low + (high - low) / 2;
            match self.batch_at_time(middle, start)? {
                Some(later) => {
                    low = stored_max_timestamp(&later).max(middle);
                    newest = Some(later);
                }
                None => high = middle,
            }
        }
        Ok(newest)
    }
}
