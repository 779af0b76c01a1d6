//! Appends of clients and of the cluster. All of them reach the partition through `append_to`.

use super::all_nodes::PartitionHost;
use super::record_keys::{check_keys, check_keys_known};
use super::{Leadership, Records, ValidatedBatches, after_queueing};
use crate::peers::PeerAppendMode;
use crate::shen::check_changeable;
use bytes::Bytes;
use pyralog_model::{
    ApiError, BatchHeader, ErrorCode, PartitionId, TransactionId, with_append_time,
};
use pyralog_partition::{PendingAppend, ServedPartition};
use std::sync::Arc;

/// An append of a Kafka client or of another node.
#[derive(Debug)]
pub struct ValidatedAppend {
    /// The batches.
    pub batches: ValidatedBatches,
    /// The response waits for all copies in sync, and `min.insync.replicas` applies.
    pub waits_for_copies: bool,
    /// A batch of the same producer that was refused before it reached the partition. The producer
    /// will send it again, so no later batch may begin its session.
    pub refused: Option<BatchHeader>,
    /// The transaction that a batch may open, as its coordinator has returned it.
    pub consent: Option<TransactionId>,
}

impl Records {
    /// The same handle, for batches whose producer epoch is the number of partitions for which they were placed. A leader
    /// that knows of more partitions refuses a new batch with `producer-fenced`. All nodes must support feature level 8.
    pub fn for_tentative_appends(&self) -> Records {
        Records { is_tentative: true, ..self.clone() }
    }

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
    pub(crate) async fn append_under(
        &self,
        leadership: &Leadership,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        self.append_here(leadership.served()?, batches).await
    }

    /// Like `append_under`, for the decisions of transactions.
    pub(crate) async fn append_decisions(
        &self,
        leadership: &Leadership,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        let served = self.writable(leadership.served()?)?;
        self.check_in_sync(&served)?;
        self.admit_after_recovery(&served, None).await?;
        served.appender.append_decisions(batches).await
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
        self.append_to(&served, batches, None).await
    }

    /// Starts a task that sends the batches to the leader.
    async fn append_on_leader(
        &self,
        partition: PartitionId,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<PendingAppend, ApiError> {
        let log = self.view.log_by_number(partition.log)?;
        check_changeable(&self.view, &log.name, self.for_cluster)?;
        let mode = match (log.name.is_internal(), self.is_tentative) {
            (true, _) => PeerAppendMode::Internal,
            (false, true) => PeerAppendMode::Tentative,
            (false, false) => PeerAppendMode::Plain,
        };
        let peers = self.view.peers().ok_or_else(|| ApiError::unavailable("the other node"))?;
        let admitted = peers.admit(batches.iter().map(|(_, batch)| batch.len()).sum()).await?;
        let records = self.clone();
        let append = async move {
            let (records, batches) = (&records, &batches);
            let attempt = || async move {
                match records.host(partition)? {
                    PartitionHost::Here(served) => {
                        let append = records.append_here(served, batches.clone()).await?;
                        append.await.map_err(after_queueing)
                    }
                    PartitionHost::Peer(node) => {
                        let batches = batches.iter().map(|(_, batch)| batch.clone()).collect();
                        records.view.peer(node)?.append(partition, batches, mode).await
                    }
                }
            };
            // The handshake with a silent leader may use up the time for repetitions, so it begins later.
            match attempt().await {
                Err(error) if records.is_failover(partition, &error) => {
                    records.repeat_during_failover(&[partition], attempt).await
                }
                result => result,
            }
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
        let ValidatedAppend { batches, waits_for_copies, refused, consent } = append;
        let ValidatedBatches { batches, first_without_key, .. } = batches;
        // The boxes keep this future small, because it is moved for each batch.
        let served = self.writable(match self.view.registry.get(partition) {
            Some(served) => served,
            None => {
                Box::pin(self.wait_until_leader_serves(partition)).await;
                self.view.served(partition)?
            }
        })?;
        if waits_for_copies {
            self.check_in_sync(&served)?;
        }
        if self.is_compacted(partition) {
            check_keys_known(&batches, first_without_key)?;
        }
        if let Some(refused) = refused {
            served.appender.remember_refused(&refused);
        }
        let pending = match self.append_to(&served, batches, consent).await {
            Err(error) if error.code == ErrorCode::SequenceGap => {
                // A deposed leader lacks the batches that its successor has stored. This refusal
                // can end a producer, so only a confirmed leader gives it.
                Box::pin(self.confirm_leadership(partition)).await?;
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
        mut batches: Vec<(BatchHeader, Bytes)>,
        consent: Option<TransactionId>,
    ) -> Result<PendingAppend, ApiError> {
        let directory = self.view.hub.directory();
        if directory
            .log_by_number(served.log.id().log)
            .is_some_and(|log| log.settings.requires_schemas())
        {
            let log = self.view.log_by_number(served.log.id().log)?;
            Box::pin(crate::SchemaLog::new(self).check_batches(&log, &batches)).await?;
        }
        drop(directory);
        self.check_announced(served).await?;
        let in_transaction = batches.iter().find(|(header, _)| header.is_transactional());
        self.admit_after_recovery(served, in_transaction.map(|(it, _)| it.producer_id)).await?;
        let now = self.has_append_time(served.log.id()).then(|| served.store.clock().wall().0);
        if let Some(now) = now {
            batches.iter_mut().for_each(|batch| *batch = with_append_time(&batch.0, &batch.1, now));
        }
        let pending = if self.is_tentative {
            Box::pin(self.fence_below(served, 1)).await?;
            served.appender.append_tentative(batches).await?
        } else {
            served.appender.append_with_consent(batches, consent).await?
        };
        Ok(match now {
            Some(now) => pending.with_append_time(now),
            None => pending,
        })
    }

    fn writable(&self, served: Arc<ServedPartition>) -> Result<Arc<ServedPartition>, ApiError> {
        self.view.hub.directory().check_not_mirrored(&served.log_name)?;
        check_changeable(&self.view, &served.log_name, self.for_cluster).map(|()| served)
    }

    /// By the directory, which the partition follows a moment later.
    fn is_compacted(&self, partition: PartitionId) -> bool {
        let directory = self.view.hub.directory();
        let log = directory.log_by_number(partition.log);
        log.is_some_and(|log| log.settings.cleanup.policy.compacts())
    }

    fn has_append_time(&self, partition: PartitionId) -> bool {
        let directory = self.view.hub.directory();
        directory.log_by_number(partition.log).is_some_and(|log| log.settings.log_append_time)
    }
}
