//! The settings of a log as Kafka's tools show them: type, documentation, and the name of the
//! broker setting that holds the default.

/// Kafka's codes of setting types.
pub(in crate::handlers) mod config_type {
    pub(in crate::handlers) const BOOLEAN: i8 = 1;
    pub(in crate::handlers) const STRING: i8 = 2;
    pub(in crate::handlers) const INT: i8 = 3;
    pub(in crate::handlers) const LONG: i8 = 5;
    pub(in crate::handlers) const DOUBLE: i8 = 6;
    pub(in crate::handlers) const LIST: i8 = 7;
}

#[derive(Debug)]
pub(in crate::handlers) struct SettingDescription {
    /// The setting of a log.
    pub key: &'static str,
    /// The broker setting with the default.
    pub broker_key: &'static str,
    pub config_type: i8,
    pub documentation: &'static str,
}

const fn setting(
    key: &'static str,
    broker_key: &'static str,
    config_type: i8,
    documentation: &'static str,
) -> SettingDescription {
    SettingDescription { key, broker_key, config_type, documentation }
}

pub(in crate::handlers) fn describe_setting(key: &str) -> Option<&'static SettingDescription> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

/// True for a setting whose value is a list.
pub(in crate::handlers) fn is_list(key: &str) -> bool {
    key.ends_with(".replication.throttled.replicas")
        || describe_setting(key).is_some_and(|setting| setting.config_type == config_type::LIST)
}

const SETTINGS: &[SettingDescription] = &[
    setting(
        "cleanup.policy",
        "log.cleanup.policy",
        config_type::LIST,
        "How old records are removed. 'delete' removes them by age and size. 'compact' keeps the \
         last record of each key. Both can be combined.",
    ),
    setting(
        "compression.type",
        "compression.type",
        config_type::STRING,
        "It has no effect: batches are stored as their producers compressed them.",
    ),
    setting(
        "delete.retention.ms",
        "log.cleaner.delete.retention.ms",
        config_type::LONG,
        "Milliseconds that a tombstone is kept after all older records of its key are removed.",
    ),
    setting(
        "max.compaction.lag.ms",
        "log.cleaner.max.compaction.lag.ms",
        config_type::LONG,
        "Milliseconds after which a record is compacted, regardless of min.cleanable.dirty.ratio.",
    ),
    setting(
        "max.message.bytes",
        "message.max.bytes",
        config_type::INT,
        "The largest record batch in bytes, after compression. No log accepts more than 32000000.",
    ),
    setting(
        "message.timestamp.after.max.ms",
        "log.message.timestamp.after.max.ms",
        config_type::LONG,
        "Milliseconds by which the timestamp of a new record may be in the future.",
    ),
    setting(
        "message.timestamp.before.max.ms",
        "log.message.timestamp.before.max.ms",
        config_type::LONG,
        "Milliseconds by which the timestamp of a new record may be in the past.",
    ),
    setting(
        "message.timestamp.type",
        "log.message.timestamp.type",
        config_type::STRING,
        "The timestamp of a record. 'CreateTime' is set by its producer. 'LogAppendTime' is the \
         time at which it was appended.",
    ),
    setting(
        "min.cleanable.dirty.ratio",
        "log.cleaner.min.cleanable.ratio",
        config_type::DOUBLE,
        "The part of a log that must be new since its last compaction before the next one.",
    ),
    setting(
        "min.compaction.lag.ms",
        "log.cleaner.min.compaction.lag.ms",
        config_type::LONG,
        "Milliseconds before which a record is not compacted.",
    ),
    setting(
        "min.insync.replicas",
        "min.insync.replicas",
        config_type::INT,
        "The number of replicas that must be in sync before a record is accepted with acks=all.",
    ),
    setting(
        "pyralog.durability",
        "pyralog.durability",
        config_type::STRING,
        "Where a record is when it is acknowledged: on disk ('fsync'), in the page cache \
         ('page-cache') or in the memory of the process ('memory'). It cannot be changed later.",
    ),
    setting(
        "pyralog.keys",
        "pyralog.keys",
        config_type::BOOLEAN,
        "Whether an index of the record keys is kept, to find records by their keys.",
    ),
    setting(
        "retention.bytes",
        "log.retention.bytes",
        config_type::LONG,
        "The size of a partition in bytes above which its oldest segments are deleted; -1 for no \
         limit. The partition keeps at least this size.",
    ),
    setting(
        "retention.ms",
        "log.retention.ms",
        config_type::LONG,
        "Milliseconds after which records are deleted; -1 for no limit. A segment is deleted when \
         all of its records are older.",
    ),
    setting(
        "scarab.ids",
        "scarab.ids",
        config_type::BOOLEAN,
        "Whether records get ids that are unique in the cluster. Records that arrive while the \
         node cannot issue ids get none.",
    ),
    setting(
        "segment.bytes",
        "log.segment.bytes",
        config_type::LONG,
        "The size in bytes at which a segment is sealed. Only whole segments are deleted.",
    ),
    setting(
        "segment.ms",
        "log.roll.ms",
        config_type::LONG,
        "Milliseconds after which a segment is sealed, even if it is smaller than segment.bytes.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::LogSettings;

    #[test]
    fn every_log_setting_has_a_description_of_the_right_type() {
        let rows = LogSettings::default().rows();
        let keys: Vec<&str> = rows.iter().map(|row| row.key.as_str()).collect();
        assert_eq!(SETTINGS.iter().map(|setting| setting.key).collect::<Vec<_>>(), keys);
        for row in &rows {
            let config_type = describe_setting(&row.key).unwrap().config_type;
            let fits = match config_type {
                config_type::BOOLEAN => row.value.parse::<bool>().is_ok(),
                config_type::INT => row.value.parse::<i32>().is_ok(),
                config_type::LONG => row.value.parse::<i64>().is_ok(),
                config_type::DOUBLE => row.value.parse::<f64>().is_ok(),
                _ => row.value.parse::<i64>().is_err(),
            };
            assert!(fits, "{} is not of type {config_type}", row.key);
        }
    }
}
