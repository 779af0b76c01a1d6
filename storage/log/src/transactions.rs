//! The transactions of a partition: for each producer the open one and the last marker, and the ranges of
//! aborted ones.
//!
//! The table is a part of the `SessionTable`. It is computed from the frames alone, so recovery,
//! truncation and followers treat it like the sessions.

mod aborted;
pub(crate) mod codec;
mod producer_frame;
mod rules;

pub(crate) use aborted::{AbortedRanges, SegmentOutcomes};
pub(crate) use producer_frame::ProducerFrame;
pub use rules::{BatchAdmission, TransactionRules};

use crate::sessions::SESSIONS_MAX;
use pyralog_env::MonotonicTime;
use pyralog_model::{Offset, ProducerEpoch, TransactionId, TransactionMarker, TransactionOutcome};
use std::collections::BTreeMap;
use std::time::Duration;

/// The last marker of an idle producer fences its late messages for at least this long.
const MARKER_EXPIRATION_MIN: Duration = Duration::from_secs(3_600);

/// A transaction that has records in the partition, and no marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The producer's epoch.
    pub epoch: i16,
    /// The offset of its first batch.
    pub first: Offset,
    /// The offset after its last batch.
    pub end: Offset,
}

/// A marker in the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredMarker {
    /// Its content.
    pub marker: TransactionMarker,
    /// Its offset.
    pub offset: Offset,
    /// The first offset of its transaction. Without records, that is the marker's offset.
    pub first: Offset,
    /// The transaction of the producer's marker before this one.
    pub previous: TransactionId,
}

/// What a partition knows about the transactions of one producer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProducerTransactions {
    /// The open transaction.
    pub open: Option<OpenTransaction>,
    /// The last marker.
    pub last: Option<StoredMarker>,
}

impl ProducerTransactions {
    /// The transaction of the last marker.
    pub fn last_id(&self) -> TransactionId {
        self.last.map(|last| last.marker.transaction).unwrap_or_default()
    }

    /// Adds a batch of a transaction.
    pub fn add_batch(&mut self, epoch: i16, base: Offset, end: Offset) {
        let first = self.open.map_or(base, |open| open.first);
        self.open = Some(OpenTransaction { epoch, first, end });
    }

    /// Adds a marker, which ends the open transaction.
    pub fn add_marker(&mut self, marker: TransactionMarker, offset: Offset) -> StoredMarker {
        let first = self.open.take().map_or(offset, |open| open.first);
        *self.last.insert(StoredMarker { marker, offset, first, previous: self.last_id() })
    }
}

/// The transactions of a partition, as of an offset in its log.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TransactionTable {
    /// By producer id.
    pub(crate) open: BTreeMap<i64, OpenTransaction>,
    last_markers: BTreeMap<i64, LastMarker>,
    /// Has at least the aborts whose markers are in the last segment or after it.
    pub(crate) aborted: AbortedRanges,
    /// The offset after the last marker or batch of a transaction. Zero if there never was one.
    pub(crate) end: Offset,
}

#[derive(Debug, Clone)]
struct LastMarker {
    stored: StoredMarker,
    /// When the first check for idle producers found this marker.
    idle_since: Option<MonotonicTime>,
}

impl PartialEq for LastMarker {
    fn eq(&self, other: &LastMarker) -> bool {
        self.stored == other.stored
    }
}

impl TransactionTable {
    pub(crate) fn is_unused(&self) -> bool {
        self.end == Offset::ZERO
    }

    pub(crate) fn of_producer(&self, producer: i64) -> ProducerTransactions {
        let last = self.last_markers.get(&producer).map(|last| last.stored);
        ProducerTransactions { open: self.open.get(&producer).copied(), last }
    }

    /// The last marker of each producer.
    pub(crate) fn last_markers(&self) -> impl Iterator<Item = &StoredMarker> {
        self.last_markers.values().map(|last| &last.stored)
    }

    /// The number of open transactions, last markers and aborted ranges.
    pub(crate) fn entries(&self) -> usize {
        self.open.len() + self.last_markers.len() + self.aborted.len()
    }

    pub(crate) fn add_batch(&mut self, producer: ProducerEpoch, base: Offset, end: Offset) {
        let mut state = self.of_producer(producer.id);
        state.add_batch(producer.epoch, base, end);
        self.open.extend(state.open.map(|open| (producer.id, open)));
        self.end = end;
    }

    pub(crate) fn add_marker(&mut self, marker: TransactionMarker, offset: Offset) {
        let producer = marker.producer.id;
        let stored = self.of_producer(producer).add_marker(marker, offset);
        if self.open.remove(&producer).is_some() && marker.outcome == TransactionOutcome::Abort {
            self.aborted.insert(producer, stored.first..offset);
        }
        self.last_markers.insert(producer, LastMarker { stored, idle_since: None });
        self.end = offset.plus(1);
        self.enforce_limit();
    }

    /// Forgets the last markers of producers that have been idle for longer than `expiration`.
    pub(crate) fn expire_idle(&mut self, now: MonotonicTime, expiration: Duration) {
        self.last_markers.retain(|producer, last| {
            let idle = now.since(*last.idle_since.get_or_insert(now));
            idle < expiration.max(MARKER_EXPIRATION_MIN) || self.open.contains_key(producer)
        });
    }

    /// If there are too many producers without an open transaction, forgets the oldest eighth.
    fn enforce_limit(&mut self) {
        if self.last_markers.len() <= SESSIONS_MAX + self.open.len() {
            return;
        }
        let idle =
            self.last_markers().filter(|last| !self.open.contains_key(&last.marker.producer.id));
        let mut by_age: Vec<_> = idle.map(|last| (last.offset, last.marker.producer.id)).collect();
        for (_, producer) in by_age.select_nth_unstable(SESSIONS_MAX / 8).0 {
            self.last_markers.remove(producer);
        }
    }
}
