//! Reads records and offsets, as a consumer with `read_committed` does.

use super::{CoordinatorKind, ErrorNumber, text};
use crate::Cluster;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    DeleteRecordsRequest, FetchRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use pyralog_tests::batch::{self, FetchedBatch, PlainRecord};
use pyralog_tests::kafka::topic;
use std::collections::BTreeSet;

const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
/// The timestamp that asks ListOffsets for the start of a partition.
const EARLIEST: i64 = -2;

/// A record whose key and value are text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumedRecord {
    /// Its offset.
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<String>,
    /// Its value.
    pub value: Option<String>,
}

impl ConsumedRecord {
    /// The record as a consumer must see it at this offset.
    pub fn new(offset: i64, record: &PlainRecord) -> ConsumedRecord {
        let text = |bytes: &Option<Vec<u8>>| {
            bytes.as_deref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        ConsumedRecord {
            offset,
            timestamp: record.timestamp,
            key: text(&record.key),
            value: text(&record.value),
        }
    }

    /// Its value. A tombstone has an empty one.
    pub fn text(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }
}

impl Cluster {
    /// One fetch with `read_committed` from the leader. It does not wait for records.
    #[track_caller]
    pub fn fetch(
        &self,
        log: &str,
        partition: i32,
        offset: i64,
    ) -> Result<PartitionData, ErrorNumber> {
        let wanted = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        let topics =
            vec![FetchTopic::default().with_topic(topic(log)).with_partitions(vec![wanted])];
        let request = FetchRequest::default()
            .with_isolation_level(1)
            .with_session_epoch(-1)
            .with_topics(topics);
        self.ask_leader(log, partition, |client| {
            let data = client.call(11, &request)?.responses.remove(0).partitions.remove(0);
            Ok((data.error_code, data))
        })
    }

    /// The committed batches from an offset up to the last stable offset, without markers.
    #[track_caller]
    pub fn try_consume_batches(
        &self,
        log: &str,
        partition: i32,
        from: i64,
    ) -> Result<Vec<FetchedBatch>, ErrorNumber> {
        let (mut next, mut committed) = (from, Vec::new());
        let deadline = crate::elapsed() + crate::PATIENCE;
        loop {
            let data = self.fetch(log, partition, next)?;
            let (mut aborted, mut aborting) =
                (data.aborted_transactions.unwrap_or_default(), BTreeSet::new());
            let batches = batch::split(data.records.as_deref().unwrap_or_default())
                .expect("the batches are intact");
            let is_empty = batches.is_empty();
            for batch in batches {
                next = batch.end();
                aborting.extend(
                    aborted
                        .extract_if(.., |one| one.first_offset < next)
                        .map(|one| one.producer_id.0),
                );
                let producer =
                    i64::from_be_bytes(batch.bytes[43..51].try_into().expect("eight bytes"));
                if batch.attributes & CONTROL != 0 {
                    aborting.remove(&producer);
                } else if batch.attributes & TRANSACTIONAL == 0 || !aborting.contains(&producer) {
                    committed.push(batch);
                }
            }
            if next >= data.last_stable_offset {
                return Ok(committed);
            }
            if is_empty {
                // A fetch does not wait for the bucket.
                assert!(
                    crate::elapsed() < deadline,
                    "{log}/{partition} gives no records at {next}"
                );
                crate::advance(50 * crate::MILLISECOND);
            }
        }
    }

    /// The committed records from an offset up to the last stable offset.
    #[track_caller]
    pub fn try_consume(
        &self,
        log: &str,
        partition: i32,
        from: i64,
    ) -> Result<Vec<ConsumedRecord>, ErrorNumber> {
        let batches = self.try_consume_batches(log, partition, from)?;
        let records =
            batches.iter().flat_map(|batch| batch.records().expect("the records are intact"));
        Ok(records
            .filter(|(offset, _)| *offset >= from)
            .map(|(offset, record)| ConsumedRecord::new(offset, &record))
            .collect())
    }

    /// All committed records of a partition.
    #[track_caller]
    pub fn consume(&self, log: &str, partition: i32) -> Vec<ConsumedRecord> {
        let start =
            self.offset_at(log, partition, EARLIEST).expect("the partition must have a start");
        self.try_consume(log, partition, start).expect("the partition must be readable")
    }

    /// The values of all committed records of a partition.
    #[track_caller]
    pub fn values(&self, log: &str, partition: i32) -> Vec<String> {
        self.consume(log, partition).iter().map(|record| record.text().to_owned()).collect()
    }

    /// The first offset with this timestamp or a later one. -1 stands for the end, and -2 for the start.
    #[track_caller]
    pub fn offset_at(&self, log: &str, partition: i32, timestamp: i64) -> Result<i64, ErrorNumber> {
        self.ask_leader(log, partition, |client| client.offset_at(log, partition, timestamp))
    }

    /// Deletes the records before an offset, and returns the new start.
    #[track_caller]
    pub fn delete_records(
        &self,
        log: &str,
        partition: i32,
        before: i64,
    ) -> Result<i64, ErrorNumber> {
        let partitions = vec![
            DeleteRecordsPartition::default().with_partition_index(partition).with_offset(before),
        ];
        let topics =
            vec![DeleteRecordsTopic::default().with_name(topic(log)).with_partitions(partitions)];
        let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(15_000);
        self.ask_leader(log, partition, |client| {
            let result = client.call(1, &request)?.topics.remove(0).partitions.remove(0);
            Ok((result.error_code, result.low_watermark))
        })
    }

    /// Commits an offset for a group without members.
    #[track_caller]
    pub fn commit_offset(
        &self,
        group: &str,
        log: &str,
        partition: i32,
        offset: i64,
    ) -> Result<(), ErrorNumber> {
        let position = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topics = vec![
            OffsetCommitRequestTopic::default()
                .with_name(topic(log))
                .with_partitions(vec![position]),
        ];
        let request =
            OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(topics);
        self.ask_coordinator(CoordinatorKind::Group, group, |client| {
            Ok((client.call(7, &request)?.topics[0].partitions[0].error_code, ()))
        })
    }

    /// The committed offset of a group. It waits for a transaction that has an offset of this partition.
    #[track_caller]
    pub fn committed_offset(&self, group: &str, log: &str, partition: i32) -> Option<i64> {
        let topics = vec![
            OffsetFetchRequestTopic::default()
                .with_name(topic(log))
                .with_partition_indexes(vec![partition]),
        ];
        let request = OffsetFetchRequest::default()
            .with_group_id(text(group).into())
            .with_topics(Some(topics))
            .with_require_stable(true);
        let offset = self.ask_coordinator(CoordinatorKind::Group, group, |client| {
            let response = client.call(7, &request)?;
            let found = response
                .topics
                .first()
                .map(|topic| &topic.partitions[0])
                .filter(|_| response.error_code == 0);
            Ok(found.map_or((response.error_code, -1), |found| {
                (found.error_code, found.committed_offset)
            }))
        });
        Some(offset.expect("the coordinator must answer")).filter(|offset| *offset >= 0)
    }
}
