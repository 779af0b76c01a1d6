//! Appends and reads of records, and the state of partitions.

use super::all_nodes::PartitionHost;
use super::leadership::LEADER_CHECK_INTERVAL;
use super::record_keys::{check_keys, check_keys_known};
use super::{Leadership, Shen, after_queueing, internal};
use crate::appender::PendingAppend;
use crate::served_partition::{ServedPartition, Watermarks};
use bytes::Bytes;
use pyralog_env::WallMillis;
use pyralog_log::{PartitionSizes, RetentionTime};
use pyralog_model::{
    ApiError, BatchHeader, ErrorCode, LeaderEpoch, Offset, PartitionId, ScarabId, with_append_time,
};
use std::cmp::Ordering;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::timeout;

/// Batches whose records were checked by `validate_records`.
#[derive(Debug)]
pub struct ValidatedAppend {
    /// The batches.
    pub batches: Vec<(BatchHeader, Bytes)>,
    /// The index, in its batch, of the first record without a key.
    pub first_without_key: Option<i32>,
    /// The response waits for all copies in sync, and `min.insync.replicas` applies.
    pub waits_for_copies: bool,
    /// A batch of the same producer that was refused before it reached the partition. The producer
    /// will send it again, so no later batch may begin its session.
    pub refused: Option<BatchHeader>,
}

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

impl PartitionView {
    pub(super) fn of(served: &ServedPartition) -> PartitionView {
        PartitionView {
            watermarks: served.watermarks(),
            sizes: served.log.sizes(),
            epoch_label: served.epoch_label(),
            sessions: served.log.session_count(),
            has_gaps: served.log.has_gaps(),
        }
    }
}

impl ReadResponse {
    /// The Scarab id of the first record of `batches[batch]`. Record `k` has `nth(k)` of it.
    pub fn scarab_base(&self, batch: usize) -> Option<ScarabId> {
        self.scarab_bases.get(batch).filter(|base| **base != 0).map(|base| ScarabId(*base))
    }
}

/// The state of a partition, for operators.
#[derive(Debug, Clone, Copy)]
pub struct PartitionView {
    /// Its offsets.
    pub watermarks: Watermarks,
    /// Its sizes in bytes.
    pub sizes: PartitionSizes,
    /// The label of the present leader epoch, once there is one.
    pub epoch_label: Option<u64>,
    /// How many producer sessions it knows.
    pub sessions: usize,
    /// Compaction has removed records, so offsets may be missing.
    pub has_gaps: bool,
}

/// The directory with the records of this node.
#[derive(Debug, Clone)]
pub struct StorageSpace {
    /// Its path.
    pub path: PathBuf,
    /// Bytes that may still be written there.
    pub free_bytes: u64,
}

/// Appends.
impl Shen {
    /// Queues the batches of a partition, in the order of the calls. They come from
    /// `split_produced_batches`, which has verified them. The returned future resolves when they
    /// are as durable as the log promises. An append to another node may be overtaken by the next
    /// one: see [`PendingAppend::is_remote`].
    ///
    /// # Errors
    /// `log-name-invalid` for an internal log, unless this façade is for the cluster;
    /// `key-missing` if the log is compacted and a record has no key.
    pub async fn append(
        &self,
        partition: PartitionId,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        let batches = &batches;
        self.repeat_during_failover(&[partition], || async move {
            match self.host(partition)? {
                PartitionHost::Here(served) => self.append_here(served, batches.clone()).await,
                PartitionHost::Peer(_) => self.append_on_leader(partition, batches.clone()).await,
            }
        })
        .await
    }

    /// Like `append`, but only under this leadership. A later one may have other records.
    ///
    /// # Errors
    /// `elsewhere` if it is over; then nothing is stored.
    pub async fn append_under(
        &self,
        leadership: &Leadership,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        self.append_here(leadership.served()?, batches).await
    }

    async fn append_here(
        &self,
        served: Arc<ServedPartition>,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        let served = self.writable(served)?;
        let partition = served.log.id();
        self.check_in_sync(&served)?;
        if self.is_compacted(partition) {
            check_keys(&batches)?;
        }
        self.append_to(&served, batches).await
    }

