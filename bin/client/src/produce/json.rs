//! Reads JSON objects and stores them without reformatting. Field names that differ from a column
//! name only in case are replaced by the column name, as for CSV files.
//!
//! - `documents` splits the input into documents. It is not based on
//!   `serde_json::StreamDeserializer`, which cannot continue after an invalid document.
//! - `object` finds the key and the columns of a document.

mod documents;
mod object;

use super::input::check_format;
use super::input_warnings::InputWarnings;
use super::record::{InputError, InputRecord, RecordSource};
use super::rewind_reader::BufferedInput;
use documents::DocumentReader;
use object::ObjectParser;
use pyralog_model::Schema;

pub struct JsonRecords<R> {
    documents: DocumentReader<R>,
    object: ObjectParser,
    document: Vec<u8>,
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
        Ok(JsonRecords { documents, object, document: Vec::new(), warnings })
    }

    /// Converts the current document to a record.
    fn fill(&mut self, record: &mut InputRecord) -> Result<(), String> {
        let (document, line) = (self.document.trim_ascii(), self.documents.began);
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

    fn next_record(&mut self, record: &mut InputRecord) -> Result<bool, InputError> {
        if !self.documents.next(&mut self.document)? {
            return Ok(false);
        }
        record.clear();
        match self.fill(record) {
            Ok(()) => self.documents.accept().map(|()| true),
            Err(reason) => {
                let line = self.documents.began;
                self.documents.reject(&self.document)?;
                Err(InputError::Invalid { line, reason })
            }
        }
    }

    fn would_block(&self) -> bool {
        self.documents.is_buffer_empty()
    }

    fn warnings(&mut self) -> &mut InputWarnings {
        &mut self.warnings
    }

    fn line(&self) -> u64 {
        self.documents.began
    }

    fn record_noun(&self) -> &'static str {
        "document"
    }
}

#[cfg(test)]
mod tests;
