//! Changes the settings of logs. The reconciler applies them to the running partitions.

use super::Administration;
use super::logs::{MinimumOrigin, apply_on_trial};
use crate::view::no_log;
use futures::future::BoxFuture;
use pyralog_directory::{Directory, DirectoryCommand, FeatureLevel, LogEntry};
use pyralog_model::{
    ApiError, ErrorCode, LogMark, LogNumber, LogSettings, MIN_IN_SYNC_REPLICAS, RegistryOwner,
    Schema, SettingError,
};
use std::time::Duration;

/// A change of rights reaches all nodes and their open connections within this time.
const RULES_DELAY: Duration = Duration::from_secs(1);
/// How long this node may take to learn of another node's change.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);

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
            if changes.is_empty() || !changes.iter().all(suits_internal_log) {
                self.changeable(number)?;
            }
            self.change_settings(number, |present| Ok(present.clone()), &changes, validate_only)
                .await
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
            self.changeable(number)?;
            let defaults = |present: &LogSettings| {
                let durability = present.durability;
                let mut defaults =
                    LogSettings { durability, ..self.view.settings.log_settings.clone() };
                defaults.add_sources(present.sources()).map_err(invalid_setting)?;
                defaults.copy_marks(present);
                Ok(defaults)
            };
            self.change_settings(number, defaults, &changes, validate_only).await
        })
    }

    /// Stores the current number of partitions as that before the first split, unless one is stored.
    pub(crate) async fn keep_first_shards(&self, number: LogNumber) -> Result<(), ApiError> {
        self.update_settings(number, |log, settings| {
            settings.set_first_shards(settings.first_shards().unwrap_or(log.partitions));
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Adds or removes a mark, if the feature level has marks.
    pub(super) async fn set_mark(
        &self,
        number: LogNumber,
        mark: LogMark,
        is_set: bool,
    ) -> Result<(), ApiError> {
        if self.view.log_by_number(number)?.settings.has_mark(mark) == is_set
            || !self.stores_marks()
        {
            return Ok(());
        }
        self.update_settings(number, |_, settings| {
            settings.set_mark(mark, is_set);
            Ok(())
        })
        .await
        .map(drop)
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
            let directory = self.view.hub.directory();
            let log =
                self.view.log(name).ok_or_else(|| ApiError::unavailable("the log for copies"))?;
            // The sources of `source` are stored too, because it may be deleted first.
            let mut added = directory.sources_of(source);
            added.insert(source);
            // The name `LOG.dead` shows its source.
            added.retain(|other| *other != name && name.strip_suffix(".dead") != Some(*other));
            let add = |_: &LogEntry, settings: &mut LogSettings| {
                settings.add_sources(added.iter().copied()).map_err(invalid_setting)
            };
            let mut settings = log.settings.clone();
            add(&log, &mut settings)?;
            if settings == log.settings || directory.supported_level() < FeatureLevel::LOG_SOURCES {
                return Ok(());
            }
            self.update_settings(log.number, add).await?;
            if self.view.hub.directory().access().is_used() {
                tokio::time::sleep(RULES_DELAY).await;
            }
            Ok(())
        })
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
        let changes: &[_] =
            match (self.view.log_by_number(number)?.settings.registry_owner(), owner) {
                (_, RegistryOwner::Pyralog) => &[
                    ("cleanup.policy", "delete"),
                    ("retention.ms", "-1"),
                    ("retention.bytes", "-1"),
                ],
                (RegistryOwner::Pyralog, _) => &[("cleanup.policy", "compact")],
                _ => &[],
            };
        let changes = Vec::from_iter(
            changes.iter().map(|(key, value)| (key.to_string(), Some(value.to_string()))),
        );
        let with_owner = |present: &LogSettings| {
            let mut settings = present.clone();
            settings.set_registry_owner(owner);
            Ok(settings)
        };
        self.change_settings(number, with_owner, &changes, false).await.map(drop)
    }

    /// Applies `changes` to the settings that `base` derives from the present ones.
    async fn change_settings(
        &self,
        number: LogNumber,
        base: impl Fn(&LogSettings) -> Result<LogSettings, ApiError> + Sync,
        changes: &[Change],
        validate_only: bool,
    ) -> Result<LogSettings, ApiError> {
        let update = |log: &LogEntry, settings: &mut LogSettings| {
            *settings = self.changed(log, base(settings)?, changes)?;
            Ok(())
        };
        let directory = self.view.directory();
        let (present, settings) = self.updated(&directory, number, &update)?;
        if !present.is_tiered() {
            self.check_bucket_for(&settings).await?;
        }
        let command = DirectoryCommand::AlterLog { number, settings: settings.clone() };
        apply_on_trial(&mut Directory::clone(&directory), &command)?;
        if validate_only {
            return Ok(settings);
        }
        let stored = self.update_settings(number, update).await?;
        // The reconciler does this too, but maybe after the caller's next append.
        self.view.registry.apply_settings(&self.view.hub);
        Ok(stored)
    }

    fn changed(
        &self,
        log: &LogEntry,
        mut settings: LogSettings,
        changes: &[Change],
    ) -> Result<LogSettings, ApiError> {
        let defaults = &self.view.settings.log_settings;
        for (key, value) in changes {
            let changed = match value {
                Some(value) => settings.set(key, value),
                None => settings.reset(key, defaults),
            };
            changed.map_err(invalid_setting)?;
        }
        check_iceberg_schema(&settings, log.schema.as_ref())?;
        let given =
            changes.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?)));
        check_min_in_sync(given, log.replication_factor)?;
        let origin = match changes.iter().any(|change| is_min_in_sync(change) && change.1.is_some())
        {
            true => MinimumOrigin::Request,
            false => MinimumOrigin::NodeDefault,
        };
        Ok(self.storable_settings(settings, log.replication_factor, origin))
    }

    /// Stores and returns the settings as `update` leaves them. It runs again if another node has changed them meanwhile.
    pub(super) async fn update_settings(
        &self,
        number: LogNumber,
        update: impl Fn(&LogEntry, &mut LogSettings) -> Result<(), ApiError> + Sync,
    ) -> Result<LogSettings, ApiError> {
        self.exclusively(async {
            loop {
                let directory = self.view.directory();
                let (present, settings) = self.updated(&directory, number, &update)?;
                let command = DirectoryCommand::AlterLog { number, settings: settings.clone() };
                let Err(error) = self.propose(command).await else { return Ok(settings) };
                let was_outdated = error.code == ErrorCode::SettingInvalid
                    && self.view.wait_for_current_directory(DIRECTORY_TIMEOUT).await.is_ok()
                    && self.view.log_by_number(number)?.settings != *present;
                if !was_outdated {
                    return Err(error);
                }
            }
        })
        .await
    }

    /// The settings of a log before and after `update`.
    fn updated<'a>(
        &self,
        directory: &'a Directory,
        number: LogNumber,
        update: &impl Fn(&LogEntry, &mut LogSettings) -> Result<(), ApiError>,
    ) -> Result<(&'a LogSettings, LogSettings), ApiError> {
        let log = directory.log_by_number(number).ok_or_else(|| no_log(number))?;
        let mut settings = log.settings.clone();
        update(log, &mut settings)?;
        if settings != log.settings && (self.stores_marks() || settings.need_level_8()) {
            settings.set_next_revision(&log.settings);
        }
        Ok((&log.settings, settings))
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
