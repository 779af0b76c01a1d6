//! Prints CSV with a header. NULL is an empty field, and an empty string is `""`.

use super::{JsonCell, ResultPrinter, cell_text, is_null};
use pyralog_api::{SqlColumn, SqlSummary};
use pyralog_text::failure::Failure;
use pyralog_text::spreadsheet;
use std::borrow::Cow;
use std::io::Write;

pub struct CsvPrinter {
    /// Columns, until the header is printed.
    columns: Option<Vec<SqlColumn>>,
    file_start: &'static str,
    line_end: &'static str,
    field: fn(&str) -> String,
}

impl CsvPrinter {
    pub fn exact(columns: Vec<SqlColumn>) -> CsvPrinter {
        let field = |text: &str| field(text).into_owned();
        CsvPrinter { columns: Some(columns), file_start: "", line_end: "\n", field }
    }

    pub fn for_spreadsheets(columns: Vec<SqlColumn>) -> CsvPrinter {
        CsvPrinter {
            columns: Some(columns),
            file_start: spreadsheet::BYTE_ORDER_MARK,
            line_end: spreadsheet::LINE_END,
            field: spreadsheet::field,
        }
    }

    fn head(&mut self, out: &mut dyn Write) -> Result<(), Failure> {
        let Some(columns) = self.columns.take() else { return Ok(()) };
        write!(out, "{}", self.file_start)?;
        self.line(columns.iter().map(|column| (self.field)(&column.name)), out)
    }

    fn line(
        &self,
        fields: impl Iterator<Item = String>,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        for (index, field) in fields.enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(out, "{comma}{field}")?;
        }
        Ok(write!(out, "{}", self.line_end)?)
    }
}

impl ResultPrinter for CsvPrinter {
    fn add_rows(&mut self, rows: &[Vec<JsonCell>], out: &mut dyn Write) -> Result<(), Failure> {
        self.head(out)?;
        for row in rows {
            let cell = |cell: &JsonCell| match is_null(cell) {
                true => String::new(),
                false => (self.field)(&cell_text(cell)),
            };
            self.line(row.iter().map(cell), out)?;
        }
        Ok(())
    }

    fn finish(&mut self, _: SqlSummary, out: &mut dyn Write) -> Result<(), Failure> {
        self.head(out)
    }
}

/// Quotes a field if it is empty, contains a separator, quote or newline, or has surrounding
/// spaces, which some programs would remove.
fn field(text: &str) -> Cow<'_, str> {
    let has_blanks_around = text.trim().len() < text.len();
    match !text.is_empty() && !has_blanks_around && !text.contains(['"', ',', '\r', '\n']) {
        true => Cow::Borrowed(text),
        false => Cow::Owned(format!("\"{}\"", text.replace('"', "\"\""))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_quoted_if_necessary() {
        for (text, expect) in [
            ("plain text", "plain text"),
            ("", "\"\""),
            ("a,b", "\"a,b\""),
            (" a", "\" a\""),
            ("\"", "\"\"\"\""),
            ("two\nlines", "\"two\nlines\""),
        ] {
            assert_eq!(field(text), expect);
        }
    }
}
