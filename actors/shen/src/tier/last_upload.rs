//! Uploads a log before its deletion, and says what a restore will lack.

use super::{BackupReport, UploadOrder};
use crate::view::ClusterView;
use futures::future::BoxFuture;
use pyralog_directory::LogEntry;
use pyralog_model::{ApiError, ErrorCode, LogNumber};

/// Stores a state of a log in which each transaction is whole.
pub trait LogPoints: Send + Sync {
    /// Also saves the catalog, which may lack a new log.
    /// Returns false if the log has no transactions, so that it needs no point. Ends within a few seconds.
    fn store_last_point<'a>(&'a self, log: &'a LogEntry) -> BoxFuture<'a, Result<bool, ApiError>>;
}

impl ClusterView {
    /// Waits only a few seconds for the bucket. Returns a warning if that lacks committed records then.
    pub(crate) async fn upload_before_deletion(&self, number: LogNumber) -> Option<String> {
        let directory = self.directory();
        let log = directory.log_by_number(number)?;
        if !log.settings.is_backed_up() || directory.log_restore(number).is_some() {
            return None;
        }
        let report = self.ask_for_backups(Some(number), Some(UploadOrder::Upload)).await;
        if !report.has_bucket {
            return None;
        }
        let points =
            self.tier.as_ref().and_then(|tier| tier.state().log_points.as_ref()?.upgrade());
        let point = match points.filter(|_| report.is_healthy(log)) {
            Some(points) => points.store_last_point(log).await,
            None => Ok(false),
        };
        match point {
            Ok(true) => None,
            Ok(false) => report.describe_gap(log),
            Err(error) => Some(format!(
                "its last state was not saved, so `log restore` may take an earlier one: {error}"
            )),
        }
    }
}

impl BackupReport {
    /// True if all leaders of the log have answered, and their backups continue it. The report has no other log.
    pub fn is_healthy(&self, log: &LogEntry) -> bool {
        self.partitions.len() == log.partitions as usize
            && self.partitions.values().all(|it| it.error.is_none() && it.uploaded_end.is_some())
    }

    fn describe_gap(&self, log: &LogEntry) -> Option<String> {
        // The end of such a backup says nothing about the records of the log.
        let is_unusable = |error: &ApiError| {
            matches!(error.code, ErrorCode::TierDiverged | ErrorCode::StorageCorrupt)
        };
        let usable =
            self.partitions.values().filter(|it| !it.error.as_ref().is_some_and(is_unusable));
        let known = usable.filter_map(|it| it.end.zip(it.uploaded_end));
        let offsets: u64 = known.clone().map(|(end, done)| end.0.saturating_sub(done.0)).sum();
        let gap = match ((log.partitions as usize).saturating_sub(known.count()), offsets) {
            (0, 0) => return None,
            (0, _) => format!("the bucket lacks the last {offsets} of its offsets"),
            (unknown, _) => format!("the bucket may lack records of {unknown} of its partitions"),
        };
        let cause = self.partitions.values().find_map(|it| it.error.as_ref());
        let cause = cause.map(|error| format!(": {error}")).unwrap_or_default();
        Some(format!("{gap}, and `log restore` cannot bring them back{cause}"))
    }
}
