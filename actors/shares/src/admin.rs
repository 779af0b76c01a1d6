//! Creates, changes, resets and deletes share groups. The caller has checked the rights on the group.

use crate::leaders::{LeaderReply, LeaderRequest, main_error};
use crate::partition::QueueKey;
use crate::queue::stored::QueueState;
use crate::settings::{DEAD_LOG_KEY, FirstRecord, GivenSettings, ShareSettings, invalid};
use crate::shard::requests::{GroupReport, GroupRequest, ShardReply};
use crate::shard::state::no_group;
use crate::shares::{SHARE_STATE_LOG, Shares, unexpected_reply};
use pyralog_access::Caller;
use pyralog_directory::FeatureLevel;
use pyralog_model::{
    ApiError, CleanupPolicy, CleanupSettings, Durability, ErrorCode, LOG_BATCH_BYTES_MAX, LogName,
    LogSettings, Offset, Operation, PartitionId, ResourceType,
};
use pyralog_shen::{CreateLog, LogMetadata, Watermarks};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A new leader reads at least one whole segment.
const SEGMENT_BYTES: u64 = 16 << 20;

/// A change of settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingChanges {
    /// `None` restores the default.
    pub values: Vec<(String, Option<String>)>,
    /// True if all other settings get their defaults.
    pub replaces_all: bool,
}

/// The new start of a group in one partition. An offset outside of the log means the nearest end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStart {
    /// The number of the partition.
    pub partition: u32,
    /// The first offset that is offered.
    pub offset: u64,
}

impl SettingChanges {
    pub(crate) fn applied_to(self, settings: GivenSettings) -> GivenSettings {
        let mut settings = if self.replaces_all { GivenSettings::new() } else { settings };
        for (key, value) in self.values {
            match value {
                Some(value) => settings.insert(key, value),
                None => settings.remove(&key),
            };
        }
        settings
    }
}

impl Shares {
    /// The report of a group that need not exist.
    pub(crate) async fn report(
        &self,
        group: &str,
        with_queues: bool,
    ) -> Result<GroupReport, ApiError> {
        if self.shard_count()? == 0 {
            return Ok(GroupReport { name: group.to_owned(), ..GroupReport::default() });
        }
        match self.ask_group(group, GroupRequest::Describe { with_queues }).await? {
            ShardReply::Groups(mut reports) if reports.len() == 1 => Ok(reports.remove(0)),
            _ => Err(unexpected_reply()),
        }
    }

    pub(crate) async fn existing(
        &self,
        group: &str,
        with_queues: bool,
    ) -> Result<GroupReport, ApiError> {
        Some(self.report(group, with_queues).await?)
            .filter(|it| it.stored.exists)
            .ok_or_else(|| no_group(group))
    }

    /// Without settings, a group that exists is no error.
    pub(crate) async fn create(
        &self,
        group: &str,
        settings: Option<(SettingChanges, &Caller)>,
    ) -> Result<(), ApiError> {
        if let Some((changes, author)) = &settings {
            self.check_changes(group, changes, author).await?;
        }
        self.create_state_log().await?;
        self.names.set_reserved(group, true).await?;
        self.ask_group(
            group,
            GroupRequest::Create(settings.map(|(changes, author)| (changes, author.to_stored()))),
        )
        .await?;
        self.keep_name(group).await
    }

    /// Reserves the name of a new group again, because a deletion may have released it. A consumer group that was quicker keeps it.
    async fn keep_name(&self, group: &str) -> Result<(), ApiError> {
        let reserved = self.names.set_reserved(group, true).await;
        if reserved.as_ref().is_err_and(|it| it.code == ErrorCode::GroupExists) {
            self.ask_group(group, GroupRequest::Delete { keeps_settings: true }).await?;
        }
        reserved
    }

    /// The group need not exist yet.
    pub(crate) async fn configure(
        &self,
        group: &str,
        changes: SettingChanges,
        author: &Caller,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        self.check_changes(group, &changes, author).await?;
        if validate_only && self.shard_count()? == 0 {
            return Ok(());
        }
        self.create_state_log().await?;
        self.ask_group(
            group,
            GroupRequest::Configure { changes, author: author.to_stored(), validate_only },
        )
        .await?;
        self.refresh(group).await;
        Ok(())
    }

