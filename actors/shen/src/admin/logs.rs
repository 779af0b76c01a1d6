//! Creates, changes and deletes logs. Each change is proposed to the Obelisks, and the call returns
//! when all Pyramids that are up have it in their copies of the directory.

mod announcements;
mod backups;
mod feature_level;
mod other_pyramids;

pub(super) use feature_level::{MinimumOrigin, apply_on_trial};

use super::placement::{Copies, NewPartitions, copies_of_new_log, place, undrained_pyramids};
use super::settings::check_iceberg_schema;
use super::settings::check_min_in_sync;
use super::{Administration, CreateLog};
use crate::shen::check_changeable;
use crate::view::{LogMetadata, ReplicaState};
use futures::future::BoxFuture;
use other_pyramids::AwaitedChange;
use pyralog_directory::{Directory, DirectoryCommand, FeatureLevel};
use pyralog_model::{
    ApiError, Durability, ErrorCode, LogMark, LogName, LogNumber, LogSettings,
    MIN_IN_SYNC_REPLICAS, NodeNumber, Offset, PartitionId, Schema,
};
use pyralog_pharaoh::CreatedObject;
use std::sync::Arc;
use std::time::Duration;

/// How long the creation of a log waits for the first connection to another Pyramid. After that the
/// log is placed without that Pyramid.
const FIRST_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the creation of a log may go on without progress.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional time for each partition: a slow disk needs it to create a directory.
const PARTITION_CREATION_TIMEOUT: Duration = Duration::from_millis(2);
/// Nodes that create this many partitions may be too busy to report their progress in time.
const MANY_PARTITIONS: u32 = 100;
/// The creation of that many partitions fails after this number of waits in a row without progress.
const STALLS_MAX: u32 = 3;
/// How long this node's copy of the directory may take to follow a change.
const DIRECTORY_COPY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits for the copies of other Pyramids. They follow in any case.
const OTHER_COPIES_TIMEOUT: Duration = Duration::from_secs(1);

impl Administration {
    /// Creates a log, or only checks whether it could. Its partitions are spread over the Pyramids
    /// that are up. Returns when they are served.
    pub async fn create_log(&self, create: CreateLog) -> Result<Arc<LogMetadata>, ApiError> {
        self.create_log_on(create, None).await
    }

