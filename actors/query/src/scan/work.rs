//! The state of a scan: what all groups share, and what each group has.

use super::FileSource;
use crate::counters::AtomicQueryCounters;
use crate::join_keys::JoinKeys;
use crate::predicate::TimeBounds;
use crate::ranges::OffsetRange;
use crate::result_stream::Deadline;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::metrics::{
    BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, ScopedTimerGuard, Time,
};
use pyralog_columns::{PartitionCut, QueryWarnings, RowDecoder, SchemaRegistry};
use pyralog_model::{NodeNumber, PartitionId};
use pyralog_shen::{HiddenBatches, LogMetadata, Shen};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The state that all groups of a scan share.
#[derive(Clone)]
pub(crate) struct ScanContext {
    /// Access to the logs.
    pub(crate) shen: Shen,
    pub(crate) log: Arc<LogMetadata>,
    /// The requested columns.
    pub(crate) schema: SchemaRef,
    /// The indexes of these columns in the table.
    pub(crate) projection: Vec<usize>,
    /// Records outside these bounds can be skipped.
    pub(crate) time: TimeBounds,
    /// The log was compacted or has transactions, so offsets may be missing. The ranges then only limit the
    /// number of records.
    pub(crate) has_gaps: bool,
    /// The batches of transactions that were not committed when the query began.
    pub(crate) hidden: HiddenBatches,
    /// The batches to leave out because an Iceberg table has them already.
    pub(crate) published: Option<PartitionCut>,
    pub(crate) registry: SchemaRegistry,
    /// `None` if all rows must come from records.
    pub(crate) files: Option<Arc<FileSource>>,
    /// The node that should read each group, where `None` is this one. It is empty for a small scan.
    pub(crate) nodes: Vec<Option<NodeNumber>>,
    pub(crate) join_keys: Arc<JoinKeys>,
    pub(crate) counters: Arc<AtomicQueryCounters>,
}

impl ScanContext {
    /// The schemas of the registry, resolved for the columns of this log.
    pub(super) fn registry_for_log(&self) -> SchemaRegistry {
        self.registry.for_log(self.log.name.as_str(), &self.log.settings, self.log.schema.as_ref())
    }
}

impl fmt::Debug for ScanContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScanWork").field("log", &self.log.name).finish_non_exhaustive()
    }
}

pub(super) struct GroupScan {
    pub(super) work: Arc<ScanContext>,
    pub(super) ranges: Vec<OffsetRange>,
    /// Rows that are still requested.
    pub(super) rows_left: usize,
    /// Rows in one batch of columns.
    pub(super) batch_rows: usize,
    pub(super) metrics: ScanMetrics,
    pub(super) warnings: QueryWarnings,
    /// `None` for a scan that belongs to no query.
    pub(super) deadline: Option<Deadline>,
    memory: MemoryReservation,
}

impl GroupScan {
    pub(super) fn new(
        work: &Arc<ScanContext>,
        ranges: Vec<OffsetRange>,
        fetch: Option<usize>,
        metrics: ScanMetrics,
        context: &TaskContext,
        group: usize,
    ) -> GroupScan {
        let consumer = MemoryConsumer::new(format!("PartitionScanExec[{group}]"));
        GroupScan {
            work: Arc::clone(work),
            ranges,
            rows_left: fetch.unwrap_or(usize::MAX),
            batch_rows: context.session_config().batch_size(),
            metrics,
            warnings: context
                .session_config()
                .get_extension::<QueryWarnings>()
                .as_deref()
                .cloned()
                .unwrap_or_default(),
            deadline: context.session_config().get_extension::<Deadline>().as_deref().copied(),
            memory: consumer.register(context.memory_pool()),
        }
    }

    /// Creates a decoder for the requested columns.
    pub(super) fn decoder(&self) -> RowDecoder {
        let work = &self.work;
        let (schema, log_schema) = (Arc::clone(&work.schema), work.log.schema.as_ref());
        RowDecoder::new(
            schema,
            &work.projection,
            log_schema,
            self.batch_rows,
            work.registry_for_log(),
        )
    }

    pub(super) fn partition(&self, range: &OffsetRange) -> PartitionId {
        PartitionId::new(self.work.log.number.0, range.partition)
    }

    /// Sets how much memory the group uses. Fails if the query would exceed its limit.
    pub(super) fn reserve(&self, bytes: usize) -> Result<()> {
        self.memory.try_resize(bytes)
    }
}

pub(super) struct ScanMetrics {
    counters: Arc<AtomicQueryCounters>,
    /// The compute time, which every operator reports.
    elapsed_compute: Time,
    bytes_read: Count,
    batches_read: Count,
    records_read: Count,
    records_decoded: Count,
    column_bytes_read: Count,
    column_rows_read: Count,
    values_coerced_to_null: Count,
    time_decoding: Time,
    /// The time spent waiting for storage.
    pub(super) time_reading: Time,
}

impl ScanMetrics {
    pub(super) fn new(
        metrics: &ExecutionPlanMetricsSet,
        baseline: &BaselineMetrics,
        group: usize,
        counters: &Arc<AtomicQueryCounters>,
    ) -> ScanMetrics {
        let count = |name: &'static str| MetricBuilder::new(metrics).counter(name, group);
        let time = |name: &'static str| MetricBuilder::new(metrics).subset_time(name, group);
        ScanMetrics {
            counters: Arc::clone(counters),
            elapsed_compute: baseline.elapsed_compute().clone(),
            bytes_read: count("bytes_read"),
            batches_read: count("batches_read"),
            records_read: count("records_read"),
            records_decoded: count("records_decoded"),
            column_bytes_read: count("column_bytes_read"),
            column_rows_read: count("column_rows_read"),
            values_coerced_to_null: count("values_coerced_to_null"),
            time_decoding: time("time_decoding"),
            time_reading: time("time_reading"),
        }
    }

    /// Measures decoding until the returned guards are dropped.
    pub(super) fn decoding_timer(&self) -> (ScopedTimerGuard<'_>, ScopedTimerGuard<'_>) {
        (self.time_decoding.timer(), self.elapsed_compute.timer())
    }

    pub(super) fn count_read(&self, bytes: usize, batches: usize) {
        add(&self.bytes_read, &self.counters.bytes_read, bytes as u64);
        add(&self.batches_read, &self.counters.batches_read, batches as u64);
    }

    pub(super) fn count_file_bytes(&self, bytes: usize) {
        add(&self.column_bytes_read, &self.counters.column_bytes_read, bytes as u64);
    }

    pub(super) fn count_file_rows(&self, rows: usize) {
        add(&self.column_rows_read, &self.counters.column_rows_read, rows as u64);
    }

    pub(super) fn count_records(&self, records: u64) {
        add(&self.records_read, &self.counters.records_read, records);
    }

    pub(super) fn count_decoded(&self, records: u64, coerced: u64) {
        add(&self.records_decoded, &self.counters.records_decoded, records);
        add(&self.values_coerced_to_null, &self.counters.values_coerced_to_null, coerced);
    }
}

fn add(shown: &Count, counted: &AtomicU64, amount: u64) {
    if amount > 0 {
        shown.add(amount as usize);
        counted.fetch_add(amount, Ordering::Relaxed);
    }
}
