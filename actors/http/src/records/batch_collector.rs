//! Collects records into a batch for each partition.

use super::idempotency::RequestHash;
use crate::error::HttpError;
use crate::logs::check_partition;
use bytes::Bytes;
use pyralog_api::{JsonBytes, ProduceRecord};
use pyralog_model::{
    BATCH_HEADER_BYTES, BatchBuilder, BatchHeader, ErrorCode, TimestampLimits, partition_of,
};
use std::collections::BTreeMap;

/// A batch is full when it has this many bytes …
pub const BATCH_BYTES: usize = 256 * 1024;
/// … or this many records.
const BATCH_RECORDS: usize = 1_000;
/// All batches count as full when together they have this many bytes.
const COLLECTED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A batch that is ready to be appended.
#[derive(Debug)]
pub struct FullBatch {
    pub partition: u32,
    pub header: BatchHeader,
    pub batch: Bytes,
    /// The index of its first record in the body of the request.
    pub first_record: u64,
}

/// A batch that takes more records.
struct GrowingBatch {
    batch: BatchBuilder,
    first_record: u64,
    /// With a key this is an upper limit, because the true size depends on the time of the request.
    bytes: usize,
    hash: Option<RequestHash>,
}

pub struct BatchCollector {
    partitions: u32,
    /// `max.message.bytes` of the log.
    batch_bytes_max: usize,
    timestamp_limits: TimestampLimits,
    /// The partition of all records that name no partition, if the request gives one.
    default_partition: Option<u32>,
    /// The partition of the next record without a key.
    next_partition: u32,
    /// By partition.
    growing: BTreeMap<u32, GrowingBatch>,
    growing_bytes: usize,
    records_added: u64,
    key: Option<RequestHash>,
    /// The limit of a batch with several records.
    batch_bytes_target: usize,
}

impl BatchCollector {
    pub fn new(
        partitions: u32,
        batch_bytes_max: usize,
        default_partition: Option<u32>,
        next_partition: u32,
    ) -> Result<BatchCollector, HttpError> {
        if let Some(partition) = default_partition {
            check_partition(partition, partitions)?;
        }
        Ok(BatchCollector {
            partitions,
            batch_bytes_max,
            timestamp_limits: TimestampLimits::default(),
            default_partition,
            next_partition,
            growing: BTreeMap::new(),
            growing_bytes: 0,
            records_added: 0,
            key: None,
            batch_bytes_target: batch_bytes_max,
        })
    }

    /// Makes the collector refuse records with timestamps outside these limits.
    pub fn with_timestamp_limits(self, timestamp_limits: TimestampLimits) -> BatchCollector {
        BatchCollector { timestamp_limits, ..self }
    }

