//! Converts rows of delimited text to JSON objects.
//!
//! - `dialect` detects separators and line ends. `reader` splits rows into fields.
//! - `header` reads the column names and matches them with the schema of the log.
//!
//! The schema of the log decides which fields become numbers. Without a schema their spelling
//! decides. Empty fields and the given null texts become null. The reader is not based on the
//! `csv` crate, which cannot tell an empty field from `""`, nor continue after an unclosed quote.

mod dialect;
mod header;
mod reader;

use super::infer::{self, ColumnSamples, SAMPLE_BYTES, SAMPLE_ROWS};
use super::input::check_format;
use super::input_warnings::InputWarnings;
use super::json_value;
use super::record::{InferredSchema, InputError, InputRecord, RecordSource};
use super::rewind_reader::BufferedInput;
use super::spelling::{DecimalMark, SpelledField, Spelling, is_numeric};
use header::CsvColumn;
use pyralog_model::{ColumnKind, Schema};
use reader::{CsvReader, CsvRow, RowResult};
use std::collections::VecDeque;

/// Options for reading delimited text.
#[derive(Debug, Clone, Default)]
pub struct CsvOptions {
    /// Column names. `None` reads them from the first row.
    pub columns: Option<Vec<String>>,
    /// Field separator. `None` detects it from the first lines.
    pub delimiter: Option<u8>,
    /// Treat quotes as ordinary characters.
    pub without_quotes: bool,
    pub skip_lines: u64,
    /// Number of rows that are skipped, and ignored when a schema is inferred.
    pub skip_rows: u64,
    /// Texts that mean null, in addition to an empty field.
    pub nulls: Vec<String>,
    /// Name of the key column.
    pub key: Option<String>,
    pub spelling: Spelling,
}

/// Reads records from delimited text.
pub struct CsvRecords<R> {
    rows: CsvReader<R>,
    row: CsvRow,
    /// Rows that were read ahead.
    ahead: VecDeque<(RowResult, CsvRow)>,
    columns: Vec<CsvColumn>,
    key: Option<usize>,
    null_texts: Vec<Vec<u8>>,
    spelling: Spelling,
    skip_rows: u64,
    warnings: InputWarnings,
    row_bytes_max: usize,
}

impl<R: BufferedInput> CsvRecords<R> {
    /// Reads the header, and the following rows as far as they are already buffered.
    ///
    /// # Errors
    /// Returns [`header::CsvHeaderError`] if the header is invalid or lacks the key column.
    pub fn open(
        input: R,
        options: CsvOptions,
        row_bytes_max: usize,
    ) -> Result<CsvRecords<R>, InputError> {
        let (skip_lines, has_quotes) = (options.skip_lines, !options.without_quotes);
        let mut rows =
            CsvReader::open(input, options.delimiter, has_quotes, skip_lines, row_bytes_max)?;
        check_format(rows.start()?)?;
        if options.delimiter.is_none() && options.spelling.decimal == Some(DecimalMark::Comma) {
            rows.ignore_commas_unless_in_header()?;
        }
        let mut header_row = CsvRow::default();
        let columns = match options.columns {
            Some(names) => header::named_columns(names),
            None => header::read_header(&mut rows, &mut header_row)?,
        };
        let key = header::find_key(&columns, options.key.as_deref())?;
        let mut records = CsvRecords {
            rows,
            row: CsvRow::default(),
            ahead: VecDeque::new(),
            columns,
            key,
            null_texts: options.nulls.into_iter().map(String::into_bytes).collect(),
            spelling: options.spelling,
            skip_rows: options.skip_rows,
            warnings: InputWarnings::default(),
            row_bytes_max,
        };
        records
            .look_ahead(|records| records.ahead.is_empty() || !records.rows.is_buffer_empty())?;
        if header_row.len() > 0 {
            header::check_header(&header_row, records.sample())?;
        }
        Ok(records)
    }

    /// Reads ahead while `should_continue` returns true, up to the size of a sample.
    fn look_ahead(&mut self, should_continue: impl Fn(&Self) -> bool) -> Result<(), InputError> {
        let mut bytes: usize = self.ahead.iter().map(|(_, row)| row.bytes()).sum();
        let rows_max = SAMPLE_ROWS.saturating_add(self.skip_rows as usize);
        while self.ahead.len() < rows_max && bytes < SAMPLE_BYTES && should_continue(self) {
            let mut row = CsvRow::default();
            let read = self.rows.next(&mut row)?;
            if read == RowResult::End {
                break;
            }
            bytes += row.bytes();
            self.ahead.push_back((read, row));
        }
        Ok(())
    }

    /// The valid rows that were read ahead.
    fn sample(&self) -> impl Iterator<Item = &CsvRow> + Clone {
        self.ahead.iter().filter(|(read, _)| *read == RowResult::Row).map(|(_, row)| row)
    }

    /// Reads the next row into `self.row`. Returns false at the end.
    fn read(&mut self) -> Result<bool, InputError> {
        let read = match self.ahead.pop_front() {
            Some((read, row)) => {
                self.row = row;
                read
            }
            None => self.rows.next(&mut self.row)?,
        };
        match read {
            RowResult::Row => Ok(true),
            RowResult::End => Ok(false),
            RowResult::Unclosed => Err(header::unclosed_quote(self.row.line)),
            RowResult::TooLong => {
                Err(InputError::too_large("row at line", self.row.line, self.row_bytes_max))
            }
        }
    }

    fn is_null(&self, field: &[u8]) -> bool {
        self.null_texts.iter().any(|null| null == field)
    }

