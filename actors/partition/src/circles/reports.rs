//! Reports of a partition's members to the controller of their circle.

use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use pyralog_ouroboros::{CaughtUp, ControllerEvent, Sealed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use tokio::sync::Notify;

/// Reports in one call. Each has less than 100 bytes.
const REPORTS_PER_CALL: usize = 5_000;

/// What a member reports. It repeats the report until the configuration changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Report {
    /// It has stopped the partition.
    Sealed(Sealed),
    /// It has copied the log of the next head.
    CaughtUp(CaughtUp),
    /// It lacks little and could join the chain.
    IsNear,
    /// This store accepts no records: a neighbour, or the sender itself on a full disk or before it
    /// stops.
    NeighbourStuck(StoreId, LeaderEpoch),
    /// It cannot continue in this epoch.
    MustSeal(LeaderEpoch),
    /// Its replica cannot run, so it will not report `Sealed` for this epoch. Earlier releases do not know this kind.
    LogLost(LeaderEpoch),
}

/// A report with its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberReport {
    pub(super) partition: PartitionId,
    pub(super) from: StoreId,
    pub(super) report: Report,
}

impl MemberReport {
    /// The event for the controller. A `MustSeal` is a proposal instead.
    pub(super) fn event(self) -> Result<ControllerEvent, (PartitionId, LeaderEpoch)> {
        let MemberReport { partition, from, report } = self;
        Ok(match report {
            Report::Sealed(sealed) => ControllerEvent::Sealed(from, partition, sealed),
            Report::CaughtUp(report) => ControllerEvent::CaughtUp(from, partition, report),
            Report::IsNear => ControllerEvent::LearnerIsNear(from, partition),
            Report::NeighbourStuck(store, epoch) if store == from => {
                ControllerEvent::MemberLeaves(store, partition, epoch)
            }
            Report::NeighbourStuck(store, epoch) => {
                ControllerEvent::NeighbourStuck(store, partition, epoch)
            }
            Report::LogLost(epoch) => ControllerEvent::LogLost(from, partition, epoch),
            Report::MustSeal(epoch) => return Err((partition, epoch)),
        })
    }
}

/// Reports that wait to be sent or handled. A later report of the same kind replaces the earlier
/// one, so the queue is bounded by the number of partitions.
#[derive(Debug, Default)]
pub(super) struct ReportQueue {
    reports: Mutex<BTreeMap<(PartitionId, StoreId, u8), Report>>,
    added: Notify,
}

impl ReportQueue {
    pub(super) fn extend(&self, reports: impl IntoIterator<Item = MemberReport>) {
        let mut queue = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        for MemberReport { partition, from, report } in reports {
            queue.insert((partition, from, kind(&report)), report);
        }
        drop(queue);
        self.added.notify_one();
    }

    /// Puts reports back that could not be sent, unless there are later ones.
    pub(super) fn put_back(&self, reports: Vec<MemberReport>) {
        let mut queue = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        for MemberReport { partition, from, report } in reports {
            queue.entry((partition, from, kind(&report))).or_insert(report);
        }
    }

    /// Takes as many reports as fit into a call.
    pub(super) fn take(&self) -> Vec<MemberReport> {
        let mut queue = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let mut taken = Vec::new();
        while taken.len() < REPORTS_PER_CALL
            && let Some(((partition, from, _), report)) = queue.pop_first()
        {
            taken.push(MemberReport { partition, from, report });
        }
        taken
    }

    pub(super) fn clear(&self) {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Returns when a report was added since the last call.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }
}

fn kind(report: &Report) -> u8 {
    match report {
        Report::Sealed(_) => 0,
        Report::CaughtUp(_) => 1,
        Report::IsNear => 2,
        Report::NeighbourStuck(..) => 3,
        Report::MustSeal(_) => 4,
        Report::LogLost(_) => 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_report_replaces_an_earlier_one() {
        let queue = ReportQueue::default();
        let report = |epoch| MemberReport {
            partition: PartitionId::new(1, 0),
            from: StoreId(1),
            report: Report::MustSeal(LeaderEpoch(epoch)),
        };
        queue.extend([report(1), report(2)]);
        assert_eq!(queue.take(), [report(2)]);
        queue.extend([report(4)]);
        queue.put_back(vec![report(3)]);
        assert_eq!(queue.take(), [report(4)]);
        assert_eq!(queue.take(), []);
    }
}
