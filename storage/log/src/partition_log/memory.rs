//! Logs in memory. They have a tail and no segments. When the tail exceeds its limit, the oldest
//! frames are dropped and the start of the log moves.

use super::{LogView, PartitionLog};
use crate::{Frame, LogError};
use pyralog_model::{Lsn, Offset};

/// Memory of a frame in addition to its bytes: its entry in the tail and the allocation of its
/// batch.
const FRAME_MEMORY_BYTES: usize = size_of::<Frame>() + 48;

impl PartitionLog {
    /// Appends frames to the tail and then drops the oldest ones until the log is within `budget`.
    /// The last frame always stays. Returns the memory that the log takes.
    pub(crate) fn append_to_memory(&self, frames: Vec<Frame>, budget: usize) -> usize {
        self.publish_tail(frames);
        self.update_view(|view| {
            while view.tail.len() > 1 && view.memory_bytes() > budget {
                view.drop_first();
            }
            view.memory_bytes()
        })
    }

    /// Memory that the records take, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.view(LogView::memory_bytes)
    }

    /// LSN of the oldest frame.
    pub(crate) fn oldest_lsn(&self) -> Option<Lsn> {
        self.view(|view| view.tail.front().map(|frame| frame.header.lsn))
    }

    /// Drops frames up to LSN `last` until `bytes` are free. Returns the number of freed bytes.
    pub(crate) fn drop_oldest(&self, last: Lsn, bytes: usize) -> usize {
        self.update_view(|view| {
            let before = view.memory_bytes();
            while view.tail.front().is_some_and(|first| first.header.lsn <= last)
                && before - view.memory_bytes() < bytes
            {
                view.drop_first();
            }
            before - view.memory_bytes()
        })
    }

    /// Moves the start to `to`, which may lie in the middle of a batch.
    pub(crate) fn delete_before(&self, to: Offset) -> Result<Offset, LogError> {
        self.update_view(|view| {
            let (start, end) = (view.log_start, view.end);
            if to > end {
                return Err(LogError::OutOfRange { from: to, start, end });
            }
            while view.tail.front().is_some_and(|first| first.header.next_offset() <= to) {
                view.drop_first();
            }
            view.log_start = view.log_start.max(to);
            Ok(view.log_start)
        })
    }

    /// The start of the log after retention: without frames that are older than `oldest` (in
    /// milliseconds), and without the first frames while the log has more than `bytes`. A frame
    /// without a timestamp counts as old as the next frame.
    pub(crate) fn retained_start(&self, oldest: i64, bytes: Option<u64>) -> Offset {
        let arrivals = self.arrival_times();
        self.view(|view| {
            let mut start = view.log_start;
            let mut left = view.memory_bytes() as u64;
            let frames = view.tail.iter().take(view.tail.len().saturating_sub(1));
            for frame in frames {
                if bytes.is_none_or(|bytes| left <= bytes) {
                    break;
                }
                left -= memory_bytes(frame) as u64;
                start = frame.header.next_offset();
            }
            for frame in &view.tail {
                match arrivals.effective_time(frame.max_timestamp, frame.header.next_offset()) {
                    ..0 => {}
                    time if time < oldest => start = start.max(frame.header.next_offset()),
                    _ => break,
                }
            }
            start
        })
    }

    /// Drops all frames of a deleted log. Other owners of the log must not keep its memory.
    pub(crate) fn clear_tail(&self) {
        self.update_view(|view| {
            while !view.tail.is_empty() {
                view.drop_first();
            }
        });
    }
}

impl LogView {
    fn memory_bytes(&self) -> usize {
        self.tail_bytes + self.tail.len() * FRAME_MEMORY_BYTES
    }

    fn drop_first(&mut self) {
        self.pop_tail(1);
        let first = self.tail.front().map(|frame| frame.header.base_offset);
        self.log_start = self.log_start.max(first.unwrap_or(self.end));
    }
}

fn memory_bytes(frame: &Frame) -> usize {
    frame.header.frame_bytes() + FRAME_MEMORY_BYTES
}
