//! Kafka topic settings that have no effect here, such as flush intervals. Some tools fail if
//! such a setting is rejected or not returned. So values are validated, stored and returned.
//! The table also has the settings that `tiering` reads, because earlier releases stored them this way.

use super::sources::{SOURCES, SOURCES_BYTES_MAX};
use super::{LogSettings, parse_boolean};
use crate::Durability;

/// Valid values of a setting.
#[derive(Debug, Clone, Copy)]
enum ValueKind {
    Number,
    Boolean,
    Text,
    /// A list of replicas, which grows with the number of partitions.
    Replicas,
    /// One of these values; the text describes them.
    OneOf(&'static [&'static str], &'static str),
}

/// Value of `compression.type`: batches are stored as the producer compressed them.
pub(super) const COMPRESSION_DEFAULT: &str = "producer";

const IGNORED_SETTINGS: &[(&str, ValueKind)] = &[
    ("compression.gzip.level", ValueKind::Number),
    ("compression.lz4.level", ValueKind::Number),
    (
        "compression.type",
        ValueKind::OneOf(
            &[COMPRESSION_DEFAULT, "uncompressed", "none", "gzip", "snappy", "lz4", "zstd"],
            "'producer', 'uncompressed', 'gzip', 'snappy', 'lz4' or 'zstd'",
        ),
    ),
    ("compression.zstd.level", ValueKind::Number),
    ("file.delete.delay.ms", ValueKind::Number),
    ("flush.messages", ValueKind::Number),
    ("flush.ms", ValueKind::Number),
    ("follower.replication.throttled.replicas", ValueKind::Replicas),
    ("index.interval.bytes", ValueKind::Number),
    ("leader.replication.throttled.replicas", ValueKind::Replicas),
    ("local.retention.bytes", ValueKind::Number),
    ("local.retention.ms", ValueKind::Number),
    ("message.downconversion.enable", ValueKind::Boolean),
    ("message.format.version", ValueKind::Text),
    ("preallocate", ValueKind::Boolean),
    ("remote.storage.enable", ValueKind::Boolean),
    ("segment.index.bytes", ValueKind::Number),
    ("segment.jitter.ms", ValueKind::Number),
    ("unclean.leader.election.enable", ValueKind::Boolean),
];

/// Settings that feature level 1 does not know.
const LATER_SETTINGS: &[(&str, ValueKind)] = &[
    ("internal.segment.bytes", ValueKind::Number),
    ("remote.log.copy.disable", ValueKind::Boolean),
    ("remote.log.delete.on.disable", ValueKind::Boolean),
];

/// Maximum length of a value in bytes. Every node stores these values. Numbers need it too,
/// because they may have any number of leading zeros.
const VALUE_BYTES_MAX: usize = 1_000;
/// Maximum length of a list of replicas in bytes.
const REPLICAS_BYTES_MAX: usize = 16_000;

impl LogSettings {
    /// The given settings that would change what Kafka does, but change nothing here. Each has what happens instead.
    pub fn without_effect(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.given.iter().filter_map(|(key, value)| {
            let instead = match key.as_str() {
                "compression.type" if value != COMPRESSION_DEFAULT => {
                    "batches keep the compression of their producer"
                }
                "flush.messages" | "flush.ms"
                    if self.durability != Durability::Fsync && value.parse() != Ok(i64::MAX) =>
                {
                    "only a log with pyralog.durability=fsync syncs before it acknowledges"
                }
                "unclean.leader.election.enable" if parse_boolean(value) == Some(true) => {
                    "only `pyralog node recover` chooses a copy that may lack records"
                }
                "remote.log.delete.on.disable" if parse_boolean(value) == Some(true) => {
                    "a tiered log stays tiered"
                }
                _ if matches!(kind_of(key), Some(ValueKind::Replicas)) && !value.is_empty() => {
                    "`pyralog cluster set copy_rate=RATE` limits moves"
                }
                _ => return None,
            };
            Some((key.as_str(), instead))
        })
    }
}

fn kind_of(key: &str) -> Option<ValueKind> {
    let mut settings = IGNORED_SETTINGS.iter().chain(LATER_SETTINGS);
    settings.find(|(known, _)| *known == key).map(|(_, kind)| *kind)
}

/// True for an ignored setting whose value is a boolean.
pub(super) fn is_boolean(key: &str) -> bool {
    matches!(kind_of(key), Some(ValueKind::Boolean))
}

/// Maximum length of the value of any setting in bytes.
pub(super) fn value_bytes_max(key: &str) -> usize {
    match kind_of(key) {
        Some(ValueKind::Replicas) => REPLICAS_BYTES_MAX,
        _ if key == SOURCES => SOURCES_BYTES_MAX,
        _ => VALUE_BYTES_MAX,
    }
}

/// Replaces a list of replicas that is too long to store by `*`, which means all replicas.
pub(super) fn shorten<'a>(key: &str, value: &'a str) -> &'a str {
    let is_list = matches!(kind_of(key), Some(ValueKind::Replicas));
    if is_list && value.len() > REPLICAS_BYTES_MAX { "*" } else { value }
}

/// Validates a value. The error describes the valid values. Returns `None` if `key` is not an
/// ignored setting.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let (is_valid, expect) = match kind_of(key)? {
        ValueKind::Number => (value.parse::<i64>().is_ok(), "a whole number"),
        ValueKind::Boolean => (parse_boolean(value).is_some(), "'true' or 'false'"),
        ValueKind::Text | ValueKind::Replicas => return Some(Ok(())),
        ValueKind::OneOf(words, expect) => (words.contains(&value), expect),
    };
    Some(if is_valid { Ok(()) } else { Err(expect) })
}

/// True if this is an ignored setting with a valid value that feature level 1 can store.
pub(super) fn fits_first_level(key: &str, value: &str) -> bool {
    IGNORED_SETTINGS.iter().any(|(known, _)| *known == key)
        && value.len() <= VALUE_BYTES_MAX
        && (!is_boolean(key) || value.parse::<bool>().is_ok())
}
