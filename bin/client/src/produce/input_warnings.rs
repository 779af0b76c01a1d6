//! Counts input values that SQL will not show unchanged, and formats warnings about them.
//!
//! Queries and this module both call `pyralog_columns::column_accepts` to decide whether a column
//! accepts a value.

use super::spelling::spelling_advice;
use indicatif::HumanCount;
use pyralog_columns::{column_accepts, is_doubtful_time};
use pyralog_model::{ColumnKind, SchemaColumn};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum characters of a value in a message.
const PREVIEW_CHARS_MAX: usize = 40;
/// Maximum names of unknown fields that are listed.
const UNKNOWN_FIELDS_MAX: usize = 20;

/// How SQL shows a value in a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SqlConversion {
    /// Unchanged.
    Same,
    /// As NULL.
    Null,
    /// As a different value: `02134` becomes the number 2134.
    Changed,
}

/// Determines how SQL shows a JSON value in a column of this type.
pub fn convert(kind: ColumnKind, json: &str) -> SqlConversion {
    if is_trivially_same(kind, json) {
        return SqlConversion::Same;
    }
    match column_accepts(kind, json) {
        false => SqlConversion::Null,
        true if is_changed(kind, json) => SqlConversion::Changed,
        true => SqlConversion::Same,
    }
}

/// Fast path: returns true for short strings and numbers that are certainly unchanged, without
/// parsing them.
fn is_trivially_same(kind: ColumnKind, json: &str) -> bool {
    let is_number = |digits_max: usize, has_point: bool| {
        let is_part = |byte| matches!(byte, b'0'..=b'9' | b'-') || has_point && byte == b'.';
        json.len() <= digits_max && json.bytes().all(is_part)
    };
    match kind {
        ColumnKind::Text => !json.contains('\\'),
        ColumnKind::SmallInt => is_number(4, false),
        ColumnKind::Integer => is_number(9, false),
        ColumnKind::BigInt => is_number(18, false),
        ColumnKind::Real => is_number(7, true),
        ColumnKind::Double => is_number(15, true),
        _ => false,
    }
}

/// Returns true if a column accepts a value, but changes it.
fn is_changed(kind: ColumnKind, json: &str) -> bool {
    let text = json.trim_matches(['"', ' ']).trim_start_matches('-');
    let is_whole = || text.bytes().all(|byte| byte.is_ascii_digit());
    let has_leading_zero = || text.len() > 1 && text.starts_with('0') && is_whole();
    match kind {
        ColumnKind::Boolean | ColumnKind::Text | ColumnKind::Date => false,
        ColumnKind::SmallInt
        | ColumnKind::Integer
        | ColumnKind::BigInt
        | ColumnKind::Decimal { .. } => has_leading_zero(),
        // A 32-bit float represents all integers of up to 7 digits.
        ColumnKind::Real => {
            has_leading_zero()
                || text.len() > 7 && is_whole() && !is_exact(text, text.parse().map(f32::into))
        }
        ColumnKind::Double => {
            has_leading_zero()
                || text.len() > 15 && is_whole() && !is_exact(text, text.parse())
                || loses_cents(text)
        }
        ColumnKind::Timestamp | ColumnKind::TimestampTz => is_doubtful_time(json),
    }
}

/// Returns true if a number is so large that a double changes its first digits after the point.
fn loses_cents(number: &str) -> bool {
    number.split_once('.').is_some_and(|(whole, fraction)| {
        let digits = fraction.len().min(20);
        whole.len() > 13 && number.parse::<f64>().is_ok_and(|it| format!("{it:.digits$}") != number)
    })
}

/// Returns true if a float represents an integer exactly.
fn is_exact<E>(digits: &str, float: Result<f64, E>) -> bool {
    float.is_ok_and(|float| digits.parse::<u128>().is_ok_and(|whole| whole == float as u128))
}

/// Counts values and keys that need a warning.
#[derive(Debug, Default)]
pub struct InputWarnings {
    pub nulls: u64,
    keyless: u64,
    /// Why the first record without a key lacks it.
    keyless_first: Option<String>,
    unfit: BTreeMap<(SqlConversion, usize), ChangedValues>,
    /// Names of JSON fields that the schema lacks.
    unknown_fields: BTreeSet<String>,
}

/// The values of one column that SQL changes in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangedValues {
    column: String,
    #[serde(rename = "type")]
    kind_name: String,
    #[serde(skip)]
    kind: ColumnKind,
    shown: SqlConversion,
    values: u64,
    /// Line of the first one.
    first_line: u64,
    first_value: String,
}

