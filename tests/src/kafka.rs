//! A minimal Kafka client on a blocking socket. A library encodes the messages.

use crate::batch::{self, FetchedBatch};
use crate::postgres::Socket;
use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Kafka's error codes that the tests use.
pub mod code {
    /// No error.
    pub const NONE: i16 = 0;
    /// The offset does not exist.
    pub const OFFSET_OUT_OF_RANGE: i16 = 1;
    /// The topic does not exist.
    pub const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    /// The node does not serve the partition at present. The client must retry.
    pub const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    /// The client must retry.
    pub const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
    /// No coordinator can respond now.
    pub const COORDINATOR_NOT_AVAILABLE: i16 = 15;
    /// Another node coordinates the group.
    pub const NOT_COORDINATOR: i16 = 16;
    /// The topic name is invalid.
    pub const INVALID_TOPIC: i16 = 17;
    /// The topic exists already.
    pub const TOPIC_ALREADY_EXISTS: i16 = 36;
    /// A partition cannot be placed on the chosen nodes.
    pub const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
    /// The sequence of a batch has a gap.
    pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
    /// The batch was already stored.
    pub const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
    /// A newer epoch of the producer has written.
    pub const INVALID_PRODUCER_EPOCH: i16 = 47;
    /// The partition does not know the producer.
    pub const UNKNOWN_PRODUCER_ID: i16 = 59;
    /// The disk failed or is full.
    pub const KAFKA_STORAGE_ERROR: i16 = 56;
}

const PRODUCE: i16 = 7;
const FETCH: i16 = 11;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 4;
const METADATA_WITH_EPOCHS: i16 = 7;
const CREATE_TOPICS: i16 = 4;
const FIND_COORDINATOR: i16 = 2;
const INIT_PRODUCER_ID: i16 = 1;

/// The time limit for a response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A connection.
#[derive(Debug)]
pub struct KafkaClient {
    stream: Box<dyn Socket>,
    correlation: i32,
}

/// The response of a fetch for one partition.
#[derive(Debug, Clone)]
pub struct FetchResult {
    /// Kafka's error code.
    pub code: i16,
    /// The high watermark.
    pub high: i64,
    /// Complete batches.
    pub batches: Vec<FetchedBatch>,
}

/// A partition, as a broker describes it in its metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    /// The address of the leader.
    pub leader: Option<SocketAddr>,
    /// The leader epoch, or -1 if the broker does not know it.
    pub epoch: i32,
    /// The number of copies.
    pub copies: usize,
    /// The number of copies that are in sync.
    pub in_sync: usize,
}

/// The response of a produce request for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceResult {
    /// Kafka's error code.
    pub code: i16,
    /// The offset of the first record.
    pub base_offset: i64,
}

impl KafkaClient {
    /// Connects.
    pub fn connect(address: SocketAddr) -> Result<KafkaClient> {
        Self::connect_within(address, TIMEOUT)
    }

