//! Reads one record per line. With a separator, the text before it is the key. The line end `\n`
//! or `\r\n` is not part of the record.

use super::input_warnings::InputWarnings;
use super::record::{InputError, InputRecord, RecordSource};
use super::rewind_reader::BufferedInput;
use std::io::{BufRead, Read};

pub struct LineRecords<R> {
    input: R,
    /// Separator between key and value. Empty if lines have no keys.
    separator: String,
    line: Vec<u8>,
    /// Number of the current line, counted from 1.
    number: u64,
    line_bytes_max: usize,
    warnings: InputWarnings,
}

impl<R: BufferedInput> LineRecords<R> {
    pub fn new(input: R, separator: &str, line_bytes_max: usize) -> LineRecords<R> {
        let (separator, line, warnings) =
            (separator.to_owned(), Vec::new(), InputWarnings::default());
        LineRecords { input, separator, line, number: 0, line_bytes_max, warnings }
    }

    /// Reads the next line into `self.line`. Returns false at the end.
    fn read(&mut self) -> Result<bool, InputError> {
        self.line.clear();
        self.number += 1;
        // Read one byte more than allowed, to detect lines that are too long.
        let most = self.line_bytes_max as u64 + 1;
        let read = (&mut self.input).take(most).read_until(b'\n', &mut self.line)?;
        match self.line.pop_if(|last| *last == b'\n') {
            Some(_) => _ = self.line.pop_if(|last| *last == b'\r'),
            None if read > self.line_bytes_max => {
                return Err(InputError::too_large("line", self.number, self.line_bytes_max));
            }
            None => {}
        }
        Ok(read > 0)
    }
}

impl<R: BufferedInput> RecordSource for LineRecords<R> {
    fn next_record(&mut self, record: &mut InputRecord) -> Result<bool, InputError> {
        if !self.read()? {
            return Ok(false);
        }
        record.clear();
        let value = match split(&self.line, self.separator.as_bytes()) {
            Some((key, value)) => {
                record.set_key(key);
                value
            }
            None => {
                if !self.separator.is_empty() {
                    let reason = || format!("there is no '{}' in", self.separator.escape_debug());
                    self.warnings.add_missing_key(self.number, reason);
                }
                &self.line
            }
        };
        record.value.extend_from_slice(value);
        Ok(true)
    }

    fn would_block(&self) -> bool {
        self.input.is_buffer_empty()
    }

    fn warnings(&mut self) -> &mut InputWarnings {
        &mut self.warnings
    }

    fn line(&self) -> u64 {
        self.number
    }

    fn record_noun(&self) -> &'static str {
        "line"
    }
}

/// Splits a line into key and value. Returns `None` if it lacks the separator.
fn split<'l>(line: &'l [u8], separator: &[u8]) -> Option<(&'l [u8], &'l [u8])> {
    if separator.is_empty() {
        return None;
    }
    let at = line.windows(separator.len()).position(|window| window == separator)?;
    Some((&line[..at], &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    fn read(text: &str, separator: &str) -> Vec<(Option<String>, String)> {
        let mut records = LineRecords::new(BufReader::new(text.as_bytes()), separator, 100);
        let (mut record, mut all) = (InputRecord::default(), Vec::new());
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        while records.next_record(&mut record).unwrap() {
            all.push((record.key().map(text), text(&record.value)));
        }
        all
    }

    #[test]
    fn the_key_precedes_the_first_separator() {
        let pair = |key: &str, value: &str| (Some(key.into()), value.into());
        let alone = |value: &str| (None, value.into());
        assert_eq!(read("a:b:c\n:d\n", ":"), [pair("a", "b:c"), pair("", "d")]);
        assert_eq!(read("a::b\nc:d", "::"), [pair("a", "b"), alone("c:d")]);
        assert_eq!(read("a:b\n\n", ""), [alone("a:b"), alone("")]);
        assert_eq!(read("a:b\r\n\r\nc\rd", ":"), [pair("a", "b"), alone(""), alone("c\rd")]);
        assert!(read("", ":").is_empty());
    }

    #[test]
    fn lines_without_the_separator_are_counted() {
        let text = "a:b\nc\nd\n";
        let mut records = LineRecords::new(BufReader::new(text.as_bytes()), ":", 100);
        while records.next_record(&mut InputRecord::default()).unwrap() {}
        let messages = records.warnings().messages("line");
        assert_eq!(messages, ["2 lines have no key: there is no ':' in line 2"]);
        let mut records = LineRecords::new(BufReader::new(text.as_bytes()), "", 100);
        while records.next_record(&mut InputRecord::default()).unwrap() {}
        assert!(records.warnings().messages("line").is_empty());
    }

    #[test]
    fn too_long_lines_are_rejected() {
        let long = "x".repeat(1_000);
        let mut records = LineRecords::new(BufReader::new(long.as_bytes()), "", 100);
        let Err(InputError::Fatal(failure)) = records.next_record(&mut InputRecord::default())
        else {
            panic!()
        };
        assert!(failure.to_string().contains("line 1: longer than 100 bytes"), "{failure}");
        assert!(records.line.len() <= 101);
        let fits = "x".repeat(100);
        let mut records = LineRecords::new(BufReader::new(fits.as_bytes()), "", 100);
        assert!(records.next_record(&mut InputRecord::default()).unwrap());
    }
}
