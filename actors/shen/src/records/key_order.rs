//! A mirror copies each partition at its own pace. So the ids of copied records do not sort those of different partitions.

use super::Records;
use crate::view::LogMetadata;
use futures::stream::{self, StreamExt, TryStreamExt};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, LogMark, LogNumber, Offset, PartitionId};
use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most partitions whose first batches are read at once.
const READS_MAX: usize = 16;

/// For logs from before feature level 8: whether they begin with the batches of a mirror that no longer exists.
#[derive(Debug, Default)]
pub(crate) struct UnmarkedLogs(Mutex<BTreeMap<LogNumber, bool>>);

impl UnmarkedLogs {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<LogNumber, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Records {
    /// A mirror has made the appends before this time, as `append_order` needs it. If the time of a promotion was
    /// not stored, all appends count as copied. They also do while several Pyramids do not compare their times.
    ///
    /// # Errors
    /// The log is from before feature level 8, and the first batch of a partition cannot be read.
    pub async fn copied_until_ms(&self, log: &LogMetadata) -> Result<i64, ApiError> {
        let directory = self.view.directory();
        if directory.supported_level() < FeatureLevel::COMPARED_TIMES
            && directory.pyramids().nth(1).is_some()
        {
            return Ok(i64::MAX);
        } else if log.is_from_mirror {
            let is_open = directory.check_not_mirrored(&log.name).is_ok();
            return Ok(log.settings.promoted_ms().filter(|_| is_open).unwrap_or(i64::MAX));
        }
        let is_unknown =
            log.partitions > 1 && !log.internal && !log.settings.has_mark(LogMark::Original);
        Ok(if is_unknown && self.has_copied_batches(log).await? { i64::MAX } else { 0 })
    }

    async fn has_copied_batches(&self, log: &LogMetadata) -> Result<bool, ApiError> {
        if let Some(known) = self.view.unmarked_logs.lock().get(&log.number) {
            return Ok(*known);
        }
        let records = Records { is_for_all_nodes: true, ..self.clone() };
        let reads =
            Vec::from_iter(log.partition_ids().map(|id| records.begins_with_copied_batch(id)));
        let found = stream::iter(reads).buffer_unordered(READS_MAX).try_any(ready).await?;
        self.view.unmarked_logs.lock().insert(log.number, found);
        Ok(found)
    }

    async fn begins_with_copied_batch(&self, id: PartitionId) -> Result<bool, ApiError> {
        let reader = self.reader_of_remaining(id, Offset::ZERO, 1).await?;
        Ok(reader.next_header().is_some_and(|header| header.is_mirrored()))
    }
}
