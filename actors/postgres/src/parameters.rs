//! Decodes the value of a parameter from its text or its binary form.

use crate::encoding::ClientEncoding;
use crate::numeric;
use crate::requests::Fields;
use crate::rows::{EPOCH_DAYS, EPOCH_MICROS};
use chrono::DateTime;
use pyralog_query::{PostgresScalar, PostgresType, PostgresValue, array_items};

/// The most items of an array.
pub(crate) const ITEMS_MAX: usize = 50_000;

/// `None` if the bytes are no value of this type.
pub(crate) fn decode(
    kind: PostgresType,
    is_binary: bool,
    bytes: Option<&[u8]>,
    encoding: ClientEncoding,
) -> Option<PostgresValue> {
    let Some(bytes) = bytes else { return Some(PostgresValue::Null) };
    use PostgresScalar::{Json, Jsonb, Text, Varchar};
    let is_text =
        !is_binary || (!kind.is_array && matches!(kind.scalar, Text | Varchar | Json | Jsonb));
    let bytes = &*if is_text { encoding.decode(bytes) } else { bytes.into() };
    match (kind.is_array, is_binary) {
        (false, false) => from_text(kind.scalar, str::from_utf8(bytes).ok()?),
        (false, true) => from_binary(kind.scalar, bytes),
        (true, false) => {
            text_array(kind.scalar, str::from_utf8(bytes).ok()?).map(PostgresValue::Array)
        }
        (true, true) => binary_array(kind.scalar, bytes, encoding).map(PostgresValue::Array),
    }
}

fn from_text(kind: PostgresScalar, text: &str) -> Option<PostgresValue> {
    Some(PostgresValue::Text(match kind {
        PostgresScalar::Bytes => return unescape_bytes(text).map(PostgresValue::Bytes),
        PostgresScalar::Numeric => numeric::plain_text(text.trim())?,
        PostgresScalar::Uuid => uuid::Uuid::try_parse(text).ok()?.to_string(),
        _ => text.to_owned(),
    }))
}

/// Reads `\x` with hexadecimal digits, or a text with `\\` and octal escapes.
fn unescape_bytes(text: &str) -> Option<Vec<u8>> {
    if let Some(hex) = text.strip_prefix("\\x") {
        return (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok())
            .collect();
    }
    let (mut bytes, mut rest) = (Vec::new(), text);
    while let Some((plain, escape)) = rest.split_once('\\') {
        let (byte, length) = match escape.starts_with('\\') {
            true => (b'\\', 1),
            false => (u8::from_str_radix(escape.get(..3)?, 8).ok()?, 3),
        };
        bytes.extend(plain.bytes().chain([byte]));
        rest = &escape[length..];
    }
    bytes.extend(rest.bytes());
    Some(bytes)
}

fn from_binary(kind: PostgresScalar, bytes: &[u8]) -> Option<PostgresValue> {
    let mut fields = Fields(bytes);
    macro_rules! read {
        ($number:ty) => {
            <$number>::from_be_bytes(fields.array().ok()?)
        };
    }
    let text = match kind {
        PostgresScalar::Bytes => return Some(PostgresValue::Bytes(bytes.to_vec())),
        PostgresScalar::Text | PostgresScalar::Varchar | PostgresScalar::Json => {
            return from_text(kind, str::from_utf8(bytes).ok()?);
        }
        // The first byte is the version of the format.
        PostgresScalar::Jsonb => {
            return from_binary(PostgresScalar::Json, bytes.strip_prefix(&[1])?);
        }
        PostgresScalar::Boolean => (read!(u8) != 0).to_string(),
        PostgresScalar::SmallInt => read!(i16).to_string(),
        PostgresScalar::Integer => read!(i32).to_string(),
        PostgresScalar::BigInt => read!(i64).to_string(),
        PostgresScalar::Oid => read!(u32).to_string(),
        PostgresScalar::Real => format!("{:?}", read!(f32)),
        PostgresScalar::Double => format!("{:?}", read!(f64)),
        PostgresScalar::Numeric => numeric::read_binary(&mut fields)?,
        PostgresScalar::Uuid => uuid::Uuid::from_u128(read!(u128)).to_string(),
        PostgresScalar::Date => {
            DateTime::from_timestamp(i64::from(read!(i32).checked_add(EPOCH_DAYS)?) * 86_400, 0)?
                .date_naive()
                .to_string()
        }
        PostgresScalar::Time => DateTime::from_timestamp_micros(read!(i64))
            .filter(|it| (0..86_400).contains(&it.timestamp()))?
            .time()
            .to_string(),
        PostgresScalar::Timestamp | PostgresScalar::TimestampTz => {
            DateTime::from_timestamp_micros(read!(i64).checked_add(EPOCH_MICROS)?)?
                .naive_utc()
                .to_string()
        }
        PostgresScalar::Interval => {
            let (micros, days, months) = (read!(i64), read!(i32), read!(i32));
            format!("{months} months {days} days {micros} microseconds")
        }
    };
    fields.end().ok().map(|()| PostgresValue::Text(text))
}

fn binary_array(
    kind: PostgresScalar,
    bytes: &[u8],
    encoding: ClientEncoding,
) -> Option<Vec<PostgresValue>> {
    let mut fields = Fields(bytes);
    let mut next = || fields.u32().ok();
    let (dimensions, _has_nulls, _item_type) = (next()?, next()?, next()?);
    let (count, _first_index) = if dimensions == 0 { (0, 0) } else { (next()?, next()?) };
    if dimensions > 1 || count as usize > ITEMS_MAX {
        return None;
    }
    let items =
        (0..count).map(|_| decode(kind.into(), true, fields.value().ok()?, encoding)).collect();
    fields.end().ok().and(items)
}

fn text_array(kind: PostgresScalar, text: &str) -> Option<Vec<PostgresValue>> {
    let items = array_items(text, ITEMS_MAX)?.into_iter();
    items.map(|item| item.map_or(Some(PostgresValue::Null), |it| from_text(kind, &it))).collect()
}
