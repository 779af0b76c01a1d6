//! The requests of one caller. Each checks its rights, so no listener can forget that.

use crate::admin::{SettingChanges, ShareStart, check_source};
use crate::queue::LockOwner;
use crate::settings::{DEAD_LOG_KEY, START_KEY, invalid};
use crate::shard::members::{ShareHeartbeat, ShareHeartbeatResult};
use crate::shard::requests::{GroupReport, GroupRequest, ShardReply};
use crate::shard::state::own_letters;
use crate::shares::{Shares, unexpected_reply};
use crate::worker::ShareWorker;
use futures::future::join_all;
use pyralog_access::Caller;
use pyralog_api::{DiscardedRecords, GroupListEntry, ShareGroupDetails};
use pyralog_groups::check_group_name;
use pyralog_model::{ApiError, CLUSTER_NAME, ErrorCode, LogName, Operation, Remedy, ResourceType};
use pyralog_shen::LogMetadata;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most bytes of a member's id, its client id and its rack.
const NAME_BYTES_MAX: usize = 255;

/// Share groups, as one caller may use them.
pub struct ShareSession {
    pub(crate) shares: Shares,
    pub(crate) caller: Caller,
}

impl ShareSession {
    /// A new owner of locks, for the partitions that this node leads.
    ///
    /// # Errors
    /// `forbidden`, `group-name-invalid`.
    pub fn worker(&self, group: &str) -> Result<ShareWorker, ApiError> {
        self.check_group(Operation::Read, group)?;
        Ok(ShareWorker::new(&self.shares, group, LockOwner(self.shares.entropy.next_u64())))
    }

