//! The requests that nodes send to each other, and the responses. New variants are appended, so
//! that nodes of two versions understand each other.

use crate::records::PartitionView;
use crate::view::CopyOffsets;
use bytes::Bytes;
use pyralog_cluster::CallServiceId;
use pyralog_log::PartitionSizes;
use pyralog_model::{
    ApiError, Durability, ErrorCode, LeaderEpoch, LogNumber, Malformed, Offset, PartitionId,
    Record, RecordHeader, ScarabId, take_postcard,
};
use pyralog_partition::{AppendResponse, FoundRecord, Watermarks};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of the protocol. It changes only if nodes of two versions cannot work together.
const VERSION: u16 = 1;

/// A request, and the state of the caller's directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestHead {
    /// The receiver waits until its copy of the directory has this command. So it knows every log
    /// that the caller knows.
    pub(super) directory_index: u64,
    pub(super) request: PeerRequest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PeerRequest {
    /// The batches are the payload.
    Append(PartitionId),
    Read {
        partition: PartitionId,
        from: Offset,
        bytes_max: u32,
    },
    /// Offsets and sizes of partitions.
    Describe(Vec<PartitionId>),
    /// Waits until one of the partitions has a record at its offset, or a while has passed.
    WaitForRecords(Vec<(PartitionId, Offset)>),
    FindKey {
        log: LogNumber,
        partitions: Vec<u32>,
        key: Vec<u8>,
        before: Option<Offset>,
        records_max: u32,
        timeout_ms: u64,
    },
    BatchAtTime {
        partition: PartitionId,
        timestamp_ms: i64,
        from: Offset,
    },
    NewestBatch(PartitionId),
    EpochEnd(PartitionId, LeaderEpoch),
    DeleteRecords {
        partition: PartitionId,
        before: Offset,
    },
    /// A request of the HTTP API. The payload is its body.
    Http {
        method: String,
        path: String,
    },
    /// Asks for the offsets of the copies on the node. With a log number, only of that log.
    DescribeCopies(Option<LogNumber>),
    /// Like `Append`, for the cluster's own records in an internal log.
    AppendInternal(PartitionId),
    /// A request for the service with this `CallServiceId`. The payload is the request.
    Call(u16),
    /// Like `Read`, up to the high watermark. It is sent only for logs with transactions, which all nodes
    /// of their cluster know.
    ReadUncommitted {
        partition: PartitionId,
        from: Offset,
        bytes_max: u32,
    },
    /// Like `Append`, and the leader checks the number of partitions for which the batch was placed. It is sent only if all
    /// nodes support feature level 8.
    AppendTentative(PartitionId),
}

const RECORD_SERVICES: [CallServiceId; 6] = [
    CallServiceId::AnnouncedPartitions,
    CallServiceId::Sessions,
    CallServiceId::Pins,
    CallServiceId::HiddenBatches,
    CallServiceId::ListColumnFiles,
    CallServiceId::ReadColumnFile,
];

