//! What a group stores about one partition.
//!
//! Each offset before `next` is finished, unless it is in `unfinished` or is *parked*. A parked record is delayed or
//! dead, and has a key of its own. So the state stays small, however many records wait.

use pyralog_model::{LeaderEpoch, LogNumber, Offset};
use serde::{Deserialize, Serialize};

/// The state of a queue, without its parked records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueState {
    /// The log and its epoch say which records the offsets mean.
    pub(crate) log: LogNumber,
    pub(crate) epoch: LeaderEpoch,
    /// The first offset that was never read. `u64::MAX` marks an evicted queue.
    pub(crate) next: u64,
    pub(crate) unfinished: Vec<UnfinishedRun>,
    pub(crate) counts: QueueCounts,
    /// The last places at which the partition has gone back, in ascending order.
    pub(crate) gaps: Vec<EpochGap>,
}

/// A recovery or a restore has skipped epochs. A backup from before that may have other records from this offset on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EpochGap {
    /// One of the epochs after the gap.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: u64,
}

/// Consecutive offsets that are available, locked or dying.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnfinishedRun {
    pub(crate) start: u64,
    pub(crate) length: u32,
    /// The failed attempts. A lock does not count yet.
    pub(crate) attempts: u16,
    /// It is set while the dead letter is not stored.
    pub(crate) death: Option<DeathCause>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DeathCause {
    Rejected,
    AttemptsUsed,
    TimeInvalid,
    TimeAfterRetention,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueCounts {
    pub(crate) dead_letters: u64,
    /// Dead records that are lost, because the group had no log for dead letters.
    pub(crate) dropped: u64,
    /// Unfinished offsets that the log has removed.
    pub(crate) expired: u64,
    /// Dead letters that a retry omits, because the queue had no room for their offsets.
    pub(crate) forgotten: u64,
    pub(crate) last_forgotten_ms: i64,
    /// When a record was last dropped or expired, in milliseconds since 1970.
    pub(crate) last_loss_ms: i64,
    /// When the queue last found that its log in memory may have lost records, in an unknown number.
    pub(crate) last_unknown_loss_ms: i64,
}

/// A due time in milliseconds in the upper 48 bits, and the failed attempts in the lower 16. All bits mean *dead*.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Parked(u64);

/// The new values of parked records. `None` removes one.
pub(crate) type ParkedChanges = Vec<(u64, Option<Parked>)>;

impl QueueState {
    pub(crate) fn starting_at(log: LogNumber, epoch: LeaderEpoch, start: Offset) -> QueueState {
        QueueState { log, epoch, next: start.0, ..QueueState::default() }
    }

    /// Gives up the offsets, but not the fact that the group has worked in this log.
    pub(crate) fn evict(&mut self) {
        (self.next, self.unfinished) = (u64::MAX, Vec::new());
    }

    pub(crate) fn is_evicted(&self) -> bool {
        self.next == u64::MAX
    }
}

impl UnfinishedRun {
    pub(crate) fn offsets(&self) -> std::ops::Range<u64> {
        self.start..self.start + u64::from(self.length)
    }
}

impl DeathCause {
    pub(crate) fn message(self) -> &'static str {
        match self {
            DeathCause::Rejected => "a worker has rejected the record",
            DeathCause::AttemptsUsed => "the record has used all its attempts",
            DeathCause::TimeInvalid => {
                "the header pyralog.deliver.at must be a time after 2001 in milliseconds since 1970, written in digits"
            }
            DeathCause::TimeAfterRetention => {
                "the log would remove the record before the time in its header pyralog.deliver.at; see retention.ms"
            }
        }
    }
}

impl Parked {
    pub(crate) const DEAD: Parked = Parked(u64::MAX);

    pub(crate) fn delayed(due_ms: i64, attempts: u16) -> Parked {
        Parked((due_ms.clamp(0, 1 << 47) as u64) << 16 | u64::from(attempts))
    }

    pub(crate) fn due_ms(self) -> i64 {
        (self.0 >> 16) as i64
    }

    pub(crate) fn attempts(self) -> u16 {
        self.0 as u16
    }
}
