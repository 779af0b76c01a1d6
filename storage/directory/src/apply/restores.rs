//! Checks and executes the commands of backups and restores.

use crate::backup::{BackupCommand, FilledPartition, LogRestore, RestoreSource, RestoreStage};
use crate::command::{DirectoryCommand, DirectoryOutcome};
use crate::directory::Directory;
use crate::entry::{LogEntry, PartitionAssignment};
use crate::error::DirectoryError;
use crate::properties::PropertyChange::CounterFloor;
use pyralog_model::{
    CounterNumber, LeaderEpoch, LogNumber, NodeNumber, PartitionId, PartitionNumber, Schema,
};
use std::collections::BTreeMap;

fn require(holds: bool, why: &'static str) -> Result<(), DirectoryError> {
    if holds { Ok(()) } else { Err(DirectoryError::Restore(why)) }
}

impl Directory {
    /// Refuses a command that would disturb a restore.
    pub(super) fn check_no_restore_conflict(
        &self,
        command: &DirectoryCommand,
    ) -> Result<(), DirectoryError> {
        use DirectoryCommand::*;
        match command {
            CreateLog { .. }
            | CreateTypedLog { .. }
            | CreateLocalLog { .. }
            | CreatePlacedLog { .. }
            | CreateCounter { .. } => self.check_cluster_is_restored(),
            AlterLog { number, .. }
            | AddPartitions { number, .. }
            | AddLocalPartitions { number, .. }
            | AddPlacedPartitions { number, .. }
            | ChangeReplicas { number, .. }
            | ExchangeReplicas { number, .. }
            | RecoverPartitions { number, .. } => self.check_log_is_restored(*number),
            _ => Ok(()),
        }
    }

    fn check_cluster_is_restored(&self) -> Result<(), DirectoryError> {
        self.restoring_from()
            .map_or(Ok(()), |_| Err(DirectoryError::Restoring("the cluster".to_owned())))
    }

    /// Refuses a log that is being restored.
    ///
    /// # Errors
    /// `Restoring`.
    pub fn check_log_is_restored(&self, number: LogNumber) -> Result<(), DirectoryError> {
        let log = self.log_restore(number).and(self.log_by_number(number));
        log.map_or(Ok(()), |log| Err(DirectoryError::Restoring(format!("log '{}'", log.name))))
    }

    fn check_is_listing(&self) -> Result<(), DirectoryError> {
        let is_listing = matches!(self.backup.cluster, Some((_, RestoreStage::Listing)));
        require(is_listing, "the logs and counters of the old cluster are complete already")
    }

    pub(super) fn check_backup(&self, command: &BackupCommand) -> Result<(), DirectoryError> {
        match command {
            BackupCommand::SetBucket { .. }
            | BackupCommand::AddKnownManifests { .. }
            | BackupCommand::RecoveriesApplied { .. }
            | BackupCommand::AddLostCommits { .. } => Ok(()),
            BackupCommand::RecoveriesMissed { coordinators, .. } => {
                require(!coordinators.is_empty(), "no coordinator has missed the recovery")
            }
            BackupCommand::BeginClusterRestore { last_log, .. } => {
                require((1..u64::MAX / 2).contains(&last_log.0), "the log number is out of range")?;
                require(
                    self.last_log == 0 && self.counter_count() == 0,
                    "this cluster has had logs or counters, so no other one can be restored into it; stop \
                     all clients and start the nodes with empty data directories, or restore single logs \
                     with `pyralog log restore NAME --from CLUSTER_ID`",
                )
            }
            BackupCommand::RestoreLog { entry, assignment, source } => {
                let LogEntry {
                    name,
                    partitions,
                    replication_factor,
                    settings,
                    internal,
                    schema,
                    ..
                } = &**entry;
                settings.validate()?;
                schema.as_ref().map_or(Ok(()), Schema::validate)?;
                self.check_create_log(name, *partitions, *replication_factor, *internal)?;
                self.check_assignment(assignment, *partitions, *replication_factor)?;
                if !source.is_whole_cluster {
                    return self.check_cluster_is_restored();
                }
                self.check_is_listing()?;
                let is_free = (1..=self.last_log).contains(&source.log.0)
                    && !self.logs.contains_key(&source.log);
                require(is_free, "the number of the log is not reserved for it")
            }
            BackupCommand::RestoreCounters { named, internal } => {
                self.check_is_listing()?;
                let is_internal = |(number, _): &(CounterNumber, u64)| {
                    *number < CounterNumber::FIRST_USER_COUNTER
                };
                require(internal.iter().all(is_internal), "a counter of a user needs its name")?;
                named.iter().try_for_each(|(name, mode, _)| self.check_create_counter(name, *mode))
            }
            BackupCommand::RestoreOrigin { number, origin } => {
                self.check_is_listing()?;
                let is_valid = number.0 <= self.last_log && origin.is_valid_for(*number);
                require(is_valid, "the origin of a log names a later log")
            }
            BackupCommand::RaiseCounters { floors } => require(
                floors.iter().all(|(counter, _)| {
                    CounterNumber::UNIQUE.contains(counter) || self.counter_mode(*counter).is_some()
                }),
                "a counter is unknown",
            ),
            BackupCommand::EndListing => self.check_is_listing(),
            BackupCommand::PartitionsFilled { number, partitions } => partitions
                .iter()
                .try_for_each(|(at, filled)| self.check_filled(*number, *at, filled)),
            BackupCommand::ReplicasFilled { number, partitions } => partitions
                .iter()
                .try_for_each(|(at, _, filled)| self.check_filled(*number, *at, filled)),
            BackupCommand::MoveRestores { from, to } => {
                require(!to.is_empty() && !to.contains(from), "no other Pyramid is up")?;
                to.iter().try_for_each(|node| self.check_pyramid(*node))
            }
        }
    }

