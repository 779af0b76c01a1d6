//! Reads records and queues them as chunks of request bodies.
//!
//! This code runs on a blocking thread, since standard input can only be read by blocking. The
//! queue is bounded, and therefore memory usage is too.

use super::acknowledged_rows::ChunkStart;
use super::input_warnings::InputWarnings;
use super::progress::UploadProgress;
use super::record::{InputError, InputRecord, RecordSource};
use bytes::Bytes;
use futures::SinkExt;
use futures::channel::mpsc;
use pyralog_api::LINE_BYTES_MAX;
use pyralog_text::failure::Failure;
use std::mem;

/// Approximate size of a chunk.
const CHUNK_BYTES: usize = 64 * 1024;
pub const CHUNKS_QUEUED_MAX: usize = 32;

pub struct BodyChunk {
    /// Complete lines.
    pub bytes: Bytes,
    /// Position of the chunk in the input.
    pub start: ChunkStart,
}

/// Spreads the records without a key over the partitions, also across requests.
#[derive(Debug, Clone, Copy)]
pub struct RoundRobin {
    pub next: u32,
    pub partitions: u32,
}

impl RoundRobin {
    fn take(&mut self) -> u32 {
        let partition = self.next;
        self.next = (partition + 1) % self.partitions;
        partition
    }
}

/// Which rows to skip.
#[derive(Debug, Clone, Copy, Default)]
pub struct SkipOptions {
    /// Number of rows to skip at the beginning.
    pub skip_rows: u64,
    /// Skip invalid rows instead of stopping at the first one.
    pub skip_invalid: bool,
}

/// Totals of the rows that were read.
#[derive(Debug, Default)]
pub struct ReadTotals {
    /// All rows including skipped ones, but without an invalid row that stopped reading.
    pub rows: u64,
    pub invalid: u64,
    /// Line and error of the first invalid row.
    pub invalid_first: Option<String>,
    pub warnings: InputWarnings,
}

/// Reads records into a queue of chunks.
pub struct ChunkReader {
    records: Box<dyn RecordSource>,
    skip: SkipOptions,
    sender: mpsc::Sender<BodyChunk>,
    progress: UploadProgress,
    totals: ReadTotals,
    sent: u64,
    round_robin: Option<RoundRobin>,
}

impl ChunkReader {
    /// Creates a reader for `records` that writes to `sender`.
    pub fn new(
        records: Box<dyn RecordSource>,
        skip: SkipOptions,
        sender: mpsc::Sender<BodyChunk>,
        progress: UploadProgress,
        round_robin: Option<RoundRobin>,
    ) -> ChunkReader {
        ChunkReader {
            records,
            skip,
            sender,
            progress,
            totals: ReadTotals::default(),
            sent: 0,
            round_robin,
        }
    }

    /// Reads until the end or the first error. Rows before an error are sent. Stops without an
    /// error if the receiver was closed.
    pub fn run(mut self) -> (ReadTotals, Result<(), Failure>) {
        let mut outcome = Ok(true);
        while let Ok(true) = outcome {
            let mut bytes = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
            let mut start = ChunkStart { records: self.sent, rows: self.totals.rows };
            outcome = self.fill(&mut bytes, &mut start);
            self.progress.set_rows_read(self.totals.rows);
            let taken = bytes.is_empty() || {
                let chunk = BodyChunk { bytes: Bytes::from(bytes), start };
                tokio::runtime::Handle::current().block_on(self.sender.send(chunk)).is_ok()
            };
            if !taken {
                break;
            }
        }
        self.totals.warnings = mem::take(self.records.warnings());
        (self.totals, outcome.map(|_| ()))
    }

    /// Fills a chunk. Returns false at the end of the input.
    fn fill(&mut self, bytes: &mut Vec<u8>, start: &mut ChunkStart) -> Result<bool, Failure> {
        let line_bytes_max = LINE_BYTES_MAX;
        let mut record = InputRecord::default();
        // Send the chunk when it is full, or before reading would block.
        while bytes.len() < CHUNK_BYTES && (bytes.is_empty() || !self.records.would_block()) {
            match read_row(&mut *self.records, &mut record, &mut self.totals, self.skip)? {
                NextRow::End => return Ok(false),
                NextRow::Skipped => continue,
                NextRow::Record => {}
            }
            if bytes.is_empty() {
                start.rows = self.totals.rows;
            }
            let before = bytes.len();
            let round_robin = self.round_robin.as_mut().filter(|_| record.key().is_none());
            record.write_json_line(round_robin.map(RoundRobin::take), bytes);
            if bytes.len() - before > line_bytes_max {
                // Send the records before this one, but none after it. The server would reject it
                // too, but only after receiving all of it.
                bytes.truncate(before);
                return Err(
                    InputError::too_large("line", self.records.line(), line_bytes_max).into()
                );
            }
            self.sent += 1;
            self.totals.rows += 1;
        }
        Ok(true)
    }
}

enum NextRow {
    Record,
    Skipped,
    End,
}

