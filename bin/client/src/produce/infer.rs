//! Infers a schema from rows. Each column gets the narrowest type that represents all of its
//! fields exactly, or `TEXT`. A message explains which values prevented a narrower type.

use super::input_warnings::{SqlConversion, convert};
use super::json_value::{is_boolean, is_number};
use super::record::{InferredSchema, InputError};
use super::spelling::{DateOrder, DecimalMark};
use jiff::fmt::strtime::BrokenDownTime;
use pyralog_model::{ColumnKind, Schema, SchemaColumn};
use pyralog_text::failure::{Failure, FailureStatus};
use std::collections::BTreeSet;

/// The longest schema in bytes, as a string of JSON. The request that creates a log also has its name and settings.
const SCHEMA_BYTES_MAX: usize = 260_000;
const _: () = assert!(SCHEMA_BYTES_MAX + 2_000 < pyralog_api::BODY_BYTES_MAX);
/// A schema is inferred from at most this many rows …
pub const SAMPLE_ROWS: usize = 1_000;
/// … and this many bytes.
pub const SAMPLE_BYTES: usize = 8 * 1024 * 1024;

type Fits = fn(&str) -> bool;

/// Types that can be recognised from text, the narrowest first. Timestamps without a time zone are
/// in UTC.
const KINDS: [(ColumnKind, Fits); 5] = [
    (ColumnKind::Boolean, is_boolean),
    (ColumnKind::BigInt, |field| is_number(field) && field.parse::<i64>().is_ok()),
    // A double would lose the last digits of a 20-digit card number.
    (ColumnKind::Double, |field| {
        is_number(field) && convert(ColumnKind::Double, field) == SqlConversion::Same
    }),
    (ColumnKind::Date, |field| field.len() == 10 && reads(ColumnKind::Date, field)),
    (ColumnKind::Timestamp, |field| {
        matches!(field.as_bytes().get(10), Some(b'T' | b't' | b' '))
            && reads(ColumnKind::Timestamp, field)
    }),
];

/// Values in formats that people understand, but SQL does not: their name, the SQL format, and a
/// check.
const LOCALIZED_FORMATS: [(&str, &str, Fits); 2] =
    [("numbers", "1234.5", is_localized_number), ("dates", "2024-01-31", is_localized_date)];

/// The options that read such values in a CSV file.
const OPTIONS: [(&str, Fits); 5] = [
    ("--decimal comma", |field| DecimalMark::Comma.number(field).is_some()),
    ("--decimal point", |field| DecimalMark::Point.number(field).is_some()),
    ("--date-order dmy", |field| DateOrder::Dmy.time(field).is_some()),
    ("--date-order mdy", |field| DateOrder::Mdy.time(field).is_some()),
    ("--date-order ymd", |field| DateOrder::Ymd.time(field).is_some()),
];

/// A type is no longer checked after this many mismatches, if most fields do not fit.
const MISMATCHES_MAX: u64 = 100;

fn reads(kind: ColumnKind, field: &str) -> bool {
    !field.contains(['"', '\\']) && convert(kind, &format!("\"{field}\"")) == SqlConversion::Same
}

/// Statistics about the fields of one column.
#[derive(Debug, Clone, Default)]
pub struct ColumnSamples {
    seen: u64,
    is_json: bool,
    kinds: [Mismatches; KINDS.len()],
    spellings: [Mismatches; LOCALIZED_FORMATS.len()],
    /// For each of `OPTIONS`, true if it cannot read a field.
    is_ruled_out: [bool; OPTIONS.len()],
}

/// The fields that do not fit a type.
#[derive(Debug, Clone, Default)]
struct Mismatches {
    count: u64,
    first: Option<(String, u64)>,
    /// There are mismatches with different texts.
    differ: bool,
}

impl Mismatches {
    fn check(&mut self, seen: u64, field: &str, line: u64, fits: Fits) {
        let is_given_up = self.count > MISMATCHES_MAX && self.count * 2 > seen;
        if !is_given_up && fits(field) {
            return;
        }
        self.count += 1;
        match &self.first {
            None => self.first = Some((field.to_owned(), line)),
            Some((first, _)) => self.differ = self.differ || first != field,
        }
    }
}

impl ColumnSamples {
    /// Adds a field that is not null.
    pub fn add(&mut self, field: &str, line: u64) {
        self.seen += 1;
        for (misses, (_, fits)) in self.kinds.iter_mut().zip(KINDS) {
            misses.check(self.seen, field, line, fits);
        }
        for (misses, (_, _, fits)) in self.spellings.iter_mut().zip(LOCALIZED_FORMATS) {
            misses.check(self.seen, field, line, fits);
        }
        for (is_ruled_out, (_, fits)) in self.is_ruled_out.iter_mut().zip(OPTIONS) {
            *is_ruled_out = *is_ruled_out || !fits(field);
        }
    }

    /// Adds a field that is a text, even if it looks like a number.
    pub fn add_text(&mut self, field: &str, line: u64) {
        self.seen += 1;
        for misses in self.kinds.iter_mut().chain(&mut self.spellings) {
            misses.check(self.seen, field, line, |_| false);
        }
    }

