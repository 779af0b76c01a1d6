//! Finds offsets without records, so that they count neither as lag nor as loss.

use super::Records;
use pyralog_model::{Offset, PartitionId};
use std::ops::Range;
use tokio::time::{Instant, timeout_at};

/// A forced promotion of a mirror leaves at least this many offsets without records.
pub const GAP_OFFSETS_MIN: u64 = 1 << 30;
/// Reads at this distance miss no gap, and shorter ranges need no read.
const PROBE_DISTANCE: u64 = GAP_OFFSETS_MIN / 2;
/// Markers are searched only this near to the end, because older records may be in the bucket.
const TAIL_OFFSETS_MAX: u64 = 10_000;
const TAIL_READ_BYTES: usize = 4 << 10;

impl Records {
    /// The number of these offsets, without the gaps of forced promotions. `None` if that is unknown at the deadline.
    pub async fn count_without_gaps(
        &self,
        id: PartitionId,
        offsets: Range<u64>,
        deadline: Instant,
    ) -> Option<u64> {
        let all = offsets.end.saturating_sub(offsets.start);
        let gaps = timeout_at(deadline, self.gaps(id, offsets)).await.ok()??;
        Some(gaps.iter().fold(all, |count, gap| count.saturating_sub(gap.end - gap.start)))
    }

    /// The longest run without records that a reader of these offsets has to pass: a gap, or the markers and aborted
    /// batches before its next record. The offsets end with the partition. `None` if they cannot be read.
    pub async fn longest_empty_run(
        &self,
        id: PartitionId,
        offsets: Range<u64>,
    ) -> Option<Range<u64>> {
        let (mut runs, mut next) = (self.gaps(id, offsets.clone()).await?, offsets.start);
        let is_near_end = !runs.is_empty() || offsets.end - offsets.start <= TAIL_OFFSETS_MAX;
        while is_near_end && next < offsets.end {
            let mut reader = Box::pin(self.reader(id, Offset(next), TAIL_READ_BYTES)).await.ok()?;
            let record = reader.next_record().ok()?;
            let reached = record.as_ref().map_or(reader.position(), |it| it.offset).0;
            if std::mem::replace(&mut next, reached) == reached || record.is_some() {
                break;
            }
        }
        runs.push(offsets.start..next);
        runs.into_iter().max_by_key(|run| run.end - run.start)
    }

    /// `None` if a read fails, or if compaction has removed the batch that shows where a gap begins.
    async fn gaps(&self, id: PartitionId, offsets: Range<u64>) -> Option<Vec<Range<u64>>> {
        let mut gaps = Vec::<Range<u64>>::new();
        let mut probe = offsets.start.saturating_add(PROBE_DISTANCE);
        while probe < offsets.end {
            let batch =
                Box::pin(self.reader(id, Offset(probe), 1)).await.ok()?.next_batch().ok()??;
            if batch.base.0.saturating_sub(probe) > PROBE_DISTANCE / 2 {
                return None;
            } else if batch.header.records() > 0 {
                probe = probe.saturating_add(PROBE_DISTANCE);
                continue;
            }
            let joined = gaps.pop_if(|last| last.end >= batch.base.0);
            let start = joined.map_or(batch.base.0.max(offsets.start), |last| last.start);
            gaps.push(start..batch.end.0.min(offsets.end));
            probe = batch.end.0;
        }
        Some(gaps)
    }
}
