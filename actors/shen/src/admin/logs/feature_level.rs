//! Raises the feature level of the cluster at the first use of a feature that needs it.

use super::Administration;
use futures::future::BoxFuture;
use pyralog_directory::{BackupCommand, Directory, DirectoryCommand, FeatureLevel, PropertyChange};
use pyralog_model::{ApiError, ErrorCode, LogNumber, LogSettings, Schema};

/// The origin of a log's `min.insync.replicas` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum MinimumOrigin {
    Request,
    NodeDefault,
}

impl Administration {
    /// Raises the level if the command needs that.
    ///
    /// # Errors
    /// `not-supported` names a node that prevents it. `request-invalid` if no level is enough.
    pub(super) async fn raise_level_for(&self, command: &DirectoryCommand) -> Result<(), ApiError> {
        command.check_length()?;
        let level = command.required_level();
        if level <= self.view.hub.directory().level() {
            return Ok(());
        }
        self.raise_level(level).await.map_err(|error| explain(command, error))
    }

    /// A cluster that never had a log has no data to take back to an earlier release. So it begins with
    /// the highest level that all of its nodes support.
    pub(super) async fn raise_level_of_new_cluster(&self) {
        let directory = self.view.hub.directory();
        if begins_with_higher_level(&directory)
            && let Err(error) = self.raise_level(directory.supported_level()).await
        {
            tracing::debug!(%error, "the new cluster keeps its feature level");
        }
    }

    /// Raises the level to the highest one that all nodes support. Returns the new level.
    ///
    /// # Errors
    /// `not-supported` names a node that prevents the next level.
    pub fn raise_level_to_latest(&self) -> BoxFuture<'_, Result<FeatureLevel, ApiError>> {
        Box::pin(async move {
            let directory = self.view.hub.directory();
            if directory.level() < FeatureLevel::LATEST {
                self.raise_level(
                    directory.supported_level().max(FeatureLevel(directory.level().0 + 1)),
                )
                .await?;
            }
            Ok(self.view.hub.directory().level())
        })
    }

    /// Raises the level to `level`, if it is lower.
    ///
    /// # Errors
    /// `not-supported` names the feature, and a node that prevents it.
    pub fn require_level<'a>(
        &'a self,
        level: FeatureLevel,
        feature: &'a str,
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            if self.view.hub.directory().level() >= level {
                return Ok(());
            }
            self.raise_level(level).await.map_err(|error| needs_level(feature, error))
        })
    }

    /// Raises the level to `level`, unless a node prevents it. Returns whether the cluster has that level.
    ///
    /// # Errors
    /// No Obelisk has raised it.
    pub async fn prefer_level(&self, level: FeatureLevel) -> Result<bool, ApiError> {
        match self.require_level(level, "this feature").await {
            Err(error) if error.code == ErrorCode::NotSupported => Ok(false),
            raised => raised.map(|()| true),
        }
    }

    async fn raise_level(&self, level: FeatureLevel) -> Result<(), ApiError> {
        let command = DirectoryCommand::RaiseLevel { level };
        // An Obelisk of an earlier release could not even decode the request.
        self.view.hub.directory().check(&command)?;
        self.commit(command).await?;
        tracing::info!(%level, "the feature level is raised; earlier releases cannot join any more");
        Ok(())
    }

    /// True if logs can have marks. No mark raises the level, so that a cluster can return to its earlier release.
    pub(in crate::admin) fn stores_marks(&self) -> bool {
        let directory = self.view.hub.directory();
        let is_new = begins_with_higher_level(&directory);
        FeatureLevel::LOG_MARKS
            <= if is_new { directory.supported_level() } else { directory.level() }
    }

    /// While the level cannot be raised, `TIMESTAMPTZ` means `TIMESTAMP`, as in earlier releases.
    pub(super) fn storable_schema(&self, schema: Schema) -> Schema {
        let (directory, level) = (self.view.hub.directory(), FeatureLevel(2));
        if !schema.has_later_type() || directory.level() >= level {
            return schema;
        }
        let Err(error) = directory.check(&DirectoryCommand::RaiseLevel { level }) else {
            return schema;
        };
        tracing::warn!(%error, "a column gets the type TIMESTAMP instead of TIMESTAMPTZ");
        schema.with_first_level_types()
    }

    /// The settings that a log with this number of replicas stores.
    ///
    /// The first level cannot store how values were written, nor `min.insync.replicas=1`. They are
    /// dropped instead of raising the level if the log then behaves in the same way. The minimum is also
    /// dropped if it is only the node's default and the level cannot be raised, so that logs can be
    /// created during an upgrade.
    pub(in crate::admin) fn storable_settings(
        &self,
        settings: LogSettings,
        replicas: u16,
        origin: MinimumOrigin,
    ) -> LogSettings {
        let (directory, level) = (self.view.hub.directory(), FeatureLevel::of_settings(&settings));
        let is_supported = level <= directory.level() || begins_with_higher_level(&directory);
        if is_supported || settings.later_feature().is_some() {
            return settings;
        }
        let plain = settings.clone().with_first_level_entries();
        if plain.fit_first_level() {
            return plain;
        }
        let without = LogSettings { min_in_sync_replicas: 0, ..plain };
        if without.min_in_sync(replicas.into()) == settings.min_in_sync(replicas.into()) {
            return without;
        }
        match directory.check(&DirectoryCommand::RaiseLevel { level }) {
            Err(error) if origin == MinimumOrigin::NodeDefault => {
                tracing::warn!(%error, "a log gets min.insync.replicas=2 instead of the configured 1");
                without
            }
            _ => settings,
        }
    }
}