/// Reads the next row. Counts it here if it is skipped; the caller counts records.
fn read_row(
    records: &mut dyn RecordSource,
    record: &mut InputRecord,
    totals: &mut ReadTotals,
    skip: SkipOptions,
) -> Result<NextRow, Failure> {
    let read = records.next_record(record);
    let is_skipped = totals.rows < skip.skip_rows;
    match read {
        Ok(false) => return Ok(NextRow::End),
        Ok(true) if !is_skipped => return Ok(NextRow::Record),
        Err(InputError::Fatal(failure)) => return Err(failure),
        Err(InputError::Invalid { line, reason }) if !is_skipped => {
            let reason = format!("line {line}: {reason}");
            if !skip.skip_invalid {
                return Err(Failure::failed(reason));
            }
            totals.invalid += 1;
            totals.invalid_first.get_or_insert(reason);
        }
        Ok(true) | Err(InputError::Invalid { .. }) => {}
    }
    totals.rows += 1;
    if totals.rows == skip.skip_rows {
        // Warnings about skipped rows were printed by the run that appended them.
        *records.warnings() = InputWarnings::default();
    }
    Ok(NextRow::Skipped)
}

/// Checks all records without sending them.
///
/// # Errors
/// Returns the first invalid row, or all warnings about values that do not match the schema.
pub fn check_all(mut records: Box<dyn RecordSource>, skip: SkipOptions) -> Result<(), Failure> {
    let (mut record, mut totals) = (InputRecord::default(), ReadTotals::default());
    loop {
        match read_row(&mut *records, &mut record, &mut totals, skip) {
            Ok(NextRow::Record) => totals.rows += 1,
            Ok(NextRow::Skipped) => {}
            Ok(NextRow::End) => break,
            Err(failure) => return Err(failure.help("nothing was appended")),
        }
    }
    let noun = records.record_noun();
    match records.warnings().messages(noun) {
        messages if messages.is_empty() => Ok(()),
        messages => Err(Failure::failed(messages.join("\n"))
            .help("nothing was appended; without --strict these records are appended as they are")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::produce::csv::{CsvOptions, CsvRecords};
    use futures::StreamExt;
    use std::io::BufReader;

    /// Reads a text. Returns the totals, the error, and all chunks with their positions.
    async fn read_chunks(
        text: String,
        skip: SkipOptions,
    ) -> (ReadTotals, Option<String>, Vec<(ChunkStart, String)>) {
        let input = BufReader::new(std::io::Cursor::new(text));
        let records = CsvRecords::open(input, CsvOptions::default(), 10_000).unwrap();
        let (sender, chunks) = mpsc::channel(1);
        let chunk_reader =
            ChunkReader::new(Box::new(records), skip, sender, UploadProgress::hidden(), None);
        let reading = tokio::task::spawn_blocking(move || chunk_reader.run());
        let text =
            |chunk: BodyChunk| (chunk.start, String::from_utf8(chunk.bytes.to_vec()).unwrap());
        let chunks = chunks.map(text).collect().await;
        let (totals, outcome) = reading.await.unwrap();
        (totals, outcome.err().map(|failure| failure.to_string()), chunks)
    }

    #[tokio::test]
    async fn chunk_positions_distinguish_rows_and_records() {
        let rows: String = (0..20_000)
            .map(|row| if row % 100 == 7 { "1,2\n".into() } else { format!("{row}\n") })
            .collect();
        let skip = SkipOptions { skip_rows: 150, skip_invalid: true };
        let (totals, failed, chunks) = read_chunks(format!("row\n{rows}"), skip).await;
        // Two of the skipped rows are invalid, but not reported.
        assert_eq!((totals.rows, totals.invalid, failed), (20_000, 198, None));
        assert!(totals.invalid_first.unwrap().starts_with("line 209: 2 fields"));
        assert!(chunks.len() > 5);
        let mut records = 0;
        for (start, text) in chunks {
            assert_eq!(start.records, records);
            let first = format!("{{\"value\":\"{{\\\"row\\\":{}}}\"}}", start.rows);
            assert_eq!(text.lines().next(), Some(first.as_str()));
            records += text.lines().count() as u64;
        }
        assert_eq!(records, 20_000 - 150 - 198);
    }

    #[tokio::test]
    async fn records_before_an_error_are_sent() {
        let skip = SkipOptions { skip_rows: 1, skip_invalid: false };
        let (totals, failed, chunks) = read_chunks("row\n1\n2\n3\n4,x\n5\n".into(), skip).await;
        assert_eq!(totals.rows, 3);
        assert!(failed.unwrap().contains("line 5: 2 fields, but there are 1 columns"));
        let sent: usize = chunks.iter().map(|(_, text)| text.lines().count()).sum();
        assert_eq!(sent, 2);
        let (totals, failed, _) =
            read_chunks(format!("row\n1\n\"{}", "x".repeat(20_000)), skip).await;
        assert_eq!(totals.rows, 1);
        assert!(failed.unwrap().contains("row at line 3: longer than 10000 bytes"));
    }
}