    /// With an idempotency key, the batches depend only on the key, the lines, `batch_bytes` and the number of partitions.
    pub fn with_key(self, key: RequestHash, batch_bytes: usize) -> BatchCollector {
        BatchCollector {
            key: Some(key),
            next_partition: key.first_partition(self.partitions),
            batch_bytes_target: batch_bytes.min(self.batch_bytes_max),
            ..self
        }
    }

    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.growing.is_empty()
    }

    /// The index of the first record in the growing batches. Without such a record, the index of
    /// the next record.
    pub fn first_growing_record(&self) -> u64 {
        let first = self.growing.values().map(|growing| growing.first_record).min();
        first.unwrap_or(self.records_added)
    }

    /// Adds the record of one line. Returns the batches that are full now.
    pub fn add(&mut self, line: &[u8], now_ms: i64) -> Result<Vec<FullBatch>, HttpError> {
        let record: ProduceRecord = serde_json::from_slice(line)
            .map_err(|error| HttpError::invalid(format!("not a record: {error}")))?;
        let key = decode_bytes(record.key)?;
        let value = decode_bytes(record.value)?;
        let headers =
            record.headers.into_iter().map(|header| Ok((header.key, decode_bytes(header.value)?)));
        let headers = headers.collect::<Result<Vec<_>, HttpError>>()?;
        let headers: Vec<_> =
            headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
        let partition = self.choose_partition(record.partition, key.as_deref())?;

        let timestamp = record.timestamp.unwrap_or(now_ms);
        self.timestamp_limits.check(timestamp, now_ms)?;
        let (key, value) = (key.as_deref(), value.as_deref());
        let record_bytes_max = encoded_bytes_max(key, value, &headers);
        let push = |batch: &mut BatchBuilder| batch.push(timestamp, key, value, &headers);
        if BATCH_HEADER_BYTES + record_bytes_max > self.batch_bytes_max {
            // The estimate is too large for a batch. Only the encoded size decides.
            let mut alone = BatchBuilder::default();
            push(&mut alone);
            if alone.bytes() > self.batch_bytes_max {
                return Err(record_too_large(self.batch_bytes_max));
            }
        }
        let mut full = Vec::new();
        let batch_bytes = self.growing.get(&partition).map_or(0, |growing| growing.bytes);
        if batch_bytes + record_bytes_max > self.batch_bytes_target {
            full.extend(self.finish(partition));
        }
        let first_record = self.records_added;
        let start = || GrowingBatch {
            batch: BatchBuilder::default(),
            first_record,
            bytes: 0,
            hash: self.key,
        };
        let GrowingBatch { batch, bytes, hash, .. } =
            self.growing.entry(partition).or_insert_with(start);
        push(batch);
        *hash = hash.map(|it| it.with(&first_record.to_le_bytes()).with(line.trim_ascii()));
        let bytes_now = if hash.is_some() {
            BATCH_HEADER_BYTES.max(*bytes) + record_bytes_max
        } else {
            batch.bytes()
        };
        self.growing_bytes += bytes_now - std::mem::replace(bytes, bytes_now);
        self.records_added += 1;
        if bytes_now >= BATCH_BYTES || batch.records() >= BATCH_RECORDS {
            full.extend(self.finish(partition));
        } else if self.growing_bytes >= COLLECTED_BYTES_MAX {
            full.extend(self.finish_all());
        }
        Ok(full)
    }

    /// Finishes all batches, in the order of their partitions.
    pub fn finish_all(&mut self) -> Vec<FullBatch> {
        let partitions: Vec<u32> = self.growing.keys().copied().collect();
        partitions.into_iter().filter_map(|partition| self.finish(partition)).collect()
    }

    fn finish(&mut self, partition: u32) -> Option<FullBatch> {
        let GrowingBatch { mut batch, first_record, bytes, hash } =
            self.growing.remove(&partition)?;
        self.growing_bytes = self.growing_bytes.saturating_sub(bytes);
        let batch = match hash {
            Some(hash) => batch.finish_for(hash.session(), 0, 0)?,
            None => batch.finish()?,
        };
        let header = BatchHeader::parse(&batch).expect("the builder makes valid batches");
        Some(FullBatch { partition, header, batch, first_record })
    }

    fn choose_partition(
        &mut self,
        named: Option<u32>,
        key: Option<&[u8]>,
    ) -> Result<u32, HttpError> {
        match (named.or(self.default_partition), key) {
            (Some(partition), _) => {
                check_partition(partition, self.partitions)?;
                Ok(partition)
            }
            (None, Some(key)) => Ok(partition_of(key, self.partitions)),
            (None, None) => {
                let partition = self.next_partition % self.partitions;
                self.next_partition = (partition + 1) % self.partitions;
                Ok(partition)
            }
        }
    }
}

/// An upper limit for the bytes that a record adds to a batch. Besides its contents, a record has
/// six numbers of at most 10 bytes, and each header has two lengths.
fn encoded_bytes_max(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(&str, Option<&[u8]>)],
) -> usize {
    let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers = headers.iter().map(|(name, value)| name.len() + length(*value) + 10);
    60 + length(key) + length(value) + headers.sum::<usize>()
}

fn record_too_large(batch_bytes_max: usize) -> HttpError {
    let message =
        format!("the record is larger than the log's max.message.bytes, {batch_bytes_max}");
    HttpError::new(ErrorCode::RecordTooLarge, message)
}

