//! Records as Arrow columns, without a query engine. SQL reads logs with it, and `pyralog produce` asks
//! it which values a column takes.
//!
//! - `table`: the columns of a log.
//! - `decode`: turns records and their JSON into these columns.
//! - `warnings`: the values that did not fit.

mod decode;
mod table;
mod warnings;

pub use decode::time::local_offset_seconds;
pub use decode::{
    BatchRecordFields, JsonValue, RowDecoder, column_accepts, is_doubtful_time, json_field,
};
pub use table::{SystemColumn, UTC, table_schema};
pub use warnings::{QueryWarnings, Tally, WarningSubject};
