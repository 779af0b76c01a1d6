//! Settings of logs and nodes in Kafka's terms: config resources, sources and entries.

mod descriptions;
mod optional;

pub(super) use descriptions::{config_type, is_list};

use crate::context::KafkaContext;
use crate::handlers::admin::KafkaError;
use crate::kafka_errors::{INVALID_CONFIG, INVALID_REQUEST, REQUEST_TIMED_OUT};
use crate::request::KafkaRequest;
use crate::wire::{MalformedMessage, WireElement, WireReader, WireWriter};
use descriptions::describe_setting;
use pyralog_model::SettingRow;
use pyralog_shen::{Administration, LogMetadata};
use std::sync::Arc;

/// Kafka's codes of resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const GROUP: i8 = 32;

/// Kafka's codes of config sources: where a value comes from.
const TOPIC_CONFIG: i8 = 1;
const STATIC_BROKER_CONFIG: i8 = 4;
pub(super) const DEFAULT_CONFIG: i8 = 5;

/// The type and the name of a resource that has settings.
pub(super) type ConfigResource<'a> = (i8, &'a str);

/// A setting in a request.
pub(super) struct AlterableConfig<'a> {
    pub key: &'a str,
    pub value: Option<&'a str>,
}

impl<'a> WireElement<'a> for AlterableConfig<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<AlterableConfig<'a>, MalformedMessage> {
        let setting = AlterableConfig { key: reader.string()?, value: reader.nullable_string()? };
        reader.skip_tagged_fields()?;
        Ok(setting)
    }
}

/// A setting in a response.
pub(super) struct ConfigEntry {
    pub key: String,
    pub value: String,
    pub source: i8,
    pub read_only: bool,
    pub config_type: i8,
    pub documentation: &'static str,
    /// Key, value and source of every place that sets it, in order of precedence.
    pub synonyms: Vec<(String, String, i8)>,
}

/// The broker settings with which `kafka-reassign-partitions` limits the rate of moves.
const THROTTLE_RATES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// The log whose settings a request alters.
pub(super) fn alterable_log<'a>(
    context: &'a KafkaContext,
    request: &KafkaRequest,
    (resource_type, name): ConfigResource<'_>,
) -> Result<(&'a Administration, Arc<LogMetadata>), KafkaError> {
    match resource_type {
        TOPIC => Ok((request.admin_of(context, name)?, find_log(context, name)?)),
        _ => request.authorize_cluster().and(Err(unknown_resource_type(resource_type))),
    }
}

/// Answers a request to alter the settings of a node; a value of `None` deletes one. Deletions and
/// the throttle rates are accepted without effect, because Kafka's tools fail otherwise.
pub(super) fn alter_broker<'a>(
    settings: impl Iterator<Item = AlterableConfig<'a>>,
) -> Result<(), KafkaError> {
    let mut is_throttled = false;
    for AlterableConfig { key, value } in settings {
        let Some(value) = value else { continue };
        if !THROTTLE_RATES.contains(&key) {
            let message = "the settings of a node are in its configuration; change them there";
            return Err((INVALID_REQUEST, message.to_owned()));
        }
        if value.trim().parse::<u64>().is_err() {
            return Err((INVALID_CONFIG, format!("'{key}' must be a number of bytes per second")));
        }
        is_throttled = true;
    }
    if is_throttled {
        tracing::warn!("a client has set a throttle for moves; it has no effect, see copy_rate");
    }
    Ok(())
}

pub(super) fn find_log(context: &KafkaContext, name: &str) -> Result<Arc<LogMetadata>, KafkaError> {
    let log = context.view().log(name);
    log.ok_or_else(|| (context.unknown_log(REQUEST_TIMED_OUT), format!("there is no log '{name}'")))
}

pub(super) fn unknown_resource_type(resource_type: i8) -> KafkaError {
    let message = format!("resources of type {resource_type} have no settings; type 2 is a topic");
    (INVALID_REQUEST, message)
}

