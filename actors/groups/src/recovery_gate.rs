//! Holds back the fetches and commits of offsets that a coordinator has yet to lower, because it has missed a recovery.
//!
//! A consumer that got such an offset would skip new records. A commit would be lowered afterwards. The end of a
//! transaction waits too, because the coordinator may have to abort it.

use crate::protocol::{GroupError, TopicPartition};
use futures::future::join_all;
use pyralog_bugs::ClusterBug;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::{FeatureLevel, MissedRecoveries, PartitionRecovery};
use pyralog_model::{NodeNumber, PartitionId};
use pyralog_shen::Shen;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

/// A coordinator misses a recovery only if it is away for longer than this.
const FETCH_REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Commits are frequent, and a silent node must not delay many of them.
const COMMIT_REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Offsets stay readable without Obelisks and without other Pyramids, so each kind gets only this time.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// The coordinator usually applies a recovery within this time. Otherwise the client repeats its request.
const WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct ListMissedRecoveries;

/// What one copy of the directory has.
#[derive(Debug, Default, Serialize, Deserialize)]
struct MissedAtIndex {
    index: u64,
    missed: MissedRecoveries,
}

impl NodeRequest for ListMissedRecoveries {
    const SERVICE: CallServiceId = CallServiceId::MissedRecoveries;
    type Response = MissedAtIndex;
}

#[derive(Debug, Default)]
pub(crate) struct RecoveryGate {
    /// The time of the last refresh, and the Pyramids that were up then.
    refreshed: Mutex<Option<(Instant, BTreeSet<NodeNumber>)>>,
    /// The newest answer of another Pyramid. It counts while this node's copy is older.
    of_peer: watch::Sender<MissedAtIndex>,
}

impl RecoveryGate {
    pub(crate) fn offer_service(shen: &Shen) {
        let directories = shen.view().watch_directory();
        shen.answer(move |ListMissedRecoveries| {
            let directory = directories.borrow();
            let (index, missed) = (directory.last_index(), directory.missed_recoveries().clone());
            std::future::ready(MissedAtIndex { index, missed })
        });
    }

    pub(crate) async fn admit_fetch(
        &self,
        shen: &Shen,
        coordinator: u32,
        partitions: &[TopicPartition],
    ) -> Result<(), GroupError> {
        if has_peers_with_recoveries(shen) {
            // Only the Obelisks and the nodes of a partition may know what happened before this start.
            if !shen.view().is_registered() && !are_nodes_up(shen, partitions) {
                return Err(GroupError::Loading);
            }
            Box::pin(self.refresh(shen, FETCH_REFRESH_INTERVAL)).await;
        }
        self.wait(shen, coordinator, |all| partitions.iter().any(|it| all.contains(it))).await
    }

    /// `is_affected` gets the partitions whose recoveries the coordinator has missed.
    pub(crate) async fn admit_commit(
        &self,
        shen: &Shen,
        coordinator: u32,
        is_affected: impl Fn(&BTreeSet<TopicPartition>) -> bool,
    ) -> Result<(), GroupError> {
        if !shen.view().follows_directory() && has_peers_with_recoveries(shen) {
            Box::pin(self.refresh(shen, COMMIT_REFRESH_INTERVAL)).await;
        }
        self.wait(shen, coordinator, is_affected).await
    }

    /// A node that was away has an old copy of the directory. So it asks an Obelisk, or else the other Pyramids.
    async fn refresh(&self, shen: &Shen, interval: Duration) {
        let (view, began, up) = (shen.view(), Instant::now(), shen.view().pyramids_up());
        let mut refreshed = self.refreshed.lock().await;
        if refreshed
            .as_ref()
            .is_some_and(|(at, asked)| began < *at + interval && up.is_subset(asked))
        {
            return;
        }
        if !view.follows_directory()
            || view.wait_for_current_directory(REFRESH_TIMEOUT).await.is_err()
        {
            let others = Vec::from_iter(up.iter().copied().filter(|node| *node != view.node()));
            let ask = |node| timeout(REFRESH_TIMEOUT, shen.ask(node, ListMissedRecoveries));
            for answer in
                join_all(others.into_iter().map(ask)).await.into_iter().flatten().flatten()
            {
                if answer.index > self.of_peer.borrow().index {
                    self.of_peer.send_replace(answer);
                }
            }
        }
        *refreshed = Some((began, up));
    }

    /// Waits until the coordinator has applied all recoveries that concern a request.
    async fn wait(
        &self,
        shen: &Shen,
        coordinator: u32,
        is_affected: impl Fn(&BTreeSet<TopicPartition>) -> bool,
    ) -> Result<(), GroupError> {
        let mut directories = shen.view().watch_directory();
        let applied = directories.wait_for(|directory| {
            let of_peer = self.of_peer.borrow();
            let missed = match of_peer.index > directory.last_index() {
                true => &of_peer.missed,
                false => directory.missed_recoveries(),
            };
            let own = missed.iter().filter(|(_, numbers)| numbers.contains(&coordinator));
            !is_affected(&own.map(|(recovery, _)| recovery.into()).collect())
                || ClusterBug::MissedRecoveryIsIgnored.is_planted()
        });
        let is_applied = matches!(timeout(WAIT_MAX, applied).await, Ok(Ok(_)));
        is_applied.then_some(()).ok_or(GroupError::Loading)
    }
}

/// True if another Pyramid may have stored a recovery.
fn has_peers_with_recoveries(shen: &Shen) -> bool {
    let directory = shen.view().directory();
    directory.pyramids().nth(1).is_some()
        && directory.supported_level() >= FeatureLevel::RECOVERY_STEPS
}

/// True if each of these partitions that exists has a node that is up.
fn are_nodes_up(shen: &Shen, partitions: &[TopicPartition]) -> bool {
    let (directory, up) = (shen.view().directory(), shen.view().pyramids_up());
    let placement = |it: &TopicPartition| {
        let log = directory.log(&it.topic.parse().ok()?)?.number;
        directory.placement(PartitionId::new(log.0, it.partition))
    };
    partitions
        .iter()
        .filter_map(placement)
        .all(|it| it.replicas.iter().any(|node| up.contains(node)))
}

impl From<&PartitionRecovery> for TopicPartition {
    fn from(recovery: &PartitionRecovery) -> TopicPartition {
        TopicPartition { topic: recovery.log_name.to_string(), partition: recovery.id.partition.0 }
    }
}
