//! How far the timestamp of a record may be from the time at which it arrives.

use super::LogSettings;
use crate::{ApiError, ErrorCode};

const BEFORE: &str = "message.timestamp.before.max.ms";
const AFTER: &str = "message.timestamp.after.max.ms";
/// The setting of Kafka 3 for both directions. The two others take precedence.
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// Kafka's largest number, which means "no limit".
const NO_LIMIT: i64 = i64::MAX;
/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// The limits of a log for the timestamps of new records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampLimits {
    before_ms: i64,
    after_ms: i64,
    /// False if the log replaces the timestamps of producers.
    applies: bool,
}

impl Default for TimestampLimits {
    fn default() -> TimestampLimits {
        TimestampLimits { before_ms: NO_LIMIT, after_ms: NO_LIMIT, applies: true }
    }
}

impl LogSettings {
    /// The limits for the timestamps of new records.
    pub fn timestamp_limits(&self) -> TimestampLimits {
        let limit = |key: &str| self.given.get(key).and_then(|text| text.parse().ok());
        let both = limit(DIFFERENCE).unwrap_or(NO_LIMIT);
        let one = |key| limit(key).filter(|ms| *ms != NO_LIMIT).unwrap_or(both);
        let applies = !self.log_append_time;
        TimestampLimits { before_ms: one(BEFORE), after_ms: one(AFTER), applies }
    }
}

impl TimestampLimits {
    /// True if a limit is set.
    pub fn is_set(&self) -> bool {
        self.before_ms != NO_LIMIT || self.after_ms != NO_LIMIT
    }

    /// Checks the timestamp of a record that arrives at `now`. Both are milliseconds since 1970.
    ///
    /// # Errors
    /// `timestamp-invalid`.
    pub fn check(&self, timestamp: i64, now: i64) -> Result<(), ApiError> {
        let (key, direction, limit_ms) = match timestamp < now {
            true => (BEFORE, "past", self.before_ms),
            false => (AFTER, "future", self.after_ms),
        };
        let distance_ms = timestamp.abs_diff(now);
        let is_exempt = !self.applies || timestamp == NO_TIMESTAMP || limit_ms == NO_LIMIT;
        if is_exempt || distance_ms <= limit_ms.unsigned_abs() {
            return Ok(());
        }
        let message = format!(
            "the timestamp {timestamp} is {distance_ms} ms in the {direction}, and {key} of the log \
             is {limit_ms}"
        );
        Err(ApiError::new(ErrorCode::TimestampInvalid, message))
    }

    /// The keys of the two limits with their values.
    pub(super) fn rows(&self) -> [(&'static str, i64); 2] {
        [(BEFORE, self.before_ms), (AFTER, self.after_ms)]
    }
}

/// True for the keys of the limits.
pub(super) fn is_key(key: &str) -> bool {
    [BEFORE, AFTER, DIFFERENCE].contains(&key)
}

/// Validates a value. The error describes the valid values. Returns `None` for other keys.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let is_valid = value.parse().is_ok_and(|ms: i64| ms >= 0);
    is_key(key).then_some(if is_valid { Ok(()) } else { Err("a number of milliseconds") })
}
