//! The partitions of this node as participants of transactions.

use super::Records;
use pyralog_log::ActiveProducer;
use pyralog_model::{ApiError, Durability, Offset, PartitionId, ProducerEpoch, TransactionMarker};

/// A transaction that has records in a partition, and no marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionTransaction {
    /// The partition.
    pub partition: PartitionId,
    /// The producer.
    pub producer: ProducerEpoch,
    /// The offset of its first record.
    pub first: Offset,
}

impl Records {
    /// True if a batch of this producer would open a transaction, so that its coordinator must agree.
    pub fn needs_consent(&self, partition: PartitionId, producer: ProducerEpoch) -> bool {
        self.view
            .registry
            .get(partition)
            .is_none_or(|served| served.appender.needs_consent(producer))
    }

    /// False if the log is deleted, or cannot have records of transactions.
    pub fn needs_markers(&self, partition: PartitionId) -> bool {
        let directory = self.view.hub.directory();
        match directory.log_by_number(partition.log) {
            Some(log) => log.settings.durability == Durability::Fsync,
            None => partition.log >= directory.next_log_number(),
        }
    }

    /// Returns when the marker is committed. It is safe to repeat.
    ///
    /// # Errors
    /// This node does not lead the partition, or cannot write to it.
    pub async fn write_marker(
        &self,
        partition: PartitionId,
        marker: TransactionMarker,
    ) -> Result<(), ApiError> {
        let served = self.view.served(partition)?;
        // A mirrored log has refused the records of the transaction, and a marker would take an offset of its source.
        if self.view.directory().check_not_mirrored(&served.log_name).is_err() {
            return Ok(());
        }
        self.check_in_sync(&served)?;
        self.admit_after_recovery(&served, Some(marker.producer.id)).await?;
        served.appender.append_marker(marker).await?.await.map(drop)
    }

    /// The open transactions in the partitions that this node leads.
    pub fn open_transactions(&self) -> Vec<PartitionTransaction> {
        let mut all = Vec::new();
        for served in self.view.registry.all() {
            all.extend(served.log.open_transactions().into_iter().map(|(id, open)| {
                PartitionTransaction {
                    partition: served.log.id(),
                    producer: ProducerEpoch { id, epoch: open.epoch },
                    first: open.first,
                }
            }));
        }
        all
    }

    /// Aborts a transaction that no coordinator knows, if it is still open.
    ///
    /// # Errors
    /// As `write_marker`.
    pub async fn abort_orphan(&self, orphan: PartitionTransaction) -> Result<(), ApiError> {
        let served = self.view.served(orphan.partition)?;
        self.admit_after_recovery(&served, None).await?;
        served.appender.abort_orphan(orphan.producer, orphan.first).await?.await.map(drop)
    }

    /// The producers that a partition remembers.
    ///
    /// # Errors
    /// This node does not lead the partition.
    pub fn active_producers(
        &self,
        partition: PartitionId,
    ) -> Result<Vec<ActiveProducer>, ApiError> {
        Ok(self.view.served(partition)?.log.active_producers())
    }
}
