//! Converts a field of delimited text to a JSON value. Numbers keep their digits: `1.10` stays
//! `1.10`. Text that is not a valid JSON number, such as `007`, becomes a string.

use pyralog_columns::column_accepts;
use pyralog_model::ColumnKind;

/// Appends the JSON of a field to `value`. The column kind of the schema decides its type. Without
/// a kind, numbers, `true` and `false` keep their JSON type.
pub fn write_json(field: &str, kind: Option<ColumnKind>, value: &mut Vec<u8>) {
    let is_word = matches!(field, "true" | "false");
    let is_bare = match kind {
        Some(ColumnKind::Text | ColumnKind::Date) => false,
        // A date like `20240305` must be a string: as a number it would mean milliseconds since
        // 1970.
        Some(ColumnKind::Timestamp | ColumnKind::TimestampTz) => is_number(field) && !is_day(field),
        Some(ColumnKind::Boolean) if is_boolean(field) => {
            return value.extend(field.bytes().map(|byte| byte.to_ascii_lowercase()));
        }
        _ => is_word || is_number(field),
    };
    match is_bare {
        true => value.extend_from_slice(field.as_bytes()),
        false => serde_json::to_writer(value, field).expect("a vector takes every text"),
    }
}

/// Returns true for `true` and `false`, ignoring case.
pub fn is_boolean(field: &str) -> bool {
    field.eq_ignore_ascii_case("true") || field.eq_ignore_ascii_case("false")
}

/// Returns true for a date without separators, such as `20240305`.
fn is_day(field: &str) -> bool {
    field.len() == 8 && column_accepts(ColumnKind::Date, field)
}

/// Returns true for JSON numbers. Numbers outside the range of a double are excluded, since some
/// JSON readers reject them.
pub fn is_number(field: &str) -> bool {
    let (digits, exponent) = match field.find(['e', 'E']) {
        Some(at) => (&field[..at], Some(&field[at + 1..])),
        None => (field, None),
    };
    let (whole, fraction) = match digits.split_once('.') {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (digits, None),
    };
    let whole = whole.strip_prefix('-').unwrap_or(whole);
    let exponent = exponent.map(|exponent| exponent.strip_prefix(['+', '-']).unwrap_or(exponent));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_digits(whole)
        && (whole.len() == 1 || !whole.starts_with('0'))
        && fraction.is_none_or(is_digits)
        && exponent.is_none_or(is_digits)
        && (field.len() < 300 && exponent.is_none() || field.parse().is_ok_and(f64::is_finite))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_converted_to_json() {
        for (field, free) in [
            ("1", "1"),
            ("-0", "-0"),
            ("1.10", "1.10"),
            ("10.357019999999999", "10.357019999999999"),
            ("1e5", "1e5"),
            ("-2.5E-3", "-2.5E-3"),
            ("12345678901234567890123", "12345678901234567890123"),
            ("true", "true"),
            ("false", "false"),
            ("007", "\"007\""),
            ("+1", "\"+1\""),
            (".5", "\".5\""),
            ("5.", "\"5.\""),
            ("1e", "\"1e\""),
            ("1e999", "\"1e999\""),
            ("1 ", "\"1 \""),
            ("-", "\"-\""),
            ("1_000", "\"1_000\""),
            ("0x10", "\"0x10\""),
            ("NaN", "\"NaN\""),
            ("TRUE", "\"TRUE\""),
            ("null", "\"null\""),
            ("", "\"\""),
            ("٣", "\"٣\""),
            ("say \"hi\"\n", "\"say \\\"hi\\\"\\n\""),
        ] {
            let mut value = Vec::new();
            write_json(field, None, &mut value);
            assert_eq!(String::from_utf8(value.clone()).unwrap(), free, "{field:?}");
            serde_json::from_slice::<serde_json::Value>(&value).unwrap();
            let mut value = Vec::new();
            write_json(field, Some(ColumnKind::Text), &mut value);
            assert_eq!(serde_json::from_slice::<String>(&value).unwrap(), field);
        }
    }

    #[test]
    fn the_column_kind_decides_the_json_type() {
        for (field, kind, expect) in [
            ("TRUE", ColumnKind::Boolean, "true"),
            ("yes", ColumnKind::Boolean, "\"yes\""),
            ("1", ColumnKind::Boolean, "1"),
            ("20240305", ColumnKind::Date, "\"20240305\""),
            ("20240305", ColumnKind::Timestamp, "\"20240305\""),
            ("20241305", ColumnKind::Timestamp, "20241305"),
            ("1709712000000", ColumnKind::Timestamp, "1709712000000"),
            ("007", ColumnKind::BigInt, "\"007\""),
        ] {
            let mut value = Vec::new();
            write_json(field, Some(kind), &mut value);
            assert_eq!(String::from_utf8(value).unwrap(), expect, "{field} as {kind}");
        }
    }
}
