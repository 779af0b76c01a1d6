//! Reads and appends the records of a shard.

use crate::inbox::{InboxIndex, chunk_of};
use crate::layout::ShardLayout;
use crate::outbox::Outbox;
use crate::record::{
    Blob, INBOX_KEY, LAYOUT_KEY, OUTBOX_KEY_PREFIX, OutboxProgress, OutputsRecord, PROGRESS_KEY,
    ShardRecord, TIMERS_KEY, TIMESTAMPS_HEADER, bucket_key, chunk_key, malformed,
};
use crate::timers::{TimerIndex, TimerKey};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, TryStreamExt, iter, try_unfold};
use pyralog_model::{ApiError, BatchBuilder, ErrorCode, LeaderEpoch, Offset, Record, Remedy};
use pyralog_shen::{FencedAppendError, InternalPartition, LedPartition, VisibleRecord};
use std::collections::BTreeMap;
use std::ops::{Deref, Range};
use std::time::Duration;

/// The records of one lookup of deltas.
const DELTAS_PER_LOOKUP: usize = 256;
/// The pause after a lookup has failed, for example while the key index is being built.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A load keeps this many bytes of the first messages of a chunk.
const LOAD_BYTES_MAX: usize = 1 << 20;

/// The partition of a shard. By default it is under one leadership of this node.
#[derive(Clone)]
pub(crate) struct ShardLog<P = LedPartition> {
    pub(crate) partition: P,
}

impl<P: Deref<Target = InternalPartition> + Sync> ShardLog<P> {
    /// The values of the last records with this key, newest first.
    pub(super) async fn find(&self, key: &str, records_max: usize) -> Result<Vec<Bytes>, ApiError> {
        let found = self.partition.find(key, records_max).await?;
        Ok(found.into_iter().map(|found| found.record.value.unwrap_or_default()).collect())
    }

    /// The last record with this key. `None` after a tombstone.
    pub(super) async fn last(&self, key: &str) -> Result<Option<ShardRecord>, ApiError> {
        let found = self.find(key, 1).await?;
        found
            .first()
            .filter(|value| !value.is_empty())
            .map(|value| ShardRecord::decode(value))
            .transpose()
    }

    /// Some deltas of a key before an offset, back to its last tombstone. Also returns where to continue, if
    /// there may be earlier ones.
    pub(super) async fn deltas(
        &self,
        key: &str,
        before: Option<Offset>,
    ) -> Result<(Vec<ShardRecord>, Option<Offset>), ApiError> {
        let found = loop {
            match self.partition.find_before(key, before, DELTAS_PER_LOOKUP).await {
                Err(error)
                    if error.code.remedy() == Remedy::Retry || error.code == ErrorCode::Timeout =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                found => break found?,
            }
        };
        let values = found.iter().map_while(|found| found.record.value.as_deref());
        let deltas = values.map(ShardRecord::decode).collect::<Result<Vec<_>, _>>()?;
        let next = found.last().filter(|_| deltas.len() == found.len()).map(|last| last.offset);
        Ok((deltas, next))
    }

