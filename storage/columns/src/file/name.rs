//! The name of a column file says what it has. So a listing of a folder or a bucket needs no index.

use crc_fast::{CrcAlgorithm, checksum};
use pyralog_model::{LeaderEpoch, LogNumber, LogSettings, Schema};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Raise it when the format changes, or when a value is decoded in another way.
const VERSION: u32 = 1;
/// Like `VERSION`, for a change that concerns only the values with a schema in the registry.
const REGISTRY_VERSION: u32 = 3;

/// The name of a column file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnFileName {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
    /// The number of rows. Markers and aborted records have none.
    pub rows: u64,
    /// The leader epoch in which the file was built.
    pub epoch: LeaderEpoch,
    /// See [`columns_fingerprint`].
    pub fingerprint: u64,
    /// The CRC-32C of the footer and the bytes after it.
    pub checksum: u32,
    /// A file that is not full is later replaced by a longer one.
    pub is_full: bool,
}

/// Identifies all that decides the rows of some records. `registry` is the log `_schemas`.
pub fn columns_fingerprint(
    schema: &Schema,
    settings: &LogSettings,
    registry: Option<LogNumber>,
) -> u64 {
    let mut registry =
        registry.map_or("0".to_owned(), |log| format!("{}.{REGISTRY_VERSION}", log.0));
    registry.extend(
        settings
            .schema_id()
            .map(|id| format!(".{id}.{}", settings.schema_message().unwrap_or_default())),
    );
    let text = format!("{VERSION} {registry} {schema}");
    checksum(CrcAlgorithm::Crc64Nvme, text.as_bytes())
}

impl ColumnFileName {
    /// `None` for the name of any other file.
    pub fn parse(text: &str) -> Option<ColumnFileName> {
        let mut parts = text.split('-');
        let name = ColumnFileName {
            from: parts.next()?.parse().ok()?,
            to: parts.next()?.parse().ok()?,
            rows: parts.next()?.parse().ok()?,
            epoch: LeaderEpoch(parts.next()?.parse().ok()?),
            fingerprint: u64::from_str_radix(parts.next()?, 16).ok()?,
            checksum: u32::from_str_radix(parts.next()?, 16).ok()?,
            is_full: parts.next()? == "full.parquet",
        };
        (name.from < name.to && name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for ColumnFileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ColumnFileName {
            from,
            to,
            rows,
            epoch: LeaderEpoch(epoch),
            fingerprint,
            checksum,
            is_full,
        } = self;
        let size = if *is_full { "full" } else { "short" };
        write!(
            f,
            "{from:020}-{to:020}-{rows}-{epoch}-{fingerprint:016x}-{checksum:08x}-{size}.parquet"
        )
    }
}
