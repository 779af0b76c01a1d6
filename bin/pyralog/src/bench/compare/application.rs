//! The load of an ordinary application: an idempotent producer sends a few keyed records to each partition,
//! and a consumer waits for them. The figure is the delay between the two.

use super::RECORD_BYTES;
use super::cluster::ComparedCluster;
use crate::bench::LatencyHistogram;
use crate::kafka_client::{
    FETCH_VERSION, PRODUCE_VERSION, call, check_error_code, connect_with, offset_range, topic_name,
};
use bytes::Bytes;
use futures::future::try_join_all;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use pyralog_env::{Clock, RealClock};
use pyralog_listener::Connection;
use pyralog_model::{BATCH_RECORDS_BYTES_MAX, BatchBuilder, BatchHeader, decode_records};
use pyralog_text::failure::Failure;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

pub(super) const PARTITIONS: i32 = 12;
pub(super) const RECORDS_PER_SECOND: u64 = 2_000;
/// The default of librdkafka and of Kafka's Java client.
const LINGER: Duration = Duration::from_millis(5);
const FETCH_WAIT_MS: i32 = 500;
const PRODUCE_TIMEOUT_MS: i32 = 30_000;
/// The most records in one request, so that a producer that is behind sends no batch above 1 MB.
const REQUEST_RECORDS_MAX: usize = 512;

/// The records of one round. Record `n` is due at `n / RECORDS_PER_SECOND`, and goes to partition
/// `n % PARTITIONS`. Its key is `n`.
struct ApplicationRound<'a> {
    cluster: &'a ComparedCluster,
    /// The id and the epoch of the producer.
    producer: (i64, i16),
    began: Instant,
    records: u64,
}

/// The connections to one node, and the next offset of each partition that it leads.
struct LeaderConnections {
    producer: Connection,
    consumer: Connection,
    offsets: BTreeMap<i32, i64>,
}

/// Returns the delays of all records.
pub(super) async fn measure(
    cluster: &ComparedCluster,
    seconds: u64,
) -> Result<LatencyHistogram, Failure> {
    let mut by_leader: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (partition, leader) in (0..).zip(cluster.wait_for_leaders().await?) {
        by_leader.entry(leader).or_default().push(partition);
    }
    let producer = cluster.new_producer().await?;
    let measured = async {
        let connections = by_leader.iter().map(|(at, partitions)| connect(cluster, at, partitions));
        let connections = try_join_all(connections).await?;
        let (began, records) = (Instant::now(), seconds * RECORDS_PER_SECOND);
        let round = ApplicationRound { cluster, producer, began, records };
        let mut delays = LatencyHistogram::default();
        let parts = try_join_all(connections.into_iter().map(|leader| round.run(leader))).await?;
        parts.iter().for_each(|part| delays.add(part));
        Ok(delays)
    };
    cluster.within_limit(seconds, measured).await
}

async fn connect(
    cluster: &ComparedCluster,
    address: &str,
    partitions: &[i32],
) -> Result<LeaderConnections, Failure> {
    let producer = connect_with(address, &cluster.credentials).await?;
    let mut consumer = connect_with(address, &cluster.credentials).await?;
    let mut offsets = BTreeMap::new();
    for &partition in partitions {
        offsets.insert(partition, offset_range(&mut consumer, &cluster.log, partition).await?.1);
    }
    Ok(LeaderConnections { producer, consumer, offsets })
}

