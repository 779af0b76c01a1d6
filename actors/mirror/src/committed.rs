//! Turns the batches of a fetch into those that a mirror stores. This is a pure function.
//!
//! ```text
//!   source   ├─ 0..4 ─┼─ aborted ─┼─ marker ─┼─ compacted away ─┼─ 20..25 ─┤
//!   mirror      ├2..4─┼─────────────── empty 4..20 ─────────────┼─ 20..25 ─┤
//! ```

use crate::source::{FetchedPartition, PARTITION_BYTES_MAX};
use bytes::Bytes;
use pyralog_bugs::ClusterBug;
use pyralog_log::ReplicaBatch;
use pyralog_model::{
    ApiError, BATCH_HEADER_BYTES, BATCH_RECORDS_BYTES_MAX, BatchHeader, CompressionError,
    ErrorCode, LOG_BATCH_BYTES_MAX, LeaderEpoch, Offset, RecordsError, as_mirrored,
    batch_from_offset, validate_records, with_transactional_bit,
};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Range;

/// The most offsets without records in one place. They take 8,192 empty batches.
const GAP_MAX: u64 = 1 << 44;
/// Higher offsets would leave a log no room for its own records.
const OFFSET_MAX: i64 = 1 << 62;
/// The position of the format's version in a batch. Formats 0 and 1 have it there, too.
const MAGIC_POSITION: usize = 16;
pub(crate) const UNKNOWN_EPOCH: i32 = -1;

pub(crate) type StoredBatch = (BatchHeader, Bytes);

/// Batches that cover a range of offsets, and have exactly its committed records.
#[derive(Debug, Default)]
pub(crate) struct CommittedBatches {
    pub(crate) offsets: Range<Offset>,
    pub(crate) batches: Vec<StoredBatch>,
    /// Compaction may have removed records of the range.
    pub(crate) has_removals: bool,
}

impl CommittedBatches {
    /// The batches from an offset on. They end before a batch that cannot be stored.
    ///
    /// # Errors
    /// The first batch cannot be stored.
    pub(crate) fn read(
        fetched: &FetchedPartition,
        from: Offset,
    ) -> Result<CommittedBatches, ApiError> {
        let mut aborted = fetched.aborted.clone();
        aborted.sort_unstable();
        let mut reader = BatchReader {
            read: CommittedBatches { offsets: from..from, ..CommittedBatches::default() },
            stored_end: from,
            last_epoch: UNKNOWN_EPOCH,
            aborting: BTreeSet::new(),
        };
        let (mut rest, mut aborted) = (fetched.batches.clone(), aborted.into_iter().peekable());
        while fetched.batches.len() - rest.len() < PARTITION_BYTES_MAX
            || reader.read.offsets.is_empty()
        {
            let added = next_batch(&mut rest, reader.read.offsets.end).and_then(|next| {
                let is_stable =
                    |(header, _): &StoredBatch| (header.base_offset as u64) < fetched.stable_end.0;
                let Some((header, batch)) = next.filter(is_stable) else { return Ok(false) };
                let last_offset = header.base_offset + i64::from(header.last_offset_delta);
                while let Some(transaction) = aborted.next_if(|it| it.first_offset <= last_offset) {
                    reader.aborting.insert(transaction.producer);
                }
                reader.add(header, batch).map(|()| true)
            });
            match added {
                Ok(true) => {}
                Err(error) if reader.read.offsets.is_empty() => return Err(error),
                Ok(false) | Err(_) => break,
            }
        }
        reader
            .read
            .batches
            .extend(covering(reader.stored_end..reader.read.offsets.end, reader.last_epoch)?);
        Ok(reader.read)
    }
}

/// Empty batches for offsets without records.
///
/// # Errors
/// The offsets are too many.
pub(crate) fn covering(
    offsets: Range<Offset>,
    source_epoch: i32,
) -> Result<Vec<StoredBatch>, ApiError> {
    check_gap(&offsets)?;
    let batches = ReplicaBatch::covering(offsets, LeaderEpoch(0));
    Ok(batches
        .iter()
        .map(|batch| as_mirrored(batch.header(), batch.bytes(), source_epoch))
        .collect())
}

fn check_gap(offsets: &Range<Offset>) -> Result<(), ApiError> {
    match offsets.end.0.saturating_sub(offsets.start.0) <= GAP_MAX {
        true => Ok(()),
        false => Err(refusal(
            ErrorCode::OffsetOutOfRange,
            offsets.end,
            "it follows more than 2^44 offsets without records",
        )),
    }
}