    /// A mistaken request must create nothing.
    async fn check_changes(
        &self,
        group: &str,
        changes: &SettingChanges,
        author: &Caller,
    ) -> Result<(), ApiError> {
        let report = self.report(group, false).await?;
        let earlier = ShareSettings::parse(&report.stored.settings).ok().and_then(|it| it.dead_log);
        let settings = ShareSettings::parse(&changes.clone().applied_to(report.stored.settings))?;
        if let Some(target) =
            settings.dead_log.filter(|_| changes.values.iter().any(|(key, _)| key == DEAD_LOG_KEY))
        {
            report
                .logs
                .iter()
                .try_for_each(|log| author.check(Operation::Read, ResourceType::Log, log))?;
            // The readers of that log will need the right to read the logs of this group.
            if self.check_dead_log(author, &target)?.is_some() && earlier.as_ref() != Some(&target)
            {
                author.check(Operation::AlterConfigs, ResourceType::Log, target.as_str())?;
            }
        }
        Ok(())
    }

    async fn create_state_log(&self) -> Result<(), ApiError> {
        if self.log.shards().is_some() {
            return Ok(());
        }
        self.shen.admin().require_level(FeatureLevel::SHARE_GROUPS, "a share group").await?;
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            max_message_bytes: LOG_BATCH_BYTES_MAX,
            scarab_ids: false,
            key_index: false,
            cleanup: CleanupSettings { policy: CleanupPolicy::Compact, ..Default::default() },
            ..LogSettings::default()
        };
        self.log.create_with_shards(settings).await
    }

    pub(crate) async fn delete(&self, group: &str, keeps_settings: bool) -> Result<(), ApiError> {
        let deleted = self.ask_group(group, GroupRequest::Delete { keeps_settings }).await;
        match deleted {
            Ok(_) => self.refresh(group).await,
            // An earlier deletion may have ended before it released the name.
            Err(ref error) if error.code == ErrorCode::GroupNotFound => {}
            Err(error) => return Err(error),
        }
        match self.names.set_reserved(group, false).await {
            Err(error) if error.code == ErrorCode::GroupNotFound => deleted.map(drop),
            Ok(()) if self.report(group, false).await?.stored.exists => self.keep_name(group).await,
            released => released,
        }
    }

    /// Stores where a group begins in a log, unless that is stored. In a log that does not exist yet, it begins at the start.
    pub(crate) async fn subscribe(&self, group: &str, log: &str) -> Result<(), ApiError> {
        let report = self.existing(group, false).await?;
        check_source(log)?;
        if report.logs.iter().any(|it| it == log) {
            return Ok(());
        }
        let first = ShareSettings::parse(&report.stored.settings)?.first_record;
        let ids =
            Vec::from_iter(self.shen.view().log(log).iter().flat_map(|it| it.partition_ids()));
        let mut starts = Vec::new();
        for (id, watermarks) in ids.iter().zip(self.all_nodes.records().offsets(&ids).await) {
            if first != FirstRecord::Earliest || watermarks.is_ok() {
                starts.push((id.partition.0, self.first_state(*id, watermarks?, first).await?));
            }
        }
        self.ask_group(group, GroupRequest::Subscribe { log: log.to_owned(), starts })
            .await
            .map(drop)
    }

    async fn first_state(
        &self,
        id: PartitionId,
        watermarks: Watermarks,
        first: FirstRecord,
    ) -> Result<QueueState, ApiError> {
        let start = match first {
            FirstRecord::Earliest => watermarks.log_start,
            FirstRecord::Latest => watermarks.stable,
            FirstRecord::NotOlderThan(age) => {
                let time_ms = self
                    .clock
                    .wall()
                    .0
                    .saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX))
                    .max(0);
                self.all_nodes
                    .records()
                    .offset_at_time(id, time_ms)
                    .await?
                    .unwrap_or(watermarks.stable)
            }
        };
        Ok(QueueState::starting_at(id.log, watermarks.epoch, start))
    }

    /// Creates a missing group.
    pub(crate) async fn reset(
        &self,
        group: &str,
        log: &LogMetadata,
        starts: &[ShareStart],
    ) -> Result<(), ApiError> {
        let ids =
            Vec::from_iter(starts.iter().map(|it| PartitionId::new(log.number.0, it.partition)));
        let mut states = Vec::new();
        for (start, watermarks) in starts.iter().zip(self.all_nodes.records().offsets(&ids).await) {
            let Watermarks { log_start, high, epoch, .. } = watermarks?;
            states.push((
                start.partition,
                QueueState::starting_at(
                    log.number,
                    epoch,
                    Offset(start.offset).min(high).max(log_start),
                ),
            ));
        }
        self.create(group, None).await?;
        let report = self.report(group, true).await?;
        if !report.stored.has_members {
            self.subscribe(group, log.name.as_str()).await?;
        }
        let sources = report.queues.iter().filter(|it| {
            it.log == log.name.as_str()
                && self.continues(PartitionId::new(log.number.0, it.partition), it.log_number)
        });
        let (log, restored_from) =
            (log.name.to_string(), sources.map(|it| it.log_number).collect());
        self.ask_group(group, GroupRequest::Reset { log, restored_from, starts: states }).await?;
        self.refresh(group).await;
        Ok(())
    }

    pub(crate) async fn unsubscribe(&self, group: &str, log: &str) -> Result<(), ApiError> {
        self.ask_group(group, GroupRequest::Unsubscribe { log: log.to_owned() }).await?;
        self.refresh(group).await;
        Ok(())
    }

    /// Offers the dead records of a group again. Returns their number.
    pub(crate) async fn retry(&self, report: &GroupReport) -> Result<u64, ApiError> {
        // A queue may not have stored yet that its last letters are written.
        let retries =
            report.queues.iter().filter(|it| it.dead + it.dying > 0).filter_map(|queue| {
                let log = self
                    .shen
                    .view()
                    .log(&queue.log)
                    .filter(|it| queue.partition < it.partitions)?;
                let id = PartitionId::new(log.number.0, queue.partition);
                Some((id, LeaderRequest::Retry(QueueKey { group: report.name.clone(), id })))
            });
        let (mut count, mut errors) = (0, Vec::new());
        for reply in self.change_queues(retries.collect()).await {
            match reply {
                Ok(LeaderReply::Retried(retried)) => count += retried,
                other => errors.push(other.err().unwrap_or_else(unexpected_reply)),
            }
        }
        match main_error(errors) {
            None => Ok(count),
            Some(error) if count == 0 => Err(error),
            Some(error) => {
                let message = format!(
                    "dead records that are offered again: {count}; but a partition has failed: {}",
                    error.message
                );
                Err(ApiError::new(ErrorCode::Timeout, message))
            }
        }
    }

    /// A queue that does not hear this finds the change at its next check or write.
    async fn refresh(&self, group: &str) {
        self.ask_all(LeaderRequest::Refresh(group.to_owned())).await;
    }

    /// `None` if the log is missing, and the author may create it.
    fn check_dead_log(
        &self,
        author: &Caller,
        name: &LogName,
    ) -> Result<Option<Arc<LogMetadata>>, ApiError> {
        author.check(Operation::Write, ResourceType::Log, name.as_str())?;
        self.shen.view().directory().check_not_mirrored(name)?;
        match self.shen.view().log(name.as_str()) {
            None => author.check_log_creation(name.as_str()).map(|()| None),
            Some(log) if log.settings.cleanup.policy.compacts() => Err(invalid(format!(
                "the log '{name}' is compacted, so it would lose dead letters with the same key"
            ))),
            Some(log) if log.settings.durability == Durability::Memory => Err(invalid(format!(
                "the log '{name}' is in memory, so a restart would lose its dead letters"
            ))),
            log => Ok(log),
        }
    }

    /// The first letter creates a missing log.
    pub(crate) async fn prepare_dead_log(
        &self,
        author: &Caller,
        name: &LogName,
    ) -> Result<Arc<LogMetadata>, ApiError> {
        if let Some(log) = self.check_dead_log(author, name)? {
            return Ok(log);
        }
        let (partitions, settings) = (Some(1), Vec::new());
        let create = CreateLog {
            name: name.clone(),
            partitions,
            replication_factor: None,
            settings,
            schema: None,
            validate_only: false,
        };
        match self.shen.admin().create_log(create).await {
            Err(error) if error.code != ErrorCode::LogExists => Err(error),
            _ => self
                .shen
                .view()
                .log(name.as_str())
                .ok_or_else(|| ApiError::unavailable("the log for dead letters")),
        }
    }
}

pub(crate) fn check_source(log: &str) -> Result<(), ApiError> {
    match log {
        SHARE_STATE_LOG => Err(invalid(format!(
            "a share group cannot read {log}, because each acknowledgement adds to it"
        ))),
        _ => Ok(()),
    }
}
