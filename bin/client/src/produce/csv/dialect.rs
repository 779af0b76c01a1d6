//! Detects field separator and line end of delimited text from its first lines.

/// The special characters of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CsvDialect {
    /// Field separator.
    pub delimiter: u8,
    /// Line end, optionally preceded by `\r`.
    pub line_end: u8,
    /// Fields may be quoted.
    pub has_quotes: bool,
}

impl Default for CsvDialect {
    fn default() -> CsvDialect {
        CsvDialect { delimiter: b',', line_end: b'\n', has_quotes: true }
    }
}

/// Separators to detect, the most common first.
const DELIMITERS: [u8; 4] = *b",;\t|";
/// Maximum number of lines to examine.
const LINES_MAX: usize = 20;

/// Detects the line end: `\n`, or `\r` in files of old Macs.
pub fn detect_line_end(start: &[u8]) -> u8 {
    let is_lone = |pair: &[u8]| pair[0] == b'\r' && pair[1] != b'\n';
    match !start.contains(&b'\n') && start.windows(2).any(is_lone) {
        true => b'\r',
        false => b'\n',
    }
}

/// Returns the separator from an Excel header line such as `sep=;`.
pub fn declared_delimiter(start: &[u8], line_end: u8) -> Option<u8> {
    let line = start.split(|byte| *byte == line_end).next()?;
    match line.strip_suffix(b"\r").unwrap_or(line) {
        [name @ .., delimiter] if name.eq_ignore_ascii_case(b"sep=") => Some(*delimiter),
        _ => None,
    }
}

/// Returns the separator that occurs equally often in most of the first lines, or a comma if there
/// is none. The first line must contain it too, unless it is a title above a table.
pub fn detect_delimiter(start: &[u8], line_end: u8) -> u8 {
    let end = start.iter().rposition(|byte| *byte == line_end).unwrap_or(start.len());
    let lines = start[..end].split(|byte| *byte == line_end);
    let lines = lines.filter(|line| !line.trim_ascii().is_empty());
    let lines: Vec<&[u8]> = lines.take(LINES_MAX).collect();
    let lines_with_same_count = |delimiter: &u8| {
        let counts: Vec<usize> = lines.iter().map(|line| count(line, *delimiter)).collect();
        let lines_with = |count: &usize| counts.iter().filter(|other| *other == count).count();
        let found = counts.iter().filter(|count| **count > 0);
        let most_common = found.map(|count| (lines_with(count), *count)).max();
        let (same, per_line) = most_common.unwrap_or((0, 0));
        // A single separator per line may be part of the text of a single column. Accept it only
        // for tabs, or if all lines except a title have it.
        let is_below_title = same + 1 == lines.len();
        let is_table = same > 2 && (per_line > 1 || *delimiter == b'\t' || is_below_title);
        let is_separator = counts.first().is_some_and(|first| *first > 0) || is_table;
        if is_separator && same * 2 > lines.len() { same } else { 0 }
    };
    // `max_by_key` returns the last maximum. Reverse the list so that a comma wins ties.
    DELIMITERS.into_iter().rev().max_by_key(lines_with_same_count).unwrap_or(b',')
}

/// Counts a separator in a line, outside of quotes.
fn count(line: &[u8], delimiter: u8) -> usize {
    let mut is_quoted = false;
    let mut is_separator = |byte: &&u8| {
        is_quoted ^= **byte == b'"';
        !is_quoted && **byte == delimiter
    };
    line.iter().filter(|byte| is_separator(byte)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delimiter_is_detected() {
        for (text, expect) in [
            ("a,b\n1,2\n", b','),
            ("city;km;day\nUlm;12,5;2024-03-05\nBonn;7,25;2024-03-06\n", b';'),
            ("city\tkm\nUlm, south\t12\nBonn\t7\n", b'\t'),
            ("a|b\r\n1|2\r\n", b'|'),
            ("\"a;b\",c\n\"1;2\",3\n", b','),
            ("a;b", b';'),
            ("a,b;c\n1,2;3\n", b','),
            // One column of texts is no table.
            ("note\nhere; there\nnow; then; never\nnothing\n", b','),
            ("tags\na;b\nc;d\ne\n", b','),
            ("n\n1\n2\n", b','),
            ("", b','),
            ("Sales\nname;pieces\nAda;1\nBob;2\n", b';'),
            ("Sales, 2024\nname;pieces\nAda;1\nBob;2\n", b';'),
            // A title, and a last line that is not whole.
            ("Sales\n2024\n\na;b;c\n1;2;3\n4;5;6\n7;", b';'),
            ("# 2024\nzip\tkm\n02134\t1,5\n10115\t7,0\n", b'\t'),
            ("```tsv\na\tb\tc\n1\t2\t3,5\n4\t5\t6\n```\n", b'\t'),
        ] {
            assert_eq!(
                detect_delimiter(text.as_bytes(), b'\n') as char,
                expect as char,
                "{text:?}"
            );
        }
    }

    #[test]
    fn excel_headers_and_old_mac_line_ends_are_detected() {
        assert_eq!(declared_delimiter(b"sep=;\r\na;b\r\n", b'\n'), Some(b';'));
        assert_eq!(declared_delimiter(b"SEP=\t\na\tb\n", b'\n'), Some(b'\t'));
        assert_eq!(declared_delimiter(b"separator\n", b'\n'), None);
        assert_eq!(detect_line_end(b"a,b\r1,2\r"), b'\r');
        assert_eq!(detect_line_end(b"a,b\r\n1,2\n"), b'\n');
        assert_eq!(detect_line_end(b"a,b\r"), b'\n');
        assert_eq!(detect_line_end(b"a,b"), b'\n');
    }
}