    /// Adds a JSON value. A string can be a time, but neither a number nor a boolean.
    pub fn add_json(&mut self, json: &str, line: u64) {
        (self.is_json, self.is_ruled_out) = (true, [true; OPTIONS.len()]);
        match serde_json::from_str::<Option<String>>(json) {
            Ok(None) => {}
            Ok(Some(text)) if is_number(&text) || is_boolean(&text) => self.add_text(json, line),
            Ok(Some(text)) => self.add(&text, line),
            Err(_) => self.add(json, line),
        }
    }

    /// Returns true if at least one field was not null.
    pub fn has_values(&self) -> bool {
        self.seen > 0
    }

    fn kind(&self) -> ColumnKind {
        let first_match = self.kinds.iter().position(|misses| misses.count == 0);
        // The type of a column that is always null is unknown.
        first_match.filter(|_| self.has_values()).map_or(ColumnKind::Text, |index| KINDS[index].0)
    }

    /// Explains why a column is `TEXT` although most of its fields fit another type.
    fn text_reason(&self, name: &str) -> Option<String> {
        if !self.has_values() || self.kind() != ColumnKind::Text {
            return None;
        }
        let double = &self.kinds[2];
        for (misses, (kind_name, written, _)) in self.spellings.iter().zip(LOCALIZED_FORMATS) {
            if let (0, Some((field, line))) = (misses.count, &double.first) {
                return Some(format!(
                    "{name} is TEXT: SQL reads {kind_name} in the format {written}, not '{field}' \
                     (line {line}){}",
                    self.useful_options()
                ));
            }
        }
        let nearest = self.kinds.iter().zip(KINDS).min_by_key(|(misses, _)| misses.count);
        let (misses, (kind, _)) = nearest.filter(|(misses, _)| misses.count * 2 <= self.seen)?;
        let (field, line) = misses.first.as_ref()?;
        if field.bytes().all(|byte| byte.is_ascii_digit()) {
            // Numbers with leading zeros or many digits are correct as text.
            return None;
        }
        let mut note = format!("{name} would be {kind} but for '{field:.100}' (line {line})");
        if misses.differ {
            note.push_str(&format!(" and {} more", misses.count - 1));
        } else if *line == 1 && !self.is_json {
            // With --columns the first line is data. It may be the header.
            note.push_str("; if that line is the header, skip it with --skip-rows 1");
        } else if !field.contains(char::is_numeric) && !self.is_json {
            note.push_str(&format!("; --null '{field}' makes that NULL"));
        }
        Some(note)
    }

    fn useful_options(&self) -> String {
        let useful =
            OPTIONS.iter().zip(self.is_ruled_out).filter(|(_, is_ruled_out)| !is_ruled_out);
        match &useful.map(|((option, _), _)| *option).collect::<Vec<_>>()[..] {
            [] => String::new(),
            [only] => format!("; {only} reads them"),
            several => format!("; they are ambiguous, so choose {}", several.join(" or ")),
        }
    }
}

/// Creates a schema from the samples. Columns with invalid names are omitted; their values are
/// still stored. Names are converted to lower case, so that SQL needs no quotes.
pub fn schema(columns: Vec<(&str, &ColumnSamples)>) -> Result<InferredSchema, InputError> {
    let names = schema_names(columns.iter().map(|(name, _)| *name).collect());
    let (mut found, mut notes) = (Vec::new(), Vec::new());
    for (name, (_, samples)) in names.into_iter().zip(columns) {
        if !name.starts_with('_') {
            notes.extend(samples.text_reason(&name));
            found.push(SchemaColumn { name, kind: samples.kind() });
        }
    }
    let refusal = |cause: String| {
        let message = format!(
            "no schema can be inferred: {cause}; give one with --schema, or other names with --columns"
        );
        InputError::Fatal(Failure::new(FailureStatus::Usage, message))
    };
    let schema = Schema::new(found).map_err(|error| refusal(error.to_string()))?;
    let bytes = serde_json::Value::from(schema.to_string()).to_string().len();
    if bytes > SCHEMA_BYTES_MAX {
        let columns = schema.columns.len();
        return Err(refusal(format!(
            "the names and types of the {columns} columns take {bytes} bytes, and the limit is {SCHEMA_BYTES_MAX}"
        )));
    }
    Ok(InferredSchema { schema, notes })
}

/// Converts the names to lower case, unless two of them would become equal.
fn schema_names(names: Vec<&str>) -> Vec<String> {
    let lowercase: Vec<String> = names.iter().map(|name| name.to_lowercase()).collect();
    let distinct: BTreeSet<&String> = lowercase.iter().collect();
    match distinct.len() == names.len() {
        true => lowercase,
        false => names.into_iter().map(str::to_owned).collect(),
    }
}

