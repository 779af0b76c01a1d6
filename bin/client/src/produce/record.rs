//! Records that are read from an input, and the errors of inputs.

use super::input_warnings::InputWarnings;
use pyralog_api::JsonBytes;
use pyralog_model::{ErrorCode, Schema};
use pyralog_text::failure::Failure;
use std::io::Write;

/// An inferred schema, with messages about columns that became `TEXT`.
pub struct InferredSchema {
    pub schema: Schema,
    /// Messages for the user.
    pub notes: Vec<String>,
}

/// A source of records, independent of the input format.
pub trait RecordSource: Send {
    /// Infers a schema from the first records, or with `from_all` from all records, which consumes
    /// them. Returns `None` if the format does not support it.
    ///
    /// # Errors
    /// Fails if the input cannot be read, or has no column with a valid name.
    fn infer_schema(&mut self, _from_all: bool) -> Result<Option<InferredSchema>, InputError> {
        Ok(None)
    }

    /// Creates records for a log with this schema, and counts values that do not match it.
    fn use_schema(&mut self, _schema: &Schema) {}

    /// Columns of the input that are not part of the schema.
    fn columns_without_schema(&self) -> Vec<&str> {
        Vec::new()
    }

    /// A message for each column of the first records that may mean something else than SQL shows.
    fn ambiguities(&self) -> Vec<String> {
        Vec::new()
    }

    /// Reads the next record into `record`. Returns false at the end.
    ///
    /// # Errors
    /// After [`InputError::Invalid`] the next call continues with the next record.
    fn next_record(&mut self, record: &mut InputRecord) -> Result<bool, InputError>;

    /// Returns true if reading the next record may block. Records read so far should then be sent
    /// first.
    fn would_block(&self) -> bool;

    /// Warnings about the records read so far.
    fn warnings(&mut self) -> &mut InputWarnings;

    /// First line of the last record, counted from 1.
    fn line(&self) -> u64;

    /// What a record is called in messages: `line`, `row` or `document`.
    fn record_noun(&self) -> &'static str;
}

/// A record source whose first record was already read.
pub struct PeekedSource {
    first: Option<InputRecord>,
    records: Box<dyn RecordSource>,
}

impl PeekedSource {
    /// Reads the first record. The schema must have been set before.
    ///
    /// # Errors
    /// Fails if the first record is invalid.
    pub fn new(mut records: Box<dyn RecordSource>) -> Result<PeekedSource, InputError> {
        let mut first = InputRecord::default();
        let first = records.next_record(&mut first)?.then_some(first);
        Ok(PeekedSource { first, records })
    }
}

impl RecordSource for PeekedSource {
    fn next_record(&mut self, record: &mut InputRecord) -> Result<bool, InputError> {
        match self.first.take() {
            Some(first) => {
                *record = first;
                Ok(true)
            }
            None => self.records.next_record(record),
        }
    }

    fn would_block(&self) -> bool {
        self.first.is_none() && self.records.would_block()
    }

    fn warnings(&mut self) -> &mut InputWarnings {
        self.records.warnings()
    }

    fn line(&self) -> u64 {
        self.records.line()
    }

    fn record_noun(&self) -> &'static str {
        self.records.record_noun()
    }
}

/// Why the next record could not be read.
#[derive(Debug)]
pub enum InputError {
    /// This record is invalid, but reading can continue.
    Invalid {
        /// First line of the record, counted from 1.
        line: u64,
        /// The problem and how to solve it.
        reason: String,
    },
    /// Reading cannot continue.
    Fatal(Failure),
}

impl InputError {
    pub fn fatal(line: u64, reason: impl std::fmt::Display) -> InputError {
        InputError::Fatal(Failure::failed(format!("line {line}: {reason}")))
    }

    /// The error for input that is longer than the server accepts.
    pub fn too_large(noun: &str, line: u64, bytes_max: usize) -> InputError {
        let message = format!("{noun} {line}: longer than {bytes_max} bytes");
        InputError::Fatal(Failure::from_server(ErrorCode::RecordTooLarge.as_str(), &message))
    }
}

impl From<std::io::Error> for InputError {
    fn from(error: std::io::Error) -> InputError {
        InputError::Fatal(Failure::failed(format!("cannot read the input: {error}")))
    }
}

impl From<InputError> for Failure {
    fn from(error: InputError) -> Failure {
        match error {
            InputError::Fatal(failure) => failure,
            InputError::Invalid { line, reason } => {
                Failure::failed(format!("line {line}: {reason}"))
            }
        }
    }
}

/// A record. It is reused for the next record, to avoid allocations.
#[derive(Debug, Default)]
pub struct InputRecord {
    has_key: bool,
    key: Vec<u8>,
    pub value: Vec<u8>,
}

impl InputRecord {
    /// Removes the key and the value.
    pub fn clear(&mut self) {
        self.has_key = false;
        self.key.clear();
        self.value.clear();
    }

    pub fn set_key(&mut self, key: &[u8]) {
        self.has_key = true;
        self.key.clear();
        self.key.extend_from_slice(key);
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.has_key.then_some(&self.key)
    }

    /// Without `partition`, the server chooses one.
    pub fn write_json_line(&self, partition: Option<u32>, body: &mut Vec<u8>) {
        body.push(b'{');
        if let Some(partition) = partition {
            write!(body, "\"partition\":{partition},").expect("a vector takes every text");
        }
        if let Some(key) = self.key() {
            body.extend_from_slice(b"\"key\":");
            write_text(key, body);
            body.push(b',');
        }
        body.extend_from_slice(b"\"value\":");
        write_text(&self.value, body);
        body.extend_from_slice(b"}\n");
    }
}

fn write_text(bytes: &[u8], body: &mut Vec<u8>) {
    let written = match std::str::from_utf8(bytes) {
        Ok(text) => serde_json::to_writer(body, text),
        Err(_) => serde_json::to_writer(body, &JsonBytes::from_bytes(bytes)),
    };
    written.expect("a vector takes every text");
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_api::ProduceRecord;

    #[test]
    fn records_are_encoded_as_json_lines() {
        let mut record = InputRecord::default();
        for (key, value) in [
            (None, &b"plain"[..]),
            (Some(&b"k\"\n"[..]), b"{\"a\":\"\\\"\"}"),
            (Some(b""), b"\xff\xfe"),
        ] {
            record.clear();
            if let Some(key) = key {
                record.set_key(key);
            }
            record.value.extend_from_slice(value);
            let mut body = Vec::new();
            record.write_json_line(None, &mut body);
            assert_eq!(body.iter().filter(|byte| **byte == b'\n').count(), 1);
            let read: ProduceRecord = serde_json::from_slice(&body).unwrap();
            assert_eq!(read.key.map(|key| key.into_bytes().unwrap()).as_deref(), key);
            assert_eq!(read.value.unwrap().into_bytes().unwrap(), value);
        }
    }
}
