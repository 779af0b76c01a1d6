//! A log as a table: its columns, and the filters that it applies itself.

use crate::catalog::QuerySnapshot;
use crate::counters::AtomicQueryCounters;
use crate::distribution::TaskPlacement;
use crate::errors::external;
use crate::offset_set::OffsetSet;
use crate::predicate::{TimeBounds, keys, offsets, partition_bounds};
use crate::ranges::{self, OffsetRange};
use crate::scan::{FileSource, GroupFilter, PartitionScanExec, ScanContext};
use async_trait::async_trait;
use bytes::Bytes;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{Schema, SchemaRef, TimestampMillisecondType};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use pyralog_columns::{SystemColumn, table_schema, with_text_views};
use pyralog_model::{ApiError, BatchHeader, Isolation, LogNumber, NodeNumber, Offset, PartitionId};
use pyralog_shen::{FindKey, HiddenBatches, LogMetadata, Watermarks, is_epoch_gap};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Fewer records are not divided between tasks, because a task costs more than reading them.
const RECORDS_PER_GROUP_MIN: u64 = 2_048;
/// The most records of one key that are looked up in the index. If there are more, all records are
/// read.
const RECORDS_PER_KEY_MAX: usize = 1_000;
/// Partitions whose indexes are asked at the same time.
const PARTITIONS_AT_ONCE: usize = 16;
/// The time limit for a lookup in the key index. A busy node must not reach it, because a scan adds more load.
const KEY_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct LogTable {
    log: Arc<LogMetadata>,
    schema: SchemaRef,
    snapshot: Arc<QuerySnapshot>,
    counters: Arc<AtomicQueryCounters>,
    /// A scan may leave out rows that are older than another row of their partition.
    wants_latest: bool,
}

/// What a scan reads.
struct PlannedRead {
    ranges: Vec<OffsetRange>,
    /// Offsets may be missing in the ranges now, or after a compaction during the query.
    has_gaps: bool,
    isolation: Isolation,
    hidden: HiddenBatches,
}

/// What the scans of a plan read.
#[derive(Default)]
pub(crate) struct ScannedPartitions {
    pub(crate) ids: BTreeSet<PartitionId>,
    /// The logs whose scans would also read added partitions.
    pub(crate) open_ended: BTreeMap<LogNumber, Arc<LogMetadata>>,
}

