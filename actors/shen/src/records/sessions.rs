//! Asks the leaders of partitions whether a producer session has written to them.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::shen::Shen;
use futures::future::try_join_all;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{ApiError, MIRRORED_KEY, NodeNumber, Offset, PartitionId};
use pyralog_partition::ServedPartition;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The state of a producer session in a partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct FoundSession {
    /// The partition.
    pub partition: PartitionId,
    /// The last epoch that has written.
    pub epoch: i16,
    /// The sequence number of the last record.
    pub last_sequence: i32,
    /// The first offset of the last batch.
    pub last_batch: Offset,
    /// False while the last batch can still be lost with its leader.
    pub is_committed: bool,
}

impl FoundSession {
    /// True if a mirror has stored the last batch of this session of an idempotency key.
    pub fn is_mirrored(&self) -> bool {
        self.epoch >= MIRRORED_KEY
    }
}

#[derive(Serialize, Deserialize)]
struct FindSession {
    partitions: Vec<PartitionId>,
    session: i64,
    log_partitions: u32,
}

impl NodeRequest for FindSession {
    const SERVICE: CallServiceId = CallServiceId::Sessions;
    type Response = Result<Vec<FoundSession>, ApiError>;
}

impl Records {
    /// The state of a session in those of the partitions that remember it, including batches in flight. Afterwards their
    /// leaders take no [tentative batch](Records::for_tentative_appends) that was placed for fewer than `log_partitions`.
    ///
    /// # Errors
    /// A partition is not available, or its node does not support feature level 8.
    pub async fn find_session(
        &self,
        partitions: &[PartitionId],
        session: i64,
        log_partitions: u32,
    ) -> Result<Vec<FoundSession>, ApiError> {
        let attempt = || self.find_session_once(partitions, session, log_partitions);
        self.repeat_during_failover(partitions, attempt).await
    }

    /// Makes this leader and all later ones refuse the tentative batches that were placed for fewer partitions of the log.
    pub(super) async fn fence_below(
        &self,
        served: &ServedPartition,
        log_partitions: u32,
    ) -> Result<(), ApiError> {
        let confirm = async {
            // These appends must go on while one of two copies is down.
            let quorum = |copies| if copies >= 3 { 2 } else { 1 };
            let highest =
                self.view.confirm_partitions(served.log.id(), log_partitions, quorum).await?;
            // A leader that was elected meanwhile may have asked the copies too early.
            self.confirm_leadership(served.log.id()).await.map(|()| highest)
        };
        served.appender.fence_below(log_partitions, confirm).await
    }

    async fn find_session_once(
        &self,
        partitions: &[PartitionId],
        session: i64,
        log_partitions: u32,
    ) -> Result<Vec<FoundSession>, ApiError> {
        let (mut found, began) = (Vec::new(), self.read_start());
        let mut remote: BTreeMap<NodeNumber, Vec<PartitionId>> = BTreeMap::new();
        for &partition in partitions {
            match self.host(partition)? {
                PartitionHost::Peer(node) => remote.entry(node).or_default().push(partition),
                PartitionHost::Here(_) => {
                    let served = self.confirmed(partition, began).await?;
                    // The fence comes first, so that a late batch is either found or refused.
                    self.fence_below(&served, log_partitions).await?;
                    let high = served.watermarks().high;
                    if let Some(known) = served.appender.session(session) {
                        let (epoch, last_sequence) = (known.epoch(), known.last_sequence());
                        let last_batch = known.last_offset();
                        let is_committed = last_batch < high;
                        found.push(FoundSession {
                            partition,
                            epoch,
                            last_sequence,
                            last_batch,
                            is_committed,
                        });
                    }
                }
            }
        }
        let calls = remote.into_iter().map(|(node, partitions)| async move {
            let first = partitions[0];
            let request = FindSession { partitions, session, log_partitions };
            self.while_leader(first, node, self.view.ask(node, request)).await?
        });
        found.extend(try_join_all(calls).await?.into_iter().flatten());
        Ok(found)
    }
}

impl Shen {
    pub(crate) fn offer_sessions(&self) {
        let records = self.for_own_partitions().records().clone();
        self.answer(move |FindSession { partitions, session, log_partitions }| {
            let records = records.clone();
            async move { records.find_session_once(&partitions, session, log_partitions).await }
        });
    }
}
