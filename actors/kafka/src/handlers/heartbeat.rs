//! Heartbeat: keeps a member in its group, and tells it when to join again.

use crate::context::KafkaContext;
use crate::kafka_errors::{NONE, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::{GroupError, GroupHeartbeat};

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let heartbeat = read(request)?;
    let result = async { request.groups(context, &heartbeat.group)?.heartbeat(heartbeat).await };
    let error = match result.await {
        // While the coordinator loads, the answer is "no error", as at Kafka. Some clients leave
        // the group after any error here.
        Ok(()) | Err(GroupError::Loading) => NONE,
        Err(error) => group_error(&error),
    };
    let mut out = WireWriter::new(request.is_flexible(), 8);
    if request.version >= 1 {
        out.i32(0); // throttle time
    }
    out.error_code(error);
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

pub(crate) fn read(request: &KafkaRequest) -> Result<GroupHeartbeat, MalformedMessage> {
    let mut reader = request.reader();
    let group = reader.string()?.to_owned();
    let generation = reader.i32()?;
    let member = reader.string()?.to_owned();
    let instance = if request.version >= 3 { reader.nullable_string()? } else { None };
    Ok(GroupHeartbeat { group, generation, member, instance: instance.map(str::to_owned) })
}
