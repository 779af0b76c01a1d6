//! Changes the settings of logs. The reconciler applies them to the running partitions.

use super::Administration;
use super::logs::{MinimumOrigin, apply_on_trial};
use futures::future::BoxFuture;
use pyralog_directory::{Directory, DirectoryCommand, FeatureLevel, LogEntry};
use pyralog_model::{
    ApiError, ErrorCode, LogMark, LogNumber, LogSettings, MIN_IN_SYNC_REPLICAS, RegistryOwner,
    Schema, SettingError,
};
use std::time::Duration;

/// A change of rights reaches all nodes and their open connections within this time.
const RULES_DELAY: Duration = Duration::from_secs(1);

/// A key and its new value. `None` restores the node's default.
type Change = (String, Option<String>);

impl Administration {
    /// Changes the given settings, or only checks whether it could. Returns all settings as they
    /// are then. Of an internal log, only `min.insync.replicas` can be changed.
    ///
    /// # Errors
    /// `setting-invalid`; then no setting is changed.
    pub fn alter_settings(
        &self,
        number: LogNumber,
        changes: Vec<Change>,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<LogSettings, ApiError>> {
        Box::pin(async move {
            let _one_at_a_time = self.altering.lock().await;
            let log = match !changes.is_empty() && changes.iter().all(suits_internal_log) {
                true => self.view.log_by_number(number)?,
                false => self.changeable(number)?,
            };
            self.change_settings(number, log.settings.clone(), &changes, validate_only).await
        })
    }

    /// Like `alter_settings`, but all other settings get the node's defaults. Only the durability,
    /// the sources and the marks stay, because users cannot change them.
    pub fn replace_settings(
        &self,
        number: LogNumber,
        changes: Vec<Change>,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<LogSettings, ApiError>> {
        Box::pin(async move {
            let _one_at_a_time = self.altering.lock().await;
            let log = self.changeable(number)?;
            let durability = log.settings.durability;
            let mut defaults =
                LogSettings { durability, ..self.view.settings.log_settings.clone() };
            defaults.add_sources(log.settings.sources()).map_err(invalid_setting)?;
            defaults.copy_marks(&log.settings);
            self.change_settings(number, defaults, &changes, validate_only).await
        })
    }

    /// Stores the current number of partitions as that before the first split, unless one is stored.
    pub(crate) async fn keep_first_shards(&self, number: LogNumber) -> Result<(), ApiError> {
        self.update_settings(number, |log| {
            log.settings.set_first_shards(log.settings.first_shards().unwrap_or(log.partitions));
        })
        .await
    }

    /// Stores the settings as `update` leaves them, if it changes them.
    pub(super) async fn update_settings(
        &self,
        number: LogNumber,
        update: impl FnOnce(&mut LogEntry),
    ) -> Result<(), ApiError> {
        let _one_at_a_time = self.altering.lock().await;
        let present = self.view.log_by_number(number)?;
        let mut log = LogEntry::clone(&present);
        update(&mut log);
        if log.settings == present.settings {
            return Ok(());
        }
        self.propose(DirectoryCommand::AlterLog { number, settings: log.settings }).await.map(drop)
    }

    /// Adds or removes a mark, if the feature level has marks.
    pub(super) async fn set_mark(
        &self,
        number: LogNumber,
        mark: LogMark,
        is_set: bool,
    ) -> Result<(), ApiError> {
        match self.stores_marks() {
            true => self.update_settings(number, |log| log.settings.set_mark(mark, is_set)).await,
            false => Ok(()),
        }
    }

    /// Makes the readers of a log need the right to read `source`. Call it before records of `source` are copied
    /// there. It does nothing while a node of an earlier release is in the cluster.
    ///
    /// # Errors
    /// The Obelisks cannot be reached.
    pub fn add_source<'a>(
        &'a self,
        name: &'a str,
        source: &'a str,
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let change = || self.change_for_source(name, source);
            if change()?.is_none() {
                return Ok(());
            }
            let one_at_a_time = self.altering.lock().await;
            if let Some(command) = change()? {
                self.propose(command).await?;
            }
            drop(one_at_a_time);
            if self.view.hub.directory().access().is_used() {
                tokio::time::sleep(RULES_DELAY).await;
            }
            Ok(())
        })
    }

    /// `None` if the log needs no change. It also stores the sources of `source`, which may be deleted first.
    fn change_for_source(
        &self,
        name: &str,
        source: &str,
    ) -> Result<Option<DirectoryCommand>, ApiError> {
        let directory = self.view.hub.directory();
        let log = self.view.log(name).ok_or_else(|| ApiError::unavailable("the log for copies"))?;
        let mut added = directory.sources_of(source);
        added.insert(source);
        // The name `LOG.dead` shows its source.
        added.retain(|other| *other != name && name.strip_suffix(".dead") != Some(*other));
        let (number, mut settings) = (log.number, log.settings.clone());
        settings.add_sources(added).map_err(invalid_setting)?;
        let is_needed =
            settings != log.settings && directory.supported_level() >= FeatureLevel::LOG_SOURCES;
        Ok(is_needed.then_some(DirectoryCommand::AlterLog { number, settings }))
    }

    /// Stores who writes to the log `_schemas`. Pyralog's registry keeps all records, and others need compaction.
    ///
    /// # Errors
    /// `not-supported` if a node prevents the feature level; the Obelisks cannot be reached.
    pub async fn set_registry_owner(
        &self,
        number: LogNumber,
        owner: RegistryOwner,
    ) -> Result<(), ApiError> {
        let _one_at_a_time = self.altering.lock().await;
        let mut settings = self.view.log_by_number(number)?.settings.clone();
        let changes: &[_] = match (settings.registry_owner(), owner) {
            (_, RegistryOwner::Pyralog) => {
                &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
            }
            (RegistryOwner::Pyralog, _) => &[("cleanup.policy", "compact")],
            _ => &[],
        };
        settings.set_registry_owner(owner);
        let changes = Vec::from_iter(
            changes.iter().map(|(key, value)| (key.to_string(), Some(value.to_string()))),
        );
        self.change_settings(number, settings, &changes, false).await.map(drop)
    }

    async fn change_settings(
        &self,
        number: LogNumber,
        mut settings: LogSettings,
        changes: &[Change],
        validate_only: bool,
    ) -> Result<LogSettings, ApiError> {
        let defaults = &self.view.settings.log_settings;
        for (key, value) in changes {
            let changed = match value {
                Some(value) => settings.set(key, value),
                None => settings.reset(key, defaults),
            };
            changed.map_err(invalid_setting)?;
        }
        let log = self.view.log_by_number(number)?;
        check_iceberg_schema(&settings, log.schema.as_ref())?;
        if !log.settings.is_tiered() {
            self.check_bucket_for(&settings).await?;
        }
        let given =
            changes.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?)));
        let replicas = self.view.log_by_number(number)?.replication_factor;
        check_min_in_sync(given, replicas)?;
        let origin = match changes.iter().any(|change| is_min_in_sync(change) && change.1.is_some())
        {
            true => MinimumOrigin::Request,
            false => MinimumOrigin::NodeDefault,
        };
        let settings = self.storable_settings(settings, replicas, origin);
        let command = DirectoryCommand::AlterLog { number, settings: settings.clone() };
        apply_on_trial(&mut Directory::clone(&self.view.hub.directory()), &command)?;
        if !validate_only {
            self.propose(command).await?;
            // The reconciler does this too, but maybe after the caller's next append.
            self.view.registry.apply_settings(&self.view.hub);
        }
        Ok(settings)
    }
}

