//! Holds back the fetches and commits of offsets that a coordinator has yet to lower, because it has missed a recovery.
//!
//! A consumer that got such an offset would skip new records. A commit would be lowered afterwards.

use crate::protocol::{GroupError, TopicPartition};
use futures::future::join_all;
use pyralog_bugs::ClusterBug;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::{FeatureLevel, MissedRecoveries, PartitionRecovery};
use pyralog_shen::Shen;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

/// A coordinator misses a recovery only if it is away for longer than this.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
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
    refreshed_at: Mutex<Option<Instant>>,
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

    /// A node that was away has an old copy of the directory. So it asks an Obelisk, or else the other Pyramids.
    pub(crate) async fn refresh(&self, shen: &Shen) {
        let (view, began) = (shen.view(), Instant::now());
        let directory = view.directory();
        if directory.pyramids().nth(1).is_none()
            || directory.supported_level() < FeatureLevel::RECOVERY_STEPS
        {
            return;
        }
        let mut refreshed_at = self.refreshed_at.lock().await;
        if refreshed_at.is_some_and(|at| began < at + REFRESH_INTERVAL) {
            return;
        }
        if !view.follows_directory()
            || view.wait_for_current_directory(REFRESH_TIMEOUT).await.is_err()
        {
            let (mut others, down) =
                (Vec::from_iter(directory.pyramids().map(|it| it.number)), view.pyramids_down());
            others.retain(|node| *node != view.node() && !down.contains(node));
            let ask = |node| timeout(REFRESH_TIMEOUT, shen.ask(node, ListMissedRecoveries));
            for answer in
                join_all(others.into_iter().map(ask)).await.into_iter().flatten().flatten()
            {
                if answer.index > self.of_peer.borrow().index {
                    self.of_peer.send_replace(answer);
                }
            }
        }
        *refreshed_at = Some(began);
    }

    /// Waits until the coordinator has applied all recoveries that concern a request. `is_affected` gets their
    /// partitions.
    pub(crate) async fn wait(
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

impl From<&PartitionRecovery> for TopicPartition {
    fn from(recovery: &PartitionRecovery) -> TopicPartition {
        TopicPartition { topic: recovery.log_name.to_string(), partition: recovery.id.partition.0 }
    }
}
