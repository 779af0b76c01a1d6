//! The table of the supported APIs: one row has the permission, the versions, the schema and the handler of an API.
//!
//! To add an API, write its handler and its schema, and add a row. A test asks for a recording in
//! `tests/hostile`. The schema bounds the request, so a new handler may decode it with
//! `KafkaRequest::decode` and answer with `KafkaResponse::encode`.
//!
//! The versions do not follow the `kafka_protocol` codec, which claims versions that it does not decode
//! completely.

mod row;
mod share_rows;
#[cfg(test)]
mod tests;

pub use row::SupportedApi;
pub(crate) use row::{ApiHandler, HandleRequest};

use crate::authorization::ApiPermission::{Cluster, Group, Log, Login, Nothing, TransactionalId};
use crate::handlers::*;
use crate::request_validation::schemas::{self, access, admin, groups};
use futures::FutureExt;
use futures::future::ready;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, DescribeClusterRequest};
use pyralog_model::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use row::DecodeRequest;

/// For an API whose handler decodes a request while it handles it.
const DECODED_BY_HANDLER: DecodeRequest = |_| Ok(());

/// For an API without a supported flexible version.
const NEVER: i16 = i16::MAX;

/// All supported APIs, sorted by key.
pub static SUPPORTED_APIS: &[SupportedApi] = &[
    SupportedApi {
        key: ApiKey::Produce,
        permission: Log(Write),
        min_version: 3,
        max_version: 12,
        first_flexible_version: 9,
        schema: schemas::PRODUCE,
        handler: ApiHandler::Produce,
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::Fetch,
        permission: Log(Read),
        min_version: 4,
        max_version: 16,
        first_flexible_version: 12,
        schema: schemas::FETCH,
        handler: ApiHandler::Fetch,
        decode: |request| Ok(fetch::FetchRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::ListOffsets,
        permission: Log(Describe),
        min_version: 1,
        max_version: 10,
        first_flexible_version: 6,
        schema: schemas::LIST_OFFSETS,
        handler: ApiHandler::Other(|context, _, request| {
            list_offsets::handle(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::Metadata,
        permission: Log(Describe),
        min_version: 0,
        max_version: 13,
        first_flexible_version: 9,
        schema: schemas::METADATA,
        handler: ApiHandler::Other(|context, addresses, request| {
            metadata::handle(context, addresses, request).boxed()
        }),
        decode: |request| Ok(metadata::MetadataRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::OffsetCommit,
        permission: Group(Read),
        min_version: 2,
        max_version: 9,
        first_flexible_version: 8,
        schema: groups::OFFSET_COMMIT,
        handler: ApiHandler::Other(|context, _, request| {
            offset_commit::handle(context, request).boxed()
        }),
        decode: |request| Ok(offset_commit::OffsetCommitRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::OffsetFetch,
        permission: Group(Describe),
        min_version: 1,
        max_version: 9,
        first_flexible_version: 6,
        schema: groups::OFFSET_FETCH,
        handler: ApiHandler::Other(|context, _, request| {
            offset_fetch::handle(context, request).boxed()
        }),
        decode: |request| Ok(offset_fetch::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::FindCoordinator,
        permission: Group(Describe),
        min_version: 0,
        max_version: 4,
        first_flexible_version: 3,
        schema: groups::FIND_COORDINATOR,
        handler: ApiHandler::Other(|context, addresses, request| {
            find_coordinator::handle(context, addresses, request).boxed()
        }),
        decode: |request| Ok(find_coordinator::FindCoordinatorRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::JoinGroup,
        permission: Group(Read),
        min_version: 0,
        max_version: 9,
        first_flexible_version: 6,
        schema: groups::JOIN_GROUP,
        handler: ApiHandler::Other(|context, addresses, request| {
            join_group::handle(context, addresses, request).boxed()
        }),
        decode: |request| Ok(join_group::read(request, "").map(drop)?),
    },
    SupportedApi {
        key: ApiKey::Heartbeat,
        permission: Group(Read),
        min_version: 0,
        max_version: 4,
        first_flexible_version: 4,
        schema: groups::HEARTBEAT,
        handler: ApiHandler::Other(|context, _, request| {
            heartbeat::handle(context, request).boxed()
        }),
        decode: |request| Ok(heartbeat::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::LeaveGroup,
        permission: Group(Read),
        min_version: 0,
        max_version: 5,
        first_flexible_version: 4,
        schema: groups::LEAVE_GROUP,
        handler: ApiHandler::Other(|context, _, request| {
            leave_group::handle(context, request).boxed()
        }),
        decode: |request| Ok(leave_group::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::SyncGroup,
        permission: Group(Read),
        min_version: 0,
        max_version: 5,
        first_flexible_version: 4,
        schema: groups::SYNC_GROUP,
        handler: ApiHandler::Other(|context, _, request| {
            sync_group::handle(context, request).boxed()
        }),
        decode: |request| Ok(sync_group::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::DescribeGroups,
        permission: Group(Describe),
        min_version: 0,
        max_version: 6,
        first_flexible_version: 5,
        schema: groups::DESCRIBE_GROUPS,
        handler: ApiHandler::Other(|context, _, request| {
            describe_groups::handle(context, request).boxed()
        }),
        decode: |request| Ok(describe_groups::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::ListGroups,
        permission: Group(Describe),
        min_version: 0,
        max_version: 5,
        first_flexible_version: 3,
        schema: groups::LIST_GROUPS,
        handler: ApiHandler::Other(|context, _, request| {
            list_groups::handle(context, request).boxed()
        }),
        decode: |request| Ok(list_groups::ListGroupsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::SaslHandshake,
        permission: Nothing,
        min_version: 0,
        max_version: 1,
        first_flexible_version: NEVER,
        schema: access::SASL_HANDSHAKE,
        handler: ApiHandler::Sasl,
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::ApiVersions,
        permission: Nothing,
        min_version: 0,
        max_version: 4,
        first_flexible_version: 3,
        schema: schemas::API_VERSIONS,
        handler: ApiHandler::Other(|context, _, request| {
            ready(api_versions::handle(context, request)).boxed()
        }),
        decode: |request| request.decode::<ApiVersionsRequest>().map(drop),
    },
    SupportedApi {
        key: ApiKey::CreateTopics,
        permission: Log(Create),
        min_version: 2,
        max_version: 7,
        first_flexible_version: 5,
        schema: schemas::CREATE_TOPICS,
        handler: ApiHandler::Other(|context, _, request| {
            create_topics::handle(context, request).boxed()
        }),
        decode: |request| Ok(create_topics::CreateTopicsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::DeleteTopics,
        permission: Log(Delete),
        min_version: 1,
        max_version: 6,
        first_flexible_version: 4,
        schema: schemas::DELETE_TOPICS,
        handler: ApiHandler::Other(|context, _, request| {
            delete_topics::handle(context, request).boxed()
        }),
        decode: |request| Ok(delete_topics::DeleteTopicsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::DeleteRecords,
        permission: Log(Delete),
        min_version: 0,
        max_version: 2,
        first_flexible_version: 2,
        schema: admin::DELETE_RECORDS,
        handler: ApiHandler::Other(|context, _, request| {
            delete_records::handle(context, request).boxed()
        }),
        decode: |request| Ok(delete_records::DeleteRecordsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::InitProducerId,
        permission: Log(Write),
        min_version: 0,
        max_version: 5,
        first_flexible_version: 2,
        schema: schemas::INIT_PRODUCER_ID,
        handler: ApiHandler::Other(|context, addresses, request| {
            init_producer_id::handle(context, addresses, request).boxed()
        }),
        decode: |request| Ok(init_producer_id::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::OffsetForLeaderEpoch,
        permission: Log(Describe),
        min_version: 2,
        max_version: 4,
        first_flexible_version: 4,
        schema: admin::OFFSET_FOR_LEADER_EPOCH,
        handler: ApiHandler::Other(|context, _, request| {
            offset_for_leader_epoch::handle(context, request).boxed()
        }),
        decode: |request| Ok(offset_for_leader_epoch::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::AddPartitionsToTxn,
        permission: TransactionalId(Write),
        min_version: 0,
        max_version: 3,
        first_flexible_version: 3,
        schema: schemas::transactions::ADD_PARTITIONS,
        handler: ApiHandler::Other(|context, addresses, request| {
            transactions::add_partitions(context, addresses, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::AddOffsetsToTxn,
        permission: TransactionalId(Write),
        min_version: 0,
        max_version: 4,
        first_flexible_version: 3,
        schema: schemas::transactions::ADD_OFFSETS,
        handler: ApiHandler::Other(|context, addresses, request| {
            transactions::add_offsets(context, addresses, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::EndTxn,
        permission: TransactionalId(Write),
        min_version: 0,
        max_version: 5,
        first_flexible_version: 3,
        schema: schemas::transactions::END,
        handler: ApiHandler::Other(|context, addresses, request| {
            transactions::end(context, addresses, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::TxnOffsetCommit,
        permission: TransactionalId(Write),
        min_version: 0,
        max_version: 5,
        first_flexible_version: 3,
        schema: schemas::transactions::OFFSET_COMMIT,
        handler: ApiHandler::Other(|context, addresses, request| {
            offset_commit::transactional::handle(context, addresses, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeAcls,
        permission: Cluster(Describe),
        min_version: 1,
        max_version: 3,
        first_flexible_version: 2,
        schema: admin::ACL_FILTER,
        handler: ApiHandler::Other(|context, _, request| {
            ready(acls::describe(context, request)).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::CreateAcls,
        permission: Cluster(Alter),
        min_version: 1,
        max_version: 3,
        first_flexible_version: 2,
        schema: admin::CREATE_ACLS,
        handler: ApiHandler::Other(|context, _, request| acls::create(context, request).boxed()),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DeleteAcls,
        permission: Cluster(Alter),
        min_version: 1,
        max_version: 3,
        first_flexible_version: 2,
        schema: admin::DELETE_ACLS,
        handler: ApiHandler::Other(|context, _, request| acls::delete(context, request).boxed()),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeConfigs,
        permission: Log(DescribeConfigs),
        min_version: 1,
        max_version: 4,
        first_flexible_version: 4,
        schema: admin::DESCRIBE_CONFIGS,
        handler: ApiHandler::Other(|context, _, request| {
            describe_configs::handle(context, request).boxed()
        }),
        decode: |request| Ok(describe_configs::DescribeConfigsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::AlterConfigs,
        permission: Log(AlterConfigs),
        min_version: 0,
        max_version: 2,
        first_flexible_version: 2,
        schema: admin::ALTER_CONFIGS,
        handler: ApiHandler::Other(|context, _, request| {
            alter_configs::handle(context, request).boxed()
        }),
        decode: |request| Ok(alter_configs::AlterConfigsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::DescribeLogDirs,
        permission: Cluster(Describe),
        min_version: 1,
        max_version: 4,
        first_flexible_version: 2,
        schema: admin::DESCRIBE_LOG_DIRS,
        handler: ApiHandler::Other(|context, _, request| {
            describe_log_dirs::handle(context, request).boxed()
        }),
        decode: |request| Ok(describe_log_dirs::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::SaslAuthenticate,
        permission: Nothing,
        min_version: 0,
        max_version: 2,
        first_flexible_version: 2,
        schema: access::SASL_AUTHENTICATE,
        handler: ApiHandler::Sasl,
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::CreatePartitions,
        permission: Log(Alter),
        min_version: 0,
        max_version: 3,
        first_flexible_version: 2,
        schema: admin::CREATE_PARTITIONS,
        handler: ApiHandler::Other(|context, _, request| {
            create_partitions::handle(context, request).boxed()
        }),
        decode: |request| Ok(create_partitions::CreatePartitionsRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::DeleteGroups,
        permission: Group(Delete),
        min_version: 0,
        max_version: 2,
        first_flexible_version: 2,
        schema: groups::DELETE_GROUPS,
        handler: ApiHandler::Other(|context, _, request| {
            delete_groups::handle(context, request).boxed()
        }),
        decode: |request| Ok(delete_groups::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::ElectLeaders,
        permission: Cluster(Alter),
        min_version: 0,
        max_version: 2,
        first_flexible_version: 2,
        schema: admin::ELECT_LEADERS,
        handler: ApiHandler::Other(|context, _, request| {
            elect_leaders::handle(context, request).boxed()
        }),
        decode: |request| Ok(elect_leaders::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::IncrementalAlterConfigs,
        permission: Log(AlterConfigs),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 1,
        schema: admin::INCREMENTAL_ALTER_CONFIGS,
        handler: ApiHandler::Other(|context, _, request| {
            incremental_alter_configs::handle(context, request).boxed()
        }),
        decode: |request| {
            Ok(incremental_alter_configs::IncrementalAlterConfigsRequest::read(request)
                .map(drop)?)
        },
    },
    SupportedApi {
        key: ApiKey::AlterPartitionReassignments,
        permission: Cluster(Alter),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: admin::ALTER_PARTITION_REASSIGNMENTS,
        handler: ApiHandler::Other(|context, _, request| {
            alter_partition_reassignments::handle(context, request).boxed()
        }),
        decode: |request| {
            Ok(alter_partition_reassignments::AlterReassignmentsRequest::read(request).map(drop)?)
        },
    },
    SupportedApi {
        key: ApiKey::ListPartitionReassignments,
        permission: Cluster(Describe),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: admin::LIST_PARTITION_REASSIGNMENTS,
        handler: ApiHandler::Other(|context, _, request| {
            ready(list_partition_reassignments::handle(context, request)).boxed()
        }),
        decode: |request| Ok(list_partition_reassignments::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::OffsetDelete,
        permission: Group(Delete),
        min_version: 0,
        max_version: 0,
        first_flexible_version: NEVER,
        schema: groups::OFFSET_DELETE,
        handler: ApiHandler::Other(|context, _, request| {
            offset_delete::handle(context, request).boxed()
        }),
        decode: |request| Ok(offset_delete::OffsetDeleteRequest::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::DescribeClientQuotas,
        permission: Cluster(DescribeConfigs),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 1,
        schema: admin::DESCRIBE_CLIENT_QUOTAS,
        handler: ApiHandler::Other(|context, _, request| {
            ready(client_quotas::describe(context, request)).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::AlterClientQuotas,
        permission: Cluster(AlterConfigs),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 1,
        schema: access::ALTER_CLIENT_QUOTAS,
        handler: ApiHandler::Other(|context, _, request| {
            client_quotas::alter(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeUserScramCredentials,
        permission: Cluster(Describe),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: access::DESCRIBE_SCRAM,
        handler: ApiHandler::Other(|context, _, request| {
            ready(scram_credentials::describe(context, request)).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::AlterUserScramCredentials,
        permission: Cluster(Alter),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: access::ALTER_SCRAM,
        handler: ApiHandler::Other(|context, _, request| {
            scram_credentials::alter(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeQuorum,
        permission: Cluster(Describe),
        min_version: 0,
        max_version: 2,
        first_flexible_version: 0,
        schema: admin::DESCRIBE_QUORUM,
        handler: ApiHandler::Other(|context, _, request| {
            describe_quorum::handle(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeCluster,
        permission: Login,
        min_version: 0,
        max_version: 1,
        first_flexible_version: 0,
        schema: admin::DESCRIBE_CLUSTER,
        handler: ApiHandler::Other(|context, addresses, request| {
            ready(describe_cluster::handle(context, addresses, request)).boxed()
        }),
        decode: |request| request.decode::<DescribeClusterRequest>().map(drop),
    },
    SupportedApi {
        key: ApiKey::DescribeProducers,
        permission: Log(Read),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: schemas::transactions::DESCRIBE_PRODUCERS,
        handler: ApiHandler::Other(|context, _, request| {
            transactions::admin::describe_producers(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeTransactions,
        permission: TransactionalId(Describe),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: schemas::transactions::DESCRIBE,
        handler: ApiHandler::Other(|context, _, request| {
            transactions::admin::describe(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::ListTransactions,
        permission: TransactionalId(Describe),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 0,
        schema: schemas::transactions::LIST,
        handler: ApiHandler::Other(|context, _, request| {
            transactions::admin::list(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::ConsumerGroupHeartbeat,
        permission: Group(Read),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 0,
        schema: groups::CONSUMER_GROUP_HEARTBEAT,
        handler: ApiHandler::Other(|context, addresses, request| {
            consumer_group_heartbeat::handle(context, addresses, request).boxed()
        }),
        decode: |request| Ok(consumer_group_heartbeat::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::ConsumerGroupDescribe,
        permission: Group(Describe),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 0,
        schema: groups::CONSUMER_GROUP_DESCRIBE,
        handler: ApiHandler::Other(|context, _, request| {
            consumer_group_describe::handle(context, request).boxed()
        }),
        decode: |request| Ok(consumer_group_describe::read(request).map(drop)?),
    },
    SupportedApi {
        key: ApiKey::ListConfigResources,
        permission: Cluster(DescribeConfigs),
        min_version: 0,
        max_version: 1,
        first_flexible_version: 0,
        schema: admin::LIST_CONFIG_RESOURCES,
        handler: ApiHandler::Other(|context, _, request| {
            list_config_resources::handle(context, request).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    SupportedApi {
        key: ApiKey::DescribeTopicPartitions,
        permission: Log(Describe),
        min_version: 0,
        max_version: 0,
        first_flexible_version: 0,
        schema: admin::DESCRIBE_TOPIC_PARTITIONS,
        handler: ApiHandler::Other(|context, addresses, request| {
            ready(describe_topic_partitions::handle(context, addresses, request)).boxed()
        }),
        decode: DECODED_BY_HANDLER,
    },
    share_rows::HEARTBEAT,
    share_rows::DESCRIBE,
    share_rows::FETCH,
    share_rows::ACKNOWLEDGE,
    share_rows::DESCRIBE_OFFSETS,
    share_rows::ALTER_OFFSETS,
    share_rows::DELETE_OFFSETS,
];

/// Finds a supported API by its key.
pub fn supported_api(key: i16) -> Option<&'static SupportedApi> {
    SUPPORTED_APIS.iter().find(|api| api.key as i16 == key)
}
