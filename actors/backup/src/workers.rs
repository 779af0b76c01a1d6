//! Supervised workers that come and go: the uploaders of partitions, and the restores of logs.

use crate::backups::Backups;
use futures::future::try_join_all;
use pyralog_behaviour::{ChildSpec, SupervisorMessage, SupervisorSpec};
use ractor::{ActorProcessingErr, ActorRef, call};
use std::sync::Arc;

const SUPERVISOR: &str = "workers";

/// The supervisor of one kind of workers.
pub(crate) struct BackupWorkers(ActorRef<SupervisorMessage>);

impl BackupWorkers {
    /// A supervisor with the workers, and with the task that starts and stops them. They restart together, so the
    /// task always begins without workers.
    pub(crate) fn child<F>(
        backups: &Arc<Backups>,
        name: &'static str,
        run: fn(Arc<Backups>, BackupWorkers) -> F,
    ) -> ChildSpec
    where
        F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
    {
        let backups = Arc::clone(backups);
        let starter = ChildSpec::task("starter", name, move |context| {
            let workers = BackupWorkers(
                context.sibling(SUPERVISOR).ok_or("the supervisor of the workers has ended")?,
            );
            let backups = Arc::clone(&backups);
            Ok(async move {
                backups.shen.view().wait_until_joined().await;
                run(backups, workers).await
            })
        });
        let children =
            vec![ChildSpec::supervisor(SUPERVISOR, |_| SupervisorSpec::dynamic()), starter];
        ChildSpec::supervisor(name, move |_| SupervisorSpec::one_for_all(children.clone()))
    }

    /// Stops the workers with these ids, and then starts the new ones.
    pub(crate) async fn replace(
        &self,
        ended: Vec<String>,
        new: Vec<ChildSpec>,
    ) -> Result<(), ActorProcessingErr> {
        let stop = |id| async move {
            call!(self.0, SupervisorMessage::StopChild, id).map_err(|it| it.to_string())
        };
        try_join_all(ended.into_iter().map(stop)).await?;
        for worker in new {
            call!(self.0, SupervisorMessage::StartChild, worker).map_err(|it| it.to_string())??;
        }
        Ok(())
    }
}