    /// Starts a task that sends the batches to the leader.
    async fn append_on_leader(
        &self,
        partition: PartitionId,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        let is_internal = self.changeable(partition.log)?.name.is_internal();
        let peers = self.peers().ok_or_else(|| ApiError::unavailable("the other node"))?;
        let admitted = peers.admit(batches.iter().map(|(_, batch)| batch.len()).sum()).await?;
        let shen = self.clone();
        let append = async move {
            let (shen, batches) = (&shen, &batches);
            let attempt = || async move {
                match shen.host(partition)? {
                    PartitionHost::Here(served) => {
                        let append = shen.append_here(served, batches.clone()).await?;
                        append.await.map_err(after_queueing)
                    }
                    PartitionHost::Peer(node) => {
                        let batches = batches.iter().map(|(_, batch)| batch.clone()).collect();
                        shen.peer(node)?.append(partition, batches, is_internal).await
                    }
                }
            };
            shen.repeat_during_failover(&[partition], attempt).await
        };
        Ok(PendingAppend::remote(peers.runtime().spawn(append), admitted))
    }

    /// Like `append`, for batches whose records were checked, and only on this node.
    ///
    /// # Errors
    /// As `append`.
    pub async fn append_validated(
        &self,
        partition: PartitionId,
        append: ValidatedAppend,
    ) -> Result<PendingAppend, ApiError> {
        let ValidatedAppend { batches, first_without_key, waits_for_copies, refused } = append;
        self.wait_until_leader_serves(partition).await;
        let served = self.writable(self.served(partition)?)?;
        if waits_for_copies {
            self.check_in_sync(&served)?;
        }
        if self.is_compacted(partition) {
            check_keys_known(&batches, first_without_key)?;
        }
        if let Some(refused) = refused {
            served.appender.remember_refused(&refused);
        }
        let pending = match self.append_to(&served, batches).await {
            Err(error) if error.code == ErrorCode::SequenceGap => {
                // A deposed leader lacks the batches that its successor has stored. This refusal
                // can end a producer, so only a confirmed leader gives it.
                self.confirm_leadership(partition).await?;
                return Err(error);
            }
            appended => appended?,
        };
        Ok(if waits_for_copies { pending } else { pending.without_copies() })
    }

    /// Appends the batches. If the log's settings want it, the records get the present time.
    async fn append_to(
        &self,
        served: &ServedPartition,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        if !self.has_append_time(served.log.id()) {
            return served.appender.append(batches).await;
        }
        let now = served.store.clock().wall().0;
        let stamped = batches.iter().map(|(header, batch)| with_append_time(header, batch, now));
        let pending = served.appender.append(stamped.collect()).await?;
        Ok(pending.with_append_time(now))
    }

    fn writable(&self, served: Arc<ServedPartition>) -> Result<Arc<ServedPartition>, ApiError> {
        match served.log_name.is_internal() && !self.for_cluster {
            true => Err(internal(&served.log_name)),
            false => Ok(served),
        }
    }

    /// By the directory, which the partition follows a moment later.
    fn is_compacted(&self, partition: PartitionId) -> bool {
        let directory = self.hub.directory();
        let log = directory.log_by_number(partition.log);
        log.is_some_and(|log| log.settings.cleanup.policy.compacts())
    }

    fn has_append_time(&self, partition: PartitionId) -> bool {
        let directory = self.hub.directory();
        directory.log_by_number(partition.log).is_some_and(|log| log.settings.log_append_time)
    }
}

/// Reads.
impl Shen {
    /// Whole batches, beginning with the one that holds `from`, or with the next one if compaction
    /// has removed that. Returns at least one batch if there is any below the high watermark, and
    /// more until `bytes_max`.
    pub async fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        bytes_max: usize,
    ) -> Result<ReadResponse, ApiError> {
        let read = |host| async move {
            match host {
                PartitionHost::Here(served) => read_here(&served, from, bytes_max).await,
                PartitionHost::Peer(node) => {
                    self.peer(node)?.read(partition, from, bytes_max).await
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
                    Ok(served.store.batch_at_time(&served.log, timestamp_ms, from).await?)
                }
                PartitionHost::Peer(node) => {
                    self.peer(node)?.batch_at_time(partition, timestamp_ms, from).await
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
                PartitionHost::Here(served) => Ok(served.store.newest_batch(&served.log).await?),
                PartitionHost::Peer(node) => self.peer(node)?.newest_batch(partition).await,
            }
        };
        self.read_on_leader(partition, read).await
    }

    /// The end of the records of an epoch: the greatest epoch up to `epoch` that has records, and
    /// the offset after them. Before the first stored epoch this is `epoch` and the log start.
    /// `None` if the epoch has not begun.
    pub async fn epoch_end(
        &self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
        let read = |host| async move {
            match host {
                PartitionHost::Here(served) => epoch_end_here(&served, epoch).await,
                PartitionHost::Peer(node) => self.peer(node)?.epoch_end(partition, epoch).await,
            }
        };
        self.read_on_leader(partition, read).await
    }
}

