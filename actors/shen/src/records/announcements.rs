//! Lets a read of a whole log include the partitions that its node does not know yet (invariant READ).
//!
//! An added partition takes no record until it is announced: the leader of the log's first partition and a majority of that
//! partition's copies know it. A reader asks this leader for the number of partitions, or else the Obelisks. The settings
//! of the log say how many partitions are announced, so that only later ones depend on the first partition.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::shen::Shen;
use crate::view::LogMetadata;
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_bugs::ClusterBug;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode, LogNumber, PartitionId};
use pyralog_partition::ServedPartition;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a reader waits for the leader before it also asks the Obelisks.
const LEADER_DELAY: Duration = Duration::from_millis(200);
const OBELISK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node waits for partitions that another one knows. Without an Obelisk it gets them in about a second.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);

/// Announces this number of partitions, unless it is 0. The response is at least the highest announced number.
#[derive(Serialize, Deserialize)]
struct AnnouncePartitions(LogNumber, u32);

impl NodeRequest for AnnouncePartitions {
    const SERVICE: CallServiceId = CallServiceId::AnnouncedPartitions;
    type Response = Result<u32, ApiError>;
}

impl Records {
    /// The log with every partition that had a record before this call.
    ///
    /// # Errors
    /// `unavailable` if this node cannot learn the partitions; `log-not-found`.
    pub fn with_all_partitions<'a>(
        &'a self,
        log: &'a LogMetadata,
    ) -> BoxFuture<'a, Result<Arc<LogMetadata>, ApiError>> {
        Box::pin(async move {
            let is_announced = !log.internal
                && self.view.directory().supported_level() >= FeatureLevel::ANNOUNCED_PARTITIONS;
            if is_announced && !ClusterBug::ReadsOnlyKnownPartitions.is_planted() {
                self.learn_partitions(log.number).await?;
            }
            self.view.log_by_number(log.number)
        })
    }

    async fn learn_partitions(&self, log: LogNumber) -> Result<(), ApiError> {
        let ask_obelisks = || self.view.wait_for_current_directory(OBELISK_TIMEOUT).boxed();
        let count = tokio::select! {
            biased;
            count = self.announce(log, 0) => count,
            Ok(()) = sleep(LEADER_DELAY).then(|()| ask_obelisks()) => return Ok(()),
        };
        match count {
            Ok(count) => self.wait_for_partitions(log, count).await,
            Err(error) => ask_obelisks().await.map_err(|_| {
                explained(
                    error,
                    "only partition 0 or an Obelisk can tell how many partitions the log has",
                )
            }),
        }
    }

    /// Returns when the partition may take records.
    ///
    /// # Errors
    /// `unavailable` if it is not announced, and the first partition is not available.
    pub(super) async fn check_announced(&self, served: &ServedPartition) -> Result<(), ApiError> {
        if served.is_announced.load(Ordering::Relaxed) {
            return Ok(());
        }
        let id = served.log.id();
        let announced = self
            .view
            .directory()
            .log_by_number(id.log)
            .and_then(|log| log.settings.announced_partitions());
        if announced.is_some_and(|count| id.partition.0 >= count)
            && !ClusterBug::WritesBeforeAnnouncement.is_planted()
        {
            let announcement = self.announce(id.log, id.partition.0 + 1).await;
            announcement.map_err(|error| {
                explained(error, "an added partition takes records once partition 0 knows of it")
            })?;
        }
        served.is_announced.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Sends `AnnouncePartitions` to the leader of the log's first partition.
    pub(crate) fn announce(
        &self,
        log: LogNumber,
        count: u32,
    ) -> BoxFuture<'_, Result<u32, ApiError>> {
        Box::pin(async move {
            let records = &Records { is_for_all_nodes: true, ..self.clone() };
            let ask = |host| async move {
                match host {
                    PartitionHost::Here(_) => records.announce_here(log, count).await,
                    PartitionHost::Peer(node) => {
                        records.view.ask(node, AnnouncePartitions(log, count)).await?
                    }
                }
            };
            records.read_on_leader(PartitionId::new(log.0, 0), ask).await
        })
    }

    async fn announce_here(&self, log: LogNumber, count: u32) -> Result<u32, ApiError> {
        let first = PartitionId::new(log.0, 0);
        let served = self.confirmed(first, self.read_start()).await?;
        let forgets = ClusterBug::LeaderForgetsAnnouncement.is_planted();
        let inherited = match served.inherited_partitions().or(forgets.then_some(0)) {
            Some(inherited) if count == 0 => inherited,
            _ => {
                let epoch = served.appender.epoch();
                self.wait_for_partitions(log, count).await?;
                let highest =
                    self.view.confirm_partitions(first, count, |copies| copies / 2 + 1).await?;
                // A leader that was elected meanwhile may have asked the copies too early.
                self.confirm_leadership(first).await?;
                served.set_inherited_partitions(epoch, highest);
                highest
            }
        };
        Ok(inherited.max(self.view.known_partitions(log)))
    }

    async fn wait_for_partitions(&self, log: LogNumber, count: u32) -> Result<(), ApiError> {
        let mut changes = self.view.watch_directory();
        let known = changes.wait_for(|directory| {
            directory.log_by_number(log).is_none_or(|log| log.partitions >= count)
        });
        timeout(DIRECTORY_TIMEOUT, known).await.map(drop).map_err(|_| {
            let message = format!(
                "node '{}' has not learned of the added partitions of the log; see `pyralog status` there",
                self.view.node_name()
            );
            ApiError::new(ErrorCode::Unavailable, message)
        })
    }
}

/// Says why the request needed the first partition. The caller may repeat it, unless the log is deleted.
pub(crate) fn explained(error: ApiError, reason: &str) -> ApiError {
    match error.code {
        ErrorCode::LogNotFound => error,
        _ => ApiError::new(ErrorCode::Unavailable, format!("{reason}: {}", error.message)),
    }
}

impl Shen {
    pub(crate) fn offer_announcements(&self) {
        let records = self.for_own_partitions().records().clone();
        self.answer(move |AnnouncePartitions(log, count)| {
            let records = records.clone();
            async move { records.announce_here(log, count).await }
        });
    }
}
