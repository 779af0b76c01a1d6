//! Validation and execution of directory commands. A command is validated completely before
//! anything changes, so a rejected command only advances the index.

mod logs;
mod moves;
mod nodes;
mod restores;

pub use nodes::TOKENS_MAX;

use crate::command::{DirectoryCommand, DirectoryOutcome};
use crate::directory::Directory;
use crate::entry::{LogEntry, PartitionAssignment};
use crate::error::DirectoryError;
use crate::lanes::LaneRequest;
use crate::level::FeatureLevel;
use moves::new_replicas;
use pyralog_model::{LogName, LogNumber, LogSettings, NodeNumber, Schema};
use std::sync::Arc;

impl Directory {
    /// Executes the command with this index, which must follow the last one. Replicas that
    /// apply the same commands reach the same state, including rejected commands.
    ///
    /// # Errors
    /// `Index` if the index is not the next one; then nothing has changed. After every other
    /// error the index has advanced, but nothing else has changed.
    pub fn apply(
        &mut self,
        index: u64,
        command: &DirectoryCommand,
    ) -> Result<DirectoryOutcome, DirectoryError> {
        let expect = self.last_index() + 1;
        if index != expect {
            return Err(DirectoryError::Index { expect, found: index });
        }
        self.history.push(command);
        self.check(command)?;
        Ok(self.execute(command))
    }

    /// Checks whether `apply` would accept the command now. The leader uses this to avoid
    /// logging commands that would be rejected.
    ///
    /// # Errors
    /// The errors of `apply`, except `Index`.
    pub fn check(&self, command: &DirectoryCommand) -> Result<(), DirectoryError> {
        command.check_length()?;
        self.check_level(command)?;
        self.check_no_restore_conflict(command)?;
        match command {
            DirectoryCommand::FoundCluster { cluster } => self.check_found_cluster(*cluster),
            DirectoryCommand::RegisterNode { name, store, advertised } => {
                self.check_register_node(name, *store, advertised)
            }
            DirectoryCommand::CreateLog {
                name,
                partitions,
                replication_factor,
                settings,
                internal,
            } => {
                settings.validate()?;
                self.check_create_log(name, *partitions, *replication_factor, *internal)
            }
            DirectoryCommand::DeleteLog { number } => self.check_log_exists(*number),
            DirectoryCommand::AlterLog { number, settings } => {
                self.check_alter_log(*number, settings)
            }
            DirectoryCommand::StartNode { name, store, roles, presented, next, advertised } => {
                self.check_start_node(name, *store, *roles, (presented, *next), advertised)
            }
            &DirectoryCommand::LeaseLane { node, incarnation, floor, now, term_ms } => {
                self.check_lease_lane((node, incarnation), LaneRequest { floor, now, term_ms })
            }
            &DirectoryCommand::ReleaseLane { node, incarnation, lane, granted_to, used_to } => {
                self.check_release_lane((node, incarnation), lane, granted_to, used_to)
            }
            DirectoryCommand::CreateCounter { name, mode } => {
                self.check_create_counter(name, *mode)
            }
            DirectoryCommand::CreateTypedLog {
                name,
                partitions,
                replication_factor,
                settings,
                internal,
                schema,
            } => {
                settings.validate()?;
                schema.validate()?;
                self.check_create_log(name, *partitions, *replication_factor, *internal)
            }
            DirectoryCommand::AlterSchema { number, schema } => {
                self.changed_schema(*number, schema).map(|_| ())
            }
            DirectoryCommand::AddPartitions { number, partitions } => {
                self.check_add_partitions(*number, *partitions)
            }
            DirectoryCommand::ForgetNode { number } => self.check_forget_node(*number),
            DirectoryCommand::CreateLocalLog {
                node,
                name,
                partitions,
                settings,
                internal,
                schema,
            } => {
                settings.validate()?;
                schema.as_ref().map_or(Ok(()), Schema::validate)?;
                self.check_create_log(name, *partitions, 1, *internal)?;
                self.check_pyramid(*node)
            }
            DirectoryCommand::AddLocalPartitions { node, number, partitions } => {
                self.check_add_partitions(*number, *partitions)?;
                self.check_has_no_replicas(*number)?;
                self.check_pyramid(*node)
            }
            DirectoryCommand::CreatePlacedLog {
                assignment,
                name,
                partitions,
                replication_factor,
                settings,
                internal,
                schema,
            } => {
                settings.validate()?;
                schema.as_ref().map_or(Ok(()), Schema::validate)?;
                self.check_create_log(name, *partitions, *replication_factor, *internal)?;
                self.check_assignment(assignment, *partitions, *replication_factor)
            }
            DirectoryCommand::AddPlacedPartitions { assignment, number, partitions } => {
                self.check_add_partitions(*number, *partitions)?;
                self.check_assignment_of_added(assignment, *number, *partitions)
            }
            DirectoryCommand::ChangeReplicas { number, partitions, lost } => {
                self.check_change_replicas(*number, partitions, lost)
            }
            DirectoryCommand::ContinueMoves { number, .. } => self.check_log_exists(*number),
            DirectoryCommand::RecoverPartitions { number, partitions, node, epoch } => {
                self.check_recover_partitions(*number, partitions, *node, *epoch)
            }
            DirectoryCommand::RaiseLevel { .. } => Ok(()),
            DirectoryCommand::CancelMoves { number, .. }
            | DirectoryCommand::RevertMoves { number, .. } => self.check_log_exists(*number),
            DirectoryCommand::SetProperties { changes } => {
                changes.iter().try_for_each(|change| self.check_property(change))
            }
            DirectoryCommand::ExchangeReplicas { number, exchanges, lost } => {
                self.check_change_replicas(*number, &new_replicas(exchanges), lost)?;
                self.check_are_unchanged(*number, exchanges)
            }
            DirectoryCommand::Backup(backup) => self.check_backup(backup),
            DirectoryCommand::Mirror(mirror) => {
                self.check_mirror_command(mirror).map_err(DirectoryError::Mirror)
            }
            DirectoryCommand::Access(changes) => self
                .access
                .check(changes)
                .and(self.check_revocations(changes))
                .and_then(|()| match self.level() >= FeatureLevel::CHECKED_CHANGES {
                    true => self.check_opens_no_node(changes),
                    false => Ok(()),
                })
                .map_err(DirectoryError::Access),
        }
    }

