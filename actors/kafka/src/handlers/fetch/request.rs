//! Decodes a fetch request into little more memory than its bytes.

use crate::request::KafkaRequest;
use crate::wire::{MalformedRequest, WireReader};
use bytes::Bytes;

pub(crate) struct FetchRequest {
    pub max_wait_ms: u64,
    pub bytes_min: usize,
    pub bytes_max: usize,
    pub session_epoch: i32,
    pub topics: Vec<FetchTopic>,
    /// The rack of the client, if it wants to read from a replica there.
    pub rack: Option<String>,
}

pub(crate) struct FetchTopic {
    /// Valid UTF-8. It shares the memory of the request.
    name: Bytes,
    pub partitions: Vec<FetchPartition>,
}

pub(crate) struct FetchPartition {
    pub index: i32,
    /// The leader epoch that the client knows, or −1.
    pub leader_epoch: i32,
    pub offset: i64,
    pub bytes_max: i32,
}

impl FetchTopic {
    pub(super) fn name(&self) -> &str {
        std::str::from_utf8(&self.name).expect("the reader checked that names are UTF-8")
    }
}

impl FetchRequest {
    pub(crate) fn read(request: &KafkaRequest) -> Result<FetchRequest, MalformedRequest> {
        let (version, mut reader) = (request.version, request.reader());
        reader.i32()?; // replica id
        let max_wait_ms = reader.i32()?.max(0) as u64;
        let bytes_min = reader.i32()?.max(0) as usize;
        let bytes_max = reader.i32()?.max(0) as usize;
        reader.i8()?; // isolation level: without transactions both levels are the same
        let mut session_epoch = -1;
        if version >= 7 {
            reader.i32()?; // session id
            session_epoch = reader.i32()?;
        }
        let count = reader.count()?;
        let mut topics = Vec::with_capacity(count.min(reader.remaining()));
        for _ in 0..count {
            let name = request.body.slice_ref(reader.string()?.as_bytes());
            let count = reader.count()?;
            let mut partitions = Vec::with_capacity(count.min(reader.remaining()));
            for _ in 0..count {
                let index = reader.i32()?;
                let leader_epoch = if version >= 9 { reader.i32()? } else { -1 };
                let offset = reader.i64()?;
                if version >= 12 {
                    reader.i32()?; // last fetched epoch, used by followers only
                }
                if version >= 5 {
                    reader.i64()?; // log start offset, used by followers only
                }
                let bytes_max = reader.i32()?.max(0);
                reader.skip_tagged_fields()?;
                partitions.push(FetchPartition { index, leader_epoch, offset, bytes_max });
            }
            reader.skip_tagged_fields()?;
            topics.push(FetchTopic { name, partitions });
        }
        let rack = if version >= 11 { read_rack(&mut reader)? } else { None };
        Ok(FetchRequest { max_wait_ms, bytes_min, bytes_max, session_epoch, topics, rack })
    }

    /// The sum of the limits of all partitions.
    pub(super) fn partitions_bytes_max(&self) -> usize {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.fold(0, |sum: usize, partition| sum.saturating_add(partition.bytes_max as usize))
    }
}

/// Skips the forgotten topics, which belong to fetch sessions, and reads the rack after them.
fn read_rack(reader: &mut WireReader<'_>) -> Result<Option<String>, MalformedRequest> {
    for _ in 0..reader.count()? {
        reader.string()?;
        let partitions = reader.count()?;
        reader.take(partitions.saturating_mul(4))?;
        reader.skip_tagged_fields()?;
    }
    Ok(reader.nullable_string()?.filter(|rack| !rack.is_empty()).map(str::to_owned))
}
