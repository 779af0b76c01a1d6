//! The background work of the registry.

use crate::registry::Registry;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_model::SCHEMAS_LOG;
use pyralog_shen::UploadOrder;
use std::sync::Arc;
use std::time::Duration;

const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the schemas of this node current.
pub(crate) struct FollowerJob {
    registry: Arc<Registry>,
    has_log: bool,
}

/// Starts the upload of the log after an append, because no value can be read without its schema.
pub(crate) struct BackupJob {
    registry: Arc<Registry>,
    has_news: bool,
}

impl FollowerJob {
    pub(crate) async fn new(registry: Arc<Registry>) -> FollowerJob {
        registry.shen.view().wait_until_joined().await;
        FollowerJob { registry, has_log: false }
    }
}

impl PeriodicJob for FollowerJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        self.has_log = self.registry.owner().is_some();
        Ok(self.registry.shen.schemas().catch_up().await?)
    }

    fn pause(&self) -> JobPause {
        if self.has_log { JobPause::Exactly(FOLLOW_INTERVAL) } else { JobPause::UntilWoken }
    }

    async fn woken(&mut self) {
        let (mut directories, name) =
            (self.registry.shen.view().watch_directory(), crate::orders::schemas_log());
        // An error means that the node is stopping.
        if directories.wait_for(|directory| directory.log(&name).is_some()).await.is_err() {
            std::future::pending().await
        }
    }
}

impl BackupJob {
    pub(crate) fn new(registry: Arc<Registry>) -> BackupJob {
        BackupJob { registry, has_news: false }
    }
}

impl PeriodicJob for BackupJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let shen = &self.registry.shen;
        if let Some(log) =
            shen.view().log(SCHEMAS_LOG).filter(|_| std::mem::take(&mut self.has_news))
        {
            // `pyralog backup status` shows a failure.
            shen.admin().order_uploads(Some(log.number), UploadOrder::Upload).await;
        }
        Ok(())
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    async fn woken(&mut self) {
        self.registry.appended.notified().await;
        self.has_news = true;
    }
}
