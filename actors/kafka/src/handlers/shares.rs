//! Share groups (KIP-932). `pyralog_shares` checks the rights of each request.

pub(crate) mod admin;
pub(crate) mod configs;
mod connection;
pub(crate) mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod offsets;
pub(crate) mod request;
mod session;

pub(crate) use connection::ShareConnection;
pub(crate) use session::ShareFetchSession;

use crate::context::KafkaContext;
use crate::kafka_errors::*;
use crate::request::KafkaRequest;
use crate::wire::WireWriter;
use pyralog_model::{ApiError, ErrorCode, Remedy, ResourceType};
use pyralog_shares::ShareSession;

/// The share groups, after the check of the API's operation on this group. A later denial then concerns a log.
fn session_for(
    context: &KafkaContext,
    request: &KafkaRequest,
    group: &str,
) -> Result<ShareSession, KafkaError> {
    match request.caller.check(request.operation(), ResourceType::Group, group) {
        Err(error) if error.code == ErrorCode::Forbidden => {
            Err((GROUP_AUTHORIZATION_FAILED, error.message))
        }
        checked => checked.map(|()| request.shares(context)).map_err(coordinator_error),
    }
}

/// The error of a request that clients send to the coordinator of a group.
pub(super) fn coordinator_error(error: ApiError) -> KafkaError {
    let code = match error.code {
        ErrorCode::NotSupported => UNSUPPORTED_VERSION,
        ErrorCode::SettingInvalid => INVALID_REQUEST,
        code if code.remedy() == Remedy::GiveUp && code != ErrorCode::Unauthenticated
            || code == ErrorCode::LogNotFound =>
        {
            kafka_error(code)
        }
        // Any node can serve the request, so the client need not search another coordinator.
        _ => COORDINATOR_LOAD_IN_PROGRESS,
    };
    (code, error.message)
}

fn write_error<T>(result: &Result<T, KafkaError>, out: &mut WireWriter) {
    let error = result.as_ref().err();
    out.error_code(error.map_or(NONE, |(code, _)| *code));
    out.nullable_string(error.map(|(_, message)| message.as_str()));
}

/// All zeros for a missing log.
fn topic_id(context: &KafkaContext, log: &str) -> [u8; 16] {
    context.view().log(log).map(|it| it.topic_id).unwrap_or_default()
}
