//! Reads ranges from their beginning.
//!
//! The first read is small, because a query may need only ten rows. Reads grow to 1 MiB while a
//! range has more records. A batch is decoded only if the query needs a column of its records.

use super::work::GroupScan;
use crate::errors::external;
use crate::ranges::OffsetRange;
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::error::Result;
use futures::Stream;
use open::OpenBatch;
use pyralog_bucket::COLD_READ_TIMEOUT;
use pyralog_columns::{BatchRecordFields, RowDecoder};
use pyralog_model::{ApiError, BatchHeader, ErrorCode, Isolation, Offset, PartitionId};
use pyralog_shen::{Follower, ReadResponse, ReaderBatch, RecordReader, StartedRead};
use std::time::Duration;

mod open;

/// The size of the first read.
const READ_BYTES_FIRST: usize = 64 << 10;
/// The largest read.
const READ_BYTES_MAX: usize = 1 << 20;
/// The pause before a failed read from the bucket is repeated.
const COLD_READ_PAUSE: Duration = Duration::from_millis(500);

/// Returns the rows of all ranges, in order.
pub(super) fn batches(scan: GroupScan) -> impl Stream<Item = Result<RecordBatch>> + Send {
    let mut ranges = scan.ranges.clone();
    ranges.reverse();
    let forward = ForwardReader::new(scan, ranges);
    futures::stream::try_unfold(forward, |mut forward| async {
        Ok(forward.next().await?.map(|batch| (batch, forward)))
    })
}

/// Reads one group forward.
pub(super) struct ForwardReader {
    scan: GroupScan,
    decoder: RowDecoder,
    /// The ranges that were not started. The next one is at the end.
    ranges: Vec<OffsetRange>,
    /// The rest of the current range.
    range: Option<OffsetRange>,
    read_bytes: usize,
    /// The batches that were read but not opened.
    reader: Option<RecordReader>,
    open: Option<OpenBatch>,
    ahead: Option<ReadAhead>,
}

/// A read of another node's partition that runs while the records before it are decoded.
struct ReadAhead {
    partition: PartitionId,
    from: Offset,
    bytes_max: usize,
    read: StartedRead,
}

impl ForwardReader {
    /// `ranges` are read from the last to the first.
    pub(super) fn new(scan: GroupScan, ranges: Vec<OffsetRange>) -> ForwardReader {
        let decoder = scan.decoder();
        ForwardReader {
            scan,
            decoder,
            ranges,
            range: None,
            read_bytes: READ_BYTES_FIRST,
            reader: None,
            open: None,
            ahead: None,
        }
    }

    /// Adds a range, after the reader has returned `None`.
    pub(super) fn restart(&mut self, range: OffsetRange) {
        self.ranges.push(range);
    }

    pub(super) fn scan(&self) -> &GroupScan {
        &self.scan
    }

    pub(super) fn scan_mut(&mut self) -> &mut GroupScan {
        &mut self.scan
    }

