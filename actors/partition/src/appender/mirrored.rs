//! Appends of a mirror, whose batches have their offsets already.

use super::{AppendAttempt, AppendState, PartitionAppender, PendingAppend};
use crate::store::CommitSlot;
use bytes::Bytes;
use pyralog_log::{AppendRequest, CommitterRequest, ScarabIds};
use pyralog_model::{ApiError, BatchHeader, ErrorCode, Offset};
use std::sync::Arc;

/// A batch with more offsets gets no Scarab ids. It has large gaps, which would use up the ids of seconds.
const OFFSETS_WITH_IDS_MAX: u64 = 1 << 24;

impl PartitionAppender {
    /// Queues batches that continue each other, if the first one begins exactly at the end of the partition.
    /// They may lack records, and their sequence numbers are not checked.
    ///
    /// # Errors
    /// `fenced` if the partition has another end; then nothing is stored.
    pub fn append_at(
        &self,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> impl Future<Output = Result<PendingAppend, ApiError>> {
        self.queue(batches, Some(super::AppendKind::AtOwnOffsets))
    }

    /// The end of the partition, if all appends are decided and committed.
    pub fn settled_end(&self) -> Option<Offset> {
        let state = self.state();
        let is_refused = self.durable.is_refused(state.offsets.generation);
        let end = if is_refused { self.log.end() } else { state.offsets.next() };
        let committed = self.committed.as_ref().unwrap_or(&self.durable);
        (!*self.paused.borrow() && committed.get() >= end).then_some(end)
    }

    pub(super) fn queue_at_own_offsets(
        &self,
        state: &mut AppendState,
        slot: CommitSlot,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<AppendAttempt, ApiError> {
        let base = state.offsets.next();
        let mut end = base;
        for (header, _) in &batches {
            if header.base_offset != end.0 as i64 {
                let message = format!(
                    "a batch begins at offset {}, but the partition ends at {end}",
                    header.base_offset
                );
                return Err(ApiError::new(ErrorCode::Fenced, message));
            }
            end = end.plus(header.offset_count());
        }
        let id_of = |(header, _): &(BatchHeader, Bytes)| {
            let has_ids = header.records() > 0 && header.offset_count() <= OFFSETS_WITH_IDS_MAX;
            has_ids
                .then(|| self.allocate_ids(state, header.offset_count()))
                .flatten()
                .map_or(0, |id| id.0)
        };
        let scarab_ids = ScarabIds::OfBatches(batches.iter().map(id_of).collect());
        let request = AppendRequest {
            partition: self.log.id(),
            generation: state.offsets.generation,
            epoch: state.offsets.epoch,
            base: state.offsets.allocate(end.0 - base.0),
            batches,
            scarab_ids,
            may_use_reserve: false,
        };
        let response =
            slot.submit(CommitterRequest::Append(request), Some(Arc::clone(&self.durable)));
        Ok(AppendAttempt::Queued(response, end))
    }
}
