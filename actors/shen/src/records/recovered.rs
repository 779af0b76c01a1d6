//! The partitions of this node after a recovery or a restore, which can lose records that others have seen.
//!
//! - New records reuse offsets. So appends wait until the consumer groups have been told the end of the partition.
//! - A transaction that was open then is *interrupted*: its marker may be lost, so the producer's next batch or marker
//!   may belong to another transaction. The partition refuses both until the transaction is ended.
//!
//! `pyralog_groups` takes both steps. A cluster with a node of an earlier release takes neither. After a crash, an only
//! copy takes the first step, but its appends wait only for a moment.

use super::{PartitionTransaction, Records};
use pyralog_directory::{FeatureLevel, PartitionRecovery};
use pyralog_model::{
    ApiError, ErrorCode, LeaderEpoch, Offset, PartitionId, ProducerEpoch, TransactionId,
    TransactionMarker,
};
use pyralog_ouroboros::is_epoch_gap;
use pyralog_partition::{Circles, CrashEnds, ServedPartition};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Longer than the first attempt to reach all coordinators.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(8);
/// After a crash, appends wait for the coordinators until this long after the start of their partition.
const CRASH_DELAY_MAX: Duration = Duration::from_secs(3);
const GROUPS_LOG: &str = "__groups";

/// A recovered partition whose leader has not told the consumer groups.
#[derive(Debug)]
pub struct RecoveredPartition {
    served: Arc<ServedPartition>,
    epoch: LeaderEpoch,
    /// What the groups must know.
    pub recovery: PartitionRecovery,
}

impl RecoveredPartition {
    /// What a coordinator that is away must know. It may have missed an earlier leader too.
    pub fn missed_recovery(&self) -> PartitionRecovery {
        PartitionRecovery {
            lost_before_ms: Some(self.served.served_since_ms()),
            ..self.recovery.clone()
        }
    }

    /// Lets the partition take new records.
    pub fn allow_appends(&self) {
        self.served.set_recovery_announced(self.epoch);
    }
}

/// A transaction that was open when its partition was recovered or restored.
#[derive(Debug, Clone, Copy)]
pub struct InterruptedTransaction {
    /// Its place and its producer.
    pub open: PartitionTransaction,
    /// The last transaction of this producer that the partition has a marker of. The interrupted one is a later one.
    pub previous: TransactionId,
}

impl Records {
    /// The partitions whose recovery this leader has not told the consumer groups yet.
    pub fn recovered_partitions(&self) -> Vec<RecoveredPartition> {
        let recovered = self.view.registry.all().into_iter().filter(|it| self.must_announce(it));
        recovered.map(|served| self.describe_recovery(served)).collect()
    }

    /// The handle with the ends that the only copies of this node had after a crash.
    pub fn crashed_copies(&self) -> Option<&Circles> {
        self.view.circles.as_ref()
    }

    /// False for a new partition, whose gap in the epochs is only that of its node.
    pub(crate) fn may_have_lost(&self, served: &ServedPartition) -> bool {
        served.log.end() > Offset::ZERO
            || self.view.circles.as_ref().is_some_and(|it| it.has_gone_back(served.log.id()))
    }

    fn describe_recovery(&self, served: Arc<ServedPartition>) -> RecoveredPartition {
        let (id, end, epoch) = (served.log.id(), served.log.end(), served.appender.epoch());
        // A recovery and a restore leave one copy, whose leader has aborted the transactions.
        let has_grown = served.is_replicated()
            && self.view.directory().placement(id).is_some_and(|it| {
                u32::try_from(it.generation)
                    .is_ok_and(|first| !is_epoch_gap(LeaderEpoch(first), epoch))
            });
        let lost_before_ms =
            (self.may_have_lost(&served) && !has_grown).then(|| served.served_since_ms());
        let recovery =
            PartitionRecovery { id, log_name: served.log_name.clone(), end, lost_before_ms };
        RecoveredPartition { served, epoch, recovery }
    }

    /// The interrupted transactions of all partitions that this node leads and can read.
    pub async fn interrupted_transactions(&self) -> Vec<InterruptedTransaction> {
        let mut all = Vec::new();
        for served in self.view.registry.all() {
            all.extend(self.interrupted_in(&served).await.unwrap_or_default());
        }
        all
    }

