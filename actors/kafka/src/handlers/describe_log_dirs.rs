//! DescribeLogDirs: the disks of this node, and the size of their partitions.

use crate::context::KafkaContext;
use crate::handlers::partition_id;
use crate::kafka_errors::{KAFKA_STORAGE_ERROR, NONE, kafka_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, TopicPartitions, WireArray, WireWriter};
use pyralog_shen::{DiskSpace, LogMetadata};
use std::collections::BTreeSet;

/// Kafka's value for an unknown number of bytes.
const UNKNOWN_BYTES: i64 = -1;

/// The requested partitions; `None` for all.
type RequestedPartitions<'a> = Option<WireArray<'a, TopicPartitions<'a, i32>>>;

/// Partitions and the bytes of each.
type PartitionBytes = Vec<(i32, i64)>;

pub(crate) fn read(request: &KafkaRequest) -> Result<RequestedPartitions<'_>, MalformedMessage> {
    WireArray::read_nullable(&mut request.reader(), request.version)
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    read(request)?;
    let mut out = WireWriter::new(request.is_flexible(), 256 + 2 * request.body.len());
    out.i32(0); // throttle time
    let space = async {
        request.authorize_cluster().map_err(|(code, _)| code)?;
        context.view().own_disks().await.map_err(|error| kafka_error(error.code))
    };
    match space.await {
        Ok(disks) => {
            write_error(request.version, NONE, &mut out);
            out.count(disks.len());
            for disk in disks.into_iter().enumerate() {
                write_directory(context, request.version, disk, read(request)?, &mut out);
            }
        }
        Err(error) => {
            write_error(request.version, error, &mut out);
            out.count(0);
        }
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn write_error(version: i16, error: i16, out: &mut WireWriter) {
    if version >= 3 {
        out.error_code(error);
    }
}

fn write_directory(
    context: &KafkaContext,
    version: i16,
    (disk, directory): (usize, DiskSpace),
    requested: RequestedPartitions<'_>,
    out: &mut WireWriter,
) {
    out.error_code(if directory.free_bytes.is_some() { NONE } else { KAFKA_STORAGE_ERROR });
    out.string(&directory.path.display().to_string());
    match requested {
        None => {
            let logs = context.view().logs();
            let sizes = |log| partition_sizes(context, disk, log, 0..log.partitions as i32);
            let mut found: Vec<_> = logs.iter().map(|log| (log, sizes(log))).collect();
            // Clients merge the answers of all nodes.
            found.retain(|(_, sizes)| !sizes.is_empty());
            out.count(found.len());
            found.into_iter().for_each(|(log, sizes)| write_topic(log, sizes, out));
        }
        Some(topics) => {
            let mut seen = BTreeSet::new();
            let mut found = Vec::new();
            for topic in topics.filter(|topic| seen.insert(topic.name)) {
                let Some(log) = context.view().log(topic.name) else { continue };
                let mut partitions: Vec<i32> = topic.partitions.collect();
                partitions.sort_unstable();
                partitions.dedup();
                let sizes = partition_sizes(context, disk, &log, partitions.into_iter());
                if !sizes.is_empty() {
                    found.push((log, sizes));
                }
            }
            out.count(found.len());
            found.into_iter().for_each(|(log, sizes)| write_topic(&log, sizes, out));
        }
    }
    if version >= 4 {
        for bytes in [directory.total_bytes, directory.free_bytes] {
            out.i64(bytes.map_or(UNKNOWN_BYTES, |it| i64::try_from(it).unwrap_or(i64::MAX)));
        }
    }
    out.end_struct();
}

/// The sizes of the partitions that this node stores on a disk.
fn partition_sizes(
    context: &KafkaContext,
    disk: usize,
    log: &LogMetadata,
    partitions: impl Iterator<Item = i32>,
) -> PartitionBytes {
    let size = |index: i32| {
        let is_on_disk = |id: &_| context.view().stored_disk(*id) == Some(disk);
        let sizes =
            context.view().stored_sizes(partition_id(Some(log), index).filter(is_on_disk)?)?;
        Some((index, sizes.total_bytes() as i64))
    };
    partitions.filter_map(size).collect()
}

fn write_topic(log: &LogMetadata, sizes: PartitionBytes, out: &mut WireWriter) {
    out.string(log.name.as_str());
    out.count(sizes.len());
    for (index, bytes) in sizes {
        out.i32(index);
        out.i64(bytes);
        out.i64(0); // offset lag
        out.bool(false); // is future key
        out.end_struct();
    }
    out.end_struct();
}
