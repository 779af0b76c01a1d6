//! The time of another cluster can be ahead. Its ids would then hide new records of their keys in other partitions,
//! which a log can also get later.

use crate::backups::Backups;
use pyralog_directory::{LogEntry, RestoreSource};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_tier::{BackupCatalog, TierManifest};
use std::time::Duration;

const WAIT_MAX: Duration = Duration::from_secs(2);

impl Backups {
    /// # Errors
    /// `clock-ahead` if that would take long, and the errors of the bucket.
    pub(super) async fn wait_until_ids_are_past(
        &self,
        source: RestoreSource,
        log: &LogEntry,
        catalog: &BackupCatalog,
    ) -> Result<(), ApiError> {
        let mut last_ms = log.settings.promoted_ms().unwrap_or(0);
        for time_ms in self.read_manifests(source, log, catalog, last_append_ms).await {
            // The restore of a damaged backup begins, and waits for the repair.
            let is_damaged = time_ms.as_ref().is_err_and(|it| it.code == ErrorCode::StorageCorrupt);
            last_ms = last_ms.max(if is_damaged { catalog.cluster_time_ms } else { time_ms? });
        }
        let ahead_ms = u64::try_from(last_ms - self.pharaoh.lane().time_ms()).unwrap_or(0);
        let ahead = Duration::from_millis(ahead_ms);
        if ahead <= WAIT_MAX {
            tokio::time::sleep(ahead).await;
            return Ok(());
        }
        let message = format!(
            "the backup is {} s ahead of this cluster's time, so its records would count as newer than \
             later appends; correct the clocks of the Obelisks, wait that long, or run `pyralog restore` in a new cluster",
            ahead.as_secs()
        );
        Err(ApiError::new(ErrorCode::ClockAhead, message))
    }
}

/// A batch without ids counts by its timestamp, which can have any value. But no append is later than its upload.
fn last_append_ms(manifest: &TierManifest) -> i64 {
    let times = manifest.objects.iter().map(|it| it.appended_ms.min(*it.uploaded_ms.end()));
    times.max().unwrap_or(0)
}
