//! The members of a share group, and their partitions.
//!
//! Members share partitions, so none has to release one. Each heartbeat gets an assignment that follows from the
//! members at that moment, and nothing is stored. A member that a new leader does not know sends its logs again.

use crate::settings::ShareSettings;
use pyralog_api::{AssignedLog, ShareMember};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use twox_hash::XxHash3_64;

pub(crate) const MEMBERS_MAX: usize = 1_000;
/// The interval after a change. Further members often follow.
const SETTLING_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the topic id and the number of partitions of a log.
pub(crate) type FindLog<'a> = &'a dyn Fn(&str) -> Option<([u8; 16], u32)>;

/// The heartbeat of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareHeartbeat {
    /// The id that the client has chosen.
    pub member: String,
    /// 0 joins the group, and −1 leaves it.
    pub epoch: i32,
    /// Its `client.rack`, unless that is unchanged.
    pub rack: Option<String>,
    /// The logs that it reads, unless they are unchanged.
    pub logs: Option<BTreeSet<String>>,
    /// Its `client.id`.
    pub client_id: String,
    /// Its address.
    pub client_host: String,
}

impl ShareHeartbeat {
    /// The most logs of a group.
    pub const LOGS_MAX: usize = 1_000;
}

/// The answer to a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareHeartbeatResult {
    /// The client is a member.
    Member {
        /// It grows with each new assignment.
        epoch: i32,
        /// The time until the next heartbeat.
        interval: Duration,
        /// `None` if the client has it already.
        assignment: Option<Vec<ShareAssignment>>,
    },
    /// The member has left.
    Left,
    /// The client must join again.
    UnknownMember,
    /// The group has no room for the member.
    Full,
}

/// The partitions of one log that a member reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareAssignment {
    /// The name of the log.
    pub log: String,
    /// Its topic id.
    pub topic_id: [u8; 16],
    /// In ascending order.
    pub partitions: Vec<u32>,
}

#[derive(Debug)]
struct Member {
    profile: ShareHeartbeat,
    heard_ms: i64,
    assignment: Vec<ShareAssignment>,
}

#[derive(Debug, Default)]
pub(crate) struct Members(BTreeMap<String, Member>);

impl Members {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn has(&self, member: &str) -> bool {
        self.0.contains_key(member)
    }

    pub(crate) fn logs_of(&self, member: &str) -> Option<&BTreeSet<String>> {
        self.0.get(member)?.profile.logs.as_ref()
    }

    pub(crate) fn reads(&self, log: &str) -> bool {
        self.0.values().any(|it| it.profile.logs.as_ref().is_some_and(|logs| logs.contains(log)))
    }

    /// The number of logs that all members name.
    pub(crate) fn subscriptions(&self) -> usize {
        self.0.values().map(|it| it.profile.logs.as_ref().map_or(0, BTreeSet::len)).sum()
    }

    /// `find_log` must find only the logs whose start offsets are stored.
    pub(crate) fn heartbeat(
        &mut self,
        now_ms: i64,
        settings: &ShareSettings,
        mut heartbeat: ShareHeartbeat,
        find_log: FindLog<'_>,
    ) -> ShareHeartbeatResult {
        let (id, known_epoch, is_complete) =
            (heartbeat.member.clone(), heartbeat.epoch, heartbeat.logs.is_some());
        let assignment = match self.0.remove(&id) {
            _ if known_epoch < 0 => return ShareHeartbeatResult::Left,
            None if !is_complete => return ShareHeartbeatResult::UnknownMember,
            None if self.len() >= MEMBERS_MAX => return ShareHeartbeatResult::Full,
            None => None,
            Some(Member { profile, assignment, .. }) => {
                heartbeat.epoch = known_epoch.max(profile.epoch);
                (heartbeat.logs, heartbeat.rack) =
                    (heartbeat.logs.or(profile.logs), heartbeat.rack.or(profile.rack));
                Some(assignment)
            }
        };
        let logs = heartbeat.logs.iter().flatten();
        let assigned = Vec::from_iter(
            logs.filter_map(|log| self.assign(now_ms, settings, &id, log, find_log)),
        );
        let is_changed = assignment.as_ref() != Some(&assigned);
        heartbeat.epoch = heartbeat.epoch.saturating_add(is_changed.into());
        let result = ShareHeartbeatResult::Member {
            epoch: heartbeat.epoch,
            interval: settings.heartbeat_interval.min(if is_changed {
                SETTLING_INTERVAL
            } else {
                Duration::MAX
            }),
            assignment: (is_complete || heartbeat.epoch != known_epoch).then(|| assigned.clone()),
        };
        self.0.insert(id, Member { profile: heartbeat, heard_ms: now_ms, assignment: assigned });
        result
    }

    /// Each partition gets a member, and each member a partition. A silent member does not count, so its partitions
    /// have other members long before its session ends.
    fn assign(
        &self,
        now_ms: i64,
        settings: &ShareSettings,
        id: &str,
        log: &str,
        find_log: FindLog<'_>,
    ) -> Option<ShareAssignment> {
        let (topic_id, partitions) = find_log(log)?;
        let others = self.0.iter().filter(|(_, it)| {
            now_ms - it.heard_ms <= silence_ms_max(settings)
                && it.profile.logs.as_ref().is_some_and(|it| it.contains(log))
        });
        let (before, count) = others.fold((0, 1), |(before, count), (other, _)| {
            (before + u32::from(other.as_str() < id), count + 1)
        });
        // The first member does not get the extra partition of each log.
        let rank = (before + XxHash3_64::oneshot(log.as_bytes()) as u32 % count) % count;
        let partitions = (rank % partitions..partitions).step_by(count as usize).collect();
        Some(ShareAssignment { log: log.to_owned(), topic_id, partitions })
    }

    pub(crate) fn expire(&mut self, now_ms: i64, settings: &ShareSettings) {
        self.0.retain(|_, member| {
            now_ms - member.heard_ms <= settings.session_timeout.as_millis() as i64
        });
    }

    pub(crate) fn describe(&self) -> Vec<ShareMember> {
        let assigned = |it: &ShareAssignment| AssignedLog {
            log: it.log.clone(),
            partitions: it.partitions.clone(),
        };
        let describe = |Member { profile, assignment, .. }: &Member| ShareMember {
            member: profile.member.clone(),
            epoch: profile.epoch,
            rack: profile.rack.clone(),
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            logs: profile.logs.iter().flatten().cloned().collect(),
            assigned: assignment.iter().map(assigned).collect(),
        };
        self.0.values().map(describe).collect()
    }
}

/// A member that runs is heard within this time.
pub(crate) fn silence_ms_max(settings: &ShareSettings) -> i64 {
    2 * settings.heartbeat_interval.as_millis() as i64 + 1_000
}
