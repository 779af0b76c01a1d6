//! Announces added partitions to the readers of a log. `records::announcements` explains why.

use super::Administration;
use crate::records::explained;
use crate::view::LogMetadata;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{Directory, FeatureLevel, LogEntry};
use pyralog_model::{ApiError, ErrorCode, LogNumber, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

impl Administration {
    /// True if more partitions of this log must be announced. That includes those which it has now.
    ///
    /// # Errors
    /// `unavailable` if that is not possible at present.
    pub(super) async fn check_announcement(&self, log: &LogMetadata) -> Result<bool, ApiError> {
        let directory = self.view.directory();
        let announces = !log.internal
            && directory.pyramids().nth(1).is_some()
            && directory.supported_level() >= FeatureLevel::ANNOUNCED_PARTITIONS;
        if announces {
            let announcement = self.records.announce(log.number, log.partitions).await;
            let reason = "a log gets more partitions only while partition 0 and most of its copies are available";
            announcement.map_err(|error| explained(error, reason))?;
        }
        Ok(announces)
    }

    /// Announces the partitions that were just added.
    ///
    /// # Errors
    /// `timeout`. Until the job has finished it, each of them announces itself before its first record.
    pub(super) async fn finish_announcement(
        &self,
        log: LogNumber,
        total: u32,
    ) -> Result<(), ApiError> {
        let finished = async {
            self.records.announce(log, total).await?;
            self.store_announced(log, total).await
        };
        finished.await.map_err(|error| {
            let message = format!(
                "the change is made, but the added partitions take records only while partition 0 is available: {}",
                error.message
            );
            ApiError::new(ErrorCode::Timeout, message)
        })
    }

    /// Stores that this number of partitions is announced, unless a higher one is stored.
    pub(super) async fn store_announced(&self, log: LogNumber, count: u32) -> Result<(), ApiError> {
        self.update_settings(log, |log, settings| {
            // A restored log can have fewer partitions than its settings say.
            let stored = settings.announced_partitions().unwrap_or(0).min(log.partitions);
            settings.set_announced_partitions(stored.max(count));
            Ok(())
        })
        .await
        .map(drop)
    }

    /// The job that finishes the announcements which have failed or were interrupted.
    pub fn announcements_child(&self) -> ChildSpec {
        ChildSpec::job("announcements", "announcements", self, |admin| async move {
            let directories = admin.view.hub.watch();
            AnnouncementsJob { admin, directories }
        })
    }
}

/// Each node does this for the logs whose first partition it leads.
struct AnnouncementsJob {
    admin: Administration,
    directories: watch::Receiver<Arc<Directory>>,
}

fn is_unannounced(log: &&LogEntry) -> bool {
    log.settings.announced_partitions().is_some_and(|count| count < log.partitions)
}

impl PeriodicJob for AnnouncementsJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let directory = self.directories.borrow_and_update().clone();
        let mut outcome = Ok(());
        for log in directory.logs().filter(is_unannounced) {
            if self.admin.view.leads(PartitionId::new(log.number.0, 0)) {
                outcome =
                    self.admin.finish_announcement(log.number, log.partitions).await.and(outcome);
            }
        }
        Ok(outcome?)
    }

    fn pause(&self) -> JobPause {
        match self.directories.borrow().logs().any(|log| is_unannounced(&log)) {
            true => JobPause::Exactly(RETRY_INTERVAL),
            false => JobPause::UntilWoken,
        }
    }

    async fn woken(&mut self) {
        let _ = self.directories.changed().await;
    }
}
