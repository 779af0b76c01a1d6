//! Splits delimited text into rows and fields. `""` is an empty string, while an empty field
//! without quotes has no value.
//!
//! The format is RFC 4180 with these extensions for files found in practice:
//! - Lines end in `\n`, `\r\n` or `\r`. Rows without any value are skipped.
//! - Spaces around a field are removed, unless they are in quotes.
//! - If text follows a closing quote, the quotes are part of the field: `"Old" Harbour`.
//! - An unclosed quote is an error of its line. Reading continues with the next line.

use super::dialect::{self, CsvDialect};
use crate::produce::rewind_reader::{BufferedInput, RewindReader};
use std::io::{self, BufRead, Read as _};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CsvRow {
    /// First line of the row, counted from 1.
    pub line: u64,
    /// The text of the row. Doubled quotes are replaced by single ones.
    text: Vec<u8>,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Field {
    start: usize,
    end: usize,
    is_quoted: bool,
}

impl Field {
    /// Returns true if the field is empty and has no quotes.
    fn is_bare(&self) -> bool {
        self.start == self.end && !self.is_quoted
    }
}

impl CsvRow {
    /// Number of fields.
    pub fn len(&self) -> usize {
        self.fields.len()
    }

    /// The bytes of a field, or `None` if it is empty and has no quotes.
    pub fn field(&self, index: usize) -> Option<&[u8]> {
        let field = self.fields.get(index).filter(|field| !field.is_bare())?;
        Some(&self.text[field.start..field.end])
    }

    /// Removes trailing empty fields beyond `columns`. Some programs end each row with a
    /// separator.
    pub fn trim_to(&mut self, columns: usize) {
        while self.len() > columns && self.fields.last().is_some_and(Field::is_bare) {
            self.fields.pop();
        }
    }

    pub fn bytes(&self) -> usize {
        self.text.len()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowResult {
    Row,
    End,
    /// A line with an unclosed quote. The next row starts on the next line.
    Unclosed,
    TooLong,
}

/// Reads rows from delimited text.
pub struct CsvReader<R> {
    input: RewindReader<R>,
    dialect: CsvDialect,
    lines: u64,
    row_bytes_max: usize,
}

enum QuotedField {
    /// The quote is closed. The value is the position of the next separator or line end.
    Closed(usize),
    /// Text follows the closing quote, so the quotes are part of the field.
    AsWritten,
    Unclosed,
}

impl<R: BufferedInput> CsvReader<R> {
    /// Skips `skip_lines` lines and detects the separator unless it is given.
    pub fn open(
        input: R,
        delimiter: Option<u8>,
        has_quotes: bool,
        skip_lines: u64,
        row_bytes_max: usize,
    ) -> io::Result<CsvReader<R>> {
        let dialect = CsvDialect { has_quotes, ..CsvDialect::default() };
        let mut rows =
            CsvReader { input: RewindReader::new(input), dialect, lines: 0, row_bytes_max };
        rows.dialect.line_end = dialect::detect_line_end(rows.start()?);
        let mut line = Vec::new();
        while rows.lines < skip_lines && rows.read_line(&mut line)? {
            line.clear();
        }
        let line_end = rows.dialect.line_end;
        let declared = dialect::declared_delimiter(rows.start()?, line_end);
        if declared.is_some() {
            rows.read_line(&mut line)?;
        }
        let found = match delimiter.or(declared) {
            Some(found) => found,
            None => dialect::detect_delimiter(rows.start()?, line_end),
        };
        rows.dialect.delimiter = found;
        Ok(rows)
    }

    /// Rejects the comma as delimiter if the header has none. A single column with decimal commas needs this.
    pub fn ignore_commas_unless_in_header(&mut self) -> io::Result<()> {
        let line_end = self.dialect.line_end;
        let mut lines =
            self.start()?.split(|byte| *byte == line_end).filter(|it| !it.trim_ascii().is_empty());
        if lines.next().is_some_and(|header| !header.contains(&b','))
            && self.dialect.delimiter == b','
        {
            self.dialect.delimiter = b';';
        }
        Ok(())
    }

    /// The buffered input. It is only empty at the end.
    pub fn start(&mut self) -> io::Result<&[u8]> {
        self.input.fill_buf()
    }

    /// Returns true if the next read may block.
    pub fn is_buffer_empty(&self) -> bool {
        self.input.is_buffer_empty()
    }

    /// Reads the next row that is not empty.
    pub fn next(&mut self, row: &mut CsvRow) -> io::Result<RowResult> {
        loop {
            row.text.clear();
            row.fields.clear();
            if !self.read_line(&mut row.text)? {
                return Ok(RowResult::End);
            }
            row.line = self.lines;
            match self.split(row)? {
                RowResult::Row if row.fields.iter().all(Field::is_bare) => {}
                read => return Ok(read),
            }
        }
    }

    /// Appends the next line including its line end. Returns false at the end of the input.
    fn read_line(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        // Read one byte more than allowed, to detect lines that are too long.
        let room = (self.row_bytes_max + 1).saturating_sub(text.len());
        let line_end = self.dialect.line_end;
        let read = (&mut self.input).take(room as u64).read_until(line_end, text)?;
        self.lines += u64::from(read > 0);
        Ok(read > 0)
    }

    fn split(&mut self, row: &mut CsvRow) -> io::Result<RowResult> {
        if row.text.len() > self.row_bytes_max {
            return Ok(RowResult::TooLong);
        }
        let mut at = 0;
        loop {
            let start = self.skip_blanks(&row.text, at);
            let may_be_quoted = self.dialect.has_quotes && row.text.get(start) == Some(&b'"');
            let quoted = match may_be_quoted {
                true => self.quoted(row, start + 1)?,
                false => QuotedField::AsWritten,
            };
            let next = match quoted {
                QuotedField::Closed(next) => next,
                QuotedField::AsWritten => self.unquoted(row, at),
                QuotedField::Unclosed => return Ok(RowResult::Unclosed),
            };
            if next == self.text_end(&row.text) {
                return Ok(RowResult::Row);
            }
            at = next + 1;
        }
    }

    /// Adds the unquoted field at `at`. Returns the position after it.
    fn unquoted(&self, row: &mut CsvRow, at: usize) -> usize {
        let text_end = self.text_end(&row.text);
        let mut rest = row.text[at..text_end].iter();
        let next = rest.position(|byte| *byte == self.dialect.delimiter);
        let next = next.map_or(text_end, |found| at + found);
        let start = self.skip_blanks(&row.text[..next], at);
        let blanks = row.text[start..next].iter().rev().take_while(|byte| self.is_blank(**byte));
        let end = next - blanks.count();
        row.fields.push(Field { start, end, is_quoted: false });
        next
    }

    /// Adds the quoted field that starts at `start`, after its opening quote. Reads more lines if
    /// necessary.
    fn quoted(&mut self, row: &mut CsvRow, start: usize) -> io::Result<QuotedField> {
        let (line, line_bytes) = (self.lines, row.text.len());
        let (mut at, mut has_doubled) = (start, false);
        let outcome = loop {
            let Some(found) = row.text[at..].iter().position(|byte| *byte == b'"') else {
                at = row.text.len();
                if at > self.row_bytes_max || !self.read_line(&mut row.text)? {
                    row.line = line;
                    break QuotedField::Unclosed;
                }
                continue;
            };
            let quote = at + found;
            if row.text.get(quote + 1) == Some(&b'"') {
                (at, has_doubled) = (quote + 2, true);
                continue;
            }
            let next = self.skip_blanks(&row.text, quote + 1);
            if next == self.text_end(&row.text) || row.text[next] == self.dialect.delimiter {
                let end = match has_doubled {
                    true => halve_quotes(&mut row.text, start, quote),
                    false => quote,
                };
                row.fields.push(Field { start, end, is_quoted: true });
                return Ok(QuotedField::Closed(next));
            }
            break QuotedField::AsWritten;
        };
        // The field is not quoted after all. Take back the additional lines.
        self.input.unread(&row.text[line_bytes..]);
        row.text.truncate(line_bytes);
        self.lines = line;
        Ok(outcome)
    }

    /// Position of the line end of the last line.
    fn text_end(&self, text: &[u8]) -> usize {
        let text = text.strip_suffix(&[self.dialect.line_end]).unwrap_or(text);
        text.len() - text.iter().rev().take_while(|byte| **byte == b'\r').count()
    }

    fn skip_blanks(&self, text: &[u8], at: usize) -> usize {
        at + text[at..].iter().take_while(|byte| self.is_blank(**byte)).count()
    }

    fn is_blank(&self, byte: u8) -> bool {
        matches!(byte, b' ' | b'\t') && byte != self.dialect.delimiter
    }
}

/// Replaces doubled quotes by single ones in a part of a text. Returns the new end of the part.
fn halve_quotes(text: &mut [u8], start: usize, end: usize) -> usize {
    let (mut from, mut to) = (start, start);
    while from < end {
        text[to] = text[from];
        from += if text[from] == b'"' { 2 } else { 1 };
        to += 1;
    }
    to
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    type Fields<'t> = Vec<Option<&'t str>>;

    fn open(text: &str, capacity: usize) -> CsvReader<BufReader<&[u8]>> {
        let input = BufReader::with_capacity(capacity, text.as_bytes());
        CsvReader::open(input, Some(b','), true, 0, 1_000).unwrap()
    }

    /// Tests many buffer sizes, so that a buffer boundary occurs at every position.
    #[track_caller]
    fn check(text: &str, expect: &[(u64, Fields<'_>)]) {
        for capacity in 6..40 {
            let mut rows = open(text, capacity);
            let (mut row, mut found) = (CsvRow::default(), Vec::new());
            while rows.next(&mut row).unwrap() == RowResult::Row {
                let fields = (0..row.len()).map(|index| {
                    row.field(index).map(|field| String::from_utf8(field.to_vec()).unwrap())
                });
                found.push((row.line, fields.collect::<Vec<_>>()));
            }
            let expect: Vec<_> = expect
                .iter()
                .map(|(line, row)| (*line, row.iter().map(|f| f.map(str::to_owned)).collect()))
                .collect::<Vec<(u64, Vec<Option<String>>)>>();
            assert_eq!(found, expect, "{text:?} in pieces of {capacity}");
        }
    }

    #[test]
    fn rows_are_read() {
        check("a,b\n1,2\n", &[(1, vec![Some("a"), Some("b")]), (2, vec![Some("1"), Some("2")])]);
        check("a\r\nb", &[(1, vec![Some("a")]), (2, vec![Some("b")])]);
        check("a,b\r1,2\r", &[(1, vec![Some("a"), Some("b")]), (2, vec![Some("1"), Some("2")])]);
        check("\n\r\na\n , \n,\nb\n", &[(3, vec![Some("a")]), (6, vec![Some("b")])]);
        check("", &[]);
    }

    #[test]
    fn missing_fields_differ_from_empty_strings() {
        check("\"\",,\"\"\n", &[(1, vec![Some(""), None, Some("")])]);
        check("a,\"\"", &[(1, vec![Some("a"), Some("")])]);
        check("a,", &[(1, vec![Some("a"), None])]);
    }

    #[test]
    fn quoted_fields_may_contain_delimiters_newlines_and_quotes() {
        let text = "\"a,b\",\"c\nd\",\"e\"\"f\"\nnext\n";
        check(text, &[(1, vec![Some("a,b"), Some("c\nd"), Some("e\"f")]), (3, vec![Some("next")])]);
        check("\"\"\"a\"\"\"\r\n", &[(1, vec![Some("\"a\"")])]);
    }

    #[test]
    fn spaces_are_kept_only_in_quotes() {
        check(" a b , \" c \" ,\t\n", &[(1, vec![Some("a b"), Some(" c "), None])]);
    }

    #[test]
    fn quotes_followed_by_text_are_part_of_the_field() {
        let expect = vec![(1, vec![Some("1"), Some("\"Old\" Harbour")]), (2, vec![Some("2")])];
        check("1,\"Old\" Harbour\n2\n", &expect);
        check("\"nut\n3\" bolt\n", &[(1, vec![Some("\"nut")]), (2, vec![Some("3\" bolt")])]);
    }

    #[test]
    fn an_unclosed_quote_is_an_error_of_its_line() {
        for capacity in 6..20 {
            let mut rows = open("n,item\n\"1\n\",\"nut\n3,washer\n4,screw\n", capacity);
            let mut row = CsvRow::default();
            let mut seen = Vec::new();
            loop {
                match rows.next(&mut row).unwrap() {
                    RowResult::End => break,
                    read => seen.push((row.line, read)),
                }
            }
            let expect = [
                (1, RowResult::Row),
                (3, RowResult::Unclosed),
                (4, RowResult::Row),
                (5, RowResult::Row),
            ];
            assert_eq!(seen, expect);
        }
        let endless = format!("\"{}", "x\n".repeat(10_000));
        assert_eq!(open(&endless, 4096).next(&mut CsvRow::default()).unwrap(), RowResult::Unclosed);
        let endless = "x".repeat(10_000);
        assert_eq!(open(&endless, 4096).next(&mut CsvRow::default()).unwrap(), RowResult::TooLong);
    }

    #[test]
    fn skipped_lines_and_separator_headers_are_not_rows() {
        let input = BufReader::new(&b"Sales 2024\n\nsep=;\na;b\n"[..]);
        let mut rows = CsvReader::open(input, None, true, 2, 1_000).unwrap();
        let mut row = CsvRow::default();
        assert_eq!(rows.next(&mut row).unwrap(), RowResult::Row);
        assert_eq!((row.line, row.len()), (4, 2));
        let input = BufReader::new(&b"1\t\"open\n2\tb\n"[..]);
        let mut rows = CsvReader::open(input, None, false, 0, 1_000).unwrap();
        assert_eq!(rows.next(&mut row).unwrap(), RowResult::Row);
        assert_eq!(row.field(1), Some(&b"\"open"[..]));
    }
}
