//! DescribeGroups: the state and the members of groups. A missing group has the state `Dead` and
//! no error, as at Kafka before version 6. Clients rely on that, so version 6 refuses only share groups. A group that the
//! request names twice is described once, so that the response cannot be many times larger than the request.

use crate::context::KafkaContext;
use crate::handlers::authorized_operations::{if_requested, of_group};
use crate::handlers::shares::coordinator_error;
use crate::kafka_errors::{GROUP_ID_NOT_FOUND, NONE, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::{DescribedMember, GroupDescription, GroupState};
use pyralog_model::ErrorCode;

/// The first version with authorized operations.
const OPERATIONS_SINCE: i16 = 3;
/// The first version with error messages, and with GROUP_ID_NOT_FOUND.
const MESSAGES_SINCE: i16 = 6;

/// The names in the request, sorted and without duplicates, and whether it requests authorized
/// operations.
pub(crate) fn read(request: &KafkaRequest) -> Result<(Vec<&str>, bool), MalformedMessage> {
    let mut reader = request.reader();
    let mut names = reader.strings()?;
    let include_operations = request.version >= OPERATIONS_SINCE && reader.bool()?;
    names.sort_unstable();
    names.dedup();
    Ok((names, include_operations))
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let (names, include_operations) = read(request)?;
    let memory = context.acquire_group_response_memory(0).await;
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    if version >= 1 {
        out.i32(0); // throttle time
    }
    out.count(names.len());
    for name in names {
        match describe(context, request, name).await {
            Ok(group) => write_group(version, name, &group, &mut out),
            Err(error) => write_group_error(version, name, error, &mut out),
        }
        if version >= OPERATIONS_SINCE {
            out.i32(if_requested(include_operations, || of_group(&request.caller, name)));
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}

async fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
    name: &str,
) -> Result<GroupDescription, i16> {
    let group = async { request.groups(context, name)?.describe(name).await }.await;
    let group = group.map_err(|error| group_error(&error))?;
    if request.version < MESSAGES_SINCE || group.summary.state != GroupState::Dead {
        return Ok(group);
    }
    match request.shares(context).describe_members(name).await {
        Ok(_) => Err(GROUP_ID_NOT_FOUND),
        Err(error) if error.code == ErrorCode::GroupNotFound => Ok(group),
        Err(error) => Err(coordinator_error(error).0),
    }
}

fn write_group(version: i16, name: &str, group: &GroupDescription, out: &mut WireWriter) {
    out.error_code(NONE);
    if version >= MESSAGES_SINCE {
        out.null_string();
    }
    out.string(name);
    out.string(group.summary.state.as_str());
    out.string(&group.summary.protocol_type);
    out.string(&group.protocol);
    out.count(group.members.len());
    group.members.iter().for_each(|member| write_member(version, member, out));
}

fn write_member(version: i16, member: &DescribedMember, out: &mut WireWriter) {
    out.string(&member.member);
    if version >= 4 {
        out.nullable_string(member.instance.as_deref());
    }
    out.string(&member.client_id);
    // Java formats an address without a host name with a leading slash.
    out.string(&format!("/{}", member.client_host));
    out.bytes(&member.metadata);
    out.bytes(&member.assignment);
    out.end_struct();
}

fn write_group_error(version: i16, name: &str, error: i16, out: &mut WireWriter) {
    out.error_code(error);
    if version >= MESSAGES_SINCE {
        out.nullable_string((error == GROUP_ID_NOT_FOUND).then_some("a share group has this name"));
    }
    out.string(name);
    out.string(""); // state
    out.string(""); // protocol type
    out.string(""); // protocol
    out.count(0); // members
}
