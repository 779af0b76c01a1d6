//! Column files: Parquet copies of a range of offsets in one partition, without `_value`.
//!
//! ```text
//!   name    from-to-rows-epoch-fingerprint-checksum-full.parquet
//!                                              │ CRC-32C
//!   bytes   "PAR1" │ row group │ row group │ footer │ length │ "PAR1"
//!                        ▲ CRC-32C of each     │
//!                        └──── column chunk ───┘ key `pyralog.groups`, JSON
//! ```
//!
//! The `parquet` crate writes no checksums, so the name and the footer have them. The version of the
//! format is a part of the fingerprint. A file with another fingerprint is built again, not read.
//!
//! Version 1 is the first.

mod metrics;
mod name;
mod reader;
mod stored_types;
#[cfg(test)]
mod tests;
mod writer;

pub use metrics::ColumnMetrics;
pub use name::{ColumnFileName, columns_fingerprint};
pub use reader::{ColumnFileFooter, RowGroupRead};
pub use stored_types::stored_columns;
pub(crate) use stored_types::stored_schema;
pub use writer::ColumnFileWriter;

use crate::warnings::{Tally, WarningSubject};
use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

const GROUPS_KEY: &str = "pyralog.groups";
const SCHEMAS_KEY: &str = "pyralog.schemas";
/// The length of the footer and the magic bytes.
const TRAILER_BYTES: usize = 8;

/// What the footer says about a row group, in addition to Parquet's own metadata.
#[derive(Debug, Default, Serialize, Deserialize)]
struct RowGroupFacts {
    /// From the offset of the first row to that after the last row.
    offsets: Range<u64>,
    /// One for each column chunk.
    checksums: Vec<u32>,
    /// The memory of each column after decoding.
    decoded_bytes: Vec<usize>,
    /// A `_timestamp` did not fit into 64 bits of microseconds.
    has_clamped_timestamp: bool,
    /// By the positions of the columns of floats. Files from before release 0.4 have none.
    #[serde(default)]
    floats: BTreeMap<usize, metrics::FloatFacts>,
    warnings: Vec<(WarningSubject, Tally)>,
}

fn damaged(cause: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::StorageCorrupt, format!("a column file is damaged: {cause}"))
}
