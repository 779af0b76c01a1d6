//! Reads the records of a log.
//!
//! The ranges to read are fixed when the query is planned, and end at the high watermarks of that
//! moment. So a query sees one state of the log, and unless the log was compacted, the number of
//! rows is known in advance. The ranges are divided into groups, which are read in parallel.

mod backward;
mod files;
mod forward;
mod portable;
mod properties;
mod pruning;
mod work;

pub(crate) use files::FileSource;
pub(crate) use pruning::GroupFilter;
pub(crate) use work::ScanContext;

use crate::ranges::OffsetRange;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Statistics};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::coop::cooperative;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
    SortOrderPushdownResult, StatisticsArgs,
};
use futures::{StreamExt, TryStreamExt};
use pyralog_model::NodeNumber;
use std::fmt;
use std::sync::Arc;
use work::ScanMetrics;

/// Reads ranges of one log.
#[derive(Debug, Clone)]
pub(crate) struct PartitionScanExec {
    work: Arc<ScanContext>,
    /// Groups are read in parallel, and the ranges of a group one after the other.
    groups: Arc<Vec<Vec<OffsetRange>>>,
    /// Reads from the last record to the first.
    backward: bool,
    /// Each group can stop after this many rows.
    fetch: Option<usize>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl PartitionScanExec {
    /// `groups` must contain at least one group.
    pub(crate) fn new(work: ScanContext, groups: Vec<Vec<OffsetRange>>) -> PartitionScanExec {
        PartitionScanExec::ordered(Arc::new(work), Arc::new(groups), false, None)
    }

    /// Returns the last row of these ranges.
    pub(crate) fn of_last_row(
        work: Arc<ScanContext>,
        ranges: Vec<OffsetRange>,
    ) -> PartitionScanExec {
        PartitionScanExec::ordered(work, Arc::new(vec![ranges]), true, Some(1))
    }

    pub(crate) fn context(&self) -> &ScanContext {
        &self.work
    }

    pub(crate) fn records(&self) -> u64 {
        self.groups.iter().map(|group| crate::ranges::records(group)).sum()
    }

    /// As [`ScanContext::nodes`]. A scan that will probably stop early stays on this node.
    pub(crate) fn nodes(&self) -> &[Option<NodeNumber>] {
        if self.backward || self.fetch.is_some() { &[] } else { &self.work.nodes }
    }

    /// Empties the groups that other nodes read. `None` is the node that was asked.
    pub(crate) fn with_groups_of(&self, reader: Option<NodeNumber>) -> PartitionScanExec {
        let mut groups = self.groups.to_vec();
        for (position, group) in groups.iter_mut().enumerate() {
            if self.nodes().get(position).copied().flatten() != reader {
                group.clear();
            }
        }
        PartitionScanExec { groups: Arc::new(groups), ..self.clone() }
    }

    fn ordered(
        work: Arc<ScanContext>,
        groups: Arc<Vec<Vec<OffsetRange>>>,
        backward: bool,
        fetch: Option<usize>,
    ) -> PartitionScanExec {
        let properties = PlanProperties::new(
            properties::equivalences(&work.schema, &groups, backward),
            Partitioning::UnknownPartitioning(groups.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let properties = Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative));
        let metrics = ExecutionPlanMetricsSet::new();
        PartitionScanExec { work, groups, backward, fetch, properties, metrics }
    }

    fn stream(&self, group: usize, context: &TaskContext) -> Result<SendableRecordBatchStream> {
        let ranges =
            self.groups.get(group).cloned().ok_or_else(|| {
                DataFusionError::Internal(format!("the scan has no group {group}"))
            })?;
        // The groups run in parallel. An early one would read old records in vain, perhaps from the bucket.
        let ranges = match self.fetch {
            Some(limit) if self.backward && self.work.time.is_none() && !self.work.has_gaps => {
                crate::ranges::last_of_partitions(ranges, &self.groups[group + 1..], limit as u64)
            }
            _ => ranges,
        };
        let baseline = BaselineMetrics::new(&self.metrics, group);
        let metrics = ScanMetrics::new(&self.metrics, &baseline, group, &self.work.counters);
        let scan = work::GroupScan::new(&self.work, ranges, self.fetch, metrics, context, group);
        let batches = match (self.backward, &self.work.files) {
            (false, Some(source)) => files::batches(scan, Arc::clone(source)).boxed(),
            (false, None) => forward::batches(scan).boxed(),
            (true, _) => backward::batches(scan).boxed(),
        };
        let counted = batches.map_ok(move |batch| batch.record_output(&baseline));
        let schema = Arc::clone(&self.work.schema);
        Ok(Box::pin(cooperative(RecordBatchStreamAdapter::new(schema, counted))))
    }
}

impl ExecutionPlan for PartitionScanExec {
    fn name(&self) -> &'static str {
        "PartitionScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.stream(partition, &context)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        arguments: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let exact = self.work.time.is_none()
            && self.fetch.is_none()
            && !self.work.has_gaps
            && self.work.files.as_ref().is_none_or(|source| source.filter.is_none());
        let ranges = match arguments.partition() {
            Some(group) => self.groups.get(group).cloned().unwrap_or_default(),
            None => self.groups.concat(),
        };
        let ScanContext { log, schema, join_keys, .. } = &*self.work;
        let mut statistics = properties::of_ranges(&ranges, schema, exact);
        for (column, field) in statistics.column_statistics.iter_mut().zip(schema.fields()) {
            column.distinct_count = join_keys
                .values(log.name.as_str(), field.name())
                .map_or(Precision::Absent, Precision::Inexact);
        }
        Ok(Arc::new(statistics))
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        let (work, groups) = (Arc::clone(&self.work), Arc::clone(&self.groups));
        Some(Arc::new(PartitionScanExec::ordered(work, groups, self.backward, limit)))
    }

