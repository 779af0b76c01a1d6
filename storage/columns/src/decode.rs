//! Decodes records into Arrow columns. Only the columns of the query are decoded.
//!
//! ```text
//!   record ─┬─▶ system columns       (key, value and headers are copied)
//!           └─▶ value ─▶ document ─▶ field ─▶ the column's builder
//!                        (the JSON is scanned; no tree is built)
//! ```

mod decimal;
mod document;
mod field;

mod layout;
mod system;
pub(crate) mod time;
mod time_numbers;

pub use document::json_field;
pub use field::JsonValue;
pub use field::{column_accepts, is_doubtful_time};

use crate::table::SystemColumn;
use crate::warnings::QueryWarnings;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::compute::cast;
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use document::DocumentDecoder;
use pyralog_model::{ApiError, Record, ScarabId, Schema};
use pyralog_schemas::{SchemaRegistry, ValueReader};
use system::SystemColumnBuilder;

/// A batch of columns is finished when it holds this many bytes, even if it has few rows.
const BYTES_MAX: usize = 4 << 20;

/// The data of a record that is in its batch header.
#[derive(Debug, Clone, Copy)]
pub struct BatchRecordFields {
    /// The number of the partition.
    pub partition: i32,
    /// The offset of the record.
    pub offset: i64,
    /// The leader epoch under which it was stored.
    pub epoch: i32,
    /// Its Scarab id, if the log assigns ids.
    pub scarab_id: Option<ScarabId>,
}

/// Where the values of a projected column come from. The number is an index into the builders.
#[derive(Debug, Clone, Copy)]
enum ColumnSource {
    System(usize),
    Document(usize),
}

/// Decodes records into a batch of columns.
pub struct RowDecoder {
    schema: SchemaRef,
    sources: Vec<ColumnSource>,
    system: Vec<SystemColumnBuilder>,
    document: Option<DocumentDecoder>,
    values: ValueReader,
    needs_records: bool,
    rows: usize,
    rows_max: usize,
    bytes: usize,
}

impl RowDecoder {
    /// `projection` has indexes into the table of a log with `log_schema`, and `schema` describes
    /// the resulting columns. The decoder is full after `rows_max` rows.
    pub fn new(
        schema: SchemaRef,
        projection: &[usize],
        log_schema: Option<&Schema>,
        rows_max: usize,
        registry: SchemaRegistry,
    ) -> RowDecoder {
        let (mut sources, mut system, mut wanted) = (Vec::new(), Vec::new(), Vec::new());
        let mut needs_records = false;
        for position in projection {
            match SystemColumn::ALL.get(*position) {
                Some(column) => {
                    needs_records |= !column.is_in_batch_header();
                    sources.push(ColumnSource::System(system.len()));
                    system.push(SystemColumnBuilder::new(*column));
                }
                None => {
                    sources.push(ColumnSource::Document(wanted.len()));
                    wanted.push(position - SystemColumn::ALL.len());
                }
            }
        }
        let columns = log_schema.map(|schema| schema.columns.as_slice()).unwrap_or_default();
        let wanted: Vec<_> =
            wanted.into_iter().filter_map(|position| columns.get(position)).collect();
        let document = (!wanted.is_empty()).then(|| DocumentDecoder::new(&wanted));
        needs_records |= document.is_some();
        let (rows, bytes, values) = (0, 0, ValueReader::new(registry));
        RowDecoder {
            schema,
            sources,
            system,
            document,
            values,
            needs_records,
            rows,
            rows_max,
            bytes,
        }
    }

    /// False if a [`BatchRecordFields`] is enough for all columns. Then batches are not even
    /// decompressed.
    pub fn needs_records(&self) -> bool {
        self.needs_records
    }

    /// True if record values are parsed as JSON.
    pub fn needs_documents(&self) -> bool {
        self.document.is_some()
    }

    /// Rows decoded since the last `finish`.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The approximate size of these rows.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// True if `finish` must be called before the next row.
    pub fn is_full(&self) -> bool {
        self.rows >= self.rows_max || self.bytes >= BYTES_MAX
    }

    /// Adds a row whose columns all come from the batch header.
    pub fn push_position(&mut self, position: &BatchRecordFields) {
        self.bytes += self.system.len() * size_of::<u64>();
        for builder in &mut self.system {
            builder.push_position(position);
        }
        self.rows += 1;
    }

    /// Adds a row. Returns the number of its fields that do not fit their column.
    ///
    /// # Errors
    /// The schema of a value is not available. The decoder cannot be used after that.
    pub fn push(&mut self, position: &BatchRecordFields, record: &Record) -> Result<u64, ApiError> {
        self.bytes += self.sources.len() * size_of::<u64>();
        for builder in &mut self.system {
            self.bytes += builder.push(position, record);
        }
        self.rows += 1;
        let Some(document) = &mut self.document else { return Ok(0) };
        let value = record
            .value
            .as_deref()
            .map(|value| self.values.read(value, &record.headers))
            .transpose()?;
        self.bytes += value.map_or(0, |value| value.bytes.len());
        Ok(document.push(value))
    }

    /// Hands over what the records of this log have caused since the last call.
    pub fn report(&mut self, log: &str, warnings: &QueryWarnings) {
        self.document.iter_mut().for_each(|document| document.report(log, warnings));
    }

    /// Returns the rows as columns, and starts an empty batch.
    pub fn finish(&mut self) -> Result<RecordBatch, ArrowError> {
        let system: Vec<ArrayRef> =
            self.system.iter_mut().map(SystemColumnBuilder::finish).collect();
        let fields = self.document.as_mut().map(DocumentDecoder::finish).unwrap_or_default();
        let columns =
            self.sources.iter().zip(self.schema.fields()).map(|(source, field)| match *source {
                ColumnSource::System(position) => Ok(system[position].clone()),
                ColumnSource::Document(position) => cast(&fields[position], field.data_type()),
            });
        let columns = columns.collect::<Result<_, _>>()?;
        // A batch without columns must state its number of rows.
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        (self.rows, self.bytes) = (0, 0);
        RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)
    }
}
