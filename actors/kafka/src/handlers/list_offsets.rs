//! ListOffsets: the first offset of a partition, its end, the first record of a time,
//! the record with the latest time, or the bounds of its tiers.
//!
//! The request is read in place, and the response is written as offsets are found.

use crate::context::KafkaContext;
use crate::handlers::fetch::{check_leader_epoch, read_isolation};
use crate::kafka_errors::{
    INVALID_REQUEST, NONE, NOT_LEADER_OR_FOLLOWER, UNKNOWN_SERVER_ERROR, UNSUPPORTED_VERSION,
    kafka_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireReader, WireWriter};
use bytes::Bytes;
use pyralog_model::{
    BATCH_RECORDS_BYTES_MAX, BatchHeader, Compression, Isolation, Offset, PartitionId,
    decode_records,
};
use pyralog_shen::Records;
use std::collections::BTreeSet;

/// Kafka's special timestamps.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// The first versions with these timestamps.
const MAX_TIMESTAMP_SINCE: i16 = 7;
const EARLIEST_LOCAL_SINCE: i16 = 8;
const LATEST_TIERED_SINCE: i16 = 9;

struct ListOffsetsPartition {
    index: i32,
    leader_epoch: i32,
    timestamp: i64,
}

struct FoundOffset {
    offset: i64,
    timestamp: i64,
    leader_epoch: i32,
}

