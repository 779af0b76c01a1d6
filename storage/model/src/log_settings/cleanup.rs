//! Settings for retention and compaction.
//! Unlike Kafka, which deletes records after seven days, the defaults keep every record.

use std::fmt;

/// How old records are removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CleanupPolicy {
    /// Delete whole segments by age and size.
    #[default]
    Delete,
    /// Keep only the last record of each key.
    Compact,
    /// Delete and compact.
    CompactAndDelete,
    /// Neither delete nor compact. Kafka writes this as an empty list.
    Keep,
}

impl CleanupPolicy {
    /// True if segments are deleted by age and size.
    pub fn deletes(self) -> bool {
        matches!(self, CleanupPolicy::Delete | CleanupPolicy::CompactAndDelete)
    }

    /// True if the log is compacted. Every record must then have a key.
    pub fn compacts(self) -> bool {
        matches!(self, CleanupPolicy::Compact | CleanupPolicy::CompactAndDelete)
    }
}

impl fmt::Display for CleanupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = POLICIES.iter().find(|(policy, _)| policy == self);
        f.write_str(known.expect("every policy is in the list").1)
    }
}

/// Settings for retention and compaction of a log. Times are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupSettings {
    /// How old records are removed.
    pub policy: CleanupPolicy,
    /// A segment is deleted when all its records are older. `None` keeps them.
    pub retention_ms: Option<u64>,
    /// The oldest segments are deleted while the rest of the partition is at least this large.
    /// `None` keeps them.
    pub retention_bytes: Option<u64>,
    /// A segment is sealed when its first record is older.
    pub segment_ms: u64,
    /// How long a tombstone is kept after all older records of its key are gone.
    pub delete_retention_ms: u64,
    /// Younger records are not compacted.
    pub min_compaction_lag_ms: u64,
    /// Older records are compacted even if `min_dirty_millionths` is not reached.
    pub max_compaction_lag_ms: u64,
    /// A log is compacted when at least this part of it is new since the last compaction, in
    /// millionths.
    pub min_dirty_millionths: u32,
}

impl CleanupSettings {
    /// True if segments are deleted by age or size.
    pub fn has_retention_limit(&self) -> bool {
        let has_limit = self.retention_ms.is_some() || self.retention_bytes.is_some();
        self.policy.deletes() && has_limit
    }
}

const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// Kafka's largest number, which means "no limit".
const UNLIMITED_MS: u64 = i64::MAX as u64;
const MILLION: u64 = 1_000_000;

impl Default for CleanupSettings {
    /// Settings with default values are not stored. So these defaults must never change.
    fn default() -> CleanupSettings {
        CleanupSettings {
            policy: CleanupPolicy::Delete,
            retention_ms: None,
            retention_bytes: None,
            segment_ms: WEEK_MS,
            delete_retention_ms: 24 * 60 * 60 * 1_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: UNLIMITED_MS,
            min_dirty_millionths: 500_000,
        }
    }
}

/// Describes one of these settings: its names, and its value as a number and as text.
pub(super) struct CleanupKey {
    /// The name that users see.
    pub(super) key: &'static str,
    /// The number that identifies the setting in stored settings. Never changes.
    pub(super) number: u32,
    /// Valid values, for error messages.
    pub(super) expect: &'static str,
    pub(super) get: fn(&CleanupSettings) -> u64,
    pub(super) set: fn(&mut CleanupSettings, u64),
    /// Returns `None` for an invalid value.
    pub(super) parse: fn(&str) -> Option<u64>,
    pub(super) format: fn(u64) -> String,
}

/// Stands for "no limit". Larger than any value that can be set.
const UNLIMITED: u64 = u64::MAX;

