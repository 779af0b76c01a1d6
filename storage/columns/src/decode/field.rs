//! Converts one JSON field to the type of its column.
//!
//! | JSON | becomes |
//! |---|---|
//! | a string | the value that the column's type parses from it |
//! | a number | a number, if the type holds it exactly (`3.0` is 3); in a TIMESTAMP or a DATE, what `time_numbers` reads; in a TEXT, its digits |
//! | `true`, `false` | a BOOLEAN, or the word in a TEXT |
//! | an object, an array | its JSON, in a TEXT |
//! | `null`, a missing field | NULL |
//!
//! Any other combination becomes NULL and is counted. Producers can write anything, and one
//! unexpected field must not stop a query over a million other records.

use super::decimal::ExactDecimal;
use super::{time, time_numbers};
use crate::table::UTC;
use arrow::array::{
    ArrayRef, ArrowPrimitiveType, BooleanBuilder, Date32Builder, Decimal128Builder, Float32Builder,
    Float64Builder, Int16Builder, Int32Builder, Int64Builder, PrimitiveBuilder, StringBuilder,
    TimestampMicrosecondBuilder,
};
use pyralog_model::ColumnKind;
use std::borrow::Cow;
use std::str::FromStr;
use std::sync::Arc;

/// Collects the values of one column.
pub(super) enum FieldBuilder {
    Boolean(BooleanBuilder),
    SmallInt(Int16Builder),
    Integer(Int32Builder),
    BigInt(Int64Builder),
    Real(Float32Builder),
    Double(Float64Builder),
    Text(StringBuilder),
    Date(Date32Builder),
    Timestamp(TimestampMicrosecondBuilder),
    Decimal { builder: Decimal128Builder, precision: u8, scale: u8 },
}

/// How well a field fits its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldFit {
    Fits,
    /// It is a number that may have another unit than the one in which it was read.
    Doubtful,
    /// It has become NULL.
    Unfit,
}