    fn check_filled(
        &self,
        log: LogNumber,
        partition: PartitionNumber,
        filled: &FilledPartition,
    ) -> Result<(), DirectoryError> {
        let count = self.log_restore(log).map_or(0, |restore| restore.replicas.len());
        let is_valid = (partition.0 as usize) < count && filled.epoch < LeaderEpoch::MAX;
        require(is_valid, "the partition is not being restored")
    }

    pub(super) fn execute_backup(&mut self, command: &BackupCommand) -> DirectoryOutcome {
        match command {
            BackupCommand::SetBucket { before, after } => {
                if self.bucket() == *before && *before != Some(*after) {
                    self.backup_mut().bucket = Some(*after);
                    self.backup_mut().manifests.clear();
                }
            }
            BackupCommand::BeginClusterRestore { source, last_log } => {
                self.last_log = last_log.0;
                self.backup_mut().cluster = Some((*source, RestoreStage::Listing));
            }
            BackupCommand::RestoreLog { entry, assignment, source } => {
                return DirectoryOutcome::LogCreated(
                    self.add_restored_log(entry, assignment, *source),
                );
            }
            BackupCommand::RestoreCounters { named, internal } => {
                for (name, mode, floor) in named {
                    let number = self.create_counter(name, *mode);
                    self.set_property(&CounterFloor(number, *floor));
                }
                internal
                    .iter()
                    .for_each(|(number, floor)| self.set_property(&CounterFloor(*number, *floor)));
            }
            BackupCommand::RaiseCounters { floors } => {
                for &(counter, floor) in floors {
                    self.set_property(&CounterFloor(counter, floor));
                }
            }
            BackupCommand::RestoreOrigin { number, origin } => {
                self.backup_mut().origins.insert(*number, origin.clone());
            }
            BackupCommand::RecoveriesMissed { coordinators, recoveries } => {
                self.add_missed(coordinators, recoveries)
            }
            BackupCommand::RecoveriesApplied { coordinator, recoveries } => {
                self.remove_missed(*coordinator, recoveries)
            }
            BackupCommand::AddLostCommits { commits } => self.add_lost_commits(commits),
            BackupCommand::EndListing => self.set_restore_stage(RestoreStage::Filling),
            BackupCommand::PartitionsFilled { number, partitions } => {
                if let Some(restore) = self.backup_mut().logs.get_mut(number) {
                    restore.filled.extend(partitions.iter().copied());
                }
            }
            BackupCommand::ReplicasFilled { number, partitions } => {
                for &(partition, generation, filled) in partitions {
                    let placement = self.placement(PartitionId { log: *number, partition });
                    if placement.is_some_and(|it| it.generation == generation)
                        && let Some(restore) = self.backup_mut().logs.get_mut(number)
                    {
                        restore.filled.insert(partition, filled);
                    }
                }
            }
            BackupCommand::MoveRestores { from, to } => self.move_restores(*from, to),
            BackupCommand::AddKnownManifests { bucket, manifests } => {
                for &(id, manifest) in manifests {
                    if self.bucket() == Some(*bucket) && self.placement(id).is_some() {
                        let known = self.backup_mut().manifests.entry(id).or_insert(manifest);
                        *known = manifest.max(*known);
                    }
                }
            }
        }
        self.serve_filled_logs();
        DirectoryOutcome::PropertiesSet
    }

