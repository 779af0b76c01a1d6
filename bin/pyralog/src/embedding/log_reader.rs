//! Reads the records of a log, for embedding programs. The partitions take turns, and one batch
//! is decoded at a time.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::select_all;
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId, Record, RecordHeader, Remedy};
use pyralog_shen::{LogMetadata, RecordReader, Shen, VisibleRecord};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The most bytes of one read, unless its first batch is larger.
const READ_BYTES: usize = 512 * 1024;
/// The delay before a follower tries again to read a partition that is not available.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Where a reader begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadFrom {
    /// At the oldest record of each partition.
    Start,
    /// After the newest record of each partition.
    End,
    /// At these offsets, by partition. Other partitions are read from their start.
    /// [`LogReader::offsets`] returns such a map.
    Offsets(BTreeMap<u32, u64>),
}

/// A record of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// Its partition.
    pub partition: u32,
    /// Its offset in the partition.
    pub offset: u64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Its key, if it has one.
    pub key: Option<Bytes>,
    /// Its value. `None` marks the key as deleted.
    pub value: Option<Bytes>,
    /// Its headers.
    pub headers: Vec<RecordHeader>,
}

impl LogRecord {
    pub(super) fn new(partition: PartitionId, offset: Offset, record: Record) -> LogRecord {
        let Record { timestamp, key, value, headers, .. } = record;
        let (partition, offset) = (partition.partition.0, offset.0);
        LogRecord { partition, offset, timestamp, key, value, headers }
    }

    /// The key as text. Bytes that are not UTF-8 become U+FFFD.
    pub fn key_text(&self) -> Option<String> {
        self.key.as_deref().map(|key| String::from_utf8_lossy(key).into_owned())
    }

    /// The value as text. Bytes that are not UTF-8 become U+FFFD, and no value is the empty text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default()).into_owned()
    }

    /// Decodes the value as JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(self.value.as_deref().unwrap_or(b"null"))
    }
}

/// Returns the records of a log. Each partition is read in order.
pub struct LogReader {
    shen: Shen,
    log: Arc<LogMetadata>,
    is_following: bool,
    cursors: Vec<ReadCursor>,
    /// The partition of `reader`.
    current: usize,
    reader: Option<RecordReader>,
}

#[derive(Clone, Copy, Default)]
struct ReadCursor {
    /// After the last record that was returned.
    returned: u64,
    /// Where the next read of the partition begins.
    read: u64,
    /// The last stable offset, as far as it is known.
    end: u64,
}

impl LogReader {
    pub(super) async fn open(
        shen: Shen,
        log: Arc<LogMetadata>,
        from: ReadFrom,
        is_following: bool,
    ) -> Result<LogReader, ApiError> {
        let log = shen.records().with_all_partitions(&log).await?;
        let ids = Vec::from_iter(log.partition_ids());
        let mut cursors = Vec::new();
        for (partition, watermarks) in (0..).zip(shen.records().offsets(&ids).await) {
            let watermarks = watermarks?;
            let (start, end) = (watermarks.log_start.0, watermarks.high.0);
            let next = match &from {
                ReadFrom::Start => start,
                ReadFrom::End => watermarks.stable.0,
                ReadFrom::Offsets(offsets) => offsets.get(&partition).copied().unwrap_or(start),
            };
            if !(start..=end).contains(&next) {
                let message = format!(
                    "partition {partition} of '{}' has the offsets {start} to {end}, not {next}",
                    log.name
                );
                return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
            }
            cursors.push(ReadCursor { returned: next, read: next, end: watermarks.stable.0 });
        }
        if let ReadFrom::Offsets(offsets) = &from
            && let Some((partition, _)) = offsets.range(log.partitions..).next()
        {
            let message = format!("'{}' has no partition {partition}", log.name);
            return Err(ApiError::new(ErrorCode::PartitionNotFound, message));
        }
        Ok(LogReader { shen, log, is_following, cursors, current: 0, reader: None })
    }

