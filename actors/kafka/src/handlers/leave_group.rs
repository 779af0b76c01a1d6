//! LeaveGroup: removes members from a group. Before version 3 a member can only remove itself.

use crate::context::KafkaContext;
use crate::kafka_errors::{NONE, UNKNOWN_SERVER_ERROR, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::{LeaveGroup, LeavingMember};

/// The first version with a list of members, each of which has a result.
const MEMBER_LIST_SINCE: i16 = 3;

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let leave = read(request)?;
    let members = leave.members.clone();
    let left = async { request.groups(context, &leave.group)?.leave(leave).await };
    let (error, results) = match left.await {
        Ok(results) => (NONE, results),
        Err(error) => (group_error(&error), Vec::new()),
    };
    let member_error = |index: usize| match results.get(index) {
        Some(Ok(())) => NONE,
        Some(Err(error)) => group_error(error),
        None => UNKNOWN_SERVER_ERROR,
    };
    let mut out = WireWriter::new(request.is_flexible(), 16 + 2 * request.body.len());
    if request.version >= 1 {
        out.i32(0); // throttle time
    }
    if request.version < MEMBER_LIST_SINCE {
        out.error_code(if error == NONE { member_error(0) } else { error });
        return Ok(KafkaResponse::written(request, &mut out));
    }
    out.error_code(error);
    out.count(if error == NONE { members.len() } else { 0 });
    for (index, member) in members.iter().enumerate().filter(|_| error == NONE) {
        out.string(&member.member);
        out.nullable_string(member.instance.as_deref());
        out.error_code(member_error(index));
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

pub(crate) fn read(request: &KafkaRequest) -> Result<LeaveGroup, MalformedMessage> {
    let (version, mut reader) = (request.version, request.reader());
    let group = reader.string()?.to_owned();
    if version < MEMBER_LIST_SINCE {
        let member = reader.string()?.to_owned();
        return Ok(LeaveGroup { group, members: vec![LeavingMember { member, instance: None }] });
    }
    let count = reader.count()?;
    let mut members = Vec::with_capacity(count.min(reader.remaining()));
    for _ in 0..count {
        let member = reader.string()?.to_owned();
        let instance = reader.nullable_string()?.map(str::to_owned);
        if version >= 5 {
            reader.nullable_string()?; // reason
        }
        reader.skip_tagged_fields()?;
        members.push(LeavingMember { member, instance });
    }
    Ok(LeaveGroup { group, members })
}