    /// Adds the fields of a row to the samples. Fields that are not UTF-8 are ignored.
    fn add_samples(&self, row: &CsvRow, samples: &mut [ColumnSamples]) {
        for (index, samples) in samples.iter_mut().enumerate() {
            let field = row.field(index).filter(|field| !self.is_null(field));
            if let Some(text) = field.and_then(|field| std::str::from_utf8(field).ok()) {
                match self.spelling.read(text, None) {
                    SpelledField::Unchanged => samples.add(text, row.line),
                    SpelledField::Converted(standard) => samples.add(&standard, row.line),
                    SpelledField::WrongMark => samples.add_text(text, row.line),
                }
            }
        }
    }
}

impl<R: BufferedInput> RecordSource for CsvRecords<R> {
    fn infer_schema(&mut self, from_all: bool) -> Result<Option<InferredSchema>, InputError> {
        let mut samples = vec![ColumnSamples::default(); self.columns.len()];
        if from_all {
            for rows in 0.. {
                match self.read() {
                    Ok(true) if rows < self.skip_rows => {}
                    Ok(true) => self.add_samples(&self.row, &mut samples),
                    Ok(false) => break,
                    // `next_record` will report this row.
                    Err(InputError::Invalid { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        } else {
            self.look_ahead(|_| true)?;
            for row in self.sample().skip(self.skip_rows as usize) {
                self.add_samples(row, &mut samples);
            }
        }
        let columns = self.columns.iter().zip(&samples);
        let columns = columns.filter(|(column, seen)| !column.is_unnamed || seen.has_values());
        let columns = columns.map(|(column, samples)| (column.name(), samples));
        Ok(Some(infer::schema(columns.collect())?))
    }

    fn use_schema(&mut self, schema: &Schema) {
        header::match_schema(&mut self.columns, schema);
    }

    fn columns_without_schema(&self) -> Vec<&str> {
        let columns = self.columns.iter().enumerate();
        let has_values = |index| self.sample().any(|row| row.field(index).is_some());
        columns
            .filter(|(_, column)| column.in_schema.is_none())
            .filter(|(index, column)| !column.is_unnamed || has_values(*index))
            .map(|(_, column)| column.name())
            .collect()
    }

    fn ambiguities(&self) -> Vec<String> {
        let of_column = |(index, column): (usize, &CsvColumn)| {
            let fields = self.sample().filter_map(|row| Some((row.field(index)?, row.line)));
            let fields =
                fields.filter_map(|(field, line)| Some((str::from_utf8(field).ok()?, line)));
            let mut with_point =
                fields.filter(|(it, _)| it.contains('.') && json_value::is_number(it));
            let (field, line) = with_point.next()?;
            let other = DecimalMark::Comma.number(field)?;
            let is_ambiguous = self.spelling.decimal.is_none()
                && column.in_schema.as_ref().is_none_or(|(_, column)| is_numeric(column.kind))
                && with_point.all(|(field, _)| DecimalMark::Comma.number(field).is_some());
            is_ambiguous.then(|| format!(
                "{} is ambiguous: '{field}' (line {line}) is read with a decimal point, and not as \
                 {other}; choose --decimal point or --decimal comma",
                column.name()
            ))
        };
        self.columns.iter().enumerate().filter_map(of_column).collect()
    }

    fn next_record(&mut self, record: &mut InputRecord) -> Result<bool, InputError> {
        if !self.read()? {
            return Ok(false);
        }
        let (line, expected) = (self.row.line, self.columns.len());
        self.row.trim_to(expected);
        let found = self.row.len();
        if found != expected {
            let reason = format!("{found} fields, but there are {expected} columns");
            return Err(InputError::Invalid { line, reason });
        }
        record.clear();
        let mut nulls = 0;
        record.value.push(b'{');
        for (index, column) in self.columns.iter().enumerate() {
            let field = self.row.field(index);
            if column.is_unnamed && field.is_none() {
                continue;
            }
            if record.value.len() > 1 {
                record.value.push(b',');
            }
            record.value.extend_from_slice(column.json_prefix());
            let Some(field) = field.filter(|field| !self.is_null(field)) else {
                record.value.extend_from_slice(b"null");
                nulls += 1;
                continue;
            };
            let Ok(text) = std::str::from_utf8(field) else {
                let reason = format!(
                    "column '{}' is not UTF-8; specify its encoding with --encoding, such as windows-1252",
                    column.name()
                );
                return Err(InputError::Invalid { line, reason });
            };
            let start = record.value.len();
            let in_schema = column.in_schema.as_ref();
            let (kind, value) = (in_schema.map(|(_, column)| column.kind), &mut record.value);
            match self.spelling.read(text, kind) {
                SpelledField::Unchanged => json_value::write_json(text, kind, value),
                SpelledField::Converted(standard) => json_value::write_json(&standard, kind, value),
                SpelledField::WrongMark if kind.is_none() => {
                    json_value::write_json(text, Some(ColumnKind::Text), value)
                }
                SpelledField::WrongMark => {
                    let name = column.name();
                    let reason = format!(
                        "'{text:.40}' in '{name}' has a decimal point, but --decimal is comma"
                    );
                    return Err(InputError::Invalid { line, reason });
                }
            }
            if let Some((index_in_schema, column)) = in_schema {
                let json = std::str::from_utf8(&record.value[start..]).unwrap_or_default();
                self.warnings.check_value(*index_in_schema, column, json, line);
            }
            if self.key == Some(index) {
                record.set_key(field);
            }
        }
        record.value.push(b'}');
        self.warnings.nulls += nulls;
        Ok(true)
    }

    fn would_block(&self) -> bool {
        self.ahead.is_empty() && self.rows.is_buffer_empty()
    }

    fn warnings(&mut self) -> &mut InputWarnings {
        &mut self.warnings
    }

    fn line(&self) -> u64 {
        self.row.line
    }

    fn record_noun(&self) -> &'static str {
        "row"
    }
}

#[cfg(test)]
mod tests;
