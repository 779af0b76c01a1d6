//! DescribeTopicPartitions (KIP-966): the partitions of logs, in pages and in the order of the names.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::authorized_operations::of_log;
use crate::handlers::metadata::PartitionNodes;
use crate::kafka_errors::{INVALID_REQUEST, INVALID_TOPIC, LEADER_NOT_AVAILABLE, NONE};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_model::{LogName, NodeNumber, PartitionId, ResourceType};
use pyralog_shen::LogMetadata;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Kafka's default for the partitions of a page.
const PAGE_PARTITIONS_MAX: i32 = 2_000;

struct PageRequest<'a> {
    /// Sorted and without duplicates. No name means all logs.
    names: Vec<&'a str>,
    partitions_max: u32,
    /// The first log and partition of the page.
    cursor: Option<(&'a str, i32)>,
}

/// A log with the partitions of a page, or an error code.
type PageTopic = Result<(Arc<LogMetadata>, Range<u32>), i16>;

impl PageRequest<'_> {
    fn read(request: &KafkaRequest) -> Result<PageRequest<'_>, MalformedMessage> {
        let mut reader = request.reader();
        let count = reader.count()?;
        let mut names = Vec::with_capacity(count.min(reader.remaining()));
        for _ in 0..count {
            names.push(reader.string()?);
            reader.skip_tagged_fields()?;
        }
        names.sort_unstable();
        names.dedup();
        let partitions_max = reader.i32()?.clamp(1, PAGE_PARTITIONS_MAX) as u32;
        let cursor = if reader.i8()? >= 0 { Some((reader.string()?, reader.i32()?)) } else { None };
        Ok(PageRequest { names, partitions_max, cursor })
    }

    fn has_valid_cursor(&self) -> bool {
        self.cursor.is_none_or(|(name, index)| {
            index >= 0 && (self.names.is_empty() || self.names.contains(&name))
        })
    }
}

pub(crate) fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut page = PageRequest::read(request)?;
    let is_valid = page.has_valid_cursor();
    let all = if page.names.is_empty() && is_valid { context.view().logs() } else { Vec::new() };
    let visible = all
        .iter()
        .map(|log| log.name.as_str())
        .filter(|name| request.caller.may_see(ResourceType::Log, name));
    page.names.extend(visible);
    page.names.sort_unstable();
    let (first_name, first_index) = page.cursor.filter(|_| is_valid).unwrap_or_default();
    let (mut topics, mut room, mut next) = (Vec::new(), page.partitions_max, None);
    for name in page.names.into_iter().filter(|name| *name >= first_name) {
        if room == 0 {
            next = next.or(Some((name, 0)));
            break;
        }
        let log = if is_valid { find_log(context, request, name) } else { Err(INVALID_REQUEST) };
        let topic: PageTopic = log.map(|log| {
            let start = if name == first_name { log.partitions.min(first_index as u32) } else { 0 };
            let end = log.partitions.min(start + room);
            (room, next) = (room - (end - start), (end < log.partitions).then_some((name, end)));
            (log, start..end)
        });
        topics.push((name, topic));
    }
    let down = context.view().offline_brokers(context.listener_name(addresses));
    let mut out = WireWriter::new(true, 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(topics.len());
    for (name, topic) in topics {
        let log = topic.as_ref().ok().map(|(log, _)| log);
        out.error_code(topic.as_ref().map_or_else(|code| *code, |_| NONE));
        out.string(name);
        out.uuid(log.map_or([0; 16], |log| log.topic_id));
        out.bool(log.is_some_and(|log| log.internal));
        out.count(topic.as_ref().map_or(0, |(_, indexes)| indexes.len()));
        if let Ok((log, indexes)) = &topic {
            indexes.clone().for_each(|index| {
                write_partition(context, &down, PartitionId::new(log.number.0, index), &mut out)
            });
        }
        out.i32(log.map_or(i32::MIN, |log| of_log(&request.caller, log)));
        out.end_struct();
    }
    write_cursor(next, &mut out);
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn find_log(
    context: &KafkaContext,
    request: &KafkaRequest,
    name: &str,
) -> Result<Arc<LogMetadata>, i16> {
    request.authorize_log(name).map_err(|(code, _)| code)?;
    context.view().log(name).ok_or_else(|| match name.parse::<LogName>() {
        Ok(_) => context.unknown_log(LEADER_NOT_AVAILABLE),
        Err(_) => INVALID_TOPIC,
    })
}

fn write_partition(
    context: &KafkaContext,
    down: &BTreeSet<NodeNumber>,
    id: PartitionId,
    out: &mut WireWriter,
) {
    let copies = context.view().partition_copies(id).unwrap_or_default();
    let nodes = PartitionNodes::of(context, down, id, &copies);
    out.error_code(NONE);
    out.i32(id.partition.0 as i32);
    out.i32(nodes.leader);
    out.i32(copies.epoch.map_or(-1, |epoch| epoch.0 as i32));
    out.i32_array(&Vec::from_iter(copies.nodes.iter().map(|node| node.0 as i32)));
    out.i32_array(&nodes.in_sync);
    out.i32_array(&[]); // eligible leaders that are not in sync
    out.i32_array(&[]); // the last known ones
    out.i32_array(&nodes.offline);
    out.end_struct();
}

fn write_cursor(cursor: Option<(&str, u32)>, out: &mut WireWriter) {
    let Some((name, index)) = cursor else { return out.i8(-1) };
    out.i8(1);
    out.string(name);
    out.i32(index as i32);
    out.end_struct();
}
