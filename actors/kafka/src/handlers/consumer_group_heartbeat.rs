//! ConsumerGroupHeartbeat: the only request with which a member of the consumer protocol (KIP-848)
//! joins, gets its partitions, and leaves.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::{
    KafkaError, NONE, TOPIC_AUTHORIZATION_FAILED, UNSUPPORTED_VERSION, group_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireReader, WireWriter};
use pyralog_groups::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, GroupError, LogVisibility, ServerAssignor, TopicId,
};
use pyralog_model::{ErrorCode, Operation, ResourceType};
use std::sync::Arc;
use std::time::Duration;

/// The first version with a regular expression.
const PATTERN_SINCE: i16 = 1;
/// The bytes that say whether a nullable structure follows.
const NULL: i8 = -1;
const NOT_NULL: i8 = 1;

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (mut heartbeat, assignor) = read(request)?;
    heartbeat.client_host = addresses.client.ip().to_canonical().to_string();
    let mut out = WireWriter::new(request.is_flexible(), 128);
    out.i32(0); // throttle time
    match send(context, request, heartbeat, assignor).await {
        Ok(result) => write_result(&result, &mut out),
        Err((code, message)) => {
            out.error_code(code);
            out.string(&message);
            out.null_string(); // member id
            out.i32(0); // member epoch
            out.i32(0); // heartbeat interval
            out.i8(NULL);
        }
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// Reads the request, and the name of its assignor.
pub(crate) fn read(
    request: &KafkaRequest,
) -> Result<(ConsumerHeartbeat, Option<&str>), MalformedMessage> {
    let (mut reader, caller) = (request.reader(), request.caller.clone());
    let mut heartbeat = ConsumerHeartbeat {
        group: reader.string()?.to_owned(),
        member: reader.string()?.to_owned(),
        epoch: reader.i32()?,
        instance: reader.nullable_string()?.map(str::to_owned),
        rack: reader.nullable_string()?.map(str::to_owned),
        rebalance_timeout: u64::try_from(reader.i32()?).ok().map(Duration::from_millis),
        topics: read_array(&mut reader, |reader| Ok(reader.string()?.to_owned()))?,
        client_id: request.client_id().to_owned(),
        visible_logs: LogVisibility(Arc::new(move |log| caller.may_see(ResourceType::Log, log))),
        ..ConsumerHeartbeat::default()
    };
    if request.version >= PATTERN_SINCE {
        heartbeat.pattern = reader.nullable_string()?.map(str::to_owned);
    }
    let assignor = reader.nullable_string()?;
    heartbeat.owned = read_array(&mut reader, |reader| {
        let topic = TopicId(reader.uuid()?);
        let partitions = read_array(reader, |reader| Ok(reader.i32()? as u32))?;
        reader.skip_tagged_fields()?;
        Ok((topic, partitions.unwrap_or_default()))
    })?;
    Ok((heartbeat, assignor))
}

/// Reads a nullable array. The schema has bounded its count.
fn read_array<T>(
    reader: &mut WireReader<'_>,
    read: impl Fn(&mut WireReader<'_>) -> Result<T, MalformedMessage>,
) -> Result<Option<Vec<T>>, MalformedMessage> {
    let Some(count) = reader.nullable_count()? else { return Ok(None) };
    let mut elements = Vec::with_capacity(count.min(reader.remaining()));
    for _ in 0..count {
        elements.push(read(reader)?);
    }
    Ok(Some(elements))
}

async fn send(
    context: &KafkaContext,
    request: &KafkaRequest,
    mut heartbeat: ConsumerHeartbeat,
    assignor: Option<&str>,
) -> Result<ConsumerHeartbeatResult, KafkaError> {
    let groups = request.groups(context, &heartbeat.group).map_err(heartbeat_error)?;
    for topic in heartbeat.topics.iter().flatten() {
        let allowed = request.caller.check(Operation::Describe, ResourceType::Log, topic);
        allowed.map_err(|error| match error.code {
            ErrorCode::Forbidden => (TOPIC_AUTHORIZATION_FAILED, error.message),
            _ => heartbeat_error(GroupError::Unavailable(error)),
        })?;
    }
    heartbeat.assignor =
        assignor.map(ServerAssignor::named).transpose().map_err(heartbeat_error)?;
    groups.consumer_heartbeat(heartbeat).await.map_err(heartbeat_error)
}

fn heartbeat_error(error: GroupError) -> KafkaError {
    match error {
        // The feature level cannot rise. Kafka sends this code while the protocol is disabled.
        GroupError::Unavailable(cause) if cause.code == ErrorCode::NotSupported => {
            (UNSUPPORTED_VERSION, cause.message)
        }
        error => (group_error(&error), error.to_string()),
    }
}

fn write_result(result: &ConsumerHeartbeatResult, out: &mut WireWriter) {
    out.error_code(NONE);
    out.null_string(); // error message
    out.string(&result.member);
    out.i32(result.epoch);
    out.i32(result.interval.as_millis().try_into().unwrap_or(i32::MAX));
    let Some(topics) = &result.assignment else { return out.i8(NULL) };
    out.i8(NOT_NULL);
    out.count(topics.len());
    for topic in topics {
        out.uuid(topic.id.0);
        out.count(topic.partitions.len());
        topic.partitions.iter().for_each(|partition| out.i32(*partition as i32));
        out.end_struct();
    }
    out.end_struct();
}
