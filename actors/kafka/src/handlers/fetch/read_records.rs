//! Reads the records of one partition, and skips batches without requested records.
//!
//! Compaction keeps an empty batch where it needs the last offset of a segment or the last
//! sequence number of a producer. Clients do not get past such a batch if it comes alone:
//! kafkajs requests the same offset again, and librdkafka takes it for a record that is too
//! large. The same holds for a batch that has lost its last records, if a client requests those.
//!
//! If no record follows up to the high watermark, the client still has to learn that it has
//! reached the end. It gets the control batch of a committed transaction, which most clients
//! skip. kafka-go and kafka-python 2.0 deliver its record, unless that lies before the requested offset.
//!
//! Markers and aborted batches are read as empty batches too. So a client needs no list of aborted
//! transactions.

use crate::context::KafkaContext;
use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_HEADER_BYTES, BATCH_RECORDS_BYTES_MAX, BatchHeader, Isolation, Offset,
    PartitionId, batch_crc, decode_raw_records,
};
use pyralog_shen::{Follower, ReadResponse, Records};

/// After this many reads without a record, the client gets the control batch and fetches again. An aborted
/// transaction can have gigabytes.
const EMPTY_READS_MAX: usize = 4;
/// The limit for older clients. Some of them advance by only one offset after a hidden control batch.
const OLDER_EMPTY_READS_MAX: usize = 1_024;
/// The clients that deliver control records use earlier versions of Fetch.
const CONTROL_RECORDS_SKIPPED_SINCE: i16 = 11;
/// The attributes of the control batch: transactional and control.
const CONTROL_ATTRIBUTES: i16 = 0x30;

/// The record of the control batch: its length; no attributes and deltas; the key with version
/// 0 and type 1 (commit); the value with version 0 and coordinator epoch 0; no headers.
const COMMIT_RECORD: [u8; 17] = [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0];
/// The position of the offset delta in that record.
const OFFSET_DELTA_AT: usize = 3;

/// How a client reads.
#[derive(Clone, Copy)]
pub(super) struct ReadMode {
    pub isolation: Isolation,
    /// The version of its Fetch request.
    pub version: i16,
    /// It is a mirror, and also gets the empty batches that have an idempotency key.
    pub wants_emptied_keys: bool,
}

/// Reads batches from `offset` on, as `Records::read`. Every batch has a record at or after
/// `offset`, or is a control batch before the high watermark. `ahead` stands for the first read.
pub(super) async fn read_records(
    context: &KafkaContext,
    (id, records): (PartitionId, &Records),
    follower: Option<&Follower>,
    offset: Offset,
    bytes_max: usize,
    ReadMode { isolation, version, wants_emptied_keys }: ReadMode,
    mut ahead: Option<ReadResponse>,
) -> Result<ReadResponse, ApiError> {
    let (records, mut from, mut reads) = (records.with_isolation(isolation), offset, 0);
    let is_older = version < CONTROL_RECORDS_SKIPPED_SINCE;
    let reads_max = if is_older { OLDER_EMPTY_READS_MAX } else { EMPTY_READS_MAX };
    loop {
        let mut read = match (ahead.take(), follower) {
            (Some(read), _) => read,
            (None, Some(follower)) => follower.read(from, bytes_max, isolation).await?,
            (None, None) => records.read(id, from, bytes_max).await?,
        };
        let Some(last) = read.batches.last().and_then(|batch| BatchHeader::parse(batch).ok())
        else {
            return Ok(read);
        };
        drop_empty_batches(context, &mut read, offset, wants_emptied_keys).await;
        (from, reads) = (Offset(last.base_offset as u64).plus(last.offset_count()), reads + 1);
        let needs_control_batch = match read.batches.is_empty() {
            true if from < read.watermarks.end(isolation) && reads < reads_max => continue,
            true => true,
            // This saves a fetch after each transaction.
            false => {
                last.is_control()
                    && read.bytes + BATCH_HEADER_BYTES + COMMIT_RECORD.len() <= bytes_max
            }
        };
        if needs_control_batch {
            // Aborted batches are read without their timestamps.
            let is_in_large_abort = reads == reads_max
                && isolation == Isolation::ReadCommitted
                && last.base_timestamp < 0;
            // Kafka gives older clients the markers of real transactions too.
            let batch = match is_older && !last.is_control() && !is_in_large_abort {
                true => hidden_control_batch(offset, &last),
                false => control_batch(&last),
            };
            read.bytes += batch.len();
            read.batches.push(batch);
        }
        return Ok(read);
    }
}

/// True if more records follow the control batch of a read. Waiting would not make this read larger.
pub(super) fn ends_in_skipped_records(read: &ReadResponse, isolation: Isolation) -> bool {
    let last = read.batches.last().and_then(|batch| BatchHeader::parse(batch).ok());
    last.filter(BatchHeader::is_control).is_some_and(|last| {
        Offset(last.base_offset as u64).plus(last.offset_count()) < read.watermarks.end(isolation)
    })
}

