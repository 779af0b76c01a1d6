//! Reads ranges from column files where they exist, and from the records everywhere else.

use super::forward::ForwardReader;
use super::pruning::GroupFilter;
use super::work::GroupScan;
use crate::column_files::{ColumnFile, ColumnFiles, read_footer};
use crate::errors::external;
use crate::ranges::OffsetRange;
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::error::Result;
use futures::Stream;
use futures::future::try_join_all;
use pyralog_columns::ColumnFileFooter;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shen::LogMetadata;
use std::ops::Range;
use std::sync::Arc;

/// What a scan needs to use column files.
pub(crate) struct FileSource {
    pub(crate) files: Arc<ColumnFiles>,
    pub(crate) fingerprint: u64,
    pub(crate) filter: Option<GroupFilter>,
}

impl FileSource {
    /// `None` if the log has no column files.
    pub(crate) fn of(files: Option<&Arc<ColumnFiles>>, log: &LogMetadata) -> Option<FileSource> {
        let files = Arc::clone(files?);
        Some(FileSource { fingerprint: files.fingerprint(log)?, files, filter: None })
    }
}

/// Returns the rows of all ranges, in order.
pub(super) fn batches(
    scan: GroupScan,
    source: Arc<FileSource>,
) -> impl Stream<Item = Result<RecordBatch>> + Send {
    let steps = scan.ranges.iter().rev().map(|range| (*range, ScanStep::Range)).collect();
    let reader =
        FileScan { source, steps, records: ForwardReader::new(scan, Vec::new()), rows: None };
    futures::stream::try_unfold(reader, |mut reader| async {
        Ok(reader.next().await?.map(|batch| (batch, reader)))
    })
}

/// How a range is read. Each step is replaced by smaller ones, or by `Records` if it fails.
enum ScanStep {
    Range,
    File(ColumnFile),
    Group(ColumnFile, Arc<ColumnFileFooter>, usize),
    Records,
}

type Steps = Vec<(OffsetRange, ScanStep)>;

struct FileScan {
    source: Arc<FileSource>,
    /// The next step is at the end.
    steps: Steps,
    records: ForwardReader,
    /// The rest of the current row group.
    rows: Option<Box<dyn Iterator<Item = Result<RecordBatch, ApiError>> + Send>>,
}

impl FileScan {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while self.records.scan().rows_left > 0 {
            if let Some(batch) = self.next_of_group()? {
                return Ok(Some(batch));
            } else if let Some(batch) = self.records.next().await? {
                return Ok(Some(batch));
            }
            let Some((range, step)) = self.steps.pop() else { break };
            let steps =
                self.run(range, step).await.unwrap_or_else(|| vec![(range, ScanStep::Records)]);
            self.steps.extend(steps.into_iter().rev());
        }
        Ok(None)
    }

    fn next_of_group(&mut self) -> Result<Option<RecordBatch>> {
        let scan = self.records.scan_mut();
        let timer = scan.metrics.decoding_timer();
        let batch = self.rows.as_mut().and_then(Iterator::next).transpose().map_err(external)?;
        drop(timer);
        let Some(batch) = batch else {
            self.rows = None;
            return Ok(None);
        };
        let rows = batch.num_rows().min(scan.rows_left);
        scan.rows_left -= rows;
        scan.metrics.count_file_rows(rows);
        Ok(Some(batch.slice(0, rows)))
    }

    /// Returns the steps that replace this one, or `None` if the records must be read.
    async fn run(&mut self, range: OffsetRange, step: ScanStep) -> Option<Steps> {
        let scan = self.records.scan();
        let part = FilePart { source: &self.source, scan, id: scan.partition(&range), range };
        match step {
            ScanStep::Range => return part.split_into_files().await,
            ScanStep::File(file) => {
                return part.checked(&file, part.split_into_groups(file).await).await;
            }
            ScanStep::Group(file, footer, group) => {
                let read = footer.read(
                    group,
                    range.from..range.to,
                    &scan.work.projection,
                    Arc::clone(&scan.work.schema),
                )?;
                scan.reserve(read.memory_bytes()).ok()?;
                let chunks = try_join_all(
                    read.byte_ranges().into_iter().map(|bytes| part.read(&file, bytes)),
                )
                .await;
                let rows = part
                    .checked(&file, chunks.and_then(|chunks| read.decode(chunks, scan.batch_rows)))
                    .await?;
                scan.metrics.count_decoded(0, read.report(&scan.warnings));
                self.rows = Some(Box::new(rows));
            }
            ScanStep::Records => self.records.restart(range),
        }
        Some(Steps::new())
    }
}

/// The range of one step.
struct FilePart<'a> {
    source: &'a FileSource,
    scan: &'a GroupScan,
    id: PartitionId,
    range: OffsetRange,
}

impl FilePart<'_> {
    async fn split_into_files(&self) -> Option<Steps> {
        let FileSource { files, fingerprint, .. } = self.source;
        if self.range.records().min(self.scan.rows_left as u64) < files.scanned_offsets_min() {
            return None;
        }
        // A file can have transactions that were committed after the snapshot of the query.
        let end = self.scan.work.hidden.first(self.id).map_or(u64::MAX, |first| first.0);
        let (mut steps, mut next) = (Steps::new(), self.range.from);
        let mut list = files.list(self.id, *fingerprint).await.ok()?;
        list.files.retain(|file| !self.range.precedes_loss(file.name.epoch));
        for file in list.files {
            if let Some(covered) = self.within(file.name.from..file.name.to.min(end)) {
                steps.extend(self.within(next..covered.from).map(|gap| (gap, ScanStep::Records)));
                steps.push((covered, ScanStep::File(file)));
                next = covered.to;
            }
        }
        steps.extend(self.within(next..u64::MAX).map(|rest| (rest, ScanStep::Records)));
        Some(steps)
    }

    async fn split_into_groups(&self, file: ColumnFile) -> Result<Steps, ApiError> {
        let footer = read_footer(&file.name, file.bytes, |bytes| self.read(&file, bytes)).await?;
        let (footer, work) = (Arc::new(footer), &self.scan.work);
        if work.registry_for_log().outdates(footer.schemas()) {
            return Ok(vec![(self.range, ScanStep::Records)]);
        }
        let may_match = self.source.filter.as_ref().and_then(|filter| filter.apply(&footer));
        let groups = footer.group_offsets().enumerate();
        Ok(groups
            .filter(|(group, _)| may_match.as_ref().is_none_or(|may_match| may_match[*group]))
            .filter_map(|(group, offsets)| {
                Some((self.within(offsets)?, ScanStep::Group(file, Arc::clone(&footer), group)))
            })
            .collect())
    }

    async fn read(&self, file: &ColumnFile, bytes: Range<u64>) -> Result<Bytes, ApiError> {
        let _timer = self.scan.metrics.time_reading.timer();
        let read = self.source.files.read(self.id, file.name, bytes).await;
        read.inspect(|bytes| self.scan.metrics.count_file_bytes(bytes.len()))
    }

    /// Tells the leader if the file is damaged.
    async fn checked<T>(&self, file: &ColumnFile, result: Result<T, ApiError>) -> Option<T> {
        if result.as_ref().is_err_and(|error| error.code == ErrorCode::StorageCorrupt) {
            self.source.files.discard(self.id, file.name).await;
        }
        result.ok()
    }

    fn within(&self, offsets: Range<u64>) -> Option<OffsetRange> {
        let (from, to) = (offsets.start.max(self.range.from), offsets.end.min(self.range.to));
        (from < to).then_some(OffsetRange { from, to, ..self.range })
    }
}
