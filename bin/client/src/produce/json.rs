//! Reads JSON objects and stores them without reformatting. Field names that differ from a column
//! name only in case are replaced by the column name, as for CSV files.
//!
//! - `documents` splits the input into documents. It is not based on
//!   `serde_json::StreamDeserializer`, which cannot continue after an invalid document.
//! - `object` finds the key and the columns of a document. `samples` collects all its fields.

mod documents;
mod object;
mod samples;

use super::infer::{SAMPLE_BYTES, SAMPLE_ROWS};
use super::input::check_format;
use super::input_warnings::InputWarnings;
use super::record::{InferredSchema, InputError, InputRecord, RecordSource};
use super::rewind_reader::BufferedInput;
use documents::DocumentReader;
use object::ObjectParser;
use pyralog_model::Schema;
use samples::FieldSamples;
use std::collections::VecDeque;

pub struct JsonRecords<R> {
    documents: DocumentReader<R>,
    object: ObjectParser,
    document: Vec<u8>,
    /// The first line of `document`.
    line: u64,
    /// The documents that were read to infer a schema, with their lines.
    ahead: VecDeque<Result<(u64, Vec<u8>), InputError>>,
    /// So many documents are ignored when a schema is inferred.
    pub skip_rows: u64,
    warnings: InputWarnings,
}

impl<R: BufferedInput> JsonRecords<R> {
    /// Opens documents. The field `key`, if given, becomes the record key.
    ///
    /// # Errors
    /// Fails if the input cannot be read or is UTF-16 without a byte-order mark.
    pub fn open(
        input: R,
        key: Option<String>,
        document_bytes_max: usize,
    ) -> Result<JsonRecords<R>, InputError> {
        let mut documents = DocumentReader::new(input, document_bytes_max);
        check_format(documents.start()?)?;
        let (object, warnings) = (ObjectParser::new(key), InputWarnings::default());
        Ok(JsonRecords {
            documents,
            object,
            document: Vec::new(),
            line: 1,
            ahead: VecDeque::new(),
            skip_rows: 0,
            warnings,
        })
    }

    /// Like `next_record`, after the documents that were read ahead.
    fn read(&mut self, record: &mut InputRecord) -> Result<bool, InputError> {
        let has_next = self.documents.next(&mut self.document);
        self.line = self.documents.began;
        if !has_next? {
            return Ok(false);
        }
        match self.fill(record) {
            Ok(()) => self.documents.accept().map(|()| true),
            Err(reason) => {
                self.documents.reject(&self.document)?;
                Err(InputError::Invalid { line: self.line, reason })
            }
        }
    }

    /// Converts the current document to a record.
    fn fill(&mut self, record: &mut InputRecord) -> Result<(), String> {
        record.clear();
        let (document, line) = (self.document.trim_ascii(), self.line);
        let found = self.object.parse(document)?;
        if let Some(key) = self.object.key(&found)? {
            record.set_key(&key);
        }
        if let Some(field) = self.object.missing_key(&found) {
            self.warnings.add_missing_key(line, || format!("there is no field '{field}' in"));
        }
        self.object.check_values(&found, line, &mut self.warnings);
        self.object.write(document, &found, &mut record.value);
        Ok(())
    }
}

impl<R: BufferedInput> RecordSource for JsonRecords<R> {
    fn use_schema(&mut self, schema: &Schema) {
        self.object.use_schema(schema);
    }

    fn infer_schema(&mut self, from_all: bool) -> Result<Option<InferredSchema>, InputError> {
        let (mut samples, mut record) = (FieldSamples::default(), InputRecord::default());
        let (mut rows, mut bytes) = (0, 0);
        while from_all
            || (rows < self.skip_rows.saturating_add(SAMPLE_ROWS as u64) && bytes < SAMPLE_BYTES)
        {
            let document = match self.read(&mut record) {
                Ok(false) => break,
                Ok(true) => Ok((self.line, record.value.clone())),
                Err(invalid @ InputError::Invalid { .. }) => Err(invalid),
                Err(fatal) => return Err(fatal),
            };
            if document.is_ok() && rows >= self.skip_rows {
                samples.add(&record.value, self.line);
            }
            (rows, bytes) = (rows + 1, bytes + self.document.len());
            self.ahead.extend((!from_all).then_some(document));
        }
        // The documents are checked again, with the schema.
        self.warnings = InputWarnings::default();
        let first_error = |own| self.ahead.pop_front().and_then(Result::err).unwrap_or(own);
        samples.schema().map(Some).map_err(first_error)
    }

    fn next_record(&mut self, record: &mut InputRecord) -> Result<bool, InputError> {
        let Some(document) = self.ahead.pop_front() else { return self.read(record) };
        (self.line, self.document) = document?;
        let filled = self.fill(record).map(|()| true);
        filled.map_err(|reason| InputError::Invalid { line: self.line, reason })
    }

    fn would_block(&self) -> bool {
        self.ahead.is_empty() && self.documents.is_buffer_empty()
    }

    fn warnings(&mut self) -> &mut InputWarnings {
        &mut self.warnings
    }

    fn line(&self) -> u64 {
        self.line
    }

    fn record_noun(&self) -> &'static str {
        "document"
    }
}

#[cfg(test)]
mod tests;
