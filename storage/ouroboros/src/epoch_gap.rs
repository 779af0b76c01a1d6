//! The gap between the epochs of a partition whose history was lost.
//!
//! After an unclean recovery, a restore of the only copy, or the loss of the table in all stores,
//! the partition may have used epochs that no running store knows. Clients ignore a leader with an
//! earlier epoch, and replicas assume that records with the same epoch and offset are equal. So the
//! partition continues far above its last known epoch.

use pyralog_model::LeaderEpoch;

const SKIPPED_EPOCHS: u32 = 2 * LeaderEpoch::GAP_MIN;

/// An epoch that no store can have used, if `known` is the last one that a running store knows.
pub fn epoch_after_gap(known: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(known.0.saturating_add(SKIPPED_EPOCHS))
}

/// True if [`epoch_after_gap`] explains the distance between two epochs. Ordinary epochs without
/// records leave much smaller gaps.
pub fn is_epoch_gap(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.0.saturating_sub(earlier.0) >= LeaderEpoch::GAP_MIN
}

/// The highest epoch that no gap separates from this one.
pub fn last_epoch_before_gap(earlier: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(earlier.0.saturating_add(LeaderEpoch::GAP_MIN - 1))
}

/// The highest epoch that a gap separates from this later one.
pub fn last_epoch_with_gap_to(later: LeaderEpoch) -> Option<LeaderEpoch> {
    later.0.checked_sub(SKIPPED_EPOCHS / 2).map(LeaderEpoch)
}
