//! Decodes the records of one batch.

use crate::errors::external;
use crate::predicate::TimeBounds;
use bytes::Bytes;
use datafusion::common::DataFusionError;
use pyralog_columns::{BatchRecordFields, RowDecoder};
use pyralog_model::{
    ApiError, BATCH_HEADER_BYTES, BATCH_RECORDS_BYTES_MAX, BatchHeader, Compression,
    CompressionError, ErrorCode, Record, RecordIter, RecordsError, decode_records, decompress,
};
use pyralog_shen::ReaderBatch;
use std::ops::Range;

/// The usual ratio of decompressed to compressed size.
const RATIO_USUAL: usize = 8;
/// The smallest limit for decompressed records. Small batches can have a high ratio.
const DECOMPRESSED_BYTES_FIRST: usize = 256 << 10;

/// The bits of the batch attributes that contain the compression type.
const COMPRESSION_BITS: i16 = 0x07;

/// A batch whose records are being decoded.
pub(super) struct OpenBatch {
    base: BatchRecordFields,
    /// The requested offsets that are left.
    wanted: Range<u64>,
    /// `None` if the query needs only columns from the batch header.
    records: Option<RecordIter>,
    /// The offset of the next record, if the batch has no gaps.
    next: u64,
    /// After compaction some offsets have no record. The remaining records contain their offsets.
    has_gaps: bool,
    /// The rows of hidden records have no key and value.
    is_hidden: bool,
    bytes: usize,
}

/// The result of one call of `decode_into`.
#[derive(Debug, Default)]
pub(super) struct DecodeProgress {
    /// Records that were passed, including those that a filter excluded.
    pub(super) passed: u64,
    pub(super) rows: u64,
    /// Fields that became NULL because they do not fit their column.
    pub(super) coerced: u64,
    /// True if the batch is finished.
    pub(super) ended: bool,
}

