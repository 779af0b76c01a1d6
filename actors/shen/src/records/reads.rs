//! Reads of batches: by offset, by time and by epoch.

use super::Records;
use super::all_nodes::PartitionHost;
use super::cold::has_cold_records;
use bytes::Bytes;
use futures::FutureExt;
use pyralog_log::LogReadResult;
use pyralog_model::{ApiError, LeaderEpoch, Offset, PartitionId};
use pyralog_ouroboros::is_epoch_gap;
use pyralog_partition::{ServedPartition, Watermarks};
use std::cmp::Ordering;
use std::sync::Arc;

/// The response to a read.
#[derive(Debug, Clone)]
pub struct ReadResponse {
    /// Whole batches in the order of their offsets. The first one may begin before the requested
    /// offset.
    pub batches: Vec<Bytes>,
    /// The Scarab id of the first record of each batch; 0 if the batch has no ids.
    pub scarab_bases: Vec<u64>,
    /// The length of all batches.
    pub bytes: usize,
    /// The partition's offsets at the time of the read.
    pub watermarks: Watermarks,
}

impl ReadResponse {
    pub(super) fn new(read: LogReadResult, mut watermarks: Watermarks) -> ReadResponse {
        // The committer shows records to readers a moment before it moves the high watermark.
        watermarks.high = watermarks.high.max(read.end);
        let LogReadResult { batches, scarab_bases, bytes, .. } = read;
        ReadResponse { batches, scarab_bases, bytes, watermarks }
    }
}

impl Records {
    /// Whole batches, beginning with the one that holds `from`, or with the next one if compaction
    /// has removed that. Returns at least one batch if there is any below the last stable offset, and
    /// more until `bytes_max`. Markers and aborted batches are empty. See also `with_isolation`.
    pub async fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        bytes_max: usize,
    ) -> Result<ReadResponse, ApiError> {
        let read = |host| async move {
            match host {
                PartitionHost::Here(served) => self.read_here(&served, from, bytes_max).await,
                PartitionHost::Peer(node) => {
                    self.view.peer(node)?.read(partition, from, bytes_max, self.isolation).await
                }
            }
        };
        self.read_on_leader(partition, read).await
    }

    /// The first batch with a record whose timestamp is `timestamp_ms` or later. The caller finds
    /// the record in it.
    pub async fn batch_at_time(
        &self,
        partition: PartitionId,
        timestamp_ms: i64,
    ) -> Result<Option<Bytes>, ApiError> {
        self.batch_at_time_from(partition, timestamp_ms, Offset::ZERO).await
    }

    /// Like `batch_at_time`, among the batches that end after `from`.
    pub async fn batch_at_time_from(
        &self,
        partition: PartitionId,
        timestamp_ms: i64,
        from: Offset,
    ) -> Result<Option<Bytes>, ApiError> {
        let read = |host| async move {
            match host {
                PartitionHost::Here(served) => {
                    self.batch_at_time_here(&served, timestamp_ms, from).boxed().await
                }
                PartitionHost::Peer(node) => {
                    self.view.peer(node)?.batch_at_time(partition, timestamp_ms, from).await
                }
            }
        };
        self.read_on_leader(partition, read).await
    }

    /// The first batch with the greatest timestamp of the partition. The caller finds the record
    /// in it. `None` if no batch has a timestamp.
    pub async fn newest_batch(&self, partition: PartitionId) -> Result<Option<Bytes>, ApiError> {
        let read = |host| async move {
            match host {
                PartitionHost::Here(served) => self.newest_batch_here(&served).boxed().await,
                PartitionHost::Peer(node) => self.view.peer(node)?.newest_batch(partition).await,
            }
        };
        self.read_on_leader(partition, read).await
    }

    /// The end of the records of an epoch: the greatest epoch up to `epoch` that has records, and
    /// the offset after them. Before the first stored epoch this is `epoch` and the start on the disk,
    /// unless the partition has lost records since: the bucket is then searched too.
    /// `None` if the epoch has not begun.
    pub async fn epoch_end(
        &self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        let read = |host| async move {
            match host {
                PartitionHost::Here(served) => self.epoch_end_here(&served, epoch).boxed().await,
                PartitionHost::Peer(node) => {
                    self.view.peer(node)?.epoch_end(partition, epoch).await
                }
            }
        };
        self.read_on_leader(partition, read).await
    }

    async fn read_here(
        &self,
        served: &Arc<ServedPartition>,
        from: Offset,
        bytes_max: usize,
    ) -> Result<ReadResponse, ApiError> {
        if !has_cold_records(served, from) {
            match served
                .store
                .read_isolated(&served.log, from, bytes_max, self.isolation, self.reader_pool)
                .await
            {
                // The records have just left the disk.
                Err(_) if has_cold_records(served, from) => {}
                read => return Ok(ReadResponse::new(read?, served.watermarks())),
            }
        }
        self.read_cold(served, from, bytes_max).boxed().await
    }

    async fn epoch_end_here(
        &self,
        served: &Arc<ServedPartition>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        let Watermarks { high, epoch: present, .. } = served.watermarks();
        match epoch.cmp(&present) {
            Ordering::Greater => Ok(None),
            // A consumer may have read records from a follower before the leader learns of their commit.
            Ordering::Equal => Ok(Some((present, high.max(served.log.end())))),
            Ordering::Less => {
                let mut found = served.store.epoch_end(&served.log, epoch).await?;
                // Only after a loss is the exact end worth a search in the bucket.
                if found.is_none() && is_epoch_gap(epoch, present) {
                    found = self.cold_epoch_end(served, epoch).await?;
                }
                // An end before the cold records would tell their consumers that the log was truncated.
                Ok(Some(found.unwrap_or((epoch, served.log.bounds().0))))
            }
        }
    }
}
