//! Follows the topics of the source: new ones, new partitions and changed settings. One Pyramid does this.

use crate::mirror::Mirror;
use crate::orders::MirrorOrder;
use crate::patterns::matches_any;
use crate::router::METADATA_INTERVAL;
use crate::schemas::{SourceSchemas, check_may_copy};
use crate::source::{OffsetKind, SourceMetadata, SourceTopic};
use crate::topic_settings::{Settings, settings_of, tombstone_ms};
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{
    Directory, MirrorEntry, MirrorStage, MirrorTable, MirroredLog, MirroredLogChange,
};
use pyralog_model::{ApiError, KEY_ORDER, LogName, Offset, SCHEMAS_LOG};
use pyralog_shen::CreateLog;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

pub(crate) const TOPICS_JOB: &str = "topics";

const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The time in the directory may be behind by this share of `delete.retention.ms`.
const COMPLETE_SHARE: i64 = 8;

pub(crate) struct TopicsJob {
    mirror: Arc<Mirror>,
    directories: watch::Receiver<Arc<Directory>>,
    /// The mirrors when the last round began.
    seen: Arc<MirrorTable>,
    schemas: SourceSchemas,
}

impl TopicsJob {
    pub(crate) fn new(mirror: Arc<Mirror>) -> TopicsJob {
        TopicsJob {
            directories: mirror.node.shen.view().watch_directory(),
            mirror,
            seen: Arc::default(),
            schemas: SourceSchemas::default(),
        }
    }
}

impl PeriodicJob for TopicsJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (mirror, mut problems) = (&self.mirror, Vec::new());
        let directory = mirror.node.directory();
        self.seen = Arc::clone(directory.mirrors());
        let mut result = Ok(());
        if mirror.node.is_maintainer() && directory.restoring_from().is_none() {
            let followed = async {
                let metadata = mirror.metadata(Duration::ZERO).await?;
                problems.extend(mirror.late_records(&metadata).await);
                mirror.follow_topics(&metadata, &mut problems).await?;
                let mut logs = directory.mirrors().logs_of(&mirror.name);
                if !logs.any(|(_, log)| log.stage.is_read_only()) {
                    return Ok(());
                }
                let compared = self
                    .schemas
                    .compare(
                        &mirror.node.shen,
                        mirror.accepts_other_schemas(),
                        &mirror.source,
                        &metadata,
                    )
                    .await;
                problems.extend(
                    compared
                        .err()
                        .map(|error| format!("the log {SCHEMAS_LOG} is not copied: {error}")),
                );
                Ok(())
            };
            result = followed.await.and(mirror.store_complete_times().await);
            problems.extend(
                result
                    .as_ref()
                    .err()
                    .map(|error| format!("new topics and settings are not copied: {error}")),
            );
        }
        mirror.set_problems(TOPICS_JOB, problems);
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(METADATA_INTERVAL)
    }

    fn pause_after_error(&self, _: &ractor::ActorProcessingErr, _: Duration) -> JobPause {
        JobPause::Exactly(RETRY_PAUSE)
    }

    async fn woken(&mut self) {
        let (seen, mirror) = (&self.seen, &self.mirror.name);
        let lacks_log = |directory: &Directory| {
            directory.mirrors().logs_of(mirror).any(|(name, log)| {
                log.stage == MirrorStage::Mirroring && directory.log(name).is_none()
            })
        };
        let _ =
            self.directories.wait_for(|it| !Arc::ptr_eq(it.mirrors(), seen) && lacks_log(it)).await;
    }
}

/// The topics that a mirror with these patterns copies, unless their names are taken.
pub(crate) fn chosen_topics<'a>(
    patterns: &[String],
    metadata: &'a SourceMetadata,
    directory: &Directory,
) -> Vec<(LogName, &'a SourceTopic)> {
    let named = metadata
        .topics
        .iter()
        .filter_map(|(name, topic)| Some((LogName::for_user(name).ok()?, topic)));
    let is_chosen = |name: &LogName| match name.as_str() {
        SCHEMAS_LOG => directory.log(name).is_none() || directory.mirrors().logs.contains_key(name),
        name => matches_any(patterns, name),
    };
    named.filter(|(name, topic)| !topic.is_internal && is_chosen(name)).collect()
}

