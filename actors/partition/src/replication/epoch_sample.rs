//! Notices two replicas that have different records in the same epoch.
//!
//! Log matching takes records with the same epoch and offset for equal. A majority with a disk that was rolled back can
//! use an epoch again. Scarab ids are never used again, so a learner compares some of them with its source.

use pyralog_log::{LogError, PartitionLog, ReplicaBatch};
use pyralog_model::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};

const READ_BYTES: usize = 64 << 10;
/// One batch is not enough, because compaction removes different ones in each replica.
const BATCHES_MAX: usize = 64;

/// The first batches of an epoch that have Scarab ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochSample {
    epoch: LeaderEpoch,
    /// The first offset and the first id of each batch.
    ids: Vec<(Offset, u64)>,
}

impl EpochSample {
    pub(super) fn read(log: &PartitionLog, epoch: LeaderEpoch) -> Result<EpochSample, LogError> {
        let previous = log.epoch_end_for_replica(LeaderEpoch(epoch.0.saturating_sub(1)))?;
        let batches = batches_with_ids(log, previous.map_or(Offset::ZERO, |(_, end)| end))?;
        let of_epoch = batches.iter().filter(|batch| batch.epoch() == Some(epoch));
        let ids = of_epoch.map(|batch| (batch.base(), batch.scarab_base()));
        Ok(EpochSample { epoch, ids: ids.take(BATCHES_MAX).collect() })
    }

    /// True if the log has this epoch too, and another record before its end.
    pub(super) fn contradicts(&self, log: &PartitionLog) -> Result<bool, LogError> {
        let found = log.epoch_end_for_replica(self.epoch)?.filter(|(it, _)| *it == self.epoch);
        let (Some((_, end)), Some((first, _))) = (found, self.ids.first()) else {
            return Ok(false);
        };
        let differs = |batch: &ReplicaBatch| {
            let (offsets, own) = (batch.base()..batch.end(), (batch.base(), batch.scarab_base()));
            batch.base() < end && self.ids.iter().any(|it| offsets.contains(&it.0) && *it != own)
        };
        Ok(*first < end && batches_with_ids(log, *first)?.iter().any(differs))
    }
}

/// Those of one read, from this offset or the start of the log on.
fn batches_with_ids(log: &PartitionLog, from: Offset) -> Result<Vec<ReplicaBatch>, LogError> {
    let mut batches = log.read_for_replica(from.max(log.bounds().0), READ_BYTES)?.batches;
    batches.retain(|batch| !batch.is_empty() && batch.scarab_base() != 0);
    Ok(batches)
}
