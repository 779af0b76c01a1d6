//! Finds the batches that a query must leave out, so that it sees each transaction whole or not at all.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::shen::Shen;
use futures::future::try_join_all;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{
    ApiError, BatchHeader, ErrorCode, NodeNumber, Offset, PartitionId, TransactionSnapshot,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// By partition and producer id, the offset from which batches are hidden.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HiddenBatches(BTreeMap<(PartitionId, i64), Offset>);

#[derive(Serialize, Deserialize)]
struct FindHidden {
    partitions: Vec<PartitionId>,
    snapshot: TransactionSnapshot,
}

impl NodeRequest for FindHidden {
    const SERVICE: CallServiceId = CallServiceId::HiddenBatches;
    type Response = Result<HiddenBatches, ApiError>;
}

impl HiddenBatches {
    /// True if the batch is hidden.
    pub fn contains(&self, partition: PartitionId, batch: &BatchHeader) -> bool {
        self.0
            .get(&(partition, batch.producer_id))
            .is_some_and(|from| from.0 as i64 <= batch.base_offset)
    }

    /// The lowest offset of a hidden batch in the partition.
    pub fn first(&self, partition: PartitionId) -> Option<Offset> {
        self.of_partition(partition).map(|(_, from)| from).min()
    }

    /// For each producer id, the offset from which its batches in the partition are hidden.
    pub fn of_partition(&self, partition: PartitionId) -> impl Iterator<Item = (i64, Offset)> {
        let hidden = self.0.range((partition, i64::MIN)..=(partition, i64::MAX));
        hidden.map(|((_, producer), from)| (*producer, *from))
    }

    /// Adds the batches of other partitions.
    pub fn merge(&mut self, other: HiddenBatches) {
        self.0.extend(other.0);
    }
}

impl Records {
    /// The batches of the transactions that the snapshot does not show. The result covers every batch
    /// that was committed before the call.
    ///
    /// # Errors
    /// A partition is not available. `overloaded` if the snapshot is too old.
    pub async fn hidden_batches(
        &self,
        partitions: &[PartitionId],
        snapshot: &TransactionSnapshot,
    ) -> Result<HiddenBatches, ApiError> {
        self.repeat_during_failover(partitions, || self.hidden_batches_once(partitions, snapshot))
            .await
    }

    async fn hidden_batches_once(
        &self,
        partitions: &[PartitionId],
        snapshot: &TransactionSnapshot,
    ) -> Result<HiddenBatches, ApiError> {
        let (mut hidden, began) = (HiddenBatches::default(), self.read_start());
        let mut remote: BTreeMap<NodeNumber, Vec<PartitionId>> = BTreeMap::new();
        for &id in partitions {
            match self.host(id)? {
                PartitionHost::Peer(node) => remote.entry(node).or_default().push(id),
                PartitionHost::Here(_) => {
                    let served = self.confirmed(id, began).await?;
                    let commits = |producer| snapshot.committing.contains_key(&(id, producer));
                    self.check_uninterrupted(&served, commits).await?;
                    let found = served.log.hidden_by(snapshot).ok_or_else(too_old)?;
                    hidden
                        .0
                        .extend(found.into_iter().map(|(producer, from)| ((id, producer), from)));
                }
            }
        }
        let calls = remote.into_iter().map(|(node, partitions)| async move {
            let (first, snapshot) = (partitions[0], snapshot.clone());
            self.while_leader(first, node, self.view.ask(node, FindHidden { partitions, snapshot }))
                .await?
        });
        try_join_all(calls).await?.into_iter().for_each(|found| hidden.merge(found));
        Ok(hidden)
    }
}

impl Shen {
    pub(crate) fn offer_hidden_batches(&self) {
        let records = self.for_own_partitions().records().clone();
        self.answer(move |FindHidden { partitions, snapshot }| {
            let records = records.clone();
            async move { records.hidden_batches_once(&partitions, &snapshot).await }
        });
    }
}

fn too_old() -> ApiError {
    let message = "too many transactions have ended while the query was planned; run it again";
    ApiError::new(ErrorCode::Overloaded, message)
}
