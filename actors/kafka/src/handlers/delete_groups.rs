//! DeleteGroups: deletes groups without members, and their offsets.

use crate::context::KafkaContext;
use crate::handlers::shares::coordinator_error;
use crate::kafka_errors::{NONE, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::GroupError;

/// The names in the request, sorted and without duplicates.
pub(crate) fn read(request: &KafkaRequest) -> Result<Vec<&str>, MalformedMessage> {
    let mut names = request.reader().strings()?;
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// Deletes one group after the other.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let names = read(request)?;
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(names.len());
    for name in names {
        let deleted = async { request.groups(context, name)?.delete(name).await }.await;
        let error = match deleted {
            // As in Kafka, the settings outlast the group.
            Err(GroupError::OtherType(_)) => request
                .shares(context)
                .delete(name, true)
                .await
                .err()
                .map(|it| coordinator_error(it).0),
            deleted => deleted.as_ref().err().map(group_error),
        };
        out.string(name);
        out.error_code(error.unwrap_or(NONE));
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}
