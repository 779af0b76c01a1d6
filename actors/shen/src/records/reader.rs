//! Turns the batches of a read into records. HTTP, SQL, programs, the Rust API and the internal logs
//! get their records from it, so this file decides which records a reader sees.
//!
//! - The first batch may begin before the requested offset. Those records are left out.
//! - Compaction leaves offsets without a record. The position passes them.
//! - A control batch has a marker of Kafka's protocol and no records of users. It is hidden.
//!
//! Kafka clients get the stored batches, and apply these rules themselves.

use super::{ReadResponse, Records};
use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, Offset, PartitionId, Record,
    RecordIter, RecordsError, ScarabId, decode_records,
};
use pyralog_partition::Watermarks;
use std::collections::VecDeque;
use std::time::Duration;

const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// The records of one read, in the order of their offsets. After an error, each call returns it again.
#[derive(Debug)]
pub struct RecordReader {
    /// The batches that are not opened yet. Each has the Scarab id of its first record, or 0.
    batches: VecDeque<(Bytes, u64)>,
    unread_bytes: usize,
    open: Option<(ReaderBatch, RecordIter)>,
    position: Offset,
    /// No record from this offset on is returned.
    end: Offset,
    watermarks: Watermarks,
    error: Option<ApiError>,
}

/// A record with its place in the partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VisibleRecord {
    /// Its offset.
    pub offset: Offset,
    /// Its id, if the log assigns ids.
    pub scarab_id: Option<ScarabId>,
    /// Its content.
    pub record: Record,
}

/// A batch of a read.
#[derive(Debug, Clone)]
pub struct ReaderBatch {
    /// Its header.
    pub header: BatchHeader,
    /// The whole batch, as it is stored.
    pub bytes: Bytes,
    /// The first offset.
    pub base: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// The id that belongs to the first offset, if the log assigns ids.
    pub scarab_base: Option<ScarabId>,
    /// No reader may see the content of its records.
    pub is_hidden: bool,
}

impl Records {
    /// Reads about `bytes_max` of records from an offset on. The reader advances, unless `from` is at
    /// or after the last stable offset.
    ///
    /// # Errors
    /// As [`read`](Records::read).
    pub async fn reader(
        &self,
        partition: PartitionId,
        from: Offset,
        bytes_max: usize,
    ) -> Result<RecordReader, ApiError> {
        let mut read = self.read(partition, from, bytes_max).await?;
        if read.batches.is_empty() && read.watermarks.end(self.isolation) > from {
            // A record may have arrived just after the read.
            read = self.read(partition, from, bytes_max).await?;
            if read.batches.is_empty() {
                // A new leader may not know yet that these records are committed.
                return Err(ApiError::unavailable("the partition"));
            }
        }
        Ok(RecordReader::new(read, from))
    }

    /// Like `reader`, but begins at the log start if the records from `from` on were removed.
    ///
    /// # Errors
    /// As [`read`](Records::read).
    pub async fn reader_of_remaining(
        &self,
        partition: PartitionId,
        from: Offset,
        bytes_max: usize,
    ) -> Result<RecordReader, ApiError> {
        match self.reader(partition, from, bytes_max).await {
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                let log_start = self.offsets(&[partition]).await.remove(0)?.log_start;
                if from >= log_start {
                    return Err(error);
                }
                self.reader(partition, log_start, bytes_max).await
            }
            reader => reader,
        }
    }

    /// The offset of the first record with this timestamp or a later one.
    ///
    /// # Errors
    /// As [`read`](Records::read).
    pub async fn offset_at_time(
        &self,
        partition: PartitionId,
        time_ms: i64,
    ) -> Result<Option<Offset>, ApiError> {
        let Some(batch) = self.batch_at_time(partition, time_ms).await? else { return Ok(None) };
        let base = BatchHeader::parse(&batch).map_err(corrupt)?.base_offset.unsigned_abs();
        let mut reader = self.reader_of_remaining(partition, Offset(base), 1).await?;
        while let Some(VisibleRecord { offset, record, .. }) = reader.next_record()? {
            if record.timestamp >= time_ms {
                return Ok(Some(offset));
            }
        }
        Ok(Some(reader.position()))
    }

    /// Waits until a partition has a record at this offset. After a failure it returns a little later.
    pub async fn wait_for_record(&self, partition: PartitionId, offset: Offset) {
        let has_record =
            match self.watch_all(&[(partition, offset)]).ok().and_then(|mut all| all.pop()) {
                Some(mut high) => high.wait_for(|high| *high > offset).await.is_ok(),
                None => false,
            };
        if !has_record {
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }

    /// Like `reader`, for a caller that knows that the partition has offsets from `from` on.
    ///
    /// # Errors
    /// `unavailable` if the leader does not know yet that they are committed.
    pub async fn reader_of_committed(
        &self,
        partition: PartitionId,
        from: Offset,
        bytes_max: usize,
    ) -> Result<RecordReader, ApiError> {
        let read = self.read(partition, from, bytes_max).await?;
        if read.batches.is_empty() {
            let message =
                format!("the records from offset {from} on cannot be read yet; try again");
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        }
        Ok(RecordReader::new(read, from))
    }
}

