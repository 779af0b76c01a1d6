//! Encodes the result of a query as NDJSON or CSV.
//!
//! [`ResultEncoder`] reads the batches of a query and returns bytes chunk by chunk, each when it
//! is requested. So a client that reads slowly slows the query down. Dropping the encoder cancels
//! the query.
//!
//! In **NDJSON** every line is a JSON document:
//!
//! ```text
//! {"columns":[{"name":"carrier","type":"TEXT"},{"name":"_offset","type":"BIGINT"}]}
//! {"rows":[["UA",0],["AA",1]]}
//! {"done":{"rows":2,"elapsed_ms":3}}
//! ```
//!
//! A `rows` line has at most `LINE_ROWS` rows, and gets no further row after `LINE_BYTES` bytes. A
//! result without the `done` line is incomplete. That line has `warnings` if there are any.
//!
//! **CSV** follows RFC 4180. It has a header, and lines end with a newline. NULL is an empty
//! field; the empty text is `""`. For spreadsheets, [`spreadsheet`] writes the fields.

mod cells;

#[cfg(test)]
mod tests;

use crate::{QueryWarnings, ResultStream};
use bytes::Bytes;
pub(crate) use cells::Cells;
pub use cells::json_texts;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use futures::StreamExt;
use futures::stream::BoxStream;
use pyralog_env::{Clock, MonotonicTime};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_text::spreadsheet;
use serde_json::json;
use std::sync::Arc;

/// The most rows in one line or chunk.
const LINE_ROWS: usize = 1_000;
/// No row is added to a line or chunk that has this many bytes.
const LINE_BYTES: usize = 64 * 1024;

/// The format of an encoded result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ResultFormat {
    /// One JSON document per line: the columns, then rows, then the end.
    #[default]
    Ndjson,
    /// A header, then one line per row.
    Csv,
    /// CSV in which no text is a formula.
    Spreadsheet,
}

/// Encodes the result of one query. Dropping it cancels the query.
pub struct ResultEncoder {
    form: ResultFormat,
    schema: SchemaRef,
    rows: BoxStream<'static, Result<RecordBatch, ApiError>>,
    clock: Arc<dyn Clock>,
    started: MonotonicTime,
    stage: Stage,
    /// Rows that were received but not encoded yet.
    remaining: Option<RecordBatch>,
    rows_written: u64,
    warnings: QueryWarnings,
    is_strict: bool,
}

/// The next part of the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Head,
    Body,
    Ended,
}

impl ResultEncoder {
    /// Encodes `rows` of a query that began at `started`.
    pub fn new(
        rows: ResultStream,
        form: ResultFormat,
        clock: Arc<dyn Clock>,
        started: MonotonicTime,
    ) -> ResultEncoder {
        let (schema, warnings) = (Arc::clone(rows.schema()), rows.warnings());
        ResultEncoder {
            warnings,
            ..ResultEncoder::from_stream(schema, rows.boxed(), form, clock, started)
        }
    }

    /// In a strict result, the first warning is an error.
    pub fn strict(self, is_strict: bool) -> ResultEncoder {
        ResultEncoder { is_strict, ..self }
    }

