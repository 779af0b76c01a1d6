//! Formats query results.

mod csv;
mod json;
mod layout;
mod table;

use clap::ValueEnum;
use pyralog_api::{SqlColumn, SqlSummary};
use pyralog_text::failure::Failure;
use serde_json::value::RawValue;
use std::io::Write;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SqlOutputFormat {
    /// Human-readable.
    Table,
    /// One JSON array with an object per row.
    Json,
    /// One JSON object per line.
    Ndjson,
    /// CSV with a header.
    Csv,
    /// CSV for spreadsheets: an apostrophe precedes each text that would be a formula.
    Spreadsheet,
}

/// A value as JSON, as the server sent it.
pub type JsonCell<'a> = &'a RawValue;

pub trait ResultPrinter {
    fn add_rows(&mut self, rows: &[Vec<JsonCell>], out: &mut dyn Write) -> Result<(), Failure>;

    /// Prints buffered rows and the summary.
    fn finish(&mut self, done: SqlSummary, out: &mut dyn Write) -> Result<(), Failure>;
}

pub fn new_printer(format: SqlOutputFormat, columns: Vec<SqlColumn>) -> Box<dyn ResultPrinter> {
    match format {
        SqlOutputFormat::Table => Box::new(table::TablePrinter::new(columns)),
        SqlOutputFormat::Json => Box::new(json::JsonPrinter::document(&columns)),
        SqlOutputFormat::Ndjson => Box::new(json::JsonPrinter::lines(&columns)),
        SqlOutputFormat::Csv => Box::new(csv::CsvPrinter::exact(columns)),
        SqlOutputFormat::Spreadsheet => Box::new(csv::CsvPrinter::for_spreadsheets(columns)),
    }
}

fn is_null(cell: JsonCell) -> bool {
    cell.get() == "null"
}

/// Converts a value to text. Strings lose their quotes; all other values keep their JSON text.
pub fn cell_text(cell: JsonCell) -> String {
    let json = cell.get();
    match json.starts_with('"') {
        true => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
        false => json.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub fn column(name: &str, kind: &str) -> SqlColumn {
        SqlColumn { name: name.into(), kind: kind.into() }
    }

    /// Prints JSON rows in two steps and returns the output.
    pub fn printed(mut printer: Box<dyn ResultPrinter>, rows: &str) -> String {
        let rows: Vec<Vec<&RawValue>> = serde_json::from_str(rows).unwrap();
        let (first, second) = rows.split_at(rows.len() / 2);
        let mut out = Vec::new();
        printer.add_rows(first, &mut out).unwrap();
        printer.add_rows(second, &mut out).unwrap();
        printer
            .finish(
                SqlSummary { rows: rows.len() as u64, elapsed_ms: 3, warnings: Vec::new() },
                &mut out,
            )
            .unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn every_format_prints_every_row() {
        let columns = || vec![column("carrier", "TEXT"), column("n", "BIGINT")];
        let rows = "[[\"UA\",12],[null,3],[\"\",-1.50]]";
        for (format, expect) in [
            (SqlOutputFormat::Csv, "carrier,n\nUA,12\n,3\n\"\",-1.50\n"),
            (
                SqlOutputFormat::Ndjson,
                "{\"carrier\":\"UA\",\"n\":12}\n{\"carrier\":null,\"n\":3}\n{\"carrier\":\"\",\"n\":-1.50}\n",
            ),
            (
                SqlOutputFormat::Json,
                "[\n  {\"carrier\":\"UA\",\"n\":12},\n  {\"carrier\":null,\"n\":3},\n  {\"carrier\":\"\",\"n\":-1.50}\n]\n",
            ),
        ] {
            assert_eq!(printed(new_printer(format, columns()), rows), expect, "{format:?}");
        }
        assert_eq!(printed(new_printer(SqlOutputFormat::Json, columns()), "[]"), "[]\n");
        assert_eq!(printed(new_printer(SqlOutputFormat::Csv, columns()), "[]"), "carrier,n\n");
        assert_eq!(printed(new_printer(SqlOutputFormat::Ndjson, columns()), "[]"), "");
    }

    #[test]
    fn values_are_converted_to_text() {
        let cells: Vec<&RawValue> =
            serde_json::from_str(r#"["a\n\"b\"", 1e300, null, {"base64":"/w=="}, true]"#).unwrap();
        let texts: Vec<_> = cells.iter().map(|cell| cell_text(cell)).collect();
        assert_eq!(texts, ["a\n\"b\"", "1e300", "null", "{\"base64\":\"/w==\"}", "true"]);
        assert_eq!(cells.iter().filter(|cell| is_null(cell)).count(), 1);
    }
}