impl RecordReader {
    /// The reader of the response to a read from this offset.
    pub fn new(read: ReadResponse, from: Offset) -> RecordReader {
        RecordReader {
            batches: read.batches.into_iter().zip(read.scarab_bases).collect(),
            unread_bytes: read.bytes,
            open: None,
            position: from,
            end: Offset(u64::MAX),
            watermarks: read.watermarks,
            error: None,
        }
    }

    /// Ends before this offset.
    pub fn until(self, end: Offset) -> RecordReader {
        RecordReader { end, ..self }
    }

    /// The offset at which the next read continues.
    pub fn position(&self) -> Offset {
        self.position
    }

    /// The offsets of the partition at the time of the read.
    pub fn watermarks(&self) -> Watermarks {
        self.watermarks
    }

    /// The bytes of the batches that are not opened yet.
    pub fn unread_bytes(&self) -> usize {
        self.unread_bytes
    }

    /// The header of the next stored batch, also if readers do not see its records.
    pub fn next_header(&self) -> Option<BatchHeader> {
        BatchHeader::parse(&self.batches.front()?.0).ok()
    }

    /// The next record. `None` at the end of the read.
    ///
    /// # Errors
    /// `record-corrupt` or `storage-corrupt` if a batch cannot be decoded.
    pub fn next_record(&mut self) -> Result<Option<VisibleRecord>, ApiError> {
        self.remember_error(RecordReader::find_record)
    }

    /// The next batch, for a caller that decodes the records itself. The first batch may begin before
    /// the requested offset. Hidden batches are included, because SQL has a row for each offset.
    ///
    /// # Errors
    /// `storage-corrupt` if its header is invalid.
    pub fn next_batch(&mut self) -> Result<Option<ReaderBatch>, ApiError> {
        let batch = self.remember_error(RecordReader::find_batch)?;
        Ok(batch.inspect(|batch| self.advance(batch.end)))
    }

    fn find_record(&mut self) -> Result<Option<VisibleRecord>, ApiError> {
        while self.position < self.end {
            let Some((batch, records)) = &mut self.open else {
                let Some(batch) = self.find_batch()? else { break };
                if batch.is_hidden || batch.base >= self.end {
                    self.advance(batch.end);
                    continue;
                }
                let records = decode_records(&batch.header, &batch.bytes, BATCH_RECORDS_BYTES_MAX);
                let records = records.map_err(|error| undecodable(&batch, &error))?;
                self.open = Some((batch, records));
                continue;
            };
            let Some(record) = records.next() else {
                let end = batch.end;
                self.open = None;
                self.advance(end);
                continue;
            };
            let record = record.map_err(|error| undecodable(batch, &error))?;
            let index = u64::try_from(record.offset_delta).unwrap_or(0);
            let (offset, scarab_base) = (batch.base.plus(index), batch.scarab_base);
            let is_wanted = (self.position..self.end).contains(&offset);
            self.advance(offset.plus(1));
            if is_wanted {
                let scarab_id = scarab_base.map(|base| base.nth(index));
                return Ok(Some(VisibleRecord { offset, scarab_id, record }));
            }
        }
        Ok(None)
    }