    /// All deltas of a key, back to its last tombstone. The newest comes first.
    pub(super) fn all_deltas(&self, key: String) -> BoxStream<'_, Result<ShardRecord, ApiError>> {
        let pages = try_unfold((key, None, false), move |(key, before, is_done)| async move {
            if is_done {
                return Ok::<_, ApiError>(None);
            }
            let (page, next) = self.deltas(&key, before).await?;
            Ok(Some((iter(page).map(Ok), (key, next, next.is_none()))))
        });
        pages.try_flatten().boxed()
    }

    /// Some timers of a bucket, as `deltas` finds them. They may have fired.
    pub(super) async fn bucket_page(
        &self,
        slot: u32,
        before: Option<Offset>,
    ) -> Result<(Vec<(TimerKey, Blob)>, Option<Offset>), ApiError> {
        let ((records, next), mut timers) =
            (self.deltas(&bucket_key(slot), before).await?, Vec::new());
        for record in records {
            timers.extend(timers_of(record)?);
        }
        Ok((timers, next))
    }

    /// The timers of a bucket that wait, in parts.
    pub(super) fn waiting_timers<'a>(
        &'a self,
        index: &'a TimerIndex,
        slot: u32,
    ) -> BoxStream<'a, Result<Vec<(TimerKey, Blob)>, ApiError>> {
        let waiting = move |record: Result<ShardRecord, ApiError>| {
            let mut timers = timers_of(record?)?;
            timers.retain(|(key, _)| index.is_waiting(*key, slot));
            Ok(timers)
        };
        self.all_deltas(bucket_key(slot)).map(waiting).boxed()
    }

    /// `None` before the first split.
    pub(crate) async fn layout(&self) -> Result<Option<ShardLayout>, ApiError> {
        match self.last(LAYOUT_KEY).await? {
            Some(ShardRecord::Layout(layout)) => Ok(Some(layout)),
            Some(_) => Err(malformed("the layout of the shard has another type")),
            None => Ok(None),
        }
    }

    pub(super) async fn inbox(&self) -> Result<InboxIndex, ApiError> {
        match self.last(INBOX_KEY).await? {
            Some(ShardRecord::Inbox(index)) => Ok(index),
            Some(_) => Err(malformed("the index of the inbox has another type")),
            None => Ok(InboxIndex::default()),
        }
    }

    pub(crate) async fn timers(&self) -> Result<TimerIndex, ApiError> {
        match self.last(TIMERS_KEY).await? {
            Some(ShardRecord::Timers(index)) => Ok(index),
            Some(_) => Err(malformed("the index of the timers has another type")),
            None => Ok(TimerIndex::default()),
        }
    }

    /// Reads some messages of a chunk, from the number `first` on.
    pub(super) async fn chunk_from(
        &self,
        queue: &str,
        first: u64,
    ) -> Result<BTreeMap<u64, Blob>, ApiError> {
        let key = chunk_key(queue, chunk_of(first));
        let (mut messages, mut bytes, mut before) = (BTreeMap::new(), 0, None);
        while !messages.contains_key(&first) {
            let (records, next) = self.deltas(&key, before).await?;
            for record in records {
                let ShardRecord::Messages(found) = record else {
                    return Err(malformed("a record of the inbox has another type"));
                };
                for (number, message) in found.into_iter().filter(|(number, _)| *number >= first) {
                    bytes += message.len();
                    messages.insert(number, message);
                }
            }
            while bytes > LOAD_BYTES_MAX && messages.len() > 1 {
                bytes -= messages.pop_last().map_or(0, |(_, last): (_, Blob)| last.len());
            }
            before = next;
            if next.is_none() && !messages.contains_key(&first) {
                return Err(malformed(format!(
                    "message {first} of the queue '{queue}' is missing"
                )));
            }
        }
        Ok(messages)
    }

    pub(super) async fn progress(&self) -> Result<OutboxProgress, ApiError> {
        match self.last(PROGRESS_KEY).await? {
            Some(ShardRecord::Progress(progress)) => Ok(progress),
            Some(_) => Err(malformed("the progress of the outbox has another type")),
            None => Ok(OutboxProgress::default()),
        }
    }

    /// The offsets from the first output that is not saved as delivered to the end of the log.
    pub(crate) async fn undelivered(&self) -> Result<Range<Offset>, ApiError> {
        let progress = self.progress().await?;
        let mut outbox = Outbox::new(&progress);
        let end =
            self.read_outputs(progress.from, |offset, record| outbox.add(offset, record)).await?;
        Ok(outbox.oldest_record().unwrap_or(end)..end)
    }

    /// Calls `each` for the `Outputs` records from `from` to the high watermark, and returns that.
    /// The offset is the first one of the batch that has the record.
    pub(super) async fn read_outputs(
        &self,
        from: Offset,
        mut each: impl FnMut(Offset, OutputsRecord),
    ) -> Result<Offset, ApiError> {
        let decode = |VisibleRecord { offset, record, .. }| {
            if !record.key.is_some_and(|key| key.starts_with(OUTBOX_KEY_PREFIX.as_bytes())) {
                return Ok(());
            }
            let ShardRecord::Outputs(mut outputs) =
                ShardRecord::decode(&record.value.unwrap_or_default())?
            else {
                return Err(malformed("a record of the outbox has another type"));
            };
            let header = record.headers.iter().find(|it| it.key == TIMESTAMPS_HEADER);
            if let Some(timestamps) = header.and_then(|it| it.value.as_deref()) {
                outputs.decode_timestamps(timestamps)?;
            }
            each(Offset(offset.0 - u64::from(record.offset_delta.unsigned_abs())), outputs);
            Ok(())
        };
        let offsets = self.partition.replay(from, decode).await?;
        if offsets.start > from {
            let message =
                format!("the outputs of the shard before offset {} are lost", offsets.start);
            return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
        }
        Ok(offsets.end)
    }

    /// All records in their order, each with its key.
    pub(super) fn pages(&self) -> BoxStream<'_, Result<Vec<(String, Record)>, ApiError>> {
        let pages = try_unfold(Some(Offset::ZERO), move |from| async move {
            let Some(from) = from else { return Ok::<_, ApiError>(None) };
            let (mut reader, mut page) = (self.partition.reader(from).await?, Vec::new());
            while let Some(VisibleRecord { record, .. }) = reader.next_record()? {
                let key =
                    String::from_utf8_lossy(record.key.as_deref().unwrap_or_default()).into_owned();
                page.push((key, record));
            }
            let next = Some(reader.position()).filter(|next| *next < reader.watermarks().high);
            Ok(Some((page, next)))
        });
        pages.boxed()
    }
}

impl ShardLog {
    /// Commits the records of the builder, and empties it. After an error the outcome is unknown.
    pub(super) async fn append(&self, batch: &mut BatchBuilder) -> Result<(), ApiError> {
        let Some(batch) = batch.finish() else { return Ok(()) };
        let appended = self.partition.append(vec![batch]).await;
        appended
            .map(drop)
            .map_err(|(FencedAppendError::Refused(it) | FencedAppendError::Unknown(it))| it)
    }

    pub(super) fn epoch(&self) -> Result<LeaderEpoch, ApiError> {
        Ok(self.partition.watermarks()?.epoch)
    }

    /// True if the log may have lost committed records after the last record with this key.
    pub(super) async fn may_have_lost_records_after(&self, key: &str) -> Result<bool, ApiError> {
        match self.partition.find(key, 1).await?.first() {
            Some(last) => self.partition.may_have_lost_records_after(last.offset).await,
            None => Ok(false),
        }
    }
}

fn timers_of(record: ShardRecord) -> Result<Vec<(TimerKey, Blob)>, ApiError> {
    match record {
        ShardRecord::TimedMessages(timers) => Ok(timers),
        _ => Err(malformed("a record of the timers has another type")),
    }
}