/// The partitions that the scans of an optimized plan read. Fails if the caller must not read one.
pub(crate) fn scanned_partitions(plan: &LogicalPlan) -> Result<ScannedPartitions> {
    let mut scanned = ScannedPartitions::default();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Ok(provider) = source_as_provider(&scan.source)
            && let Some(table) = provider.downcast_ref::<LogTable>()
        {
            table.snapshot.check_read(table.log.name.as_str()).map_err(external)?;
            scanned.ids.extend(table.wanted_offsets(&scan.filters).0);
            let added = partition_bounds(&scan.filters, table.log.partitions)?;
            if added.into_iter().any(|partition| wanted_in(&scan.filters, partition).is_some()) {
                scanned.open_ended.insert(table.log.number, Arc::clone(&table.log));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(scanned)
}

/// The offsets of a partition that `filters` leave, if there are any.
fn wanted_in(filters: &[Expr], partition: u32) -> Option<OffsetSet> {
    let sets = filters.iter().filter_map(|filter| offsets(filter, partition));
    Some(sets.fold(OffsetSet::all(), |all, set| all.intersection(&set))).filter(|it| it.len() > 0)
}

/// The offsets in the partitions of a scan, once the snapshot is fixed. `None` unless it reads a log.
pub(crate) fn scanned_records(plan: &LogicalPlan) -> Option<u64> {
    let LogicalPlan::TableScan(scan) = plan else { return None };
    let provider = source_as_provider(&scan.source).ok()?;
    let table = provider.downcast_ref::<LogTable>()?;
    let (views, _) = table.snapshot.partitions(&table.wanted_offsets(&scan.filters).0).ok()?;
    Some(
        views.iter().map(|it| it.watermarks.high.0.saturating_sub(it.watermarks.log_start.0)).sum(),
    )
}

impl LogTable {
    pub(crate) fn new(
        log: Arc<LogMetadata>,
        snapshot: Arc<QuerySnapshot>,
        counters: Arc<AtomicQueryCounters>,
    ) -> LogTable {
        let schema = table_schema(log.schema.as_ref());
        LogTable { log, schema, snapshot, counters, wants_latest: false }
    }

    /// The table for a scan that only `max(_timestamp)` reads.
    pub(crate) fn of_latest(&self) -> LogTable {
        LogTable { wants_latest: true, ..self.clone() }
    }

    /// `None` if a scan of these columns cannot use column files.
    pub(crate) fn with_text_views(&self, columns: &Schema) -> Option<LogTable> {
        let has_value = columns.column_with_name(SystemColumn::Value.name()).is_some();
        let reads_files = !has_value && self.file_source().is_some();
        reads_files.then(|| LogTable { schema: with_text_views(&self.schema), ..self.clone() })
    }

    fn file_source(&self) -> Option<FileSource> {
        FileSource::of(self.snapshot.column_files.as_ref(), &self.log)
    }

    /// Returns [`ScanContext::nodes`] and the groups.
    fn divide(
        &self,
        session: &dyn Session,
        ranges: &[OffsetRange],
    ) -> (Vec<Option<NodeNumber>>, Vec<Vec<OffsetRange>>) {
        let (view, threads) = (self.snapshot.shen().view(), session.config().target_partitions());
        let leader_of =
            |partition| view.served_elsewhere(PartitionId::new(self.log.number.0, partition));
        match session
            .config()
            .get_extension::<TaskPlacement>()
            .map(|placement| placement.divide(ranges, threads, leader_of))
        {
            Some(placed) if !placed.is_empty() => placed.into_iter().unzip(),
            _ => (Vec::new(), ranges::divide(ranges, threads, RECORDS_PER_GROUP_MIN)),
        }
    }

    /// The partitions that `filters` leave, and their offsets.
    fn wanted_offsets(&self, filters: &[Expr]) -> (Vec<PartitionId>, Vec<OffsetSet>) {
        let wanted = |id: PartitionId| Some((id, wanted_in(filters, id.partition.0)?));
        self.log.partition_ids().filter_map(wanted).unzip()
    }

    /// The ranges of offsets to read for `filters`, in order.
    async fn ranges(
        &self,
        filters: &[Expr],
        time: &TimeBounds,
        keys: Option<&BTreeSet<Bytes>>,
    ) -> Result<PlannedRead, ApiError> {
        let (ids, wanted) = self.wanted_offsets(filters);
        let (views, hidden) = self.snapshot.partitions(&ids)?;
        let has_transactions = views.iter().any(|view| view.has_transactions);
        // Nodes of earlier releases have no transactions, and know only one isolation.
        let isolation =
            if has_transactions { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
        let compacts = self.log.settings.cleanup.policy.compacts();
        let has_gaps = compacts || has_transactions || views.iter().any(|view| view.has_gaps);
        let partitions = ids.into_iter().zip(wanted).zip(views);
        let narrowed: Vec<_> = partitions
            .map(|((id, wanted), view)| {
                self.partition_ranges(id, view.watermarks, wanted, time, keys).boxed()
            })
            .collect();
        let ranges = stream::iter(narrowed).buffered(PARTITIONS_AT_ONCE);
        let ranges: Vec<Vec<OffsetRange>> = ranges.try_collect().await?;
        Ok(PlannedRead { ranges: ranges.concat(), has_gaps, isolation, hidden })
    }

    /// The ranges of one partition, after its indexes were asked.
    async fn partition_ranges(
        &self,
        id: PartitionId,
        watermarks: Watermarks,
        wanted: OffsetSet,
        time: &TimeBounds,
        keys: Option<&BTreeSet<Bytes>>,
    ) -> Result<Vec<OffsetRange>, ApiError> {
        let mut found = self.offsets_since(id, time.from_ms).await?;
        if let Some(keys) = keys {
            // The index ends at the last stable offset.
            let unindexed = OffsetSet::range(watermarks.stable.0.into()..i128::MAX);
            found = found.intersection(
                &self.offsets_of_keys(id, watermarks.stable, keys).await.union(unindexed),
            );
        }
        let has_lookup = keys.is_some() || time.from_ms != i64::MIN;
        if has_lookup && self.snapshot.is_shared() && self.has_lost_records(id, watermarks).await? {
            // The indexes cannot tell whether a lost record matches. The scan of all offsets fails at the first one.
            found = OffsetSet::all();
        }
        Ok(ranges::of_partition(id.partition.0, watermarks, &wanted.intersection(&found)).collect())
    }

    /// True if the partition may lack records that it had with these watermarks.
    async fn has_lost_records(
        &self,
        id: PartitionId,
        earlier: Watermarks,
    ) -> Result<bool, ApiError> {
        let current = self.snapshot.shen().records().offsets(&[id]).await.remove(0)?;
        Ok(current.log_start > earlier.log_start || is_epoch_gap(earlier.epoch, current.epoch))
    }

    /// The offsets of records with one of these keys. All offsets if the index does not answer in
    /// time, or if a key has too many records.
    async fn offsets_of_keys(
        &self,
        id: PartitionId,
        end: Offset,
        keys: &BTreeSet<Bytes>,
    ) -> OffsetSet {
        let mut set = OffsetSet::none();
        for key in keys {
            let wanted = FindKey {
                key: key.clone(),
                partition: Some(id.partition.0),
                before: Some(end),
                records_max: RECORDS_PER_KEY_MAX,
                timeout: KEY_LOOKUP_TIMEOUT,
            };
            match self.snapshot.shen().records().find_key(&self.log, &wanted).await {
                Ok(found) if !wanted.is_full(&found) => {
                    for one in found {
                        let offset = i128::from(one.offset.0);
                        set = set.union(OffsetSet::range(offset..offset + 1));
                    }
                }
                _ => return OffsetSet::all(),
            }
        }
        set
    }

    /// Cuts the ranges of one partition before the first batch that is as new as their last row.
    async fn latest_ranges(
        &self,
        session: &dyn Session,
        work: &Arc<ScanContext>,
        mut ranges: Vec<OffsetRange>,
    ) -> Result<Vec<OffsetRange>> {
        let scan = PartitionScanExec::of_last_row(Arc::clone(work), ranges.clone());
        let row = scan.execute(0, session.task_ctx())?.try_next().await?;
        let time = row.as_ref().and_then(|row| row.column_by_name(SystemColumn::Timestamp.name()));
        let time = time.and_then(|it| it.as_primitive_opt::<TimestampMillisecondType>());
        // The index of times has no records without one.
        let Some(time_ms @ 0..) = time.and_then(|it| it.iter().next()?) else { return Ok(ranges) };
        let (id, start) =
            (PartitionId::new(self.log.number.0, ranges[0].partition), ranges[0].from);
        let first = async {
            let records = self.snapshot.shen().records();
            let batch = records.batch_at_time_from(id, time_ms, Offset(start)).await.ok()??;
            // The index cannot tell whether a lost record was newer.
            let watermarks = self.snapshot.partitions(&[id]).ok()?.0.first()?.watermarks;
            let is_whole = !self.has_lost_records(id, watermarks).await.ok()?;
            BatchHeader::parse(&batch).ok().filter(|_| is_whole)
        };
        // After a failure the scan reads all ranges, and reports its own errors.
        let from = first.await.map_or(start, |header| header.base_offset as u64);
        ranges.retain(|range| range.to > from);
        ranges.iter_mut().for_each(|range| range.from = range.from.max(from));
        Ok(ranges)
    }

    /// All offsets from the first batch that has a record at or after `time_ms`.
    async fn offsets_since(&self, id: PartitionId, time_ms: i64) -> Result<OffsetSet, ApiError> {
        if time_ms == i64::MIN {
            return Ok(OffsetSet::all());
        }
        let batch = self.snapshot.shen().records().batch_at_time(id, time_ms).await?;
        let header = batch.and_then(|batch| BatchHeader::parse(&batch).ok());
        Ok(header.map_or(OffsetSet::none(), |header| {
            OffsetSet::range(i128::from(header.base_offset)..i128::MAX)
        }))
    }
}

#[async_trait]
impl TableProvider for LogTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let has_files = self.file_source().is_some();
        let support = |filter: &&Expr| {
            if offsets(filter, 0).is_some() {
                TableProviderFilterPushDown::Exact
            } else if TimeBounds::is_in(filter)
                || keys(&[(*filter).clone()]).is_some()
                || (has_files && GroupFilter::supports(filter))
            {
                TableProviderFilterPushDown::Inexact
            } else {
                TableProviderFilterPushDown::Unsupported
            }
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.snapshot.check_read(self.log.name.as_str()).map_err(external)?;
        let every: Vec<usize> = (0..self.schema.fields().len()).collect();
        let projection = projection.cloned().unwrap_or(every);
        let time = TimeBounds::of(filters);
        let keys = keys(filters);
        let ranges = self.ranges(filters, &time, keys.as_ref()).await;
        let PlannedRead { mut ranges, has_gaps, isolation, hidden } = ranges.map_err(external)?;
        if let Some(limit) = limit
            && time.is_none()
            && keys.is_none()
            && !has_gaps
        {
            ranges = ranges::first_records(ranges, limit as u64);
        }
        let has_value = projection.contains(&(SystemColumn::Value as usize));
        if has_value || projection.iter().any(|column| *column >= SystemColumn::ALL.len()) {
            self.snapshot.note_read_of_values();
        }
        let with_filter = |source| {
            Arc::new(FileSource {
                // The filters have no views.
                filter: GroupFilter::new(session, &table_schema(self.log.schema.as_ref()), filters),
                ..source
            })
        };
        let work = ScanContext {
            files: self.file_source().filter(|_| !has_value).map(with_filter),
            registry: self.snapshot.registry.clone(),
            shen: self.snapshot.shen().with_isolation(isolation),
            nodes: Vec::new(),
            join_keys: session.config().get_extension().unwrap_or_default(),
            hidden,
            published: None,
            log: Arc::clone(&self.log),
            schema: Arc::new(self.schema.project(&projection)?),
            projection,
            time,
            has_gaps,
            counters: Arc::clone(&self.counters),
        };
        if self.wants_latest {
            let work = Arc::new(work.clone());
            let partitions = ranges.chunk_by(|one, next| one.partition == next.partition);
            let latest: Vec<_> = partitions
                .map(|it| self.latest_ranges(session, &work, it.to_vec()).boxed())
                .collect();
            ranges = stream::iter(latest).buffered(PARTITIONS_AT_ONCE).try_concat().await?;
        }
        let (nodes, groups) = self.divide(session, &ranges);
        Ok(Arc::new(PartitionScanExec::new(ScanContext { nodes, ..work }, groups)))
    }
}

impl fmt::Debug for LogTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let system = SystemColumn::ALL.len();
        f.debug_struct("LogTable")
            .field("log", &self.log.name)
            .field("own_columns", &(self.schema.fields().len() - system))
            .finish_non_exhaustive()
    }
}
