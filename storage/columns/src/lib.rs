//! Records as Arrow columns, without a query engine. SQL reads logs with it, and `pyralog produce` asks
//! it which values a column takes.
//!
//! - `table`: the columns of a log.
//! - `decode`: turns records and their JSON into these columns. `pyralog-schemas` converts other formats first.
//! - `warnings`: the values that did not fit.
//! - `file`: stores these columns in Parquet. `iceberg` describes such files as a table.

mod decode;
mod file;
mod iceberg;
mod table;
mod warnings;

pub use decode::time::local_offset_seconds;
pub use decode::{
    BatchRecordFields, JsonValue, RowDecoder, column_accepts, is_doubtful_time, json_field,
};
pub use file::{
    ColumnFileFooter, ColumnFileName, ColumnFileWriter, ColumnMetrics, RowGroupRead,
    columns_fingerprint, stored_columns,
};
pub use iceberg::{
    CutFiles, IcebergChange, IcebergDataFile, IcebergFiles, IcebergTable, PartitionCut,
};
pub use pyralog_schemas::{ReadValue, SchemaRegistry, UsedSchemas, ValueReader};
pub use table::{SystemColumn, UTC, has_text_views, table_schema, with_text_views};
pub use warnings::{QueryWarnings, Tally, WarningSubject};
