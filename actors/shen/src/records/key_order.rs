//! Finds the [`KeyOrder`] of a log from its settings and its past.

use super::Records;
use crate::view::LogMetadata;
use futures::stream::{self, StreamExt, TryStreamExt};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, IdHistory, KeyOrder, LogMark, LogNumber, Offset, PartitionId};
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
    /// What decides between the records of a key in different partitions.
    ///
    /// # Errors
    /// The log is from before feature level 8, and the first batch of a partition cannot be read.
    pub async fn key_order(&self, log: &LogMetadata) -> Result<KeyOrder, ApiError> {
        if let Some(order) = self.unchecked_key_order(log) {
            return Ok(order);
        }
        let is_original = log.settings.has_mark(LogMark::Original);
        let copied_until_ms = if log.is_from_mirror {
            let is_open = self.view.directory().check_not_mirrored(&log.name).is_ok();
            log.settings.promoted_ms().filter(|_| is_open).map_or(u64::MAX, i64::cast_unsigned)
        } else if !is_original && log.partitions > 1 && self.has_copied_batches(log).await? {
            u64::MAX
        } else {
            0
        };
        let may_be_skewed = !is_original && !log.is_from_mirror;
        Ok(KeyOrder::Append(IdHistory { copied_until_ms, may_be_skewed }))
    }

    /// `None` for the order of the appends. Nodes below feature level 8 know only that of the timestamps, and do not
    /// compare their times.
    pub(super) fn unchecked_key_order(&self, log: &LogMetadata) -> Option<KeyOrder> {
        if self.view.directory().supported_level() < FeatureLevel::COMPARED_TIMES {
            Some(KeyOrder::Timestamp)
        } else if log.internal {
            Some(KeyOrder::Id)
        } else {
            log.settings.chosen_key_order()
        }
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
