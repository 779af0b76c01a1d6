//! Says which offsets of a stored state still mean the same records.

use crate::queue::stored::{EpochGap, QueueState};
use crate::shares::Shares;
use pyralog_model::{ApiError, Durability, LeaderEpoch, LogNumber, PartitionId};
use pyralog_shen::{GAP_OFFSETS_MIN, Watermarks, is_epoch_gap, last_epoch_with_gap_to};

/// Each write of a queue has its gaps. Only those since the last upload of its log are needed.
const GAPS_MAX: usize = 16;

/// Why an evicted queue does not run in a restored log.
pub(crate) const EVICTED: &str = "the group does not know which records are finished, because share_memory was full while \
    the log was deleted; choose a new start with `pyralog group reset --partition N`";

/// A recovery or a restore skips epochs. A restore from a catalog that lacks the last epoch can also lower it.
pub(crate) fn may_have_gone_back(stored: LeaderEpoch, now: LeaderEpoch) -> bool {
    now < stored || is_epoch_gap(stored, now)
}

impl Shares {
    /// True if a partition belongs to this log, or a restore has given it records of this log.
    pub(crate) fn continues(&self, id: PartitionId, log: LogNumber) -> bool {
        log == id.log || self.shen.view().directory().inherited_end(id, log).is_some()
    }

    /// The stored queue in which a partition continues. Each one comes with its log, and the newest log counts.
    pub(crate) fn continued_queue<T>(
        &self,
        id: PartitionId,
        queues: impl IntoIterator<Item = (T, LogNumber)>,
    ) -> Option<T> {
        let continued = queues.into_iter().filter(|(_, log)| self.continues(id, *log));
        continued.max_by_key(|(_, log)| *log).map(|(queue, _)| queue)
    }

    /// The offset before which a partition has the records that it had in this log and epoch. A recovery or a restore
    /// can give later offsets to new records, and so can a new log with the same name.
    pub(crate) async fn unchanged_end(
        &self,
        id: PartitionId,
        log: LogNumber,
        epoch: LeaderEpoch,
        gaps: &[EpochGap],
    ) -> Result<u64, ApiError> {
        let epoch_end = async || {
            let found = self.all_nodes.records().epoch_end(id, epoch).await?;
            Ok::<_, ApiError>(found.map(|(last, end)| {
                // A diverged backup has no record from after a gap, and the lost ones instead.
                let lacking = gaps.iter().filter(|gap| is_epoch_gap(last, gap.epoch));
                lacking.map(|gap| gap.offset).fold(end.0, u64::min)
            }))
        };
        if log == id.log {
            return Ok(epoch_end().await?.unwrap_or(0));
        }
        // A restored log keeps the epochs of its records, so it also shows the losses of its source.
        let inherited = self.shen.view().directory().inherited_end(id, log);
        match inherited {
            Some(end) => Ok(epoch_end().await?.unwrap_or(u64::MAX).min(end.0)),
            None => Ok(0),
        }
    }

    /// Returns the `unchanged_end` of a stored state, and updates its gaps for the partition's current epoch.
    pub(crate) async fn continue_state(
        &self,
        id: PartitionId,
        state: &mut QueueState,
        now: LeaderEpoch,
    ) -> Result<u64, ApiError> {
        let is_continuous = state.log == id.log && !may_have_gone_back(state.epoch, now);
        let gaps = if is_continuous { &[] } else { &state.gaps[..] };
        let end = self.unchanged_end(id, state.log, state.epoch, gaps).await?;
        state.gaps.retain(|gap| is_continuous || gap.offset < end);
        let known = state.gaps.last().map_or(LeaderEpoch(0), |gap| gap.epoch);
        if let Some(before) = last_epoch_with_gap_to(now).filter(|before| known <= *before) {
            let found = self.shen.records().epoch_end(id, before).await?;
            state.gaps.extend(found.map(|(_, end)| EpochGap { epoch: now, offset: end.0 }));
            state.gaps.drain(..state.gaps.len().saturating_sub(GAPS_MAX));
        }
        Ok(end)
    }

    /// True if a log may have lost records of a stored queue, in an unknown number. A log in memory skips offsets after a
    /// crash, and begins again after a restore. In any log, very many removed offsets may include the gap of a promotion.
    pub(crate) fn has_unknown_loss(
        &self,
        id: PartitionId,
        (log, epoch, next): (LogNumber, LeaderEpoch, u64),
        now: &Watermarks,
    ) -> bool {
        let may_have_skipped = epoch != now.epoch && now.log_start.0 > next;
        let was_restored = log == id.log && may_have_gone_back(epoch, now.epoch);
        let entry = self.shen.view().log_by_number(id.log);
        now.log_start.0.saturating_sub(next) >= GAP_OFFSETS_MIN
            || (may_have_skipped || was_restored)
                && entry.is_ok_and(|it| it.settings.durability == Durability::Memory)
    }
}
