//! OffsetForLeaderEpoch: the end offset of a leader epoch. After a change of the leader, a
//! consumer uses it to find out whether the records that it has read still exist.

use crate::context::KafkaContext;
use crate::handlers::fetch::check_leader_epoch;
use crate::kafka_errors::{
    INVALID_REQUEST, NONE, NOT_LEADER_OR_FOLLOWER, UNKNOWN_LEADER_EPOCH, kafka_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_model::{LeaderEpoch, Offset, PartitionId};
use pyralog_shen::Records;
use std::collections::BTreeSet;

pub(crate) struct EpochEndPartition {
    index: i32,
    /// The leader epoch that the client knows, or −1.
    current_leader_epoch: i32,
    /// The epoch whose end is requested.
    leader_epoch: i32,
}

impl WireElement<'_> for EpochEndPartition {
    fn read(reader: &mut WireReader<'_>, _: i16) -> Result<EpochEndPartition, MalformedMessage> {
        let partition = EpochEndPartition {
            index: reader.i32()?,
            current_leader_epoch: reader.i32()?,
            leader_epoch: reader.i32()?,
        };
        reader.skip_tagged_fields()?;
        Ok(partition)
    }
}

pub(crate) fn read(
    request: &KafkaRequest,
) -> Result<WireArray<'_, TopicPartitions<'_, EpochEndPartition>>, MalformedMessage> {
    let mut reader = request.reader();
    if request.version >= 3 {
        reader.i32()?; // replica id
    }
    WireArray::read(&mut reader, request.version)
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let topics = read(request)?;
    let mut handled = BTreeSet::new();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(topics.len());
    for topic in topics {
        let log = request.find_log(context, topic.name);
        out.string(topic.name);
        out.count(topic.partitions.len());
        for partition in topic.partitions {
            let found = match log.partition(partition.index, NOT_LEADER_OR_FOLLOWER) {
                Err(code) => Err(code),
                // Old epochs are read from disk, so it is done once for each partition.
                Ok((id, _)) if !handled.insert(id) => Err(INVALID_REQUEST),
                Ok((id, records)) => find_epoch_end(context, records, id, &partition).await,
            };
            write_partition(partition.index, found, &mut out);
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn find_epoch_end(
    context: &KafkaContext,
    records: &Records,
    id: PartitionId,
    partition: &EpochEndPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, i16> {
    let watermarks = records.watermarks(id).map_err(|error| kafka_error(error.code))?;
    check_leader_epoch(partition.current_leader_epoch, &watermarks)?;
    let Ok(epoch) = u32::try_from(partition.leader_epoch) else { return Ok(None) };
    let found = records.epoch_end(id, LeaderEpoch(epoch)).await;
    let found = found.map_err(|error| kafka_error(error.code))?;
    if found.is_some() || context.view().directory().pyramids().nth(1).is_none() {
        return Ok(found);
    }
    // The client knows a higher epoch. Either another node has taken over the partition, and this one
    // does not know it yet. Or the log was deleted and created again, and counts its epochs anew: then
    // the client has read the old log, and must begin with the first record of the new one.
    match records.is_leader_confirmed(id).await {
        true => Ok(Some((LeaderEpoch(epoch), watermarks.log_start))),
        false => Err(UNKNOWN_LEADER_EPOCH),
    }
}

fn write_partition(
    index: i32,
    found: Result<Option<(LeaderEpoch, Offset)>, i16>,
    out: &mut WireWriter,
) {
    let (error, found) = found.map_or_else(|error| (error, None), |found| (NONE, found));
    let (epoch, end) = found.map_or((-1, -1), |(epoch, end)| (epoch.0 as i32, end.0 as i64));
    out.error_code(error);
    out.i32(index);
    out.i32(epoch);
    out.i64(end);
    out.end_struct();
}