/// The settings of `--set` that a log takes. The schemas must not expire, and a compacted log cannot be tiered.
pub(crate) fn local_settings<'a>(
    entry: &'a MirrorEntry,
    name: &LogName,
    copied: &Settings,
) -> impl Iterator<Item = (&'a String, &'a String)> + use<'a> {
    let is_schemas = name.as_str() == SCHEMAS_LOG;
    let is_compacted =
        tombstone_ms(copied).is_some() && !entry.settings.contains_key("cleanup.policy");
    let needs_whole_log = |key: &str| {
        key == "remote.storage.enable"
            || key == "pyralog.iceberg"
            || key.starts_with("local.retention.")
    };
    entry
        .settings
        .iter()
        .filter(move |(key, _)| !(is_schemas || is_compacted && needs_whole_log(key)))
}

/// The log that a mirror creates for a topic.
pub(crate) fn new_log(
    entry: &MirrorEntry,
    name: &LogName,
    partitions: u32,
    copied: &Settings,
) -> CreateLog {
    let mut settings = copied.clone();
    settings.extend(
        local_settings(entry, name, copied).map(|(key, value)| (key.clone(), value.clone())),
    );
    // After a crash, a log with less durability skips offsets.
    settings.insert("pyralog.durability".to_owned(), "fsync".to_owned());
    CreateLog {
        name: name.clone(),
        partitions: Some(partitions),
        replication_factor: entry.replication_factor,
        settings: settings.into_iter().collect(),
        schema: None,
        validate_only: false,
    }
}

impl Mirror {
    /// The failure of one topic becomes a problem, and delays no other one.
    async fn follow_topics(
        &self,
        metadata: &SourceMetadata,
        problems: &mut Vec<String>,
    ) -> Result<(), ApiError> {
        let directory = self.node.directory();
        let mut topics = chosen_topics(&self.entry.logs, metadata, &directory);
        topics.retain(|(name, topic)| match directory.mirrors().logs.get(name) {
            Some(log) if log.mirror == self.name => {
                let is_same = topic.may_have_id(log.topic_id) || directory.log(name).is_none();
                log.stage == MirrorStage::Mirroring && is_same
                    || log.stage == MirrorStage::Replacing
            }
            other => {
                let is_free = directory.log(name).is_none()
                    && other.is_none_or(|log| !log.stage.is_read_only());
                if !is_free && name.as_str() != SCHEMAS_LOG {
                    problems.push(format!(
                        "topic '{name}' is not copied, because this cluster has a log of that name"
                    ));
                }
                is_free
            }
        });
        let names: Vec<&str> = topics.iter().map(|(name, _)| name.as_str()).collect();
        for ((name, topic), settings) in
            topics.iter().zip(settings_of(&self.source, metadata, &names, &directory).await?)
        {
            let followed =
                async { self.follow_topic(metadata, name, topic, settings?.copied).await };
            problems.extend(followed.await.err().map(|error| format!("topic '{name}': {error}")));
        }
        Ok(())
    }

