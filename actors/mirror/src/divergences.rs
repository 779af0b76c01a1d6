//! Stores in the directory which partitions have diverged. Retention can remove the records that show it to a later leader.

use crate::mirror::Mirror;
use crate::partition::diverged;
use crate::source::lock;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{MirroredLog, MirroredLogChange};
use pyralog_model::{ApiError, PartitionId};
use std::sync::Arc;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct DivergencesJob(pub(crate) Arc<Mirror>);

impl PeriodicJob for DivergencesJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (mirror, directory) = (&self.0, self.0.node.directory());
        for (log, mirrored) in mirror.logs(&directory) {
            let is_new = |id: &PartitionId| {
                !mirrored.diverged.contains(&id.partition.0)
                    && lock(&mirror.partitions).get(id).is_some_and(|led| led.has_diverged())
            };
            let new = Vec::from_iter(log.partition_ids().filter(is_new).map(|id| id.partition.0));
            if !new.is_empty() {
                mirror
                    .node
                    .change_logs(
                        &mirror.name,
                        vec![(log.name.clone(), MirroredLogChange::Diverged(log.number, new))],
                    )
                    .await?;
            }
        }
        Ok(())
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    fn pause_after_error(&self, _: &ractor::ActorProcessingErr, _: Duration) -> JobPause {
        JobPause::Exactly(RETRY_PAUSE)
    }

    async fn woken(&mut self) {
        self.0.partition_stopped.notified().await;
    }
}

/// The stop of a partition whose divergence an earlier leader has found.
pub(crate) fn stored_stop(log: &MirroredLog, id: PartitionId) -> Option<ApiError> {
    log.diverged.contains(&id.partition.0).then(|| {
        diverged("an earlier check has found that, and the log of its node has the details")
    })
}