/// Returns true for `12,5`, `1.234,50`, `1 234`, `$12.50`, and for plain numbers.
fn is_localized_number(field: &str) -> bool {
    const UNITS: [char; 7] = ['$', '€', '£', '¥', '%', ' ', '\u{a0}'];
    let number = field.trim_matches(UNITS);
    let number = number.strip_prefix(['-', '+']).unwrap_or(number).trim_start_matches(UNITS);
    if is_number(number) {
        return KINDS[2].1(number);
    }
    let marks: Vec<char> = number.chars().filter(|c| !c.is_ascii_digit()).collect();
    let groups: Vec<&str> = number.split(|c: char| !c.is_ascii_digit()).collect();
    let [first, middle @ .., last] = groups.as_slice() else { return false };
    let is_mark = |c: &char| matches!(c, ',' | '.' | '\'' | ' ' | '\u{a0}' | '\u{202f}');
    let is_decimal = marks.iter().filter(|mark| Some(*mark) == marks.last()).count() == 1;
    marks.iter().all(is_mark)
        && !first.is_empty()
        && (first.len() <= 3 || middle.is_empty())
        && middle.iter().all(|group| group.len() == 3)
        && (last.len() == 3 || is_decimal && !last.is_empty())
}

/// Returns true for `31/01/2024`, `1/31/2024`, `31.01.2024`, `2024/01/31` and `31 Jan 2024`, also
/// if a time follows.
fn is_localized_date(field: &str) -> bool {
    const FORMATS: [&str; 9] = [
        "%d/%m/%Y",
        "%m/%d/%Y",
        "%d.%m.%Y",
        "%d-%m-%Y",
        "%m-%d-%Y",
        "%Y/%m/%d",
        "%d %b %Y",
        "%d-%b-%Y",
        "%b %d, %Y",
    ];
    let is_date = |format: &&str| {
        BrokenDownTime::parse_prefix(format, field).is_ok_and(|(time, _)| time.to_date().is_ok())
    };
    field.len() >= 8 && FORMATS.iter().any(is_date)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(fields: &[&str], kind: ColumnKind, note: &str) {
        let mut samples = ColumnSamples::default();
        for (field, line) in fields.iter().zip(2..) {
            samples.add(field, line);
        }
        assert_eq!(samples.kind(), kind, "{fields:?}");
        assert_eq!(samples.text_reason("a").unwrap_or_default(), note);
    }

    #[test]
    fn each_column_gets_the_narrowest_exact_type() {
        check(&["1", "-2"], ColumnKind::BigInt, "");
        check(&["1", "2.50", "1e3"], ColumnKind::Double, "");
        check(&["89490200001234567890", "1"], ColumnKind::Text, "");
        check(&["10.357019999999999"], ColumnKind::Double, "");
        check(&["02134", "10999"], ColumnKind::Text, "");
        check(&["TRUE", "False"], ColumnKind::Boolean, "");
        check(&["2024-01-31"], ColumnKind::Date, "");
        check(&["2024-01-31 10:00", "2024-01-31T10:00:00.5+01:00"], ColumnKind::Timestamp, "");
        check(&["Ulm", "Bonn"], ColumnKind::Text, "");
        check(&[], ColumnKind::Text, "");
    }

    #[test]
    fn messages_explain_text_columns() {
        check(
            &["90", "NA", "80"],
            ColumnKind::Text,
            "a would be BIGINT but for 'NA' (line 3); --null 'NA' makes that NULL",
        );
        check(
            &["90.5", "NA", "80", "n/a"],
            ColumnKind::Text,
            "a would be DOUBLE but for 'NA' (line 3) and 1 more",
        );
        let numbers = "a is TEXT: SQL reads numbers in the format 1234.5, not";
        check(
            &["7", "1.234,50"],
            ColumnKind::Text,
            &format!("{numbers} '1.234,50' (line 3); --decimal comma reads them"),
        );
        check(&["$99.90", "$1,250"], ColumnKind::Text, &format!("{numbers} '$99.90' (line 2)"));
        let dates = "a is TEXT: SQL reads dates in the format 2024-01-31, not";
        check(
            &["3/25/2024"],
            ColumnKind::Text,
            &format!("{dates} '3/25/2024' (line 2); --date-order mdy reads them"),
        );
        check(
            &["03.01.2024 10:00"],
            ColumnKind::Text,
            &format!(
                "{dates} '03.01.2024 10:00' (line 2); they are ambiguous, so choose --date-order dmy or --date-order mdy"
            ),
        );
    }

    #[test]
    fn localized_numbers_and_dates_are_recognised() {
        for field in ["12,5", "1,234.50", "1.234.567,5", "1 234", "1'234", "99 %", "-5,0", "0,25"] {
            assert!(is_localized_number(field), "{field}");
        }
        for field in ["10.0.0.1", "1.2.3", "555-1234", "02134", "N14228", "", ",", "1,", "x"] {
            assert!(!is_localized_number(field), "{field}");
        }
        for field in ["12/2024", "2024-01-31", "99/99/2024", "Ulm 1234"] {
            assert!(!is_localized_date(field), "{field}");
        }
    }
}
