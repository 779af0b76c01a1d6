//! Tells compaction which keys of expired tombstones have a value in another partition. Without its tombstone, such
//! a key would return.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::shen::Shen;
use crate::view::LogMetadata;
use bytes::Bytes;
use futures::future::try_join_all;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::MirrorStage;
use pyralog_model::{ApiError, NodeNumber, PartitionId};
use pyralog_partition::TombstoneCheck;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

#[derive(Serialize, Deserialize)]
struct FindValues {
    partitions: Vec<PartitionId>,
    keys: Vec<Vec<u8>>,
}

impl NodeRequest for FindValues {
    const SERVICE: CallServiceId = CallServiceId::KeysWithValues;
    /// The positions of the keys that have a value.
    type Response = Result<Vec<usize>, ApiError>;
}

impl Records {
    async fn find_values_elsewhere(&self, check: &TombstoneCheck) -> Result<Vec<bool>, ApiError> {
        let log = self.view.log_by_number(check.partition.log)?;
        if self.may_lack_values(&log) {
            return Ok(vec![true; check.keys.len()]);
        }
        let mut hosts: BTreeMap<Option<NodeNumber>, Vec<PartitionId>> = BTreeMap::new();
        for id in log.partition_ids().filter(|id| *id != check.partition) {
            let node = match self.host(id)? {
                PartitionHost::Here(_) => None,
                PartitionHost::Peer(node) => Some(node),
            };
            hosts.entry(node).or_default().push(id);
        }
        let calls = hosts.into_iter().map(|(node, partitions)| async move {
            let keys = check.keys.iter().map(|key| key.to_vec()).collect();
            let request = FindValues { partitions, keys };
            match node {
                Some(node) => self.view.ask(node, request).await?,
                None => self.find_values_here(request).await,
            }
        });
        let found = BTreeSet::from_iter(try_join_all(calls).await?.into_iter().flatten());
        Ok((0..check.keys.len()).map(|position| found.contains(&position)).collect())
    }

    /// True if a mirror has not had all partitions complete since it has copied the tombstones that expire now.
    fn may_lack_values(&self, log: &LogMetadata) -> bool {
        let directory = self.view.directory();
        let mirrored =
            directory.mirrored_log(log.number).filter(|it| it.stage == MirrorStage::Mirroring);
        mirrored.zip(self.view.registry.store()).is_some_and(|(mirrored, store)| {
            let complete_until_ms = mirrored
                .complete_ms
                .saturating_add_unsigned(log.settings.cleanup.delete_retention_ms);
            complete_until_ms < store.clock().wall().0
        })
    }

    async fn find_values_here(&self, request: FindValues) -> Result<Vec<usize>, ApiError> {
        let store = self.view.registry.store().ok_or_else(|| ApiError::unavailable("the store"))?;
        let keys = Arc::from_iter(request.keys.into_iter().map(Bytes::from));
        let (began, deadline) =
            (self.read_start(), store.clock().monotonic() + TombstoneCheck::TIMEOUT);
        let mut positions = BTreeSet::new();
        for id in request.partitions {
            self.confirmed(id, began).await?;
            let found = store.find_values(id, Arc::clone(&keys), deadline).await?;
            positions
                .extend((0..).zip(found).filter(|(_, has_value)| *has_value).map(|(at, _)| at));
        }
        Ok(Vec::from_iter(positions))
    }
}

impl Shen {
    pub(crate) fn offer_keys_with_values(&self) {
        let records = self.for_own_partitions().records().clone();
        self.answer(move |request| {
            let records = records.clone();
            async move { records.find_values_here(request).await }
        });
    }

    /// The job that answers the store.
    pub fn tombstones_child(&self) -> ChildSpec {
        ChildSpec::job(
            "tombstones",
            "tombstones",
            self.for_all_nodes().records(),
            |records| async { TombstonesJob(records) },
        )
    }
}

struct TombstonesJob(Records);

impl TombstonesJob {
    async fn next_check(&self) -> TombstoneCheck {
        let registry = &self.0.view.registry;
        let mut changes = registry.watch();
        loop {
            let checks = registry.store().map(|store| store.tombstone_checks);
            tokio::select! {
                Some(check) = async { Some(checks?.next().await) } => return check,
                _ = changes.changed() => {}
            }
        }
    }
}

impl PeriodicJob for TombstonesJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let check = self.next_check().await;
        let found =
            timeout(TombstoneCheck::TIMEOUT, self.0.find_values_elsewhere(&check)).await??;
        let _ = check.reply.try_send(found);
        Ok(())
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(Duration::ZERO)
    }
}
