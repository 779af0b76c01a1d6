//! Counts the offsets that logs remove before a group has read them, and deletes the offsets of idle groups.
//!
//! An idle group keeps an offset while the log has that position. Afterwards it keeps it for the retention
//! time, so that the loss stays visible.
//!
//! Many clients commit only for partitions from which they have consumed. So the first commit of a member in a log also
//! stores the starts of its other partitions, and their losses count from there.

use super::GroupCoordinator;
use super::admin::deleted_offset;
use super::context::AfterWrite;
use super::input::{CallerId, CoordinatorEffect, GroupResponse, LogSizes};
use super::timers::Timer;
use crate::lost_offsets::committed_offsets;
use crate::protocol::{EmptyRuns, ExpiredOffsets, LogStart, LogStarts, TopicPartition};
use crate::record::{GroupRecord, StoredOffset};
use crate::stored_state::{StoredGroup, partitions_of};
use pyralog_model::LogNumber;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the status mentions a loss of a group that has gone on.
pub(crate) const LOSS_WARNING_TIME: Duration = Duration::from_hours(24);
/// No count begins in a log for this time after one of its partitions has given no start, because each attempt can delay a commit.
const COUNTS_PAUSE: Duration = Duration::from_secs(10);

impl GroupCoordinator {
    /// The partitions in which the losses of a group are counted.
    pub fn partitions(&self) -> BTreeSet<TopicPartition> {
        let all = self.stored.groups().flat_map(|(_, group)| group.partitions());
        BTreeSet::from_iter(all).into_iter().cloned().collect()
    }

    /// The offsets that some group has committed.
    pub fn positions(&self) -> BTreeSet<(TopicPartition, u64)> {
        let all = committed_offsets(&self.stored)
            .filter_map(|((_, partition), it)| Some((partition, u64::try_from(it.offset).ok()?)));
        BTreeSet::from_iter(all)
            .into_iter()
            .map(|(partition, next)| (partition.clone(), next))
            .collect()
    }

    /// The losses of a group in a partition, if its start shows more than are stored.
    fn new_loss(
        &self,
        (name, group): (&str, &StoredGroup),
        partition: &TopicPartition,
        starts: &LogStarts,
    ) -> Option<ExpiredOffsets> {
        let start = starts.get(partition)?;
        let stored = group.offsets.get(partition).filter(|it| is_position(it, start));
        let known = group.expired.get(partition).copied().unwrap_or_default();
        let uncounted = |offset: Option<&StoredOffset>| {
            let (next, log) =
                offset.map_or((0, Some(LogNumber(known.log))), |it| (it.offset, it.log));
            let is_of_log = log.is_none_or(|log| start.continues(log));
            Some(known.uncounted(next, start.offset)).filter(|it| is_of_log && *it > 0)
        };
        // The search for a pending commit is slow, and most partitions have no loss.
        uncounted(stored)?;
        let more = uncounted(self.context.pending_offset(name, partition).or(stored))?;
        Some(ExpiredOffsets {
            count: known.count.saturating_add(if start.is_in_memory { 0 } else { more }),
            end: start.offset,
            at_ms: self.context.now.wall.latest.0,
            log: start.log.0,
            unchecked: None,
            ..known
        })
    }

    /// Stores the new losses of a group in the partitions that `is_wanted` accepts.
    pub(super) fn store_losses(
        &mut self,
        name: &str,
        starts: &LogStarts,
        is_wanted: fn(&StoredGroup, &TopicPartition) -> bool,
    ) {
        let Some(group) = self.stored.group(name) else { return };
        let partitions = group.partitions().filter(|partition| is_wanted(group, partition));
        let records = Vec::from_iter(partitions.filter_map(|partition| {
            let checked = || {
                let known = group.expired.get(partition).filter(|it| it.unchecked.is_some())?;
                starts
                    .contains_key(partition)
                    .then_some(ExpiredOffsets { unchecked: None, ..*known })
            };
            let value = self.new_loss((name, group), partition, starts).or_else(checked)?;
            Some(expired_record(name, partition, value))
        }));
        self.write_if_any(records);
    }

    /// Keeps the offsets that a commit replaces while their partitions are silent, so that a later lookup finds the loss.
    pub(super) fn note_unchecked(&mut self, name: &str, silent: &BTreeSet<TopicPartition>) {
        let Some(group) = self.stored.group(name) else { return };
        let records = Vec::from_iter(silent.iter().filter_map(|partition| {
            let counted = group.expired.get(partition).copied();
            let (next, log) = match group.offsets.get(partition) {
                Some(stored) => (u64::try_from(stored.offset).ok()?, stored.log?.0),
                None => (0, counted?.log),
            };
            let known = counted.unwrap_or_default();
            let value = ExpiredOffsets { unchecked: Some(next), log: known.log.max(log), ..known };
            known.unchecked.is_none().then(|| expired_record(name, partition, value))
        }));
        self.write_if_any(records);
    }

