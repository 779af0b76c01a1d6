//! Metadata: the brokers, the logs, and the leader of each partition. A request for a missing log
//! creates it, if both the node and the client allow that.
//!
//! Names are read in place and the response is written topic by topic, so that a request of ten
//! thousand names costs little more than its own bytes. A topic that the request names twice is
//! described once, so that the response cannot be many times larger than the request.
//!
//! From version 10 on each log has a topic id beside its name. A log that is deleted and created
//! again gets another id. This tells a client to forget what it knows about the old log, above
//! all the leader epochs. From version 10 on a client can also request topics by id; Kafka's
//! brokers support that from version 12 on.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::authorized_operations::{if_requested, of_cluster, of_log};
use crate::kafka_errors::{
    INVALID_TOPIC, LEADER_NOT_AVAILABLE, NONE, REQUEST_TIMED_OUT, UNKNOWN_TOPIC_ID,
    UNKNOWN_TOPIC_OR_PARTITION, kafka_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_model::{ErrorCode, LogName, LogNameError, NodeNumber, PartitionId, ResourceType};
use pyralog_shares::SHARE_STATE_LOG;
use pyralog_shen::{CreateLog, LogMetadata, PartitionCopies};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The most logs that one request creates. The client requests the others again.
const CREATIONS_MAX: usize = 64;

/// How long to wait until a log is created before the client is told to retry.
const CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Kafka's value for "no topic id".
const NO_TOPIC_ID: [u8; 16] = [0; 16];

/// The versions that can request the authorized operations of the cluster.
const CLUSTER_OPERATIONS_VERSIONS: std::ops::RangeInclusive<i16> = 8..=10;

pub(crate) struct MetadataRequest<'a> {
    topics: RequestedTopics<'a>,
    may_create: bool,
    include_cluster_operations: bool,
    format: TopicFormat,
}

enum RequestedTopics<'a> {
    All,
    /// Both lists are sorted and without duplicates.
    Listed {
        names: Vec<&'a str>,
        topic_ids: Vec<[u8; 16]>,
    },
}

impl RequestedTopics<'_> {
    /// Those that exist.
    fn logs(&self, context: &KafkaContext) -> Vec<Arc<LogMetadata>> {
        let view = context.view();
        let RequestedTopics::Listed { names, topic_ids } = self else { return view.logs() };
        let by_id = topic_ids.iter().map(|id| view.log_by_topic_id(*id));
        names.iter().map(|name| view.log(name)).chain(by_id).flatten().collect()
    }
}

/// A log with the copies of each partition.
struct Topic {
    log: Arc<LogMetadata>,
    partitions: Vec<PartitionCopies>,
}

impl Topic {
    /// `None` if the log was deleted a moment ago.
    fn of(context: &KafkaContext, log: Arc<LogMetadata>) -> Option<Topic> {
        let copies = |at| context.view().partition_copies(PartitionId::new(log.number.0, at));
        let partitions = (0..log.partitions).map(copies).collect::<Option<_>>()?;
        Some(Topic { log, partitions })
    }
}

/// The nodes of a partition, as clients see them.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PartitionNodes {
    pub error: i16,
    pub leader: i32,
    pub in_sync: Vec<i32>,
    pub offline: Vec<i32>,
}

impl PartitionNodes {
    pub(super) fn of(
        context: &KafkaContext,
        down: &BTreeSet<NodeNumber>,
        id: PartitionId,
        copies: &PartitionCopies,
    ) -> PartitionNodes {
        let (view, here) = (context.view(), context.view().node());
        let is_damaged = || !view.leads(id) && view.is_damaged(id);
        PartitionNodes::new(copies, |node| down.contains(&node) || (node == here && is_damaged()))
    }

