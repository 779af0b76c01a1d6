//! One producer session: its epoch, its last batches, and the check of further batches.

use crate::FrameHeader;
use pyralog_model::Offset;

/// Number of batches whose offsets are kept. A producer has at most this many in flight.
pub(super) const RECENT_BATCHES_MAX: usize = 5;

/// Sequence numbers have 31 bits.
const SEQUENCES: u32 = 1 << 31;

/// The fields of a batch that matter for its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionBatch {
    /// The session. Not negative.
    pub session: i64,
    /// The session's epoch.
    pub epoch: i16,
    /// The sequence number of its first record. Not negative.
    pub base_sequence: i32,
    /// Number of records.
    pub records: u32,
    /// The offset of its first record, if it is stored.
    pub base_offset: Offset,
}

impl SessionBatch {
    /// The batch in a frame. `None` if it has no session.
    pub(crate) fn from_frame(header: &FrameHeader, epoch: i16) -> Option<SessionBatch> {
        (header.producer_id >= 0 && header.base_sequence >= 0).then_some(SessionBatch {
            session: header.producer_id,
            epoch,
            base_sequence: header.base_sequence,
            records: header.offset_count,
            base_offset: header.base_offset,
        })
    }

    /// True if the producer sent this batch after `earlier`, in the same epoch.
    pub fn follows(&self, earlier: &SessionBatch) -> bool {
        let behind = distance(earlier.base_sequence, self.base_sequence);
        self.epoch == earlier.epoch && (1..SEQUENCES / 2).contains(&behind)
    }
}

/// The result of checking a batch's sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch continues the session. Store it.
    Next,
    /// The batch is already stored.
    Duplicate {
        /// Its offset.
        base_offset: Offset,
    },
    /// The batch is already stored, and its offset is no longer known.
    DuplicateOld,
    /// Earlier batches are missing.
    OutOfOrder {
        /// The next expected sequence number.
        expect: i32,
    },
    /// A newer epoch of the session has written.
    Fenced {
        /// That epoch.
        epoch: i16,
    },
}

/// A session that has written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerSession {
    pub(super) epoch: i16,
    /// Number of stored records of this epoch, without a gap up to the last record. Older sequence
    /// numbers were never stored, so they are not duplicates.
    pub(super) stored: u64,
    pub(super) recent: RecentBatches,
}

/// The last batches, the newest last. Never empty.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecentBatches {
    batches: [RecentBatch; RECENT_BATCHES_MAX],
    count: u8,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RecentBatch {
    pub(super) base_sequence: i32,
    pub(super) records: u32,
    pub(super) base_offset: Offset,
}

impl ProducerSession {
    /// A session with its first batch.
    pub fn first(batch: &SessionBatch) -> ProducerSession {
        let recent = RecentBatches::new(recent_batch(batch));
        ProducerSession { epoch: batch.epoch, stored: u64::from(batch.records), recent }
    }

    /// The last epoch that has written.
    pub fn epoch(&self) -> i16 {
        self.epoch
    }

    /// Checks the sequence number of a batch.
    pub fn check(&self, batch: &SessionBatch) -> SequenceCheck {
        if batch.epoch < self.epoch {
            return SequenceCheck::Fenced { epoch: self.epoch };
        }
        if batch.epoch > self.epoch {
            return match batch.base_sequence {
                0 => SequenceCheck::Next,
                _ => SequenceCheck::OutOfOrder { expect: 0 },
            };
        }
        let expect = self.next_sequence();
        if batch.base_sequence == expect {
            return SequenceCheck::Next;
        }
        let same = |kept: &&RecentBatch| {
            kept.base_sequence == batch.base_sequence && kept.records == batch.records
        };
        if let Some(kept) = self.recent.as_slice().iter().rev().find(same) {
            return SequenceCheck::Duplicate { base_offset: kept.base_offset };
        }
        let behind = distance(batch.base_sequence, expect);
        let is_stored = u64::from(behind) <= self.stored && batch.records <= behind;
        if is_stored { SequenceCheck::DuplicateOld } else { SequenceCheck::OutOfOrder { expect } }
    }

    /// Adds a batch that is in the log.
    pub fn apply(&mut self, batch: &SessionBatch) {
        // A batch that does not follow the last batch was accepted because the session had expired.
        // Recovery reads both batches and must not assume that the ones between them are stored.
        if batch.epoch != self.epoch || batch.base_sequence != self.next_sequence() {
            *self = ProducerSession::first(batch);
            return;
        }
        self.recent.push(recent_batch(batch));
        // Beyond half of the sequence numbers, old and new ones cannot be distinguished.
        let most = u64::from(SEQUENCES / 2);
        self.stored = (self.stored + u64::from(batch.records)).min(most);
    }

    /// The sequence number of the last record.
    pub fn last_sequence(&self) -> i32 {
        self.next_sequence().wrapping_sub(1) & i32::MAX
    }

    /// The sequence number after the last record.
    fn next_sequence(&self) -> i32 {
        let last = self.recent.last();
        ((last.base_sequence as u32).wrapping_add(last.records) % SEQUENCES) as i32
    }

    /// The last batches, the newest last. `session` is the id of this session.
    pub(crate) fn recent_batches(&self, session: i64) -> Vec<SessionBatch> {
        let epoch = self.epoch;
        let batches = self.recent.as_slice().iter().map(|batch| {
            let RecentBatch { base_sequence, records, base_offset } = *batch;
            SessionBatch { session, epoch, base_sequence, records, base_offset }
        });
        batches.collect()
    }

    /// The first offset of the last batch.
    pub fn last_offset(&self) -> Offset {
        self.recent.last().base_offset
    }
}

impl RecentBatches {
    pub(super) fn new(first: RecentBatch) -> RecentBatches {
        let mut batches = [RecentBatch::default(); RECENT_BATCHES_MAX];
        batches[0] = first;
        RecentBatches { batches, count: 1 }
    }

    pub(super) fn push(&mut self, batch: RecentBatch) {
        if usize::from(self.count) == RECENT_BATCHES_MAX {
            self.batches.copy_within(1.., 0);
            self.count -= 1;
        }
        self.batches[usize::from(self.count)] = batch;
        self.count += 1;
    }

    pub(super) fn as_slice(&self) -> &[RecentBatch] {
        &self.batches[..usize::from(self.count)]
    }

    fn last(&self) -> &RecentBatch {
        self.as_slice().last().expect("a session begins with a batch")
    }
}

impl PartialEq for RecentBatches {
    fn eq(&self, other: &RecentBatches) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for RecentBatches {}

fn recent_batch(batch: &SessionBatch) -> RecentBatch {
    let SessionBatch { base_sequence, records, base_offset, .. } = *batch;
    RecentBatch { base_sequence, records, base_offset }
}

/// The distance from one sequence number to a later one.
fn distance(from: i32, to: i32) -> u32 {
    (to as u32).wrapping_sub(from as u32) % SEQUENCES
}