    /// The partitions of these logs whose losses are not counted for a group.
    pub(super) fn uncounted_partitions(
        &self,
        name: &str,
        logs: &LogSizes,
    ) -> BTreeSet<TopicPartition> {
        let mut missing = BTreeSet::new();
        // The counts must leave room for offsets.
        if self.stored.bytes() > self.context.settings.limits.state_bytes_max / 2 {
            return missing;
        }
        let now = self.context.now.monotonic;
        for (topic, &(log, partitions)) in logs {
            if self.counts_paused_until.get(topic).is_some_and(|until| now < *until) {
                continue;
            }
            let mut is_missing = vec![true; partitions as usize];
            if let Some(group) = self.stored.group(name) {
                let committed = group.offsets.range(partitions_of(topic));
                let committed = committed.filter(|(_, it)| it.is_of(Some(log))).map(|(key, _)| key);
                let counted = group.expired.range(partitions_of(topic));
                let counted = counted.filter(|(_, it)| it.log == log.0).map(|(key, _)| key);
                for key in committed.chain(counted).filter(|key| key.partition < partitions) {
                    is_missing[key.partition as usize] = false;
                }
            }
            let absent = (0..partitions).filter(|partition| is_missing[*partition as usize]);
            missing
                .extend(absent.map(|partition| TopicPartition { topic: topic.clone(), partition }));
        }
        missing
    }

    /// Counts the losses of partitions without a committed offset from these starts on. A restored log keeps its counts.
    pub(super) fn begin_counts(
        &mut self,
        name: &str,
        starts: &LogStarts,
        silent: BTreeSet<TopicPartition>,
    ) {
        let now = self.context.now.monotonic;
        self.counts_paused_until.retain(|_, until| now < *until);
        self.counts_paused_until
            .extend(silent.into_iter().map(|it| (it.topic, now + COUNTS_PAUSE)));
        let Some(group) = self.stored.group(name) else { return };
        let records = Vec::from_iter(starts.iter().map(|(partition, start)| {
            let known =
                group.expired.get(partition).filter(|it| start.continues(LogNumber(it.log)));
            let has_position =
                group.offsets.get(partition).is_some_and(|it| is_position(it, start));
            let value = match known {
                Some(known) => ExpiredOffsets { log: start.log.0, ..*known },
                None if has_position => ExpiredOffsets::from_start(start.log, 0),
                None => ExpiredOffsets::from_start(start.log, start.offset),
            };
            expired_record(name, partition, value)
        }));
        self.write_if_any(records);
    }

    /// Stores which offsets have no records, because nothing shows that after their removal.
    pub(super) fn note_empty_runs(&mut self, runs: &EmptyRuns) {
        let records = committed_offsets(&self.stored).filter_map(|((name, partition), stored)| {
            let next = u64::try_from(stored.offset).ok()?;
            let (log, run) = runs.get(&(partition.clone(), next))?;
            let known =
                self.stored.group(name)?.expired.get(partition).copied().unwrap_or_default();
            let value =
                ExpiredOffsets { empty_start: run.start, empty_end: run.end, log: log.0, ..known };
            // After a recovery, new records can have the offsets of a known run.
            let is_news = value != known && (!run.is_empty() || known.empty_end > next);
            (is_news && stored.is_of(Some(*log)) && self.context.last_pending_write(name).is_none())
                .then(|| expired_record(name, partition, value))
        });
        let records = Vec::from_iter(records);
        self.write_if_any(records);
    }

    fn write_if_any(&mut self, records: Vec<GroupRecord>) {
        if !records.is_empty() {
            self.context.write(records, AfterWrite::Nothing);
        }
    }

    /// Checks the commits that found their partitions silent, and stores when idle groups have lost their positions.
    /// Further losses would postpone the expiry for ever.
    pub(super) fn note_losses(&mut self, starts: &LogStarts) {
        let with_counts = self.stored.groups().filter(|(_, group)| !group.expired.is_empty());
        for name in Vec::from_iter(with_counts.map(|(name, _)| name.clone())) {
            self.store_losses(&name, starts, |group, partition| {
                is_unchecked(group, partition) || !group.offsets.contains_key(partition)
            });
        }
        for (name, _) in self.idle_groups() {
            self.store_losses(&name, starts, |group, partition| {
                group.offsets.contains_key(partition)
                    && lost_at_ms(group, partition).is_none()
                    && !is_unchecked(group, partition)
            });
        }
    }