pub(super) const CLEANUP_KEYS: [CleanupKey; 8] = [
    CleanupKey {
        key: "cleanup.policy",
        number: 1,
        expect: "'delete', 'compact', 'compact,delete', or nothing (keep everything)",
        get: |settings| settings.policy as u64,
        set: |settings, number| settings.policy = POLICIES[number as usize].0,
        parse: parse_policy,
        format: |number| POLICIES[number as usize].1.to_owned(),
    },
    CleanupKey {
        key: "retention.ms",
        number: 2,
        expect: "a number of milliseconds, or -1 (keep everything)",
        get: |settings| settings.retention_ms.unwrap_or(UNLIMITED),
        set: |settings, number| settings.retention_ms = limit_from_number(number),
        parse: parse_limit,
        format: format_limit,
    },
    CleanupKey {
        key: "retention.bytes",
        number: 3,
        expect: "a number of bytes, or -1 (keep everything)",
        get: |settings| settings.retention_bytes.unwrap_or(UNLIMITED),
        set: |settings, number| settings.retention_bytes = limit_from_number(number),
        // Kafka takes every negative size for "no limit".
        parse: |text| text.parse().ok().map(|bytes: i64| bytes.try_into().unwrap_or(UNLIMITED)),
        format: format_limit,
    },
    CleanupKey {
        key: "segment.ms",
        number: 4,
        expect: "a number of milliseconds from 1",
        get: |settings| settings.segment_ms,
        set: |settings, number| settings.segment_ms = number,
        parse: |text| parse_number(text).filter(|number| *number > 0),
        format: |number| number.to_string(),
    },
    CleanupKey {
        key: "delete.retention.ms",
        number: 5,
        expect: "a number of milliseconds",
        get: |settings| settings.delete_retention_ms,
        set: |settings, number| settings.delete_retention_ms = number,
        parse: parse_number,
        format: |number| number.to_string(),
    },
    CleanupKey {
        key: "min.compaction.lag.ms",
        number: 6,
        expect: "a number of milliseconds",
        get: |settings| settings.min_compaction_lag_ms,
        set: |settings, number| settings.min_compaction_lag_ms = number,
        parse: parse_number,
        format: |number| number.to_string(),
    },
    CleanupKey {
        key: "max.compaction.lag.ms",
        number: 7,
        expect: "a number of milliseconds from 1",
        get: |settings| settings.max_compaction_lag_ms,
        set: |settings, number| settings.max_compaction_lag_ms = number,
        parse: |text| parse_number(text).filter(|number| *number > 0),
        format: |number| number.to_string(),
    },
    CleanupKey {
        key: "min.cleanable.dirty.ratio",
        number: 8,
        expect: "a number from 0 to 1",
        get: |settings| u64::from(settings.min_dirty_millionths),
        set: |settings, number| settings.min_dirty_millionths = number as u32,
        parse: parse_ratio,
        format: format_ratio,
    },
];

const POLICIES: [(CleanupPolicy, &str); 4] = [
    (CleanupPolicy::Delete, "delete"),
    (CleanupPolicy::Compact, "compact"),
    (CleanupPolicy::CompactAndDelete, "compact,delete"),
    (CleanupPolicy::Keep, ""),
];

impl CleanupKey {
    /// True if the number is a valid value.
    pub(super) fn is_valid(&self, number: u64) -> bool {
        let known = self.key != "cleanup.policy" || (number as usize) < POLICIES.len();
        known && (self.parse)(&(self.format)(number)) == Some(number)
    }
}

/// Parses a comma-separated list in any order, as Kafka does.
fn parse_policy(text: &str) -> Option<u64> {
    let mut words: Vec<&str> = text.split(',').map(str::trim).collect();
    words.sort_unstable();
    words.dedup();
    let words = words.join(",");
    POLICIES.iter().position(|(_, known)| *known == words).map(|index| index as u64)
}

fn parse_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number| *number <= UNLIMITED_MS)
}

fn parse_limit(text: &str) -> Option<u64> {
    if text == "-1" { Some(UNLIMITED) } else { parse_number(text) }
}

fn format_limit(number: u64) -> String {
    limit_from_number(number).map_or("-1".to_owned(), |number| number.to_string())
}

fn limit_from_number(number: u64) -> Option<u64> {
    (number != UNLIMITED).then_some(number)
}

/// Rounds to millionths.
fn parse_ratio(text: &str) -> Option<u64> {
    let ratio = text.parse().ok().filter(|ratio: &f64| (0.0..=1.0).contains(ratio))?;
    Some((ratio * MILLION as f64).round() as u64)
}

fn format_ratio(millionths: u64) -> String {
    let (whole, part) = (millionths / MILLION, format!("{:06}", millionths % MILLION));
    let part = part.trim_end_matches('0');
    format!("{whole}.{}", if part.is_empty() { "0" } else { part })
}