    /// The next rows; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while !self.decoder.is_full() && self.decoder.rows() < self.scan.rows_left {
            if self.open.is_some() {
                self.decode()?;
            } else if let Some(reader) = &mut self.reader {
                match reader.next_batch().map_err(external)? {
                    Some(batch) => self.open_batch(batch)?,
                    None => self.reader = None,
                }
            } else if !self.read().await? {
                break;
            }
        }
        self.decoder.report(self.scan.work.log.name.as_str(), &self.scan.warnings);
        if self.decoder.rows() == 0 {
            return Ok(None);
        }
        let timer = self.scan.metrics.decoding_timer();
        let batch = self.decoder.finish()?;
        drop(timer);
        self.scan.rows_left -= batch.num_rows();
        Ok(Some(batch))
    }

    /// Reads more batches, from the next range if the current one is done. Returns false at the
    /// end.
    async fn read(&mut self) -> Result<bool> {
        let range = match self.range {
            Some(range) => range,
            None => match self.ranges.pop() {
                Some(range) => range,
                None => return Ok(false),
            },
        };
        self.range = Some(range);
        let (partition, from) = (self.scan.partition(&range), Offset(range.from));
        let timer = self.scan.metrics.time_reading.timer();
        let mut read = match self.ahead.take() {
            Some(ahead) if (ahead.partition, ahead.from) == (partition, from) => ahead.read.await,
            _ => read_nearest(&self.scan, range, self.read_bytes).await,
        };
        // The last attempt ends before the deadline, so that the error names the bucket.
        while read.as_ref().is_err_and(|error| error.code == ErrorCode::TierUnavailable)
            && self
                .scan
                .deadline
                .is_some_and(|it| it.remaining() > COLD_READ_TIMEOUT + 2 * COLD_READ_PAUSE)
        {
            tokio::time::sleep(COLD_READ_PAUSE).await;
            read = read_nearest(&self.scan, range, self.read_bytes).await;
        }
        timer.done();
        let slice = read.map_err(|error| external(self.explain_error(error)))?;
        if range.precedes_loss(slice.watermarks.epoch) {
            return Err(external(self.lost_records(&range)));
        }
        self.scan.metrics.count_read(slice.bytes, slice.batches.len());
        if slice.batches.is_empty() {
            return Err(external(self.missing_record(&range)));
        }
        if let Some(next) = offset_after(&slice.batches).filter(|next| *next < range.to) {
            // A read that has ended early, as at the end of a segment, is no reason for larger ones.
            self.read_bytes = (slice.bytes * 4).clamp(self.read_bytes, READ_BYTES_MAX);
            self.read_ahead(&range, next);
        }
        self.reader = Some(RecordReader::new(slice, from));
        self.update_reservation()?;
        Ok(true)
    }

    /// Starts to read the records from `next` on, if the query needs them and another node has them.
    fn read_ahead(&mut self, range: &OffsetRange, next: u64) {
        let rows_ahead = usize::try_from(next.saturating_sub(range.from)).unwrap_or(usize::MAX);
        if rows_ahead >= self.scan.rows_left
            || own_replica(&self.scan, OffsetRange { from: next, ..*range }).is_some()
        {
            return;
        }
        let (partition, from) = (self.scan.partition(range), Offset(next));
        let bytes_max = self.read_bytes;
        let read = self.scan.work.shen.records().read_ahead(partition, from, bytes_max);
        self.ahead = read.map(|read| ReadAhead { partition, from, bytes_max, read });
    }

    /// Opens a batch, unless it is outside the range, too old, hidden or empty.
    fn open_batch(&mut self, batch: ReaderBatch) -> Result<()> {
        let Some(range) = self.range else { return Ok(()) };
        let (header, base, end) = (batch.header, batch.base.0, batch.end.0);
        if end <= range.from {
            return Err(external(self.missing_record(&range)));
        }
        // After compaction the next batch can begin later, even after the range.
        let to = end.min(range.to);
        let wanted = range.from.max(base).min(to)..to;
        self.range = (to < range.to).then_some(OffsetRange { from: to, ..range });
        if self.range.is_none() {
            // The batches after the range do not belong to the next range.
            self.reader = None;
        }
        let is_old =
            header.max_timestamp < self.scan.work.time.from_ms && !header.lacks_max_timestamp();
        let is_hidden = self.scan.work.hidden.contains(self.scan.partition(&range), &header)
            || self
                .scan
                .work
                .published
                .as_ref()
                .is_some_and(|it| it.has(header.producer_id, wanted.start));
        if wanted.is_empty() || is_old || is_hidden || header.records() == 0 {
            self.scan.metrics.count_records(wanted.end - wanted.start);
            return Ok(());
        }
        let position = BatchRecordFields {
            partition: i32::try_from(range.partition).unwrap_or(i32::MAX),
            offset: header.base_offset,
            epoch: header.leader_epoch,
            scarab_id: batch.scarab_base,
        };
        // The header of a compacted batch does not say which offsets are left.
        let has_gaps = header.records() < header.offset_count();
        let needs_records =
            self.decoder.needs_records() || !self.scan.work.time.is_none() || has_gaps;
        let timer = self.scan.metrics.decoding_timer();
        let others = self.unread_bytes() + batch.bytes.len() + self.decoder.bytes();
        let reserve = |bytes| self.scan.reserve(others + bytes);
        let open = OpenBatch::new(position, batch, wanted, needs_records, reserve);
        drop(timer);
        self.open = Some(open?);
        self.update_reservation()
    }

    fn unread_bytes(&self) -> usize {
        self.reader.as_ref().map_or(0, RecordReader::unread_bytes)
    }

    /// Decodes records of the open batch until the columns are full.
    fn decode(&mut self) -> Result<()> {
        let Some(open) = &mut self.open else { return Ok(()) };
        let timer = self.scan.metrics.decoding_timer();
        let time = &self.scan.work.time;
        let done = open.decode_into(&mut self.decoder, time, self.scan.rows_left);
        drop(timer);
        let done = done.map_err(external)?;
        let looked_into = if self.decoder.needs_documents() { done.rows } else { 0 };
        self.scan.metrics.count_records(done.passed);
        self.scan.metrics.count_decoded(looked_into, done.coerced);
        if done.ended {
            self.open = None;
        }
        self.update_reservation()
    }

    fn update_reservation(&self) -> Result<()> {
        let open = self.open.as_ref().map_or(0, OpenBatch::bytes);
        let ahead = self.ahead.as_ref().map_or(0, |ahead| ahead.bytes_max);
        self.scan.reserve(self.unread_bytes() + open + self.decoder.bytes() + ahead)
    }

    /// Explains a storage error in terms of the query.
    fn explain_error(&self, error: ApiError) -> ApiError {
        let log = &self.scan.work.log.name;
        match error.code {
            ErrorCode::OffsetOutOfRange => ApiError::new(
                ErrorCode::OffsetOutOfRange,
                format!(
                    "records of log '{log}' were deleted while the query read them: run it again"
                ),
            ),
            ErrorCode::LogNotFound | ErrorCode::PartitionNotFound => ApiError::new(
                ErrorCode::LogNotFound,
                format!("log '{log}' was deleted while the query read it"),
            ),
            _ => error,
        }
    }

    fn lost_records(&self, range: &OffsetRange) -> ApiError {
        let message = format!(
            "partition {} of log '{}' was recovered or restored while the query ran: run it again",
            range.partition, self.scan.work.log.name
        );
        ApiError::new(ErrorCode::Unavailable, message)
    }

    /// The error if a record below the high watermark is missing. It is never skipped silently.
    fn missing_record(&self, range: &OffsetRange) -> ApiError {
        let message = format!(
            "record {} in partition {} of log '{}' was deleted while the query ran: run it again",
            range.from, range.partition, self.scan.work.log.name
        );
        ApiError::new(ErrorCode::OffsetOutOfRange, message)
    }
}