const NOT_FOUND: FoundOffset = FoundOffset { offset: -1, timestamp: -1, leader_epoch: -1 };

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let mut reader = request.reader();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    let mut handled = BTreeSet::new();
    if version >= 2 {
        out.i32(0); // throttle time
    }
    reader.i32()?; // replica id
    let isolation =
        if version >= 2 { read_isolation(&mut reader)? } else { Isolation::ReadUncommitted };
    let topics = reader.count()?;
    out.count(topics);
    for _ in 0..topics {
        let name = reader.string()?;
        let log = request.find_log(context, name);
        let partitions = reader.count()?;
        out.string(name);
        out.count(partitions);
        for _ in 0..partitions {
            let partition = read_partition(version, &mut reader)?;
            let found = match log.partition(partition.index, NOT_LEADER_OR_FOLLOWER) {
                Err(code) => Err(code),
                // A search by time reads a batch, so it is done once for each partition.
                Ok((id, _)) if !handled.insert(id) => Err(INVALID_REQUEST),
                Ok((id, records)) => {
                    find_offset(context, version, isolation, records, id, &partition).await
                }
            };
            write_partition(version, partition.index, found, &mut out);
        }
        reader.skip_tagged_fields()?;
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn read_partition(
    version: i16,
    reader: &mut WireReader<'_>,
) -> Result<ListOffsetsPartition, MalformedMessage> {
    let index = reader.i32()?;
    let leader_epoch = if version >= 4 { reader.i32()? } else { -1 };
    let timestamp = reader.i64()?;
    reader.skip_tagged_fields()?;
    Ok(ListOffsetsPartition { index, leader_epoch, timestamp })
}

async fn find_offset(
    context: &KafkaContext,
    version: i16,
    isolation: Isolation,
    records: &Records,
    id: PartitionId,
    partition: &ListOffsetsPartition,
) -> Result<FoundOffset, i16> {
    records.confirm_leadership(id).await.map_err(|error| kafka_error(error.code))?;
    if ![LATEST, EARLIEST_LOCAL].contains(&partition.timestamp) {
        records.confirm_log_start(id).await.map_err(|error| kafka_error(error.code))?;
    }
    let watermarks = records.watermarks(id).map_err(|error| kafka_error(error.code))?;
    check_leader_epoch(partition.leader_epoch, &watermarks)?;
    let leader_epoch = watermarks.epoch.0 as i32;
    let found =
        |offset: Offset| Ok(FoundOffset { offset: offset.0 as i64, timestamp: -1, leader_epoch });
    let is_readable = |found: &FoundOffset| {
        isolation == Isolation::ReadUncommitted || found.offset < watermarks.stable.0 as i64
    };
    match partition.timestamp {
        LATEST => found(watermarks.end(isolation)),
        EARLIEST if watermarks.log_start == watermarks.high => found(watermarks.log_start),
        EARLIEST => {
            // A consumer needs the offset also if the first batch is damaged. -1 is an unknown epoch.
            let first = records.first_epoch(id).await.ok().flatten();
            let leader_epoch = first.map_or(-1, |epoch| epoch.0 as i32);
            Ok(FoundOffset { offset: watermarks.log_start.0 as i64, timestamp: -1, leader_epoch })
        }
        MAX_TIMESTAMP if version >= MAX_TIMESTAMP_SINCE => {
            let found = find_max_timestamp(context, records, id, watermarks.log_start).await?;
            Ok(found.filter(is_readable).unwrap_or(NOT_FOUND))
        }
        EARLIEST_LOCAL if version >= EARLIEST_LOCAL_SINCE => {
            let start = records.local_start(id).map_err(|it| kafka_error(it.code))?;
            Ok(FoundOffset { offset: start.0 as i64, ..NOT_FOUND })
        }
        LATEST_TIERED if version >= LATEST_TIERED_SINCE => {
            let end = records.tiered_end(id).await.map_err(|it| kafka_error(it.code))?;
            Ok(FoundOffset { offset: end.map_or(-1, |end| end.0 as i64 - 1), ..NOT_FOUND })
        }
        // Kafka defines other negative timestamps in later versions.
        ..0 => Err(UNSUPPORTED_VERSION),
        timestamp => {
            let found = find_by_time(context, records, id, timestamp, watermarks.log_start).await?;
            Ok(found.filter(is_readable).unwrap_or(NOT_FOUND))
        }
    }
}

/// The first record with the latest time, from `log_start` on.
async fn find_max_timestamp(
    context: &KafkaContext,
    records: &Records,
    id: PartitionId,
    log_start: Offset,
) -> Result<Option<FoundOffset>, i16> {
    let batch = records.newest_batch(id).await.map_err(|error| kafka_error(error.code))?;
    let Some(batch) = batch else { return Ok(None) };
    let header = BatchHeader::parse(&batch).map_err(|_| UNKNOWN_SERVER_ERROR)?;
    let (timestamp, delta_min) = (header.max_timestamp, log_start.0 as i64 - header.base_offset);
    let found = find_in_batch(context, &header, batch, timestamp, delta_min).await?;
    // Nothing is found if the records cannot be decoded, or the record lies before `log_start`.
    let offset = header.base_offset.max(log_start.0 as i64);
    Ok(Some(found.unwrap_or(FoundOffset { offset, timestamp, leader_epoch: header.leader_epoch })))
}

/// The first record at or after `timestamp`, from `log_start` on.
async fn find_by_time(
    context: &KafkaContext,
    records: &Records,
    id: PartitionId,
    timestamp: i64,
    log_start: Offset,
) -> Result<Option<FoundOffset>, i16> {
    let mut from = log_start;
    loop {
        let batch = records.batch_at_time_from(id, timestamp, from).await;
        let Some(batch) = batch.map_err(|error| kafka_error(error.code))? else {
            return Ok(None);
        };
        let header = BatchHeader::parse(&batch).map_err(|_| UNKNOWN_SERVER_ERROR)?;
        let delta_min = log_start.0 as i64 - header.base_offset;
        match find_in_batch(context, &header, batch, timestamp, delta_min).await? {
            // The batch contains `log_start`, and the matching records lie before it.
            None if delta_min > 0 => {
                from = Offset(header.base_offset as u64).plus(header.offset_count());
            }
            // The records cannot be decoded. From the start of the batch no record is missed.
            None => {
                return Ok(Some(FoundOffset {
                    offset: header.base_offset,
                    timestamp: header.base_timestamp,
                    leader_epoch: header.leader_epoch,
                }));
            }
            found => return Ok(found),
        }
    }
}

/// The first record of `batch` with at least this timestamp and offset delta.
async fn find_in_batch(
    context: &KafkaContext,
    header: &BatchHeader,
    batch: Bytes,
    timestamp: i64,
    delta_min: i64,
) -> Result<Option<FoundOffset>, i16> {
    let header = *header;
    let search = move || {
        decode_records(&header, &batch, BATCH_RECORDS_BYTES_MAX)
            .into_iter()
            .flatten()
            .map_while(Result::ok)
            .find(|r| r.timestamp >= timestamp && i64::from(r.offset_delta) >= delta_min)
            .map(|record| (record.offset_delta, record.timestamp))
    };
    let found = match header.compression() {
        Ok(Compression::None) => search(),
        // Decompression would block other connections on this thread. Its memory comes from what
        // all connections share, so that many small requests cannot allocate many large buffers.
        _ => {
            let _memory = context.acquire_response_memory(BATCH_RECORDS_BYTES_MAX).await;
            tokio::task::spawn_blocking(search).await.map_err(|_| UNKNOWN_SERVER_ERROR)?
        }
    };
    Ok(found.map(|(delta, timestamp)| FoundOffset {
        offset: header.base_offset + i64::from(delta),
        timestamp,
        leader_epoch: header.leader_epoch,
    }))
}

fn write_partition(
    version: i16,
    index: i32,
    found: Result<FoundOffset, i16>,
    out: &mut WireWriter,
) {
    let (error, found) = found.map_or_else(|error| (error, NOT_FOUND), |found| (NONE, found));
    out.i32(index);
    out.error_code(error);
    out.i64(found.timestamp);
    out.i64(found.offset);
    if version >= 4 {
        out.i32(found.leader_epoch);
    }
    out.end_struct();
}
