//! Begins restores: adds the logs and counters of a catalog to the directory.

use super::ChosenPoint;
use super::listing::{ListingStep, missing_steps};
use crate::backups::Backups;
use pyralog_directory::{
    BackupCommand, Directory, DirectoryCommand, FeatureLevel, LogEntry, PartitionAssignment,
    RestoreSource, RestoreStage, ScramMechanism,
};
use pyralog_model::{
    ApiError, ClusterId, ErrorCode, LogMark, LogName, LogNumber, LogSettings, RegistryOwner,
    SCHEMAS_LOG,
};
use pyralog_shen::UploadOrder;
use pyralog_tier::{BackupCatalog, RestorePoint, RestoreTarget};

/// New logs skip this many numbers. Groups and actors may name logs that the last catalog lacks.
const SKIPPED_LOGS: u64 = 1_000;

/// A log to be restored.
#[derive(Debug, Clone)]
pub struct RestoreLog {
    /// Its name in the backup.
    pub name: LogName,
    /// The name of the new log.
    pub new_name: LogName,
    /// The cluster that had it. `None` for this one.
    pub cluster: Option<ClusterId>,
    /// Leaves out what was appended later, in milliseconds since 1970.
    pub until_ms: Option<i64>,
    /// Takes a deleted log, also if another one has its name now.
    pub is_deleted: bool,
    /// Takes no restore point, although the log can then end within a transaction.
    pub is_newest: bool,
    /// Goes on although the ids of schemas in the other cluster mean other schemas here.
    pub accepts_other_schemas: bool,
}

/// A restore of a log that has begun.
#[derive(Debug, Clone, Default)]
pub struct BegunLogRestore {
    /// `None` if it takes the uploaded records up to the requested time.
    pub point: Option<ChosenPoint>,
    /// What the operator must check.
    pub warning: Option<String>,
}

impl Backups {
    /// Begins to restore a log. Does nothing if the same restore is running.
    ///
    /// # Errors
    /// `log-not-found`, `log-exists`; the errors of the bucket and of the creation of a log.
    pub async fn restore_log(&self, request: RestoreLog) -> Result<BegunLogRestore, ApiError> {
        let RestoreLog {
            name,
            new_name,
            cluster,
            until_ms,
            is_deleted,
            is_newest,
            accepts_other_schemas,
        } = request;
        if name.is_internal() || new_name.is_internal() {
            return Err(ApiError::new(
                ErrorCode::LogNameInvalid,
                "the cluster's own logs are restored only by `pyralog restore`",
            ));
        }
        self.tier.connection().await?;
        let own = self.shen.view().cluster_id();
        let cluster = cluster.unwrap_or(own);
        if cluster == own
            && let Err(error) = self.save_catalog().await
        {
            tracing::warn!(%error, "a restore uses the last list of logs that was saved");
        }
        let catalog = self.catalog_of(cluster).await?;
        let directory = self.directory();
        let entry = catalog.find_log(name.as_str(), until_ms, is_deleted).ok_or_else(|| {
            let kind = if is_deleted { "deleted log" } else { "log" };
            ApiError::new(
                ErrorCode::LogNotFound,
                format!("the backup has no {kind} '{name}'; `pyralog backup list` shows its logs"),
            )
        })?;
        let mut source =
            RestoreSource { cluster, log: entry.number, until_ms, is_whole_cluster: false };
        if let Some(existing) = directory.log(&new_name) {
            return match directory.log_restore(existing.number) {
                Some(running)
                    if self.is_same_restore(running.source, source, is_newest).await? =>
                {
                    Ok(BegunLogRestore::default())
                }
                _ => Err(ApiError::new(
                    ErrorCode::LogExists,
                    format!(
                        "there is a log '{new_name}' already; give the restored one another name with --as"
                    ),
                )),
            };
        }
        let mut warnings = Vec::from_iter(check_is_backed_up(entry, &catalog)?);
        if !directory.continues_cluster(cluster) {
            self.wait_until_ids_are_past(source, entry, &catalog).await?;
            if new_name.as_str() == SCHEMAS_LOG && !accepts_other_schemas {
                self.shen.view().check_no_retired_schema_ids().await?;
            } else if name.as_str() != SCHEMAS_LOG && new_name.as_str() != SCHEMAS_LOG {
                let compared = self.compare_schemas(cluster, &catalog, accepts_other_schemas);
                warnings.extend(compared.await?);
            }
        }
        if entry.settings.requires_schemas() && name != new_name {
            warnings.push(format!("the log has pyralog.schema.required, so new values need a schema of the subject {new_name}-value"));
        }
        let horizon_ms = self
            .clock
            .wall()
            .0
            .saturating_sub_unsigned(self.options.delete_delay.as_millis() as u64);
        if until_ms.is_some_and(|until_ms| until_ms < horizon_ms) {
            warnings.push("the time lies more than tier_delete_delay back, so the log can lack records that were removed since".to_owned());
        }
        // The catalog notes a deletion late if the bucket was away, and the node has restarted meanwhile.
        if !is_deleted && catalog.find_log(name.as_str(), None, false) != Some(entry) {
            warnings.push(format!(
                "several logs have had this name; this is the deleted one with the number {}",
                entry.number.0
            ));
        }
        let mut is_served = false;
        if cluster == own {
            let report =
                self.shen.admin().order_uploads(Some(entry.number), UploadOrder::Upload).await;
            is_served = report.is_healthy(entry);
        }
        let mut point = None;
        if !is_newest {
            match self.choose_log_point(source, entry, &catalog, is_served).await {
                // A restore must also work during an upgrade.
                Err(error) if error.code == ErrorCode::NotSupported => {
                    warnings.push(format!("transactions can be incomplete; {error}"));
                }
                chosen => point = chosen?,
            }
        }
        source.until_ms = point.map(|it| it.time_ms).or(until_ms);
        let had_readers = directory.continues_cluster(cluster)
            && (name == new_name || catalog.deleted.iter().any(|log| log.entry.name == new_name));
        if had_readers {
            warnings.extend(self.enable_origins().await?);
        }
        let mut entry = LogEntry { name: new_name, ..entry.clone() };
        if entry.name != name {
            warnings.extend(keep_rules_of(&directory, &name, &mut entry)?);
        }
        if entry.name.as_str() != SCHEMAS_LOG {
            entry.settings.set_registry_owner(RegistryOwner::Clients);
        }
        if entry.settings.has_mark(LogMark::Mirrored) && entry.settings.promoted_ms().is_none() {
            entry.settings.set_promoted_ms(self.pharaoh.lane().time_after_ids_ms().await);
        }
        // Compaction may be the mistake that the restore is to undo.
        let policy = until_ms.map(|_| "cleanup.policy");
        for key in ["retention.ms", "retention.bytes"].into_iter().chain(policy) {
            entry.settings.reset(key, &LogSettings::default()).expect("the key is known");
        }
        self.shen.admin().add_restored_log(entry, source).await?;
        Ok(BegunLogRestore { point, warning: (!warnings.is_empty()).then(|| warnings.join(". ")) })
    }

