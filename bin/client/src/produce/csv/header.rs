//! The columns of delimited text: their names and their counterparts in the schema.

use super::reader::{CsvReader, CsvRow, RowResult};
use crate::produce::record::InputError;
use crate::produce::rewind_reader::BufferedInput;
use pyralog_model::{Schema, SchemaColumn};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::suggest;
use std::collections::BTreeSet;
use thiserror::Error;

/// Why a header is invalid.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum CsvHeaderError {
    #[error("the input is empty; it needs a first row with column names, or --columns")]
    Empty,
    /// The first row is too long.
    #[error("the first row is too long for a header; is this a CSV file?")]
    NoHeader,
    /// The first row is not UTF-8.
    #[error(
        "the first row is not UTF-8; specify its encoding with --encoding, such as windows-1252 for Excel"
    )]
    Encoding,
    /// The first row appears to be a title, since it names too few columns.
    #[error(
        "line {line} names {names} of {columns} columns; {}otherwise give all names with --columns A,B,… \
         --skip-lines {line}", skip_lines_hint(.names_line)
    )]
    Title {
        /// Line of the first row.
        line: u64,
        /// Number of non-empty fields in the first row.
        names: usize,
        /// Number of columns in most rows.
        columns: usize,
        /// The first line that has a value in all columns.
        names_line: Option<u64>,
    },
    #[error(
        "two columns are named '{0}'; give unique names with --columns, and skip the header with --skip-rows 1"
    )]
    DuplicateName(String),
    /// The key column does not exist.
    #[error("there is no column '{key}' for the key; the columns are {columns}{suggestion}")]
    NoKey {
        /// Requested name.
        key: String,
        /// Existing names.
        columns: String,
        /// A suggestion such as `; did you mean …?`, or an empty string.
        suggestion: String,
    },
}

fn skip_lines_hint(names_line: &Option<u64>) -> String {
    names_line.map_or_else(String::new, |line| {
        format!("if line {line} is the header, use --skip-lines {}; ", line - 1)
    })
}

impl From<CsvHeaderError> for InputError {
    fn from(error: CsvHeaderError) -> InputError {
        InputError::Fatal(Failure::new(FailureStatus::Usage, error.to_string()))
    }
}

/// A column of the text.
pub struct CsvColumn {
    name: String,
    /// The name as JSON, followed by a colon.
    json_prefix: Vec<u8>,
    /// The header has no name for this column. Then empty values are omitted, since the column may
    /// only exist because each row ends with a separator.
    pub is_unnamed: bool,
    /// Index and definition of the column in the schema.
    pub in_schema: Option<(usize, SchemaColumn)>,
}