/// This node's replica, if another node leads, and the replica knows that the first record is committed.
fn own_replica(scan: &GroupScan, range: OffsetRange) -> Option<Follower> {
    // Each replica compacts at its own time, so a mix of two could miss a tombstone.
    if scan.work.log.settings.cleanup.policy.compacts() {
        return None;
    }
    let replica = scan.work.shen.records().follower(scan.partition(&range))?;
    let marks = replica.watermarks();
    (marks.epoch.0 == range.epoch
        && !replica.was_compacted()
        && range.from < marks.stable.0
        && replica.has_offset(Offset(range.from)))
    .then_some(replica)
}

async fn read_nearest(
    scan: &GroupScan,
    range: OffsetRange,
    bytes_max: usize,
) -> Result<ReadResponse, ApiError> {
    if let Some(replica) = own_replica(scan, range)
        && let Ok(read) =
            replica.read(Offset(range.from), bytes_max, Isolation::ReadCommitted).await
        && !read.batches.is_empty()
        && !replica.was_compacted()
    {
        return Ok(read);
    }
    scan.work.shen.records().read(scan.partition(&range), Offset(range.from), bytes_max).await
}

/// The offset after the last of these batches.
fn offset_after(batches: &[Bytes]) -> Option<u64> {
    let last = BatchHeader::parse(batches.last()?).ok()?;
    Some(u64::try_from(last.base_offset).ok()?.saturating_add(last.offset_count()))
}