pub(super) fn write_alter_result(
    (resource_type, name): ConfigResource<'_>,
    (error, message): (i16, Option<String>),
    out: &mut WireWriter,
) {
    out.error_code(error);
    out.nullable_string(message.as_deref());
    out.i8(resource_type);
    out.string(name);
    out.end_struct();
}

/// All settings of a log. Given values are reported as they were written, also if they equal the
/// node's default.
pub(super) fn topic_configs(context: &KafkaContext, log: &LogMetadata) -> Vec<ConfigEntry> {
    let replicas = usize::from(log.replication_factor);
    let defaults = context.view().settings().log_settings.rows_for_replicas(replicas);
    let entry = |mut row: SettingRow| {
        let given = log.settings.given.get(&row.key);
        row.value = given.cloned().unwrap_or(row.value);
        let default = defaults.iter().find(|default| default.key == row.key);
        let (Some(description), Some(default)) = (describe_setting(&row.key), default) else {
            return optional::given(row);
        };
        let is_default = given.is_none() && row.value == default.value;
        let mut synonyms =
            vec![(description.broker_key.to_owned(), default.value.clone(), DEFAULT_CONFIG)];
        if !is_default {
            synonyms.insert(0, (row.key.clone(), row.value.clone(), TOPIC_CONFIG));
        }
        ConfigEntry {
            key: row.key,
            value: row.value,
            source: if is_default { DEFAULT_CONFIG } else { TOPIC_CONFIG },
            read_only: !row.settable,
            config_type: description.config_type,
            documentation: description.documentation,
            synonyms,
        }
    };
    let rows = log.setting_rows().into_iter().map(entry);
    let mut entries: Vec<_> = rows.chain(optional::defaults(&log.settings)).collect();
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    entries
}

/// The settings of this node that have a name in Kafka, sorted by key.
pub(super) fn broker_configs(context: &KafkaContext) -> Vec<ConfigEntry> {
    let replicas = usize::from(context.default_replication_factor());
    let log_defaults = context.view().settings().log_settings.rows_for_replicas(replicas);
    let log_defaults = log_defaults.into_iter().map(|row| {
        let description = describe_setting(&row.key).expect("every setting has a description");
        broker_config(
            description.broker_key,
            row.value,
            description.config_type,
            description.documentation,
        )
    });
    let settings = &context.settings;
    let number = |key, value: usize, documentation| {
        broker_config(key, value.to_string(), config_type::LONG, documentation)
    };
    let flag = |key, value: bool, documentation| {
        broker_config(key, value.to_string(), config_type::BOOLEAN, documentation)
    };
    let node = context.view().node().0.to_string();
    let mut entries = vec![
        flag(
            "auto.create.topics.enable",
            settings.auto_create_logs,
            "Whether a request for the metadata of a missing log creates it.",
        ),
        broker_config("broker.id", node, config_type::INT, "The number of this node."),
        number(
            "connections.max.idle.ms",
            settings.idle_timeout.as_millis() as usize,
            "Milliseconds after which an idle connection is closed.",
        ),
        flag("delete.topic.enable", true, "Whether logs can be deleted."),
        number(
            "default.replication.factor",
            replicas,
            "Replicas of a log whose creator does not give a number.",
        ),
        number("max.connections", settings.connections_max, "The most open connections."),
        number(
            "max.connections.per.ip",
            settings.connections_per_address_max,
            "The most open connections from one address.",
        ),
        number(
            "num.partitions",
            context.view().settings().default_partitions as usize,
            "Partitions of a log whose creator does not give a number.",
        ),
        number(
            "socket.request.max.bytes",
            settings.request_bytes_max,
            "The largest request in bytes.",
        ),
    ];
    entries.extend(log_defaults);
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    entries
}

fn broker_config(
    key: &str,
    value: String,
    config_type: i8,
    documentation: &'static str,
) -> ConfigEntry {
    ConfigEntry {
        synonyms: vec![(key.to_owned(), value.clone(), STATIC_BROKER_CONFIG)],
        key: key.to_owned(),
        value,
        source: STATIC_BROKER_CONFIG,
        read_only: true,
        config_type,
        documentation,
    }
}