    /// Like `create_log`, with the nodes of each partition if `nodes` has them. The first one takes
    /// the writes.
    pub fn create_log_on(
        &self,
        create: CreateLog,
        nodes: Option<Vec<Vec<NodeNumber>>>,
    ) -> BoxFuture<'_, Result<Arc<LogMetadata>, ApiError>> {
        Box::pin(async move {
            let CreateLog { name, schema, validate_only, .. } = create;
            if name.is_internal() {
                check_changeable(&self.view, &name, false)?;
            }
            self.check_name_is_free(name.as_str())?;
            let is_mirrored = self.view.directory().check_not_mirrored(&name).is_err();
            if !self.for_cluster && is_mirrored {
                let message =
                    format!("a mirror is creating the log '{name}'; see `pyralog mirror status`");
                return Err(ApiError::new(ErrorCode::Unavailable, message));
            }
            let partitions = create.partitions.unwrap_or(self.view.settings.default_partitions);
            self.check_partitions(partitions)?;
            let mut settings = self.view.settings.log_settings.clone();
            for (key, value) in &create.settings {
                let set = settings.set(key, value);
                set.map_err(|error| ApiError::new(ErrorCode::SettingInvalid, error.to_string()))?;
            }
            let possible = settings.validate();
            possible
                .map_err(|error| ApiError::new(ErrorCode::SettingInvalid, error.to_string()))?;
            check_iceberg_schema(&settings, schema.as_ref())?;
            self.check_bucket_for(&settings).await?;
            let copies = self.copies(create.replication_factor, nodes.as_deref(), &settings)?;
            let origin = match create.settings.iter().any(|(key, _)| key == MIN_IN_SYNC_REPLICAS) {
                true => MinimumOrigin::Request,
                false => MinimumOrigin::NodeDefault,
            };
            let mut settings = self.storable_settings(settings, self.count_of(copies), origin);
            if self.stores_marks() {
                let has_fewer =
                    matches!(copies, Copies::AtMost(most) if self.count_of(copies) < most);
                settings.set_mark(LogMark::DefaultReplicas, has_fewer);
                settings.set_mark(LogMark::Mirrored, is_mirrored);
                settings.set_mark(LogMark::Original, !is_mirrored);
            }
            let schema = schema.map(|schema| self.storable_schema(schema));
            let command = create_command(name.clone(), partitions, settings, schema);
            let command = self
                .placed(command, NewPartitions { count: partitions, copies, chosen: nodes })
                .await?;
            let given = create.settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            check_min_in_sync(given, copies_of_new_log(&command))?;
            if validate_only {
                return self.dry_run_create(&name, &command);
            }
            self.raise_level_of_new_cluster().await;
            self.create(name, partitions, command).await
        })
    }

    /// Refuses the name of a log that exists. This check comes before those of the other arguments,
    /// because clients that create their logs at every start ignore only this error.
    ///
    /// # Errors
    /// `log-exists`.
    pub fn check_name_is_free(&self, name: &str) -> Result<(), ApiError> {
        match self.view.log(name) {
            None => Ok(()),
            Some(_) => {
                Err(ApiError::new(ErrorCode::LogExists, format!("there is a log '{name}' already")))
            }
        }
    }

    /// Finds one of the cluster's own logs, or creates it. Concurrent calls get the same log. A
    /// new log gets the node's `min.insync.replicas`.
    ///
    /// # Errors
    /// As `create_log`; `log-name-invalid` for a name that is not reserved for the cluster.
    pub fn create_internal_log(
        &self,
        name: LogName,
        partitions: u32,
        settings: LogSettings,
    ) -> BoxFuture<'_, Result<Arc<LogMetadata>, ApiError>> {
        Box::pin(
            async move { self.create_typed_internal_log(name, partitions, settings, None).await },
        )
    }

    /// Like `create_internal_log`. A new log gets the schema.
    ///
    /// # Errors
    /// As `create_internal_log`.
    pub fn create_typed_internal_log(
        &self,
        name: LogName,
        partitions: u32,
        settings: LogSettings,
        schema: Option<Schema>,
    ) -> BoxFuture<'_, Result<Arc<LogMetadata>, ApiError>> {
        Box::pin(async move {
            if !name.is_internal()
                && settings.registry_owner() != pyralog_model::RegistryOwner::Pyralog
            {
                let message = format!("'{name}' is not one of the names of internal logs");
                return Err(ApiError::new(ErrorCode::LogNameInvalid, message));
            }
            if let Some(log) = self.view.log(name.as_str()) {
                self.await_serving(log.number, log.partitions).await?;
                return Ok(log);
            }
            let min_in_sync_replicas = self.view.settings.log_settings.min_in_sync_replicas;
            let settings = LogSettings { min_in_sync_replicas, ..settings };
            self.raise_level_of_new_cluster().await;
            let replicas = self.count_of(Copies::INTERNAL_LOG);
            let settings = self.storable_settings(settings, replicas, MinimumOrigin::NodeDefault);
            let command = create_command(name.clone(), partitions, settings, schema);
            let new =
                NewPartitions { count: partitions, copies: Copies::INTERNAL_LOG, chosen: None };
            let command = self.placed(command, new).await?;
            match self.create(name.clone(), partitions, command).await {
                Err(error) if error.code == ErrorCode::LogExists => self.existing_log(&name).await,
                created => created,
            }
        })
    }

    /// Deletes a log. Its files are removed soon after. Returns a warning if a restore would lack records.
    pub fn delete_log(&self, number: LogNumber) -> BoxFuture<'_, Result<Option<String>, ApiError>> {
        Box::pin(async move {
            // A damaged backup of an internal log must not block the restore of all others.
            if self.view.directory().log_restore(number).is_none() {
                self.changeable(number)?;
            }
            let name = self.view.directory().log_by_number(number).map(|log| log.name.to_string());
            if name.as_deref() == Some(pyralog_model::SCHEMAS_LOG) {
                self.schemas.retire_all_ids().await?;
            }
            let warning = self.view.upload_before_deletion(number).await;
            self.propose(DirectoryCommand::DeleteLog { number }).await?;
            tracing::info!(
                log = name,
                "restart the consumers of this deleted log before its name is used again"
            );
            Ok(warning.inspect(|it| tracing::warn!(log = name, "a log is deleted; {it}")))
        })
    }

    /// Gives a log a schema, appends columns to its schema or widens them. The version in `wanted` is
    /// ignored. Returns the new schema.
    ///
    /// # Errors
    /// `schema-invalid` if `wanted` does not begin with the present columns.
    pub fn alter_schema(
        &self,
        number: LogNumber,
        wanted: Schema,
    ) -> BoxFuture<'_, Result<Schema, ApiError>> {
        Box::pin(async move {
            let (present, wanted) =
                (self.changeable(number)?.schema.clone(), self.storable_schema(wanted));
            let is_widened =
                |it: Schema| it.has_other_type_in(&wanted) && it.changed_to(&wanted).is_ok();
            if present.is_some_and(is_widened) {
                self.require_level(FeatureLevel(2), "widening a column").await?;
            }
            let command = DirectoryCommand::AlterSchema { number, schema: wanted };
            apply_on_trial(&mut Directory::clone(&self.view.hub.directory()), &command)?;
            self.propose(command).await?;
            let schema = self.changeable(number)?.schema.clone();
            schema.ok_or_else(|| ApiError::unavailable("this node's copy of the directory"))
        })
    }

    /// Adds partitions to a log until it has `total`, or only checks whether it could. They are
    /// spread over the Pyramids that are up. Returns when they are served. From then on, producers map
    /// keys to other partitions.
    pub async fn add_partitions(
        &self,
        number: LogNumber,
        total: u32,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        self.add_partitions_on(number, total, None, validate_only).await
    }

    /// Like `add_partitions`, with the nodes of each new partition if `nodes` has them.
    pub fn add_partitions_on(
        &self,
        number: LogNumber,
        total: u32,
        nodes: Option<Vec<Vec<NodeNumber>>>,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let log = self.changeable(number)?;
            if !self.for_cluster {
                self.view.directory().check_not_mirrored(&log.name)?;
            }
            let command = DirectoryCommand::AddPartitions { number, partitions: total };
            self.view.hub.directory().check(&command)?;
            self.check_partitions(total)?;
            let copies = Copies::Exactly(log.replication_factor);
            let new =
                NewPartitions { count: total - log.partitions, copies, chosen: nodes.clone() };
            let command = self.placed(command, new).await?;
            self.view.hub.directory().check(&command)?;
            let moves_keys = self.check_moved_keys(number, &log.settings).await?;
            let announces = self.check_announcement(&log).await?;
            if validate_only {
                return Ok(());
            }
            if announces {
                self.store_announced(number, log.partitions).await?;
            }
            if moves_keys {
                self.set_mark(number, LogMark::AddedPartitions, true).await?;
            }
            if let Err(error) = self.propose(command).await {
                // The placement does not fit if another request has added partitions meanwhile.
                let was_outdated = error.code == ErrorCode::ReplicationInvalid
                    && self.view.wait_for_current_directory(DIRECTORY_COPY_TIMEOUT).await.is_ok()
                    && self.view.known_partitions(number) != log.partitions;
                return match was_outdated {
                    true => self.add_partitions_on(number, total, nodes, false).await,
                    false => Err(error),
                };
            }
            if announces {
                self.finish_announcement(number, total).await?;
            }
            self.await_serving(number, total).await
        })
    }

    /// True if more partitions would separate the new records of a key from its earlier ones.
    ///
    /// # Errors
    /// `partitions-invalid` if the log is compacted then. A mirror has to follow its source anyway.
    pub(super) async fn check_moved_keys(
        &self,
        number: LogNumber,
        settings: &LogSettings,
    ) -> Result<bool, ApiError> {
        let log = self.view.log_by_number(number)?;
        if log.internal {
            return Ok(false);
        }
        let has_records = self.view.replicas(Some(number)).await?.iter().any(|partition| {
            partition.replicas.iter().filter_map(|replica| replica.end).max() != Some(Offset::ZERO)
        });
        if has_records && settings.cleanup.policy.compacts() && !self.for_cluster {
            let message = format!(
                "log '{}' is compacted and has records; with more partitions, new values and \
                 tombstones would no longer replace them, so copy them to a new log instead",
                log.name
            );
            return Err(ApiError::new(ErrorCode::PartitionsInvalid, message));
        }
        Ok(has_records)
    }

    /// The number of replicas of a new log whose creator does not give one.
    pub fn default_replication_factor(&self) -> u16 {
        self.count_of(Copies::AtMost(self.view.settings.replication_factor))
    }

    /// The number of replicas in this cluster.
    fn count_of(&self, copies: Copies) -> u16 {
        copies.in_cluster_of(undrained_pyramids(&self.view.directory()).len())
    }

    /// The command with the nodes of its new partitions, among the Pyramids that answer now.
    async fn placed(
        &self,
        command: DirectoryCommand,
        new: NewPartitions,
    ) -> Result<DirectoryCommand, ApiError> {
        self.view.pharaoh.wait_until_pyramids_dialled(FIRST_CONNECTION_TIMEOUT).await;
        let (directory, up) = (self.view.directory(), self.answering_pyramids().await);
        place(&directory, up, self.view.settings.partitions_max, command, new)
    }

    /// Changes the directory. Waits until this node's copy has the change, so that the next request
    /// sees it, and for a moment until the other Pyramids have it, so that clients can go on with any
    /// node. Raises the feature level first if the command needs that.
    pub(super) async fn propose(
        &self,
        command: DirectoryCommand,
    ) -> Result<CreatedObject, ApiError> {
        self.raise_level_for(&command).await?;
        self.commit(command).await
    }

    async fn commit(&self, command: DirectoryCommand) -> Result<CreatedObject, ApiError> {
        let (_, created) = self.view.pharaoh.commit(command).await?;
        self.wait_until_pyramids_follow().await;
        Ok(created)
    }

    /// Waits a moment until the other Pyramids know all that this node's copy of the directory has.
    pub async fn wait_until_pyramids_follow(&self) {
        let change = AwaitedChange { index: self.view.directory().last_index(), log: LogNumber(0) };
        self.wait_for_other_pyramids(change, OTHER_COPIES_TIMEOUT).await;
    }

    async fn create(
        &self,
        name: LogName,
        partitions: u32,
        command: DirectoryCommand,
    ) -> Result<Arc<LogMetadata>, ApiError> {
        match self.propose(command).await? {
            CreatedObject::Log(number) => self.await_serving(number, partitions).await?,
            other => return Err(unexpected(&other)),
        }
        self.view.log(name.as_str()).ok_or_else(|| {
            ApiError::new(ErrorCode::LogNotFound, format!("log '{name}' was deleted meanwhile"))
        })
    }

    /// The log as the command would create it.
    fn dry_run_create(
        &self,
        name: &LogName,
        command: &DirectoryCommand,
    ) -> Result<Arc<LogMetadata>, ApiError> {
        let mut trial = Directory::clone(&self.view.hub.directory());
        apply_on_trial(&mut trial, command)?;
        let log = trial.log(name).ok_or_else(|| ApiError::unavailable("the directory"))?;
        Ok(Arc::new(LogMetadata::new(&trial, log)))
    }

    /// A log that a concurrent call has created. Waits until this node's copy of the directory has
    /// it.
    async fn existing_log(&self, name: &LogName) -> Result<Arc<LogMetadata>, ApiError> {
        let mut changes = self.view.hub.watch();
        let shown = changes.wait_for(|directory| directory.log(name).is_some());
        let _ = tokio::time::timeout(DIRECTORY_COPY_TIMEOUT, shown).await;
        let log = self.view.log(name.as_str());
        let log = log.ok_or_else(|| ApiError::unavailable("this node's copy of the directory"))?;
        self.await_serving(log.number, log.partitions).await?;
        Ok(log)
    }

    /// The number of copies of each partition of a new log.
    fn copies(
        &self,
        requested: Option<u16>,
        nodes: Option<&[Vec<NodeNumber>]>,
        settings: &LogSettings,
    ) -> Result<Copies, ApiError> {
        let assigned = nodes.and_then(|nodes| u16::try_from(nodes.first()?.len()).ok());
        let has_copies = settings.durability == Durability::Fsync;
        match assigned.or(requested) {
            Some(2..) if !has_copies => Err(ApiError::new(
                ErrorCode::ReplicationInvalid,
                format!(
                    "a log with pyralog.durability={} has one copy; use fsync for more",
                    settings.durability
                ),
            )),
            Some(copies) => Ok(Copies::Exactly(copies)),
            None if has_copies => Ok(Copies::AtMost(self.view.settings.replication_factor)),
            None => Ok(Copies::Exactly(1)),
        }
    }

    fn check_partitions(&self, partitions: u32) -> Result<(), ApiError> {
        let most = self.view.settings.partitions_per_log_max;
        if (1..=most).contains(&partitions) {
            return Ok(());
        }
        let message = format!("a log has 1 to {most} partitions, not {partitions}");
        Err(ApiError::new(ErrorCode::PartitionsInvalid, message))
    }

    /// Waits until all partitions of the log are served, except those on nodes that are down. Gives up
    /// when the nodes make no progress.
    async fn await_serving(&self, log: LogNumber, partitions: u32) -> Result<(), ApiError> {
        let timeout = CREATION_TIMEOUT + PARTITION_CREATION_TIMEOUT * partitions;
        let change = AwaitedChange { index: self.view.hub.directory().last_index(), log };
        let stalls_max = if partitions < MANY_PARTITIONS { 1 } else { STALLS_MAX };
        let (mut steps_before, mut stalls) = (0, 0);
        loop {
            let here = tokio::time::timeout(timeout, self.wait_until_log_served(log));
            let (here, elsewhere) =
                tokio::join!(here, self.wait_for_other_pyramids(change, timeout));
            if here.is_ok() && elsewhere {
                return Ok(());
            }
            let all = self.view.replicas(Some(log)).await?;
            let served = all.iter().filter(|partition| partition.leader().is_some()).count();
            let replicas = all.iter().flat_map(|partition| &partition.replicas);
            let steps_of = |replica: &ReplicaState| {
                usize::from(replica.end.is_some()) + usize::from(replica.in_sync)
            };
            let steps = served + replicas.map(steps_of).sum::<usize>();
            stalls = if steps > steps_before { 0 } else { stalls + 1 };
            if stalls == stalls_max {
                let message = format!(
                    "the change is made, and {served} of {partitions} partitions have a leader, but \
                     some copies make no progress; see `pyralog status`"
                );
                return Err(ApiError::new(ErrorCode::Timeout, message));
            }
            steps_before = steps.max(steps_before);
        }
    }

    /// Waits until this node serves all partitions of the log that it has.
    async fn wait_until_log_served(&self, log: LogNumber) {
        let (directory, here) = (self.view.hub.directory(), self.view.node());
        let partitions = directory.log_by_number(log).map_or(0, |log| log.partitions);
        let is_here = |id: &PartitionId| {
            directory.placement(*id).is_some_and(|place| place.replicas.contains(&here))
        };
        let ids = (0..partitions).map(|partition| PartitionId::new(log.0, partition));
        for id in ids.filter(is_here) {
            self.view.wait_until_served(id).await;
        }
    }
}

fn create_command(
    name: LogName,
    partitions: u32,
    settings: LogSettings,
    schema: Option<Schema>,
) -> DirectoryCommand {
    let (replication_factor, internal) = (1, name.is_internal_in_directory());
    match schema {
        None => {
            DirectoryCommand::CreateLog { name, partitions, replication_factor, settings, internal }
        }
        Some(schema) => DirectoryCommand::CreateTypedLog {
            name,
            partitions,
            replication_factor,
            settings,
            internal,
            schema,
        },
    }
}

fn unexpected(answer: &impl std::fmt::Debug) -> ApiError {
    let message = format!("the Obelisk gave an unexpected answer: {answer:?}; please report it");
    ApiError::new(ErrorCode::Internal, message)
}
