//! ListGroups: the groups that this node coordinates, optionally filtered by state and type.

use crate::context::KafkaContext;
use crate::handlers::shares::coordinator_error;
use crate::kafka_errors::{NONE, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::{GroupState, GroupType};

/// The most bytes of a group in the response, without its name and protocol type.
const GROUP_BYTES_MAX: usize = 48;

/// The filters of a request. An empty filter accepts everything.
#[derive(Default)]
pub(crate) struct ListGroupsRequest<'a> {
    states: Vec<&'a str>,
    types: Vec<&'a str>,
}

impl ListGroupsRequest<'_> {
    pub(crate) fn read(request: &KafkaRequest) -> Result<ListGroupsRequest<'_>, MalformedMessage> {
        let (version, mut reader) = (request.version, request.reader());
        let mut body = ListGroupsRequest::default();
        if version >= 4 {
            body.states = reader.strings()?;
        }
        if version >= 5 {
            body.types = reader.strings()?;
        }
        Ok(body)
    }

    fn accepted_states(&self) -> Vec<GroupState> {
        let states = GroupState::ALIVE.into_iter();
        states.filter(|state| accepts(&self.states, state.as_str())).collect()
    }
}

fn accepts(filter: &[&str], value: &str) -> bool {
    filter.is_empty() || filter.iter().any(|accepted| accepted.eq_ignore_ascii_case(value))
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let filters = ListGroupsRequest::read(request)?;
    let states = filters.accepted_states();
    let mut types = vec![GroupType::Classic, GroupType::Consumer];
    types.retain(|it| accepts(&filters.types, it.as_str()));
    let memory = context.acquire_group_response_memory(0).await;
    let listed = async {
        let mut groups =
            request.list_groups(context, &states).await.map_err(|error| group_error(&error))?;
        groups.retain(|group| types.contains(&group.group_type));
        let mut shared = Vec::new();
        if accepts(&filters.types, "share") {
            shared = request
                .shares(context)
                .list(true)
                .await
                .map_err(|error| coordinator_error(error).0)?;
            shared.retain(|group| accepts(&filters.states, &group.state));
        }
        Ok((groups, shared))
    };
    let listed = listed.await;
    let error = listed.as_ref().err().copied().unwrap_or(NONE);
    let (groups, shared) = listed.unwrap_or_default();
    let count = groups.len() + shared.len();
    let groups = groups
        .iter()
        .map(|it| (&it.group, &it.protocol_type, it.state.as_str(), it.group_type.as_str()));
    let shared = shared
        .iter()
        .map(|it| (&it.name, &it.protocol_type, it.state.as_str(), it.group_type.as_str()));
    let rows = groups.chain(shared);
    // Reserve everything at once: a growing buffer would take up to three times the bytes.
    let bytes = rows
        .clone()
        .map(|(name, protocol_type, ..)| name.len() + protocol_type.len() + GROUP_BYTES_MAX);
    let capacity = bytes.sum::<usize>() + GROUP_BYTES_MAX;
    let mut out = WireWriter::new(request.is_flexible(), capacity);
    if version >= 1 {
        out.i32(0); // throttle time
    }
    out.error_code(error);
    out.count(count);
    for (name, protocol_type, state, group_type) in rows {
        out.string(name);
        out.string(protocol_type);
        if version >= 4 {
            out.string(state);
        }
        if version >= 5 {
            out.string(group_type);
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}