    pub(super) fn list_losses(&mut self, caller: CallerId, starts: &LogStarts) {
        let (oldest, mut losses) =
            (self.context.expiry_cutoff_ms(LOSS_WARNING_TIME), BTreeMap::new());
        for (name, group) in self.stored.groups() {
            let counts = group.partitions().filter_map(|partition| {
                let is_recent = |it: &ExpiredOffsets| {
                    it.at_ms > oldest || lost_at_ms(group, partition).is_some()
                };
                let known = || group.expired.get(partition).copied().filter(is_recent);
                Some(self.new_loss((name.as_str(), group), partition, starts).or_else(known)?.count)
            });
            let count = counts.fold(0, u64::saturating_add);
            losses.extend((count > 0).then(|| (name.clone(), count)));
        }
        self.context.respond(caller, Ok(GroupResponse::Losses(losses)));
    }

    /// The groups without members, each with the time since which it has none.
    fn idle_groups(&self) -> Vec<(String, i64)> {
        let idle = self.groups.values().filter(|group| group.is_idle() && !group.is_reserved());
        idle.map(|group| (group.name.clone(), group.since.0)).collect()
    }

    /// Deletes the expired offsets of groups without members, and groups that have nothing left.
    pub(super) fn delete_expired_offsets(&mut self) {
        let interval = self.context.settings.retention_check_interval;
        self.context.set_timer(Timer::Retention, interval);
        let oldest = self.context.expiry_cutoff_ms(self.context.settings.offsets_retention);
        self.evict_oldest_groups(oldest);
        for (name, since_ms) in self.idle_groups() {
            self.expire_group(&name, since_ms, oldest);
        }
    }

    /// Clients that make up a new group at each start would otherwise fill the coordinator for good.
    fn evict_oldest_groups(&mut self, oldest: i64) {
        let limits = &self.context.settings.limits;
        if self.groups.len() <= limits.groups_max / 4 * 3
            && self.stored.bytes() <= limits.state_bytes_max / 4 * 3
        {
            return;
        }
        let mut old =
            Vec::from_iter(self.idle_groups().into_iter().filter_map(|(name, since_ms)| {
                let commits = self.stored.group(&name)?.offsets.values().map(|offset| offset.at_ms);
                let used_ms = commits.max()?.max(since_ms);
                let is_old = used_ms <= oldest && self.context.last_pending_write(&name).is_none();
                is_old.then_some((used_ms, name))
            }));
        old.sort_unstable();
        for (_, name) in old.into_iter().take(self.groups.len().div_ceil(16)) {
            self.write_deletion(&name, None);
            self.context.effects.push(CoordinatorEffect::ReportEviction(name));
        }
    }

    /// Deletes the expired offsets of a group that is empty since `since_ms`.
    fn expire_group(&mut self, name: &str, since_ms: i64, oldest: i64) {
        if self.context.last_pending_write(name).is_some() {
            return;
        }
        let Some(group) = self.stored.group(name) else {
            self.groups.remove(name);
            return;
        };
        let expired = group.offsets.iter().filter(|(partition, offset)| {
            offset.at_ms.max(since_ms) <= oldest
                && lost_at_ms(group, partition).is_some_and(|at_ms| at_ms <= oldest)
        });
        let records =
            Vec::from_iter(expired.map(|(partition, _)| deleted_offset(name, partition.clone())));
        if records.len() == group.offsets.len() {
            self.write_deletion(name, None);
        } else if !records.is_empty() {
            self.context.write(records, AfterWrite::Nothing);
        }
    }
}

fn expired_record(name: &str, partition: &TopicPartition, value: ExpiredOffsets) -> GroupRecord {
    GroupRecord::Expired { group: name.to_owned(), partition: partition.clone(), value }
}

/// False for an offset of a deleted log of the same name.
fn is_position(offset: &StoredOffset, start: &LogStart) -> bool {
    offset.log.is_none_or(|log| start.continues(log))
}

fn is_unchecked(group: &StoredGroup, partition: &TopicPartition) -> bool {
    group.expired.get(partition).is_some_and(|known| known.unchecked.is_some())
}

/// Since when the committed offset is known to be no position in its partition.
fn lost_at_ms(group: &StoredGroup, partition: &TopicPartition) -> Option<i64> {
    let committed = group.offsets.get(partition)?;
    let Ok(next) = u64::try_from(committed.offset) else { return Some(committed.at_ms) };
    group.expired.get(partition).filter(|expired| next < expired.end).map(|expired| expired.at_ms)
}
