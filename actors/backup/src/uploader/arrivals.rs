//! Measures how long records have waited for their upload. Their timestamps cannot tell, because producers
//! set them. This runs beside the uploader, so it continues while a request hangs.

use pyralog_log::PartitionLog;
use pyralog_model::Offset;
use pyralog_shen::UploadSlot;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Without a mark, records count as old as those before them.
const MARKS_MAX: usize = 256;

/// Keeps `pending_since` up to date. It is at most one tick too early.
pub(super) async fn track_arrivals(log: &PartitionLog, slot: &UploadSlot, tick: Duration) {
    // No record from the offset on was committed before the time.
    let mut marks = VecDeque::from([(Offset::ZERO, Instant::now())]);
    let mut states = slot.state.subscribe();
    loop {
        let uploaded =
            states.borrow_and_update().manifest.as_ref().map_or(Offset::ZERO, |it| it.end);
        let committed = log.bounds().1;
        marks.pop_back_if(|(offset, _)| *offset == committed);
        if marks.len() < MARKS_MAX {
            marks.push_back((committed, Instant::now()));
        }
        while marks.get(1).is_some_and(|(offset, _)| *offset <= uploaded) {
            marks.pop_front();
        }
        slot.state.send_if_modified(|state| {
            state.pending_since = (uploaded < committed).then_some(marks[0].1);
            false
        });
        let _ = timeout(tick, states.changed()).await;
    }
}