    /// Executes a command that `check` has accepted.
    fn execute(&mut self, command: &DirectoryCommand) -> DirectoryOutcome {
        match command {
            DirectoryCommand::FoundCluster { cluster } => {
                self.cluster = Some(*cluster);
                DirectoryOutcome::ClusterFounded(*cluster)
            }
            DirectoryCommand::RegisterNode { name, store, advertised } => {
                DirectoryOutcome::NodeRegistered(self.register_node(name, *store, advertised))
            }
            DirectoryCommand::CreateLog {
                name,
                partitions,
                replication_factor,
                settings,
                internal,
            } => {
                let entry = LogEntry {
                    replication_factor: *replication_factor,
                    ..new_log(name, *partitions, settings, *internal)
                };
                DirectoryOutcome::LogCreated(self.create_log(entry, &self.all_pyramids()))
            }
            DirectoryCommand::CreateTypedLog {
                name,
                partitions,
                replication_factor,
                settings,
                internal,
                schema,
            } => {
                let entry = LogEntry {
                    replication_factor: *replication_factor,
                    schema: Some(first_version(schema)),
                    ..new_log(name, *partitions, settings, *internal)
                };
                DirectoryOutcome::LogCreated(self.create_log(entry, &self.all_pyramids()))
            }
            DirectoryCommand::CreateLocalLog {
                node,
                name,
                partitions,
                settings,
                internal,
                schema,
            } => {
                let schema = schema.as_ref().map(first_version);
                let entry = LogEntry { schema, ..new_log(name, *partitions, settings, *internal) };
                DirectoryOutcome::LogCreated(self.create_log(entry, &single_node(*node)))
            }
            DirectoryCommand::CreatePlacedLog {
                assignment,
                name,
                partitions,
                replication_factor,
                settings,
                internal,
                schema,
            } => {
                let entry = LogEntry {
                    replication_factor: *replication_factor,
                    schema: schema.as_ref().map(first_version),
                    ..new_log(name, *partitions, settings, *internal)
                };
                DirectoryOutcome::LogCreated(self.create_log(entry, assignment))
            }
            DirectoryCommand::DeleteLog { number } => {
                self.delete_log(*number);
                DirectoryOutcome::LogDeleted(*number)
            }
            DirectoryCommand::AlterLog { number, settings } => {
                self.change_log(*number, |log| log.entry.settings = settings.clone());
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::StartNode { name, store, roles, next, advertised, .. } => {
                let number = self.register_node(name, *store, advertised);
                let incarnation = self.start_node(number, *roles, *next);
                DirectoryOutcome::NodeStarted { number, incarnation }
            }
            &DirectoryCommand::LeaseLane { node, incarnation, floor, now, term_ms } => {
                let entry =
                    self.lease_lane((node, incarnation), LaneRequest { floor, now, term_ms });
                DirectoryOutcome::LaneLeased { lane: entry.lane, from: entry.from, to: entry.to }
            }
            &DirectoryCommand::ReleaseLane { lane, used_to, .. } => {
                self.release_lane(lane, used_to);
                DirectoryOutcome::LaneReleased
            }
            DirectoryCommand::CreateCounter { name, mode } => {
                DirectoryOutcome::CounterCreated(self.create_counter(name, *mode))
            }
            DirectoryCommand::AlterSchema { number, schema } => {
                let schema =
                    self.changed_schema(*number, schema).expect("the command was validated");
                self.change_log(*number, |log| log.entry.schema = Some(schema));
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::AddPartitions { number, partitions } => {
                self.add_partitions(*number, *partitions, &self.all_pyramids());
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::AddLocalPartitions { node, number, partitions } => {
                self.add_partitions(*number, *partitions, &single_node(*node));
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::AddPlacedPartitions { assignment, number, partitions } => {
                self.add_partitions(*number, *partitions, assignment);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::ForgetNode { number } => {
                self.forget_node(*number);
                DirectoryOutcome::NodeForgotten(*number)
            }
            DirectoryCommand::ChangeReplicas { number, partitions, lost } => {
                self.change_replicas(*number, partitions, lost);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::ContinueMoves { number, partitions, are_copied } => {
                self.continue_moves(*number, partitions, *are_copied);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::RecoverPartitions { number, partitions, node, epoch } => {
                self.recover_partitions(*number, partitions, *node, *epoch);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::RaiseLevel { level } => {
                let properties = FeatureLevel::PROPERTIES;
                if self.last_log == 0 && self.level < properties && *level >= properties {
                    self.use_settings_of_new_cluster();
                }
                self.level = self.level.max(*level);
                DirectoryOutcome::LevelRaised(self.level)
            }
            DirectoryCommand::CancelMoves { number, partitions } => {
                self.cancel_moves(*number, partitions);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::RevertMoves { number, partitions } => {
                self.revert_moves(*number, partitions);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::SetProperties { changes } => {
                changes.iter().for_each(|change| self.set_property(change));
                DirectoryOutcome::PropertiesSet
            }
            DirectoryCommand::ExchangeReplicas { number, exchanges, lost } => {
                self.change_replicas(*number, &new_replicas(exchanges), lost);
                DirectoryOutcome::LogAltered(*number)
            }
            DirectoryCommand::Backup(backup) => self.execute_backup(backup),
            DirectoryCommand::Mirror(mirror) => {
                self.execute_mirror_command(mirror);
                DirectoryOutcome::PropertiesSet
            }
            DirectoryCommand::Access(changes) => {
                let index = self.last_index();
                Arc::make_mut(&mut self.access).apply(index, changes);
                self.add_revocations(changes);
                DirectoryOutcome::PropertiesSet
            }
        }
    }
}

/// A log without replicas and schema. `create_log` assigns its number.
fn new_log(name: &LogName, partitions: u32, settings: &LogSettings, internal: bool) -> LogEntry {
    LogEntry {
        number: LogNumber(0),
        name: name.clone(),
        partitions,
        replication_factor: 1,
        settings: settings.clone(),
        internal,
        schema: None,
    }
}

fn single_node(node: NodeNumber) -> PartitionAssignment {
    PartitionAssignment::Spread(vec![node])
}

/// The schema of a new log.
fn first_version(schema: &Schema) -> Schema {
    Schema { version: 1, columns: schema.columns.clone() }
}
