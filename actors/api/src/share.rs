//! The documents of share groups, under `/v1/groups/{name}`.

use super::{AssignedLog, ConsumedRecord, ErrorBody};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A share group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareGroupDetails {
    /// Its name.
    pub name: String,
    /// The settings that were given.
    pub settings: BTreeMap<String, String>,
    /// True if the caller may not see the settings, so `settings` is empty.
    #[serde(default, rename = "settings_hidden")]
    pub are_settings_hidden: bool,
    /// Its Kafka clients. Workers over HTTP are no members.
    pub members: Vec<ShareMember>,
    /// The partitions of the logs that it reads.
    pub partitions: Vec<SharePartition>,
}

impl ShareGroupDetails {
    /// Removes the logs that a caller may not see, and the settings unless it may see them.
    pub fn restrict(&mut self, sees_settings: bool, may_see_log: impl Fn(&str) -> bool) {
        if !sees_settings {
            (self.settings, self.are_settings_hidden) = (BTreeMap::new(), true);
        }
        self.partitions.retain(|it| may_see_log(&it.log));
        for member in &mut self.members {
            member.logs.retain(|log| may_see_log(log));
            member.assigned.retain(|it| may_see_log(&it.log));
        }
    }
}

/// A member of a share group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMember {
    /// The member id.
    pub member: String,
    /// It grows with each new assignment.
    pub epoch: i32,
    /// The `client.rack` of the client.
    pub rack: Option<String>,
    /// The `client.id` of the client.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The logs that it reads.
    pub logs: Vec<String>,
    /// Its partitions.
    pub assigned: Vec<AssignedLog>,
}

/// The queue of a share group in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharePartition {
    /// The name of the log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// The first offset that is not finished.
    pub start: u64,
    /// True if the group has lost its position, so that `start` means nothing. It then needs a reset.
    #[serde(default)]
    pub needs_reset: bool,
    /// The offsets that are due and have no lock, and those that were never read. `null` if the partition is not available.
    pub waiting: Option<u64>,
    /// The records that workers have.
    pub locked: u64,
    /// The records that wait for their time.
    pub delayed: u64,
    /// The records that wait for their dead letters, or for room among the dead records.
    pub dying: u64,
    /// The dead records that a retry would offer again.
    pub dead: u64,
    /// All dead letters so far.
    pub dead_letters: u64,
    /// The dead records that the log has removed, while the group had no log for dead letters.
    pub dropped: u64,
    /// The unfinished offsets that the log has removed.
    pub expired: u64,
    /// The age of the first waiting or locked record.
    pub oldest_age_ms: Option<u64>,
    /// Why the queue does not work fully.
    pub problem: Option<String>,
}

impl SharePartition {
    /// `locked` or `expired`, unless the partition is not available. They depend on its leader.
    pub fn if_available(&self, count: u64) -> Option<u64> {
        (self.waiting.is_some() || self.needs_reset).then_some(count)
    }
}

/// The records that a share group will never offer after a reset or its deletion, although no worker has accepted them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardedRecords {
    /// The offsets that are due or unread, with or without a lock.
    pub waiting: u64,
    /// The records that wait for their time.
    pub delayed: u64,
    /// The dead and the dying records.
    pub dead: u64,
    /// True if `waiting` may include the gap of a forced promotion, because the log could not be read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_upper_bound: bool,
}

/// `PUT /v1/groups/{name}`: creates a share group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CreateShareGroupRequest {
    /// Its settings.
    pub settings: BTreeMap<String, String>,
    /// The logs in which it stores its start now. In other logs it does so when a worker first asks.
    pub logs: Vec<String>,
}

/// `PATCH /v1/groups/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlterShareGroupRequest {
    /// `null` restores the default.
    pub settings: BTreeMap<String, Option<String>>,
}

/// `POST /v1/groups/{name}/take`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TakeRequest {
    /// The name of the log.
    pub log: String,
    /// The most records. The default is 1.
    pub max: Option<u32>,
    /// How long to wait for the first record. The default is 0.
    pub wait_ms: Option<u64>,
}

/// The response to a [`TakeRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeResponse {
    /// The locked records.
    pub records: Vec<LockedRecord>,
    /// How long the locks last. Absent without records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_ms: Option<u64>,
}

/// A record that a worker has locked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedRecord {
    /// Names this lock. Only the same user can use it.
    pub receipt: String,
    /// The number of this attempt, from 1.
    pub attempt: u16,
    /// The record.
    #[serde(flatten)]
    pub record: ConsumedRecord,
}

/// `POST /v1/groups/{name}/accept`, `release`, `reject` and `renew`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReceiptsRequest {
    /// The receipts of the records.
    pub receipts: Vec<String>,
    /// Only for `release`: the time until the next attempt. The default is the group's backoff.
    pub delay_ms: Option<u64>,
}

/// The response to a [`ReceiptsRequest`]. The receipts of one partition succeed or fail together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptsResponse {
    /// The number of receipts that have succeeded.
    pub acknowledged: usize,
    /// The other receipts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<String>,
    /// One of their errors: `timeout` if any of them may have had its effect. The response has the status of this error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
}

/// `POST /v1/groups/{name}/retry`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryResponse {
    /// The dead records that are offered again.
    pub retried: u64,
}