impl InputWarnings {
    /// Counts a value if SQL changes it. `column_index` is its index in the schema, and
    /// `line` the line of the value.
    pub fn check_value(
        &mut self,
        column_index: usize,
        column: &SchemaColumn,
        json: &str,
        line: u64,
    ) {
        let shown = convert(column.kind, json);
        if shown == SqlConversion::Same {
            return;
        }
        let unfit = self.unfit.entry((shown, column_index)).or_insert_with(|| ChangedValues {
            column: column.name.clone(),
            kind_name: column.kind.to_string(),
            kind: column.kind,
            shown,
            values: 0,
            first_line: line,
            first_value: shortened(json),
        });
        unfit.values += 1;
    }

    /// Counts a record that lacks its key. `reason` describes the missing part.
    pub fn add_missing_key(&mut self, line: u64, reason: impl FnOnce() -> String) {
        self.keyless += 1;
        self.keyless_first.get_or_insert_with(|| format!("{} line {line}", reason()));
    }

    /// Notes a JSON field that the schema lacks.
    pub fn add_unknown_field(&mut self, name: &str) {
        if self.unknown_fields.len() < UNKNOWN_FIELDS_MAX && !self.unknown_fields.contains(name) {
            self.unknown_fields.insert(name.to_owned());
        }
    }

    /// The first names of JSON fields that the schema lacks. Their values are in the records, but
    /// not in the columns of the log.
    pub fn unknown_fields(&self) -> &BTreeSet<String> {
        &self.unknown_fields
    }

    pub fn changed_values(&self) -> Vec<ChangedValues> {
        self.unfit.values().cloned().collect()
    }

    /// The warnings for the user. `noun` is what a record is called in messages.
    pub fn messages(&self, noun: &str) -> Vec<String> {
        let mut messages = Vec::new();
        if let Some(first) = &self.keyless_first {
            let count = HumanCount(self.keyless);
            messages.push(match self.keyless {
                1 => format!("1 {noun} has no key: {first}"),
                _ => format!("{count} {noun}s have no key: {first}"),
            });
        }
        messages.extend(self.columns(SqlConversion::Null).map(|(values, columns)| match values {
            1 => format!("1 value does not fit its column and is NULL in SQL:{columns}"),
            _ => format!(
                "{} values do not fit their columns and are NULL in SQL:{columns}",
                HumanCount(values)
            ),
        }));
        messages.extend(self.columns(SqlConversion::Changed).map(
            |(values, columns)| match values {
                1 => format!("1 value is not the same in SQL:{columns}"),
                _ => format!("{} values are not the same in SQL:{columns}", HumanCount(values)),
            },
        ));
        messages
    }

    /// Number of values with this conversion, and one line per affected column.
    fn columns(&self, shown: SqlConversion) -> Option<(u64, String)> {
        let columns = || self.unfit.values().filter(move |unfit| unfit.shown == shown);
        let values: u64 = columns().map(|unfit| unfit.values).sum();
        (values > 0).then(|| (values, columns().map(|unfit| format!("\n  {unfit}")).collect()))
    }
}

impl std::fmt::Display for ChangedValues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ChangedValues { column, values, first_line, first_value, .. } = self;
        let values = HumanCount(*values);
        write!(f, "{column}: {values}, the first is '{first_value}' in line {first_line}; ")?;
        f.write_str(match (self.shown, self.kind) {
            (SqlConversion::Changed, ColumnKind::Timestamp | ColumnKind::TimestampTz) => {
                "a number in a TIMESTAMP means milliseconds since 1970, not seconds or days"
            }
            (SqlConversion::Changed, _) => "a TEXT column keeps every digit",
            (_, kind) if let Some(advice) = spelling_advice(first_value, kind) => advice,
            (_, ColumnKind::Boolean) => "a BOOLEAN is written true or false",
            (_, ColumnKind::SmallInt) => "a SMALLINT is a whole number from -32768 to 32767",
            (_, ColumnKind::Integer) => "an INTEGER is a whole number of up to 32 bits",
            (_, ColumnKind::BigInt) => "a BIGINT is a whole number of up to 64 bits",
            (_, ColumnKind::Real | ColumnKind::Double) => "numbers are written 1234.5",
            (_, ColumnKind::Text) => "a TEXT is Unicode",
            (_, ColumnKind::Date) => "a DATE is written 2024-01-31",
            (_, ColumnKind::Timestamp | ColumnKind::TimestampTz) => {
                "a TIMESTAMP is written 2024-01-31T12:00:00Z"
            }
            (_, ColumnKind::Decimal { precision, scale }) => {
                return write!(
                    f,
                    "a DECIMAL({precision}, {scale}) is written 1234.5, with at most {scale} \
                     digits after the point"
                );
            }
        })
    }
}