fn decode_bytes(bytes: Option<JsonBytes>) -> Result<Option<Vec<u8>>, HttpError> {
    let decoded = bytes.map(JsonBytes::into_bytes).transpose();
    decoded.map_err(|error| HttpError::invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::decode_records;

    fn collector(partitions: u32) -> BatchCollector {
        BatchCollector::new(partitions, 1 << 20, None, 0).unwrap()
    }

    #[test]
    fn partition_is_named_or_hashed_or_round_robin() {
        let mut collector = collector(3);
        for line in [
            "{\"value\":\"a\"}",
            "{\"value\":\"b\"}",
            "{\"key\":\"21\",\"value\":null}",
            "{\"value\":\"c\",\"partition\":2}",
        ] {
            assert!(collector.add(line.as_bytes(), 5).unwrap().is_empty());
        }
        let full = collector.finish_all();
        let counts: Vec<_> =
            full.iter().map(|full| (full.partition, full.header.record_count)).collect();
        let by_key = partition_of(b"21", 3);
        let expect = |partition: u32, own: i32| own + i32::from(partition == by_key);
        assert_eq!(counts, [(0, expect(0, 1)), (1, expect(1, 1)), (2, expect(2, 1))]);
        assert!(collector.is_empty() && collector.growing_bytes == 0);
    }

    #[test]
    fn batches_have_at_most_1000_records() {
        let mut collector = collector(1);
        let mut full = Vec::new();
        for index in 0..2_500 {
            let line = format!(
                "{{\"value\":\"{index}\",\"timestamp\":{index},\"headers\":[{{\"key\":\"h\",\"value\":null}}]}}"
            );
            full.extend(collector.add(line.as_bytes(), 0).unwrap());
        }
        full.extend(collector.finish_all());
        assert_eq!(
            full.iter().map(|full| full.header.record_count).collect::<Vec<_>>(),
            [1_000, 1_000, 500]
        );
        let FullBatch { header, batch, .. } = &full[2];
        let record = decode_records(header, batch, 0).unwrap().next().unwrap().unwrap();
        assert_eq!(
            (record.timestamp, record.value.as_deref(), record.headers.len()),
            (2_000, Some(&b"2000"[..]), 1)
        );
    }

    #[test]
    fn batches_are_within_max_message_bytes() {
        let mut collector = BatchCollector::new(1, 1_000, None, 0).unwrap();
        let line = format!("{{\"value\":\"{}\"}}", "x".repeat(300));
        let mut full = Vec::new();
        for _ in 0..10 {
            full.extend(collector.add(line.as_bytes(), 0).unwrap());
        }
        full.extend(collector.finish_all());
        assert!(full.iter().all(|full| full.header.batch_bytes <= 1_000));
        assert_eq!(full.iter().map(|full| full.header.record_count).sum::<i32>(), 10);
    }

    #[test]
    fn a_key_gives_the_same_batches_under_a_higher_limit() {
        let line = format!("{{\"value\":\"{}\"}}", "x".repeat(60_000));
        let [lower, higher] = [100_000, 1 << 20].map(|limit| {
            let mut collector = BatchCollector::new(1, limit, None, 0)
                .unwrap()
                .with_key(RequestHash::new("shop", "a"), 100_000);
            let full = (0..4).flat_map(|_| collector.add(line.as_bytes(), 0).unwrap());
            full.map(|full| full.batch).collect::<Vec<_>>()
        });
        assert!(lower.len() == 3 && lower == higher);
    }

    #[test]
    fn too_large_record_leaves_the_batches_as_they_are() {
        let mut collector = BatchCollector::new(2, 1_000, None, 0).unwrap();
        for line in [r#"{"value":"a"}"#, r#"{"value":"b"}"#] {
            assert!(collector.add(line.as_bytes(), 0).unwrap().is_empty());
        }
        let large = format!("{{\"value\":\"{}\"}}", "x".repeat(1_000));
        let error = collector.add(large.as_bytes(), 0).unwrap_err();
        assert_eq!(error.error.code, ErrorCode::RecordTooLarge);
        assert_eq!((collector.finish_all().len(), collector.first_growing_record()), (2, 2));
    }

    #[test]
    fn first_growing_record_is_the_lowest_index() {
        let mut collector = collector(3);
        for partition in [2, 0, 2, 1] {
            let line = format!("{{\"value\":\"v\",\"partition\":{partition}}}");
            collector.add(line.as_bytes(), 0).unwrap();
            assert_eq!(collector.first_growing_record(), 0);
        }
        let finished = collector.finish(2).unwrap();
        assert_eq!((finished.first_record, collector.first_growing_record()), (0, 1));
        let firsts: Vec<_> = collector.finish_all().iter().map(|full| full.first_record).collect();
        assert_eq!((firsts, collector.first_growing_record()), (vec![1, 3], 4));
    }

    #[test]
    fn invalid_records_are_rejected() {
        let mut collector = collector(2);
        for invalid in [
            "",
            "{}",
            "[]",
            "{\"value\":1}",
            "{\"value\":\"a\",\"kye\":\"b\"}",
            "{\"value\":{\"base64\":\"?\"}}",
        ] {
            let error = collector.add(invalid.as_bytes(), 0).unwrap_err();
            assert_eq!(error.error.code, ErrorCode::RequestInvalid, "{invalid}");
        }
        let error = collector.add(b"{\"value\":\"a\",\"partition\":2}", 0).unwrap_err();
        assert_eq!(error.error.code, ErrorCode::PartitionNotFound);
        assert!(BatchCollector::new(2, 1 << 20, Some(2), 0).is_err());
    }
}
