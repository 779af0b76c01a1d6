//! Kafka's topic settings that a log stores only if they were given. Tools expect their defaults too.

use super::descriptions::config_type::{BOOLEAN, INT, LIST, LONG, STRING};
use super::{ConfigEntry, DEFAULT_CONFIG, TOPIC_CONFIG};
use pyralog_model::{LogSettings, SettingRow};

const NEVER: &str = "9223372036854775807";

/// Each key has its type and its default in Kafka 4.3.
const DEFAULTS: &[(&str, i8, &str)] = &[
    ("compression.gzip.level", INT, "-1"),
    ("compression.lz4.level", INT, "9"),
    ("compression.zstd.level", INT, "3"),
    ("file.delete.delay.ms", LONG, "60000"),
    ("flush.messages", LONG, NEVER),
    ("flush.ms", LONG, NEVER),
    ("follower.replication.throttled.replicas", LIST, ""),
    ("index.interval.bytes", INT, "4096"),
    ("leader.replication.throttled.replicas", LIST, ""),
    ("local.retention.bytes", LONG, "-2"),
    ("local.retention.ms", LONG, "-2"),
    ("preallocate", BOOLEAN, "false"),
    ("remote.log.copy.disable", BOOLEAN, "false"),
    ("remote.log.delete.on.disable", BOOLEAN, "false"),
    ("remote.storage.enable", BOOLEAN, "false"),
    ("segment.index.bytes", INT, "10485760"),
    ("segment.jitter.ms", LONG, "0"),
    ("unclean.leader.election.enable", BOOLEAN, "false"),
];

/// A setting that was given.
pub(super) fn given(row: SettingRow) -> ConfigEntry {
    ConfigEntry { read_only: !row.settable, ..entry(row.key, row.value, TOPIC_CONFIG) }
}

/// The settings that were not given.
pub(super) fn defaults(settings: &LogSettings) -> impl Iterator<Item = ConfigEntry> {
    let missing = DEFAULTS.iter().filter(|(key, ..)| !settings.given.contains_key(*key));
    missing.map(|&(key, _, value)| entry(key.to_owned(), value.to_owned(), DEFAULT_CONFIG))
}

fn entry(key: String, value: String, source: i8) -> ConfigEntry {
    let documentation = match key.as_str() {
        "local.retention.bytes" | "local.retention.ms" => "What a tiered log keeps on the disks.",
        "remote.storage.enable" => "Whether old records leave the disks for the bucket.",
        "remote.log.copy.disable" => "Whether the records stay out of the backup.",
        "pyralog.iceberg" => "Whether the log is published as an Iceberg table.",
        "message.timestamp.difference.max.ms" => "Sets both limits for timestamps.",
        _ => "Stored for Kafka's tools. It has no effect.",
    };
    ConfigEntry {
        synonyms: Vec::from_iter(
            (source == TOPIC_CONFIG).then(|| (key.clone(), value.clone(), source)),
        ),
        config_type: DEFAULTS.iter().find(|it| it.0 == key).map_or(STRING, |it| it.1),
        key,
        value,
        source,
        read_only: false,
        documentation,
    }
}
