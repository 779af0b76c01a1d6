//! DeleteRecords: deletes the records of partitions before an offset. The response has the new
//! first offset of each partition, which is durable.

use crate::context::KafkaContext;
use crate::handlers::admin::{deadline, wait_until};
use crate::kafka_errors::{
    INVALID_REQUEST, NONE, NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE, kafka_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_model::{Offset, PartitionId};
use pyralog_shen::Records;
use std::collections::BTreeSet;
use tokio::time::Instant;

/// The offset that stands for the high watermark. Open transactions and later records stay.
const HIGH_WATERMARK: i64 = -1;

pub(crate) struct DeleteRecordsRequest<'a> {
    topics: WireArray<'a, TopicPartitions<'a, PartitionToTrim>>,
    timeout_ms: i32,
}

struct PartitionToTrim {
    index: i32,
    /// Records before this offset are deleted.
    before: i64,
}

impl<'a> DeleteRecordsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<DeleteRecordsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let topics = WireArray::read(&mut reader, request.version)?;
        Ok(DeleteRecordsRequest { topics, timeout_ms: reader.i32()? })
    }
}

impl WireElement<'_> for PartitionToTrim {
    fn read(reader: &mut WireReader<'_>, _: i16) -> Result<PartitionToTrim, MalformedMessage> {
        let partition = PartitionToTrim { index: reader.i32()?, before: reader.i64()? };
        reader.skip_tagged_fields()?;
        Ok(partition)
    }
}

/// Deletes the records of one partition after the other.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = DeleteRecordsRequest::read(request)?;
    let deadline = deadline(body.timeout_ms);
    let mut handled = BTreeSet::new();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(body.topics.len());
    for topic in body.topics {
        let log = request.find_log(context, topic.name);
        out.string(topic.name);
        out.count(topic.partitions.len());
        for PartitionToTrim { index, before } in topic.partitions {
            let log_start = match log.partition(index, NOT_LEADER_OR_FOLLOWER) {
                Err(code) => Err(code),
                Ok((id, _)) if !handled.insert(id) => Err(INVALID_REQUEST),
                Ok((id, records)) => delete_before(records, id, before, deadline).await,
            };
            out.i32(index);
            out.i64(log_start.map_or(-1, |offset| offset.0 as i64));
            out.error_code(log_start.err().unwrap_or(NONE));
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn delete_before(
    records: &Records,
    id: PartitionId,
    before: i64,
    deadline: Instant,
) -> Result<Offset, i16> {
    let before = match before {
        HIGH_WATERMARK => {
            let watermarks = records.watermarks(id);
            watermarks.map_err(|error| kafka_error(error.code))?.stable
        }
        _ => Offset(u64::try_from(before).map_err(|_| OFFSET_OUT_OF_RANGE)?),
    };
    wait_until(deadline, records.delete_records(id, before)).await.map_err(|(code, _)| code)
}