fn invalid_setting(error: SettingError) -> ApiError {
    ApiError::new(ErrorCode::SettingInvalid, error.to_string())
}

/// The other settings of internal logs are part of their formats.
pub(super) fn suits_internal_log(change: &Change) -> bool {
    is_min_in_sync(change) || change.0 == "segment.bytes"
}

fn is_min_in_sync((key, _): &Change) -> bool {
    key == MIN_IN_SYNC_REPLICAS
}

/// Refuses a `min.insync.replicas` that a log with this number of copies could never reach. The
/// node's default may be greater: such a log then needs all of its copies.
///
/// # Errors
/// `setting-invalid`.
pub(super) fn check_min_in_sync<'a>(
    mut given: impl Iterator<Item = (&'a str, &'a str)>,
    copies: u16,
) -> Result<(), ApiError> {
    let is_too_great = |(key, value): (&str, &str)| {
        key == MIN_IN_SYNC_REPLICAS && value.trim().parse().is_ok_and(|wanted: u16| wanted > copies)
    };
    match given.any(is_too_great) {
        false => Ok(()),
        true => {
            let message = format!(
                "'{MIN_IN_SYNC_REPLICAS}' is greater than the number of copies of the log, {copies}"
            );
            Err(ApiError::new(ErrorCode::SettingInvalid, message))
        }
    }
}

pub(super) fn check_iceberg_schema(
    settings: &LogSettings,
    schema: Option<&Schema>,
) -> Result<(), ApiError> {
    if settings.is_iceberg_table() && schema.is_none() {
        let message =
            "'pyralog.iceberg' needs a log with a schema; give it one with --schema first";
        return Err(ApiError::new(ErrorCode::SettingInvalid, message));
    }
    Ok(())
}
