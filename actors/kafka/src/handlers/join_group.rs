//! JoinGroup: adds a consumer to a group, or lets a member join a rebalance. The response comes
//! when all members have joined. Later requests on the same connection wait for it, as at Kafka.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::{NONE, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use bytes::Bytes;
use pyralog_groups::{GroupError, JoinGroup, JoinGroupResult};
use std::time::Duration;

/// The first version whose new members get an id before they join with it.
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;

/// The first version whose leader can be told to keep the present assignment.
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let join = read(request, &addresses.client.ip().to_canonical().to_string())?;
    let member = join.member.clone();
    let mut out = WireWriter::new(request.is_flexible(), 128);
    match async { request.groups(context, &join.group)?.join(join).await }.await {
        Ok(joined) => write_result(request.version, NONE, &joined, &mut out),
        Err(error) => write_error(request.version, member, &error, &mut out),
    }
    Ok(KafkaResponse::written(request, &mut out))
}

/// Reads the request. All strings and bytes are copied: the group keeps them as long as the
/// member stays, and must not keep the memory of the whole request.
pub(crate) fn read(
    request: &KafkaRequest,
    client_host: &str,
) -> Result<JoinGroup, MalformedMessage> {
    let (version, mut reader) = (request.version, request.reader());
    let group = reader.string()?.to_owned();
    let session_timeout = milliseconds(reader.i32()?);
    let rebalance_timeout = match version {
        0 => session_timeout,
        _ => milliseconds(reader.i32()?),
    };
    let member = reader.string()?.to_owned();
    let instance = if version >= 5 { reader.nullable_string()? } else { None };
    let protocol_type = reader.string()?.to_owned();
    let count = reader.count()?;
    let mut protocols = Vec::with_capacity(count.min(reader.remaining()));
    for _ in 0..count {
        let name = reader.string()?.to_owned();
        let metadata = reader.nullable_bytes()?.unwrap_or_default();
        protocols.push((name, Bytes::copy_from_slice(metadata)));
        reader.skip_tagged_fields()?;
    }
    // From version 8 on a reason follows, which has no effect.
    Ok(JoinGroup {
        group,
        member,
        instance: instance.map(str::to_owned),
        client_id: request.client_id().to_owned(),
        client_host: client_host.to_owned(),
        session_timeout,
        rebalance_timeout,
        protocol_type,
        protocols,
        requires_known_member: version >= MEMBER_ID_REQUIRED_SINCE,
        supports_skipping_assignment: version >= SKIP_ASSIGNMENT_SINCE,
    })
}

fn milliseconds(number: i32) -> Duration {
    Duration::from_millis(number.max(0) as u64)
}

fn write_error(version: i16, member: String, error: &GroupError, out: &mut WireWriter) {
    let member = match error {
        GroupError::MemberIdRequired(new_member) => new_member.clone(),
        _ => member,
    };
    let result = JoinGroupResult {
        generation: -1,
        protocol_type: String::new(),
        protocol: String::new(),
        leader: String::new(),
        member,
        members: Vec::new(),
        skip_assignment: false,
    };
    write_result(version, group_error(error), &result, out);
}

fn write_result(version: i16, error: i16, result: &JoinGroupResult, out: &mut WireWriter) {
    if version >= 2 {
        out.i32(0); // throttle time
    }
    out.error_code(error);
    out.i32(result.generation);
    if version >= 7 {
        out.nullable_string((error == NONE).then_some(&*result.protocol_type));
        out.nullable_string((error == NONE).then_some(&*result.protocol));
    } else {
        out.string(&result.protocol);
    }
    out.string(&result.leader);
    if version >= SKIP_ASSIGNMENT_SINCE {
        out.bool(result.skip_assignment);
    }
    out.string(&result.member);
    out.count(result.members.len());
    for member in &result.members {
        out.string(&member.member);
        if version >= 5 {
            out.nullable_string(member.instance.as_deref());
        }
        out.bytes(&member.metadata);
        out.end_struct();
    }
    out.end_struct();
}