    /// The first member creates the group. A log is assigned only after the group's start in it is durable.
    ///
    /// # Errors
    /// `group-exists` if a consumer group has the name; `not-supported` if a node prevents the feature level.
    pub async fn heartbeat(
        &self,
        group: &str,
        mut heartbeat: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResult, ApiError> {
        self.check_group(Operation::Read, group)?;
        check_heartbeat(&mut heartbeat)?;
        heartbeat
            .logs
            .iter()
            .flatten()
            .try_for_each(|log| self.caller.check(Operation::Describe, ResourceType::Log, log))?;
        if heartbeat.epoch == 0 {
            self.shares.create(group, None).await?;
        }
        let send = async || match self
            .shares
            .ask_group(group, GroupRequest::Heartbeat(heartbeat.clone()))
            .await
        {
            Ok(ShardReply::Heartbeat { result, lacks_starts }) => Ok((result, lacks_starts)),
            Err(error) if error.code == ErrorCode::GroupNotFound => Ok((
                if heartbeat.epoch < 0 {
                    ShareHeartbeatResult::Left
                } else {
                    ShareHeartbeatResult::UnknownMember
                },
                Vec::new(),
            )),
            other => Err(other.err().unwrap_or_else(unexpected_reply)),
        };
        let (result, lacks_starts) = send().await?;
        if lacks_starts.is_empty() {
            return Ok(result);
        }
        for error in join_all(lacks_starts.iter().map(|log| self.shares.subscribe(group, log)))
            .await
            .into_iter()
            .filter_map(Result::err)
        {
            if error.code.remedy() == Remedy::GiveUp {
                return Err(error);
            }
            tracing::warn!(group, %error, "a share group cannot begin in a log yet; the next heartbeat tries again");
        }
        Ok(send().await?.0)
    }

    /// Creates a group with these settings, and stores its start in these logs. The same request can be repeated.
    /// By default it begins at the start of each log, so that it skips no record before its first worker comes.
    ///
    /// # Errors
    /// `group-exists`, `setting-invalid`, `log-not-found`.
    pub async fn create(
        &self,
        group: &str,
        mut settings: BTreeMap<String, String>,
        logs: &[String],
    ) -> Result<(), ApiError> {
        self.check_group(Operation::Read, group)?;
        check_log_count(logs.len())?;
        for log in logs {
            self.readable_log(log)?;
            check_source(log)?;
            if settings.get(DEAD_LOG_KEY).is_some_and(|it| it.trim() == log) {
                return Err(own_letters(group, log));
            }
        }
        let replaces_all = !settings.is_empty();
        if replaces_all {
            self.check_group(Operation::AlterConfigs, group)?;
        }
        let mut stored = self.shares.report(group, false).await?.stored;
        let default = (!stored.exists).then(|| "earliest".to_owned());
        let start = settings.remove(START_KEY).or(stored.settings.remove(START_KEY)).or(default);
        if !stored.exists && logs.is_empty() && start.as_deref().map(str::trim) == Some("latest") {
            return Err(invalid(format!(
                "with {START_KEY}=latest, the group would skip the records before its first take; \
                 name its logs with --log or \"logs\""
            )));
        }
        settings.extend(start.map(|start| (START_KEY.to_owned(), start)));
        let values = Vec::from_iter(settings.into_iter().map(|(key, value)| (key, Some(value))));
        let settings =
            (!values.is_empty()).then_some((SettingChanges { values, replaces_all }, &self.caller));
        self.shares.create(group, settings).await?;
        for log in logs {
            self.shares.subscribe(group, log).await?;
        }
        Ok(())
    }

    /// The settings that were given. The group need not exist.
    ///
    /// # Errors
    /// `forbidden`; the shard is not available.
    pub async fn settings(&self, group: &str) -> Result<BTreeMap<String, String>, ApiError> {
        self.check_group(Operation::DescribeConfigs, group)?;
        Ok(self.shares.report(group, false).await?.stored.settings)
    }

    /// Changes all of these settings or none. The group need not exist yet.
    ///
    /// # Errors
    /// `setting-invalid`; `forbidden`, also for the logs of dead letters.
    pub async fn configure(
        &self,
        group: &str,
        changes: SettingChanges,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        self.check_group(Operation::AlterConfigs, group)?;
        self.shares.configure(group, changes, &self.caller, validate_only).await
    }

    /// Deletes a group without members.
    ///
    /// # Errors
    /// `group-not-found`, `group-not-empty`.
    pub async fn delete(&self, group: &str, keeps_settings: bool) -> Result<(), ApiError> {
        self.check_group(Operation::Delete, group)?;
        self.shares.delete(group, keeps_settings).await
    }

    /// Sets the starts of a group without members, and forgets all that it has done in these partitions.
    ///
    /// # Errors
    /// `group-not-empty`, `log-not-found`, `partition-not-found`.
    pub async fn reset(
        &self,
        group: &str,
        log: &str,
        starts: &[ShareStart],
    ) -> Result<(), ApiError> {
        self.check_group(Operation::Read, group)?;
        self.shares.reset(group, &*self.readable_log(log)?, starts).await
    }

    /// For each start, the unfinished and dead records before it. A reset discards them.
    /// The counts are unknown in a partition that needs a reset.
    ///
    /// # Errors
    /// `group-not-found`, `log-not-found`; a partition is not available.
    pub async fn discarded_by_reset(
        &self,
        group: &str,
        log: &str,
        starts: &[ShareStart],
    ) -> Result<Vec<Option<DiscardedRecords>>, ApiError> {
        self.check_group(Operation::Read, group)?;
        self.shares.records_before(group, &*self.readable_log(log)?, starts).await
    }

    /// Deletes the state of a group without members in one log.
    ///
    /// # Errors
    /// `group-not-found`, `group-not-empty`; `log-not-found` if the group does not read the log.
    pub async fn delete_offsets(&self, group: &str, log: &str) -> Result<(), ApiError> {
        self.check_group(Operation::Delete, group)?;
        self.caller.check(Operation::Read, ResourceType::Log, log)?;
        self.shares.unsubscribe(group, log).await
    }

    /// Offers the dead records of a group again. Returns their number.
    ///
    /// # Errors
    /// `group-not-found`. After `timeout`, some records may have been retried.
    pub async fn retry(&self, group: &str) -> Result<u64, ApiError> {
        self.check_group(Operation::Read, group)?;
        let report = self.shares.existing(group, true).await?;
        let mut with_dead = report.queues.iter().filter(|it| it.dead + it.dying > 0);
        with_dead
            .try_for_each(|it| self.caller.check(Operation::Read, ResourceType::Log, &it.log))?;
        self.shares.retry(&report).await
    }

    /// The group with its members, but without partitions.
    ///
    /// # Errors
    /// `group-not-found`.
    pub async fn describe_members(&self, group: &str) -> Result<ShareGroupDetails, ApiError> {
        self.check_group(Operation::Describe, group)?;
        Ok(self.without_partitions(self.shares.existing(group, false).await?))
    }

    /// Like `describe_members`, for all groups that the caller may see.
    ///
    /// # Errors
    /// A shard is not available.
    pub async fn describe_all_members(&self) -> Result<Vec<ShareGroupDetails>, ApiError> {
        let reports = self.shares.list(false, false).await?.into_iter();
        let visible = reports.filter(|it| self.caller.may_see(ResourceType::Group, &it.name));
        Ok(visible.map(|it| self.without_partitions(it)).collect())
    }

    /// The group, without the logs that the caller may not see.
    ///
    /// # Errors
    /// `group-not-found`.
    pub async fn describe(
        &self,
        group: &str,
        with_ages: bool,
    ) -> Result<ShareGroupDetails, ApiError> {
        self.check_group(Operation::Describe, group)?;
        let report = self.shares.existing(group, true).await?;
        Ok(self.visible(self.shares.describe(vec![report], with_ages).await.remove(0)))
    }

    /// Like `describe`, for all groups that the caller may see.
    ///
    /// # Errors
    /// A shard is not available.
    pub async fn describe_all(&self, with_ages: bool) -> Result<Vec<ShareGroupDetails>, ApiError> {
        let mut reports = self.shares.list(false, true).await?;
        reports.retain(|it| self.caller.may_see(ResourceType::Group, &it.name));
        Ok(self
            .shares
            .describe(reports, with_ages)
            .await
            .into_iter()
            .map(|it| self.visible(it))
            .collect())
    }

    /// Lists the share groups that the caller may see.
    /// If `is_local` is true, the list has only the groups in the shards that this node leads.
    ///
    /// # Errors
    /// A shard is not available.
    pub async fn list(&self, is_local: bool) -> Result<Vec<GroupListEntry>, ApiError> {
        let sees_all = self.caller.may_see(ResourceType::Cluster, CLUSTER_NAME);
        let reports = self.shares.list(is_local, false).await?.into_iter();
        let visible =
            reports.filter(|it| sees_all || self.caller.may_see(ResourceType::Group, &it.name));
        Ok(visible.map(|it| GroupListEntry::of_share_group(it.name, it.members.len())).collect())
    }

    /// The names that have settings, also if no such group exists.
    ///
    /// # Errors
    /// A shard is not available.
    pub async fn list_configured(&self) -> Result<Vec<String>, ApiError> {
        let reports = self.shares.list_stored(false, false).await?.into_iter();
        let names = reports.filter(|it| !it.stored.settings.is_empty()).map(|it| it.name);
        Ok(names.filter(|it| self.caller.may_see(ResourceType::Group, it)).collect())
    }

    pub(crate) fn check_group(&self, operation: Operation, group: &str) -> Result<(), ApiError> {
        self.caller.check(operation, ResourceType::Group, group)?;
        check_group_name(group)
            .map_err(|error| ApiError::new(ErrorCode::GroupNameInvalid, error.to_string()))
    }

    pub(crate) fn readable_log(&self, name: &str) -> Result<Arc<LogMetadata>, ApiError> {
        self.caller.check(Operation::Read, ResourceType::Log, name)?;
        self.shares.shen.view().log(name).ok_or_else(|| {
            match self.shares.shen.view().may_lack_logs() {
                true => ApiError::unavailable("this node's copy of the directory"),
                false => ApiError::new(
                    ErrorCode::LogNotFound,
                    format!("there is no log '{}'", name.escape_debug()),
                ),
            }
        })
    }

    fn without_partitions(
        &self,
        GroupReport { name, stored, members, .. }: GroupReport,
    ) -> ShareGroupDetails {
        self.visible(ShareGroupDetails {
            name,
            settings: stored.settings,
            members,
            ..Default::default()
        })
    }

    fn visible(&self, mut group: ShareGroupDetails) -> ShareGroupDetails {
        let sees_settings =
            self.caller.may(Operation::DescribeConfigs, ResourceType::Group, &group.name);
        group.restrict(sees_settings, |log| self.caller.may_see(ResourceType::Log, log));
        group
    }
}

/// Also removes the names that no log can have.
fn check_heartbeat(heartbeat: &mut ShareHeartbeat) -> Result<(), ApiError> {
    let ShareHeartbeat { member, epoch, rack, logs, client_id, .. } = heartbeat;
    client_id.truncate(client_id.floor_char_boundary(NAME_BYTES_MAX));
    let cause = if member.is_empty()
        || member.len().max(rack.as_ref().map_or(0, String::len)) > NAME_BYTES_MAX
    {
        format!("a member needs an id, and its id and rack have at most {NAME_BYTES_MAX} bytes")
    } else if *epoch < -1 {
        "the member epoch must be at least -1".to_owned()
    } else if *epoch == 0 && logs.is_none() {
        "the first heartbeat must name the topics".to_owned()
    } else {
        check_log_count(logs.as_ref().map_or(0, |it| it.len()))?;
        logs.iter_mut().for_each(|logs| logs.retain(|log| log.parse::<LogName>().is_ok()));
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::RequestInvalid, cause))
}

fn check_log_count(count: usize) -> Result<(), ApiError> {
    let message = || format!("a share group reads at most {} logs", ShareHeartbeat::LOGS_MAX);
    if count > ShareHeartbeat::LOGS_MAX {
        Err(ApiError::new(ErrorCode::RequestInvalid, message()))
    } else {
        Ok(())
    }
}
