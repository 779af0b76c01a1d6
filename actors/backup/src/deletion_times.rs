//! Notes when logs are deleted. The catalog learns of it late if the bucket is away, but a restore needs the time to
//! choose between logs with the same name.

use crate::backups::Backups;
use pyralog_tier::BackupCatalog;
use ractor::ActorProcessingErr;
use std::sync::Arc;

/// Earlier deletions are forgotten, and get the time of their catalog.
const DELETIONS_MAX: usize = 1_000;

impl Backups {
    pub(crate) async fn run_deletion_times(self: Arc<Self>) -> Result<(), ActorProcessingErr> {
        let mut directories = self.shen.view().watch_directory();
        let mut earlier = directories.borrow_and_update().clone();
        loop {
            directories.changed().await?;
            let (current, now_ms) = (directories.borrow_and_update().clone(), self.clock.wall().0);
            let mut times = self.deletion_times.lock().await;
            let deleted = earlier.logs().filter(|log| current.log_by_number(log.number).is_none());
            times.extend(deleted.map(|log| (log.number, now_ms)));
            let excess = times.len().saturating_sub(DELETIONS_MAX);
            times.drain(..excess);
            earlier = current;
        }
    }

    /// Corrects the deletions that the catalog has got at `now_ms`.
    pub(crate) async fn set_deletion_times(&self, catalog: &mut BackupCatalog, now_ms: i64) {
        let times = self.deletion_times.lock().await;
        for log in catalog.deleted.iter_mut().filter(|log| log.deleted_ms == now_ms) {
            let noted = times.iter().find(|(number, _)| *number == log.entry.number);
            log.deleted_ms = noted.map_or(now_ms, |(_, time_ms)| *time_ms);
        }
    }
}