    fn fetch(&self) -> Option<usize> {
        self.fetch
    }

    /// Serves `ORDER BY _offset DESC` by reading backward.
    fn try_pushdown_sort(
        &self,
        order: &[PhysicalSortExpr],
    ) -> Result<SortOrderPushdownResult<Arc<dyn ExecutionPlan>>> {
        // A limit keeps the first rows of the present order. In another order the scan would
        // return different rows.
        if self.fetch.is_some() {
            return Ok(SortOrderPushdownResult::Unsupported);
        }
        for backward in [self.backward, !self.backward] {
            let (work, groups) = (Arc::clone(&self.work), Arc::clone(&self.groups));
            let scan = PartitionScanExec::ordered(work, groups, backward, self.fetch);
            if scan.properties.eq_properties.ordering_satisfy(order.iter().cloned())? {
                return Ok(SortOrderPushdownResult::Exact { inner: Arc::new(scan) });
            }
        }
        Ok(SortOrderPushdownResult::Unsupported)
    }
}

impl DisplayAs for PartitionScanExec {
    fn fmt_as(&self, form: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.groups.concat();
        let columns: Vec<&str> =
            self.work.schema.fields().iter().map(|field| field.name().as_str()).collect();
        if let DisplayFormatType::TreeRender = form {
            writeln!(f, "log={}", self.work.log.name)?;
            return writeln!(f, "records={}", crate::ranges::records(&ranges));
        }
        write!(f, "PartitionScanExec: log={}, ranges=[", self.work.log.name)?;
        for (index, range) in ranges.iter().take(RANGES_SHOWN).enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            let OffsetRange { partition, from, to, epoch } = range;
            write!(f, "{comma}{partition}: {from}..{to} @{epoch}")?;
        }
        let more = if ranges.len() > RANGES_SHOWN { ", …" } else { "" };
        write!(f, "{more}], groups={}, projection=[{}]", self.groups.len(), columns.join(", "))?;
        if !self.work.time.is_none() {
            write!(f, ", time={}..={}", self.work.time.from_ms, self.work.time.to_ms)?;
        }
        if self.backward {
            write!(f, ", backward")?;
        }
        self.fetch.map_or(Ok(()), |fetch| write!(f, ", fetch={fetch}"))
    }
}

/// The most ranges in the output of EXPLAIN.
const RANGES_SHOWN: usize = 8;
