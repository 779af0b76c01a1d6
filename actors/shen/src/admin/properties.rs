//! The settings of the cluster, its users, rules and mirrors, and drains of nodes.

use super::Administration;
use super::logs::apply_on_trial;
use super::placement::{COMMAND_BYTES_MAX, undrained_pyramids};
use super::replicas::PARTITIONS_PER_COMMAND;
use futures::future::BoxFuture;
use pyralog_directory::{
    AccessChange, ClusterSettings, Directory, DirectoryCommand, FeatureLevel, MirrorCommand,
    PropertyChange,
};
use pyralog_model::{ApiError, Durability, ErrorCode, LogName, NodeNumber, PartitionId};
use std::collections::BTreeMap;

/// The partitions of a node that is being drained.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeDrain {
    /// The number of partitions on the node.
    pub partitions: usize,
    /// The number of partitions that cannot move, by log. These logs are not synced to disk.
    pub unmovable: BTreeMap<LogName, usize>,
}

impl Administration {
    /// The settings of the cluster. A new cluster shows those that it gets with its first log.
    pub fn cluster_settings(&self) -> ClusterSettings {
        let mut trial = Directory::clone(&self.view.directory());
        let command = DirectoryCommand::RaiseLevel { level: trial.supported_level() };
        // If the level cannot be raised, the present settings apply.
        let _ = apply_on_trial(&mut trial, &command);
        trial.settings()
    }

    /// Makes all of these changes, or none.
    ///
    /// # Errors
    /// `request-invalid` for a value out of range; `not-supported` if a node prevents the feature level.
    pub fn set_properties(
        &self,
        changes: Vec<PropertyChange>,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let command = DirectoryCommand::SetProperties { changes };
            // A mistaken request must not raise the level.
            apply_on_trial(&mut Directory::clone(&self.view.directory()), &command)?;
            self.propose(command).await.map(drop)
        })
    }

    /// Excludes partitions from balancing, because an operator chooses their nodes.
    ///
    /// # Errors
    /// The Obelisks cannot be reached.
    pub async fn mark_reassigned(&self, mut partitions: Vec<PartitionId>) -> Result<(), ApiError> {
        let directory = self.view.directory();
        if !directory.settings().auto_balance {
            return Ok(());
        }
        partitions.retain(|id| !directory.reassigned().contains(id));
        if !partitions.is_empty() && directory.supported_level() < FeatureLevel::REASSIGNMENTS {
            tracing::warn!(
                "below feature level 7, balancing can undo this reassignment; see auto_balance"
            );
            return Ok(());
        }
        for chunk in partitions.chunks(PARTITIONS_PER_COMMAND) {
            self.set_properties(chunk.iter().copied().map(PropertyChange::Reassigned).collect())
                .await?;
        }
        Ok(())
    }

    /// Changes users, rules and quotas, in this order. An invalid change prevents all of them.
    ///
    /// # Errors
    /// As `set_properties`. After a failure of the Obelisks, the first changes may be made.
    pub fn change_access<'a>(
        &'a self,
        changes: &'a [AccessChange],
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(self.exclusively(async move {
            let (commands, before) = (access_commands(changes), self.view.directory());
            let mut trial = Directory::clone(&before);
            commands.iter().try_for_each(|command| apply_on_trial(&mut trial, command))?;
            // Below feature level 8, the trial does not check this.
            before.check_opens_no_node(changes)?;
            for command in commands {
                self.propose(command).await?;
            }
            Ok(())
        }))
    }

    /// Changes a mirror or its logs.
    ///
    /// # Errors
    /// The directory refuses the command; `not-supported` if a node prevents the feature level.
    pub fn change_mirror(&self, command: MirrorCommand) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let command = DirectoryCommand::Mirror(command);
            apply_on_trial(&mut Directory::clone(&self.view.directory()), &command)?;
            self.propose(command).await.map(drop)
        })
    }

    /// Marks a Pyramid, so that it gets no new partitions and the planner empties it.
    ///
    /// # Errors
    /// `replication-invalid` if too few Pyramids would remain; else as `set_properties`.
    pub fn drain_node(&self, node: NodeNumber) -> BoxFuture<'_, Result<NodeDrain, ApiError>> {
        Box::pin(async move {
            let directory = self.view.directory();
            let drain = check_drain(&directory, node)?;
            self.set_properties(vec![PropertyChange::Drained(node, true)]).await?;
            Ok(drain)
        })
    }

    /// Removes the mark of `drain_node`. Moves that have begun go on.
    ///
    /// # Errors
    /// As `set_properties`.
    pub fn cancel_drain(&self, node: NodeNumber) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            match self.view.directory().is_drained(node) {
                true => self.set_properties(vec![PropertyChange::Drained(node, false)]).await,
                false => Ok(()),
            }
        })
    }
}

/// Each command makes all nodes copy their rules, so there are few and large ones.
fn access_commands(changes: &[AccessChange]) -> Vec<DirectoryCommand> {
    let command = DirectoryCommand::Access(changes.to_vec());
    match changes.len() {
        0 => Vec::new(),
        2.. if command.encode().len() > COMMAND_BYTES_MAX => {
            changes.chunks(changes.len().div_ceil(2)).flat_map(access_commands).collect()
        }
        _ => vec![command],
    }
}

fn check_drain(directory: &Directory, node: NodeNumber) -> Result<NodeDrain, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
    let remaining = undrained_pyramids(directory).iter().filter(|other| **other != node).count();
    if remaining == 0 {
        return refuse("no other Pyramid would remain; add one first".to_owned());
    }
    let mut drain = NodeDrain::default();
    for (id, _) in directory.placements() {
        let (Some(log), Some(replicas)) =
            (directory.log_by_number(id.log), directory.final_replicas(id))
        else {
            continue;
        };
        if replicas.len() > remaining {
            return refuse(format!(
                "log '{}' has {} copies, but only {remaining} of the Pyramids would remain; add one \
                 first, or use `pyralog log alter {} --replication-factor {remaining}`",
                log.name,
                replicas.len(),
                log.name
            ));
        }
        if replicas.contains(&node) {
            drain.partitions += 1;
            if log.settings.durability != Durability::Fsync {
                *drain.unmovable.entry(log.name.clone()).or_default() += 1;
            }
        }
    }
    Ok(drain)
}
