//! Logs and the placement of their partitions.

use crate::directory::{Directory, PlacedLog};
use crate::entry::{LogEntry, PARTITIONS_MAX, PartitionAssignment, Placement};
use crate::error::DirectoryError;
use crate::level::FeatureLevel;
use pyralog_model::{LogName, LogNumber, LogSettings, NodeNumber, Schema};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

impl Directory {
    pub(super) fn check_create_log(
        &self,
        name: &LogName,
        partitions: u32,
        replication_factor: u16,
        internal: bool,
    ) -> Result<(), DirectoryError> {
        self.check_is_founded()?;
        if name.is_internal_in_directory() != internal {
            return Err(DirectoryError::InternalName(name.clone()));
        }
        if self.names.contains_key(name) {
            return Err(DirectoryError::LogExists(name.clone()));
        }
        if !(1..=PARTITIONS_MAX).contains(&partitions) {
            return Err(DirectoryError::Partitions { asked: partitions, most: PARTITIONS_MAX });
        }
        let nodes = self.pyramids().count();
        if !(1..=nodes).contains(&usize::from(replication_factor)) {
            return Err(DirectoryError::ReplicationFactor { asked: replication_factor, nodes });
        }
        Ok(())
    }

    pub(super) fn check_log_exists(&self, number: LogNumber) -> Result<(), DirectoryError> {
        self.existing_log(number).map(|_| ())
    }

    pub(super) fn check_alter_log(
        &self,
        number: LogNumber,
        settings: &LogSettings,
    ) -> Result<(), DirectoryError> {
        Ok(settings.validate_change(&self.existing_log(number)?.settings)?)
    }

    pub(super) fn check_add_partitions(
        &self,
        number: LogNumber,
        partitions: u32,
    ) -> Result<(), DirectoryError> {
        let have = self.existing_log(number)?.partitions;
        if partitions > PARTITIONS_MAX {
            return Err(DirectoryError::Partitions { asked: partitions, most: PARTITIONS_MAX });
        }
        if partitions <= have {
            return Err(DirectoryError::PartitionsNotIncreased { asked: partitions, have });
        }
        Ok(())
    }

    /// The schema of the log after a change to these columns.
    pub(super) fn changed_schema(
        &self,
        number: LogNumber,
        wanted: &Schema,
    ) -> Result<Schema, DirectoryError> {
        Ok(match &self.existing_log(number)?.schema {
            Some(present) => {
                let changed = present.changed_to(wanted)?;
                // An earlier release would reject the command, and its directory would differ.
                if present.has_other_type_in(wanted) && self.level() < FeatureLevel(2) {
                    return Err(DirectoryError::LevelTooLow {
                        needed: FeatureLevel(2),
                        current: self.level(),
                    });
                }
                changed
            }
            None => Schema::new(wanted.columns.clone())?,
        })
    }

    fn existing_log(&self, number: LogNumber) -> Result<&LogEntry, DirectoryError> {
        self.log_by_number(number).ok_or(DirectoryError::LogNotFound(number))
    }

    /// Partitions on one node have no replicas, and all partitions of a log have the same
    /// number of replicas.
    pub(super) fn check_has_no_replicas(&self, number: LogNumber) -> Result<(), DirectoryError> {
        match self.existing_log(number)?.replication_factor {
            1 => Ok(()),
            asked => Err(DirectoryError::ReplicationFactor { asked, nodes: 1 }),
        }
    }

    /// Checks that the node is a Pyramid.
    pub(crate) fn check_pyramid(&self, number: NodeNumber) -> Result<(), DirectoryError> {
        let found = self.node(number).filter(|node| node.roles.pyramid);
        found.map(|_| ()).ok_or(DirectoryError::NodeNotFound(number))
    }

    /// Checks the nodes for `new` partitions with `replicas` replicas each.
    pub(super) fn check_assignment(
        &self,
        assignment: &PartitionAssignment,
        new: u32,
        replicas: u16,
    ) -> Result<(), DirectoryError> {
        match assignment {
            PartitionAssignment::Spread(nodes) => {
                let distinct = self.check_different_pyramids(nodes)?;
                match distinct >= usize::from(replicas) {
                    true => Ok(()),
                    false => {
                        Err(DirectoryError::ReplicationFactor { asked: replicas, nodes: distinct })
                    }
                }
            }
            PartitionAssignment::Explicit(partitions)
            | PartitionAssignment::Repeated(partitions) => {
                let replicas = usize::from(replicas);
                let is_repeated = matches!(assignment, PartitionAssignment::Repeated(_));
                let lists_min = if is_repeated { 1 } else { new as usize };
                if !(lists_min..=new as usize).contains(&partitions.len()) {
                    return Err(DirectoryError::Assignment);
                }
                for nodes in partitions {
                    if self.check_different_pyramids(nodes)? != replicas {
                        return Err(DirectoryError::Assignment);
                    }
                }
                Ok(())
            }
        }
    }