    /// A restore with a point has the time of that point, not the requested one.
    async fn is_same_restore(
        &self,
        running: RestoreSource,
        requested: RestoreSource,
        is_newest: bool,
    ) -> Result<bool, ApiError> {
        let may_have_chosen = !is_newest
            && running == RestoreSource { until_ms: running.until_ms, ..requested }
            && requested.until_ms.is_none_or(|until_ms| running.until_ms <= Some(until_ms));
        Ok(running == requested
            || may_have_chosen && self.chosen_log_point(running).await?.is_some())
    }

    /// A restore must also work during an upgrade. It then gives a new log, as in earlier releases.
    async fn enable_origins(&self) -> Result<Option<String>, ApiError> {
        match self
            .shen
            .admin()
            .require_level(FeatureLevel::LOG_ORIGINS, "keeping their positions")
            .await
        {
            Err(error) if error.code == ErrorCode::NotSupported => {
                Ok(Some(format!("triggers and groups will process this log again; {error}")))
            }
            raised => raised.map(|()| None),
        }
    }

    /// Begins to restore a cluster into this one. Does nothing if that has begun or ended already. Returns `None`
    /// if it takes all uploaded records.
    ///
    /// # Errors
    /// `request-invalid` if this cluster is not new, or the bucket lacks the other one.
    pub async fn restore_cluster(
        &self,
        source: ClusterId,
        target: RestoreTarget,
    ) -> Result<Option<ChosenPoint>, ApiError> {
        let point = match self.directory().cluster_restore() {
            Some((begun, _)) if begun == source => self.choose(source, target).await?,
            _ => self.begin_cluster_restore(source, target).await?,
        };
        let Some(point) = point else { return Ok(None) };
        Ok(Some(self.describe_point(source, target, &point).await))
    }

