//! Gives logs their default number of replicas when the cluster has grown to three Pyramids: the internal logs, and
//! those whose number nobody has chosen.
//!
//! Each Pyramid does this for the partitions whose first replica it has, so no two nodes order the same
//! move. An operator can still give a log fewer replicas afterwards, for example to remove Pyramids.

use super::{Administration, NewReplicas, with_copies};
use crate::admin::placement::{Copies, undrained_pyramids};
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{Directory, LogEntry};
use pyralog_model::{ApiError, Durability, LogMark, RegistryOwner};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The pause before the next attempt, for example while a new Pyramid is not connected yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Without a third Pyramid, two replicas stop when one is missing.
const PYRAMIDS_MIN: usize = 3;

/// A log with fewer replicas than its default.
struct ShortLog {
    log: LogEntry,
    wanted: usize,
    /// The partitions that begin on this node, with their current nodes.
    partitions: Vec<NewReplicas>,
}

struct DefaultReplicasJob {
    admin: Administration,
    directories: watch::Receiver<Arc<Directory>>,
    was_small: bool,
    is_done: bool,
}

impl DefaultReplicasJob {
    /// `None` if this node has no replicas to order for the log. The partitions of an internal log that an operator has
    /// placed count only if the cluster was too small for more until now.
    fn short_log(
        &self,
        directory: &Directory,
        log: &LogEntry,
        pyramids: usize,
    ) -> Option<ShortLog> {
        let view = &self.admin.view;
        let is_marked = log.settings.has_mark(LogMark::DefaultReplicas);
        let copies =
            if log.name.is_internal() || log.settings.registry_owner() == RegistryOwner::Pyralog {
                Copies::INTERNAL_LOG
            } else if is_marked && pyramids >= PYRAMIDS_MIN {
                Copies::AtMost(view.settings.replication_factor)
            } else {
                return None;
            };
        let wanted = usize::from(copies.in_cluster_of(pyramids));
        let partitions = Vec::from_iter(log.partition_ids().filter_map(|id| {
            let placement = directory.placement(id)?;
            let is_short = placement.replicas.first() == Some(&view.node())
                && placement.replicas.len() < wanted
                && (is_marked || self.was_small || placement.generation == 1)
                && directory.partition_move(id).is_none();
            is_short.then(|| (id.partition, placement.replicas.clone()))
        }));
        let can_grow = log.settings.durability == Durability::Fsync
            && directory.log_restore(log.number).is_none();
        (can_grow && !partitions.is_empty()).then(|| ShortLog {
            log: log.clone(),
            wanted,
            partitions,
        })
    }
}

impl PeriodicJob for DefaultReplicasJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let directory = self.directories.borrow_and_update().clone();
        let pyramids = undrained_pyramids(&directory).len();
        let short = directory.logs().filter_map(|log| self.short_log(&directory, log, pyramids));
        let short = Vec::from_iter(short);
        self.is_done = short.is_empty();
        if self.is_done {
            self.was_small = pyramids < PYRAMIDS_MIN;
        } else if !self.admin.view.may_lack_logs() {
            // An old copy of the directory could lack the change of an operator.
            self.admin.add_replicas(short).await?;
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
    /// The job that gives logs their default number of replicas.
    pub fn default_replicas_child(&self) -> ChildSpec {
        ChildSpec::job("default-replicas", "default-replicas", self, |admin| async move {
            admin.view.wait_until_joined().await;
            let directories = admin.view.hub.watch();
            DefaultReplicasJob { admin, directories, was_small: false, is_done: false }
        })
    }

    /// A log that cannot grow does not hold the others back.
    async fn add_replicas(&self, short: Vec<ShortLog>) -> Result<(), ApiError> {
        let up = &self.answering_pyramids().await & &undrained_pyramids(&self.view.directory());
        let mut outcome = Ok(());
        for ShortLog { log, wanted, partitions } in short {
            // The earlier logs took time, in which an operator may have chosen a number for this one.
            if up.len() < wanted || self.view.directory().log_by_number(log.number) != Some(&log) {
                continue;
            }
            let count = partitions.len();
            let grown = |(partition, nodes): NewReplicas| {
                (partition, with_copies(&nodes, wanted, &up, &[]))
            };
            let grown = Vec::from_iter(partitions.into_iter().map(grown));
            match self.move_replicas(log.number, grown, false).await {
                Ok(()) => {
                    tracing::info!(log = %log.name, partitions = count, "a log gets {wanted} copies")
                }
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}
