//! The groups of a shard, as a state machine without I/O.
//!
//! A request changes the state at once, and adds records to `unsaved`. A crash may keep any first part of them. So a
//! parent's record is stored after its children and deleted before them, and a replay deletes the children without one.

use super::earlier::EarlierQueues;
use super::members::{FindLog, Members, ShareHeartbeat, ShareHeartbeatResult, silence_ms_max};
use super::queues::{LogQueues, ParkedKeys};
use super::records::{QueueGeneration, StateKey, StateRecord, StoredShareGroup};
use super::requests::{GroupReport, GroupRequest, ShardReply, ShardRequest};
use crate::admin::SettingChanges;
use crate::queue::QueueTime;
use crate::queue::stored::QueueState;
use crate::settings::{DEAD_LOG_KEY, ShareSettings, invalid};
use pyralog_access::StoredCaller;
use pyralog_model::{ApiError, ErrorCode, LogNumber};
use std::collections::{BTreeMap, BTreeSet};

/// The limits of one shard.
const GROUPS_MAX: usize = 10_000;
pub(super) const QUEUES_MAX: usize = 200_000;
const SUBSCRIPTIONS_MAX: usize = 100_000;
const LOGS_MAX: usize = ShareHeartbeat::LOGS_MAX;

#[derive(Debug)]
pub(super) struct ShareGroup {
    pub(super) stored: StoredShareGroup,
    pub(super) settings: ShareSettings,
    members: Members,
    /// The group had members under the previous leader.
    awaits_members: bool,
    pub(super) logs: BTreeMap<String, LogQueues>,
}

#[derive(Debug, Default)]
pub(crate) struct ShardState {
    pub(super) groups: BTreeMap<String, ShareGroup>,
    pub(super) earlier: EarlierQueues,
    pub(super) parked: ParkedKeys,
    pub(super) loaded_ms: i64,
    /// Since when the partitions of these queues are known to be deleted.
    pub(super) deleted_since_ms: BTreeMap<QueueGeneration, i64>,
    pub(crate) unsaved: Vec<StateRecord>,
}

impl ShareGroup {
    pub(super) fn new(stored: StoredShareGroup) -> Result<ShareGroup, ApiError> {
        let settings = ShareSettings::parse(&stored.settings)?;
        Ok(ShareGroup {
            awaits_members: stored.has_members,
            stored,
            settings,
            members: Members::default(),
            logs: BTreeMap::new(),
        })
    }

    /// A group keeps the names of deleted logs, so that new logs with these names begin at offset 0. At the limit, one must go.
    fn unused_log(&self, find_log: FindLog<'_>) -> Option<String> {
        let mut missing =
            self.logs.iter().filter(|(log, queues)| queues.is_empty() && find_log(log).is_none());
        missing.find(|(log, _)| !self.members.reads(log)).map(|(log, _)| log.clone())
    }

    fn reads_own_letters(&self, log: &str) -> bool {
        self.settings.dead_log.as_ref().is_some_and(|it| it.as_str() == log)
    }
}

impl ShardState {
    /// After an error, nothing has changed.
    pub(crate) fn handle(
        &mut self,
        now: QueueTime,
        request: ShardRequest,
        find_log: FindLog<'_>,
    ) -> Result<ShardReply, ApiError> {
        let (name, request) = match request {
            ShardRequest::Group(name, request) => (name, request),
            ShardRequest::List { with_queues } => {
                return Ok(ShardReply::Groups(
                    self.groups.keys().map(|name| self.report(now, name, with_queues)).collect(),
                ));
            }
        };
        match request {
            GroupRequest::Describe { with_queues } => {
                return Ok(ShardReply::Groups(vec![self.report(now, &name, with_queues)]));
            }
            GroupRequest::Heartbeat(heartbeat) => {
                return self.heartbeat(now, &name, heartbeat, find_log);
            }
            GroupRequest::Queue { log, partition, request } => {
                return self.handle_queue(now, &name, log, partition, request);
            }
            GroupRequest::Create(settings) => self.create(&name, settings)?,
            GroupRequest::Configure { changes, author, validate_only } => {
                let stored = self.configured(&name, changes, author)?;
                if !validate_only {
                    self.store(&name, stored)?;
                }
            }
            GroupRequest::Delete { keeps_settings } => self.delete(&name, keeps_settings)?,
            GroupRequest::Subscribe { log, .. } if self.group(&name)?.logs.contains_key(&log) => {}
            GroupRequest::Subscribe { log, starts } => {
                self.set_starts(&name, log, starts, &BTreeSet::new(), find_log)?
            }
            GroupRequest::Reset { log, restored_from, starts } => {
                self.check_is_empty(&name)?;
                self.set_starts(&name, log, starts, &restored_from, find_log)?;
            }
            GroupRequest::Unsubscribe { log } => {
                self.check_is_empty(&name)?;
                let queues = self
                    .group(&name)?
                    .logs
                    .remove(&log)
                    .ok_or_else(|| does_not_read(&name, &log))?;
                self.delete_log(&name, log, queues);
            }
        }
        Ok(ShardReply::Done)
    }

