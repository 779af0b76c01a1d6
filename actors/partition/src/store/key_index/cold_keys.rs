//! The keys of records that are only in the bucket.
//!
//! A replica gets empty batches for the records that had left its source, and synthetic markers that can hide
//! its own earlier records. So the index makes a gap of the empty batches, and of everything that it reads before the
//! log's decided start. The thread fills that gap from the key sections of the objects.

use super::{KeyIndexes, KeyLookup, KeyLookupError};
use pyralog_index::KeyCandidate;
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId};
use pyralog_tier::KeySection;
use std::ops::Range;
use std::sync::PoisonError;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use tokio::sync::mpsc;

/// How often the thread looks whether it must stop, while it waits for the bucket.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Where the thread of the key indexes sends its requests.
pub type ColdKeySource = mpsc::Sender<ColdKeyRequest>;

/// Asks for some keys from an offset on.
#[derive(Debug)]
pub struct ColdKeyRequest {
    /// The partition.
    pub partition: PartitionId,
    /// The first offset.
    pub from: Offset,
    /// Gets `None` if no record from this offset on can have left the disks.
    pub reply: SyncSender<Result<Option<KeySection>, ApiError>>,
}

impl KeyIndexes {
    pub(crate) fn set_cold_keys(&self, source: ColdKeySource) {
        *self.cold_keys.write().unwrap_or_else(PoisonError::into_inner) = Some(source);
    }

    /// Blocks until the bucket has answered, or `should_stop` returns true.
    pub(super) fn read_cold_keys(
        &self,
        partition: PartitionId,
        from: Offset,
        should_stop: impl Fn() -> bool,
    ) -> Result<Option<KeySection>, ApiError> {
        let source = self.cold_keys.read().unwrap_or_else(PoisonError::into_inner).clone();
        let (reply, response) = sync_channel(1);
        let request = ColdKeyRequest { partition, from, reply };
        let is_sent = source.is_some_and(|source| source.try_send(request).is_ok());
        while is_sent && !should_stop() {
            match response.recv_timeout(STOP_CHECK_INTERVAL) {
                Ok(keys) => return keys,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Err(ApiError::new(ErrorCode::TierUnavailable, "this node is not connected to it"))
    }

    /// At most `records_max` candidates.
    pub(crate) fn cold_candidates(
        &self,
        partition: PartitionId,
        lookup: &KeyLookup,
    ) -> Result<Vec<Range<Offset>>, KeyLookupError> {
        let slot = self.read_slots().get(&partition).cloned();
        let opened = slot.ok_or(KeyLookupError::NoIndex)?.open(self)?;
        let (start, mut ranges) = (opened.log.visible_start(), Vec::new());
        for candidate in opened.index.candidates(&lookup.key, lookup.below).take(lookup.records_max)
        {
            ranges.push(match candidate? {
                KeyCandidate::Record { offset, .. } => offset..offset.plus(1),
                KeyCandidate::Gap { range, .. } => range,
            });
        }
        if ranges.len() < lookup.records_max {
            // The index may have been cut at the log start before this node knew of the tiering.
            ranges.push(start..opened.index.start());
        }
        let visible =
            ranges.into_iter().map(|range| range.start.max(start)..range.end.min(lookup.below));
        Ok(visible.filter(|range| !range.is_empty()).collect())
    }
}