    fn find_batch(&mut self) -> Result<Option<ReaderBatch>, ApiError> {
        let Some((bytes, scarab_base)) = self.batches.pop_front() else { return Ok(None) };
        self.unread_bytes -= bytes.len();
        let header = BatchHeader::parse(&bytes).map_err(corrupt)?;
        let base = Offset(u64::try_from(header.base_offset).map_err(corrupt)?);
        Ok(Some(ReaderBatch {
            header,
            bytes,
            base,
            end: base.plus(header.offset_count()),
            scarab_base: (scarab_base != 0).then_some(ScarabId(scarab_base)),
            is_hidden: header.is_control(),
        }))
    }

    fn advance(&mut self, to: Offset) {
        self.position = self.position.max(to.min(self.end));
    }

    /// A caller that goes on after an error must not pass the records that it has not seen.
    fn remember_error<T>(
        &mut self,
        step: impl FnOnce(&mut RecordReader) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        match &self.error {
            Some(error) => Err(error.clone()),
            None => step(self).inspect_err(|error| self.error = Some(error.clone())),
        }
    }
}

fn corrupt(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::StorageCorrupt, format!("a stored batch cannot be read: {error}"))
}

/// The error for a batch that a producer has compressed wrongly. Kafka clients can still fetch it,
/// because they get it unchanged.
fn undecodable(batch: &ReaderBatch, error: &RecordsError) -> ApiError {
    let base = batch.base;
    let message =
        format!("the batch at offset {base} cannot be decoded: {error}; fetch it over Kafka");
    ApiError::new(ErrorCode::RecordCorrupt, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{BatchBuilder, LeaderEpoch};

    const CONTROL_BIT: u8 = 0x20;
    const ZSTD: u8 = 4;

    /// A batch of three records, with these bits set in its attributes.
    fn batch(base: u64, attributes: u8) -> Bytes {
        let mut builder = BatchBuilder::new();
        (0..3).for_each(|_| builder.push(1, None, Some(b"value"), &[]));
        let mut bytes = builder.finish().unwrap().to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[22] |= attributes;
        bytes.into()
    }

    fn reader(batches: &[Bytes], from: u64) -> RecordReader {
        let read = ReadResponse {
            batches: batches.to_vec(),
            scarab_bases: vec![0; batches.len()],
            bytes: batches.iter().map(Bytes::len).sum(),
            watermarks: Watermarks {
                stable: Offset::ZERO,
                log_start: Offset(0),
                high: Offset(99),
                epoch: LeaderEpoch(1),
            },
        };
        RecordReader::new(read, Offset(from))
    }

    #[test]
    fn readers_see_the_requested_records_and_no_control_record() {
        // Compaction has removed the offsets 6 to 9.
        let batches = [batch(0, 0), batch(3, CONTROL_BIT), batch(10, 0), batch(13, CONTROL_BIT)];
        for (from, until, expect, position) in [
            (0, 99, &[0, 1, 2, 10, 11, 12][..], 16),
            (2, 99, &[2, 10, 11, 12], 16),
            (1, 11, &[1, 2, 10], 11),
            (0, 8, &[0, 1, 2], 8),
            (2, 2, &[], 2),
        ] {
            let mut reader = reader(&batches, from).until(Offset(until));
            let records = std::iter::from_fn(|| reader.next_record().unwrap());
            assert_eq!(records.map(|it| it.offset.0).collect::<Vec<_>>(), expect, "{from}");
            assert_eq!(reader.position(), Offset(position), "{from}..{until}");
        }
        let mut reader = reader(&batches, 0);
        let visible = std::iter::from_fn(|| reader.next_batch().unwrap());
        assert_eq!(
            visible.filter(|batch| !batch.is_hidden).map(|batch| batch.base.0).collect::<Vec<_>>(),
            [0, 10]
        );
        assert_eq!((reader.position(), reader.unread_bytes()), (Offset(16), 0));
    }

    #[test]
    fn a_batch_that_cannot_be_decoded_is_never_passed() {
        let mut reader = reader(&[batch(0, ZSTD), batch(3, 0)], 0);
        for _ in 0..2 {
            assert_eq!(reader.next_record().unwrap_err().code, ErrorCode::RecordCorrupt);
            assert_eq!(reader.position(), Offset(0));
        }
    }
}