    /// Checks the nodes for partitions that are added to a log until it has `partitions`.
    pub(super) fn check_assignment_of_added(
        &self,
        assignment: &PartitionAssignment,
        number: LogNumber,
        partitions: u32,
    ) -> Result<(), DirectoryError> {
        let log = self.existing_log(number)?;
        self.check_assignment(assignment, partitions - log.partitions, log.replication_factor)
    }

    /// Returns the number of nodes, if they are different Pyramids.
    pub(crate) fn check_different_pyramids(
        &self,
        nodes: &[NodeNumber],
    ) -> Result<usize, DirectoryError> {
        nodes.iter().try_for_each(|node| self.check_pyramid(*node))?;
        match nodes.iter().collect::<BTreeSet<_>>().len() == nodes.len() {
            true => Ok(nodes.len()),
            false => Err(DirectoryError::Assignment),
        }
    }

    /// The nodes for partitions if the command does not name any.
    pub(super) fn all_pyramids(&self) -> PartitionAssignment {
        PartitionAssignment::Spread(self.pyramids().map(|node| node.number).collect())
    }

    /// Assigns the next log number and places the partitions.
    pub(super) fn create_log(
        &mut self,
        entry: LogEntry,
        assignment: &PartitionAssignment,
    ) -> LogNumber {
        self.last_log += 1;
        self.insert_log(LogEntry { number: LogNumber(self.last_log), ..entry }, assignment)
    }

    /// Places the partitions of a log that has its number.
    pub(super) fn insert_log(
        &mut self,
        entry: LogEntry,
        assignment: &PartitionAssignment,
    ) -> LogNumber {
        let number = entry.number;
        let placements = place(assignment, &entry, 0..entry.partitions);
        Arc::make_mut(&mut self.names).insert(entry.name.clone(), number);
        Arc::make_mut(&mut self.logs).insert(number, Arc::new(PlacedLog { entry, placements }));
        number
    }

    pub(super) fn delete_log(&mut self, number: LogNumber) {
        if let Some(log) = Arc::make_mut(&mut self.logs).remove(&number) {
            Arc::make_mut(&mut self.names).remove(&log.entry.name);
            self.forget_backup_of(number);
            self.on_log_deleted(&log.entry.name);
            if self.reassigned().iter().any(|partition| partition.log == number) {
                Arc::make_mut(&mut self.properties).reassigned.retain(|it| it.log != number);
            }
            if self.moves.keys().any(|partition| partition.log == number) {
                Arc::make_mut(&mut self.moves).retain(|partition, _| partition.log != number);
            }
        }
    }

    pub(crate) fn change_log(&mut self, number: LogNumber, change: impl FnOnce(&mut PlacedLog)) {
        if let Some(log) = Arc::make_mut(&mut self.logs).get_mut(&number) {
            change(Arc::make_mut(log));
        }
    }

    /// Places new partitions like those of a new log. Existing partitions do not move.
    pub(super) fn add_partitions(
        &mut self,
        number: LogNumber,
        partitions: u32,
        assignment: &PartitionAssignment,
    ) {
        self.change_log(number, |log| {
            let new = log.entry.partitions..partitions;
            log.placements.extend(place(assignment, &log.entry, new));
            log.entry.partitions = partitions;
        });
    }
}

/// The placements of new partitions.
fn place(assignment: &PartitionAssignment, log: &LogEntry, new: Range<u32>) -> Vec<Placement> {
    let placement = |replicas| Placement { generation: 1, replicas };
    match assignment {
        PartitionAssignment::Spread(nodes) => {
            new.map(|partition| placement(spread(nodes, log, partition))).collect()
        }
        PartitionAssignment::Explicit(partitions) | PartitionAssignment::Repeated(partitions) => {
            partitions.iter().cycle().take(new.len()).cloned().map(placement).collect()
        }
    }
}

/// Chooses the replicas of a partition round-robin. Each log starts with another node, so that many
/// small logs do not all start on the first one.
fn spread(nodes: &[NodeNumber], log: &LogEntry, partition: u32) -> Vec<NodeNumber> {
    let first = (log.number.0 + u64::from(partition)) % nodes.len() as u64;
    let replicas = nodes.iter().copied().cycle().skip(first as usize);
    replicas.take(usize::from(log.replication_factor)).collect()
}
