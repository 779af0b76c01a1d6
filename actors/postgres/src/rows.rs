//! Encodes the rows of a batch in PostgreSQL's text or binary form.

mod copy;
mod text;

pub(crate) use copy::CopyWriter;

use crate::encoding::ClientEncoding;
use crate::error::{DATA_EXCEPTION, SqlError, SqlResult};
use crate::numeric;
use crate::requests::Formats;
use crate::responses::{Responses, with_length};
use arrow::array::timezone::Tz;
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray, RecordBatch, StringArray};
use arrow::buffer::{NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{
    DataType, Date32Type, DurationMicrosecondType, Float32Type, Float64Type, Int64Type,
    IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType,
};
use bytes::BufMut;
use pyralog_query::{PostgresScalar, PostgresType, json_texts};
use std::ops::Range;

/// PostgreSQL counts from the year 2000.
pub(crate) const EPOCH_DAYS: i32 = 10_957;
pub(crate) const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * MICROS_PER_DAY;
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// The columns of a batch, converted to the types in which they are sent.
pub(crate) struct RowEncoder(Vec<Column>);

/// The kind of message that carries a row.
pub(crate) enum RowForm<'a> {
    DataRow(&'a Formats),
    Copy(&'a mut CopyWriter),
}

struct Column {
    kind: PostgresType,
    nulls: Option<NullBuffer>,
    values: Values,
}

enum Values {
    Boolean(BooleanArray),
    Integer(ScalarBuffer<i64>),
    Real(ScalarBuffer<f32>),
    Double(ScalarBuffer<f64>),
    Numeric(StringArray),
    Text(StringArray),
    Bytes(BinaryArray),
    Date(ScalarBuffer<i32>),
    /// In microseconds, like a timestamp.
    Time(ScalarBuffer<i64>),
    Timestamp(ScalarBuffer<i64>, Option<Tz>),
    Interval(ScalarBuffer<IntervalMonthDayNano>),
    Array(OffsetBuffer<i32>, Box<Column>),
}

impl RowEncoder {
    pub(crate) fn new(batch: &RecordBatch) -> SqlResult<RowEncoder> {
        batch.columns().iter().map(Column::new).collect::<SqlResult<_>>().map(RowEncoder)
    }

    /// Writes a whole row, or nothing.
    pub(crate) fn write(
        &self,
        out: &mut Responses,
        row: usize,
        form: &mut RowForm<'_>,
    ) -> SqlResult<()> {
        let (start, encoding) = (out.bytes.len(), out.encoding);
        encoding.check(self.0.iter().flat_map(|column| column.texts(row)))?;
        let written = match form {
            RowForm::DataRow(formats) => out.message(b'D', |body| {
                self.write_values(body, row, encoding, |at| formats.is_binary(at))
            }),
            RowForm::Copy(writer) => {
                out.message(b'd', |body| writer.write(self, row, body, encoding))
            }
        };
        written.ok_or_else(|| {
            out.bytes.truncate(start);
            SqlError::new(DATA_EXCEPTION, "a time is beyond the calendar; cast it to BIGINT")
        })
    }

    /// True if a text has a zero byte, which PostgreSQL never sends.
    pub(crate) fn has_zero_byte(&self) -> bool {
        self.0.iter().any(|column| match &column.values {
            Values::Text(texts) => {
                texts.value_data().contains(&0)
                    && texts.iter().flatten().any(|it| it.contains('\0'))
            }
            _ => false,
        })
    }

    fn write_values(
        &self,
        body: &mut Vec<u8>,
        row: usize,
        encoding: ClientEncoding,
        is_binary: impl Fn(usize) -> bool,
    ) -> Option<()> {
        body.put_u16(self.0.len() as u16);
        self.0
            .iter()
            .enumerate()
            .try_for_each(|(at, column)| column.write(body, row, is_binary(at), encoding))
    }
}

impl Column {
    fn new(array: &ArrayRef) -> SqlResult<Column> {
        let kind = PostgresType::of(array.data_type());
        let cast = |to| {
            cast_with_options(array, &to, &CastOptions { safe: false, ..CastOptions::default() })
        };
        let values = match (array.data_type(), kind.scalar) {
            (DataType::Dictionary(_, values), _) => {
                return Column::new(&cast(DataType::clone(values))?);
            }
            (
                DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _),
                _,
            ) if kind.is_array => {
                let (_, offsets, items, _) =
                    cast(DataType::List(item.clone()))?.as_list::<i32>().clone().into_parts();
                Values::Array(offsets, Box::new(Column::new(&items)?))
            }
            (DataType::Timestamp(_, zone), _) => {
                let times = cast(DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))?;
                let zone = zone.as_deref().map(str::parse).transpose()?;
                Values::Timestamp(
                    times.as_primitive::<TimestampMicrosecondType>().values().clone(),
                    zone,
                )
            }
            (_, PostgresScalar::Boolean) => Values::Boolean(array.as_boolean().clone()),
            (_, PostgresScalar::SmallInt | PostgresScalar::Integer | PostgresScalar::BigInt) => {
                Values::Integer(cast(DataType::Int64)?.as_primitive::<Int64Type>().values().clone())
            }
            (_, PostgresScalar::Real) => Values::Real(
                cast(DataType::Float32)?.as_primitive::<Float32Type>().values().clone(),
            ),
            (_, PostgresScalar::Double) => {
                Values::Double(array.as_primitive::<Float64Type>().values().clone())
            }
            (_, PostgresScalar::Numeric) => {
                Values::Numeric(cast(DataType::Utf8)?.as_string().clone())
            }
            (_, PostgresScalar::Bytes) => {
                Values::Bytes(cast(DataType::Binary)?.as_binary().clone())
            }
            (_, PostgresScalar::Date) => {
                Values::Date(cast(DataType::Date32)?.as_primitive::<Date32Type>().values().clone())
            }
            (_, PostgresScalar::Time) => {
                let times = cast(DataType::Time64(TimeUnit::Microsecond))?;
                Values::Time(times.as_primitive::<Time64MicrosecondType>().values().clone())
            }
            // As in PostgreSQL, a difference of times has days.
            (DataType::Duration(_), _) => {
                let micros = cast(DataType::Duration(TimeUnit::Microsecond))?;
                let split = |micros: &i64| {
                    IntervalMonthDayNano::new(
                        0,
                        (micros / MICROS_PER_DAY) as i32,
                        micros % MICROS_PER_DAY * 1_000,
                    )
                };
                Values::Interval(
                    micros
                        .as_primitive::<DurationMicrosecondType>()
                        .values()
                        .iter()
                        .map(split)
                        .collect(),
                )
            }
            (_, PostgresScalar::Interval) => {
                let intervals = cast(DataType::Interval(IntervalUnit::MonthDayNano))?;
                Values::Interval(
                    intervals.as_primitive::<IntervalMonthDayNanoType>().values().clone(),
                )
            }
            (_, PostgresScalar::Json) => Values::Text(json_texts(array)?),
            _ => Values::Text(cast(DataType::Utf8)?.as_string().clone()),
        };
        Ok(Column { kind, nulls: array.logical_nulls(), values })
    }

    fn texts(&self, row: usize) -> Vec<&str> {
        match &self.values {
            _ if self.is_null(row) => Vec::new(),
            Values::Text(texts) => vec![texts.value(row)],
            Values::Array(offsets, items) => {
                item_rows(offsets, row).flat_map(|it| items.texts(it)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    /// Writes a value with its length. Returns `None` for a time beyond the calendar.
    fn write(
        &self,
        out: &mut Vec<u8>,
        row: usize,
        is_binary: bool,
        encoding: ClientEncoding,
    ) -> Option<()> {
        if self.is_null(row) {
            out.put_i32(-1);
            return Some(());
        }
        with_length(out, 0, |out| {
            if is_binary {
                return self.write_binary(out, row, encoding);
            }
            let start = out.len();
            self.write_text(out, row).map(|()| encoding.encode(out, start))
        })
    }

    fn write_binary(&self, out: &mut Vec<u8>, row: usize, encoding: ClientEncoding) -> Option<()> {
        match &self.values {
            Values::Boolean(values) => out.push(values.value(row).into()),
            Values::Integer(values) => out.put_int(values[row], self.kind.bytes() as usize),
            Values::Real(values) => out.put_f32(values[row]),
            Values::Double(values) => out.put_f64(values[row]),
            Values::Numeric(values) => numeric::write_binary(out, values.value(row)),
            Values::Text(values) => {
                let start = out.len();
                out.extend(values.value(row).as_bytes());
                encoding.encode(out, start);
            }
            Values::Bytes(values) => out.extend(values.value(row)),
            Values::Date(values) => out.put_i32(values[row].checked_sub(EPOCH_DAYS)?),
            Values::Time(values) => out.put_i64(values[row]),
            Values::Timestamp(values, _) => out.put_i64(values[row].checked_sub(EPOCH_MICROS)?),
            Values::Interval(values) => {
                out.put_i64(values[row].nanoseconds / 1_000);
                out.put_i32(values[row].days);
                out.put_i32(values[row].months);
            }
            Values::Array(offsets, items) => {
                let mut rows = item_rows(offsets, row);
                let (dimensions, has_nulls) =
                    (usize::from(!rows.is_empty()), rows.clone().any(|row| items.is_null(row)));
                // A dimension has its length and its first index.
                let header =
                    [dimensions as u32, has_nulls.into(), items.kind.oid(), rows.len() as u32, 1];
                header[..3 + 2 * dimensions].iter().for_each(|field| out.put_u32(*field));
                rows.try_for_each(|row| items.write(out, row, true, encoding))?;
            }
        }
        Some(())
    }
}

fn item_rows(offsets: &OffsetBuffer<i32>, row: usize) -> Range<usize> {
    offsets[row] as usize..offsets[row + 1] as usize
}