    /// The warnings so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.messages()
    }

    fn from_stream(
        schema: SchemaRef,
        rows: BoxStream<'static, Result<RecordBatch, ApiError>>,
        form: ResultFormat,
        clock: Arc<dyn Clock>,
        started: MonotonicTime,
    ) -> ResultEncoder {
        ResultEncoder {
            form,
            schema,
            rows,
            clock,
            started,
            stage: Stage::Head,
            remaining: None,
            rows_written: 0,
            warnings: QueryWarnings::default(),
            is_strict: false,
        }
    }

    /// Returns the next bytes, or `None` at the end. The first chunk contains the first rows, if
    /// there are any. So the caller can still report an earlier error as an HTTP status.
    ///
    /// # Errors
    /// The query failed. Nothing follows an error. NDJSON reports it in a separate line. A CSV
    /// response just ends early.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.stage == Stage::Ended {
            return Ok(None);
        }
        self.chunk().await.inspect_err(|_| self.stage = Stage::Ended)
    }

    async fn chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        let batch = self.next_batch().await?;
        if self.is_strict
            && let Some(warning) = self.warnings().first()
        {
            return Err(ApiError::new(
                ErrorCode::QueryFailed,
                format!("the query is strict, and {warning}"),
            ));
        }
        let mut out = Vec::with_capacity(LINE_BYTES + LINE_BYTES / 4);
        if self.stage == Stage::Head {
            self.write_head(&mut out);
            self.stage = Stage::Body;
        }
        match batch {
            Some(batch) => self.write_rows(&mut out, &batch)?,
            None => {
                self.write_end(&mut out);
                self.stage = Stage::Ended;
            }
        }
        Ok(Some(Bytes::from(out)).filter(|chunk| !chunk.is_empty()))
    }

    /// Returns the next batch that is not empty, or `None` at the end.
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>, ApiError> {
        loop {
            let batch = match self.remaining.take() {
                Some(batch) => Some(batch),
                None => self.rows.next().await.transpose()?,
            };
            if batch.as_ref().is_none_or(|batch| batch.num_rows() > 0) {
                return Ok(batch);
            }
        }
    }

    fn write_head(&self, out: &mut Vec<u8>) {
        let fields = self.schema.fields();
        match self.form {
            ResultFormat::Ndjson => {
                let column = |field: &Arc<_>| crate::sql_types::column_header(field);
                let columns: Vec<_> = fields.iter().map(column).collect();
                let head = json!({ "columns": columns }).to_string();
                out.extend_from_slice(head.as_bytes());
                out.push(b'\n');
            }
            ResultFormat::Csv => {
                for (index, field) in fields.iter().enumerate() {
                    out.extend_from_slice(if index == 0 { "" } else { "," }.as_bytes());
                    cells::write_csv_text(out, field.name());
                }
                out.push(b'\n');
            }
            ResultFormat::Spreadsheet => {
                let names =
                    Vec::from_iter(fields.iter().map(|field| spreadsheet::field(field.name())));
                let line = [spreadsheet::BYTE_ORDER_MARK, &names.join(","), spreadsheet::LINE_END];
                out.extend_from_slice(line.concat().as_bytes());
            }
        }
    }

    /// Encodes the first rows of a batch and keeps the rest for the next chunk.
    fn write_rows(&mut self, out: &mut Vec<u8>, batch: &RecordBatch) -> Result<(), ApiError> {
        let columns: Vec<Cells> =
            batch.columns().iter().map(|column| Cells::of(&**column)).collect::<Result<_, _>>()?;
        let (begin, mut row) = (out.len(), 0);
        if self.form == ResultFormat::Ndjson {
            out.extend_from_slice(b"{\"rows\":[");
        }
        while row < batch.num_rows().min(LINE_ROWS) && out.len() - begin < LINE_BYTES {
            match self.form {
                ResultFormat::Ndjson => {
                    out.extend_from_slice(if row == 0 { "[" } else { ",[" }.as_bytes());
                    write_cells(&columns, out, |cells, out| cells.write_json(out, row))?;
                    out.push(b']');
                }
                ResultFormat::Csv => {
                    write_cells(&columns, out, |cells, out| cells.write_csv(out, row))?;
                    out.push(b'\n');
                }
                ResultFormat::Spreadsheet => {
                    write_cells(&columns, out, |cells, out| cells.write_for_spreadsheet(out, row))?;
                    out.extend_from_slice(spreadsheet::LINE_END.as_bytes());
                }
            }
            row += 1;
        }
        if self.form == ResultFormat::Ndjson {
            out.extend_from_slice(b"]}\n");
        }
        self.rows_written += row as u64;
        self.remaining = Some(batch.slice(row, batch.num_rows() - row));
        Ok(())
    }

    fn write_end(&self, out: &mut Vec<u8>) {
        let elapsed = self.clock.monotonic().since(self.started);
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        if self.form == ResultFormat::Ndjson {
            let rows = self.rows_written;
            let warnings = match self.warnings.messages() {
                messages if messages.is_empty() => String::new(),
                messages => format!(",\"warnings\":{}", json!(messages)),
            };
            let done =
                format!("{{\"done\":{{\"rows\":{rows},\"elapsed_ms\":{elapsed_ms}{warnings}}}}}\n");
            out.extend_from_slice(done.as_bytes());
        }
    }
}

/// Writes the cells of one row, separated by commas.
fn write_cells(
    columns: &[Cells],
    out: &mut Vec<u8>,
    write: impl Fn(&Cells, &mut Vec<u8>) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    for (index, column) in columns.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(column, out)?;
    }
    Ok(())
}
