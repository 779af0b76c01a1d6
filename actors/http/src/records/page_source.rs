//! Reads the records of one partition for a page, forwards or backwards.

use super::decoder::{RecordDecoder, document_of};
use crate::context::LogContext;
use bytes::Bytes;
use pyralog_api::ConsumedRecord;
use pyralog_model::{ApiError, Offset, PartitionId};
use std::collections::VecDeque;
use std::ops::Range;

/// A page has only the beginning of each key and value.
const PREVIEW_BYTES: usize = 1_024;
const SLICE_BYTES: usize = 32 << 10;

pub struct PageSource {
    id: PartitionId,
    is_backward: bool,
    decodes: bool,
    wanted: Range<u64>,
    unread: Range<u64>,
    /// Records that are read and not taken, in the order of the page.
    waiting: VecDeque<ConsumedRecord>,
}

impl PageSource {
    pub fn new(
        id: PartitionId,
        wanted: Range<u64>,
        is_backward: bool,
        decodes: bool,
    ) -> PageSource {
        PageSource {
            id,
            is_backward,
            decodes,
            unread: wanted.clone(),
            wanted,
            waiting: VecDeque::new(),
        }
    }

    /// The source with the lowest rank has the next record of the page. `None` if no record waits.
    pub fn rank(&self) -> Option<i128> {
        let time = i128::from(self.waiting.front()?.timestamp);
        Some(if self.is_backward { -time } else { time })
    }

    pub fn take(&mut self) -> Option<ConsumedRecord> {
        self.waiting.pop_front()
    }

    /// The offsets whose records were all taken.
    pub fn covered(&self) -> Range<u64> {
        let next = self.waiting.front().map(|record| record.offset);
        match self.is_backward {
            true => next.map_or(self.unread.end, |next| next + 1)..self.wanted.end,
            false => self.wanted.start..next.unwrap_or(self.unread.start),
        }
    }

    /// If no record waits, reads up to `count` records.
    pub async fn fill(&mut self, context: &LogContext, count: usize) -> Result<(), ApiError> {
        // Compaction and transactions leave gaps, so the width of the last `count` records must be searched.
        let mut width = count as u64;
        while self.waiting.is_empty() && !self.unread.is_empty() && count > 0 {
            if !self.is_backward {
                self.waiting =
                    read(context, self.id, &mut self.unread, count, self.decodes).await?.into();
                continue;
            }
            let start = self.unread.end.saturating_sub(width).max(self.unread.start);
            let mut window = start..self.unread.end;
            let found = read(context, self.id, &mut window, count, self.decodes).await?;
            if window.is_empty() {
                self.waiting = found.into_iter().rev().collect();
                (self.unread.end, width) = (start, width.saturating_mul(2));
            } else {
                width = (width / 4).max(count as u64);
            }
        }
        Ok(())
    }
}

/// Reads up to `count` records, and removes their offsets from the start of `range`.
async fn read(
    context: &LogContext,
    id: PartitionId,
    range: &mut Range<u64>,
    count: usize,
    decodes: bool,
) -> Result<Vec<ConsumedRecord>, ApiError> {
    let mut records = Vec::new();
    while records.len() < count && !range.is_empty() {
        let reader = context
            .shen
            .records()
            .reader_of_committed(id, Offset(range.start), SLICE_BYTES)
            .await?;
        let mut reader = reader.until(Offset(range.end));
        let mut decoder = RecordDecoder::new(context, id, decodes).await?;
        while records.len() < count
            && let Some(visible) = reader.next_record()?
        {
            records.push(document_of(decoder.as_mut(), id, visible, |record| {
                record.key.iter_mut().chain(&mut record.value).for_each(shorten);
                record.headers.clear();
            }));
        }
        range.start = reader.position().0.min(range.end);
    }
    Ok(records)
}

/// Cuts UTF-8 at a character boundary.
fn shorten(bytes: &mut Bytes) {
    bytes.truncate(
        str::from_utf8(bytes).map_or(PREVIEW_BYTES, |text| text.floor_char_boundary(PREVIEW_BYTES)),
    );
}
