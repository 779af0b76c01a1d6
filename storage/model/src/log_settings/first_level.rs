//! The settings that a cluster of feature level 1 can store. Its nodes stop at anything else.

use super::{CleanupPolicy, LogSettings, ignored, timestamps};
use crate::KEY_ORDER;

/// The greatest `max.message.bytes` at level 1.
const BATCH_BYTES_MAX: u32 = 16_000_000;

impl LogSettings {
    /// True if feature level 1 can store exactly these settings.
    pub fn fit_first_level(&self) -> bool {
        self.later_feature().is_none()
            && self.min_in_sync_replicas != 1
            && self.given.iter().all(|(key, value)| is_first_level_entry(key, value))
    }

    /// Names a setting with an effect that feature level 1 lacks, apart from
    /// `min.insync.replicas=1`.
    pub fn later_feature(&self) -> Option<&'static str> {
        if self.has_sources() {
            Some("a log with the rules of another one")
        } else if self.given.contains_key(KEY_ORDER) {
            Some(KEY_ORDER)
        } else if self.need_level_8() {
            Some("a log of a cluster with feature level 8")
        } else if self.has_schema_setting() {
            Some("a setting of the schema registry")
        } else if self.has_iceberg_setting() {
            Some("pyralog.iceberg")
        } else if self.is_tiered() {
            Some("tiered storage")
        } else if self.max_message_bytes > BATCH_BYTES_MAX {
            Some("max.message.bytes above 16000000")
        } else if self.cleanup.policy == CleanupPolicy::Keep {
            Some("an empty cleanup.policy")
        } else if self.timestamp_limits().is_set() {
            Some("a limit for timestamps")
        } else {
            None
        }
    }

    /// These settings without the given values that feature level 1 cannot store. The log behaves in
    /// the same way, unless [`later_feature`](LogSettings::later_feature) names a setting.
    pub fn with_first_level_entries(mut self) -> LogSettings {
        self.given.retain(|key, value| {
            if ignored::is_boolean(key) {
                value.make_ascii_lowercase();
            }
            is_first_level_entry(key, value)
        });
        self
    }
}

fn is_first_level_entry(key: &str, value: &str) -> bool {
    match timestamps::is_key(key) {
        true => value == "9223372036854775807",
        false => ignored::fits_first_level(key, value),
    }
}