    /// Connects. Neither the connection nor a response may take longer than `timeout`.
    pub fn connect_within(address: SocketAddr, timeout: Duration) -> Result<KafkaClient> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(KafkaClient::of(stream))
    }

    /// A client on any connection, such as one with TLS.
    pub fn of(socket: impl Socket + 'static) -> KafkaClient {
        KafkaClient { stream: Box::new(socket), correlation: 0 }
    }

    /// The connection, for a test that reads or writes bytes.
    pub fn stream(&mut self) -> &mut dyn Socket {
        &mut *self.stream
    }

    /// Sends a request and waits for its response.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        self.send(version, request)?;
        self.receive::<R>(version)
    }

    /// Sends a request. Responses arrive in order.
    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> Result<()> {
        self.correlation += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation)
            .with_client_id(Some(StrBytes::from_static_str("pyralog-tests")));
        let mut frame = BytesMut::zeroed(4);
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let length = i32::try_from(frame.len() - 4)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        self.stream.write_all(&frame)?;
        Ok(())
    }

    /// Reads the next response.
    pub fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; usize::try_from(i32::from_be_bytes(length))?];
        self.stream.read_exact(&mut frame)?;
        let mut frame = Bytes::from(frame);
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
        ensure!(header.correlation_id <= self.correlation, "a response without a request");
        R::Response::decode(&mut frame, version)
    }

    /// Creates a topic. Returns Kafka's error code.
    pub fn create(&mut self, name: &str, partitions: i32) -> Result<i16> {
        let topic = CreatableTopic::default()
            .with_name(topic(name))
            .with_num_partitions(partitions)
            .with_replication_factor(-1);
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        let response = self.call(CREATE_TOPICS, &request)?;
        Ok(response.topics.first().context("no topic in the response")?.error_code)
    }

    /// Requests a producer id. Returns the error code, the id and its epoch.
    pub fn init_producer(&mut self) -> Result<(i16, i64, i16)> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(60_000);
        let response = self.call(INIT_PRODUCER_ID, &request)?;
        Ok((response.error_code, response.producer_id.0, response.producer_epoch))
    }

    /// The error code and the number of partitions of a topic.
    pub fn metadata(&mut self, name: &str, create: bool) -> Result<(i16, usize)> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic(name)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(create);
        let response = self.call(METADATA, &request)?;
        let topic = response.topics.first().context("no topic in the response")?;
        Ok((topic.error_code, topic.partitions.len()))
    }

    /// The Kafka addresses of all brokers by their node numbers.
    pub fn brokers(&mut self) -> Result<BTreeMap<i32, SocketAddr>> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        addresses(&self.call(METADATA, &request)?.brokers)
    }

    /// The leader of each partition of a topic. `None` for a partition without a leader.
    pub fn leaders(&mut self, name: &str) -> Result<Vec<Option<SocketAddr>>> {
        Ok(self.partitions(name)?.into_iter().map(|partition| partition.leader).collect())
    }

    /// The state of each partition of a topic.
    pub fn partitions(&mut self, name: &str) -> Result<Vec<PartitionState>> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic(name)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false);
        let response = self.call(METADATA_WITH_EPOCHS, &request)?;
        let brokers = addresses(&response.brokers)?;
        let topic = response.topics.first().context("no topic in the response")?;
        ensure!(topic.error_code == code::NONE, "{name}: code {}", topic.error_code);
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|partition| partition.partition_index);
        let state = |partition: &&MetadataResponsePartition| PartitionState {
            leader: brokers.get(&partition.leader_id.0).copied(),
            epoch: partition.leader_epoch,
            copies: partition.replica_nodes.len(),
            in_sync: partition.isr_nodes.len(),
        };
        Ok(partitions.iter().map(state).collect())
    }

    /// The error code and the coordinator of a group.
    pub fn coordinator(&mut self, group: &str) -> Result<(i16, Option<SocketAddr>)> {
        let key = StrBytes::from_string(group.to_owned());
        let request = FindCoordinatorRequest::default().with_key(key);
        let response = self.call(FIND_COORDINATOR, &request)?;
        let address = format!("{}:{}", &*response.host, response.port);
        Ok((response.error_code, address.parse().ok()))
    }

    /// Appends a batch with `acks=all` and waits for the response.
    pub fn produce(&mut self, name: &str, partition: i32, batch: Vec<u8>) -> Result<ProduceResult> {
        self.send_produce(name, partition, batch)?;
        self.receive_produced()
    }

    /// Sends a batch with `acks=all`.
    pub fn send_produce(&mut self, name: &str, partition: i32, batch: Vec<u8>) -> Result<()> {
        self.send_with_acks(-1, name, partition, batch)
    }

    /// Like `send_produce`, with any value of `acks`.
    pub fn send_with_acks(
        &mut self,
        acks: i16,
        name: &str,
        partition: i32,
        batch: Vec<u8>,
    ) -> Result<()> {
        self.send(PRODUCE, &produce_request(name, partition, batch).with_acks(acks))
    }

    /// Like `produce`, for a producer that may have a transactional id.
    pub fn produce_in(
        &mut self,
        transactional_id: Option<&str>,
        name: &str,
        partition: i32,
        batch: Vec<u8>,
    ) -> Result<ProduceResult> {
        let id = transactional_id.map(|id| StrBytes::from_string(id.to_owned()).into());
        self.send(PRODUCE, &produce_request(name, partition, batch).with_transactional_id(id))?;
        self.receive_produced()
    }

    /// Reads the response to the oldest batch in flight.
    pub fn receive_produced(&mut self) -> Result<ProduceResult> {
        let response = self.receive::<ProduceRequest>(PRODUCE)?;
        let topic = response.responses.first().context("no topic in the response")?;
        let partition =
            topic.partition_responses.first().context("no partition in the response")?;
        Ok(ProduceResult { code: partition.error_code, base_offset: partition.base_offset })
    }

    /// Fetches from `offset` without waiting for records.
    pub fn fetch(&mut self, name: &str, partition: i32, offset: i64) -> Result<FetchResult> {
        let partition = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(topic(name)).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_min_bytes(0)
            .with_max_bytes(50 << 20)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let response = self.call(FETCH, &request)?;
        ensure!(response.error_code == code::NONE, "the fetch failed with {}", response.error_code);
        let topic = response.responses.first().context("no topic in the response")?;
        let data = topic.partitions.first().context("no partition in the response")?;
        let batches = batch::split(data.records.as_deref().unwrap_or_default())?;
        Ok(FetchResult { code: data.error_code, high: data.high_watermark, batches })
    }

    /// All batches of a partition up to the high watermark.
    pub fn read_all(&mut self, name: &str, partition: i32) -> Result<Vec<FetchedBatch>> {
        self.read_from(name, partition, 0)
    }

    /// All batches from an offset up to the high watermark.
    pub fn read_from(
        &mut self,
        name: &str,
        partition: i32,
        from: i64,
    ) -> Result<Vec<FetchedBatch>> {
        let mut next = from;
        let mut all = Vec::new();
        loop {
            let fetched = self.fetch(name, partition, next)?;
            ensure!(
                fetched.code == code::NONE,
                "reading {name}/{partition} at {next}: code {}",
                fetched.code
            );
            let high = fetched.high;
            ensure!(
                next >= high || !fetched.batches.is_empty(),
                "nothing at {next} of {name}/{partition}, high is {high}"
            );
            for batch in fetched.batches {
                next = batch.end();
                all.push(batch);
            }
            if next >= high {
                return Ok(all);
            }
        }
    }

    /// The error code and the offset for a timestamp. -1 stands for the end, -2 for the start.
    pub fn offset_at(&mut self, name: &str, partition: i32, timestamp: i64) -> Result<(i16, i64)> {
        self.send_offset_at(name, partition, timestamp)?;
        self.receive_offset()
    }

    /// Sends the request of `offset_at`.
    pub fn send_offset_at(&mut self, name: &str, partition: i32, timestamp: i64) -> Result<()> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(timestamp);
        let topic =
            ListOffsetsTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        self.send(LIST_OFFSETS, &request)
    }

    /// Reads the response to `send_offset_at`.
    pub fn receive_offset(&mut self) -> Result<(i16, i64)> {
        let response = self.receive::<ListOffsetsRequest>(LIST_OFFSETS)?;
        let topic = response.topics.first().context("no topic in the response")?;
        let partition = topic.partitions.first().context("no partition in the response")?;
        Ok((partition.error_code, partition.offset))
    }
}

fn produce_request(name: &str, partition: i32, batch: Vec<u8>) -> ProduceRequest {
    let data =
        PartitionProduceData::default().with_index(partition).with_records(Some(batch.into()));
    let topic = TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

/// The addresses of brokers by their node numbers.
fn addresses(brokers: &[MetadataResponseBroker]) -> Result<BTreeMap<i32, SocketAddr>> {
    let address = |broker: &MetadataResponseBroker| {
        let address = format!("{}:{}", &*broker.host, broker.port);
        Ok((broker.node_id.0, address.parse()?))
    };
    brokers.iter().map(address).collect()
}

/// The name of a topic in a request.
pub fn topic(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
