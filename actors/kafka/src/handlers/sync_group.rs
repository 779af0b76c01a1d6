//! SyncGroup: the leader of a group sends the assignments; every member receives its own.

use crate::context::KafkaContext;
use crate::kafka_errors::{NONE, REBALANCE_IN_PROGRESS, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use bytes::Bytes;
use pyralog_groups::{GroupError, SyncGroup};

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let sync = read(request)?;
    let synced = async { request.groups(context, &sync.group)?.sync(sync).await };
    let (error, synced) = match synced.await {
        Ok(synced) => (NONE, Some(synced)),
        // The coordinator may have lost the generation. The member joins again, as at Kafka.
        Err(GroupError::Loading) => (REBALANCE_IN_PROGRESS, None),
        Err(error) => (group_error(&error), None),
    };
    let assignment = synced.as_ref().map_or(&[][..], |synced| &synced.assignment);
    let mut out = WireWriter::new(request.is_flexible(), 64 + assignment.len());
    if version >= 1 {
        out.i32(0); // throttle time
    }
    out.error_code(error);
    if version >= 5 {
        out.nullable_string(synced.as_ref().map(|synced| &*synced.protocol_type));
        out.nullable_string(synced.as_ref().map(|synced| &*synced.protocol));
    }
    out.bytes(assignment);
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// Reads the request. All strings and bytes are copied: the group keeps them as long as the
/// generation lasts, and must not keep the memory of the whole request.
pub(crate) fn read(request: &KafkaRequest) -> Result<SyncGroup, MalformedMessage> {
    let (version, mut reader) = (request.version, request.reader());
    let group = reader.string()?.to_owned();
    let generation = reader.i32()?;
    let member = reader.string()?.to_owned();
    let instance = if version >= 3 { reader.nullable_string()? } else { None };
    let protocol_type = if version >= 5 { reader.nullable_string()? } else { None };
    let protocol = if version >= 5 { reader.nullable_string()? } else { None };
    let count = reader.count()?;
    let mut assignments = Vec::with_capacity(count.min(reader.remaining()));
    for _ in 0..count {
        let member = reader.string()?.to_owned();
        let assignment = reader.nullable_bytes()?.unwrap_or_default();
        assignments.push((member, Bytes::copy_from_slice(assignment)));
        reader.skip_tagged_fields()?;
    }
    Ok(SyncGroup {
        group,
        generation,
        member,
        instance: instance.map(str::to_owned),
        protocol_type: protocol_type.map(str::to_owned),
        protocol: protocol.map(str::to_owned),
        assignments,
    })
}
