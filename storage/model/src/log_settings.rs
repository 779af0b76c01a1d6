//! Settings of a log, under the names of Kafka's topic settings.
//! `encoding` defines how they are stored. `cleanup` has the settings for retention and
//! compaction, `timestamps` the limits for timestamps. `ignored` lists settings of Kafka that are
//! accepted but have no effect. `first_level` has what feature level 1 can store.
//! `tiering` has the settings of logs whose old records are only in the bucket, and `schemas` those of the registry.
//! `sources` names the logs that a log has records of, and `marks` has other facts about its past.
//! `key_order` has the setting for keys in several partitions.

mod cleanup;
mod encoding;
mod first_level;
mod ignored;
mod key_order;
mod marks;
mod schemas;
mod sources;
#[cfg(test)]
mod tests;
mod tiering;
mod timestamps;

pub use cleanup::{CleanupPolicy, CleanupSettings};
pub use marks::LogMark;
pub use schemas::{RETIRED_SCHEMA_IDS, RegistryOwner, SCHEMAS_LOG};
pub(crate) use sources::OTHER_SOURCES;
pub use timestamps::TimestampLimits;

use crate::Durability;
use cleanup::CLEANUP_KEYS;
use ignored::COMPRESSION_DEFAULT;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use thiserror::Error;

/// The largest batch that any log accepts, in bytes. A batch must fit into one file of the
/// write-ahead log, which has 32 MiB.
pub const LOG_BATCH_BYTES_MAX: u32 = 32_000_000;

/// The settings of one log. Settings that are not given at creation get the node's defaults.
/// Later changes of those defaults do not affect existing logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSettings {
    /// Maximum size of a segment in bytes.
    pub segment_bytes: u64,
    /// `max.message.bytes`. See [`LogSettings::batch_bytes_max`] for the limit that applies.
    pub max_message_bytes: u32,
    /// When records are acknowledged.
    pub durability: Durability,
    /// Assign Scarab ids to records, if this node has a lease for ids.
    pub scarab_ids: bool,
    /// Maintain an index of record keys.
    pub key_index: bool,
    /// Records get the time of the append instead of the producer's timestamp.
    pub log_append_time: bool,
    /// Copies that must be in sync before records are accepted from a producer that waits for all
    /// of them. 0 if the log has no setting of its own. See [`LogSettings::min_in_sync`].
    pub min_in_sync_replicas: u8,
    /// Retention and compaction.
    pub cleanup: CleanupSettings,
    /// The settings that were given for this log, with their values as they were written. Tools that
    /// compare wanted with actual settings need them. Settings without a field are only here.
    pub given: BTreeMap<String, String>,
}

impl Default for LogSettings {
    fn default() -> LogSettings {
        LogSettings {
            segment_bytes: 1_000_000_000,
            max_message_bytes: 1_048_588,
            durability: Durability::Fsync,
            scarab_ids: true,
            key_index: true,
            log_append_time: false,
            min_in_sync_replicas: 0,
            cleanup: CleanupSettings::default(),
            given: BTreeMap::new(),
        }
    }
}

/// Why a setting was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SettingError {
    /// Only the cluster itself sets this key.
    #[error("the setting '{0}' is read-only; the cluster sets it")]
    ReadOnly(String),
    /// The key is unknown.
    #[error("unknown setting '{key}'; known settings are {known}")]
    UnknownKey {
        /// The unknown key.
        key: String,
        /// All known keys.
        known: String,
    },
    /// The value is invalid.
    #[error("'{value}' is not a valid value for '{key}': {expect}")]
    InvalidValue {
        /// The setting.
        key: String,
        /// The rejected value.
        value: String,
        /// Valid values.
        expect: &'static str,
    },
    /// Logs in memory cannot be compacted.
    #[error(
        "'cleanup.policy' is '{policy}', which a log in memory does not support: {COMPACTION_IN_MEMORY}"
    )]
    CompactionInMemory {
        /// The requested policy.
        policy: String,
    },
    /// The other settings do not allow this value of `remote.storage.enable`.
    #[error("'remote.storage.enable' {0}")]
    Tiering(&'static str),
    /// The other settings do not allow `pyralog.iceberg`.
    #[error("'pyralog.iceberg' needs a log with pyralog.durability=fsync that is not compacted")]
    Iceberg,
    /// The change was made without knowledge of a split.
    #[error("the shards of the log were split meanwhile; repeat the change")]
    SplitMeanwhile,
    /// The change was made without knowledge of another one.
    #[error("the settings of the log were changed meanwhile; repeat the change")]
    ChangedMeanwhile,
    /// The change was made without knowledge of a new source.
    #[error("the log has got records of another log meanwhile; repeat the change")]
    SourceAddedMeanwhile,
    /// The durability of a log cannot be changed.
    #[error(
        "'pyralog.durability' is '{from}' and cannot be changed to '{to}': \
         create another log and copy the records"
    )]
    DurabilityFixed {
        /// The durability of the log.
        from: Durability,
        /// The requested durability.
        to: Durability,
    },
}