    /// Ends the restore of a log that was deleted, and forgets its manifests.
    pub(super) fn forget_backup_of(&mut self, number: LogNumber) {
        if self.backup.manifests.keys().any(|id| id.log == number) {
            self.backup_mut().manifests.retain(|id, _| id.log != number);
        }
        if self.log_restore(number).is_some() {
            self.backup_mut().logs.remove(&number);
            self.serve_filled_logs();
        }
    }

    fn add_restored_log(
        &mut self,
        entry: &LogEntry,
        assignment: &PartitionAssignment,
        source: RestoreSource,
    ) -> LogNumber {
        let number = match source.is_whole_cluster {
            true => self.insert_log(LogEntry { number: source.log, ..entry.clone() }, assignment),
            false => self.create_log(entry.clone(), assignment),
        };
        let mut replicas = Vec::new();
        self.change_log(number, |log| {
            for placement in &mut log.placements {
                replicas.push(placement.replicas.clone());
                placement.replicas.truncate(1);
            }
        });
        self.backup_mut()
            .logs
            .insert(number, LogRestore { source, filled: BTreeMap::new(), replicas });
        number
    }

    /// `from` stays among the final nodes of a partition only if no other Pyramid can replace it.
    fn move_restores(&mut self, from: NodeNumber, to: &[NodeNumber]) {
        let mut moved = BTreeMap::<LogNumber, Vec<(usize, NodeNumber)>>::new();
        for (number, restore) in &mut self.backup_mut().logs {
            for (at, nodes) in restore.replicas.iter_mut().enumerate() {
                let Some(position) = nodes.iter().position(|node| *node == from) else { continue };
                let mut in_turn = to.iter().cycle().skip(at % to.len()).take(to.len());
                match in_turn.find(|node| !nodes.contains(node)) {
                    Some(other) => nodes[position] = *other,
                    None if position == 0 => {
                        let up = nodes.iter().position(|node| to.contains(node));
                        nodes.swap(0, up.expect("the partition has all nodes of `to`"));
                    }
                    None => {}
                }
                if position == 0 {
                    restore.filled.remove(&PartitionNumber(at as u32));
                    moved.entry(*number).or_default().push((at, nodes[0]));
                }
            }
        }
        for (number, partitions) in moved {
            self.change_log(number, |log| {
                for (at, node) in partitions {
                    log.placements[at].replicas = vec![node];
                    log.placements[at].generation += 1;
                }
            });
        }
    }

    fn set_restore_stage(&mut self, stage: RestoreStage) {
        self.backup_mut().cluster = self.backup.cluster.map(|(source, _)| (source, stage));
    }

    fn serve_filled_logs(&mut self) {
        match self.backup.cluster {
            Some((_, RestoreStage::Filling))
                if self.backup.logs.values().all(LogRestore::is_filled) =>
            {
                self.set_restore_stage(RestoreStage::Done);
            }
            Some((_, RestoreStage::Listing | RestoreStage::Filling)) => return,
            Some((_, RestoreStage::Done)) | None => {}
        }
        let filled: Vec<_> =
            self.backup_mut().logs.extract_if(.., |_, log| log.is_filled()).collect();
        for (number, restore) in filled {
            self.record_origin(number, &restore);
            let LogRestore { filled, mut replicas, .. } = restore;
            self.change_log(number, |log| {
                for (placement, filled) in log.placements.iter_mut().zip(filled.values()) {
                    placement.generation = placement.generation.max(filled.epoch.0.into());
                }
            });
            // A node that had no replica yet may have been removed meanwhile.
            replicas
                .iter_mut()
                .for_each(|nodes| nodes.retain(|node| self.check_pyramid(*node).is_ok()));
            let changes: Vec<_> = (0..)
                .map(PartitionNumber)
                .zip(replicas)
                .filter(|(_, nodes)| nodes.len() > 1)
                .collect();
            self.change_replicas(number, &changes, &[]);
        }
    }
}