impl OpenBatch {
    /// `base` is the position of the first record. `reserve` is called before memory is allocated,
    /// with the total size of the batch.
    pub(super) fn new(
        base: BatchRecordFields,
        ReaderBatch { header, bytes: batch, is_hidden, .. }: ReaderBatch,
        wanted: Range<u64>,
        needs_records: bool,
        reserve: impl Fn(usize) -> Result<(), DataFusionError>,
    ) -> Result<OpenBatch, DataFusionError> {
        let (mut records, mut bytes) = (None, 0);
        if needs_records {
            let refused = |error| external(unreadable(&base, base.offset, error));
            let (header, batch) = decompressed(&header, batch, refused, reserve)?;
            bytes = batch.len();
            records = Some(decode_records(&header, &batch, 0).map_err(refused)?);
        }
        let next = base.offset as u64;
        let has_gaps = header.records() < header.offset_count();
        Ok(OpenBatch { base, wanted, records, next, has_gaps, is_hidden, bytes })
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds rows until the batch ends, or the columns are full or have `rows_max` rows.
    pub(super) fn decode_into(
        &mut self,
        decoder: &mut RowDecoder,
        time: &TimeBounds,
        rows_max: usize,
    ) -> Result<DecodeProgress, ApiError> {
        let mut done = DecodeProgress::default();
        while !self.wanted.is_empty() {
            if decoder.is_full() || decoder.rows() >= rows_max {
                return Ok(done);
            }
            if self.records.is_none() {
                decoder.push_position(&self.position(self.wanted.start));
                self.wanted.start += 1;
                done.passed += 1;
                continue;
            }
            let Some((offset, record)) = self.wanted_record()? else { break };
            if time.contains(record.timestamp) {
                let position = self.position(offset);
                done.coerced += decoder
                    .push(&position, &record)
                    .map_err(|error| undecodable(&position, error))?;
                done.rows += 1;
            }
            self.wanted.start = offset + 1;
            done.passed += 1;
        }
        done.ended = true;
        Ok(done)
    }

    /// The next requested record and its offset; `None` if there are none left.
    fn wanted_record(&mut self) -> Result<Option<(u64, Record)>, ApiError> {
        let Some(records) = &mut self.records else { return Ok(None) };
        loop {
            let short = RecordsError::Short { index: (self.next - self.base.offset as u64) as i32 };
            let record = match records.next() {
                None if self.has_gaps => return Ok(None),
                record => record.unwrap_or(Err(short)),
            };
            let record = record.map_err(|e| unreadable(&self.base, self.next as i64, e))?;
            let offset = match self.has_gaps {
                true => self.base.offset as u64 + u64::try_from(record.offset_delta).unwrap_or(0),
                false => self.next,
            };
            self.next = offset + 1;
            if offset >= self.wanted.end {
                return Ok(None);
            }
            if offset >= self.wanted.start {
                return Ok(Some((offset, self.without_hidden_content(record))));
            }
        }
    }

    /// Removes the content of a hidden record. Its offset stays a row, because `count(*)` and `LIMIT`
    /// compute with offsets.
    fn without_hidden_content(&self, record: Record) -> Record {
        match self.is_hidden {
            false => record,
            true => Record { key: None, value: None, headers: Vec::new(), ..record },
        }
    }

    fn position(&self, offset: u64) -> BatchRecordFields {
        let index = offset - self.base.offset as u64;
        let scarab_id = self.base.scarab_id.map(|first| first.nth(index));
        BatchRecordFields { offset: offset as i64, scarab_id, ..self.base }
    }
}

/// Decompresses a batch step by step, so that its memory is reserved before it is allocated.
fn decompressed(
    header: &BatchHeader,
    batch: Bytes,
    refused: impl Fn(RecordsError) -> DataFusionError,
    reserve: impl Fn(usize) -> Result<(), DataFusionError>,
) -> Result<(BatchHeader, Bytes), DataFusionError> {
    let compression = header.compression();
    let compression = compression
        .map_err(|_| refused(RecordsError::Malformed { index: 0, what: "compression" }))?;
    if compression == Compression::None {
        return Ok((*header, batch));
    }
    let packed = batch.get(BATCH_HEADER_BYTES..).unwrap_or_default();
    // The decompressed size is unknown, so the first limit is the usual ratio.
    let mut bytes_max = packed.len().saturating_mul(RATIO_USUAL);
    let records = loop {
        bytes_max = bytes_max.clamp(DECOMPRESSED_BYTES_FIRST, BATCH_RECORDS_BYTES_MAX);
        // Memory for the records and for their copy behind the header.
        reserve(2 * bytes_max)?;
        match decompress(compression, packed, bytes_max) {
            Err(CompressionError::TooLarge { .. }) if bytes_max < BATCH_RECORDS_BYTES_MAX => {
                bytes_max *= 2;
            }
            opened => break opened.map_err(|error| refused(error.into()))?,
        }
    };
    let whole = [&batch[..BATCH_HEADER_BYTES], &records].concat();
    let attributes = header.attributes & !COMPRESSION_BITS;
    Ok((BatchHeader { attributes, batch_bytes: whole.len(), ..*header }, Bytes::from(whole)))
}

fn undecodable(
    BatchRecordFields { partition, offset, .. }: &BatchRecordFields,
    error: ApiError,
) -> ApiError {
    let message = format!(
        "the record at offset {offset} of partition {partition} cannot be decoded: {error}; conditions on \
         _offset and _partition can exclude it"
    );
    ApiError::new(error.code, message)
}

/// The batch has a valid checksum, so the producer sent it like this.
fn unreadable(base: &BatchRecordFields, offset: i64, error: RecordsError) -> ApiError {
    let BatchRecordFields { partition, .. } = base;
    let message = format!(
        "the record at offset {offset} of partition {partition} cannot be read ({error}); its \
         producer sent it like this; exclude its batch with conditions on _offset and _partition"
    );
    ApiError::new(ErrorCode::RecordCorrupt, message)
}
