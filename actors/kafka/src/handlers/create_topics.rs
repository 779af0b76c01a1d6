//! CreateTopics: creates logs. An error of one log does not affect the others.

use crate::context::KafkaContext;
use crate::handlers::admin::{
    AssignableNodes, ErrorMessages, KafkaError, deadline, duplicates, error_with_message,
    wait_until,
};
use crate::handlers::configs::{AlterableConfig, ConfigEntry, topic_configs};
use crate::kafka_errors::{
    INVALID_CONFIG, INVALID_PARTITIONS, INVALID_REPLICATION_FACTOR, INVALID_REQUEST, INVALID_TOPIC,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use futures::stream::{FuturesOrdered, StreamExt};
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::protocol::StrBytes;
use pyralog_model::{LogName, NodeNumber, Operation, ResourceType};
use pyralog_shen::{CreateLog, LogMetadata};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use uuid::Uuid;

/// The approximate bytes that the settings of one log take in the response.
const CONFIGS_BYTES: usize = 1024;

/// The most logs whose settings are in the response: more than a node has.
const CONFIGS_TOPICS_MAX: usize = 20_000;

/// Logs that are created at the same time. The Obelisks agree on them together.
const CONCURRENT_CREATIONS_MAX: usize = 32;

/// The first version whose response has the settings of each log.
const CONFIGS_SINCE: i16 = 5;

pub(crate) struct CreateTopicsRequest<'a> {
    topics: WireArray<'a, NewTopic<'a>>,
    timeout_ms: i32,
    validate_only: bool,
}

struct NewTopic<'a> {
    name: &'a str,
    partitions: i32,
    replication_factor: i16,
    assignments: WireArray<'a, Assignment<'a>>,
    settings: WireArray<'a, AlterableConfig<'a>>,
}

/// The nodes for a partition.
struct Assignment<'a> {
    partition: i32,
    nodes: WireArray<'a, i32>,
}

impl<'a> CreateTopicsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<CreateTopicsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let topics = WireArray::read(&mut reader, request.version)?;
        let (timeout_ms, validate_only) = (reader.i32()?, reader.bool()?);
        Ok(CreateTopicsRequest { topics, timeout_ms, validate_only })
    }
}

impl<'a> WireElement<'a> for NewTopic<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let topic = NewTopic {
            name: reader.string()?,
            partitions: reader.i32()?,
            replication_factor: reader.i16()?,
            assignments: WireArray::read(reader, version)?,
            settings: WireArray::read(reader, version)?,
        };
        reader.skip_tagged_fields()?;
        Ok(topic)
    }
}

impl<'a> WireElement<'a> for Assignment<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let assignment =
            Assignment { partition: reader.i32()?, nodes: WireArray::read(reader, version)? };
        reader.skip_tagged_fields()?;
        Ok(assignment)
    }
}

/// Creates several logs at a time, and answers in the order of the request.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = CreateTopicsRequest::read(request)?;
    let deadline = deadline(body.timeout_ms);
    let names = body.topics.clone().map(|topic| topic.name);
    let duplicates = duplicates(names.clone());
    let distinct = names.collect::<BTreeSet<&str>>().len();
    let has_configs = request.version >= CONFIGS_SINCE;
    let mut configs_left = if has_configs { distinct.min(CONFIGS_TOPICS_MAX) } else { 0 };
    let memory = context.acquire_response_memory(configs_left * CONFIGS_BYTES).await;
    let (mut messages, mut answered_duplicates) = (ErrorMessages::default(), BTreeSet::new());
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(distinct);
    let (mut to_start, mut creations) = (body.topics.clone(), FuturesOrdered::new());
    for topic in body.topics.clone() {
        let name = topic.name;
        while creations.len() < CONCURRENT_CREATIONS_MAX
            && let Some(next) = to_start.next()
        {
            if !duplicates.contains(next.name) {
                creations.push_back(create_topic(
                    context,
                    request,
                    next,
                    body.validate_only,
                    deadline,
                ));
            }
        }
        let result = match duplicates.contains(name) {
            false => creations.next().await.expect("a creation was started for the topic"),
            true if !answered_duplicates.insert(name) => continue,
            true => Err((INVALID_REQUEST, "the request names this topic more than once".into())),
        };
        let result = match result {
            Ok(log) => {
                let is_shown =
                    request.caller.may(Operation::DescribeConfigs, ResourceType::Log, name);
                let configs = (configs_left > 0 && is_shown).then(|| config_results(context, &log));
                configs_left = configs_left.saturating_sub(1);
                created_result(&log, configs)
            }
            Err(error) => error_result(error, &mut messages),
        };
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        out.note_error(result.error_code);
        out.encode(request.version, &result.with_name(name))?;
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}