/// True if the cluster never had a log, and all of its nodes support a higher level.
fn begins_with_higher_level(directory: &Directory) -> bool {
    let level = directory.supported_level();
    directory.next_log_number() == LogNumber(1)
        && directory.level() < level
        && directory.check(&DirectoryCommand::RaiseLevel { level }).is_ok()
}

/// Applies a command to a copy of the directory, as `Administration::propose` would apply it to the cluster.
pub(in crate::admin) fn apply_on_trial(
    trial: &mut Directory,
    command: &DirectoryCommand,
) -> Result<(), ApiError> {
    let level = command.required_level();
    if level > trial.level() {
        let raised = trial.apply(trial.last_index() + 1, &DirectoryCommand::RaiseLevel { level });
        raised.map_err(|error| explain(command, error.into()))?;
    }
    trial.apply(trial.last_index() + 1, command)?;
    Ok(())
}

/// Adds the feature to the reason why the level cannot be raised.
fn explain(command: &DirectoryCommand, error: ApiError) -> ApiError {
    let feature = match command {
        _ if command.is_long() => "a schema or another change of more than 64 KiB",
        DirectoryCommand::CancelMoves { .. } => "cancelling a move",
        DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. })
            if entry.settings.has_sources() =>
        {
            "a log with the rules of another one"
        }
        DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. })
            if entry.settings.need_level_8() =>
        {
            "this backup"
        }
        DirectoryCommand::Backup(_) => "the bucket",
        DirectoryCommand::Mirror(_) => "a mirror",
        DirectoryCommand::Access(_) if command.required_level() > FeatureLevel::ACCESS => {
            "a revocation, or a password that SASLprep changes,"
        }
        DirectoryCommand::Access(_) => "a user, a rule or a quota",
        DirectoryCommand::SetProperties { changes } => match changes.first() {
            Some(PropertyChange::Drained(..)) => "draining a node",
            _ => "a setting of the cluster",
        },
        DirectoryCommand::CreateLog { settings, .. }
        | DirectoryCommand::CreateTypedLog { settings, .. }
        | DirectoryCommand::CreateLocalLog { settings, .. }
        | DirectoryCommand::CreatePlacedLog { settings, .. }
        | DirectoryCommand::AlterLog { settings, .. }
            if !settings.fit_first_level() =>
        {
            let minimum = "min.insync.replicas=1 for a log with three or more copies";
            settings.later_feature().unwrap_or(minimum)
        }
        _ => "TIMESTAMPTZ",
    };
    needs_level(feature, error)
}

fn needs_level(feature: &str, error: ApiError) -> ApiError {
    if error.code != ErrorCode::NotSupported {
        return error;
    }
    let message = format!("{feature} needs a higher feature level: {}", error.message);
    ApiError::new(error.code, message)
}
