//! Turns the batches that a follower receives into appends.
//!
//! The owner of a follower takes these steps. Each of them is durable, so it can begin again after
//! any crash.
//!
//! 1. Open the partition, and call [`PartitionLog::set_replicated`].
//! 2. Compare the log with that of the copy before it, as
//!    [`PartitionLog::epoch_end_for_replica`] describes, and truncate it if they differ.
//! 3. Read from the end of the log on (`read_for_replica` of the copy before it), pass the start of
//!    the read to [`PartitionLog::raise_decided_start`], and queue the appends of
//!    [`FollowerPosition::appends`].
//! 4. Move the start of the log to `ReplicaRead::log_start` as soon as the log reaches it, before
//!    any other copy reads from this one.
//!
//! A follower whose log ends before the start of the copy before it, or that has no common epoch
//! with it, needs no other path. It receives empty batches up to the first remaining record. The
//! producer sessions result from them. Step 4 then removes the empty batches.

use crate::partition_log::PartitionLog;
use crate::replica_batch::invalid;
use crate::{AppendRequest, LogError, ReplicaBatch, ScarabIds};
use pyralog_model::{LeaderEpoch, Offset, PartitionId};

/// The end of a follower's log, including appends that are queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerPosition {
    partition: PartitionId,
    generation: u64,
    end: Offset,
    epoch: LeaderEpoch,
}

impl FollowerPosition {
    /// The position at the end of `log`, in this generation. Call this after the partition was
    /// opened, and again after a truncation or a refused append, while no append is queued.
    pub fn at_end_of(log: &PartitionLog, generation: u64) -> FollowerPosition {
        let (end, epoch) = log.view(|view| (view.end, view.last_epoch));
        FollowerPosition { partition: log.id(), generation, end, epoch }
    }

    /// The offset that the next batch must have.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The appends that store these batches with their offsets, epochs and ids: one for each run of
    /// batches of one epoch. They must be queued in this order.
    ///
    /// # Errors
    /// `InvalidBatch` if the batches do not continue the log. Then the position is unchanged.
    pub fn appends(&mut self, batches: Vec<ReplicaBatch>) -> Result<Vec<AppendRequest>, LogError> {
        let mut appends: Vec<AppendRequest> = Vec::new();
        let (mut end, mut epoch) = (self.end, self.epoch);
        for batch in batches {
            let base = batch.base();
            if base != end {
                return Err(invalid(format!(
                    "it begins at offset {base}, but the log ends at {end}"
                )));
            }
            let before = epoch;
            epoch = batch.epoch().unwrap_or(before);
            // Such a batch may stand for deleted records. If the source never had them, it has stored
            // the batch with the epoch of its own last record, which can be too low.
            if batch.is_empty() || batch.header().is_control() {
                epoch = epoch.max(before);
            }
            if epoch < before {
                return Err(invalid(format!("it has epoch {epoch} after epoch {before}")));
            }
            end = batch.end();
            let id = batch.scarab_base();
            match appends.last_mut().filter(|last| last.epoch == epoch) {
                Some(AppendRequest { batches, scarab_ids: ScarabIds::OfBatches(ids), .. }) => {
                    batches.push(batch.into_parts());
                    ids.push(id);
                }
                _ => appends.push(AppendRequest {
                    partition: self.partition,
                    generation: self.generation,
                    epoch,
                    base,
                    batches: vec![batch.into_parts()],
                    scarab_ids: ScarabIds::OfBatches(vec![id]),
                    may_use_reserve: false,
                }),
            }
        }
        (self.end, self.epoch) = (end, epoch);
        Ok(appends)
    }
}
