//! DeleteTopics: deletes logs, by name or by topic id.

use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError, deadline, wait_until};
use crate::kafka_errors::{INVALID_REQUEST, REQUEST_TIMED_OUT, UNKNOWN_TOPIC_ID};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use pyralog_shen::{Administration, LogMetadata};
use std::sync::Arc;

/// The first version with topic ids.
const TOPIC_IDS_SINCE: i16 = 6;
/// The first version whose response has error messages.
const ERROR_MESSAGES_SINCE: i16 = 5;

/// Kafka's value for "no topic id".
const NO_TOPIC_ID: [u8; 16] = [0; 16];

pub(crate) struct DeleteTopicsRequest<'a> {
    topics: WireArray<'a, TopicToDelete<'a>>,
    timeout_ms: i32,
}

struct TopicToDelete<'a> {
    name: Option<&'a str>,
    topic_id: [u8; 16],
}

impl<'a> DeleteTopicsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<DeleteTopicsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let topics = WireArray::read(&mut reader, request.version)?;
        Ok(DeleteTopicsRequest { topics, timeout_ms: reader.i32()? })
    }
}

impl<'a> WireElement<'a> for TopicToDelete<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        if version < TOPIC_IDS_SINCE {
            return Ok(TopicToDelete { name: Some(reader.string()?), topic_id: NO_TOPIC_ID });
        }
        let topic = TopicToDelete { name: reader.nullable_string()?, topic_id: reader.uuid()? };
        reader.skip_tagged_fields()?;
        Ok(topic)
    }
}

/// Deletes one log after the other.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let body = DeleteTopicsRequest::read(request)?;
    let deadline = deadline(body.timeout_ms);
    let mut messages = ErrorMessages::default();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(body.topics.len());
    for topic in body.topics {
        let log = find_deletable_log(context, request, &topic);
        let result = match &log {
            Ok((admin, log)) => wait_until(deadline, admin.delete_log(log.number)).await.map(drop),
            Err(error) => Err(error.clone()),
        };
        let log = log.as_ref().ok().map(|(_, log)| log);
        out.nullable_string(topic.name.or(log.map(|log| log.name.as_str())));
        if version >= TOPIC_IDS_SINCE {
            out.uuid(log.map_or(topic.topic_id, |log| log.topic_id));
        }
        let (error, message) = messages.code_and_message(result);
        out.error_code(error);
        if version >= ERROR_MESSAGES_SINCE {
            out.nullable_string(message.as_deref());
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn find_deletable_log<'a>(
    context: &'a KafkaContext,
    request: &KafkaRequest,
    topic: &TopicToDelete<'_>,
) -> Result<(&'a Administration, Arc<LogMetadata>), KafkaError> {
    let admin = topic.name.map(|name| request.admin_of(context, name)).transpose()?;
    let log = match topic.name {
        Some(_) if topic.topic_id != NO_TOPIC_ID => {
            return Err((INVALID_REQUEST, "give a name or an id, not both".into()));
        }
        Some(name) => context
            .view()
            .log(name)
            .ok_or((context.unknown_log(REQUEST_TIMED_OUT), "no log has this name".into()))?,
        None => context
            .view()
            .log_by_topic_id(topic.topic_id)
            .ok_or((UNKNOWN_TOPIC_ID, "no log has this id".into()))?,
    };
    let denied = |(code, _)| (code, "no rule allows the deletion of the log with this id".into());
    let admin =
        admin.map_or_else(|| request.admin_of(context, log.name.as_str()).map_err(denied), Ok)?;
    match log.internal {
        true => Err((INVALID_REQUEST, "an internal log cannot be deleted".into())),
        false => Ok((admin, log)),
    }
}
