//! Finds the committed offsets that follow records which a recovery has lost.
//!
//! A leader tells the coordinators of its recovery. But a consumer can ask a coordinator that was away before that
//! message arrives. So the coordinator asks the leader, too.

use super::Records;
use super::cold::has_cold_records;
use super::failover::RETRY_INTERVAL;
use crate::shen::Shen;
use futures::future::{BoxFuture, join_all};
use futures::{StreamExt, stream};
use pyralog_bugs::ClusterBug;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, NodeNumber, Offset, PartitionId, ScarabId};
use pyralog_ouroboros::{is_epoch_gap, last_epoch_with_gap_to};
use pyralog_partition::ServedPartition;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The clocks of ids and of commits may differ by this much. A coordinator that has missed a recovery was away for 3 s
/// before the first new record.
const CLOCK_ERROR_MS: i64 = 2_000;
/// Offsets stay readable while their partitions are not, so the leaders get only this time.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT_CHECKS: usize = 16;
const READ_BYTES: usize = 64 << 10;

/// An offset that a group has committed.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct CommittedPosition {
    /// The partition.
    pub id: PartitionId,
    /// The next offset to read.
    pub offset: Offset,
    /// The epoch of the last record that was read; 0 if the client has not told it.
    pub epoch: LeaderEpoch,
    /// The time of the commit in milliseconds since 1970.
    pub at_ms: i64,
}

#[derive(Serialize, Deserialize)]
struct CheckPositions(Vec<CommittedPosition>);

/// The right offsets. A partition that is not served yet is left out.
type CheckedOffsets = BTreeMap<PartitionId, Offset>;

impl NodeRequest for CheckPositions {
    const SERVICE: CallServiceId = CallServiceId::LostPositions;
    type Response = CheckedOffsets;
}

/// No commit up to this time can follow the record with this id.
pub(super) fn last_time_before(served: &ServedPartition, id: ScarabId) -> i64 {
    let (id_ms, store) = (id.time().unix_ms() as i64, &served.store);
    // A coordinator without an Obelisk gives commits the time of its clock, which ids can be far ahead of.
    let ahead_ms = id_ms.max(store.retention_time().latest.0) - store.clock().wall().0;
    id_ms - CLOCK_ERROR_MS.max(2 * ahead_ms)
}

impl Records {
    /// The offsets at which a group continues without skipping new records. Leaves out the partitions that have had no
    /// recovery since, and those whose leaders do not answer.
    pub fn check_positions(
        &self,
        mut open: Vec<CommittedPosition>,
    ) -> BoxFuture<'_, BTreeMap<PartitionId, Offset>> {
        Box::pin(async move {
            let mut checked = CheckedOffsets::new();
            if !self.has_recovery_steps() || ClusterBug::CoordinatorAsksNoLeader.is_planted() {
                return checked;
            }
            let attempts = async {
                loop {
                    let leaders = self.leaders_to_ask(&open);
                    open = leaders.values().flatten().copied().collect();
                    let calls =
                        leaders.into_iter().map(|(node, positions)| self.check_on(node, positions));
                    checked.extend(join_all(calls).await.into_iter().flatten());
                    open.retain(|it| !checked.contains_key(&it.id));
                    if open.is_empty() {
                        return;
                    }
                    sleep(RETRY_INTERVAL).await;
                }
            };
            let _ = timeout(CHECK_TIMEOUT, attempts).await;
            checked
        })
    }

    fn leaders_to_ask(
        &self,
        positions: &[CommittedPosition],
    ) -> BTreeMap<NodeNumber, Vec<CommittedPosition>> {
        let (down, mut leaders) = (self.view.pyramids_down(), BTreeMap::<_, Vec<_>>::new());
        for position in positions {
            if let Some(copies) = self.view.partition_copies(position.id)
                && self.view.directory().log_restore(position.id.log).is_none()
                && copies.epoch.is_none_or(|current| is_epoch_gap(position.epoch, current))
                && let Some(leader) = copies.leader.filter(|it| !down.contains(it))
            {
                leaders.entry(leader).or_default().push(*position);
            }
        }
        leaders
    }

    async fn check_on(
        &self,
        node: NodeNumber,
        positions: Vec<CommittedPosition>,
    ) -> CheckedOffsets {
        if node == self.view.node() {
            return self.check_positions_here(positions).await;
        }
        let (id, request) = (positions[0].id, CheckPositions(positions));
        self.while_leader(id, node, self.view.ask(node, request)).await.unwrap_or_default()
    }

    async fn check_positions_here(&self, positions: Vec<CommittedPosition>) -> CheckedOffsets {
        let check = |position: CommittedPosition| async move {
            match self.first_unread_offset(position).await {
                Err(error)
                    if matches!(error.code, ErrorCode::Unavailable | ErrorCode::Elsewhere) =>
                {
                    None
                }
                Ok(Some(first)) if self.may_have_lost(position.id, first) => {
                    Some((position.id, first.min(position.offset)))
                }
                Ok(_) | Err(_) => Some((position.id, position.offset)),
            }
        };
        let checks = stream::iter(positions).map(check).buffer_unordered(CONCURRENT_CHECKS).boxed();
        checks.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }

    /// The offset of the first record after the last recovery, if the commit is older than that record.
    async fn first_unread_offset(
        &self,
        position: CommittedPosition,
    ) -> Result<Option<Offset>, ApiError> {
        let served = self.view.served(position.id)?;
        let lost_epoch = last_epoch_with_gap_to(served.appender.epoch());
        let Some(lost_epoch) = lost_epoch.filter(|it| position.epoch <= *it) else {
            return Ok(None);
        };
        let end = served.log.end();
        if served.is_just_recovered() {
            return Ok((position.at_ms < served.served_since_ms()).then_some(end));
        }
        let is_unread = |id: ScarabId| position.at_ms <= last_time_before(&served, id);
        let local = served.first_id_after_recovery().await?;
        if local.is_some_and(|(_, id)| !is_unread(id)) {
            return Ok(None);
        }
        if served.recovered_end().await? == Offset::ZERO
            && let Some((_, end)) = self.cold_epoch_end(&served, lost_epoch).await?
            && has_cold_records(&served, end)
        {
            let ids = self.read(position.id, end, READ_BYTES).await?.scarab_bases;
            let first = ids.first().copied().filter(|id| *id != 0);
            return Ok(first.map(ScarabId).is_some_and(is_unread).then_some(end));
        }
        Ok(local.map(|(offset, _)| offset))
    }
}

impl Shen {
    pub(crate) fn offer_position_checks(&self) {
        let records = self.for_own_partitions().records().clone();
        self.answer(move |CheckPositions(positions)| {
            let records = records.clone();
            async move { records.check_positions_here(positions).await }
        });
    }
}
