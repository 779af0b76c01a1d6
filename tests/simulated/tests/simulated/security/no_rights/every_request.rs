//! For each Kafka API, a request that would succeed with the right.

use crate::security::wire::{fetch, produce, text};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Encodable, Request};
use pyralog_tests::kafka::KafkaClient;
use std::fmt::Debug;

/// Kafka's numbers for the parts of rules, settings and quotas.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const ALL_OPERATIONS: i8 = 2;
const LITERAL: i8 = 3;
const ALLOW: i8 = 3;
const ANY_NAME: i8 = 2;
const SCRAM_SHA_256: i8 = 1;

/// What a request is about, where its API has a choice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RequestScope {
    /// The log, group or user with the name.
    Named,
    /// All logs or users.
    All,
    /// The transactional id with the name.
    Transaction,
}

/// A list with one message that has these fields.
macro_rules! one {
    ($($message:tt)+) => { vec![message!($($message)+)] };
}

/// Its methods return a response as text, in which the word `secret` must not appear.
pub struct SweptConnection(pub KafkaClient);

impl SweptConnection {
    pub fn ask<R: Request<Response: Debug>>(&mut self, version: i16, request: R) -> String {
        let response = self.0.call(version, &request);
        let response = response.unwrap_or_else(|error| panic!("API {} {version}: {error}", R::KEY));
        let response = format!("{response:?}");
        assert!(!response.contains("secret"), "version {version}: {response}");
        response
    }