    async fn begin_cluster_restore(
        &self,
        source: ClusterId,
        target: RestoreTarget,
    ) -> Result<Option<RestorePoint>, ApiError> {
        if source == self.shen.view().cluster_id() {
            let message = "this is the id of the cluster that was asked; name the old one, and ask a new cluster";
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        self.tier.connection().await?;
        let catalog = self.catalog_of(source).await?;
        if catalog.logs.is_empty() && catalog.counters.is_empty() {
            let message = format!(
                "cluster {source} has no logs and no counters; `pyralog backup list` shows the others"
            );
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        let is_newer = catalog
            .access
            .iter()
            .flat_map(|it| it.users().values())
            .any(|it| it.verifiers.contains_key(&ScramMechanism::NormalisedSha256))
            || !(catalog.origins.is_empty()
                && catalog.lost_commits.is_empty()
                && catalog.revocations.is_empty());
        if is_newer && self.directory().supported_level() < FeatureLevel::LOG_ORIGINS {
            self.shen.admin().require_level(FeatureLevel::LOG_ORIGINS, "this backup").await?;
        }
        let point = self.choose(source, target).await?;
        let logs = point.as_ref().map_or(&catalog.logs, |point| &point.logs);
        if self.directory().supported_level() < FeatureLevel::LONG_COMMANDS
            && logs.iter().any(|log| log.settings.need_level_8() || needs_long_command(source, log))
        {
            self.shen.admin().require_level(FeatureLevel::LONG_COMMANDS, "this backup").await?;
        }
        let next_log = point.iter().map(|it| it.next_log).fold(catalog.next_log, Ord::max);
        let last_log = LogNumber(next_log.0.saturating_add(SKIPPED_LOGS));
        let (admin, level) = (self.shen.admin(), self.directory().supported_level());
        admin.change_backup(BackupCommand::BeginClusterRestore { source, last_log }).await?;
        // The internal logs may have records that only the latest release can read.
        admin.require_level(level, "a restore").await.map(|()| point)
    }

    /// Adds what the restore of a cluster still lacks.
    pub(crate) async fn continue_listing(&self) -> Result<(), ApiError> {
        let Some((cluster, RestoreStage::Listing)) = self.directory().cluster_restore() else {
            return Ok(());
        };
        let (catalog, mut point) =
            (self.catalog_of(cluster).await?, self.chosen_point(cluster).await?);
        if let Some((point, log)) =
            point.as_mut().zip(self.chosen_later_schemas(cluster, &catalog).await?)
        {
            point.logs.retain(|it| it.number != log.number);
            point.logs.push(log.clone());
        }
        let (admin, age_ms) = (self.shen.admin(), self.catalog_age_ms(cluster).await?);
        for step in missing_steps(&self.directory(), catalog, point, age_ms) {
            match step {
                ListingStep::Log(log) => {
                    let (until_ms, is_whole_cluster) = (None, true);
                    let source =
                        RestoreSource { cluster, log: log.number, until_ms, is_whole_cluster };
                    admin.add_restored_log(*log, source).await?;
                }
                ListingStep::Backup(command) => admin.change_backup(command).await?,
                ListingStep::Properties(changes) => admin.set_properties(changes).await?,
                ListingStep::Mirror(command) => admin.change_mirror(command).await?,
                ListingStep::Access(changes) => admin.change_access(&changes).await?,
            }
        }
        Ok(())
    }

    /// By the bucket's clock, because the clocks of new machines can be wrong.
    async fn catalog_age_ms(&self, cluster: ClusterId) -> Result<i64, ApiError> {
        let versions = self.tier.bucket.cluster(cluster).catalogs().versions().await?;
        let now_ms = self.folder().time_ms(self.shen.view().node()).await?;
        Ok(versions.last().map_or(0, |newest| now_ms - newest.written_ms))
    }
}

/// True if the command that restores a log is long, even without the nodes of its partitions.
fn needs_long_command(cluster: ClusterId, log: &LogEntry) -> bool {
    let source = RestoreSource { cluster, log: log.number, until_ms: None, is_whole_cluster: true };
    let (entry, assignment) = (Box::new(log.clone()), PartitionAssignment::Spread(Vec::new()));
    DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, assignment, source }).is_long()
}

/// Makes the readers of a log that gets another name need the right to read the old one. Returns a note on that.
fn keep_rules_of(
    directory: &Directory,
    old: &LogName,
    copy: &mut LogEntry,
) -> Result<Option<String>, ApiError> {
    let has_rules = directory.access().rules().next().is_some();
    // A restore must also work during an upgrade. With rules, its command then names the node that prevents it.
    if has_rules || directory.supported_level() >= FeatureLevel::LOG_SOURCES {
        let added = copy.settings.add_sources([old.as_str()]);
        added.map_err(|error| ApiError::new(ErrorCode::SettingInvalid, error.to_string()))?;
    }
    Ok(has_rules.then(|| format!("readers of '{}' also need the right to read '{old}'", copy.name)))
}

/// Returns a warning if only the first records of the log were uploaded.
fn check_is_backed_up(log: &LogEntry, catalog: &BackupCatalog) -> Result<Option<String>, ApiError> {
    let Some(setting) = log.settings.backup_obstacle() else { return Ok(None) };
    if catalog.manifests.keys().any(|id| id.log == log.number) {
        return Ok(Some(format!("the backup may lack the records since the log got {setting}")));
    }
    let message = format!("log '{}' has {setting}, so its records are not backed up", log.name);
    Err(ApiError::new(ErrorCode::RequestInvalid, message))
}
