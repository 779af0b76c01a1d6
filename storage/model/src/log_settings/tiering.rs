//! The settings of tiered logs, under Kafka's names.

use super::{CleanupPolicy, CleanupSettings, LogMark, LogSettings, SettingError, parse_boolean};
use crate::Durability;

/// The default of `local.retention.*`, which stands for the value of `retention.*`.
const AS_TOTAL_RETENTION: i64 = -2;
const COPY_DISABLE: &str = "remote.log.copy.disable";

/// A thousand years. A batch stores its timestamps relative to the end of this time, so it must not overflow.
const KEPT_TOMBSTONE_MS: u64 = 1_000 * 365 * 86_400_000;

impl LogSettings {
    /// True if records leave the disks when the bucket has them.
    pub fn is_tiered(&self) -> bool {
        self.is_on("remote.storage.enable")
    }

    /// True if the records are uploaded, provided that the cluster has a bucket.
    pub fn is_backed_up(&self) -> bool {
        self.durability == Durability::Fsync && !self.is_on(COPY_DISABLE)
    }

    /// The setting that keeps the records out of the bucket, with its value.
    pub fn backup_obstacle(&self) -> Option<String> {
        match self.durability {
            Durability::Fsync => self.is_on(COPY_DISABLE).then(|| format!("{COPY_DISABLE}=true")),
            other => Some(format!("pyralog.durability={other}")),
        }
    }

    /// The cleanup of the records on the disks.
    pub fn local_cleanup(&self) -> CleanupSettings {
        if self.cleanup.policy.compacts() && self.has_mark(LogMark::AddedPartitions) {
            // Without its tombstone, a key would return from another partition.
            return CleanupSettings { delete_retention_ms: KEPT_TOMBSTONE_MS, ..self.cleanup };
        }
        if !self.is_tiered() {
            return self.cleanup;
        }
        let limit =
            |key, total: Option<u64>| match self.given.get(key).and_then(|it| it.parse().ok()) {
                None | Some(AS_TOTAL_RETENTION) => total.filter(|_| self.cleanup.policy.deletes()),
                Some(local) => u64::try_from(local).ok(),
            };
        CleanupSettings {
            policy: CleanupPolicy::Delete,
            retention_ms: limit("local.retention.ms", self.cleanup.retention_ms),
            retention_bytes: limit("local.retention.bytes", self.cleanup.retention_bytes),
            ..self.cleanup
        }
    }

    pub(super) fn validate_tiering(&self) -> Result<(), SettingError> {
        let why = if !self.is_tiered() {
            return Ok(());
        } else if self.cleanup.policy.compacts() {
            "cannot be true for a compacted log, because objects in the bucket are not compacted"
        } else if self.durability != Durability::Fsync {
            "needs pyralog.durability=fsync, because other logs can lose records after their upload"
        } else if self.is_on(COPY_DISABLE) {
            "cannot be combined with remote.log.copy.disable=true, because a tiered log needs its uploads"
        } else {
            return Ok(());
        };
        Err(SettingError::Tiering(why))
    }

    pub(super) fn is_on(&self, key: &str) -> bool {
        self.given.get(key).and_then(|value| parse_boolean(value)).unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> LogSettings {
        let mut settings = LogSettings::default();
        for (key, value) in text.split(' ').filter_map(|pair| pair.split_once('=')) {
            settings.set(key, value).unwrap();
        }
        settings
    }

    #[test]
    fn local_retention_applies_only_to_tiered_logs() {
        for (given, expect) in [
            ("local.retention.ms=5", Some(9)),
            ("remote.storage.enable=TRUE local.retention.ms=5", Some(5)),
            ("remote.storage.enable=true local.retention.ms=-2", Some(9)),
            ("remote.storage.enable=true local.retention.ms=-1", None),
            ("remote.storage.enable=true", Some(9)),
            ("remote.storage.enable=true cleanup.policy=", None),
        ] {
            let local = settings(&format!("retention.ms=9 {given}")).local_cleanup();
            assert_eq!(local.retention_ms, expect, "{given}");
        }
    }

    #[test]
    fn tiering_is_refused_with_its_reason() {
        let tiered = settings("remote.storage.enable=true");
        assert!(tiered.validate_change(&settings("")).is_ok() && !tiered.fit_first_level());
        assert!(
            settings("").validate_change(&tiered).unwrap_err().to_string().contains("turned off")
        );
        for (other, reason) in [
            ("cleanup.policy=compact", "compacted"),
            ("pyralog.durability=page-cache", "fsync"),
            ("remote.log.copy.disable=true", "uploads"),
        ] {
            let error =
                settings(&format!("remote.storage.enable=true {other}")).validate().unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