    /// Removes silent members.
    pub(crate) fn tick(&mut self, now: QueueTime) {
        for name in Vec::from_iter(
            self.groups
                .iter()
                .filter(|(_, it)| it.stored.has_members)
                .map(|(name, _)| name.clone()),
        ) {
            self.update_members(now, &name);
        }
    }

    pub(super) fn group(&mut self, name: &str) -> Result<&mut ShareGroup, ApiError> {
        self.groups.get_mut(name).filter(|it| it.stored.exists).ok_or_else(|| no_group(name))
    }

    fn stored(&self, name: &str) -> StoredShareGroup {
        self.groups.get(name).map(|it| it.stored.clone()).unwrap_or_default()
    }

    fn store(&mut self, name: &str, stored: StoredShareGroup) -> Result<(), ApiError> {
        let key = StateKey::Group(name.to_owned());
        if stored == self.stored(name) {
            return Ok(());
        } else if stored == StoredShareGroup::default() {
            self.groups.remove(name);
            self.unsaved.push(key.deleted());
            return Ok(());
        }
        let (record, new, count) = (key.with(&stored), ShareGroup::new(stored)?, self.groups.len());
        match self.groups.get_mut(name) {
            Some(group) => (group.stored, group.settings) = (new.stored, new.settings),
            None if count >= GROUPS_MAX => return Err(too_many(GROUPS_MAX, "share groups")),
            None => _ = self.groups.insert(name.to_owned(), new),
        }
        self.unsaved.push(record);
        Ok(())
    }

    fn create(
        &mut self,
        name: &str,
        settings: Option<(SettingChanges, StoredCaller)>,
    ) -> Result<(), ApiError> {
        let old = self.stored(name);
        let new = settings
            .map_or(Ok(old.clone()), |(changes, author)| self.configured(name, changes, author))?;
        if old.exists && old.settings != new.settings {
            let message = format!(
                "share group '{name}' exists, with other settings; see `pyralog group alter`"
            );
            return Err(ApiError::new(ErrorCode::GroupExists, message));
        }
        self.store(name, StoredShareGroup { exists: true, ..new })
    }

    fn configured(
        &self,
        name: &str,
        changes: SettingChanges,
        author: StoredCaller,
    ) -> Result<StoredShareGroup, ApiError> {
        let mut stored = self.stored(name);
        if changes.values.iter().any(|(key, _)| key == DEAD_LOG_KEY) {
            stored.letter_author = Some(author);
        }
        stored.settings = changes.applied_to(stored.settings);
        match ShareSettings::parse(&stored.settings)?.dead_log {
            None => stored.letter_author = None,
            Some(log)
                if self.groups.get(name).is_some_and(|it| it.logs.contains_key(log.as_str())) =>
            {
                return Err(own_letters(name, log.as_str()));
            }
            Some(_) => {}
        }
        Ok(stored)
    }

    fn check_is_empty(&mut self, name: &str) -> Result<(), ApiError> {
        let message = || {
            format!(
                "share group '{name}' has members; stop its consumers, or wait until their sessions end"
            )
        };
        match self.group(name)?.stored.has_members {
            true => Err(ApiError::new(ErrorCode::GroupNotEmpty, message())),
            false => Ok(()),
        }
    }

    fn delete(&mut self, name: &str, keeps_settings: bool) -> Result<(), ApiError> {
        self.check_is_empty(name)?;
        let logs = std::mem::take(&mut self.group(name)?.logs);
        let kept = if keeps_settings { self.stored(name) } else { StoredShareGroup::default() };
        self.store(name, StoredShareGroup { exists: false, ..kept })?;
        logs.into_iter().for_each(|(log, queues)| self.delete_log(name, log, queues));
        Ok(())
    }

    pub(super) fn delete_log(&mut self, name: &str, log: String, queues: LogQueues) {
        self.delete_earlier_queues(name, &log, 0..=u32::MAX, |_| true);
        self.unsaved.push(StateKey::Log(name.to_owned(), log.clone()).deleted());
        for (partition, queue) in queues {
            self.unsaved.push(StateKey::Queue(name.to_owned(), log.clone(), partition).deleted());
            self.parked.abandon(queue.generation);
        }
    }