async fn create_topic(
    context: &KafkaContext,
    request: &KafkaRequest,
    topic: NewTopic<'_>,
    validate_only: bool,
    deadline: Instant,
) -> Result<Arc<LogMetadata>, KafkaError> {
    let admin = request.admin_to_create(context, topic.name)?;
    admin.check_name_is_free(topic.name).map_err(error_with_message)?;
    let nodes = assigned_nodes(context, &topic)?;
    let create = create_log(topic, nodes.as_deref(), validate_only)?;
    wait_until(deadline, admin.create_log_on(create, nodes)).await
}

fn create_log(
    topic: NewTopic<'_>,
    nodes: Option<&[Vec<NodeNumber>]>,
    validate_only: bool,
) -> Result<CreateLog, KafkaError> {
    let name = LogName::for_user(topic.name).map_err(|error| (INVALID_TOPIC, error.to_string()))?;
    let replication_factor = match topic.replication_factor {
        -1 => None,
        count @ 1.. => Some(count as u16),
        other => {
            let message = format!("a log cannot have {other} replicas; use -1 for the default");
            return Err((INVALID_REPLICATION_FACTOR, message));
        }
    };
    let partitions = match nodes.map_or(topic.partitions, |nodes| nodes.len() as i32) {
        -1 => None,
        count @ 0.. => Some(count as u32),
        other => {
            let message = format!("a log cannot have {other} partitions; use -1 for the default");
            return Err((INVALID_PARTITIONS, message));
        }
    };
    let setting = |AlterableConfig { key, value }: AlterableConfig<'_>| match value {
        Some(value) => Ok((key.to_owned(), value.to_owned())),
        None => Err((INVALID_CONFIG, format!("{key} has no value"))),
    };
    Ok(CreateLog {
        name,
        partitions,
        replication_factor,
        settings: topic.settings.map(setting).collect::<Result<_, _>>()?,
        schema: None,
        validate_only,
    })
}

/// The nodes of each partition, if the client has assigned them.
fn assigned_nodes(
    context: &KafkaContext,
    topic: &NewTopic<'_>,
) -> Result<Option<Vec<Vec<NodeNumber>>>, KafkaError> {
    let assignments = topic.assignments.clone();
    if assignments.len() == 0 {
        return Ok(None);
    }
    let count = assignments.len() as i32;
    let (assignable, mut nodes) = (AssignableNodes::new(context), BTreeMap::new());
    for assignment in assignments {
        nodes.insert(assignment.partition, assignable.check(assignment.nodes)?);
    }
    let is_complete = nodes.keys().copied().eq(0..count);
    if !is_complete || ![-1, count].contains(&topic.partitions) {
        let message = format!(
            "the assignment has {count} partitions: number them from 0 to {}, and request {count} \
             partitions or -1",
            count - 1
        );
        return Err((INVALID_REQUEST, message));
    }
    Ok(Some(nodes.into_values().collect()))
}

/// The result for a new log. Without `configs` it has an error code for the settings, because
/// clients fail at a null list without one.
fn created_result(
    log: &LogMetadata,
    configs: Option<Vec<CreatableTopicConfigs>>,
) -> CreatableTopicResult {
    let configs_error = if configs.is_none() { INVALID_REQUEST } else { 0 };
    CreatableTopicResult::default()
        .with_error_message(None)
        .with_topic_config_error_code(configs_error)
        .with_topic_id(Uuid::from_bytes(log.topic_id))
        .with_num_partitions(log.partitions as i32)
        .with_replication_factor(log.replication_factor as i16)
        .with_configs(configs)
}

fn error_result((code, message): KafkaError, messages: &mut ErrorMessages) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_error_code(code)
        .with_error_message(messages.limit(message).map(StrBytes::from_string))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(Some(Vec::new()))
}

fn config_results(context: &KafkaContext, log: &LogMetadata) -> Vec<CreatableTopicConfigs> {
    let result = |entry: ConfigEntry| {
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_string(entry.key))
            .with_value(Some(StrBytes::from_string(entry.value)))
            .with_read_only(entry.read_only)
            .with_config_source(entry.source)
    };
    topic_configs(context, log).into_iter().map(result).collect()
}
