//! Appends with an `Idempotency-Key`.
//!
//! A repeated request makes the same batches. Each batch is the only one of a producer session, so a partition answers a
//! batch that it has with the earlier offsets, also after a failover.
//!
//! | field of the batch | content |
//! |---|---|
//! | producer id | a hash of the user, the key, and the number of the request's earlier batches in the partition |
//! | producer epoch | the number of partitions over which the first attempt has spread the records |
//! | base sequence | a hash of all batches up to this one, so that the partition refuses another body |
//!
//! A request first looks for the first batches of earlier attempts in all partitions, and takes their number of partitions.
//! That search also tells each leader how many partitions the log has. Until a batch of the key is committed, batches are
//! *tentative*: a leader refuses them if it knows of more partitions. So an attempt with an outdated number is either found
//! by the search or stores nothing. A new leader lacks what the search has told the last one, so it asks the other copies.
//!
//! Releases before feature level 8 cannot look for them. While the cluster has such a node, a batch keeps the session that
//! the collector gives it: a hash of the user, the key and its lines, with the epoch and the sequence 0.
//!
//! A mirror keeps the producer id, but not the base sequence. So a promoted log refuses each repeat of a copied batch, and
//! the request then compares the records.

use super::batch_collector::FullBatch;
use crate::error::HttpError;
use bytes::Bytes;
use futures::future::try_join_all;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, HASHED_PRODUCER_ID_MIN, LogNumber,
    MIRRORED_KEY, Offset, PartitionId, ProducerEpoch, Record, decode_records, with_session,
};
use pyralog_shen::{FoundSession, LogMetadata, Shen};
use std::collections::BTreeMap;
use twox_hash::XxHash3_64;

/// The errors of a partition that has another batch in the same session.
pub const CONFLICTS: [ErrorCode; 3] =
    [ErrorCode::SequenceGap, ErrorCode::SequenceDuplicate, ErrorCode::ProducerFenced];

/// The hash of a key and some lines.
#[derive(Debug, Clone, Copy)]
pub struct RequestHash(u64);

impl RequestHash {
    pub fn new(principal: &str, key: &str) -> RequestHash {
        RequestHash(0).with(principal.as_bytes()).with(key.as_bytes())
    }

    pub fn with(self, line: &[u8]) -> RequestHash {
        RequestHash(XxHash3_64::oneshot(&[&self.0.to_le_bytes(), line].concat()))
    }

    /// The partition of the first record without a key.
    pub fn first_partition(self, partitions: u32) -> u32 {
        (self.0 % u64::from(partitions)) as u32
    }

    /// The session of the batch with the lines of this hash.
    pub fn session(self) -> i64 {
        HASHED_PRODUCER_ID_MIN | (self.0 >> 2) as i64
    }
}

/// Gives the batches of one request their sessions.
pub struct KeyedAppend {
    log: LogNumber,
    key: RequestHash,
    /// The records are placed as if the log had this many partitions.
    pub partitions: u32,
    /// True if neither the request nor a committed batch of an earlier attempt has fixed `partitions`.
    pub is_tentative: bool,
    /// The hash of all batches so far.
    digest: RequestHash,
    /// The number of batches so far, by partition.
    batches: BTreeMap<u32, u64>,
    /// The first batches that earlier attempts have stored, by partition.
    earlier: BTreeMap<u32, FoundSession>,
}

impl KeyedAppend {
    /// `earlier` has the states of the key's first session. Without any, `partitions` applies, or those of the log.
    pub fn new(
        log: &LogMetadata,
        key: RequestHash,
        partitions: Option<u32>,
        earlier: &[FoundSession],
    ) -> KeyedAppend {
        let is_tentative = partitions.is_none() && !earlier.iter().any(|found| found.is_committed);
        let first_partitions =
            earlier.first().map(|found| (found.epoch & !MIRRORED_KEY).max(1).unsigned_abs());
        let partitions = first_partitions.map(u32::from).or(partitions);
        let earlier = earlier.iter().map(|found| (found.partition.partition.0, *found));
        KeyedAppend {
            log: log.number,
            key,
            partitions: partitions.unwrap_or(log.partitions),
            is_tentative,
            digest: key,
            batches: BTreeMap::new(),
            earlier: earlier.collect(),
        }
    }

    /// Checks that this node knows all partitions for which an earlier attempt has placed the records.
    ///
    /// # Errors
    /// `unavailable`; `request-invalid` if only the source of a mirror had them.
    pub async fn check_partitions(&self, shen: &Shen, log: &LogMetadata) -> Result<(), HttpError> {
        let partitions = self.partitions;
        if partitions <= log.partitions {
            return Ok(());
        }
        let is_mirrored = self.earlier.values().any(FoundSession::is_mirrored);
        if is_mirrored && partitions > shen.records().with_all_partitions(log).await?.partitions {
            return Err(HttpError::invalid(format!(
                "the source of this log had {partitions} partitions when it stored records with this \
                 Idempotency-Key; run `pyralog log alter {} --partitions {partitions}`, and send it again",
                log.name
            )));
        }
        Err(more_partitions())
    }

