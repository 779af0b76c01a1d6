//! Retention: decides which records are removed because of their age or the size of their log.
//!
//! These are pure functions over facts about segments. Whole segments are removed, the oldest
//! first, and the start of the log moves to the end of the last removed segment. The active segment
//! is removed only because of its age, and is sealed before.
//!
//! As in Kafka, the age of a segment is that of its newest record by timestamp. A segment without
//! timestamps counts as old as the next segment. So a log without timestamps is never emptied by
//! age; `retention.bytes` limits it. Unlike in Kafka, a segment with a timestamp in the future is as
//! old as the arrival of its last record.

use crate::PartitionLog;
use crate::partition_log::SegmentFacts;
use pyralog_env::{MonotonicTime, WallMillis};
use pyralog_model::{CleanupSettings, Durability, Offset};
use std::time::Duration;

/// The removal of old records that a partition needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionAction {
    /// The new start of the log.
    pub start: Offset,
    /// The active segment must be sealed first, because all of it will be removed.
    pub seal: bool,
}

/// The action that the settings of a partition require, if any. Records at or above `below`, and
/// records that are not committed, are always kept. So are those of a tiered log that are not uploaded.
pub fn retention_action(
    log: &PartitionLog,
    now: WallMillis,
    below: Offset,
) -> Option<RetentionAction> {
    let settings = log.cleanup_settings()?;
    // Clients read the records that leave the disk of a tiered log from the bucket.
    let below = if log.is_tiered() { below } else { below.min(log.kept_for_source()) };
    let below = below.min(log.removable_end());
    if log.durability() == Durability::Memory {
        let retention_ms = settings.retention_ms.filter(|_| settings.policy.deletes());
        let oldest = retention_ms.map_or(i64::MIN, |ms| time_before(now, ms));
        let start = log.retained_start(oldest, settings.retention_bytes).min(below);
        return (start > log.bounds().0).then_some(RetentionAction { start, seal: false });
    }
    if !settings.has_retention_limit() {
        // Most logs keep everything, so skip the segments.
        return None;
    }
    let action = expired(&log.segment_ages(), &settings, now, below)?;
    // The index of a segment from an older version may not have its newest timestamp. If the
    // segment cannot be read, the index decides.
    match log.load_record_times_before(action.start) {
        Ok(true) => expired(&log.segment_ages(), &settings, now, below),
        Ok(false) | Err(_) => Some(action),
    }
}

/// For this long, the timestamps of records do not cause sealing. All records may have old
/// timestamps when they arrive, and each check would then seal a small segment. A segment without
/// appends since the start need not wait, because it is sealed only once.
const RECORD_TIMES_IGNORED_FOR: Duration = Duration::from_secs(3_600);

/// True if the active segment has records and is older than `segment.ms`, or
/// `max.compaction.lag.ms` if the log is compacted. Its age is measured from the first call, or by
/// its first record. Call this regularly.
pub fn should_seal(log: &PartitionLog, now: WallMillis, at: MonotonicTime) -> bool {
    let Some(settings) = log.cleanup_settings() else { return false };
    if log.durability() == Durability::Memory {
        return false;
    }
    let facts = log.segment_facts();
    let Some(last) = facts.last().filter(|last| !last.is_sealed && !last.is_empty()) else {
        return false;
    };
    // Otherwise, a node with thousands of logs that keep everything would seal all of them after
    // its start.
    let removes = settings.policy.compacts() || settings.has_retention_limit();
    let record_times_from = if removes && log.is_unchanged_since_open() {
        Duration::ZERO
    } else {
        RECORD_TIMES_IGNORED_FOR
    };
    is_too_old(last, &settings, now, log.active_segment_age(last.base, at), record_times_from)
}