/// A JSON value that is not `null`.
pub enum JsonValue<'a> {
    /// A string, without its escapes.
    Text(Cow<'a, str>),
    /// The JSON text of a number.
    Number(&'a str),
    /// `true` or `false`.
    Boolean(bool),
    /// The JSON text of an object or an array.
    Nested(&'a str),
}

impl<'a> JsonValue<'a> {
    /// Parses the text of one value, which is known to be valid JSON. `None` for `null`.
    pub fn of(text: &'a str) -> Option<JsonValue<'a>> {
        match text.as_bytes().first()? {
            b'"' => {
                let inner = text.get(1..text.len() - 1)?;
                match inner.contains('\\') {
                    false => Some(JsonValue::Text(Cow::Borrowed(inner))),
                    // Fails for a lone surrogate, which Unicode text cannot contain.
                    true => serde_json::from_str(text)
                        .ok()
                        .map(|text| JsonValue::Text(Cow::Owned(text))),
                }
            }
            b'n' => None,
            b't' => Some(JsonValue::Boolean(true)),
            b'f' => Some(JsonValue::Boolean(false)),
            b'{' | b'[' => Some(JsonValue::Nested(text)),
            _ => Some(JsonValue::Number(text)),
        }
    }

    /// The value in a TEXT column.
    pub fn as_text(&self) -> &str {
        match self {
            JsonValue::Text(text) => text,
            JsonValue::Number(text) | JsonValue::Nested(text) => text,
            JsonValue::Boolean(true) => "true",
            JsonValue::Boolean(false) => "false",
        }
    }

    /// The content of a string or the digits of a number.
    fn scalar_text(&self) -> Option<&str> {
        match self {
            JsonValue::Text(text) => Some(text.trim()),
            JsonValue::Number(digits) => Some(digits),
            JsonValue::Boolean(_) | JsonValue::Nested(_) => None,
        }
    }
}

/// True if a column of this kind can hold this JSON value. `null` always fits. If this is false,
/// SQL shows NULL instead of the value.
pub fn column_accepts(kind: ColumnKind, json: &str) -> bool {
    if json == "null" {
        return true;
    }
    let Some(json) = JsonValue::of(json) else { return false };
    match kind {
        ColumnKind::Boolean => boolean(&json).is_some(),
        ColumnKind::SmallInt => integer::<i16>(&json).is_some(),
        ColumnKind::Integer => integer::<i32>(&json).is_some(),
        ColumnKind::BigInt => integer::<i64>(&json).is_some(),
        ColumnKind::Real => float(&json, f32::is_infinite).is_some(),
        ColumnKind::Double => float(&json, f64::is_infinite).is_some(),
        ColumnKind::Text => true,
        ColumnKind::Date => date(&json).is_some(),
        ColumnKind::Timestamp | ColumnKind::TimestampTz => timestamp(&json).is_some(),
        ColumnKind::Decimal { precision, scale } => decimal(&json, precision, scale).is_some(),
    }
}

/// True if a column of times takes this JSON value, but it is a number that may have another unit.
pub fn is_doubtful_time(json: &str) -> bool {
    time_numbers::timestamp(json).is_some_and(time_numbers::is_doubtful)
}

impl FieldBuilder {
    pub(super) fn new(kind: ColumnKind) -> FieldBuilder {
        match kind {
            ColumnKind::Boolean => FieldBuilder::Boolean(BooleanBuilder::new()),
            ColumnKind::SmallInt => FieldBuilder::SmallInt(Int16Builder::new()),
            ColumnKind::Integer => FieldBuilder::Integer(Int32Builder::new()),
            ColumnKind::BigInt => FieldBuilder::BigInt(Int64Builder::new()),
            ColumnKind::Real => FieldBuilder::Real(Float32Builder::new()),
            ColumnKind::Double => FieldBuilder::Double(Float64Builder::new()),
            ColumnKind::Text => FieldBuilder::Text(StringBuilder::new()),
            ColumnKind::Date => FieldBuilder::Date(Date32Builder::new()),
            ColumnKind::Timestamp => FieldBuilder::Timestamp(TimestampMicrosecondBuilder::new()),
            ColumnKind::TimestampTz => {
                FieldBuilder::Timestamp(TimestampMicrosecondBuilder::new().with_timezone(UTC))
            }
            ColumnKind::Decimal { precision, scale } => {
                let builder = Decimal128Builder::new()
                    .with_precision_and_scale(precision, scale as i8)
                    .expect("a schema's precisions and scales are checked");
                FieldBuilder::Decimal { builder, precision, scale }
            }
        }
    }

    /// Adds a row with the JSON text of the field, if it has one.
    pub(super) fn push(&mut self, text: Option<&str>) -> FieldFit {
        let json = text.and_then(JsonValue::of);
        let json = json.as_ref();
        let is_valid = match self {
            FieldBuilder::Boolean(column) => {
                let value = json.and_then(boolean);
                column.append_option(value);
                value.is_some()
            }
            FieldBuilder::SmallInt(column) => append(column, json.and_then(integer)),
            FieldBuilder::Integer(column) => append(column, json.and_then(integer)),
            FieldBuilder::BigInt(column) => append(column, json.and_then(integer)),
            FieldBuilder::Real(column) => {
                append(column, json.and_then(|json| float(json, f32::is_infinite)))
            }
            FieldBuilder::Double(column) => {
                append(column, json.and_then(|json| float(json, f64::is_infinite)))
            }
            FieldBuilder::Text(column) => {
                column.append_option(json.map(JsonValue::as_text));
                json.is_some()
            }
            FieldBuilder::Date(column) => append(column, json.and_then(date)),
            FieldBuilder::Timestamp(column) => {
                let micros = json.and_then(timestamp);
                column.append_option(micros);
                let is_number = matches!(json, Some(JsonValue::Number(_)));
                if is_number && micros.is_some_and(time_numbers::is_doubtful) {
                    return FieldFit::Doubtful;
                }
                micros.is_some()
            }
            FieldBuilder::Decimal { builder, precision, scale } => {
                append(builder, json.and_then(|json| decimal(json, *precision, *scale)))
            }
        };
        if is_valid || text.is_none_or(|text| text == "null") {
            FieldFit::Fits
        } else {
            FieldFit::Unfit
        }
    }

    pub(super) fn finish(&mut self) -> ArrayRef {
        match self {
            FieldBuilder::Boolean(column) => Arc::new(column.finish()),
            FieldBuilder::SmallInt(column) => Arc::new(column.finish()),
            FieldBuilder::Integer(column) => Arc::new(column.finish()),
            FieldBuilder::BigInt(column) => Arc::new(column.finish()),
            FieldBuilder::Real(column) => Arc::new(column.finish()),
            FieldBuilder::Double(column) => Arc::new(column.finish()),
            FieldBuilder::Text(column) => Arc::new(column.finish()),
            FieldBuilder::Date(column) => Arc::new(column.finish()),
            FieldBuilder::Timestamp(column) => Arc::new(column.finish()),
            FieldBuilder::Decimal { builder, .. } => Arc::new(builder.finish()),
        }
    }
}

/// Adds a row. Returns false if it is NULL.
fn append<T: ArrowPrimitiveType>(
    column: &mut PrimitiveBuilder<T>,
    value: Option<T::Native>,
) -> bool {
    column.append_option(value);
    value.is_some()
}

fn boolean(json: &JsonValue<'_>) -> Option<bool> {
    match json {
        JsonValue::Boolean(truth) => Some(*truth),
        JsonValue::Text(text) if text.trim().eq_ignore_ascii_case("true") => Some(true),
        JsonValue::Text(text) if text.trim().eq_ignore_ascii_case("false") => Some(false),
        _ => match ExactDecimal::parse(json.scalar_text()?)?.at_scale(0)? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        },
    }
}

fn integer<T: FromStr + TryFrom<i128>>(json: &JsonValue<'_>) -> Option<T> {
    let written = json.scalar_text()?;
    // The fast path. `3.0` and `1e3` take the slow one.
    written.parse().ok().or_else(|| ExactDecimal::parse(written)?.at_scale(0)?.try_into().ok())
}

/// A number that is too large for the type would parse as infinity. Only infinity that is written
/// as a word is accepted.
fn float<T: FromStr + Copy>(json: &JsonValue<'_>, is_infinite: impl Fn(T) -> bool) -> Option<T> {
    let written = json.scalar_text()?;
    let number = written.parse().ok()?;
    let is_named = || written.bytes().all(|byte| !byte.is_ascii_digit());
    (!is_infinite(number) || is_named()).then_some(number)
}

/// The number at the scale of the column. No digit may be lost.
fn decimal(json: &JsonValue<'_>, precision: u8, scale: u8) -> Option<i128> {
    let digits = ExactDecimal::parse(json.scalar_text()?)?.at_scale(scale)?;
    (digits.unsigned_abs() < 10_u128.pow(u32::from(precision))).then_some(digits)
}

/// Days since 1970.
fn date(json: &JsonValue<'_>) -> Option<i32> {
    match json {
        JsonValue::Text(text) => time::date(text.trim()),
        JsonValue::Number(digits) => time_numbers::date(digits),
        JsonValue::Boolean(_) | JsonValue::Nested(_) => None,
    }
}

/// Microseconds since 1970.
fn timestamp(json: &JsonValue<'_>) -> Option<i64> {
    match json {
        JsonValue::Text(text) => time::timestamp(text.trim()),
        JsonValue::Number(digits) => time_numbers::timestamp(digits),
        JsonValue::Boolean(_) | JsonValue::Nested(_) => None,
    }
}
