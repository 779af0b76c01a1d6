//! Repeats requests while the leader of a partition changes, so that clients that do not know the
//! nodes see a short delay instead of an error.
//!
//! This holds for [`crate::Shen::for_all_nodes`] and partitions with several copies. A change is repeated
//! only if it is certain that it was not executed.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::view::{LEADER_CHECK_INTERVAL, PartitionCopies};
use pyralog_model::{ApiError, ErrorCode, NodeNumber, PartitionId};
use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long requests are repeated. A new leader is usually there within a second.
pub(super) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before the next attempt.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long a replaced leader may still take to say whether it has made a change.
const LAST_RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

impl Records {
    /// Executes a read on the leader of the partition.
    pub(super) async fn read_on_leader<T, F>(
        &self,
        id: PartitionId,
        read: impl Fn(PartitionHost) -> F,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        self.repeat_during_failover(&[id], || async {
            match self.host(id)? {
                PartitionHost::Peer(node) => {
                    self.while_leader(id, node, read(PartitionHost::Peer(node))).await
                }
                here => read(here).await,
            }
        })
        .await
    }

    /// Repeats an attempt while it fails because the leader of one of these partitions changes.
    /// An attempt that may have made a change must fail with `timeout`.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn repeat_during_failover<T, F>(
        &self,
        partitions: &[PartitionId],
        attempt: impl Fn() -> F,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        let started = Instant::now();
        loop {
            match attempt().await {
                Err(error)
                    if started.elapsed() < FAILOVER_TIMEOUT
                        && partitions.iter().any(|id| self.is_failover(*id, &error)) =>
                {
                    sleep(RETRY_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// True if a request failed because the leader of the partition changes, and this façade waits
    /// for the next one.
    pub(super) fn is_failover(&self, id: PartitionId, error: &ApiError) -> bool {
        matches!(error.code, ErrorCode::Unavailable | ErrorCode::Elsewhere)
            && self.is_for_all_nodes
            && self.has_several_copies(id)
    }

    pub(super) fn has_several_copies(&self, id: PartitionId) -> bool {
        let directory = self.view.hub.directory();
        directory.placement(id).is_some_and(|placement| placement.replicas.len() > 1)
    }

    /// Waits for the response of a node, but only while it leads the partition. A node that is frozen
    /// or disconnected closes no connection.
    pub(crate) async fn while_leader<T>(
        &self,
        id: PartitionId,
        node: NodeNumber,
        response: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let deposed = async {
            let leads = |copies: PartitionCopies| copies.leader == Some(node);
            while !self.view.leads(id) && self.view.partition_copies(id).is_some_and(leads) {
                sleep(LEADER_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            response = response => response,
            () = deposed => Err(ApiError::unavailable("the partition")),
        }
    }

    /// Waits for the response to a change, but only briefly once other nodes lead all these partitions.
    pub(crate) async fn until_replaced<T>(
        &self,
        partitions: &[PartitionId],
        node: NodeNumber,
        response: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let has_other_leader = |id: &PartitionId| {
            let leader = self.view.partition_copies(*id).and_then(|copies| copies.leader);
            leader.is_some_and(|leader| leader != node)
        };
        let replaced = async {
            while !partitions.iter().all(has_other_leader) {
                sleep(LEADER_CHECK_INTERVAL).await;
            }
            sleep(LAST_RESPONSE_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            response = response => response,
            () = replaced => {
                let message = "another node took over the partition; the change may or may not be made";
                Err(ApiError::new(ErrorCode::Timeout, message))
            }
        }
    }
}

/// The error of an append that was queued. If the leader has changed since, the records may be
/// stored, so the append must not be repeated.
pub(crate) fn after_queueing(error: ApiError) -> ApiError {
    match error.code {
        ErrorCode::Elsewhere | ErrorCode::Unavailable => ApiError::new(
            ErrorCode::Timeout,
            "another node took over the partition; the records may or may not be stored",
        ),
        _ => error,
    }
}