impl CsvColumn {
    /// Creates a column without a schema. An unnamed column is called `column3` or similar.
    fn new(index: usize, name: String) -> CsvColumn {
        let is_unnamed = name.is_empty();
        let name = if is_unnamed { format!("column{}", index + 1) } else { name };
        CsvColumn { json_prefix: json_name(&name), name, is_unnamed, in_schema: None }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Text before each value in a JSON object.
    pub fn json_prefix(&self) -> &[u8] {
        &self.json_prefix
    }
}

fn json_name(name: &str) -> Vec<u8> {
    let mut json = serde_json::to_vec(name).expect("every text has a JSON form");
    json.push(b':');
    json
}

/// Matches columns with a schema and adopts the spelling of their names there. Names are compared
/// exactly first and then case-insensitively, since SQL folds unquoted names to lower case.
pub fn match_schema(columns: &mut [CsvColumn], schema: &Schema) {
    let ignoring_case: Vec<String> = schema.columns.iter().map(|c| c.name.to_lowercase()).collect();
    let mut free: BTreeSet<usize> = (0..schema.columns.len()).collect();
    for is_exact in [true, false] {
        for column in columns.iter_mut().filter(|column| column.in_schema.is_none()) {
            let name = column.name.to_lowercase();
            let is_same = |index_in_schema: &usize| match is_exact {
                true => schema.columns[*index_in_schema].name == column.name,
                false => ignoring_case[*index_in_schema] == name,
            };
            let Some(index_in_schema) = free.iter().copied().find(is_same) else { continue };
            free.remove(&index_in_schema);
            let found = schema.columns[index_in_schema].clone();
            column.json_prefix = json_name(&found.name);
            column.name.clone_from(&found.name);
            column.in_schema = Some((index_in_schema, found));
        }
    }
}

/// Reads the column names from the first row.
pub fn read_header<R: BufferedInput>(
    rows: &mut CsvReader<R>,
    header_row: &mut CsvRow,
) -> Result<Vec<CsvColumn>, InputError> {
    match rows.next(header_row)? {
        RowResult::Row => {}
        RowResult::End => return Err(CsvHeaderError::Empty.into()),
        RowResult::TooLong => return Err(CsvHeaderError::NoHeader.into()),
        RowResult::Unclosed => return Err(unclosed_quote(header_row.line)),
    }
    let names = (0..header_row.len()).map(|index| {
        let name = std::str::from_utf8(header_row.field(index).unwrap_or_default());
        Ok(CsvColumn::new(index, name.map_err(|_| CsvHeaderError::Encoding)?.trim().to_owned()))
    });
    names.collect()
}

/// Creates columns from the names on the command line.
pub fn named_columns(names: Vec<String>) -> Vec<CsvColumn> {
    names.into_iter().enumerate().map(|(index, name)| CsvColumn::new(index, name)).collect()
}

/// Rejects a first row that is a title rather than a header: most following rows have more fields,
/// or it names at most half of the columns.
pub fn check_header<'r>(
    header_row: &CsvRow,
    rows: impl Iterator<Item = &'r CsvRow> + Clone,
) -> Result<(), CsvHeaderError> {
    let rows_of_length =
        |row: &CsvRow| rows.clone().filter(|other| other.len() == row.len()).count();
    let Some(typical_row) = rows.clone().take(20).max_by_key(|row| rows_of_length(row)) else {
        return Ok(());
    };
    // Ignore trailing fields that are always empty.
    let is_used = |index: &usize| rows.clone().any(|row| row.field(*index).is_some());
    let columns = (0..typical_row.len()).rev().find(is_used).map_or(0, |last| last + 1);
    let names = (0..header_row.len()).filter(|index| header_row.field(*index).is_some()).count();
    let is_half_named = header_row.field(0).is_some() && names * 2 <= columns;
    if header_row.len() >= columns && !is_half_named {
        return Ok(());
    }
    let names_all = |row: &&CsvRow| (0..columns).all(|index| row.field(index).is_some());
    let names_line = rows.clone().find(names_all).map(|row| row.line);
    Err(CsvHeaderError::Title { line: header_row.line, names, columns, names_line })
}

/// Checks that the names are unique. Returns the index of the key column.
pub fn find_key(columns: &[CsvColumn], key: Option<&str>) -> Result<Option<usize>, CsvHeaderError> {
    let mut seen = BTreeSet::new();
    if let Some(duplicate) = columns.iter().find(|column| !seen.insert(column.name())) {
        return Err(CsvHeaderError::DuplicateName(duplicate.name().to_owned()));
    }
    let Some(key) = key else { return Ok(None) };
    let exact = columns.iter().position(|column| column.name() == key);
    let ignoring_case =
        || columns.iter().position(|c| c.name().to_lowercase() == key.to_lowercase());
    let names = || columns.iter().map(CsvColumn::name);
    exact.or_else(ignoring_case).map(Some).ok_or_else(|| CsvHeaderError::NoKey {
        key: key.to_owned(),
        columns: names().collect::<Vec<_>>().join(", "),
        suggestion: suggest::nearest_word(key, names())
            .map_or_else(String::new, |suggestion| format!("; did you mean '{suggestion}'?")),
    })
}

/// The error for a line with an unclosed quote.
pub fn unclosed_quote(line: u64) -> InputError {
    let reason = "a quote is opened here and never closed; use --quote none to treat quotes as ordinary characters";
    InputError::Invalid { line, reason: reason.to_owned() }
}
