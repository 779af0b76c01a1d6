//! What SQL and Batuta programs need from each other: values, functions, tables, and results that
//! are collected in memory. This crate does not know the language.

use crate::ResultStream;
use crate::result_encoder::Cells;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int64Type, TimeUnit, TimestampMillisecondType, UInt64Type,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::util::display::array_value_to_string;
use futures::future::BoxFuture;
use pyralog_model::{ApiError, ErrorCode};
use std::borrow::Cow;
use std::sync::Arc;

/// One value of a parameter, an argument or a cell.
#[derive(Debug, Clone, PartialEq)]
pub enum SqlScalar<'a> {
    /// `NULL`.
    Null,
    /// A `BOOLEAN`.
    Boolean(bool),
    /// An integer. In a result also a timestamp, in milliseconds since 1970.
    Integer(i128),
    /// A `DOUBLE`.
    Float(f64),
    /// The digits of a decimal.
    Decimal(String),
    /// A `TEXT`.
    Text(Cow<'a, str>),
    /// A `BYTEA`.
    Bytes(Cow<'a, [u8]>),
    /// A value of any other type, as the JSON API encodes it. As a parameter it is text.
    Json(String),
}

/// The type of an argument or of the result of a program's function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SqlScalarType {
    /// `BOOLEAN`.
    Boolean,
    /// `BIGINT`.
    Integer,
    /// `DOUBLE`.
    Float,
    /// `TEXT`.
    Text,
    /// `BYTEA`.
    Bytes,
}

/// A SQL function that a program defines. Its result depends only on its arguments.
pub trait ProgramFunction: Send + Sync {
    /// The name in SQL, such as `shop.net`.
    fn name(&self) -> &str;

    /// The program that defines it.
    fn program(&self) -> &str;

    /// The types of the arguments, and the type of the result.
    fn types(&self) -> (Vec<SqlScalarType>, SqlScalarType);

    /// Prepares the calls for one batch of rows.
    fn open(&self) -> ProgramFunctionCalls<'_>;
}

/// Computes the result for the arguments of one row.
pub type ProgramFunctionCalls<'a> =
    Box<dyn FnMut(&[SqlScalar<'_>]) -> Result<SqlScalar<'static>, ApiError> + 'a>;

/// A system table about programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramTable {
    /// `sys.programs`.
    Programs,
    /// `sys.processes`.
    Processes,
}

/// The programs of the cluster, as SQL sees them.
pub trait ProgramFunctions: Send + Sync {
    /// The functions of all running programs. A query keeps those that it began with.
    fn functions(&self) -> Vec<Arc<dyn ProgramFunction>>;

    /// The rows of a table, as JSON objects with a field for each column.
    fn rows(
        &self,
        table: ProgramTable,
    ) -> BoxFuture<'static, Result<Vec<serde_json::Value>, ApiError>>;
}

/// A whole result in memory.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CollectedRows {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// A cell for each column.
    pub rows: Vec<Vec<SqlScalar<'static>>>,
}

impl CollectedRows {
    /// Reads a result to its end.
    ///
    /// # Errors
    /// The query failed, or its result exceeds a limit.
    pub async fn collect(
        mut result: ResultStream,
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<CollectedRows, ApiError> {
        let columns = result.schema().fields().iter().map(|field| field.name().clone()).collect();
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let too_large = |limit: String| {
            let message = format!("the result has more than {limit}; add a LIMIT, or aggregate");
            // Not `QueryFailed`: a trigger would blame its record for that.
            ApiError::new(ErrorCode::ProgramFault, message)
        };
        while let Some(batch) = result.next().await {
            let (batch, first) = (batch?, rows.len());
            if first + batch.num_rows() > rows_max {
                return Err(too_large(format!("{rows_max} rows")));
            }
            rows.resize_with(first + batch.num_rows(), Vec::new);
            for column in batch.columns() {
                let column = with_scalar_type(column)?;
                for (index, row) in rows[first..].iter_mut().enumerate() {
                    let cell = scalar_at(&column, index)?;
                    bytes += cell.bytes();
                    if bytes > bytes_max {
                        return Err(too_large(format!("{} MiB", bytes_max >> 20)));
                    }
                    row.push(cell.into_owned());
                }
            }
        }
        Ok(CollectedRows { columns, rows })
    }
}

impl SqlScalar<'_> {
    pub(crate) fn bytes(&self) -> usize {
        8 + match self {
            SqlScalar::Text(text) => text.len(),
            SqlScalar::Bytes(bytes) => bytes.len(),
            SqlScalar::Decimal(text) | SqlScalar::Json(text) => text.len(),
            _ => 0,
        }
    }

