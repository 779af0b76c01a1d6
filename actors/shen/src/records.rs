//! Appends and reads of records, and the offsets of partitions.
//!
//! - `validation`, `record_keys`, `appends`: the way of a batch into a partition. `mirrored`: that of a mirror's batch.
//! - `reads`, `find_key`: reads of batches and of keys. `following` waits for new records.
//! - `cold`, `cold_keys`: the same for records that are only in the bucket.
//! - `key_order`: what decides between the records of a key in different partitions. `tombstones`: which ones hide a value in another.
//! - `follower`: reads from a replica that does not lead.
//! - `reader`: turns batches into the records that a reader may see. `gaps`: finds offsets without records.
//! - `transactions`: markers and open transactions. `hidden`: those that a query must not see.
//! - `pins`: holds compaction back for a reader. `sessions`: finds a producer session.
//! - `announcements`: how a reader learns of added partitions.
//! - `recovered`: the steps after a partition has lost records.
//! - `leadership`: whether this node leads a partition, and may answer a read.
//! - `all_nodes`, `failover`: partitions of other nodes, and requests while their leaders change.

mod all_nodes;
mod announcements;
mod appends;
mod cold;
mod cold_keys;
mod failover;
mod find_key;
mod follower;
mod following;
mod gaps;
mod hidden;
mod key_order;
mod leadership;
mod mirrored;
mod pins;
mod reader;
mod reads;
mod record_keys;
mod recovered;
mod sessions;
mod tombstones;
mod transactions;
mod validation;

pub use all_nodes::StartedRead;
pub(crate) use announcements::explained;
pub use appends::ValidatedAppend;
pub(crate) use failover::after_queueing;
pub use find_key::FindKey;
pub use follower::Follower;
pub use gaps::GAP_OFFSETS_MIN;
pub use hidden::HiddenBatches;
pub(crate) use key_order::UnmarkedLogs;
pub use leadership::Leadership;
pub use pins::ReaderPins;
pub use reader::{ReaderBatch, RecordReader, VisibleRecord};
pub use reads::ReadResponse;
pub use recovered::{InterruptedTransaction, RecoveredPartition};
pub use sessions::FoundSession;
pub use transactions::PartitionTransaction;
pub use validation::{BatchRefusal, ProducedBatches, ValidatedBatches};

use crate::shen::check_changeable;
use crate::view::ClusterView;
use all_nodes::PartitionHost;
use pyralog_env::WallMillis;
use pyralog_log::PartitionSizes;
use pyralog_model::{
    ApiError, BatchHeader, ErrorCode, Isolation, LeaderEpoch, Offset, PartitionId,
};
use pyralog_ouroboros::is_epoch_gap;
use pyralog_partition::{ReaderPool, ServedPartition, Watermarks};
use std::sync::Arc;
use tokio::sync::watch;

/// The handle that appends and reads records. Clones share everything.
#[derive(Debug, Clone)]
pub struct Records {
    pub(crate) view: Arc<ClusterView>,
    /// True for the cluster's own use, which may change internal logs.
    pub(crate) for_cluster: bool,
    /// True if requests for partitions of other nodes are sent there.
    pub(crate) is_for_all_nodes: bool,
    /// True if the leader must check the number of partitions for which an appended batch was placed.
    pub(crate) is_tentative: bool,
    pub(crate) isolation: Isolation,
    pub(crate) reader_pool: ReaderPool,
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
    /// Offsets may have no record, because of compaction or transactions.
    pub has_gaps: bool,
    /// The partition has markers or records of transactions.
    pub has_transactions: bool,
    /// False while the leader of a tiered log cannot load its manifest. The start in the watermarks may then be too low.
    pub is_start_exact: bool,
}

impl PartitionView {
    /// The first offset, if the leader knows it.
    pub fn exact_start(&self) -> Option<Offset> {
        self.is_start_exact.then_some(self.watermarks.log_start)
    }

    fn of(records: &Records, served: &Arc<ServedPartition>) -> PartitionView {
        PartitionView {
            is_start_exact: records.knows_log_start(served),
            watermarks: served.watermarks(),
            sizes: served.log.sizes(),
            epoch_label: served.epoch_label(),
            sessions: served.log.session_count(),
            has_gaps: served.log.has_gaps(),
            has_transactions: served.log.has_transactions(),
        }
    }
}

/// The state of partitions.
impl Records {
    /// The same handle, whose reads of batches end where `isolation` says.
    pub fn with_isolation(&self, isolation: Isolation) -> Records {
        Records { isolation, ..self.clone() }
    }

    /// Where this handle's reads of batches end.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// The time by the clock of the store that has this partition of this node.
    pub fn wall_time(&self, partition: PartitionId) -> Result<WallMillis, ApiError> {
        Ok(self.view.served(partition)?.store.clock().wall())
    }

