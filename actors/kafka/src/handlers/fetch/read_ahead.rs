//! Reads the next records of a consumer that is behind, while it receives the previous ones.
//!
//! A consumer has one fetch in flight. Otherwise the disk and the checksums would take turns with the
//! network and the client.

use crate::context::KafkaContext;
use pyralog_model::{BatchHeader, LeaderEpoch, Offset, PartitionId};
use pyralog_shen::{ReadResponse, Records, Watermarks};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Smaller reads are not worth a task.
pub(super) const BYTES_MIN: usize = 256 << 10;
/// Records that the consumer does not fetch within this time are dropped.
const KEEP_MAX: Duration = Duration::from_secs(1);

/// The reads that were started for one connection.
#[derive(Default)]
pub(super) struct ReadAhead(BTreeMap<PartitionId, StartedRead>);

struct StartedRead {
    from: Offset,
    epoch: LeaderEpoch,
    /// Asks the task for its result.
    claim: oneshot::Sender<oneshot::Sender<ReadResponse>>,
}

impl ReadAhead {
    /// Starts the read after `last`, if as many records follow on the disk and memory is plentiful.
    pub(super) fn start(
        &mut self,
        context: &KafkaContext,
        records: &Records,
        id: PartitionId,
        last: &ReadResponse,
        bytes_max: usize,
    ) {
        let Some(from) = next_offset(last).filter(|from| !records.is_cold(id, *from)) else {
            return;
        };
        let Some(memory) = context.try_acquire_spare_response_memory(bytes_max) else { return };
        let (records, (claim, claimed)) = (records.clone(), oneshot::channel());
        self.0.retain(|_, read| !read.claim.is_closed());
        self.0.insert(id, StartedRead { from, epoch: last.watermarks.epoch, claim });
        tokio::spawn(async move {
            // After an error, the fetch reads again and reports it.
            if let Ok(read) = records.read(id, from, bytes_max).await
                && read.bytes <= memory.num_permits()
                && let Ok(Ok(reply)) = timeout(KEEP_MAX, claimed).await
            {
                let _ = reply.send(read);
            }
        });
    }

    /// The records from this offset on, if they were read ahead. `current` must allow the offset.
    pub(super) async fn take(
        &mut self,
        id: PartitionId,
        from: Offset,
        bytes_max: usize,
        current: Watermarks,
    ) -> Option<ReadResponse> {
        let started =
            self.0.remove(&id).filter(|read| (read.from, read.epoch) == (from, current.epoch))?;
        let (reply, read) = oneshot::channel();
        started.claim.send(reply).ok()?;
        let read = read.await.ok().filter(|read| (1..=bytes_max).contains(&read.bytes))?;
        let watermarks = Watermarks {
            high: current.high.max(read.watermarks.high),
            stable: current.stable.max(read.watermarks.stable),
            ..current
        };
        Some(ReadResponse { watermarks, ..read })
    }
}

/// The offset after a large read, if at least as many offsets follow as it has.
fn next_offset(read: &ReadResponse) -> Option<Offset> {
    let first =
        BatchHeader::parse(read.batches.first().filter(|_| read.bytes >= BYTES_MIN)?).ok()?;
    let last = BatchHeader::parse(read.batches.last()?).ok()?;
    let next = Offset(last.base_offset as u64).plus(last.offset_count());
    (next.plus(next.0 - first.base_offset as u64) <= read.watermarks.stable).then_some(next)
}