fn is_too_old(
    last: &SegmentFacts,
    settings: &CleanupSettings,
    now: WallMillis,
    active_segment_age: Duration,
    record_times_from: Duration,
) -> bool {
    let age_ms_max = match settings.policy.compacts() {
        true => settings.segment_ms.min(settings.max_compaction_lag_ms),
        false => settings.segment_ms,
    };
    let age_max = Duration::from_millis(age_ms_max);
    let is_old = |first: i64| first >= 0 && first < time_before(now, age_ms_max);
    active_segment_age >= age_max
        || active_segment_age >= record_times_from && last.first_timestamp.is_some_and(is_old)
}

fn expired(
    facts: &[SegmentFacts],
    settings: &CleanupSettings,
    now: WallMillis,
    below: Offset,
) -> Option<RetentionAction> {
    let committed = facts.iter().take_while(|segment| segment.end <= below).count();
    let by_age =
        settings.retention_ms.map_or(0, |ms| count_expired_by_age(facts, time_before(now, ms)));
    let by_size = settings.retention_bytes.map_or(0, |bytes| count_expired_by_size(facts, bytes));
    let removed = by_age.max(by_size).min(committed);
    let last = facts[..removed].last()?;
    Some(RetentionAction { start: last.end, seal: !last.is_sealed })
}

/// The number of segments, from the first on, without records from `oldest` or later.
fn count_expired_by_age(facts: &[SegmentFacts], oldest: i64) -> usize {
    let mut removed = 0;
    for (index, segment) in facts.iter().enumerate().filter(|(_, segment)| !segment.is_empty()) {
        match segment.max_timestamp {
            // The next segment decides.
            ..0 => {}
            time if time < oldest => removed = index + 1,
            _ => break,
        }
    }
    removed
}

/// The number of sealed segments, from the first on, that can be removed while at least `bytes`
/// remain.
fn count_expired_by_size(facts: &[SegmentFacts], bytes: u64) -> usize {
    let mut left: u64 = facts.iter().map(|segment| segment.bytes).sum();
    let is_removable = |segment: &&SegmentFacts| {
        left -= segment.bytes;
        segment.is_sealed && left >= bytes
    };
    facts.iter().take_while(is_removable).count()
}