struct BatchReader {
    read: CommittedBatches,
    /// The end of `read.batches`. The later offsets that were read have no records.
    stored_end: Offset,
    last_epoch: i32,
    /// The producers whose current transaction is aborted.
    aborting: BTreeSet<i64>,
}

impl BatchReader {
    fn add(&mut self, mut header: BatchHeader, mut batch: Bytes) -> Result<(), ApiError> {
        let (base, position) = (Offset(header.base_offset as u64), self.read.offsets.end);
        let end = base.plus(header.offset_count());
        let is_aborted = header.is_transactional()
            && self.aborting.contains(&header.producer_id)
            && !ClusterBug::MirrorCopiesAborts.is_planted();
        if header.is_control() {
            self.aborting.remove(&header.producer_id);
        }
        if base < position && !self.read.offsets.is_empty() {
            return Err(damaged(base, format!("it follows a batch that ends at {position}")));
        } else if end <= position {
            return Ok(());
        }
        check_gap(&(self.stored_end..end))?;
        let is_hidden = is_aborted || header.is_control();
        let has_removals =
            base > position || !is_hidden && header.records() < header.offset_count();
        if header.records() == 0 && header.has_key_session() && base >= position {
            // Compaction has left the header, so that a repeat is not stored again.
            self.read.batches.extend(covering(self.stored_end..base, UNKNOWN_EPOCH)?);
            self.read.batches.push(as_mirrored(&header, &batch, header.leader_epoch));
            self.stored_end = end;
        } else if !is_hidden && header.records() > 0 {
            let summary =
                validate_records(&header, &batch, BATCH_RECORDS_BYTES_MAX).map_err(|error| {
                    match error {
                        RecordsError::Compression(CompressionError::TooLarge { .. }) => {
                            refusal(ErrorCode::RecordTooLarge, base, error)
                        }
                        _ => damaged(base, error),
                    }
                })?;
            if !header.has_log_append_time() {
                header.max_timestamp = summary.max_timestamp;
            }
            if base < position {
                (header, batch) =
                    batch_from_offset(&header, &batch, position).map_err(|it| damaged(base, it))?;
            }
            self.read.batches.extend(covering(self.stored_end..base.max(position), UNKNOWN_EPOCH)?);
            self.read.batches.push(match ClusterBug::MirrorKeepsProducers.is_planted() {
                true => (header, with_transactional_bit(&batch, false)),
                false => as_mirrored(&header, &batch, header.leader_epoch),
            });
            self.stored_end = end;
        }
        (self.read.offsets.end, self.last_epoch) = (end, header.leader_epoch);
        self.read.has_removals |= has_removals;
        Ok(())
    }
}

/// `None` if the bytes end, which they may do within a batch. Errors name `position` if the batch has no valid offset.
fn next_batch(rest: &mut Bytes, position: Offset) -> Result<Option<StoredBatch>, ApiError> {
    if let Some(magic @ 0..2) = rest.get(MAGIC_POSITION) {
        let cause = format!("it has the message format {magic} of Kafka before 0.11");
        return Err(refusal(ErrorCode::FormatUnsupported, position, cause));
    } else if rest.len() < BATCH_HEADER_BYTES {
        return Ok(None);
    }
    let header = BatchHeader::parse(rest).map_err(|error| damaged(position, error))?;
    if !(0..OFFSET_MAX).contains(&header.base_offset) {
        return Err(damaged(position, format!("it claims the offset {}", header.base_offset)));
    }
    let base = Offset(header.base_offset as u64);
    if header.batch_bytes > LOG_BATCH_BYTES_MAX as usize {
        let cause =
            format!("it has {} bytes, and the limit is {LOG_BATCH_BYTES_MAX}", header.batch_bytes);
        return Err(refusal(ErrorCode::RecordTooLarge, base, cause));
    } else if header.batch_bytes > rest.len() {
        return Ok(None);
    }
    let batch = rest.split_to(header.batch_bytes);
    BatchHeader::verify(&batch).map_err(|error| damaged(base, error))?;
    Ok(Some((header, batch)))
}

fn damaged(offset: Offset, cause: impl Display) -> ApiError {
    refusal(ErrorCode::RecordCorrupt, offset, cause)
}

fn refusal(code: ErrorCode, offset: Offset, cause: impl Display) -> ApiError {
    let message = format!(
        "the source's batch at offset {offset} cannot be stored: {cause}. Repair it there and run `pyralog mirror resume`. \
         Or delete the records up to it there, and add --accept-data-loss"
    );
    ApiError::new(code, message)
}

#[cfg(test)]
pub(crate) mod tests;
