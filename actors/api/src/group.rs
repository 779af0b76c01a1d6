//! The documents of `/v1/groups`.

use serde::{Deserialize, Serialize};

/// `GET /v1/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupList {
    /// Sorted by name.
    pub groups: Vec<GroupListEntry>,
}

/// A group in a [`GroupList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupListEntry {
    /// Its name.
    pub name: String,
    /// `Empty`, `PreparingRebalance`, `CompletingRebalance`, `Reconciling`, `Stable` or `Dead`.
    pub state: String,
    /// `classic`, `consumer` if the coordinator assigns the partitions, or `share`.
    #[serde(default = "classic")]
    pub group_type: String,
    /// `consumer`, or another type. Empty if the group only has offsets.
    pub protocol_type: String,
    /// The number of members.
    pub member_count: usize,
}

impl GroupListEntry {
    /// The entry of a share group.
    pub fn of_share_group(name: String, member_count: usize) -> GroupListEntry {
        let state = if member_count == 0 { "Empty" } else { "Stable" }.to_owned();
        GroupListEntry {
            name,
            state,
            group_type: "share".to_owned(),
            protocol_type: "share".to_owned(),
            member_count,
        }
    }
}

/// Earlier releases have only classic groups, and do not name the type.
fn classic() -> String {
    "classic".to_owned()
}

/// `GET /v1/groups/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupDetails {
    /// The same fields as in the list.
    #[serde(flatten)]
    pub summary: GroupListEntry,
    /// Each rebalance increases it. For the type `consumer` it is the group epoch.
    pub generation: i32,
    /// The assignor that all members support, such as `range`. Empty if the group has no members.
    pub assignor: String,
    /// The id of the member that assigns the partitions of a classic group.
    pub leader: Option<String>,
    /// The members, as of now.
    pub members: Vec<GroupMember>,
    /// The committed offsets, by log and partition. Partitions without an offset are included.
    pub offsets: Vec<GroupOffset>,
    /// Only a share group has it. Such a group has no offsets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<crate::ShareGroupDetails>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMember {
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// The `client.id` of the client.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The assigned partitions. Empty while a classic group rebalances, and if the assignor does not
    /// use Kafka's format.
    pub assigned: Vec<AssignedLog>,
}

/// The partitions of one log that are assigned to a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedLog {
    /// The name of the log.
    pub log: String,
    /// In ascending order.
    pub partitions: Vec<u32>,
}

/// The committed offset of a group in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    /// The name of the log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// The offset of the next record to read. `null` if no offset was committed.
    pub committed: Option<i64>,
    /// The text that the client committed with the offset.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
    /// The high watermark. `null` if the partition is not available.
    pub end: Option<u64>,
    /// The number of records that the group has not read, without deleted records.
    pub lag: Option<u64>,
    /// An upper bound of the records that the log has removed before the group read them. `null` if that is unknown.
    pub expired_max: Option<u64>,
    /// The id of the member to which the partition is assigned.
    pub member: Option<String>,
}

/// `POST /v1/groups/{name}/offsets`: sets the offsets of a group. The group must have no members. If
/// it does not exist, it is created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResetOffsetsRequest {
    /// The name of the log.
    pub log: String,
    /// The default is all partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<Vec<u32>>,
    /// The new offsets.
    pub to: ResetTarget,
    /// Returns the new offsets, but does not commit them.
    #[serde(default)]
    pub dry_run: bool,
}

/// The target of a reset. An offset outside of the log is replaced by the nearest end of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "'to' is \"earliest\", \"latest\", an offset, {\"timestamp\": MILLISECONDS} or {\"shift\": RECORDS}"
)]
pub enum ResetTarget {
    /// An end of the log.
    End(ResetLogEnd),
    /// This offset.
    Offset(u64),
    /// An offset that the node computes for each partition.
    Lookup(ResetLookup),
}

/// An end of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ResetLogEnd {
    /// The offset of the oldest record.
    Earliest,
    /// The high watermark.
    Latest,
}

/// An offset that the node computes for each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ResetLookup {
    /// The first record with this timestamp or a later one, in milliseconds since 1970.
    Timestamp(i64),
    /// The committed offset plus this number, which can be negative.
    Shift(i64),
}

/// The response to a [`ResetOffsetsRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetOffsetsResponse {
    /// The group.
    pub group: String,
    /// The name of the log.
    pub log: String,
    /// If true, nothing was committed.
    pub dry_run: bool,
    /// In the order of their numbers.
    pub partitions: Vec<ResetPartition>,
}

/// A partition in a [`ResetOffsetsResponse`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetPartition {
    /// The number of the partition.
    pub partition: u32,
    /// The committed offset before the reset.
    pub before: Option<i64>,
    /// The committed offset after the reset.
    pub after: u64,
    /// What a share group loses. Absent for a consumer group, and if the partition needs a reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discarded: Option<crate::DiscardedRecords>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_targets_are_encoded_and_errors_list_them() {
        let targets = [
            (ResetTarget::End(ResetLogEnd::Earliest), r#""earliest""#),
            (ResetTarget::End(ResetLogEnd::Latest), r#""latest""#),
            (ResetTarget::Offset(17), "17"),
            (
                ResetTarget::Lookup(ResetLookup::Timestamp(1_357_000_000_000)),
                r#"{"timestamp":1357000000000}"#,
            ),
            (ResetTarget::Lookup(ResetLookup::Shift(-5)), r#"{"shift":-5}"#),
        ];
        for (target, json) in targets {
            assert_eq!(serde_json::to_string(&target).unwrap(), json);
            assert_eq!(serde_json::from_str::<ResetTarget>(json).unwrap(), target);
        }
        for invalid in [r#""end""#, "-1", "1.5", "null", r#"{"shift":"a"}"#, r#"{"by":1}"#] {
            let error = serde_json::from_str::<ResetTarget>(invalid).unwrap_err().to_string();
            assert!(error.contains("\"earliest\", \"latest\", an offset"), "{invalid}: {error}");
        }
    }
}