    /// The epoch in which the first record of a partition of this node was appended. `None` if the
    /// partition has no record, or only the bucket has the first one.
    pub async fn first_epoch(
        &self,
        partition: PartitionId,
    ) -> Result<Option<LeaderEpoch>, ApiError> {
        let served = self.view.served(partition)?;
        if cold::has_cold_records(&served, Offset::ZERO) {
            return Ok(None);
        }
        Ok(served.store.first_epoch(&served.log).await?)
    }

    /// The offsets of a partition of this node. They may be outdated if another node has just taken
    /// over: see [`confirm_leadership`](Records::confirm_leadership).
    pub fn watermarks(&self, partition: PartitionId) -> Result<Watermarks, ApiError> {
        Ok(self.view.served(partition)?.watermarks())
    }

    /// A receiver that is notified when the high watermark of a partition of this node moves.
    pub fn watch(&self, partition: PartitionId) -> Result<watch::Receiver<Offset>, ApiError> {
        Ok(self.view.served(partition)?.watch_high_watermark())
    }

    /// Offsets and sizes of a partition of this node.
    pub fn partition(&self, partition: PartitionId) -> Result<PartitionView, ApiError> {
        Ok(PartitionView::of(self, &self.view.served(partition)?))
    }

    /// The first offset on the disk of a partition of this node.
    pub fn local_start(&self, partition: PartitionId) -> Result<Offset, ApiError> {
        Ok(self.view.served(partition)?.log.bounds().0)
    }

    /// True if compaction may have removed some of the records of a partition of this node.
    pub fn was_compacted(&self, partition: PartitionId) -> Result<bool, ApiError> {
        Ok(self.view.served(partition)?.log.has_compacted_segments())
    }

    /// What a leader had committed in `epoch` is unchanged before the returned offset. It is 0 after a
    /// recovery or a restore, which can reuse offsets and reopen transactions.
    pub async fn unchanged_end(
        &self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Offset, ApiError> {
        if is_epoch_gap(epoch, self.watermarks(partition)?.epoch) {
            return Ok(Offset::ZERO);
        }
        let end = self.epoch_end(partition, epoch).await?.map_or(Offset::ZERO, |(_, end)| end);
        let loss = self.cold_loss(partition).filter(|loss| epoch <= loss.epoch);
        Ok(loss.map_or(end, |loss| end.min(loss.first)))
    }

    /// Deletes the records before an offset, durably. Their files are removed segment by segment.
    /// Returns the new log start.
    ///
    /// # Errors
    /// `offset-out-of-range` past the high watermark, or past the last stable offset of a tiered log.
    pub async fn delete_records(
        &self,
        partition: PartitionId,
        before: Offset,
    ) -> Result<Offset, ApiError> {
        check_changeable(
            &self.view,
            &self.view.log_by_number(partition.log)?.name,
            self.for_cluster,
        )?;
        self.repeat_during_failover(&[partition], || async move {
            let served = match self.host(partition)? {
                PartitionHost::Here(served) => served,
                PartitionHost::Peer(node) => {
                    return self.view.peer(node)?.delete_records(partition, before).await;
                }
            };
            let Watermarks { log_start, high, stable, .. } = served.watermarks();
            if before > high {
                let message = format!("offset {before} is outside {log_start}..{high}");
                return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
            }
            let is_tiered = self.view.log_by_number(partition.log)?.settings.is_tiered();
            if is_tiered && before > stable {
                let message = format!("a transaction is open from offset {stable} on");
                return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
            }
            served.announce_deletion(before).await?;
            let start = match is_tiered {
                true => Box::pin(self.delete_tiered(&served, before)).await,
                false => served.remove_before(before).await,
            };
            start.inspect(|_| served.remember_deletion(before))
        })
        .await
    }

    /// True if a partition of this node was recovered or restored after this offset was written. It
    /// may then have lost committed records.
    ///
    /// # Errors
    /// As `read`.
    pub(crate) async fn may_have_lost_records_after(
        &self,
        id: PartitionId,
        offset: Offset,
    ) -> Result<bool, ApiError> {
        let batches = self.read(id, offset, 1).await?.batches;
        let header = batches.first().and_then(|batch| BatchHeader::parse(batch).ok());
        let header = header.ok_or_else(|| ApiError::unavailable("the partition"))?;
        let written_in = LeaderEpoch(u32::try_from(header.leader_epoch).unwrap_or(0));
        Ok(is_epoch_gap(written_in, self.watermarks(id)?.epoch))
    }
}

impl Records {
    /// The handle that reads the log `_schemas`, whichever handle asks.
    pub(crate) fn for_registry(&self) -> Records {
        let (isolation, reader_pool) = (Isolation::ReadCommitted, ReaderPool::Foreground);
        Records { is_for_all_nodes: true, isolation, reader_pool, ..self.clone() }
    }
}