    fn into_owned(self) -> SqlScalar<'static> {
        match self {
            SqlScalar::Null => SqlScalar::Null,
            SqlScalar::Boolean(value) => SqlScalar::Boolean(value),
            SqlScalar::Integer(value) => SqlScalar::Integer(value),
            SqlScalar::Float(value) => SqlScalar::Float(value),
            SqlScalar::Decimal(digits) => SqlScalar::Decimal(digits),
            SqlScalar::Text(text) => SqlScalar::Text(Cow::Owned(text.into_owned())),
            SqlScalar::Bytes(bytes) => SqlScalar::Bytes(Cow::Owned(bytes.into_owned())),
            SqlScalar::Json(text) => SqlScalar::Json(text),
        }
    }
}

/// Converts a column to the nearest type that `scalar_at` reads directly.
fn with_scalar_type(column: &ArrayRef) -> Result<ArrayRef, ApiError> {
    let target = match column.data_type() {
        DataType::UInt64 => DataType::UInt64,
        kind if kind.is_integer() => DataType::Int64,
        kind if kind.is_floating() => DataType::Float64,
        DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Millisecond, zone.clone()),
        DataType::LargeUtf8 => DataType::Utf8View,
        DataType::LargeBinary | DataType::FixedSizeBinary(_) => DataType::Binary,
        kind => kind.clone(),
    };
    cast(column, &target).map_err(|error| ApiError::new(ErrorCode::QueryFailed, error.to_string()))
}

/// The cell of a row.
pub(crate) fn scalar_at(column: &ArrayRef, row: usize) -> Result<SqlScalar<'_>, ApiError> {
    Ok(match column.data_type() {
        _ if column.is_null(row) => SqlScalar::Null,
        DataType::Null => SqlScalar::Null,
        DataType::Boolean => SqlScalar::Boolean(column.as_boolean().value(row)),
        DataType::Int64 => SqlScalar::Integer(column.as_primitive::<Int64Type>().value(row).into()),
        DataType::UInt64 => {
            SqlScalar::Integer(column.as_primitive::<UInt64Type>().value(row).into())
        }
        DataType::Float64 => SqlScalar::Float(column.as_primitive::<Float64Type>().value(row)),
        DataType::Timestamp(TimeUnit::Millisecond, _) => {
            SqlScalar::Integer(column.as_primitive::<TimestampMillisecondType>().value(row).into())
        }
        DataType::Utf8 => SqlScalar::Text(column.as_string::<i32>().value(row).into()),
        DataType::Utf8View => SqlScalar::Text(column.as_string_view().value(row).into()),
        DataType::Binary => SqlScalar::Bytes(column.as_binary::<i32>().value(row).into()),
        DataType::BinaryView => SqlScalar::Bytes(column.as_binary_view().value(row).into()),
        kind if kind.is_numeric() => {
            let failed =
                |error: ArrowError| ApiError::new(ErrorCode::QueryFailed, error.to_string());
            SqlScalar::Decimal(array_value_to_string(column, row).map_err(failed)?)
        }
        _ => {
            let mut json = Vec::new();
            Cells::of(column.as_ref())?.write_json(&mut json, row)?;
            SqlScalar::Json(String::from_utf8_lossy(&json).into_owned())
        }
    })
}
