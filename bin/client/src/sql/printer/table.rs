//! Prints a table in pages. The first page determines the column widths, so that results of any
//! size can be printed incrementally.
//!
//! On a terminal the table fits its width. If the columns do not fit side by side, each column of
//! a row is printed on its own line.

use super::layout::{GAP, column_widths};
use super::{JsonCell, ResultPrinter, cell_text, is_null};
use crate::sql::format_duration;
use comfy_table::presets::NOTHING;
use comfy_table::{Attribute, CellAlignment, ColumnConstraint, LineStyle, Table, Width};
use pyralog_api::{SqlColumn, SqlSummary};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::io::Write;
use std::time::Duration;

/// Rows per page.
const PAGE_ROWS: usize = 1_000;

/// The longest value that is printed beside others, in bytes. The widths of a table have 16 bits.
const CELL_BYTES_MAX: usize = 65_000;

const NULL: &str = "NULL";

pub struct TablePrinter {
    columns: Vec<SqlColumn>,
    /// Buffered rows. `None` is NULL.
    page: Vec<Vec<Option<String>>>,
    /// Width of the terminal, if standard output is one.
    terminal: Option<usize>,
    layout: Option<TableLayout>,
    rows: u64,
}

/// Layout of the rows. The first page determines it, unless a later one has a very long value.
enum TableLayout {
    /// Columns side by side, with these widths. Without a terminal they are minimum widths.
    SideBySide(Vec<usize>),
    /// One line per column. The value is the width of the names.
    Expanded(usize),
}

impl TablePrinter {
    /// Creates a printer for standard output.
    pub fn new(columns: Vec<SqlColumn>) -> TablePrinter {
        let terminal = Table::new().width().map(usize::from);
        TablePrinter { columns, page: Vec::new(), terminal, layout: None, rows: 0 }
    }

