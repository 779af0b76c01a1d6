//! Gives the internal logs three replicas when the cluster has grown to three Pyramids.
//!
//! Each Pyramid does this for the partitions whose first replica it has, so no two nodes order the same
//! move. An operator can still give an internal log fewer replicas afterwards, for example to remove
//! Pyramids.

use super::{Administration, NewReplicas, with_copies};
use crate::admin::placement::{Copies, undrained_pyramids};
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::Directory;
use pyralog_model::{ApiError, Durability, LogNumber, NodeNumber, PartitionId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The pause before the next attempt, for example while a new Pyramid is not connected yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Partitions with their current nodes, by log.
type ShortPartitions = BTreeMap<LogNumber, Vec<NewReplicas>>;

struct InternalLogsJob {
    admin: Administration,
    directories: watch::Receiver<Arc<Directory>>,
    was_small: bool,
    is_done: bool,
}

impl PeriodicJob for InternalLogsJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (view, directory) = (&self.admin.view, self.directories.borrow_and_update().clone());
        let wanted =
            usize::from(Copies::INTERNAL_LOG.in_cluster_of(undrained_pyramids(&directory).len()));
        let short = short_partitions(&directory, view.node(), wanted, self.was_small);
        self.is_done = short.is_empty();
        if self.is_done {
            self.was_small = wanted == 1;
        } else if !view.may_lack_logs() {
            // An old copy of the directory could lack the change of an operator.
            self.admin.add_replicas(short, wanted).await?;
        }
        Ok(())
    }

    fn pause(&self) -> JobPause {
        if self.is_done { JobPause::UntilWoken } else { JobPause::Exactly(RETRY_INTERVAL) }
    }

    async fn woken(&mut self) {
        let _ = self.directories.changed().await;
    }
}

impl Administration {
    /// The job that gives the internal logs their replicas.
    pub fn internal_logs_child(&self) -> ChildSpec {
        ChildSpec::job("internal-logs", "internal-logs", self, |admin| async move {
            admin.view.wait_until_joined().await;
            let directories = admin.view.hub.watch();
            InternalLogsJob { admin, directories, was_small: false, is_done: false }
        })
    }

    async fn add_replicas(&self, short: ShortPartitions, wanted: usize) -> Result<(), ApiError> {
        let up = &self.answering_pyramids().await & &undrained_pyramids(&self.view.directory());
        if up.len() < wanted {
            return Ok(());
        }
        for (number, partitions) in short {
            let count = partitions.len();
            let grown = |(partition, nodes): NewReplicas| {
                (partition, with_copies(&nodes, wanted, &up, &[]))
            };
            self.change_replicas(number, partitions.into_iter().map(grown).collect(), false)
                .await?;
            let log = self.view.log_by_number(number)?;
            tracing::info!(log = %log.name, partitions = count, "an internal log gets {wanted} copies");
        }
        Ok(())
    }
}

/// The partitions of internal logs that begin on this node and have fewer than `wanted` replicas. Those
/// that an operator has placed count only if the cluster was too small for more until now.
fn short_partitions(
    directory: &Directory,
    node: NodeNumber,
    wanted: usize,
    was_small: bool,
) -> ShortPartitions {
    let mut short = ShortPartitions::new();
    for log in directory.logs().filter(|log| {
        log.name.is_internal()
            || log.settings.registry_owner() == pyralog_model::RegistryOwner::Pyralog
    }) {
        for partition in 0..log.partitions {
            let id = PartitionId::new(log.number.0, partition);
            if let Some(placement) = directory.placement(id)
                && placement.replicas.first() == Some(&node)
                && placement.replicas.len() < wanted
                && (was_small || placement.generation == 1)
                && log.settings.durability == Durability::Fsync
                && directory.partition_move(id).is_none()
                && directory.log_restore(log.number).is_none()
            {
                short
                    .entry(log.number)
                    .or_default()
                    .push((id.partition, placement.replicas.clone()));
            }
        }
    }
    short
}