    /// A partition that is still opening has its normal leader. Requests to it are told to retry.
    ///
    /// While several copies have no leader, the next one is being chosen. The error tells the client to
    /// ask again soon. A single copy may be offline for long. It gets no error, because some clients
    /// ignore a whole response with an error in it.
    fn new(copies: &PartitionCopies, is_offline: impl Fn(NodeNumber) -> bool) -> PartitionNodes {
        let leader = copies.leader.filter(|leader| !is_offline(*leader));
        let numbers = |nodes: &[NodeNumber], offline: bool| {
            let nodes = nodes.iter().filter(|node| is_offline(**node) == offline);
            nodes.map(|node| node.0 as i32).collect()
        };
        PartitionNodes {
            error: match leader {
                None if copies.nodes.len() != 1 => LEADER_NOT_AVAILABLE,
                _ => NONE,
            },
            leader: leader.map_or(-1, |leader| leader.0 as i32),
            in_sync: numbers(&copies.in_sync, false),
            offline: numbers(&copies.nodes, true),
        }
    }
}

/// How topics are written.
#[derive(Clone, Copy)]
struct TopicFormat {
    version: i16,
    include_operations: bool,
    /// In the list of all logs, a partition without a leader has no error. KafkaJS and Platformatic would drop the
    /// whole list whenever another client creates a log. In Kafka, a new partition has its leader at once.
    has_partition_errors: bool,
}

