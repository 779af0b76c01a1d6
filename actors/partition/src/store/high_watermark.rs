//! The high watermark of a partition. The committer updates it even if the client that
//! sent an append no longer waits for the response.

use pyralog_model::Offset;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;

/// The end of the acknowledged records. A partition shares it with the committer.
#[derive(Debug)]
pub struct HighWatermark {
    offset: watch::Sender<Offset>,
    /// The greatest generation in which an append was refused.
    refused_generation: AtomicU64,
    /// The watermark moves no further.
    is_ended: AtomicBool,
}

impl HighWatermark {
    /// The watermark of a partition whose records end at `end`.
    pub fn new(end: Offset) -> HighWatermark {
        HighWatermark {
            offset: watch::Sender::new(end),
            refused_generation: AtomicU64::new(0),
            is_ended: AtomicBool::new(false),
        }
    }

    /// The present high watermark.
    pub fn get(&self) -> Offset {
        *self.offset.borrow()
    }

    /// A receiver that is notified when the watermark moves.
    pub fn watch(&self) -> watch::Receiver<Offset> {
        self.offset.subscribe()
    }

    /// True if an append of this generation was refused. The offsets that were allocated after
    /// that append are void.
    pub fn is_refused(&self, generation: u64) -> bool {
        self.refused_generation.load(Ordering::Acquire) >= generation
    }

    /// Another copy of the partition takes the writes from now on. Wakes everything that waits for
    /// this watermark.
    pub(crate) fn end(&self) {
        self.is_ended.store(true, Ordering::Release);
        self.wake();
    }

    /// Wakes everything that waits for this watermark.
    pub(crate) fn wake(&self) {
        self.offset.send_modify(|_| ());
    }

    /// Waits until the watermark is at `end` or later. Returns false if another copy takes the writes
    /// before that.
    pub(crate) async fn reaches(&self, end: Offset) -> bool {
        let mut changes = self.watch();
        loop {
            if *changes.borrow_and_update() >= end {
                return true;
            }
            if self.is_ended.load(Ordering::Acquire) || changes.changed().await.is_err() {
                return false;
            }
        }
    }

    pub(crate) fn advance(&self, end: Offset) {
        self.offset.send_if_modified(|offset| {
            let moves = end > *offset;
            *offset = end.max(*offset);
            moves
        });
    }

    /// An append of this generation was refused. Wakes the receivers, because the disk may be full.
    pub(crate) fn refuse(&self, generation: u64) {
        self.refused_generation.fetch_max(generation, Ordering::AcqRel);
        self.offset.send_modify(|_| ());
    }
}