/// A string without quotes, shortened if necessary.
fn shortened(json: &str) -> String {
    let text = serde_json::from_str(json).unwrap_or_else(|_| json.to_owned());
    match text.char_indices().nth(PREVIEW_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_are_detected() {
        for (kind, json, expect) in [
            (ColumnKind::BigInt, "12", SqlConversion::Same),
            (ColumnKind::BigInt, "\"0\"", SqlConversion::Same),
            (ColumnKind::BigInt, "\"02134\"", SqlConversion::Changed),
            (ColumnKind::BigInt, "\"1,234\"", SqlConversion::Null),
            (ColumnKind::BigInt, "89490200001234567890", SqlConversion::Null),
            (ColumnKind::Double, "89490200001234567890", SqlConversion::Changed),
            (ColumnKind::Double, "-89490200001234567890", SqlConversion::Changed),
            (ColumnKind::Double, "9007199254740992", SqlConversion::Same),
            (ColumnKind::Double, "9007199254740993", SqlConversion::Changed),
            (ColumnKind::Double, "10.357019999999999", SqlConversion::Same),
            (ColumnKind::Double, "\"99,90\"", SqlConversion::Null),
            (ColumnKind::Double, "12345678901234567.89", SqlConversion::Changed),
            (ColumnKind::Real, "16777216", SqlConversion::Same),
            (ColumnKind::Real, "16777217", SqlConversion::Changed),
            (
                ColumnKind::Decimal { precision: 20, scale: 0 },
                "89490200001234567890",
                SqlConversion::Same,
            ),
            (ColumnKind::Boolean, "\"yes\"", SqlConversion::Null),
            (ColumnKind::Boolean, "\"TRUE\"", SqlConversion::Same),
            (ColumnKind::Text, "\"02134\"", SqlConversion::Same),
            (ColumnKind::Date, "\"20240305\"", SqlConversion::Same),
            (ColumnKind::Date, "\"3/25/2024\"", SqlConversion::Null),
            (ColumnKind::Timestamp, "1709712000000", SqlConversion::Same),
            (ColumnKind::Timestamp, "1709712000", SqlConversion::Changed),
            (ColumnKind::Timestamp, "20240305", SqlConversion::Changed),
            (ColumnKind::Timestamp, "\"20240305\"", SqlConversion::Same),
            (ColumnKind::Timestamp, "45356.34375", SqlConversion::Changed),
            (ColumnKind::Timestamp, "1709712000.25", SqlConversion::Changed),
            (ColumnKind::TimestampTz, "1709712000000000", SqlConversion::Same),
            (ColumnKind::Date, "19787", SqlConversion::Same),
            (ColumnKind::Date, "45356", SqlConversion::Null),
            (ColumnKind::Timestamp, "0", SqlConversion::Same),
            (ColumnKind::Timestamp, "null", SqlConversion::Same),
        ] {
            assert_eq!(convert(kind, json), expect, "{json} as {kind}");
        }
    }

    #[test]
    fn warnings_name_each_column_and_its_first_value() {
        let column = |name: &str, kind| SchemaColumn { name: name.to_owned(), kind };
        let (day, zip) = (column("day", ColumnKind::Date), column("zip", ColumnKind::BigInt));
        let mut warnings = InputWarnings::default();
        assert!(warnings.messages("row").is_empty());
        warnings.check_value(1, &zip, "\"02134\"", 9);
        warnings.check_value(1, &zip, "\"x\"", 10);
        for line in 2..1_236 {
            warnings.check_value(0, &day, "\"3/25/2024\"", line);
        }
        assert_eq!(
            warnings.messages("row"),
            [
                "1,235 values do not fit their columns and are NULL in SQL:\n  \
                 day: 1,234, the first is '3/25/2024' in line 2; write 2024-01-31, or give a CSV file its --date-order\n  \
                 zip: 1, the first is 'x' in line 10; a BIGINT is a whole number of up to 64 bits",
                "1 value is not the same in SQL:\n  \
                 zip: 1, the first is '02134' in line 9; a TEXT column keeps every digit",
            ]
        );
        let first = serde_json::to_value(&warnings.changed_values()[0]).unwrap();
        let expect = serde_json::json!({
            "column": "day", "type": "DATE", "shown": "null", "values": 1_234,
            "first_line": 2, "first_value": "3/25/2024",
        });
        assert_eq!(first, expect);
    }
}
