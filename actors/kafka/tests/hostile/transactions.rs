//! Recordings of requests about transactions. Their producer does not exist, so none of them waits.

use super::{encode, name, text};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;

/// The body of a request, if its API is about transactions.
pub fn body(key: ApiKey, version: i16, size: usize) -> Option<Vec<u8>> {
    let id = |at: i32| TransactionalId(text(format!("writer-of-flights-{at}")));
    let (group, numbers) = (GroupId(text("readers".to_owned())), 0..size as i32);
    Some(match key {
        ApiKey::AddPartitionsToTxn => {
            let topic = AddPartitionsToTxnTopic::default()
                .with_name(name(0))
                .with_partitions(numbers.collect());
            let request =
                AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(id(0));
            encode(&request.with_v3_and_below_topics(vec![topic]), version)
        }
        ApiKey::AddOffsetsToTxn => encode(
            &AddOffsetsToTxnRequest::default().with_transactional_id(id(0)).with_group_id(group),
            version,
        ),
        ApiKey::EndTxn => encode(&EndTxnRequest::default().with_transactional_id(id(0)), version),
        ApiKey::TxnOffsetCommit => {
            let partitions = numbers
                .map(|it| TxnOffsetCommitRequestPartition::default().with_partition_index(it));
            let topic = TxnOffsetCommitRequestTopic::default()
                .with_name(name(0))
                .with_partitions(partitions.collect());
            let request = TxnOffsetCommitRequest::default().with_transactional_id(id(0));
            encode(&request.with_group_id(group).with_topics(vec![topic]), version)
        }
        ApiKey::DescribeProducers => {
            let topic = TopicRequest::default()
                .with_name(name(0))
                .with_partition_indexes(numbers.collect());
            encode(&DescribeProducersRequest::default().with_topics(vec![topic]), version)
        }
        ApiKey::DescribeTransactions => encode(
            &DescribeTransactionsRequest::default()
                .with_transactional_ids(numbers.map(id).collect()),
            version,
        ),
        ApiKey::ListTransactions => {
            let request = ListTransactionsRequest::default()
                .with_state_filters(vec![text("Ongoing".to_owned())]);
            encode(
                &request
                    .with_producer_id_filters(numbers.map(|it| ProducerId(it.into())).collect()),
                version,
            )
        }
        _ => return None,
    })
}
