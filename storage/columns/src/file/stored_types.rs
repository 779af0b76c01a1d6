//! The columns of a file. They have Iceberg's types and field ids, so the files can be an Iceberg table.

use crate::table::{SystemColumn, UTC, header_fields, table_schema};
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{
    DataType, Field, Int64Type, Schema, SchemaRef, TimeUnit, TimestampMicrosecondType,
    TimestampMillisecondType, UInt64Type,
};
use arrow::error::ArrowError;
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use std::sync::Arc;

const VALUE: usize = SystemColumn::Value as usize;
/// The field id of a header. Its key and its value have the next ones.
const HEADER_ID: usize = 9;
/// The field id of the first column of a log's schema.
const FIRST_OWN_ID: usize = 101;

/// The positions in the table of the columns that a file has.
pub fn stored_columns(schema: &pyralog_model::Schema) -> Vec<usize> {
    (0..SystemColumn::ALL.len() + schema.columns.len()).filter(|column| *column != VALUE).collect()
}

/// The position in a file of a column of the table.
pub(super) fn stored_position(column: usize) -> Option<usize> {
    (column != VALUE).then(|| column - usize::from(column > VALUE))
}

pub(crate) fn stored_schema(schema: &pyralog_model::Schema) -> SchemaRef {
    let table = table_schema(Some(schema));
    let stored = |column: usize| {
        let id = column
            .checked_sub(SystemColumn::ALL.len())
            .map_or(column + 1, |own| FIRST_OWN_ID + own);
        let field = table.field(column);
        let stored = field.clone().with_data_type(stored_type(field.data_type()));
        // Iceberg reserves the name `_partition`.
        with_id(
            if column == SystemColumn::Partition as usize {
                stored.with_name("_log_partition")
            } else {
                stored
            },
            id,
        )
    };
    Arc::new(Schema::new(stored_columns(schema).into_iter().map(stored).collect::<Vec<_>>()))
}

fn stored_type(of: &DataType) -> DataType {
    match of {
        DataType::Int16 => DataType::Int32,
        DataType::UInt64 => DataType::Int64,
        DataType::Timestamp(TimeUnit::Millisecond, _) => {
            DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into()))
        }
        DataType::List(_) => {
            let fields = header_fields();
            let fields = fields
                .iter()
                .zip(HEADER_ID + 1..)
                .map(|(field, id)| with_id(Field::clone(field), id));
            let header = Field::new("element", DataType::Struct(fields.collect()), false);
            DataType::List(Arc::new(with_id(header, HEADER_ID)))
        }
        other => other.clone(),
    }
}

fn with_id(field: Field, id: usize) -> Field {
    let metadata: std::collections::HashMap<_, _> =
        [(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())].into();
    field.with_metadata(metadata)
}

/// Converts a column from its type in the table to its type in a file, or back.
pub(super) fn convert(column: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    Ok(match (column.data_type(), to) {
        (from, to) if from == to => Arc::clone(column),
        (DataType::UInt64, _) => {
            Arc::new(column.as_primitive::<UInt64Type>().unary::<_, Int64Type>(u64::cast_signed))
        }
        (_, DataType::UInt64) => {
            Arc::new(column.as_primitive::<Int64Type>().unary::<_, UInt64Type>(i64::cast_unsigned))
        }
        (DataType::Timestamp(TimeUnit::Millisecond, _), _) => {
            let times = column.as_primitive::<TimestampMillisecondType>();
            Arc::new(
                times
                    .unary::<_, TimestampMicrosecondType>(|ms| ms.saturating_mul(1_000))
                    .with_timezone(UTC),
            )
        }
        _ => cast(column, to)?,
    })
}