impl PeerRequest {
    /// The partitions of a request that only reads or appends records. The calls of a query or an
    /// append name none here, because its other requests do.
    pub(super) fn partitions_of_records(&self) -> Option<Vec<PartitionId>> {
        use PeerRequest::*;
        match self {
            Append(partition)
            | AppendInternal(partition)
            | AppendTentative(partition)
            | Read { partition, .. }
            | ReadUncommitted { partition, .. }
            | BatchAtTime { partition, .. }
            | NewestBatch(partition)
            | EpochEnd(partition, _) => Some(vec![*partition]),
            Describe(partitions) => Some(partitions.clone()),
            WaitForRecords(positions) => Some(positions.iter().map(|(id, _)| *id).collect()),
            FindKey { log, partitions, .. } => {
                Some(partitions.iter().map(|number| PartitionId::new(log.0, *number)).collect())
            }
            Call(service) if RECORD_SERVICES.iter().any(|it| *it as u16 == *service) => {
                Some(Vec::new())
            }
            DeleteRecords { .. } | Http { .. } | DescribeCopies(_) | Call(_) => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PeerResponse {
    Appended {
        base_offset: Offset,
        log_start: Offset,
        durability: Durability,
        append_time: Option<i64>,
    },
    /// The batches are the payload.
    Read {
        scarab_bases: Vec<u64>,
        offsets: PeerOffsets,
    },
    /// In the order of the request. The payload has a byte for each partition, which is 1 if its start may be too low. Release
    /// 0.1.0 sends no payload.
    Described(Vec<Result<PeerPartition, ApiError>>),
    /// The last stable offsets, in the order of the request.
    StableEnds(Vec<Offset>),
    /// The payload has the values and the values of the headers, one after the other.
    Found(Vec<PeerRecord>),
    /// The payload is the batch. It is empty if there is none.
    Batch,
    EpochEnd(Option<(LeaderEpoch, Offset)>),
    Deleted {
        log_start: Offset,
    },
    /// The payload is the body.
    Http {
        status: u16,
    },
    /// The payload has the obstacles of the copies.
    Copies(Vec<(PartitionId, CopyOffsets)>),
    /// The payload is the response.
    Called,
    /// Stands for `Read` while a transaction is open.
    ReadWithStableEnd {
        scarab_bases: Vec<u64>,
        offsets: PeerOffsets,
        stable: Offset,
    },
    /// Stands for `Described` if a partition has transactions. Each such partition has its last stable offset.
    DescribedWithStableEnds(Vec<Result<(PeerPartition, Option<Offset>), ApiError>>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerOffsets {
    log_start: Offset,
    high: Offset,
    epoch: LeaderEpoch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerPartition {
    offsets: PeerOffsets,
    segments: u64,
    segment_bytes: u64,
    tail_bytes: u64,
    epoch_label: Option<u64>,
    sessions: u64,
    has_gaps: bool,
}

/// A record that was found by its key. Lengths stand for the bytes in the payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerRecord {
    partition: u32,
    offset: Offset,
    scarab_id: Option<ScarabId>,
    timestamp: i64,
    value: Option<u32>,
    headers: Vec<(String, Option<u32>)>,
}

pub(super) fn encode(body: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(VERSION, body)).expect("plain data can always be encoded")
}

/// Decodes a request or a response from untrusted bytes.
///
/// # Errors
/// `not-supported` if the sender is of a later version, else `request-invalid`.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let unknown = || {
        let message = "the message is of another version of Pyralog; upgrade the older node";
        ApiError::new(ErrorCode::NotSupported, message)
    };
    let invalid = |error| match error {
        Malformed::UnknownValue => unknown(),
        error => {
            let message = format!("a message between nodes is malformed: {error}");
            ApiError::new(ErrorCode::RequestInvalid, message)
        }
    };
    let (version, body) = take_postcard::<u16>(bytes).map_err(invalid)?;
    if version != VERSION {
        return Err(unknown());
    }
    // Later versions may append fields.
    take_postcard(body).map(|(value, _)| value).map_err(invalid)
}

/// Splits stored batches, and verifies them.
pub(super) fn split_batches(payload: Bytes) -> Result<Vec<Bytes>, ApiError> {
    if payload.is_empty() {
        return Ok(Vec::new());
    }
    let batches = pyralog_model::split_stored_batches(payload)
        .map_err(|error| ApiError::new(ErrorCode::RecordCorrupt, error.to_string()))?;
    Ok(batches.into_iter().map(|(_, batch)| batch).collect())
}

/// Encodes records that have the same key. The payload is not copied.
pub(super) fn encode_found(found: Vec<FoundRecord>) -> (Vec<PeerRecord>, Vec<Bytes>) {
    let mut payload = Vec::new();
    let mut add = |bytes: Option<Bytes>| {
        let bytes = bytes?;
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        payload.push(bytes);
        Some(length)
    };
    let encode = |FoundRecord { partition, offset, scarab_id, record }: FoundRecord| PeerRecord {
        partition: partition.partition.0,
        offset,
        scarab_id,
        timestamp: record.timestamp,
        value: add(record.value),
        headers: record.headers.into_iter().map(|header| (header.key, add(header.value))).collect(),
    };
    (found.into_iter().map(encode).collect(), payload)
}

/// Decodes records that have the same key.
pub(super) fn decode_found(
    (log, key): (LogNumber, &Bytes),
    records: Vec<PeerRecord>,
    mut payload: Bytes,
) -> Result<Vec<FoundRecord>, ApiError> {
    let mut take = |length: Option<u32>| match length {
        None => Ok(None),
        Some(length) if length as usize <= payload.len() => {
            Ok(Some(payload.split_to(length as usize)))
        }
        Some(_) => {
            let message = "a message between nodes has a field that is longer than the message";
            Err(ApiError::new(ErrorCode::RequestInvalid, message))
        }
    };
    let mut found = Vec::with_capacity(records.len());
    for PeerRecord { partition, offset, scarab_id, timestamp, value, headers } in records {
        let value = take(value)?;
        let headers = headers.into_iter().map(|(key, value)| {
            let value = take(value)?;
            Ok(RecordHeader { key, value })
        });
        let headers = headers.collect::<Result<_, ApiError>>()?;
        let record = Record { offset_delta: 0, timestamp, key: Some(key.clone()), value, headers };
        let partition = PartitionId::new(log.0, partition);
        found.push(FoundRecord { partition, offset, scarab_id, record });
    }
    Ok(found)
}

/// Earlier releases know only the responses without a last stable offset.
impl PeerResponse {
    pub(super) fn read(scarab_bases: Vec<u64>, watermarks: Watermarks) -> PeerResponse {
        let (offsets, stable) = (watermarks.into(), watermarks.stable);
        match stable < watermarks.high {
            true => PeerResponse::ReadWithStableEnd { scarab_bases, offsets, stable },
            false => PeerResponse::Read { scarab_bases, offsets },
        }
    }

    pub(super) fn described(views: Vec<Result<PartitionView, ApiError>>) -> PeerResponse {
        if !views.iter().flatten().any(|view| view.has_transactions) {
            return PeerResponse::Described(
                views.into_iter().map(|view| view.map(Into::into)).collect(),
            );
        }
        let with_stable = |view: PartitionView| {
            (view.into(), view.has_transactions.then_some(view.watermarks.stable))
        };
        PeerResponse::DescribedWithStableEnds(
            views.into_iter().map(|view| view.map(with_stable)).collect(),
        )
    }

    /// The arguments of `read`.
    pub(super) fn into_read(self) -> Option<(Vec<u64>, Watermarks)> {
        match self {
            PeerResponse::Read { scarab_bases, offsets } => Some((scarab_bases, offsets.into())),
            PeerResponse::ReadWithStableEnd { scarab_bases, offsets, stable } => {
                Some((scarab_bases, offsets.with_stable(stable)))
            }
            _ => None,
        }
    }

    /// The argument of `described`.
    pub(super) fn into_views(self) -> Option<Vec<Result<PartitionView, ApiError>>> {
        let with_stable = |(partition, stable): (PeerPartition, Option<Offset>)| match stable {
            Some(stable) => PartitionView {
                watermarks: partition.offsets.with_stable(stable),
                has_transactions: true,
                ..partition.into()
            },
            None => partition.into(),
        };
        match self {
            PeerResponse::Described(views) => {
                Some(views.into_iter().map(|view| view.map(Into::into)).collect())
            }
            PeerResponse::DescribedWithStableEnds(views) => {
                Some(views.into_iter().map(|view| view.map(with_stable)).collect())
            }
            _ => None,
        }
    }
}

impl PeerOffsets {
    fn with_stable(self, stable: Offset) -> Watermarks {
        let watermarks = Watermarks::from(self);
        Watermarks { stable: stable.min(watermarks.high), ..watermarks }
    }
}

impl From<AppendResponse> for PeerResponse {
    fn from(appended: AppendResponse) -> PeerResponse {
        let AppendResponse { base_offset, log_start, durability, append_time } = appended;
        PeerResponse::Appended { base_offset, log_start, durability, append_time }
    }
}

impl From<Watermarks> for PeerOffsets {
    fn from(watermarks: Watermarks) -> PeerOffsets {
        let Watermarks { log_start, high, epoch, .. } = watermarks;
        PeerOffsets { log_start, high, epoch }
    }
}

impl From<PeerOffsets> for Watermarks {
    fn from(offsets: PeerOffsets) -> Watermarks {
        let PeerOffsets { log_start, high, epoch } = offsets;
        // Offsets are signed numbers in other parts, and the start is not after the end.
        let high = high.min(Offset(i64::MAX as u64));
        Watermarks { log_start: log_start.min(high), high, stable: high, epoch }
    }
}

impl From<PartitionView> for PeerPartition {
    fn from(view: PartitionView) -> PeerPartition {
        PeerPartition {
            offsets: view.watermarks.into(),
            segments: view.sizes.segments as u64,
            segment_bytes: view.sizes.segment_bytes,
            tail_bytes: view.sizes.tail_bytes as u64,
            epoch_label: view.epoch_label,
            sessions: view.sessions as u64,
            has_gaps: view.has_gaps,
        }
    }
}

impl From<PeerPartition> for PartitionView {
    fn from(partition: PeerPartition) -> PartitionView {
        let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        PartitionView {
            watermarks: partition.offsets.into(),
            sizes: PartitionSizes {
                segments: count(partition.segments),
                segment_bytes: partition.segment_bytes,
                tail_bytes: count(partition.tail_bytes),
            },
            epoch_label: partition.epoch_label,
            sessions: count(partition.sessions),
            has_gaps: partition.has_gaps,
            has_transactions: false,
            is_start_exact: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_decoded_and_an_unknown_one_is_refused() {
        let request = PeerRequest::EpochEnd(PartitionId::new(7, 2), LeaderEpoch(5));
        let head = RequestHead { directory_index: 90, request };
        let bytes = encode(&head);
        assert_eq!(decode::<RequestHead>(&bytes), Ok(head));
        let code = |bytes: &[u8]| decode::<RequestHead>(bytes).unwrap_err().code;
        for length in 0..bytes.len() {
            assert_eq!(code(&bytes[..length]), ErrorCode::RequestInvalid, "{length}");
        }
        // A variant that does not exist, and another version.
        assert_eq!(code(&[1, 90, 99]), ErrorCode::NotSupported);
        assert_eq!(code(&[2, 90, 7]), ErrorCode::NotSupported);
        // An array that claims to have 2^32 elements.
        assert_eq!(code(&[1, 90, 2, 0xff, 0xff, 0xff, 0xff, 0xf]), ErrorCode::RequestInvalid);
    }
    #[test]
    fn found_records_are_decoded_and_too_long_fields_are_refused() {
        let key = Bytes::from_static(b"k");
        let header = |value| RecordHeader { key: "h".to_owned(), value };
        let found = |offset, value: Option<&'static [u8]>| FoundRecord {
            partition: PartitionId::new(7, 3),
            offset: Offset(offset),
            scarab_id: Some(ScarabId(9)),
            record: Record {
                offset_delta: 0,
                timestamp: i64::MIN,
                key: Some(key.clone()),
                value: value.map(Bytes::from_static),
                headers: vec![header(None), header(Some(Bytes::from_static(b"xyz")))],
            },
        };
        let all = vec![found(5, Some(b"abc")), found(4, None), found(1, Some(b""))];
        let (records, payload) = encode_found(all.clone());
        let payload = Bytes::from(payload.concat());
        let decode = |payload| decode_found((LogNumber(7), &key), records.clone(), payload);
        assert_eq!(decode(payload.clone()), Ok(all));
        assert!(decode(payload.slice(1..)).is_err());
    }
}
