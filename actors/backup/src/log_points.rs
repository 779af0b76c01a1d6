//! Takes a log point: before a log with transactions is deleted, and before one that exists is restored.
//!
//! The point has what a query would see. So it needs no hold, and does not wait for open transactions.

use crate::backups::{Backups, overtaken};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_bugs::ClusterBug;
use pyralog_directory::LogEntry;
use pyralog_log::ReplicaBatch;
use pyralog_model::{
    ApiError, ErrorCode, Isolation, LeaderEpoch, Offset, PartitionId, with_transactional_bit,
};
use pyralog_shen::{LogPoints, PartitionView, Records};
use pyralog_tier::{BuiltObject, LogPoint, LogPointPartition, ObjectBuilder, PointPartition};
use std::time::Duration;
use tokio::time::timeout;

/// A deletion waits for this time at most, after the last upload.
const POINT_TIMEOUT: Duration = Duration::from_secs(5);
const CONCURRENT_PARTITIONS: usize = 16;

impl LogPoints for Backups {
    fn store_last_point<'a>(&'a self, log: &'a LogEntry) -> BoxFuture<'a, Result<bool, ApiError>> {
        Box::pin(in_time(async move {
            // A damaged catalog can be repaired later, but the point can only be taken now.
            let listed = self.add_to_catalog(log).await;
            if !self.has_transactions(log).await? {
                return listed.map(|()| false);
            }
            let points = self.folder().log_points(log.number);
            let number = points.highest_from(0).await?.unwrap_or(0) + 1;
            let point = LogPoint { number, ..self.take_log_point(log).await? };
            listed.and(points.commit(&point).await?.then_some(true).ok_or_else(overtaken))
        }))
    }
}

impl Backups {
    async fn add_to_catalog(&self, log: &LogEntry) -> Result<(), ApiError> {
        let (readable, _) = self.folder().catalogs().newest_readable().await?;
        match readable.is_some_and(|it| it.logs.contains(log)) {
            true => Ok(()),
            false => self.save_catalog().await,
        }
    }

    /// The uploads of the log must work. Returns a point with the number 1, whose records are in the bucket.
    pub async fn take_log_point(&self, log: &LogEntry) -> Result<LogPoint, ApiError> {
        in_time(async {
            let (records, ids) = (self.all_records(), Vec::from_iter(log.partition_ids()));
            let pins = records.pin(&ids, 2 * POINT_TIMEOUT).await?;
            // The ends come after the decisions, so they have all records of these commits.
            let decisions = self.transactions.snapshot().await?;
            let (time_ms, views) = (self.clock.wall().0, self.views_of(&ids).await?);
            let hidden = records.hidden_batches(&ids, &decisions).await?;
            let mut saves = Vec::new();
            for (id, view) in ids.into_iter().zip(views) {
                let (start, end) = (view.watermarks.log_start, view.watermarks.high);
                let hides = !ClusterBug::LogPointHasOpenTransactions.is_planted();
                let uncommitted =
                    hidden.of_partition(id).filter(|(_, from)| hides && *from < end).collect();
                saves.push(
                    self.save_partition(
                        id,
                        PointPartition { manifest: 0, start, end, uncommitted },
                    ),
                );
            }
            let saves = stream::iter(saves).buffered(CONCURRENT_PARTITIONS).boxed();
            let partitions = saves.try_collect().await?;
            pins.check(|_| true).await?;
            Ok(LogPoint { number: 1, time_ms, partitions })
        })
        .await
    }

    /// Finds the manifest of a point, and uploads the records after its end.
    async fn save_partition(
        &self,
        id: PartitionId,
        mut point: PointPartition,
    ) -> Result<LogPointPartition, ApiError> {
        let (manifest, mut next) = (self.load_manifest(id).await?, point.start);
        if manifest.end >= point.start {
            (point.manifest, next) = (manifest.number, manifest.end);
        }
        let mut saved = LogPointPartition::from(point);
        while next < saved.point.end {
            let BuiltObject { entry, last_epoch, chunks } =
                self.build_tail(id, &saved, next).await?;
            self.folder().tails(id).put(entry.name, chunks).await?;
            (next, saved.last_epoch) = (entry.offsets.end, last_epoch);
            saved.tail.push(entry);
        }
        Ok(saved)
    }