/// Drops batches that have no record at or after `offset`.
async fn drop_empty_batches(
    context: &KafkaContext,
    read: &mut ReadResponse,
    offset: Offset,
    keeps_keys: bool,
) {
    let mut kept = Vec::with_capacity(read.batches.len());
    for batch in read.batches.drain(..) {
        let has_record = match header_shows_record(&batch, offset) {
            Some(has_record) => has_record,
            None => {
                let _permit = context.acquire_decompression().await;
                let batch = batch.clone();
                let search = tokio::task::spawn_blocking(move || has_record(&batch, offset));
                search.await.unwrap_or(true)
            }
        };
        if has_record
            || keeps_keys && BatchHeader::parse(&batch).is_ok_and(|it| it.has_key_session())
        {
            kept.push(batch);
        }
    }
    read.bytes = kept.iter().map(Bytes::len).sum();
    read.batches = kept;
}

/// Whether a batch has a record at or after `offset`. `None` if only its records show that,
/// which may be compressed.
fn header_shows_record(batch: &Bytes, offset: Offset) -> Option<bool> {
    // A batch that cannot be parsed is left to the client.
    let Ok(header) = BatchHeader::parse(batch) else { return Some(true) };
    let has_gaps = header.records() < header.offset_count();
    let begins_before = header.base_offset < offset.0 as i64;
    if header.records() > 0 && has_gaps && begins_before {
        return None;
    }
    Some(header.records() > 0)
}

/// Searches the records of a batch for one at or after `offset`.
fn has_record(batch: &Bytes, offset: Offset) -> bool {
    let Ok(header) = BatchHeader::parse(batch) else { return true };
    let delta_min = offset.0 as i64 - header.base_offset;
    let records = decode_raw_records(&header, batch, BATCH_RECORDS_BYTES_MAX);
    records.map_or(true, |mut records| {
        records.any(|record| record.map_or(true, |r| i64::from(r.offset_delta) >= delta_min))
    })
}

/// A control batch at the last offset of the batch with the header `last`.
fn control_batch(last: &BatchHeader) -> Bytes {
    encode_control_batch(last.base_offset + i64::from(last.last_offset_delta), last, &COMMIT_RECORD)
}

/// A control batch from `requested` to the end of `last`. Its record has the offset before `requested`.
fn hidden_control_batch(requested: Offset, last: &BatchHeader) -> Bytes {
    let mut record = COMMIT_RECORD;
    record[OFFSET_DELTA_AT] = 1; // −1 as a varint
    encode_control_batch(requested.0 as i64, last, &record)
}

fn encode_control_batch(offset: i64, last: &BatchHeader, record: &[u8]) -> Bytes {
    let last_delta = last.base_offset + i64::from(last.last_offset_delta) - offset;
    let mut bytes = vec![0; BATCH_HEADER_BYTES];
    bytes.extend_from_slice(record);
    let length = (bytes.len() - 12) as i32;
    bytes[0..8].copy_from_slice(&offset.to_be_bytes());
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[12..16].copy_from_slice(&last.leader_epoch.to_be_bytes());
    bytes[16] = 2; // magic
    bytes[21..23].copy_from_slice(&CONTROL_ATTRIBUTES.to_be_bytes());
    bytes[23..27].copy_from_slice(&i32::try_from(last_delta).unwrap_or(i32::MAX).to_be_bytes());
    bytes[27..57].fill(0xff); // no timestamps, no producer
    bytes[57..61].copy_from_slice(&1_i32.to_be_bytes()); // records
    let crc = batch_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{BatchBuilder, rewrite_batch, validate_records};

    fn batch() -> (BatchHeader, Bytes) {
        let mut builder = BatchBuilder::new();
        (0..4).for_each(|time| builder.push(time, Some(b"k"), None, &[]));
        let batch = builder.finish().unwrap();
        (BatchHeader::verify(&batch).unwrap(), batch)
    }

    #[test]
    fn the_control_batch_is_valid_and_at_the_last_offset() {
        let (header, _) = batch();
        let batch = control_batch(&BatchHeader { base_offset: 40, leader_epoch: 3, ..header });
        let header = BatchHeader::verify(&batch).unwrap();
        assert!(header.is_control() && header.is_transactional());
        assert_eq!((header.base_offset, header.offset_count(), header.leader_epoch), (43, 1, 3));
        assert_eq!(validate_records(&header, &batch, 0).unwrap().first_without_key, None);
    }

    #[test]
    fn header_and_records_show_whether_a_record_follows() {
        let (header, batch) = batch();
        let raw = decode_raw_records(&header, &batch, 0).unwrap();
        let raw: Vec<_> = raw.map(Result::unwrap).collect();
        for (kept, last) in [(0..0, None), (0..4, Some(3)), (1..3, Some(2)), (0..1, Some(0))] {
            let compacted = rewrite_batch(&header, &batch, &raw[kept], None);
            for offset in 0..4 {
                let expected = last.is_some_and(|last| offset <= last);
                let shown = header_shows_record(&compacted, Offset(offset));
                assert!(shown.is_none_or(|shown| shown == expected), "{offset}");
                assert_eq!(has_record(&compacted, Offset(offset)), expected, "{offset}");
            }
        }
    }
}