    fn print_page(&mut self, out: &mut dyn Write) -> Result<(), Failure> {
        let page = std::mem::take(&mut self.page);
        let is_first = self.layout.is_none();
        let names = self.columns.iter().map(|column| &column.name);
        if page.iter().flatten().flatten().chain(names).any(|cell| cell.len() > CELL_BYTES_MAX) {
            self.layout = Some(expanded_layout(&self.columns));
        }
        let layout =
            self.layout.get_or_insert_with(|| choose_layout(&self.columns, &page, self.terminal));
        match layout {
            TableLayout::SideBySide(widths) => {
                let mut table = build_table(&self.columns, &page, is_first);
                for (index, column) in table.column_iter_mut().enumerate() {
                    let width = widths[index] + gap(index, &self.columns);
                    let width = Width::Fixed(u16::try_from(width).unwrap_or(u16::MAX));
                    column.set_constraint(match self.terminal {
                        Some(_) => ColumnConstraint::Absolute(width),
                        None => ColumnConstraint::LowerBoundary(width),
                    });
                }
                self.rows += page.len() as u64;
                for line in table.lines() {
                    writeln!(out, "{}", line.trim_end())?;
                }
            }
            TableLayout::Expanded(width) => {
                for row in &page {
                    self.rows += 1;
                    writeln!(out, "── {} ──", self.rows)?;
                    for (column, cell) in self.columns.iter().zip(row) {
                        let cell = cell.as_deref().unwrap_or(NULL);
                        let indented = cell.replace('\n', &format!("\n{:width$}  ", ""));
                        writeln!(out, "{:width$}  {indented}", plain(&column.name))?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl ResultPrinter for TablePrinter {
    fn add_rows(&mut self, rows: &[Vec<JsonCell>], out: &mut dyn Write) -> Result<(), Failure> {
        for row in rows {
            let cells = row.iter().zip(&self.columns);
            self.page.push(cells.map(|(cell, column)| readable(cell, &column.kind)).collect());
            if self.page.len() == PAGE_ROWS {
                self.print_page(out)?;
            }
        }
        Ok(())
    }

    fn finish(&mut self, done: SqlSummary, out: &mut dyn Write) -> Result<(), Failure> {
        if !self.page.is_empty() || self.layout.is_none() {
            self.print_page(out)?;
        }
        out.flush()?;
        let rows = if done.rows == 1 { "1 row".to_owned() } else { format!("{} rows", done.rows) };
        let time = format_duration(Duration::from_millis(done.elapsed_ms));
        // Standard error may be closed.
        let _ = writeln!(std::io::stderr().lock(), "({rows}, {time})");
        Ok(())
    }
}

fn choose_layout(
    columns: &[SqlColumn],
    page: &[Vec<Option<String>>],
    terminal: Option<usize>,
) -> TableLayout {
    let natural = build_table(columns, page, true).column_max_content_widths();
    let natural: Vec<usize> = natural.into_iter().map(usize::from).collect();
    match terminal {
        None => TableLayout::SideBySide(natural),
        Some(width) => match column_widths(&natural, width) {
            Some(widths) => TableLayout::SideBySide(widths),
            None => expanded_layout(columns),
        },
    }
}

fn expanded_layout(columns: &[SqlColumn]) -> TableLayout {
    let name = columns.iter().map(|column| column.name.chars().count()).max();
    // A width in a format string has 16 bits, too. The name of an expression can be longer.
    TableLayout::Expanded(name.unwrap_or(0).min(CELL_BYTES_MAX))
}

/// Builds a table with numbers aligned to the right.
fn build_table(columns: &[SqlColumn], page: &[Vec<Option<String>>], head: bool) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING);
    if head {
        let names = columns.iter().map(|column| plain(&column.name));
        table.set_header(
            names.map(|name| comfy_table::Cell::new(name).add_attribute(Attribute::Bold)),
        );
        table.load_style(NOTHING.header_separator(LineStyle::none().fill('─')));
    }
    for row in page {
        let cell = |cell: &Option<String>| match cell {
            Some(text) => comfy_table::Cell::new(text),
            None => comfy_table::Cell::new(NULL).add_attribute(Attribute::Dim),
        };
        table.add_row(row.iter().map(cell));
    }
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, gap(index, columns) as u16));
        if columns[index].is_number() {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

/// Spaces after a column; none after the last one.
fn gap(index: usize, columns: &[SqlColumn]) -> usize {
    if index + 1 == columns.len() { 0 } else { GAP }
}

/// Formats a value for people. Timestamps have a space between date and time.
fn readable(cell: JsonCell, kind: &str) -> Option<String> {
    let text = (!is_null(cell)).then(|| cell_text(cell))?;
    Some(match kind.starts_with("TIMESTAMP") {
        true => text.replacen('T', " ", 1),
        // Query plans end with a newline.
        false => plain(text.trim_end_matches('\n')),
    })
}

/// Escapes control characters except newlines.
fn plain(text: &str) -> String {
    output::escape_control(text).replace('\t', "    ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::printer::tests::{column, printed};

    fn columns() -> Vec<SqlColumn> {
        vec![column("carrier", "TEXT"), column("n", "BIGINT"), column("at", "TIMESTAMP(3)")]
    }

    fn shown_at(terminal: Option<usize>, rows: &str) -> String {
        let mut printer = TablePrinter::new(columns());
        printer.terminal = terminal;
        printed(Box::new(printer), rows)
    }

    #[test]
    fn numbers_are_right_aligned_and_null_differs_from_empty() {
        let rows = r#"[["UA",12345,"2013-01-01T10:00:00"],[null,7,null],["",null,null]]"#;
        let expect = "\
carrier      n  at
───────────────────────────────────
UA       12345  2013-01-01 10:00:00
NULL         7  NULL
          NULL  NULL
";
        assert_eq!(shown_at(None, rows), expect);
        assert_eq!(shown_at(Some(80), rows), expect);
    }

    #[test]
    fn wide_rows_are_printed_with_one_line_per_column() {
        let rows = r#"[["a long name of a carrier",12345,"2013-01-01T10:00:00"]]"#;
        let expect = "\
── 1 ──
carrier  a long name of a carrier
n        12345
at       2013-01-01 10:00:00
";
        assert_eq!(shown_at(Some(30), rows), expect);
        let wrapped = shown_at(Some(48), rows);
        assert!(wrapped.lines().all(|line| line.chars().count() <= 48), "{wrapped}");
        assert!(wrapped.starts_with("carrier"), "{wrapped}");
    }

    #[test]
    fn a_value_that_is_too_long_for_a_table_gets_its_own_line() {
        let long = "x".repeat(70_000);
        let text = shown_at(None, &serde_json::json!([[long, 1, null]]).to_string());
        assert_eq!(text, format!("── 1 ──\ncarrier  {long}\nn        1\nat       NULL\n"));
    }

    #[test]
    fn a_name_that_is_too_long_for_a_table_gets_its_own_line() {
        let long = "x".repeat(70_000);
        let text = printed(Box::new(TablePrinter::new(vec![column(&long, "BIGINT")])), "[[1]]");
        assert_eq!(text, format!("── 1 ──\n{long}  1\n"));
    }

    #[test]
    fn all_pages_have_the_same_column_widths() {
        let rows: Vec<_> = (0..2_500).map(|n| serde_json::json!(["UA", n, null])).collect();
        let text = shown_at(None, &serde_json::Value::from(rows).to_string());
        assert_eq!(text.lines().count(), 2_502);
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[2], "UA         0  NULL");
        assert_eq!(lines[2_501], "UA       2499  NULL");
    }

    #[test]
    fn control_characters_are_escaped() {
        let rows = serde_json::json!([["\u{1b}[2J\tbell\u{7}", 1, null]]).to_string();
        let text = shown_at(None, &rows);
        assert!(text.contains("\\u{1b}[2J    bell\\u{7}") && !text.contains('\u{1b}'), "{text}");
    }
}