    /// The next object of a tail.
    async fn build_tail(
        &self,
        id: PartitionId,
        saved: &LogPointPartition,
        mut next: Offset,
    ) -> Result<BuiltObject, ApiError> {
        let (records, options, point) = (self.all_records(), &self.options, &saved.point);
        let bytes_max = options.object_bytes / CONCURRENT_PARTITIONS as u64;
        let _memory = self.upload_memory.acquire_many(bytes_max as u32).await;
        let mut builder = ObjectBuilder::new(options.block_bytes);
        while next < point.end && builder.bytes() <= bytes_max {
            let read = records.read(id, next, options.block_bytes).await?;
            let mut batches = Vec::new();
            for (bytes, scarab_base) in read.batches.iter().zip(read.scarab_bases) {
                batches.push(ReplicaBatch::receive(
                    with_transactional_bit(bytes, false),
                    scarab_base,
                )?);
            }
            let batches = continue_tail(point, next, batches)?;
            next = batches[batches.len() - 1].end();
            builder = self.push_all(builder, batches).await;
        }
        let (random, now_ms) = (self.entropy.next_u64().max(1), self.clock.wall().0);
        let built =
            self.tier.bucket.in_background(async move { builder.finish(1, random, now_ms) });
        Ok(built.await.expect("the object has a batch"))
    }

    pub(crate) async fn has_transactions(&self, log: &LogEntry) -> Result<bool, ApiError> {
        Ok(self
            .views_of(&Vec::from_iter(log.partition_ids()))
            .await?
            .iter()
            .any(|it| it.has_transactions))
    }

    async fn views_of(&self, ids: &[PartitionId]) -> Result<Vec<PartitionView>, ApiError> {
        self.all_records().partitions(ids).await.into_iter().collect()
    }

    pub(crate) fn all_records(&self) -> Records {
        self.shen.for_all_nodes().records().with_isolation(Isolation::ReadUncommitted)
    }
}

/// Turns the result of a read at `next` into batches that cover all offsets from there on. It has at least one.
fn continue_tail(
    point: &PointPartition,
    mut next: Offset,
    read: Vec<ReplicaBatch>,
) -> Result<Vec<ReplicaBatch>, ApiError> {
    if read.is_empty() {
        return Err(ApiError::unavailable("the partition"));
    }
    let mut batches = Vec::new();
    for batch in read {
        let is_kept = batch.base() < point.end && !batch.is_empty() && !point.hides(batch.header());
        let gap = next..if is_kept { batch.base() } else { batch.end().min(point.end) };
        // Only the log start can lie within a batch.
        if gap.end < next && next != point.start {
            return Err(ApiError::unavailable("the partition"));
        }
        next = if is_kept { batch.end() } else { gap.end };
        batches.extend(ReplicaBatch::covering(gap, batch.epoch().unwrap_or(LeaderEpoch(0))));
        batches.extend(is_kept.then_some(batch));
    }
    Ok(batches)
}

async fn in_time<T>(work: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    timeout(POINT_TIMEOUT, work).await.unwrap_or_else(|_| {
        let seconds = POINT_TIMEOUT.as_secs();
        let message =
            format!("the leaders, the coordinators or the bucket took more than {seconds} s");
        Err(ApiError::new(ErrorCode::Unavailable, message))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::BatchBuilder;

    /// A batch with two records.
    fn batch(base: u64, producer: i64) -> ReplicaBatch {
        let mut builder = BatchBuilder::new();
        for _ in 0..2 {
            builder.push(0, None, Some(b"value"), &[]);
        }
        let bytes = builder.finish_for(producer, 0, 0).unwrap();
        ReplicaBatch::placed(&bytes, Offset(base), LeaderEpoch(3)).unwrap()
    }

    /// The first offset, the end and the number of records of each batch.
    fn tail(start: u64, next: u64, read: Vec<ReplicaBatch>) -> Option<Vec<[u64; 3]>> {
        let uncommitted = [(7, Offset(4))].into();
        let point =
            PointPartition { manifest: 0, start: Offset(start), end: Offset(12), uncommitted };
        let batches = continue_tail(&point, Offset(next), read).ok()?;
        Some(batches.iter().map(|it| [it.base().0, it.end().0, it.header().records()]).collect())
    }

    #[test]
    fn a_tail_covers_all_offsets_and_has_only_committed_records() {
        let read = vec![batch(2, 7), batch(4, 7), batch(8, 1), batch(12, 1), batch(14, 1)];
        let expect = [[2, 4, 2], [4, 6, 0], [6, 8, 0], [8, 10, 2], [10, 12, 0]];
        assert_eq!(tail(0, 2, read).unwrap(), expect);
        assert_eq!(tail(3, 3, vec![batch(2, 1)]).unwrap(), [[2, 4, 2]]);
        assert_eq!(tail(0, 3, vec![batch(2, 1)]), None);
        assert_eq!(tail(0, 3, Vec::new()), None);
    }
}