impl MetadataRequest<'_> {
    pub(crate) fn read(request: &KafkaRequest) -> Result<MetadataRequest<'_>, MalformedMessage> {
        let version = request.version;
        let mut reader = request.reader();
        let count = reader.nullable_count()?;
        let mut names = Vec::with_capacity(count.unwrap_or(0).min(reader.remaining()));
        let mut topic_ids = Vec::new();
        for _ in 0..count.unwrap_or(0) {
            let topic_id = if version >= 10 { reader.uuid()? } else { NO_TOPIC_ID };
            match reader.nullable_string()? {
                // Java sends an empty name with an id.
                Some("") if topic_id != NO_TOPIC_ID => topic_ids.push(topic_id),
                Some(name) => names.push(name),
                None if version >= 10 => topic_ids.push(topic_id),
                None => return Err(MalformedMessage("a topic without a name")),
            }
            reader.skip_tagged_fields()?;
        }
        // Before version 4 a client cannot forbid the creation.
        let may_create = version < 4 || reader.bool()?;
        let include_cluster_operations =
            CLUSTER_OPERATIONS_VERSIONS.contains(&version) && reader.bool()?;
        let include_operations = version >= 8 && reader.bool()?;
        // In version 0 an empty array requests all topics, in later versions null.
        let all = count.is_none() || (version == 0 && count == Some(0));
        names.sort_unstable();
        names.dedup();
        topic_ids.sort_unstable();
        topic_ids.dedup();
        Ok(MetadataRequest {
            topics: match all {
                true => RequestedTopics::All,
                false => RequestedTopics::Listed { names, topic_ids },
            },
            may_create,
            include_cluster_operations,
            format: TopicFormat { version, include_operations, has_partition_errors: !all },
        })
    }
}

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = MetadataRequest::read(request)?;
    let format = body.format;
    // A share consumer drops its acknowledgements for each partition that seems to have no leader.
    context.view().wait_for_leaders_after_pause(|| body.topics.logs(context)).await;
    if context.view().log(SHARE_STATE_LOG).is_some() {
        context.view().wait_for_new_epochs(&body.topics.logs(context)).await;
    }
    let down = context.view().offline_brokers(context.listener_name(addresses));
    let mut out = WireWriter::new(request.is_flexible(), 256 + 2 * request.body.len());
    write_brokers(context, addresses, request.version, &mut out);
    match body.topics {
        RequestedTopics::All => {
            let mut logs = context.view().logs();
            logs.retain(|log| may_describe(request, log));
            let topics = Vec::from_iter(logs.into_iter().filter_map(|log| Topic::of(context, log)));
            out.count(topics.len());
            topics.iter().for_each(|it| write_topic(context, request, &down, format, it, &mut out));
        }
        RequestedTopics::Listed { names, topic_ids } => {
            out.count(names.len() + topic_ids.len());
            let mut creations_left = if body.may_create { CREATIONS_MAX } else { 0 };
            for name in names {
                let log = find_or_create_log(context, request, name, &mut creations_left).await;
                match log.and_then(|log| Topic::of(context, log).ok_or(UNKNOWN_TOPIC_OR_PARTITION))
                {
                    Ok(topic) => write_topic(context, request, &down, format, &topic, &mut out),
                    Err(error) => {
                        write_topic_error(format, error, Some(name), NO_TOPIC_ID, &mut out);
                    }
                }
            }
            write_topics_by_id(context, request, &down, format, &topic_ids, &mut out);
        }
    }
    if CLUSTER_OPERATIONS_VERSIONS.contains(&request.version) {
        out.i32(if_requested(body.include_cluster_operations, || of_cluster(&request.caller)));
    }
    if request.version >= 13 {
        out.error_code(NONE);
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn may_describe(request: &KafkaRequest, log: &LogMetadata) -> bool {
    request.caller.may(request.operation(), ResourceType::Log, log.name.as_str())
}

async fn find_or_create_log(
    context: &KafkaContext,
    request: &KafkaRequest,
    name: &str,
    creations_left: &mut usize,
) -> Result<Arc<LogMetadata>, i16> {
    request.authorize_log(name).map_err(|(code, _)| code)?;
    if let Some(log) = context.view().log(name) {
        return Ok(log);
    }
    let name = match LogName::for_user(name) {
        Ok(name) => name,
        Err(LogNameError::Reserved) => return Err(UNKNOWN_TOPIC_OR_PARTITION),
        Err(_) => return Err(INVALID_TOPIC),
    };
    if !context.settings.auto_create_logs || *creations_left == 0 {
        return Err(context.unknown_log(LEADER_NOT_AVAILABLE));
    }
    let admin = request.admin_to_create(context, name.as_str()).map_err(|(code, _)| code)?;
    *creations_left -= 1;
    let create = CreateLog {
        name: name.clone(),
        partitions: None,
        replication_factor: None,
        settings: Vec::new(),
        schema: None,
        validate_only: false,
    };
    match tokio::time::timeout(CREATION_TIMEOUT, admin.create_log(create)).await {
        Ok(Ok(log)) => Ok(log),
        // Another client has created it at the same time.
        Ok(Err(error)) if error.code == ErrorCode::LogExists => {
            context.view().log(name.as_str()).ok_or(LEADER_NOT_AVAILABLE)
        }
        Ok(Err(error)) => match kafka_error(error.code) {
            REQUEST_TIMED_OUT => Err(LEADER_NOT_AVAILABLE),
            code => Err(code),
        },
        Err(_) => Err(LEADER_NOT_AVAILABLE),
    }
}

fn write_brokers(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    version: i16,
    out: &mut WireWriter,
) {
    if version >= 3 {
        out.i32(0); // throttle time
    }
    let brokers = context.brokers(addresses);
    out.count(brokers.len());
    for broker in brokers {
        out.i32(broker.node.0 as i32);
        out.string(&broker.host);
        out.i32(i32::from(broker.port));
        if version >= 1 {
            out.nullable_string(broker.rack.as_deref());
        }
        out.end_struct();
    }
    if version >= 2 {
        out.string(&context.view().cluster_id().to_string());
    }
    if version >= 1 {
        out.i32(context.view().node().0 as i32); // controller
    }
}

fn write_topics_by_id(
    context: &KafkaContext,
    request: &KafkaRequest,
    down: &BTreeSet<NodeNumber>,
    format: TopicFormat,
    topic_ids: &[[u8; 16]],
    out: &mut WireWriter,
) {
    for &topic_id in topic_ids {
        match context.view().log_by_topic_id(topic_id).and_then(|log| Topic::of(context, log)) {
            Some(topic) if let Err((code, _)) = request.authorize_log(topic.log.name.as_str()) => {
                write_topic_error(format, code, None, topic_id, out);
            }
            Some(topic) => write_topic(context, request, down, format, &topic, out),
            None => write_topic_error(format, UNKNOWN_TOPIC_ID, None, topic_id, out),
        }
    }
}

fn write_topic(
    context: &KafkaContext,
    request: &KafkaRequest,
    down: &BTreeSet<NodeNumber>,
    format: TopicFormat,
    Topic { log, partitions }: &Topic,
    out: &mut WireWriter,
) {
    let version = format.version;
    write_topic_start(version, NONE, Some(log.name.as_str()), log.topic_id, log.internal, out);
    out.count(log.partitions as usize);
    for (partition, copies) in (0..).zip(partitions) {
        let nodes =
            PartitionNodes::of(context, down, PartitionId::new(log.number.0, partition), copies);
        out.error_code(if format.has_partition_errors { nodes.error } else { NONE });
        out.i32(partition as i32);
        out.i32(nodes.leader);
        if version >= 7 {
            out.i32(copies.epoch.map_or(-1, |epoch| epoch.0 as i32));
        }
        out.i32_array(&copies.nodes.iter().map(|node| node.0 as i32).collect::<Vec<_>>());
        out.i32_array(&nodes.in_sync);
        if version >= 5 {
            out.i32_array(&nodes.offline);
        }
        out.end_struct();
    }
    write_topic_end(format, || of_log(&request.caller, log), out);
}

fn write_topic_error(
    format: TopicFormat,
    error: i16,
    name: Option<&str>,
    topic_id: [u8; 16],
    out: &mut WireWriter,
) {
    write_topic_start(format.version, error, name, topic_id, false, out);
    out.count(0);
    write_topic_end(format, || 0, out);
}

fn write_topic_start(
    version: i16,
    error: i16,
    name: Option<&str>,
    topic_id: [u8; 16],
    internal: bool,
    out: &mut WireWriter,
) {
    out.error_code(error);
    match name {
        // Before version 12 the name cannot be null.
        None if version < 12 => out.string(""),
        name => out.nullable_string(name),
    }
    if version >= 10 {
        out.uuid(topic_id);
    }
    if version >= 1 {
        out.bool(internal);
    }
}

fn write_topic_end(format: TopicFormat, operations: impl FnOnce() -> i32, out: &mut WireWriter) {
    if format.version >= 8 {
        out.i32(if_requested(format.include_operations, operations));
    }
    out.end_struct();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copies(nodes: &[u32], leader: Option<u32>, in_sync: &[u32]) -> PartitionCopies {
        let numbers = |nodes: &[u32]| nodes.iter().copied().map(NodeNumber).collect();
        let (nodes, in_sync) = (numbers(nodes), numbers(in_sync));
        PartitionCopies { nodes, leader: leader.map(NodeNumber), epoch: None, in_sync }
    }

    #[test]
    fn clients_learn_the_leader_and_when_to_ask_again() {
        let three = |leader, in_sync| copies(&[1, 2, 3], leader, in_sync);
        let nodes = |error, leader, in_sync: &[i32], offline: &[i32]| PartitionNodes {
            error,
            leader,
            in_sync: in_sync.to_vec(),
            offline: offline.to_vec(),
        };
        for (copies, offline, expect) in [
            (three(Some(2), &[2, 3]), 0, nodes(NONE, 2, &[2, 3], &[])),
            (three(Some(2), &[2, 3]), 1, nodes(NONE, 2, &[2, 3], &[1])),
            (three(Some(2), &[2, 3]), 2, nodes(LEADER_NOT_AVAILABLE, -1, &[3], &[2])),
            (three(None, &[2, 3]), 0, nodes(LEADER_NOT_AVAILABLE, -1, &[2, 3], &[])),
            (copies(&[1], Some(1), &[1]), 1, nodes(NONE, -1, &[], &[1])),
            (PartitionCopies::default(), 0, nodes(LEADER_NOT_AVAILABLE, -1, &[], &[])),
        ] {
            let found = PartitionNodes::new(&copies, |node| node.0 == offline);
            assert_eq!(found, expect, "{copies:?} without {offline}");
        }
    }
}
