//! Holds new appends back, so that a restore point can read the ends of many partitions at one instant.
//!
//! Queued appends go on, and are acknowledged as usual. They all lie before the end that was read.

use super::PartitionAppender;
use crate::store::HighWatermark;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The appends to all partitions that have got this hold wait until it is dropped.
#[derive(Debug, Default)]
pub struct AppendHold(watch::Sender<()>);

/// The state of a partition if all appends before a hold succeed.
#[derive(Debug, Clone)]
pub struct HeldEnd {
    /// The offset after their records.
    pub end: Offset,
    /// The producer id and the first offset of each open transaction.
    pub open_transactions: BTreeMap<i64, Offset>,
    /// The epoch of the leader.
    pub epoch: LeaderEpoch,
    /// The writer generation, if some of the records were not committed yet.
    pending_in: Option<u64>,
}

impl PartitionAppender {
    /// Queues no further append while the hold exists. An earlier hold ends.
    ///
    /// # Errors
    /// The leader or its epoch is changing.
    pub fn hold(&self, hold: &AppendHold) -> Result<HeldEnd, ApiError> {
        let mut state = self.state();
        self.check_open()?;
        if *self.paused.borrow() {
            return Err(ApiError::new(
                ErrorCode::Unavailable,
                "its replicas are beginning a new epoch",
            ));
        }
        state.hold = Some(hold.0.subscribe());
        let generation = state.offsets.generation;
        // After a refusal, all appends in flight are void.
        let is_refused = self.durable.is_refused(generation);
        let open = self.log.open_transactions().into_iter();
        let mut open_transactions = open.map(|(producer, open)| (producer, open.first)).collect();
        let end = if is_refused {
            self.log.end()
        } else {
            state.transactions.update_open(&mut open_transactions);
            state.offsets.next()
        };
        let pending_in = (self.committed_end().get() < end).then_some(generation);
        Ok(HeldEnd { end, open_transactions, epoch: state.offsets.epoch, pending_in })
    }

    /// Waits until the appends before a hold are committed. The caller needs a time limit.
    ///
    /// # Errors
    /// One of them may have been refused, so that later records have its offsets.
    pub async fn confirm(&self, held: &HeldEnd) -> Result<(), ApiError> {
        let Some(generation) = held.pending_in else { return Ok(()) };
        let mut committed = self.committed_end().watch();
        let is_reached = committed.wait_for(|end| *end >= held.end).await.is_ok();
        match is_reached && self.state().offsets.generation == generation {
            true => Ok(()),
            false => Err(ApiError::new(ErrorCode::Unavailable, "its last appends may have failed")),
        }
    }

    fn committed_end(&self) -> &HighWatermark {
        self.committed.as_ref().unwrap_or(&self.durable)
    }
}
