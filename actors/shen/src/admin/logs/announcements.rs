//! Announces added partitions to the readers of a log. `records::announcements` explains why.

use super::Administration;
use crate::records::explained;
use crate::view::LogMetadata;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode, LogNumber};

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
    /// `timeout`. Each of them then announces itself before its first record.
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
        self.update_settings(log, |log| {
            // A restored log can have fewer partitions than its settings say.
            let stored = log.settings.announced_partitions().unwrap_or(0).min(log.partitions);
            log.settings.set_announced_partitions(stored.max(count));
        })
        .await
    }
}
