//! DescribeConfigs: the settings of logs, share groups and this node. A resource that the request names
//! twice is described once, so that the response cannot be many times larger than the request.

use crate::context::KafkaContext;
use crate::handlers::admin::{ErrorMessages, KafkaError};
use crate::handlers::configs::{
    BROKER, ConfigEntry, ConfigResource, GROUP, TOPIC, broker_configs, find_log, topic_configs,
    unknown_resource_type,
};
use crate::handlers::shares;
use crate::kafka_errors::{INVALID_REQUEST, NONE};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;

/// The approximate bytes that the settings of a log take in the response, without and with
/// synonyms or documentation.
const CONFIGS_BYTES: usize = 2 * 1024;
const DOCUMENTED_CONFIGS_BYTES: usize = 8 * 1024;

/// After this many resources the handler yields to other connections.
const RESOURCES_PER_YIELD: usize = 64;

pub(crate) struct DescribeConfigsRequest<'a> {
    resources: WireArray<'a, ResourceToDescribe<'a>>,
    options: DescribeOptions,
}

struct ResourceToDescribe<'a> {
    resource: ConfigResource<'a>,
    /// `None` or an empty array requests every key.
    keys: Option<WireArray<'a, &'a str>>,
}

#[derive(Clone, Copy)]
struct DescribeOptions {
    include_synonyms: bool,
    include_documentation: bool,
}

impl<'a> DescribeConfigsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<DescribeConfigsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let resources = WireArray::read(&mut reader, request.version)?;
        let options = DescribeOptions {
            include_synonyms: reader.bool()?,
            include_documentation: request.version >= 3 && reader.bool()?,
        };
        Ok(DescribeConfigsRequest { resources, options })
    }
}

impl<'a> WireElement<'a> for ResourceToDescribe<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let resource = (reader.i8()?, reader.string()?);
        let keys = WireArray::read_nullable(reader, version)?;
        reader.skip_tagged_fields()?;
        Ok(ResourceToDescribe { resource, keys })
    }
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let DescribeConfigsRequest { resources, options } = DescribeConfigsRequest::read(request)?;
    let mut undescribed: BTreeSet<ConfigResource<'_>> =
        resources.clone().map(|described| described.resource).collect();
    let has_configs = |(resource_type, name): &ConfigResource<'_>| {
        [BROKER, GROUP].contains(resource_type) || context.view().log(name).is_some()
    };
    let found = undescribed.iter().filter(|resource| has_configs(resource)).count();
    let is_documented = options.include_synonyms || options.include_documentation;
    let bytes_each = if is_documented { DOCUMENTED_CONFIGS_BYTES } else { CONFIGS_BYTES };
    let memory = context.acquire_response_memory(found * bytes_each).await;
    let mut messages = ErrorMessages::default();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(undescribed.len());
    for described in resources {
        if !undescribed.remove(&described.resource) {
            continue;
        }
        let configs = match described.resource {
            (GROUP, name) => shares::configs::describe(context, request, name).await,
            resource => resource_configs(context, request, resource),
        };
        let result = resource_result(described, configs, options, &mut messages);
        out.note_error(result.error_code);
        out.encode(request.version, &result)?;
        if undescribed.len().is_multiple_of(RESOURCES_PER_YIELD) {
            tokio::task::yield_now().await;
        }
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}

fn resource_configs(
    context: &KafkaContext,
    request: &KafkaRequest,
    (resource_type, name): ConfigResource<'_>,
) -> Result<Vec<ConfigEntry>, KafkaError> {
    if resource_type == TOPIC { request.authorize_log(name) } else { request.authorize_cluster() }?;
    match resource_type {
        TOPIC => Ok(topic_configs(context, &*find_log(context, name)?)),
        // An empty name stands for cluster-wide defaults. There are none.
        BROKER if name.is_empty() => Ok(Vec::new()),
        BROKER if name == context.view().node().0.to_string() => Ok(broker_configs(context)),
        BROKER => Err((INVALID_REQUEST, format!("this is not node '{name}'; ask that node"))),
        _ => Err(unknown_resource_type(resource_type)),
    }
}

fn resource_result(
    ResourceToDescribe { resource: (resource_type, name), keys }: ResourceToDescribe<'_>,
    configs: Result<Vec<ConfigEntry>, KafkaError>,
    options: DescribeOptions,
    messages: &mut ErrorMessages,
) -> DescribeConfigsResult {
    let (error, message, mut configs) = match configs {
        Ok(configs) => (NONE, None, configs),
        Err((error, message)) => (error, messages.limit(message), Vec::new()),
    };
    if let Some(keys) = keys.filter(|keys| keys.len() > 0) {
        let keys: BTreeSet<&str> = keys.collect();
        configs.retain(|entry| keys.contains(entry.key.as_str()));
    }
    DescribeConfigsResult::default()
        .with_error_code(error)
        .with_error_message(message.map(StrBytes::from_string))
        .with_resource_type(resource_type)
        .with_resource_name(StrBytes::from_string(name.to_owned()))
        .with_configs(configs.into_iter().map(|entry| config_result(entry, options)).collect())
}

fn config_result(entry: ConfigEntry, options: DescribeOptions) -> DescribeConfigsResourceResult {
    let synonym = |(key, value, source): (String, String, i8)| {
        DescribeConfigsSynonym::default()
            .with_name(StrBytes::from_string(key))
            .with_value(Some(StrBytes::from_string(value)))
            .with_source(source)
    };
    let synonyms = if options.include_synonyms { entry.synonyms } else { Vec::new() };
    let documentation =
        options.include_documentation.then(|| StrBytes::from_static_str(entry.documentation));
    DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_string(entry.key))
        .with_value(Some(StrBytes::from_string(entry.value)))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source)
        .with_synonyms(synonyms.into_iter().map(synonym).collect())
        .with_config_type(entry.config_type)
        .with_documentation(documentation)
}