impl ApplicationRound<'_> {
    async fn run(&self, leader: LeaderConnections) -> Result<LatencyHistogram, Failure> {
        let LeaderConnections { producer, consumer, offsets } = leader;
        let is_here = |record: &u64| offsets.contains_key(&partition_of(*record));
        let records = Vec::from_iter((0..self.records).filter(is_here));
        let consumed = self.consume(consumer, offsets, records.len() as u64);
        Ok(tokio::try_join!(self.produce(producer, &records), consumed)?.1)
    }

    fn due(&self, record: u64) -> Instant {
        self.began + Duration::from_micros(record * 1_000_000 / RECORDS_PER_SECOND)
    }

    /// Sends all records that are due when the oldest one has lingered.
    async fn produce(&self, mut stream: Connection, mut records: &[u64]) -> Result<(), Failure> {
        while let Some(&oldest) = records.first() {
            sleep_until(self.due(oldest) + LINGER).await;
            let now = Instant::now();
            let due = records.partition_point(|record| self.due(*record) <= now);
            let sent;
            (sent, records) = records.split_at(due.min(REQUEST_RECORDS_MAX));
            let response = call(&mut stream, &self.produce_request(sent), PRODUCE_VERSION).await?;
            for partition in response.responses.iter().flat_map(|it| &it.partition_responses) {
                check_error_code(partition.error_code, &self.cluster.log, partition.index)?;
            }
        }
        Ok(())
    }

    fn produce_request(&self, records: &[u64]) -> ProduceRequest {
        let (now_ms, value) = (RealClock::new().wall().0, [b'v'; RECORD_BYTES as usize]);
        let mut batches: BTreeMap<i32, (i32, BatchBuilder)> = BTreeMap::new();
        for &record in records {
            let sequence = (record / PARTITIONS as u64) as i32;
            let (_, batch) =
                batches.entry(partition_of(record)).or_insert((sequence, BatchBuilder::new()));
            batch.push(now_ms, Some(&record.to_be_bytes()), Some(&value), &[]);
        }
        let data = batches.into_iter().map(|(partition, (sequence, mut batch))| {
            let batch = batch.finish_for(self.producer.0, self.producer.1, sequence);
            PartitionProduceData::default().with_index(partition).with_records(batch)
        });
        let topic = TopicProduceData::default()
            .with_name(topic_name(&self.cluster.log))
            .with_partition_data(data.collect());
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(PRODUCE_TIMEOUT_MS);
        request.with_topic_data(vec![topic])
    }

    async fn consume(
        &self,
        mut stream: Connection,
        mut offsets: BTreeMap<i32, i64>,
        records: u64,
    ) -> Result<LatencyHistogram, Failure> {
        let mut delays = LatencyHistogram::default();
        while delays.count() < records {
            let response = call(&mut stream, &self.fetch_request(&offsets), FETCH_VERSION).await?;
            let now = Instant::now();
            for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                check_error_code(data.error_code, &self.cluster.log, data.partition_index)?;
                for record in record_numbers(data.records.unwrap_or_default())? {
                    delays.record(now.saturating_duration_since(self.due(record)));
                    *offsets.entry(data.partition_index).or_default() += 1;
                }
            }
        }
        Ok(delays)
    }

    fn fetch_request(&self, offsets: &BTreeMap<i32, i64>) -> FetchRequest {
        let partitions = offsets.iter().map(|(partition, offset)| {
            let fetched = FetchPartition::default().with_partition(*partition);
            fetched.with_fetch_offset(*offset).with_partition_max_bytes(1 << 20)
        });
        let topic = FetchTopic::default()
            .with_topic(topic_name(&self.cluster.log))
            .with_partitions(partitions.collect());
        let request = FetchRequest::default().with_max_wait_ms(FETCH_WAIT_MS).with_min_bytes(1);
        request.with_replica_id((-1).into()).with_session_epoch(-1).with_topics(vec![topic])
    }
}

fn partition_of(record: u64) -> i32 {
    (record % PARTITIONS as u64) as i32
}

/// The keys of the complete batches. An incomplete batch at the end is fetched again.
fn record_numbers(mut fetched: Bytes) -> Result<Vec<u64>, Failure> {
    let mut numbers = Vec::new();
    while let Ok(header) = BatchHeader::parse(&fetched)
        && header.batch_bytes <= fetched.len()
    {
        let batch = fetched.split_to(header.batch_bytes);
        let records = decode_records(&header, &batch, BATCH_RECORDS_BYTES_MAX);
        for record in records.map_err(Failure::failed)? {
            let key = record.map_err(Failure::failed)?.key.unwrap_or_default();
            let foreign = |_| Failure::failed("the log has a record of another producer");
            numbers.push(u64::from_be_bytes(key[..].try_into().map_err(foreign)?));
        }
    }
    Ok(numbers)
}
