//! The gap between the epochs of a partition whose history was lost.
//!
//! After an unclean recovery, a restore of the only copy, or the loss of the table in all stores,
//! the partition may have used epochs that no running store knows. Clients ignore a leader with an
//! earlier epoch, and replicas assume that records with the same epoch and offset are equal. So the
//! partition continues far above its last known epoch.

use pyralog_model::LeaderEpoch;

const SKIPPED_EPOCHS: u32 = 2 * LeaderEpoch::GAP_MIN;
/// A crash skips between this many epochs and four times as many.
const CRASH_STEP_MIN: u32 = 16;

/// The last epoch that an only copy skips after a crash, because its disk may have lost later epochs than `known`.
/// `random` separates two starts from the same snapshot. Hundreds of crashes must not add up to a gap, so the steps
/// end halfway to one.
pub fn epoch_after_crash(known: LeaderEpoch, random: u32) -> LeaderEpoch {
    let step = CRASH_STEP_MIN + random % (3 * CRASH_STEP_MIN);
    let room = (LeaderEpoch::GAP_MIN / 2).saturating_sub(known.0 % LeaderEpoch::GAP_MIN);
    LeaderEpoch(known.0.saturating_add(step.min(room)))
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crashes_skip_different_epochs_and_never_look_like_a_recovery() {
        let skipped = [0, 47].map(|random| epoch_after_crash(LeaderEpoch(3), random).0);
        assert_eq!(skipped, [19, 66]);
        for first in [LeaderEpoch(3), epoch_after_gap(LeaderEpoch(3))] {
            let last = (0..10_000).fold(first, epoch_after_crash);
            assert!(!is_epoch_gap(first, last), "{last}");
            // A restore of the oldest backup still leaves a gap.
            assert!(is_epoch_gap(last, epoch_after_gap(first)), "{last}");
        }
    }
}
