//! A transactional producer that sends each request once. It writes to the first partition of `flights`.

use crate::tests::client::Client;
use crate::tests::harness::Harness;
use crate::tests::requests::{batch, produce, text, topic_name, with_producer};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use pyralog_model::with_transactional_bit;

pub struct Producer {
    pub client: Client,
    pub id: ProducerId,
    pub epoch: i16,
    pub sequence: i32,
}

pub fn name() -> TransactionalId {
    TransactionalId(text("t"))
}

pub fn init_request(timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(name()))
        .with_transaction_timeout_ms(timeout_ms)
}

impl Producer {
    pub async fn start(harness: &Harness) -> Producer {
        let mut producer = Producer {
            client: harness.connect().await,
            id: ProducerId(-1),
            epoch: -1,
            sequence: 0,
        };
        assert_eq!(producer.init(5, init_request(60_000)).await, 0);
        producer
    }

    /// The same instance on a second connection.
    pub async fn reconnected(&self, harness: &Harness) -> Producer {
        Producer { client: harness.connect().await, ..*self }
    }

    pub async fn init(&mut self, version: i16, request: InitProducerIdRequest) -> i16 {
        let response = self.client.call(version, &request).await;
        if response.error_code == 0 {
            (self.id, self.epoch, self.sequence) =
                (response.producer_id, response.producer_epoch, 0);
        }
        response.error_code
    }

    pub async fn recover(&mut self) -> i16 {
        self.init(5, init_request(60_000).with_producer_id(self.id).with_producer_epoch(self.epoch))
            .await
    }

    pub async fn add(&mut self, version: i16, log: &str, partitions: &[i32]) -> Vec<i16> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(log))
            .with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(name())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let topics = self.client.call(version, &request).await.results_by_topic_v3_and_below;
        topics[0].results_by_partition.iter().map(|it| it.partition_error_code).collect()
    }

    pub fn produce_request(&self, log: &str, sequence: i32, value: &str) -> ProduceRequest {
        let records = with_transactional_bit(
            &with_producer(&batch(&[value]), self.id.0, self.epoch, sequence),
            true,
        );
        produce(log, 0, -1, Some(records)).with_transactional_id(Some(name()))
    }

    pub async fn produce(&mut self, version: i16, value: &str) -> i16 {
        let request = self.produce_request("flights", self.sequence, value);
        let error = self.client.call(version, &request).await.responses[0].partition_responses[0]
            .error_code;
        self.sequence += i32::from(error == 0);
        error
    }

    pub async fn add_group(&mut self, version: i16) -> i16 {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(name())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(GroupId(text("g")));
        self.client.call(version, &request).await.error_code
    }

    pub async fn send_offset(&mut self, version: i16, offset: i64) -> i16 {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name("flights"))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(name())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(GroupId(text("g")))
            .with_topics(vec![topic]);
        self.client.call(version, &request).await.topics[0].partitions[0].error_code
    }

    pub async fn commit(&mut self, version: i16) -> i16 {
        self.end(version, true).await
    }

    pub async fn abort(&mut self, version: i16) -> i16 {
        self.end(version, false).await
    }

    async fn end(&mut self, version: i16, commits: bool) -> i16 {
        let request = EndTxnRequest::default()
            .with_transactional_id(name())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        let response = self.client.call(version, &request).await;
        if version >= 5 && response.error_code == 0 {
            (self.id, self.epoch, self.sequence) =
                (response.producer_id, response.producer_epoch, 0);
        }
        response.error_code
    }
}