    /// Changes the sessions of the next batches. `is_end` says that no other ones follow.
    ///
    /// # Errors
    /// An earlier attempt had another body. None of these batches may be appended then.
    pub async fn identify(
        &mut self,
        shen: &Shen,
        batches: &mut [FullBatch],
        is_end: bool,
    ) -> Result<(), HttpError> {
        for full in batches.iter() {
            let lines = full.header.producer_id.to_le_bytes();
            self.digest = self.digest.with(&full.partition.to_le_bytes()).with(&lines);
        }
        // With 30 bits, the sequence numbers of a batch do not wrap.
        let sequence = (self.digest.with(&[u8::from(is_end)]).0 >> 34) as i32;
        let epoch = i16::try_from(self.partitions).expect("a log has at most 10,000 partitions");
        // An attempt before the upgrade of the last node, here or at a source, may have stored a batch as it is.
        let as_collected = batches.iter().map(|full| find_session(shen, self.log, full));
        let as_collected = try_join_all(as_collected).await?;
        for (full, as_collected) in batches.iter_mut().zip(as_collected) {
            let count = self.batches.entry(full.partition).or_default();
            let session = ProducerEpoch { id: session_of(self.key, *count), epoch };
            *count += 1;
            if as_collected.is_none() {
                (full.header, full.batch) =
                    with_session(&full.header, &full.batch, session, sequence);
            }
            // Another body must be refused before a part of it is stored.
            match self.earlier.remove(&full.partition) {
                Some(found) if found.is_mirrored() => compare(shen, &found, full).await?,
                Some(found) if found.last_sequence != sequence + full.header.record_count - 1 => {
                    return Err(other_body());
                }
                _ => {}
            }
        }
        if is_end && !self.earlier.is_empty() { Err(other_body()) } else { Ok(()) }
    }
}

/// The offset of the batch that a mirror has copied into the session of `full`, if there is one.
///
/// # Errors
/// That batch has other records, or cannot be compared.
pub async fn find_mirrored(
    shen: &Shen,
    log: LogNumber,
    full: &FullBatch,
) -> Result<Option<Offset>, HttpError> {
    let found = find_session(shen, log, full).await?;
    let Some(found) = found.filter(FoundSession::is_mirrored) else { return Ok(None) };
    compare(shen, &found, full).await.map(|()| Some(found.last_batch))
}

async fn find_session(
    shen: &Shen,
    log: LogNumber,
    full: &FullBatch,
) -> Result<Option<FoundSession>, ApiError> {
    let id = PartitionId::new(log.0, full.partition);
    Ok(shen.records().find_session(&[id], full.header.producer_id, 0).await?.pop())
}

/// Checks that the mirrored batch of a session is committed, and has the records of `full`.
async fn compare(shen: &Shen, found: &FoundSession, full: &FullBatch) -> Result<(), HttpError> {
    if !found.is_committed {
        return Err(ApiError::unavailable("the partition").into());
    } else if found.epoch == MIRRORED_KEY {
        // The source has kept the session of the collector, whose id is a hash of the records.
        return Ok(());
    }
    let read = match shen.records().read(found.partition, found.last_batch, 1).await {
        Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Err(removed_records()),
        read => read?,
    };
    let stored = read.batches.first().ok_or_else(|| ApiError::unavailable("the partition"))?;
    let header = BatchHeader::parse(stored).ok().filter(|header| {
        header.producer_id == full.header.producer_id && header.records() == header.offset_count()
    });
    let copied = header.and_then(|header| contents(&header, stored)).ok_or_else(removed_records)?;
    if Some(copied) == contents(&full.header, &full.batch) { Ok(()) } else { Err(other_body()) }
}

/// The records of a batch without their timestamps, of which each attempt has its own.
fn contents(header: &BatchHeader, batch: &Bytes) -> Option<Vec<Record>> {
    let decoded = decode_records(header, batch, BATCH_RECORDS_BYTES_MAX).ok()?;
    decoded.map(|record| Some(Record { timestamp: 0, ..record.ok()? })).collect()
}

/// The refusal of a repeat that cannot be compared with the first attempt.
fn removed_records() -> HttpError {
    let message = "the source of this log has stored all or a part of an append with this Idempotency-Key, and the repeat \
                   cannot be compared with it, because retention or compaction has removed records; another key would \
                   store all records, and some twice";
    HttpError::new(ErrorCode::SequenceDuplicate, message)
}

/// The producer id of the batch that follows `batch` others in its partition.
pub fn session_of(key: RequestHash, batch: u64) -> i64 {
    key.with(&batch.to_le_bytes()).session()
}

/// The refusal of a request whose node has not known all partitions of the log.
pub fn more_partitions() -> HttpError {
    let message = "the log has got more partitions, and the node did not know them when this append began; send it again";
    HttpError::new(ErrorCode::Unavailable, message)
}

/// The refusal of a request that differs from an earlier one with its key.
pub fn other_body() -> HttpError {
    HttpError::invalid(
        "this Idempotency-Key was used for other records, or with a batch size that batch_bytes or \
         max.message.bytes has changed since; give each append its own key",
    )
}