    async fn follow_topic(
        &self,
        metadata: &SourceMetadata,
        name: &LogName,
        topic: &SourceTopic,
        settings: Settings,
    ) -> Result<(), ApiError> {
        let (directory, shen) = (self.node.directory(), self.node.shen.for_cluster());

        let claimed = directory.mirrors().logs.get(name).filter(|log| log.mirror == self.name);
        let create = new_log(&self.entry, name, topic.partitions(), &settings);
        let (log, claimed) = match (directory.log(name), claimed) {
            (Some(log), Some(claimed)) if claimed.stage == MirrorStage::Mirroring => (log, claimed),
            // The request that has begun this was interrupted.
            (Some(log), Some(claimed)) if claimed.stage == MirrorStage::Replacing => {
                return shen.admin().delete_log(log.number).await.map(drop);
            }
            (_, Some(claimed)) if claimed.stage != MirrorStage::Mirroring => return Ok(()),
            (_, claimed) => {
                if claimed.is_none() {
                    check_may_copy(&shen, self.accepts_other_schemas(), name).await?;
                }
                shen.admin()
                    .create_log(CreateLog { validate_only: true, ..create.clone() })
                    .await?;
                let ids = (0..topic.partitions()).map(|number| (name.to_string(), number));
                let starts =
                    self.source.each_offset(metadata, ids, OffsetKind::Start).await.into_iter();
                let trimmed = starts
                    .filter(|(_, start)| *start != Ok(Offset::ZERO))
                    .map(|((_, number), _)| number);
                let new = MirroredLog {
                    topic_id: topic.id,
                    trimmed: trimmed.collect(),
                    settings,
                    complete_ms: self.node.now_ms(),
                    ..MirroredLog::new(&self.name, MirrorStage::Mirroring)
                };
                let changes = match claimed {
                    None => vec![MirroredLogChange::Claim(new)],
                    Some(_) => vec![
                        MirroredLogChange::Topic(new.topic_id, new.settings),
                        MirroredLogChange::Trimmed(new.trimmed),
                        MirroredLogChange::CompleteAt(new.complete_ms),
                    ],
                };
                self.node
                    .change_logs(
                        &self.name,
                        changes.into_iter().map(|it| (name.clone(), it)).collect(),
                    )
                    .await?;
                return shen.admin().create_log(create).await.map(drop);
            }
        };
        if log.partitions < topic.partitions() {
            shen.admin().add_partitions(log.number, topic.partitions(), false).await?;
        }
        let topic_id = if claimed.topic_id == [0; 16] { topic.id } else { claimed.topic_id };
        if (claimed.topic_id, &claimed.settings) != (topic_id, &settings) {
            // Without this step, a limit that the source has lowered would look like a local choice for a moment.
            let mut unchanged = claimed.settings.clone();
            unchanged.retain(|key, old| {
                !key.starts_with("retention.") || settings.get(key) == Some(&*old)
            });
            if unchanged != claimed.settings {
                let change = MirroredLogChange::Topic(topic_id, unchanged);
                self.node.change_logs(&self.name, vec![(name.clone(), change)]).await?;
            }
            // Only changes are copied, so that a local change holds until the source changes the same key.
            let is_changed = |key: &&str| {
                claimed.settings.get(*key) != settings.get(*key)
                    && local_settings(&self.entry, name, &settings).all(|(local, _)| local != *key)
            };
            // A source names the order of keys only while it is set.
            let keys = BTreeSet::from_iter(settings.keys().map(String::as_str).chain([KEY_ORDER]));
            let changed = keys
                .into_iter()
                .filter(is_changed)
                .map(|key| (key.to_owned(), settings.get(key).cloned()));
            let altered = shen.admin().alter_settings(log.number, changed.collect(), false).await;
            altered.map_err(|error| {
                ApiError::new(error.code, format!("its new settings do not suit the log: {error}"))
            })?;
            self.node
                .change_logs(
                    &self.name,
                    vec![(name.clone(), MirroredLogChange::Topic(topic_id, settings))],
                )
                .await?;
        }
        Ok(())
    }

    /// Tells later leaders when the logs of compacted topics were last complete.
    async fn store_complete_times(&self) -> Result<(), ApiError> {
        let (directory, now_ms) = (self.node.directory(), self.node.now_ms());
        let is_due = |log: &MirroredLog, time_ms: i64| {
            let is_old = |kept_ms: i64| time_ms - log.complete_ms > kept_ms / COMPLETE_SHARE;
            log.stage == MirrorStage::Mirroring && tombstone_ms(&log.settings).is_some_and(is_old)
        };
        let due: Vec<_> = self.logs(&directory).filter(|(_, log)| is_due(log, now_ms)).collect();
        if due.is_empty() {
            return Ok(());
        }
        let reports = self.ask_all(MirrorOrder::Report).await.partitions;
        let times: BTreeMap<_, _> = reports.into_iter().map(|it| (it.id, it.complete_ms)).collect();
        let changes = due.into_iter().filter_map(|(log, mirrored)| {
            let time_ms =
                log.partition_ids().map(|id| times.get(&id).copied().unwrap_or(0)).min()?;
            is_due(mirrored, time_ms)
                .then(|| (log.name.clone(), MirroredLogChange::CompleteAt(time_ms)))
        });
        self.node.change_logs(&self.name, changes.collect()).await
    }
}
