//! Appends the records of a split to the shard's own log, in large batches.

use super::report_step;
use crate::record::{PARKED_KEY, ShardRecord};
use crate::shard::Shard;
use crate::shard::log::ShardLog;
use futures::TryStreamExt;
use pyralog_model::{ApiError, BatchBuilder, ErrorCode, Record};
use pyralog_shen::FencedAppendError;
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::sleep;

/// A batch takes no further record once it has this size, or that of a segment.
const BATCH_BYTES: u64 = 1 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The records between two calls of `flush` or `flush_if_full` are stored together or not at all.
pub(super) struct SplitWriter<'a> {
    shard: &'a Shard,
    log: &'a ShardLog,
    /// Precedes each key.
    prefix: String,
    batch: BatchBuilder,
}

impl<'a> SplitWriter<'a> {
    pub(super) fn new(shard: &'a Shard, log: &'a ShardLog) -> SplitWriter<'a> {
        SplitWriter::below(String::new(), shard, log)
    }

    pub(super) fn below(prefix: String, shard: &'a Shard, log: &'a ShardLog) -> SplitWriter<'a> {
        SplitWriter { shard, log, prefix, batch: BatchBuilder::new() }
    }

    pub(super) fn batch(&mut self) -> &mut BatchBuilder {
        &mut self.batch
    }

    pub(super) fn put(&mut self, key: &str, record: &ShardRecord) {
        let key = self.whole_key(key);
        record.push(&mut self.batch, self.shard.now(), &key);
    }

    pub(super) fn put_delta(&mut self, key: &str, record: &ShardRecord) {
        self.batch.push_delta(self.shard.now(), self.whole_key(key).as_bytes(), &record.encode());
    }

    /// The record keeps its timestamp, which says when it expires.
    pub(super) fn put_copy(&mut self, key: &str, record: &Record) -> Result<(), ApiError> {
        let whole_key = self.whole_key(key);
        match record.value.as_deref() {
            Some(value) if is_delta(key, value)? => {
                self.batch.push_delta(record.timestamp, whole_key.as_bytes(), value);
            }
            value => self.batch.push(record.timestamp, Some(whole_key.as_bytes()), value, &[]),
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.batch.push(self.shard.now(), Some(self.whole_key(key).as_bytes()), None, &[]);
    }

    fn whole_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    pub(super) async fn flush_if_full(&mut self) -> Result<(), ApiError> {
        let bytes_max = BATCH_BYTES.min(self.shard.node.settings.segment_bytes);
        if self.batch.bytes() as u64 >= bytes_max { self.flush().await } else { Ok(()) }
    }

    /// Waits while the disk is full, because a new attempt of the whole step would write everything again.
    pub(super) async fn flush(&mut self) -> Result<(), ApiError> {
        let (Some(batch), mut step) = (self.batch.finish(), None) else { return Ok(()) };
        loop {
            match self.log.partition.append(vec![batch.clone()]).await {
                Ok(_) => return Ok(()),
                Err(FencedAppendError::Refused(error)) if error.code == ErrorCode::DiskFull => {
                    let activity = format!("cannot write: {}", error.message);
                    step = Some(report_step(self.shard, "write", &activity).continuing(step));
                    sleep(RETRY_PAUSE).await;
                }
                Err(FencedAppendError::Refused(error) | FencedAppendError::Unknown(error)) => {
                    return Err(error);
                }
            }
        }
    }

    /// Shows each record below the prefix to `is_removed`, and adds tombstones for those keys that it accepts.
    pub(super) async fn remove_records(
        &mut self,
        mut is_removed: impl FnMut(&str, Option<&[u8]>) -> Result<bool, ApiError>,
    ) -> Result<(), ApiError> {
        let mut pages = self.log.pages();
        while let Some(page) = pages.try_next().await? {
            let mut removed = HashSet::new();
            for (key, record) in &page {
                let Some(key) = key.strip_prefix(&self.prefix) else { continue };
                let value = record.value.as_deref();
                if is_removed(key, value)? && value.is_some() && removed.insert(key) {
                    self.remove(key);
                }
            }
            self.flush_if_full().await?;
        }
        Ok(())
    }
}

/// True if the record does not supersede the earlier ones of its key.
fn is_delta(key: &str, value: &[u8]) -> Result<bool, ApiError> {
    Ok(match ShardRecord::decode(value)? {
        ShardRecord::Delta { .. } | ShardRecord::TimedMessages(_) => true,
        ShardRecord::Messages(_) => !key.starts_with(PARKED_KEY),
        _ => false,
    })
}