    /// The next record. `None` at the end, which a follower never reaches. Dropping the future
    /// loses no record.
    ///
    /// # Errors
    /// `offset-out-of-range` if retention has removed records that were not read yet;
    /// `log-not-found` if the log was deleted.
    pub async fn next(&mut self) -> Result<Option<LogRecord>, ApiError> {
        loop {
            if let Some(record) = self.next_of_read()? {
                return Ok(Some(record));
            }
            let fetched = match self.next_partition() {
                Some(partition) => self.fetch(partition).await,
                None if self.is_following => self.wait_for_records().await,
                None => return Ok(None),
            };
            if let Err(error) = fetched {
                self.present_log()?;
                if !self.is_following
                    || matches!(error.code.remedy(), Remedy::GiveUp | Remedy::Repair)
                {
                    return Err(error);
                }
                // The other partitions go on meanwhile.
                self.current = self.next_partition().unwrap_or(self.current);
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// The offset after the last returned record of each partition, to continue there later.
    pub fn offsets(&self) -> BTreeMap<u32, u64> {
        (0..).zip(self.cursors.iter().map(|cursor| cursor.returned)).collect()
    }

    fn id(&self, partition: usize) -> PartitionId {
        PartitionId::new(self.log.number.0, partition as u32)
    }

    /// The next partition with unread records, in turn.
    fn next_partition(&self) -> Option<usize> {
        let count = self.cursors.len();
        let in_turn = (1..=count).map(|step| (self.current + step) % count);
        in_turn.into_iter().find(|at| self.cursors[*at].read < self.cursors[*at].end)
    }

    async fn fetch(&mut self, partition: usize) -> Result<(), ApiError> {
        let (id, cursor) = (self.id(partition), self.cursors[partition]);
        let reader = self.shen.records().reader_of_committed(id, Offset(cursor.read), READ_BYTES);
        let end = if self.is_following { u64::MAX } else { cursor.end };
        (self.reader, self.current) = (Some(reader.await?.until(Offset(end))), partition);
        Ok(())
    }

    /// The next record of the last read, if it has another one.
    fn next_of_read(&mut self) -> Result<Option<LogRecord>, ApiError> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        let in_partition = |error: ApiError| {
            ApiError::new(error.code, format!("partition {}: {}", self.current, error.message))
        };
        let next = reader.next_record().map_err(in_partition)?;
        let cursor = &mut self.cursors[self.current];
        cursor.read = reader.position().0;
        let Some(VisibleRecord { offset, record, .. }) = next else {
            self.reader = None;
            return Ok(None);
        };
        cursor.returned = offset.0 + 1;
        Ok(Some(LogRecord::new(self.id(self.current), offset, record)))
    }

    /// Waits until a partition has new records, or the log may have new partitions.
    async fn wait_for_records(&mut self) -> Result<(), ApiError> {
        let mut directory = self.shen.view().watch_directory();
        self.cursors.resize(self.present_log()?.partitions as usize, ReadCursor::default());
        let known = self.cursors.iter().enumerate();
        let known: Vec<_> = known.map(|(at, cursor)| (self.id(at), Offset(cursor.read))).collect();
        let mut stable_ends = self.shen.records().watch_all(&known)?;
        let grown = stable_ends.iter_mut().zip(&known).map(|(stable, (_, end))| {
            async move { stable.wait_for(|stable| stable > end).await.is_ok() }.boxed()
        });
        let is_available = tokio::select! {
            (is_available, ..) = select_all(grown) => is_available,
            _ = directory.changed() => true,
        };
        for (cursor, stable) in self.cursors.iter_mut().zip(&stable_ends) {
            cursor.end = cursor.end.max(stable.borrow().0);
        }
        is_available.then_some(()).ok_or_else(|| ApiError::unavailable("the partition"))
    }

    /// Fails if the log was deleted, also if another one has its name now.
    fn present_log(&self) -> Result<Arc<LogMetadata>, ApiError> {
        let log = self
            .shen
            .view()
            .log(self.log.name.as_str())
            .filter(|log| log.number == self.log.number);
        let message = || format!("the log '{}' was deleted", self.log.name);
        log.ok_or_else(|| ApiError::new(ErrorCode::LogNotFound, message()))
    }
}

impl fmt::Debug for LogReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogReader").field("log", &self.log.name).finish_non_exhaustive()
    }
}