    fn set_starts(
        &mut self,
        name: &str,
        log: String,
        starts: Vec<(u32, QueueState)>,
        restored_from: &BTreeSet<LogNumber>,
        find_log: FindLog<'_>,
    ) -> Result<(), ApiError> {
        let queues: usize =
            self.groups.values().flat_map(|it| it.logs.values()).map(|it| 1 + it.len()).sum();
        let old = self.group(name)?.logs.get(&log);
        let switched = starts.iter().filter(|(partition, new)| {
            let old = old.and_then(|it| it.get(partition));
            old.is_some_and(|it| it.state.log != new.log && it.state.next > 0)
        });
        let mut switched = BTreeSet::from_iter(switched.map(|(partition, _)| *partition));
        self.check_room_for_earlier(switched.len())?;
        let group = self.group(name)?;
        let is_new = !group.logs.contains_key(&log);
        let is_full = is_new && group.logs.len() >= LOGS_MAX;
        let unused = is_full.then(|| group.unused_log(find_log)).flatten();
        if group.reads_own_letters(&log) {
            return Err(own_letters(name, &log));
        } else if is_full && unused.is_none() {
            return Err(invalid(format!("a share group reads at most {LOGS_MAX} logs")));
        } else if is_new && queues + starts.len() >= QUEUES_MAX {
            return Err(too_many(QUEUES_MAX, "partitions of share groups"));
        }
        group.logs.entry(log.clone()).or_default();
        if let Some((unused, queues)) = unused.and_then(|it| group.logs.remove_entry(&it)) {
            self.delete_log(name, unused, queues);
        }
        for (partition, state) in starts {
            if switched.remove(&partition) {
                self.switch_queue(name, &log, partition, None);
            }
            // In this order, a crash leaves one of the two queues.
            self.replace_queue(name, &log, partition, state);
            self.delete_earlier_queues(name, &log, partition..=partition, |it| {
                restored_from.contains(&it)
            });
        }
        if is_new {
            self.unsaved.push(StateKey::Log(name.to_owned(), log).with(&()));
        }
        Ok(())
    }

    fn heartbeat(
        &mut self,
        now: QueueTime,
        name: &str,
        heartbeat: ShareHeartbeat,
        find_log: FindLog<'_>,
    ) -> Result<ShardReply, ApiError> {
        let id = heartbeat.member.clone();
        let known = self.group(name)?.members.logs_of(&id).map_or(0, |it| it.len());
        let growth = heartbeat.logs.as_ref().map_or(0, |it| it.len().saturating_sub(known));
        if (growth > 0 || !self.group(name)?.members.has(&id))
            && growth
                + self
                    .groups
                    .values()
                    .map(|it| it.members.len() + it.members.subscriptions())
                    .sum::<usize>()
                > SUBSCRIPTIONS_MAX
        {
            return Ok(ShardReply::Heartbeat {
                result: ShareHeartbeatResult::Full,
                lacks_starts: Vec::new(),
            });
        }
        let group = self.group(name)?;
        if let Some(log) = heartbeat.logs.iter().flatten().find(|log| group.reads_own_letters(log))
        {
            return Err(own_letters(name, log));
        }
        let ShareGroup { members, settings, logs, .. } = group;
        let find_started = |log: &str| find_log(log).filter(|_| logs.contains_key(log));
        let result = members.heartbeat(now.monotonic_ms, settings, heartbeat, &find_started);
        let lacks_starts = members
            .logs_of(&id)
            .into_iter()
            .flatten()
            .filter(|log| !logs.contains_key(*log))
            .cloned()
            .collect();
        self.update_members(now, name);
        Ok(ShardReply::Heartbeat { result, lacks_starts })
    }

    fn update_members(&mut self, now: QueueTime, name: &str) {
        let ShareGroup { stored, settings, members, awaits_members, .. } =
            self.groups.get_mut(name).expect("the caller has found it");
        members.expire(now.monotonic_ms, settings);
        let may_return =
            *awaits_members && now.monotonic_ms - self.loaded_ms <= silence_ms_max(settings);
        let has_members = members.len() > 0 || may_return;
        if std::mem::replace(&mut stored.has_members, has_members) != has_members {
            self.unsaved.push(StateKey::Group(name.to_owned()).with(stored));
        }
    }

    fn report(&self, now: QueueTime, name: &str, with_queues: bool) -> GroupReport {
        let Some(group) = self.groups.get(name) else {
            return GroupReport { name: name.to_owned(), ..GroupReport::default() };
        };
        let queues = group.logs.iter().filter(|_| with_queues).flat_map(|(log, queues)| {
            let current =
                queues.iter().map(|(partition, it)| (*partition, it.generation, &it.state));
            let all = current.chain(self.earlier_queues(name, log, 0..=u32::MAX));
            all.map(move |queue| self.parked.report(now, log, queue, u64::MAX))
        });
        GroupReport {
            name: name.to_owned(),
            stored: group.stored.clone(),
            members: group.members.describe(),
            logs: group.logs.keys().cloned().collect(),
            queues: queues.collect(),
        }
    }
}

pub(crate) fn no_group(name: &str) -> ApiError {
    let message = format!(
        "there is no share group '{name}'; `pyralog group create NAME --share` creates one"
    );
    ApiError::new(ErrorCode::GroupNotFound, message)
}

pub(super) fn does_not_read(name: &str, log: &str) -> ApiError {
    ApiError::new(
        ErrorCode::LogNotFound,
        format!("share group '{name}' does not read the log '{log}'"),
    )
}

pub(crate) fn own_letters(name: &str, log: &str) -> ApiError {
    invalid(format!(
        "share group '{name}' cannot both read the log '{log}' and write its dead letters there"
    ))
}

pub(super) fn too_many(limit: usize, what: &str) -> ApiError {
    invalid(format!("a shard has at most {limit} {what}; delete unused groups"))
}
