//! ConsumerGroupDescribe: the members, assignments and targets of groups of the type `consumer`.
//! Any other group gets GROUP_ID_NOT_FOUND, and the client then sends DescribeGroups.

use crate::context::KafkaContext;
use crate::handlers::authorized_operations::{if_requested, of_group};
use crate::kafka_errors::{NONE, TOPIC_AUTHORIZATION_FAILED, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::{AssignedTopic, ConsumerGroupDescription, DescribedConsumer};
use pyralog_model::ResourceType;

/// The first version with the protocol of each member.
const MEMBER_TYPE_SINCE: i16 = 1;

/// The names in the request, and whether it requests authorized operations. Duplicates are removed,
/// so that the response cannot be many times larger than the groups.
pub(crate) fn read(request: &KafkaRequest) -> Result<(Vec<&str>, bool), MalformedMessage> {
    let mut reader = request.reader();
    let mut names = reader.strings()?;
    names.sort_unstable();
    names.dedup();
    Ok((names, reader.bool()?))
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (names, include_operations) = read(request)?;
    let memory = context.acquire_group_response_memory(0).await;
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(names.len());
    for name in names {
        let described = describe(context, request, name).await;
        out.error_code(described.as_ref().err().copied().unwrap_or(NONE));
        out.null_string(); // error message
        out.string(name);
        write_group(request.version, described.as_ref().ok(), &mut out);
        out.i32(if_requested(include_operations, || of_group(&request.caller, name)));
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}

async fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
    name: &str,
) -> Result<ConsumerGroupDescription, i16> {
    let groups = request.groups(context, name).map_err(|error| group_error(&error))?;
    let group = groups.describe_consumers(name).await.map_err(|it| group_error(&it))?;
    let sees_logs = |member: &DescribedConsumer| {
        let assigned = member.assignment.iter().chain(&member.target).map(|topic| &topic.name);
        let mut logs = assigned.chain(&member.profile.topics);
        logs.all(|log| request.caller.may_see(ResourceType::Log, log))
    };
    if group.members.iter().all(sees_logs) { Ok(group) } else { Err(TOPIC_AUTHORIZATION_FAILED) }
}

fn write_group(version: i16, group: Option<&ConsumerGroupDescription>, out: &mut WireWriter) {
    let epoch = group.map_or(0, |group| group.epoch);
    let members = group.map_or(&[][..], |group| &group.members);
    out.string(group.map_or("", |group| group.state.as_str()));
    out.i32(epoch);
    out.i32(epoch); // assignment epoch: each group epoch begins with its targets
    out.string(group.map_or("", |group| group.assignor.as_str()));
    out.count(members.len());
    members.iter().for_each(|member| write_member(version, member, out));
}

fn write_member(version: i16, member: &DescribedConsumer, out: &mut WireWriter) {
    let profile = &member.profile;
    out.string(&member.member);
    out.nullable_string(profile.instance.as_deref());
    out.nullable_string(profile.rack.as_deref());
    out.i32(member.epoch);
    out.string(&profile.client_id);
    // Java formats an address without a host name with a leading slash.
    out.string(&format!("/{}", profile.client_host));
    out.count(profile.topics.len());
    profile.topics.iter().for_each(|topic| out.string(topic));
    out.nullable_string(profile.pattern.as_deref());
    write_assignment(&member.assignment, out);
    write_assignment(&member.target, out);
    if version >= MEMBER_TYPE_SINCE {
        out.i8(profile.classic.is_none().into()); // 0 for classic, 1 for consumer
    }
    out.end_struct();
}

fn write_assignment(topics: &[AssignedTopic], out: &mut WireWriter) {
    out.count(topics.len());
    for topic in topics {
        out.uuid(topic.id.0);
        out.string(&topic.name);
        out.count(topic.partitions.len());
        topic.partitions.iter().for_each(|partition| out.i32(*partition as i32));
        out.end_struct();
    }
    out.end_struct();
}
