//! Turns a range of records into a column file.

use super::ColumnFiles;
use super::coverage::{FILE_BYTES_MAX, PlannedFile};
use crate::QuerySettings;
use crate::counters::AtomicQueryCounters;
use crate::errors::{ErrorTranslator, external};
use crate::predicate::TimeBounds;
use crate::ranges::OffsetRange;
use crate::scan::{PartitionScanExec, ScanContext};
use datafusion::error::DataFusionError;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use futures::TryStreamExt;
use pyralog_columns::{
    ColumnFileName, ColumnFileWriter, PartitionCut, QueryWarnings, stored_columns, table_schema,
};
use pyralog_model::{ApiError, Isolation, LeaderEpoch, PartitionId};
use pyralog_shen::{HiddenBatches, LogMetadata, Shen};
use std::ops::Range;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A file is full when its records have this size.
const RECORD_BYTES_MAX: u64 = 512 << 20;
const GROUPS_PER_FILE: u64 = 8;
const BATCH_ROWS_MAX: usize = 8_192;
/// While producers append, a build takes one part in this number of the machine's processor time.
const PROCESSOR_SHARE_DIVISOR: u32 = 12;
/// A batch can be slow because it waits for a bucket. That needs no long pause.
const PAUSE_MAX: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
pub(super) struct FileEncoder<'a> {
    pub(super) node: &'a ColumnFiles,
    /// It reads the records.
    pub(super) shen: &'a Shen,
    pub(super) log: &'a Arc<LogMetadata>,
    pub(super) id: PartitionId,
    pub(super) epoch: LeaderEpoch,
    pub(super) fingerprint: u64,
    /// The file lacks these batches, and those of `published`.
    pub(super) hidden: Option<&'a HiddenBatches>,
    pub(super) published: Option<&'a PartitionCut>,
}

impl FileEncoder<'_> {
    /// Decodes the records with the scan of a query, so that both give the same rows.
    pub(super) async fn encode(
        &self,
        planned: PlannedFile,
    ) -> Result<(ColumnFileName, Vec<u8>), ApiError> {
        let settings = QuerySettings::default();
        self.scan(planned)
            .await
            .map_err(|error| ErrorTranslator::running(&settings).to_api_error(&error))
    }

    async fn scan(
        &self,
        planned: PlannedFile,
    ) -> Result<(ColumnFileName, Vec<u8>), DataFusionError> {
        let (schema, settings) =
            (self.log.schema.as_ref().expect("the log has a fingerprint"), &self.node.settings);
        let (Range { start: from, end: to }, &FileEncoder { epoch, fingerprint, .. }) =
            (planned.offsets, self);
        let (projection, counters) =
            (stored_columns(schema), Arc::<AtomicQueryCounters>::default());
        let registry = self.node.shen.schemas().known().recording();
        let scan = ScanContext {
            join_keys: Arc::default(),
            nodes: Vec::new(),
            // The range ends at the last stable offset, or `hidden` has the open transactions.
            shen: self.shen.with_isolation(Isolation::ReadUncommitted),
            log: Arc::clone(self.log),
            schema: Arc::new(table_schema(Some(schema)).project(&projection)?),
            projection,
            time: TimeBounds::of(&[]),
            has_gaps: true,
            hidden: self.hidden.cloned().unwrap_or_default(),
            published: self.published.cloned(),
            counters: Arc::clone(&counters),
            registry: registry.clone(),
            files: None,
        };
        let (warnings, group_rows) =
            (QueryWarnings::default(), settings.offsets_max.div_ceil(GROUPS_PER_FILE) as usize);
        let config = SessionConfig::new()
            .with_batch_size(group_rows.min(BATCH_ROWS_MAX))
            .with_extension(Arc::new(warnings.clone()));
        let context = Arc::new(TaskContext::default().with_session_config(config));
        let range = OffsetRange { partition: self.id.partition.0, from, to, epoch: epoch.0 };
        let mut batches = PartitionScanExec::new(scan, vec![vec![range]]).execute(0, context)?;

        let mut writer = ColumnFileWriter::new(schema, group_rows, warnings).map_err(external)?;
        let is_full = to - from >= settings.offsets_max;
        let mut name =
            ColumnFileName { from, to, rows: 0, epoch, fingerprint, checksum: 0, is_full };
        let high = || self.node.shen.records().watermarks(self.id).ok().map(|marks| marks.high);
        let processors = available_parallelism().map_or(1, |count| count.get() as u32);
        let (first_high, mut resumed) = (high(), Instant::now());
        while let Some(batch) = batches.try_next().await? {
            if high() != first_high {
                sleep(pause_after(resumed.elapsed(), processors)).await;
            }
            resumed = Instant::now();
            let end = writer.push(&batch).map_err(external)?;
            name.rows += batch.num_rows() as u64;
            let is_large = writer.bytes() as u64 >= FILE_BYTES_MAX
                || counters.snapshot().bytes_read >= RECORD_BYTES_MAX;
            if is_large && end > planned.replaced_end {
                (name.to, name.is_full) = (end, true);
                break;
            }
        }
        let (bytes, checksum) = writer.finish(&registry.used()).map_err(external)?;
        Ok((ColumnFileName { checksum, ..name }, bytes))
    }
}

/// A low priority is not enough: a busy thread also slows the other thread of its core.
fn pause_after(work: Duration, processors: u32) -> Duration {
    (work * PROCESSOR_SHARE_DIVISOR / processors).saturating_sub(work).min(PAUSE_MAX)
}