async fn read_here(
    served: &ServedPartition,
    from: Offset,
    bytes_max: usize,
) -> Result<ReadResponse, ApiError> {
    let read = served.store.read(&served.log, from, bytes_max).await?;
    let mut watermarks = served.watermarks();
    // The committer shows records to readers a moment before it moves the high watermark.
    watermarks.high = watermarks.high.max(read.end);
    let pyralog_log::LogReadResult { batches, scarab_bases, bytes, .. } = read;
    Ok(ReadResponse { batches, scarab_bases, bytes, watermarks })
}

async fn epoch_end_here(
    served: &ServedPartition,
    epoch: LeaderEpoch,
) -> Result<Option<(LeaderEpoch, Offset)>, ApiError> {
    let Watermarks { log_start, high, epoch: present } = served.watermarks();
    match epoch.cmp(&present) {
        Ordering::Greater => Ok(None),
        Ordering::Equal => Ok(Some((present, high))),
        Ordering::Less => {
            let found = served.store.epoch_end(&served.log, epoch).await?;
            Ok(Some(found.unwrap_or((epoch, log_start))))
        }
    }
}

/// The state of partitions.
impl Shen {
    /// The time by the clock of the store that has this partition of this node.
    pub fn wall_time(&self, partition: PartitionId) -> Result<WallMillis, ApiError> {
        Ok(self.served(partition)?.store.clock().wall())
    }

    /// The epoch in which the first record of a partition of this node was appended. `None` if the
    /// partition has no record.
    pub async fn first_epoch(
        &self,
        partition: PartitionId,
    ) -> Result<Option<LeaderEpoch>, ApiError> {
        let served = self.served(partition)?;
        Ok(served.store.first_epoch(&served.log).await?)
    }

    /// The offsets of a partition of this node. They may be outdated if another node has just taken
    /// over: see [`confirm_leadership`](Shen::confirm_leadership).
    pub fn watermarks(&self, partition: PartitionId) -> Result<Watermarks, ApiError> {
        Ok(self.served(partition)?.watermarks())
    }

    /// A receiver that is notified when the high watermark of a partition of this node moves.
    pub fn watch(&self, partition: PartitionId) -> Result<watch::Receiver<Offset>, ApiError> {
        Ok(self.served(partition)?.watch_high_watermark())
    }

    /// Offsets and sizes of a partition of this node.
    pub fn partition(&self, partition: PartitionId) -> Result<PartitionView, ApiError> {
        Ok(PartitionView::of(&*self.served(partition)?))
    }

    /// The sizes of this node's copy of a partition, if it has one.
    pub fn stored_sizes(&self, partition: PartitionId) -> Option<PartitionSizes> {
        let log = self.registry.store()?.partition(partition)?;
        Some(log.sizes())
    }

    /// True if this node serves the partition, or follows the node that does.
    fn runs(&self, partition: PartitionId) -> bool {
        let follows = self.served_elsewhere(partition).is_some();
        self.registry.get(partition).is_some() || (follows && self.registry.has_copy(partition))
    }

    /// Waits until this node serves the partition or follows its leader, or has found it damaged.
    pub async fn wait_until_served(&self, partition: PartitionId) {
        let mut changes = self.registry.watch();
        while !self.runs(partition) && !self.is_damaged(partition) {
            // The registry does not change when another node becomes the leader.
            let _ = timeout(LEADER_CHECK_INTERVAL, changes.changed()).await;
        }
    }

    /// Deletes the records before an offset, durably. Their files are removed segment by segment.
    /// Returns the new log start.
    ///
    /// # Errors
    /// `offset-out-of-range` past the high watermark.
    pub async fn delete_records(
        &self,
        partition: PartitionId,
        before: Offset,
    ) -> Result<Offset, ApiError> {
        self.changeable(partition.log)?;
        self.repeat_during_failover(&[partition], || async move {
            let served = match self.host(partition)? {
                PartitionHost::Here(served) => served,
                PartitionHost::Peer(node) => {
                    return self.peer(node)?.delete_records(partition, before).await;
                }
            };
            let Watermarks { log_start, high, .. } = served.watermarks();
            if before > high {
                let message = format!("offset {before} is outside {log_start}..{high}");
                return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
            }
            served.remove_before(before).await
        })
        .await
    }

    /// The present time, by which the age of records is measured. `None` while there is no store.
    pub fn retention_time(&self) -> Option<RetentionTime> {
        self.registry.store().map(|store| store.retention_time())
    }

    /// The directory with the records of this node, and its free space.
    pub async fn storage_space(&self) -> Result<StorageSpace, ApiError> {
        let store = self.registry.store().ok_or_else(|| ApiError::unavailable("the store"))?;
        let free_bytes = store.free_bytes().await?;
        Ok(StorageSpace { path: store.directory().to_owned(), free_bytes })
    }
}
