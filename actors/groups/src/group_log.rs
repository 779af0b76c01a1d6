//! The log of a coordinator: one partition of `__groups`. It is a trait, so that tests can use a
//! log that fails.

mod shen;

use crate::log_catalog::LogCatalog;
use crate::lost_offsets::EarlierLosses;
use crate::protocol::{EmptyRuns, LogStarts, TopicPartition};
use crate::record::EncodedGroupRecord;
use futures::future::BoxFuture;
use pyralog_behaviour::{ChildSpec, SupervisorSpec};
use pyralog_env::WallMillis;
use pyralog_model::{ApiError, LogNumber, Offset, PartitionId};
use pyralog_shen::{FencedAppendError, RetentionTime, SHARDS_DEFAULT};
pub(crate) use shen::ShenLogs;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The name of the internal log.
pub const GROUPS_LOG: &str = "__groups";

/// The number of a group's coordinator. Each partition of `__groups` has one.
pub fn coordinator_of(group: &str, coordinators: u32) -> u32 {
    let hash = twox_hash::XxHash3_64::oneshot(group.as_bytes());
    u32::try_from(hash % u64::from(coordinators)).expect("the divisor is a u32")
}

/// The numbers of all logs by their names. A log that is deleted and created again gets another
/// number.
pub type LogNumbers = Arc<BTreeMap<String, LogNumber>>;

/// The internal log `__groups`, and the numbers of all logs.
pub trait GroupLogs: Debug + Send + Sync + 'static {
    /// True if `__groups` exists.
    ///
    /// # Errors
    /// This node cannot tell, because it may lack the latest changes.
    fn exists(&self) -> Result<bool, ApiError>;

    /// Creates `__groups`, unless it exists.
    ///
    /// # Errors
    /// It cannot be created at the moment.
    fn create(&self) -> BoxFuture<'_, Result<(), ApiError>>;

    /// The partitions of `__groups`. The default while it does not exist.
    fn coordinators(&self) -> u32 {
        SHARDS_DEFAULT
    }

    /// A supervisor with a child for each coordinator.
    fn supervisor(&self, child: Box<dyn Fn(u32) -> ChildSpec + Send + Sync>) -> SupervisorSpec {
        SupervisorSpec::one_for_one((0..self.coordinators()).map(child).collect())
    }

    /// Waits until `__groups` exists and this node leads this partition of it. Each call returns
    /// another log.
    fn lead(&self, number: u32) -> BoxFuture<'_, Arc<dyn GroupLog>>;

    /// Checks whether this node leads a partition of `__groups`, or is about to.
    ///
    /// # Errors
    /// `elsewhere` if another node leads it; `unavailable` while no node does.
    fn check_leader(&self, number: u32) -> Result<(), ApiError>;

    /// Confirms that no other node has committed anything to this partition of `__groups` that this
    /// node lacks.
    ///
    /// # Errors
    /// This node does not lead it, or the other copies do not confirm that.
    fn confirm_leader(&self, number: u32) -> BoxFuture<'_, Result<(), ApiError>>;

    /// The present number of a log, if it exists.
    fn log_number(&self, log: &str) -> Option<LogNumber>;

    /// The offset before which a partition has the records of an earlier log, if it was restored from that.
    ///
    /// # Errors
    /// The partition is still being restored.
    fn inherited_end(
        &self,
        _id: PartitionId,
        _earlier: LogNumber,
    ) -> Result<Option<Offset>, ApiError> {
        Ok(None)
    }

    /// What a coordinator must lower again after its log has gone back.
    ///
    /// # Errors
    /// This node's copy of the directory may lack some.
    fn earlier_losses(&self) -> BoxFuture<'_, Result<EarlierLosses, ApiError>> {
        Box::pin(async { Ok(EarlierLosses::default()) })
    }

    /// The start of each partition that is available.
    fn log_starts(&self, _partitions: BTreeSet<TopicPartition>) -> BoxFuture<'_, LogStarts> {
        Box::pin(async { LogStarts::new() })
    }

    /// The runs without records after these committed offsets, in the logs with a limit of retention that can be read.
    fn empty_runs(&self, _committed: BTreeSet<(TopicPartition, u64)>) -> BoxFuture<'_, EmptyRuns> {
        Box::pin(async { EmptyRuns::new() })
    }

    /// True if the feature level allows the records that count expired offsets.
    fn stores_expired_offsets(&self) -> bool {
        false
    }

    /// How long the offsets of a deleted log are kept for its restore.
    fn deleted_log_retention(&self) -> Duration {
        Duration::ZERO
    }

    /// Changes when a log is created or deleted.
    fn watch_log_numbers(&self) -> watch::Receiver<LogNumbers>;

    /// The current logs. It returns the same `Arc` while they do not change.
    fn catalog(&self) -> Arc<LogCatalog>;

    /// Raises the feature level for the records of the consumer protocol, if it is lower.
    ///
    /// # Errors
    /// `not-supported` names a node that prevents it.
    fn enable_consumer_protocol(&self) -> BoxFuture<'_, Result<(), ApiError>>;

    /// The time by which the age of offsets is computed, when the clock says `wall`.
    fn retention_time(&self, wall: WallMillis) -> RetentionTime {
        RetentionTime::from(wall)
    }
}

/// One partition of `__groups` while this node leads it. When another node takes over, the log is
/// lost for good: if this node leads the partition again, it gets another `GroupLog`.
pub trait GroupLog: Debug + Send + Sync + 'static {
    /// False once the log is lost.
    fn is_led(&self) -> bool;

    /// Waits until the log is lost.
    fn wait_until_lost(&self) -> BoxFuture<'_, ()>;

    /// True if an operator has recovered or restored the log after its last record was written.
    fn is_just_recovered(&self) -> bool {
        false
    }

    /// The first offset, and the offset after the last durable record.
    ///
    /// # Errors
    /// The partition does not serve.
    fn bounds(&self) -> Result<(u64, u64), ApiError>;

    /// Appends records. Returns the offset of the first one when all are durable. Nothing is appended
    /// once the log is lost.
    fn append(
        &self,
        records: Vec<EncodedGroupRecord>,
        at: WallMillis,
    ) -> BoxFuture<'_, Result<u64, FencedAppendError>>;

    /// Like `append`, for records that end transactions. A full disk takes them too.
    ///
    /// # Errors
    /// As `append`.
    fn append_decisions(
        &self,
        records: Vec<EncodedGroupRecord>,
        at: WallMillis,
    ) -> BoxFuture<'_, Result<u64, FencedAppendError>> {
        self.append(records, at)
    }

    /// Reads records from an offset on: at least one, if the log has one there.
    ///
    /// # Errors
    /// The partition does not serve, or the offset does not exist.
    fn read(&self, from: u64) -> BoxFuture<'_, Result<Vec<EncodedGroupRecord>, ApiError>>;

    /// Deletes the records before an offset.
    ///
    /// # Errors
    /// Nothing was deleted.
    fn truncate_before(&self, before: u64) -> BoxFuture<'_, Result<(), ApiError>>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_always_has_the_same_coordinator() {
        // If these numbers changed, every existing group would be lost.
        let groups = ["", "g", "flights", "console-consumer-4711"];
        assert_eq!(groups.map(|group| coordinator_of(group, 16)), [2, 7, 9, 3]);
        for coordinators in [16, 64] {
            let used: std::collections::BTreeSet<u32> =
                (0..1_000).map(|n| coordinator_of(&format!("group-{n}"), coordinators)).collect();
            assert_eq!(used.len(), coordinators as usize);
        }
    }
}
