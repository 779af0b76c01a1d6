//! A file for each API: decodes the request, handles it, and encodes the response.

pub(crate) mod acls;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod api_versions;
pub(crate) mod client_quotas;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_topics;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
pub(crate) mod describe_topic_partitions;
pub(crate) mod elect_leaders;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod scram_credentials;
pub(crate) mod shares;
pub(crate) mod sync_group;
pub(crate) mod transactions;

mod admin;
mod authorized_operations;
mod configs;
mod leader_hints;

use pyralog_model::PartitionId;
use pyralog_shen::LogMetadata;

/// The partition `index` of `log`, if it exists.
pub(crate) fn partition_id(log: Option<&LogMetadata>, index: i32) -> Option<PartitionId> {
    let log = log?;
    let index = u32::try_from(index).ok()?;
    (index < log.partitions).then(|| PartitionId::new(log.number.0, index))
}
