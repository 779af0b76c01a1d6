//! ShareGroupHeartbeat: a member joins, gets its partitions, or leaves.

use super::{coordinator_error, session_for, write_error};
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::{GROUP_MAX_SIZE_REACHED, UNKNOWN_MEMBER_ID};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{WireArray, WireWriter};
use pyralog_shares::{ShareHeartbeat, ShareHeartbeatResult};
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let (group, member) = (reader.string()?, reader.string()?);
    let heartbeat = ShareHeartbeat {
        member: member.to_owned(),
        epoch: reader.i32()?,
        rack: reader.nullable_string()?.map(str::to_owned),
        logs: WireArray::read_nullable(&mut reader, request.version)?.map(distinct_logs),
        client_id: request.client_id().to_owned(),
        client_host: addresses.client.ip().to_canonical().to_string(),
    };
    let result = async {
        match session_for(context, request, group)?
            .heartbeat(group, heartbeat)
            .await
            .map_err(coordinator_error)?
        {
            ShareHeartbeatResult::Member { epoch, interval, assignment } => {
                Ok((epoch, interval, assignment))
            }
            ShareHeartbeatResult::Left => Ok((-1, Duration::ZERO, None)),
            ShareHeartbeatResult::UnknownMember => {
                Err((UNKNOWN_MEMBER_ID, "the member must join again".to_owned()))
            }
            ShareHeartbeatResult::Full => Err((
                GROUP_MAX_SIZE_REACHED,
                "the share group has no room for another member".to_owned(),
            )),
        }
    };
    let (result, mut out) = (result.await, WireWriter::new(true, 128));
    out.i32(0); // throttle time
    write_error(&result, &mut out);
    out.nullable_string(result.is_ok().then_some(member));
    let (epoch, interval, assignment) = result.unwrap_or_default();
    out.i32(epoch);
    out.i32(interval.as_millis() as i32);
    out.i8(if assignment.is_some() { 1 } else { -1 });
    if let Some(topics) = assignment {
        out.count(topics.len());
        for topic in topics {
            out.uuid(topic.topic_id);
            out.count(topic.partitions.len());
            topic.partitions.iter().for_each(|partition| out.i32(*partition as i32));
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// One name above the limit is enough for the refusal.
fn distinct_logs<'a>(names: WireArray<'a, &'a str>) -> BTreeSet<String> {
    let mut logs = BTreeSet::new();
    for name in names {
        if logs.len() <= ShareHeartbeat::LOGS_MAX {
            logs.insert(name);
        }
    }
    logs.into_iter().map(str::to_owned).collect()
}