const COMPACTION_IN_MEMORY: &str = "it keeps only the newest records; use 'delete'";

/// One row of `log describe`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingRow {
    /// The name of the setting.
    pub key: String,
    /// The value as text.
    pub value: String,
    /// True if other values are supported.
    pub settable: bool,
}

/// Kafka's name for [`LogSettings::min_in_sync_replicas`].
pub const MIN_IN_SYNC_REPLICAS: &str = "min.insync.replicas";
const ICEBERG: &str = "pyralog.iceberg";
/// The partitions of `__actors` before its first split. Users cannot set it.
const FIRST_SHARDS: &str = "pyralog.first.shards";
/// The greatest value of `min.insync.replicas`.
const MIN_IN_SYNC_REPLICAS_MAX: u8 = 32;

/// Values of `message.timestamp.type`.
const CREATE_TIME: &str = "CreateTime";
const APPEND_TIME: &str = "LogAppendTime";

impl LogSettings {
    /// Parses and sets one setting, and remembers that it was given.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        if is_reserved(key) {
            return Err(SettingError::ReadOnly(key.to_owned()));
        }
        let value = ignored::shorten(key, value.trim());
        self.set_field(key, value)?;
        self.given.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    /// Checks a value, and sets the field of the setting if it has one.
    fn set_field(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        let invalid = |expect| {
            Err(SettingError::InvalidValue { key: key.to_owned(), value: value.to_owned(), expect })
        };
        match key {
            _ if value.len() > ignored::value_bytes_max(key) => {
                return invalid("a text of at most 1000 bytes");
            }
            "segment.bytes" => match value.parse() {
                Ok(bytes @ 65_536..=4_000_000_000) => self.segment_bytes = bytes,
                _ => return invalid("a number of bytes from 65536 to 4000000000"),
            },
            "max.message.bytes" => match value.parse() {
                Ok(bytes @ 0..=2_147_483_647) => self.max_message_bytes = bytes,
                _ => return invalid("a number of bytes from 0 to 2147483647"),
            },
            "pyralog.durability" => match value.parse() {
                Ok(durability) => self.durability = durability,
                Err(()) => return invalid("'fsync', 'page-cache' or 'memory'"),
            },
            "scarab.ids" => match parse_boolean(value) {
                Some(ids) => self.scarab_ids = ids,
                None => return invalid("'true' or 'false'"),
            },
            "message.timestamp.type" => match value {
                CREATE_TIME => self.log_append_time = false,
                APPEND_TIME => self.log_append_time = true,
                _ => return invalid("'CreateTime' or 'LogAppendTime'"),
            },
            MIN_IN_SYNC_REPLICAS => match value.parse() {
                Ok(replicas @ 1..=MIN_IN_SYNC_REPLICAS_MAX) => self.min_in_sync_replicas = replicas,
                _ => return invalid("a number from 1 to the number of copies, at most 32"),
            },
            ICEBERG if parse_boolean(value).is_none() => return invalid("'true' or 'false'"),
            FIRST_SHARDS if !matches!(value.parse(), Ok(1..=u32::MAX)) => {
                return invalid("a positive number");
            }
            ICEBERG | FIRST_SHARDS => {}
            "pyralog.keys" => match parse_boolean(value) {
                Some(keys) => self.key_index = keys,
                None => return invalid("'true' or 'false'"),
            },
            _ => return self.set_other(key, value),
        }
        Ok(())
    }

    fn set_other(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        let invalid = |expect| {
            Err(SettingError::InvalidValue { key: key.to_owned(), value: value.to_owned(), expect })
        };
        if let Some(setting) = CLEANUP_KEYS.iter().find(|setting| setting.key == key) {
            return match (setting.parse)(value) {
                Some(number) => {
                    (setting.set)(&mut self.cleanup, number);
                    Ok(())
                }
                None => invalid(setting.expect),
            };
        }
        match timestamps::validate(key, value)
            .or_else(|| schemas::validate(key, value))
            .or_else(|| sources::validate(key, value))
            .or_else(|| marks::validate(key, value))
            .or_else(|| key_order::validate(key, value))
            .or_else(|| ignored::validate(key, value))
        {
            Some(Ok(())) => Ok(()),
            Some(Err(expect)) => invalid(expect),
            None => Err(SettingError::UnknownKey { key: key.to_owned(), known: known_keys() }),
        }
    }

    /// True if a log can have a setting with this key.
    pub fn is_key(key: &str) -> bool {
        !matches!(LogSettings::default().set_field(key, ""), Err(SettingError::UnknownKey { .. }))
    }

    /// The largest batch that the log accepts, in bytes.
    pub fn batch_bytes_max(&self) -> u32 {
        self.max_message_bytes.min(LOG_BATCH_BYTES_MAX)
    }

    /// Checks that the settings are compatible with each other.
    ///
    /// # Errors
    /// `CompactionInMemory`, `Tiering`, `Iceberg`.
    pub fn validate(&self) -> Result<(), SettingError> {
        self.validate_tiering()?;
        if self.is_iceberg_table() && !self.allows_column_files() {
            return Err(SettingError::Iceberg);
        }
        match self.durability == Durability::Memory && self.cleanup.policy.compacts() {
            true => {
                Err(SettingError::CompactionInMemory { policy: self.cleanup.policy.to_string() })
            }
            false => Ok(()),
        }
    }

    /// Checks that a log with the settings `present` can change to these settings.
    ///
    /// # Errors
    /// `DurabilityFixed`, `SplitMeanwhile`, `ChangedMeanwhile`, `SourceAddedMeanwhile`, and the errors of `validate`.
    pub fn validate_change(&self, present: &LogSettings) -> Result<(), SettingError> {
        let (from, to) = (present.durability, self.durability);
        if from != to {
            return Err(SettingError::DurabilityFixed { from, to });
        }
        if present.first_shards().is_some_and(|first| self.first_shards() != Some(first)) {
            return Err(SettingError::SplitMeanwhile);
        }
        if !present.sources().all(|source| self.sources().any(|kept| kept == source)) {
            return Err(SettingError::SourceAddedMeanwhile);
        }
        if !self.can_succeed(present) {
            return Err(SettingError::ChangedMeanwhile);
        }
        if present.is_tiered() && !self.is_tiered() {
            return Err(SettingError::Tiering(
                "cannot be turned off, because old records are only in the bucket; to keep all new \
                 records on the disks, set local.retention.ms and local.retention.bytes to -1",
            ));
        }
        self.validate()
    }

    /// True if committed records never change, so that a copy of them in columns stays right.
    pub fn allows_column_files(&self) -> bool {
        self.durability == Durability::Fsync && !self.cleanup.policy.compacts()
    }

    /// True if the column files are published as an Iceberg table.
    pub fn is_iceberg_table(&self) -> bool {
        self.is_on(ICEBERG)
    }

    /// True if `pyralog.iceberg` has any value. Releases before feature level 6 do not know the key.
    pub fn has_iceberg_setting(&self) -> bool {
        self.given.contains_key(ICEBERG)
    }

    /// The number of partitions before the first split, if the log has shards that were split.
    pub fn first_shards(&self) -> Option<u32> {
        self.given.get(FIRST_SHARDS)?.parse().ok()
    }

    /// Stores the number of partitions before the first split.
    pub fn set_first_shards(&mut self, shards: u32) {
        self.given.insert(FIRST_SHARDS.to_owned(), shards.to_string());
    }

    /// True if the log has a key index. Logs in memory have none.
    pub fn has_key_index(&self) -> bool {
        self.key_index && self.durability != Durability::Memory
    }

    /// The minimum that applies to a partition with this number of replicas. Without a setting, it
    /// is 2 from three replicas on, and otherwise 1. It never exceeds the number of replicas.
    pub fn min_in_sync(&self, replicas: usize) -> usize {
        match self.min_in_sync_replicas {
            0 if replicas >= 3 => 2,
            configured => usize::from(configured).min(replicas).max(1),
        }
    }

    /// Resets one setting to its value in `defaults`.
    ///
    /// # Errors
    /// `UnknownKey` or `ReadOnly`.
    pub fn reset(&mut self, key: &str, defaults: &LogSettings) -> Result<(), SettingError> {
        match defaults.rows().into_iter().find(|row| row.key == key) {
            // The row cannot express that there is no setting.
            Some(_) if key == MIN_IN_SYNC_REPLICAS => {
                self.min_in_sync_replicas = defaults.min_in_sync_replicas;
            }
            Some(row) => self.set_field(key, &row.value)?,
            None if is_reserved(key) => return Err(SettingError::ReadOnly(key.to_owned())),
            None if LogSettings::is_key(key) => {}
            None => {
                return Err(SettingError::UnknownKey { key: key.to_owned(), known: known_keys() });
            }
        }
        self.given.remove(key);
        Ok(())
    }

    fn timestamp_type(&self) -> &'static str {
        if self.log_append_time { APPEND_TIME } else { CREATE_TIME }
    }

    /// All settings with their values, sorted by key. Ignored settings are included only if
    /// they were set, except `compression.type`, which is always included.
    pub fn rows(&self) -> Vec<SettingRow> {
        self.rows_for_replicas(usize::from(MIN_IN_SYNC_REPLICAS_MAX))
    }

    /// Like `rows`, with the `min.insync.replicas` that applies to this number of replicas.
    pub fn rows_for_replicas(&self, replicas: usize) -> Vec<SettingRow> {
        let row = |key: &str, value: String| SettingRow { key: key.into(), value, settable: true };
        let mut rows = vec![
            row("segment.bytes", self.segment_bytes.to_string()),
            row("max.message.bytes", self.max_message_bytes.to_string()),
            row("message.timestamp.type", self.timestamp_type().to_owned()),
            row("pyralog.durability", self.durability.to_string()),
            row("pyralog.keys", self.key_index.to_string()),
            row("scarab.ids", self.scarab_ids.to_string()),
            row(MIN_IN_SYNC_REPLICAS, self.min_in_sync(replicas).to_string()),
        ];
        let format_value = |key: &cleanup::CleanupKey| (key.format)((key.get)(&self.cleanup));
        rows.extend(CLEANUP_KEYS.iter().map(|key| row(key.key, format_value(key))));
        rows.extend(self.timestamp_limits().rows().map(|(key, ms)| row(key, ms.to_string())));
        let is_listed = |rows: &[SettingRow], key: &str| rows.iter().any(|row| row.key == key);
        for (key, value) in &self.given {
            if !is_listed(&rows, key) && !marks::KEYS.contains(&key.as_str()) {
                rows.push(SettingRow { settable: !is_reserved(key), ..row(key, value.clone()) });
            }
        }
        if !is_listed(&rows, "compression.type") {
            rows.push(row("compression.type", COMPRESSION_DEFAULT.to_owned()));
        }
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        rows
    }
}

/// True for a setting that only the cluster itself sets.
fn is_reserved(key: &str) -> bool {
    [FIRST_SHARDS, schemas::REGISTRY, sources::SOURCES].contains(&key) || marks::KEYS.contains(&key)
}

fn known_keys() -> String {
    let rows = LogSettings::default().rows();
    rows.iter().map(|row| row.key.as_str()).collect::<Vec<_>>().join(", ")
}

/// Parses `true` or `false` in any letter case, as Kafka does.
fn parse_boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}
