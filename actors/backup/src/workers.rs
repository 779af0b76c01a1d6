//! Supervised workers that come and go: the uploaders of partitions, and the restores of logs.

use crate::backups::Backups;
use pyralog_behaviour::{ChildSpec, DynamicChildren, SupervisorSpec};
use ractor::ActorProcessingErr;
use std::sync::Arc;

const SUPERVISOR: &str = "workers";

/// A supervisor with one kind of workers, and with the task that starts and stops them.
pub(crate) fn workers_child<F>(
    backups: &Arc<Backups>,
    name: &'static str,
    run: fn(Arc<Backups>, DynamicChildren) -> F,
) -> ChildSpec
where
    F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
{
    let backups = Arc::clone(backups);
    let starter = ChildSpec::task("starter", name, move |context| {
        let (backups, workers) =
            (Arc::clone(&backups), DynamicChildren::beside(&context, SUPERVISOR)?);
        Ok(async move {
            backups.shen.view().wait_until_joined().await;
            run(backups, workers).await
        })
    });
    let children = vec![ChildSpec::supervisor(SUPERVISOR, |_| SupervisorSpec::dynamic()), starter];
    ChildSpec::supervisor(name, move |_| SupervisorSpec::one_for_all(children.clone()))
}
