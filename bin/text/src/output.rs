//! Functions for printing. Text from logs, groups and files may contain control characters, which
//! a terminal would execute. They are escaped as `\u{1b}`.

use crate::failure::Failure;
use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};
use serde::Serialize;
use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Write};

/// Escapes control characters except newlines and tabs, and the characters that change the direction of text.
pub fn escape_control(text: &str) -> Cow<'_, str> {
    let is_escaped = |c: char| {
        (c.is_control() && !matches!(c, '\n' | '\t'))
            || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match is_escaped(c) {
            true => plain.extend(c.escape_default()),
            false => plain.push(c),
        }
    }
    Cow::Owned(plain)
}

/// Prints a line to standard output.
pub fn print_line(text: impl Display) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    writeln!(out, "{}", escape_control(&text.to_string()))?;
    Ok(out.flush()?)
}

/// Prints one number per line.
pub fn print_numbers(numbers: impl Iterator<Item = impl Display>) -> Result<(), Failure> {
    let mut out = BufWriter::new(io::stdout());
    for number in numbers {
        writeln!(out, "{number}")?;
    }
    Ok(out.flush()?)
}

/// Prints a message to standard error.
pub fn print_note(text: &str) {
    // Standard error may be closed.
    let _ = writeln!(io::stderr().lock(), "{}", escape_control(text));
}

/// Prints a JSON document to standard output.
pub fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value).map_err(Failure::failed)?;
    let mut out = data_writer();
    writeln!(out, "{text}")?;
    Ok(out.flush()?)
}

/// Returns standard output for stored data. A terminal receives text with escaped control
/// characters, all other readers the unchanged bytes.
pub fn data_writer() -> Box<dyn Write> {
    let out = io::stdout();
    match out.is_terminal() {
        true => Box::new(PlainWriter { out, line: Vec::new() }),
        false => Box::new(out),
    }
}

/// Writes complete lines with escaped control characters.
struct PlainWriter<W> {
    out: W,
    /// Start of the next line.
    line: Vec<u8>,
}

impl<W: Write> PlainWriter<W> {
    fn write_plain(&mut self, bytes: usize) -> io::Result<()> {
        let text = String::from_utf8_lossy(&self.line[..bytes]);
        self.out.write_all(escape_control(&text).as_bytes())?;
        self.line.drain(..bytes);
        Ok(())
    }
}

impl<W: Write> Write for PlainWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.line.extend_from_slice(bytes);
        if let Some(newline) = self.line.iter().rposition(|byte| *byte == b'\n') {
            self.write_plain(newline + 1)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_plain(self.line.len())?;
        self.out.flush()
    }
}

/// Formats a table without trailing spaces. `right` contains the indexes of right-aligned columns.
pub fn table(
    header: &[&str],
    right: &[usize],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(header.iter().map(|name| name.to_uppercase()));
    for row in rows {
        table.add_row(row.iter().map(|cell| escape_control(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    for index in right {
        if let Some(column) = table.column_mut(*index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

/// Formats an optional value. A missing one is `-`.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats `1234567` as `1.2 MB`.
pub fn format_size(bytes: u64) -> String {
    bytesize::ByteSize::b(bytes).display().si().to_string()
}

/// Formats a number with a noun: `1 segment`, `2 segments`.
pub fn format_count(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nouns_are_pluralized() {
        assert_eq!([format_count(0, "row"), format_count(1, "row")], ["0 rows", "1 row"]);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape_control("Zoë\n\tx"), "Zoë\n\tx");
        assert_eq!(escape_control("g\u{1b}[31mred\u{9b}\r"), "g\\u{1b}[31mred\\u{9b}\\r");
        let rows = [vec!["g\u{1b}[31mred".to_owned()]];
        assert!(table(&["name"], &[], rows).contains("g\\u{1b}[31mred"));
    }

    #[test]
    fn characters_that_reverse_text_are_escaped() {
        assert_eq!(escape_control("a\u{202e}txt.exe\u{2067}"), r"a\u{202e}txt.exe\u{2067}");
        assert_eq!(escape_control("שלום"), "שלום");
    }

    #[test]
    fn data_is_escaped_for_terminals() {
        let mut writer = PlainWriter { out: Vec::new(), line: Vec::new() };
        // A character may be split between two buffers.
        for bytes in [&b"a\x1b[2J\xc2"[..], b"\x9b\xc3", b"\xab\nrest\xff"] {
            writer.write_all(bytes).unwrap();
        }
        writer.flush().unwrap();
        let text = String::from_utf8(writer.out).unwrap();
        assert_eq!(text, "a\\u{1b}[2J\\u{9b}ë\nrest\u{fffd}");
    }

    #[test]
    fn sizes_are_readable() {
        assert_eq!(format_size(999), "999 B");
        assert_eq!(format_size(1_234_567), "1.2 MB");
    }
}
