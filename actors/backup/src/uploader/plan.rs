//! Decides whether a partition is uploaded now, and how. This is a pure function.
//!
//! A round usually adds objects at the end. It *rewrites* the backup of a log that is not tiered if the log has
//! lost records or tombstones that were never uploaded, or if compaction has made it much smaller.

use pyralog_bugs::ClusterBug;
use pyralog_model::Offset;
use pyralog_tier::TierManifest;

/// What the uploader knows of its partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct UploadFacts {
    /// The first offset on the disk.
    pub(super) local_start: Offset,
    /// The start that retention demands of the manifest.
    pub(super) next_start: Offset,
    /// The records before this offset are uploaded without delay.
    pub(super) urgent_end: Offset,
    pub(super) tombstones_removed_below: Offset,
    /// The size on the disk, if the log is compacted.
    pub(super) compacted_bytes: Option<u64>,
    pub(super) is_internal: bool,
    /// Compaction has removed records.
    pub(super) has_gaps: bool,
    /// The records that wait fill an object.
    pub(super) fills_object: bool,
    /// The usual time between two manifests has passed.
    pub(super) may_commit: bool,
    pub(super) begins_tiering: bool,
    /// An operator has asked for a new backup.
    pub(super) must_rewrite: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RoundPlan {
    /// The next manifest drops all objects, and begins at the local start.
    pub(super) restarts: bool,
    /// Only the whole round may be committed. A part of a compacted log can lack keys, a part of `__groups` its
    /// checkpoint, and a part of a rewrite what the backup had before.
    pub(super) is_atomic: bool,
    /// The records that do not fill an object can wait.
    pub(super) only_full_objects: bool,
}

/// `None` if nothing is due.
pub(super) fn plan_round(manifest: &TierManifest, facts: UploadFacts) -> Option<RoundPlan> {
    let is_oversized =
        facts.compacted_bytes.is_some_and(|bytes| manifest.batch_bytes() > 2 * bytes);
    let takes_all = facts.urgent_end > manifest.end
        || facts.begins_tiering
        || facts.must_rewrite
        || facts.may_commit && (is_oversized || facts.next_start > manifest.start);
    let lacks_tombstones = facts.tombstones_removed_below > manifest.end
        && !ClusterBug::BackupMissesTombstone.is_planted();
    // The backup still has what compaction has removed, and cold reads would return that.
    let has_removed_records = facts.begins_tiering && facts.has_gaps;
    let replaces = !manifest.is_tiered
        && (lacks_tombstones || has_removed_records || is_oversized || facts.must_rewrite);
    (takes_all || facts.may_commit && facts.fills_object).then_some(RoundPlan {
        restarts: replaces || !manifest.is_tiered && facts.local_start > manifest.end,
        is_atomic: replaces || facts.compacted_bytes.is_some() || facts.is_internal,
        only_full_objects: !takes_all,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const APPEND: RoundPlan =
        RoundPlan { restarts: false, is_atomic: false, only_full_objects: false };
    const REWRITE: RoundPlan = RoundPlan { restarts: true, is_atomic: true, ..APPEND };
    const LATER: Offset = Offset(9);

    #[test]
    fn records_wait_until_they_are_urgent_or_fill_an_object() {
        let idle = UploadFacts { may_commit: true, ..UploadFacts::default() };
        let full = UploadFacts { fills_object: true, ..idle };
        for (facts, expect) in [
            (idle, None),
            (full, Some(RoundPlan { only_full_objects: true, ..APPEND })),
            (UploadFacts { may_commit: false, ..full }, None),
            (UploadFacts { may_commit: false, urgent_end: LATER, ..idle }, Some(APPEND)),
            (UploadFacts { next_start: LATER, ..idle }, Some(APPEND)),
        ] {
            assert_eq!(plan_round(&TierManifest::default(), facts), expect, "{facts:?}");
        }
    }

    #[test]
    fn a_backup_that_cannot_be_continued_begins_again_unless_it_is_tiered() {
        let urgent = UploadFacts { urgent_end: LATER, ..UploadFacts::default() };
        let tiered = TierManifest { is_tiered: true, ..TierManifest::default() };
        for (facts, expect) in [
            (UploadFacts { tombstones_removed_below: LATER, ..urgent }, REWRITE),
            (UploadFacts { begins_tiering: true, has_gaps: true, ..urgent }, REWRITE),
            (UploadFacts { must_rewrite: true, ..urgent }, REWRITE),
            (UploadFacts { local_start: LATER, ..urgent }, RoundPlan { restarts: true, ..APPEND }),
            (
                UploadFacts { compacted_bytes: Some(1), ..urgent },
                RoundPlan { is_atomic: true, ..APPEND },
            ),
            (UploadFacts { is_internal: true, ..urgent }, RoundPlan { is_atomic: true, ..APPEND }),
        ] {
            assert_eq!(plan_round(&TierManifest::default(), facts), Some(expect), "{facts:?}");
            assert!(!plan_round(&tiered, facts).unwrap().restarts, "{facts:?}");
        }
    }
}