    /// Ends an interrupted transaction with the marker of its coordinator.
    ///
    /// # Errors
    /// This node does not lead the partition, or cannot write to it.
    pub async fn end_interrupted(
        &self,
        partition: PartitionId,
        marker: TransactionMarker,
    ) -> Result<(), ApiError> {
        let served = self.view.served(partition)?;
        self.wait_for_groups(&served).await?;
        served.appender.append_marker(marker).await?.await.map(drop)
    }

    /// Call this before each append. `producer` is that of a marker, or of a batch of a transaction.
    pub(super) async fn admit_after_recovery(
        &self,
        served: &ServedPartition,
        producer: Option<i64>,
    ) -> Result<(), ApiError> {
        let deadline = served.served_since() + CRASH_DELAY_MAX;
        if Instant::now() < deadline {
            Box::pin(self.wait_after_crash(served.log.id(), deadline)).await;
        }
        if !is_epoch_gap(LeaderEpoch(0), served.appender.epoch()) {
            return Ok(());
        }
        // The box keeps the future of an append small.
        Box::pin(async {
            self.wait_for_groups(served).await?;
            match producer {
                Some(producer) => self.check_uninterrupted(served, |it| it == producer).await,
                None => Ok(()),
            }
        })
        .await
    }

    /// Fails if one of the chosen producers has an interrupted transaction.
    pub(super) async fn check_uninterrupted(
        &self,
        served: &ServedPartition,
        is_chosen: impl Fn(i64) -> bool,
    ) -> Result<(), ApiError> {
        if !self.interrupted_in(served).await?.iter().any(|it| is_chosen(it.open.producer.id)) {
            return Ok(());
        }
        self.view.registry.notify();
        let message = "the partition was recovered during a transaction, and asks all coordinators how to end it; \
                       try again";
        Err(ApiError::new(ErrorCode::Unavailable, message))
    }

    async fn interrupted_in(
        &self,
        served: &ServedPartition,
    ) -> Result<Vec<InterruptedTransaction>, ApiError> {
        let open = served.log.open_transactions();
        if open.is_empty() || !self.has_recovery_steps() {
            return Ok(Vec::new());
        }
        let (partition, end) = (served.log.id(), served.recovered_end().await?);
        let interrupted =
            open.into_iter().filter(|(_, open)| open.first < end).map(|(id, open)| {
                let producer = ProducerEpoch { id, epoch: open.epoch };
                InterruptedTransaction {
                    open: PartitionTransaction { partition, producer, first: open.first },
                    previous: served.log.transactions_of(id).0.last_id(),
                }
            });
        Ok(interrupted.collect())
    }

    async fn wait_after_crash(&self, id: PartitionId, deadline: Instant) {
        let Some(mut ends) = self.crashed_copies().map(Circles::watch_crash_ends) else { return };
        let is_told = |ends: &CrashEnds| {
            ends.range((id, Offset::ZERO)..=(id, Offset(u64::MAX))).next().is_none()
        };
        if !is_told(&ends.borrow()) && self.view.log(GROUPS_LOG).is_some() {
            let _ = timeout_at(deadline, ends.wait_for(is_told)).await;
        }
    }

    async fn wait_for_groups(&self, served: &ServedPartition) -> Result<(), ApiError> {
        if !self.must_announce(served) {
            return Ok(());
        }
        self.view.registry.notify();
        timeout(ANNOUNCEMENT_TIMEOUT, served.recovery_announced()).await.map_err(|_| {
            let message = "the partition was recovered, and must tell all coordinators of groups or the Obelisks; try again";
            ApiError::new(ErrorCode::Unavailable, message)
        })
    }

    fn must_announce(&self, served: &ServedPartition) -> bool {
        served.has_unannounced_recovery()
            && !served.log_name.is_internal()
            && self.view.log_by_number(served.log.id().log).is_ok()
            && self.view.log(GROUPS_LOG).is_some()
            && self.has_recovery_steps()
    }

    fn has_recovery_steps(&self) -> bool {
        self.view.directory().supported_level() >= FeatureLevel::RECOVERY_STEPS
    }
}