    /// The library lacks these versions. They are version 3 without its transactional id.
    fn produce_before_version_3(&mut self, version: i16, name: &str) -> String {
        let mut body = Vec::new();
        produce(name, "x").encode(&mut body, 3).unwrap();
        let frame = [&[0, 0, 0, version as u8, 0, 0, 0, 0, 255, 255], &body[2..]].concat();
        let (stream, mut length) = (self.0.stream(), (frame.len() as u32).to_be_bytes());
        stream.write_all(&[&length[..], &frame].concat()).unwrap();
        stream.read_exact(&mut length).unwrap();
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response).unwrap();
        // The correlation id, the topic and the number of the partition come first.
        let code = i16::from_be_bytes(*response[18 + name.len()..].first_chunk().unwrap());
        let response = String::from_utf8_lossy(&response);
        assert!(!response.contains("secret"), "{response}");
        format!("error_code: {code}, {response}")
    }

    /// Panics for an API that has no request here, so that a new one gets its check.
    #[rustfmt::skip]
    pub fn ask_api(&mut self, api: ApiKey, version: i16, name: &str, scope: RequestScope) -> String {
        let (is_named, of_transaction) = (scope != RequestScope::All, scope == RequestScope::Transaction);
        macro_rules! ask {
            ($($message:tt)+) => { self.ask(version, message!($($message)+)) };
        }
        match api {
            ApiKey::Produce if version < 3 => self.produce_before_version_3(version, name),
            ApiKey::Produce => self.ask(version, produce(name, "x")),
            ApiKey::Fetch => self.ask(version, fetch(name, 0, 0)),
            ApiKey::ListOffsets => ask!(ListOffsetsRequest { replica_id: BrokerId(-1),
                topics: one!(list_offsets_request::ListOffsetsTopic { name: text(name), partitions: one_default() }) }),
            ApiKey::OffsetForLeaderEpoch => ask!(OffsetForLeaderEpochRequest {
                topics: one!(offset_for_leader_epoch_request::OffsetForLeaderTopic { topic: text(name), partitions: one_default() }) }),
            ApiKey::DeleteRecords => ask!(DeleteRecordsRequest {
                topics: one!(delete_records_request::DeleteRecordsTopic { name: text(name),
                    partitions: one!(delete_records_request::DeleteRecordsPartition { offset: -1 }) }) }),

            ApiKey::InitProducerId => ask!(InitProducerIdRequest { transactional_id: of_transaction.then(|| text(name)), transaction_timeout_ms: 60_000 }),
            ApiKey::AddPartitionsToTxn => ask!(AddPartitionsToTxnRequest { v3_and_below_transactional_id: text(name),
                v3_and_below_topics: one!(add_partitions_to_txn_request::AddPartitionsToTxnTopic { name: text(name), partitions: vec![0] }) }),
            ApiKey::AddOffsetsToTxn => ask!(AddOffsetsToTxnRequest { transactional_id: text(name), group_id: text(name) }),
            ApiKey::TxnOffsetCommit => ask!(TxnOffsetCommitRequest { transactional_id: text(name), group_id: text(name),
                topics: one!(txn_offset_commit_request::TxnOffsetCommitRequestTopic { name: text(name), partitions: one_default() }) }),
            ApiKey::EndTxn => ask!(EndTxnRequest { transactional_id: text(name) }),
            ApiKey::ListTransactions => self.ask(version, ListTransactionsRequest::default()),
            ApiKey::DescribeTransactions => ask!(DescribeTransactionsRequest { transactional_ids: vec![text(name)] }),
            ApiKey::DescribeProducers => ask!(DescribeProducersRequest {
                topics: one!(describe_producers_request::TopicRequest { name: text(name), partition_indexes: vec![0] }) }),

            ApiKey::FindCoordinator if version < 4 => ask!(FindCoordinatorRequest { key: text(name), key_type: of_transaction.into() }),
            ApiKey::FindCoordinator => ask!(FindCoordinatorRequest { coordinator_keys: vec![text(name)], key_type: of_transaction.into() }),
            ApiKey::OffsetCommit => ask!(OffsetCommitRequest { group_id: text(name),
                topics: one!(offset_commit_request::OffsetCommitRequestTopic { name: text(name), partitions: one_default() }) }),
            ApiKey::OffsetFetch if version < 8 => ask!(OffsetFetchRequest { group_id: text(name), topics: (is_named || version < 2).then(||
                one!(offset_fetch_request::OffsetFetchRequestTopic { name: text(name), partition_indexes: vec![0] })) }),
            ApiKey::OffsetFetch => ask!(OffsetFetchRequest { groups: one!(offset_fetch_request::OffsetFetchRequestGroup { group_id: text(name),
                topics: is_named.then(|| one!(offset_fetch_request::OffsetFetchRequestTopics { name: text(name), partition_indexes: vec![0] })) }) }),
            ApiKey::OffsetDelete => ask!(OffsetDeleteRequest { group_id: text(name),
                topics: one!(offset_delete_request::OffsetDeleteRequestTopic { name: text(name), partitions: one_default() }) }),
            ApiKey::ListGroups => ask!(ListGroupsRequest {
                states_filter: Vec::from_iter((version >= 4 && is_named).then(|| text("Empty"))),
                types_filter: Vec::from_iter((version >= 5 && is_named).then(|| text("classic"))) }),
            ApiKey::DeleteGroups => ask!(DeleteGroupsRequest { groups_names: vec![text(name)] }),
            ApiKey::JoinGroup => ask!(JoinGroupRequest { group_id: text(name), session_timeout_ms: 10_000, protocol_type: text("consumer"),
                protocols: one!(join_group_request::JoinGroupRequestProtocol { name: text("range") }) }),
            ApiKey::SyncGroup => ask!(SyncGroupRequest { group_id: text(name), member_id: text("x"), assignments: one_default() }),
            ApiKey::Heartbeat => ask!(HeartbeatRequest { group_id: text(name), member_id: text("x") }),
            ApiKey::LeaveGroup if version < 3 => ask!(LeaveGroupRequest { group_id: text(name), member_id: text("x") }),
            ApiKey::LeaveGroup => ask!(LeaveGroupRequest { group_id: text(name), members: one!(leave_group_request::MemberIdentity { member_id: text("x") }) }),
            ApiKey::DescribeGroups => ask!(DescribeGroupsRequest { groups: vec![text(name)] }),
            ApiKey::ConsumerGroupHeartbeat => ask!(ConsumerGroupHeartbeatRequest { group_id: text(name), member_id: text("x"), rebalance_timeout_ms: 10_000,
                subscribed_topic_names: Some(vec![text(name)]), server_assignor: Some(text("uniform")), topic_partitions: is_named.then(Vec::new) }),
            ApiKey::ConsumerGroupDescribe => ask!(ConsumerGroupDescribeRequest { group_ids: vec![text(name)] }),

            ApiKey::ShareGroupHeartbeat => ask!(ShareGroupHeartbeatRequest { group_id: text(name), member_id: text("x"), subscribed_topic_names: Some(vec![text(name)]) }),
            ApiKey::ShareGroupDescribe => ask!(ShareGroupDescribeRequest { group_ids: vec![text(name)] }),
            ApiKey::ShareFetch => ask!(ShareFetchRequest { group_id: Some(text(name)), member_id: Some(text("x")), max_records: 1, batch_size: 1,
                topics: one!(share_fetch_request::FetchTopic { partitions: one_default() }) }),
            ApiKey::ShareAcknowledge => ask!(ShareAcknowledgeRequest { group_id: Some(text(name)), member_id: Some(text("x")),
                topics: one!(share_acknowledge_request::AcknowledgeTopic { partitions: one_default() }) }),
            ApiKey::DescribeShareGroupOffsets => ask!(DescribeShareGroupOffsetsRequest {
                groups: one!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup { group_id: text(name), topics: is_named.then(||
                    one!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic { topic_name: text(name), partitions: vec![0] })) }) }),
            ApiKey::AlterShareGroupOffsets => ask!(AlterShareGroupOffsetsRequest { group_id: text(name),
                topics: one!(alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic { topic_name: text(name), partitions: one_default() }) }),
            ApiKey::DeleteShareGroupOffsets => ask!(DeleteShareGroupOffsetsRequest { group_id: text(name),
                topics: one!(delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic { topic_name: text(name) }) }),

            ApiKey::CreateTopics => ask!(CreateTopicsRequest {
                topics: one!(create_topics_request::CreatableTopic { name: text(name), num_partitions: 1, replication_factor: -1 }) }),
            ApiKey::DeleteTopics if version < 6 => ask!(DeleteTopicsRequest { topic_names: vec![text(name)] }),
            ApiKey::DeleteTopics => ask!(DeleteTopicsRequest { topics: one!(delete_topics_request::DeleteTopicState { name: Some(text(name)) }) }),
            ApiKey::CreatePartitions => ask!(CreatePartitionsRequest {
                topics: one!(create_partitions_request::CreatePartitionsTopic { name: text(name), count: 4, assignments: None }) }),
            ApiKey::DescribeConfigs => ask!(DescribeConfigsRequest {
                resources: one!(describe_configs_request::DescribeConfigsResource { resource_type: TOPIC, resource_name: text(name), configuration_keys: None }) }),
            ApiKey::AlterConfigs => ask!(AlterConfigsRequest {
                resources: one!(alter_configs_request::AlterConfigsResource { resource_type: TOPIC, resource_name: text(name),
                    configs: one!(alter_configs_request::AlterableConfig { name: text("retention.ms"), value: Some(text("1")) }) }) }),
            ApiKey::IncrementalAlterConfigs => ask!(IncrementalAlterConfigsRequest {
                resources: one!(incremental_alter_configs_request::AlterConfigsResource { resource_type: TOPIC, resource_name: text(name),
                    configs: one!(incremental_alter_configs_request::AlterableConfig { name: text("retention.ms"), value: Some(text("1")) }) }) }),
            ApiKey::DescribeTopicPartitions => ask!(DescribeTopicPartitionsRequest {
                topics: if is_named { one!(describe_topic_partitions_request::TopicRequest { name: text(name) }) } else { Vec::new() } }),
            ApiKey::ListConfigResources => ask!(ListConfigResourcesRequest { resource_types: Vec::from_iter((version >= 1 && is_named).then_some(TOPIC)) }),

            ApiKey::ApiVersions => ask!(ApiVersionsRequest { client_software_name: text("test"), client_software_version: text("1") }),
            ApiKey::Metadata if version == 0 && !is_named => ask!(MetadataRequest { topics: Some(Vec::new()) }),
            ApiKey::Metadata => ask!(MetadataRequest { topics: is_named.then(|| one!(metadata_request::MetadataRequestTopic { name: Some(text(name)) })) }),
            ApiKey::DescribeCluster => self.ask(version, DescribeClusterRequest::default()),
            ApiKey::DescribeQuorum => ask!(DescribeQuorumRequest {
                topics: one!(describe_quorum_request::TopicData { topic_name: text(name), partitions: one_default() }) }),
            ApiKey::DescribeLogDirs => ask!(DescribeLogDirsRequest {
                topics: is_named.then(|| one!(describe_log_dirs_request::DescribableLogDirTopic { topic: text(name), partitions: vec![0] })) }),
            ApiKey::ElectLeaders => ask!(ElectLeadersRequest {
                topic_partitions: is_named.then(|| one!(elect_leaders_request::TopicPartitions { topic: text(name), partitions: vec![0] })) }),
            ApiKey::AlterPartitionReassignments => ask!(AlterPartitionReassignmentsRequest {
                topics: one!(alter_partition_reassignments_request::ReassignableTopic { name: text(name),
                    partitions: one!(alter_partition_reassignments_request::ReassignablePartition { replicas: Some(vec![BrokerId(1)]) }) }) }),
            ApiKey::ListPartitionReassignments => ask!(ListPartitionReassignmentsRequest { topics: is_named.then(||
                one!(list_partition_reassignments_request::ListPartitionReassignmentsTopics { name: text(name), partition_indexes: vec![0] })) }),

            ApiKey::CreateAcls => ask!(CreateAclsRequest { creations: one!(create_acls_request::AclCreation { resource_type: TOPIC, resource_name: text(name),
                resource_pattern_type: LITERAL, principal: text("User:guest"), host: text("*"), operation: ALL_OPERATIONS, permission_type: ALLOW }) }),
            ApiKey::DescribeAcls => ask!(DescribeAclsRequest { resource_type_filter: ANY, pattern_type_filter: ANY, operation: ANY, permission_type: ANY,
                resource_name_filter: None, principal_filter: None, host_filter: None }),
            ApiKey::DeleteAcls => ask!(DeleteAclsRequest { filters: one!(delete_acls_request::DeleteAclsFilter { resource_type_filter: ANY, pattern_type_filter: ANY,
                operation: ANY, permission_type: ANY, resource_name_filter: None, principal_filter: None, host_filter: None }) }),
            ApiKey::DescribeClientQuotas => ask!(DescribeClientQuotasRequest {
                components: one!(describe_client_quotas_request::ComponentData { entity_type: text("user"), match_type: ANY_NAME, _match: None }) }),
            ApiKey::AlterClientQuotas => ask!(AlterClientQuotasRequest { entries: one!(alter_client_quotas_request::EntryData {
                entity: one!(alter_client_quotas_request::EntityData { entity_type: text("user"), entity_name: Some(text(name)) }),
                ops: one!(alter_client_quotas_request::OpData { key: text("producer_byte_rate"), value: 1.0 }) }) }),
            ApiKey::DescribeUserScramCredentials => ask!(DescribeUserScramCredentialsRequest {
                users: is_named.then(|| one!(describe_user_scram_credentials_request::UserName { name: text(name) })) }),
            ApiKey::AlterUserScramCredentials => ask!(AlterUserScramCredentialsRequest {
                deletions: one!(alter_user_scram_credentials_request::ScramCredentialDeletion { name: text(name), mechanism: SCRAM_SHA_256 }),
                upsertions: one!(alter_user_scram_credentials_request::ScramCredentialUpsertion { name: text(name), mechanism: SCRAM_SHA_256,
                    iterations: 4096, salt: vec![1].into(), salted_password: vec![0; 32].into() }) }),
            _ => panic!("the node offers {api:?}, which needs a request here"),
        }
    }
}

/// A list with one default message, such as the first partition.
fn one_default<T: Default>() -> Vec<T> {
    vec![T::default()]
}
