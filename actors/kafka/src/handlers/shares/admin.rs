//! ShareGroupDescribe: the members of share groups, and their partitions.

use super::{coordinator_error, session_for, topic_id, write_error};
use crate::context::KafkaContext;
use crate::handlers::authorized_operations::{if_requested, of_share_group};
use crate::handlers::consumer_group_describe;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use pyralog_api::{GroupListEntry, ShareMember};

pub(crate) async fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (names, include_operations) = consumer_group_describe::read(request)?;
    let memory = context.acquire_group_response_memory(0).await;
    let mut out = WireWriter::new(true, 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(names.len());
    for name in names {
        let group = async {
            session_for(context, request, name)?
                .describe_members(name)
                .await
                .map_err(coordinator_error)
        }
        .await;
        write_error(&group, &mut out);
        out.string(name);
        let state = group
            .as_ref()
            .map(|it| GroupListEntry::of_share_group(String::new(), it.members.len()).state);
        out.string(&state.unwrap_or_default());
        let members = group.map(|it| it.members).unwrap_or_default();
        // Each member counts its own assignments.
        let epoch = members.iter().map(|it| it.epoch).max().unwrap_or(0);
        out.i32(epoch);
        out.i32(epoch);
        out.string("simple"); // assignor
        out.count(members.len());
        members.iter().for_each(|member| write_member(context, member, &mut out));
        out.i32(if_requested(include_operations, || of_share_group(&request.caller, name)));
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}

fn write_member(context: &KafkaContext, member: &ShareMember, out: &mut WireWriter) {
    out.string(&member.member);
    out.nullable_string(member.rack.as_deref());
    out.i32(member.epoch);
    out.string(&member.client_id);
    // Java formats an address without a host name with a leading slash.
    out.string(&format!("/{}", member.client_host));
    out.count(member.logs.len());
    member.logs.iter().for_each(|log| out.string(log));
    out.count(member.assigned.len());
    for assigned in &member.assigned {
        out.uuid(topic_id(context, &assigned.log));
        out.string(&assigned.log);
        out.count(assigned.partitions.len());
        assigned.partitions.iter().for_each(|partition| out.i32(*partition as i32));
        out.end_struct();
    }
    out.end_struct();
    out.end_struct();
}