/// The time `ms` milliseconds before `now`.
fn time_before(now: WallMillis, ms: u64) -> i64 {
    now.0.saturating_sub(i64::try_from(ms).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::CleanupPolicy;

    const NOW: WallMillis = WallMillis(1_000_000);

    /// Segments of ten records with these sizes and newest timestamps. The last segment is active.
    fn segments(all: &[(u64, i64)]) -> Vec<SegmentFacts> {
        let of = |(index, (bytes, time)): (usize, &(u64, i64))| SegmentFacts {
            base: Offset(index as u64 * 10),
            end: Offset(index as u64 * 10 + 10),
            bytes: *bytes,
            max_timestamp: *time,
            first_timestamp: Some(*time),
            is_sealed: index + 1 < all.len(),
        };
        all.iter().enumerate().map(of).collect()
    }

    fn by_age(all: &[(u64, i64)], ms: u64) -> Option<(u64, bool)> {
        let settings = CleanupSettings { retention_ms: Some(ms), ..CleanupSettings::default() };
        let expired = expired(&segments(all), &settings, NOW, Offset(1_000));
        expired.map(|action| (action.start.0, action.seal))
    }

    fn by_size(all: &[(u64, i64)], bytes: u64) -> Option<(u64, bool)> {
        let settings =
            CleanupSettings { retention_bytes: Some(bytes), ..CleanupSettings::default() };
        let expired = expired(&segments(all), &settings, NOW, Offset(1_000));
        expired.map(|action| (action.start.0, action.seal))
    }

    #[test]
    fn a_segment_is_as_old_as_its_newest_record() {
        let all = [(1, 100), (1, 300), (1, 200), (1, 999_000)];
        assert_eq!(by_age(&all, 999_900), None, "exactly as old as allowed");
        assert_eq!(by_age(&all, 999_899), Some((10, false)));
        assert_eq!(by_age(&all, 999_750), Some((10, false)), "the second segment keeps the third");
        assert_eq!(by_age(&all, 999_600), Some((30, false)));
        assert_eq!(
            by_age(&all, 0),
            Some((40, true)),
            "everything expires, so the active segment is sealed"
        );
        assert_eq!(by_age(&[], 0), None);
    }

    #[test]
    fn segments_without_timestamps_expire_with_the_next_one() {
        assert_eq!(by_age(&[(1, -1), (1, i64::MIN), (1, 5), (1, 999_999)], 100), Some((30, false)));
        assert_eq!(by_age(&[(1, 5), (1, -1), (1, 999_999)], 100), Some((10, false)));
        assert_eq!(by_age(&[(1, -1), (1, -1)], 100), None);
    }

    #[test]
    fn retention_by_size_removes_whole_segments() {
        let all = [(100, 1), (50, 1), (70, 1), (30, 1)];
        for (bytes, start) in
            [(150, Some(10)), (151, None), (100, Some(20)), (30, Some(30)), (0, Some(30))]
        {
            assert_eq!(by_size(&all, bytes), start.map(|start| (start, false)), "{bytes}");
        }
        assert_eq!(by_size(&[(500, 1)], 0), None, "the last segment stays");
    }

    #[test]
    fn retention_keeps_uncommitted_records_and_compacted_logs() {
        let facts = segments(&[(100, 1), (50, 1), (30, 1)]);
        let mut settings = CleanupSettings { retention_ms: Some(1), ..CleanupSettings::default() };
        let start = |settings: &CleanupSettings, below| {
            expired(&facts, settings, NOW, Offset(below)).map(|action| action.start.0)
        };
        assert_eq!(start(&settings, 30), Some(30));
        assert_eq!(start(&settings, 29), Some(20));
        assert_eq!(start(&settings, 9), None);
        settings.policy = CleanupPolicy::Compact;
        assert!(!settings.has_retention_limit());
        settings.policy = CleanupPolicy::CompactAndDelete;
        assert_eq!(start(&settings, 30), Some(30));
    }

    #[test]
    fn an_old_segment_is_sealed() {
        let settings = CleanupSettings { segment_ms: 1_000, ..CleanupSettings::default() };
        let last = segments(&[(1, 5), (1, 998_999)])[1];
        let is_too_old =
            |last: &SegmentFacts, settings: &CleanupSettings, now, active_segment_age| {
                is_too_old(last, settings, now, active_segment_age, RECORD_TIMES_IGNORED_FOR)
            };
        let (short, long) = (Duration::from_millis(999), Duration::from_millis(1_000));
        assert!(!is_too_old(&last, &settings, NOW, short), "old records may just have arrived");
        assert!(is_too_old(&last, &settings, NOW, long));
        let day = CleanupSettings { segment_ms: 86_400_000, ..settings };
        let tomorrow = WallMillis(86_400_000 + 998_999 + 1);
        assert!(is_too_old(&last, &day, tomorrow, RECORD_TIMES_IGNORED_FOR));
        assert!(!is_too_old(&last, &day, WallMillis(tomorrow.0 - 1), RECORD_TIMES_IGNORED_FOR));
        for no_time in [Some(-1), None, Some(i64::MAX)] {
            let last = SegmentFacts { first_timestamp: no_time, ..last };
            assert!(!is_too_old(&last, &day, tomorrow, RECORD_TIMES_IGNORED_FOR * 23));
            assert!(
                is_too_old(&last, &day, tomorrow, RECORD_TIMES_IGNORED_FOR * 24),
                "the age of the segment counts"
            );
        }
        let lag = CleanupSettings { max_compaction_lag_ms: 10, ..CleanupSettings::default() };
        assert!(!is_too_old(&last, &lag, NOW, long), "the log is not compacted");
        let lag = CleanupSettings { policy: CleanupPolicy::Compact, ..lag };
        assert!(is_too_old(&last, &lag, NOW, long));
    }
}
