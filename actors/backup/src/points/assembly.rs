//! Makes a restore point of the directory and the answers of the participants. These functions are pure.

use super::protocol::UploadedPartition;
use super::unavailable;
use pyralog_bugs::ClusterBug;
use pyralog_directory::{Directory, LogEntry};
use pyralog_model::{ApiError, PartitionId};
use pyralog_tier::{PointPartition, RestorePoint};
use std::collections::{BTreeMap, BTreeSet};

/// A point with the logs of a directory, and no partitions yet.
pub(super) fn outline(directory: &Directory) -> RestorePoint {
    let restoring: Vec<_> = directory.log_restores().map(|(log, _)| log).collect();
    let mut logs: Vec<LogEntry> =
        directory.logs().filter(|log| !restoring.contains(&log.number)).cloned().collect();
    logs.sort_by_key(|log| log.number);
    RestorePoint {
        next_log: directory.next_log_number(),
        logs,
        restoring,
        mirrors: directory.mirrors().for_restore(),
        ..RestorePoint::default()
    }
}

/// Requires exactly one leader for each partition of the point, and no other partition.
pub(super) fn check_leaders(point: &RestorePoint, led: &[PartitionId]) -> Result<(), ApiError> {
    let distinct: BTreeSet<_> = led.iter().collect();
    if let Some(id) = point.required_partitions().find(|id| !distinct.contains(id)) {
        let log = point.logs.iter().find(|log| log.number == id.log).expect("it is required");
        return Err(unavailable(format!(
            "no leader of {}/{} has answered",
            log.name, id.partition.0
        )));
    }
    match point.required_partitions().count() == led.len() {
        true => Ok(()),
        false => Err(unavailable("a leader has changed, or a log was created or deleted")),
    }
}

/// An open transaction counts if its coordinator had stored the decision to commit. All its records precede
/// that decision, and the next transaction of its producer follows all its markers.
pub(super) fn decide_transactions(
    uploaded: Vec<UploadedPartition>,
) -> BTreeMap<PartitionId, PointPartition> {
    let committing: BTreeSet<i64> =
        uploaded.iter().flat_map(|it| &it.committing).copied().collect();
    let decide = |UploadedPartition { id, mut partition, .. }| {
        partition.uncommitted.retain(|producer, _| {
            !committing.contains(producer) && !ClusterBug::PointHasOpenTransactions.is_planted()
        });
        (id, partition)
    };
    uploaded.into_iter().map(decide).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_directory::DirectoryCommand;
    use pyralog_model::{ClusterId, LogNumber, NodeName, Offset, StoreId};

    /// The log 1 has two partitions, and the log 2 is deleted.
    fn point() -> RestorePoint {
        let create = |name: &str| DirectoryCommand::CreateLog {
            name: name.parse().unwrap(),
            partitions: 2,
            replication_factor: 1,
            settings: Default::default(),
            internal: false,
        };
        let commands = [
            DirectoryCommand::FoundCluster { cluster: ClusterId(3) },
            DirectoryCommand::RegisterNode {
                name: NodeName("n".into()),
                store: StoreId(9),
                advertised: Default::default(),
            },
            create("orders"),
            create("old"),
            DirectoryCommand::DeleteLog { number: LogNumber(2) },
        ];
        let mut directory = Directory::default();
        for (index, command) in (1..).zip(&commands) {
            directory.apply(index, command).unwrap();
        }
        outline(&directory)
    }

    #[test]
    fn each_partition_needs_exactly_one_leader() {
        let [first, second, deleted] =
            [(1, 0), (1, 1), (2, 0)].map(|(log, at)| PartitionId::new(log, at));
        assert_eq!(check_leaders(&point(), &[second, first]), Ok(()));
        assert!(check_leaders(&point(), &[first, first]).unwrap_err().message.contains("orders/1"));
        assert!(check_leaders(&point(), &[first, second, second]).is_err());
        assert!(check_leaders(&point(), &[first, second, deleted]).is_err());
    }

    #[test]
    fn only_a_log_that_was_deleted_before_a_point_may_be_removed() {
        assert_eq!([1, 2, 3].map(|log| point().may_need(LogNumber(log))), [true, false, true]);
    }

    #[test]
    fn an_open_transaction_counts_only_with_a_decision_to_commit() {
        let uploaded = |log, open: &[i64], committing| UploadedPartition {
            id: PartitionId::new(log, 0),
            partition: PointPartition {
                uncommitted: open.iter().map(|producer| (*producer, Offset(5))).collect(),
                ..PointPartition::default()
            },
            committing,
        };
        let decided =
            decide_transactions(vec![uploaded(1, &[7, 8], vec![]), uploaded(2, &[], vec![7])]);
        assert_eq!(decided[&PartitionId::new(1, 0)].uncommitted, [(8, Offset(5))].into());
    }
}
