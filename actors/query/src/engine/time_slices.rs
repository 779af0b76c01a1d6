//! Makes every operator of a plan yield regularly.
//!
//! A query can be aborted only when it yields, and many of DataFusion's operators do not yield by
//! themselves. A join whose rows have many matches returns batch after batch, or nothing for
//! minutes if its filter drops all rows. So every operator is wrapped in a stream that yields
//! after a time slice. The probe side of a join also returns small batches while each of them
//! takes long.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Statistics;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::{
    ReplaceChildrenOptions, replace_children_if_necessary,
};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use futures::{Stream, StreamExt};
use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;

/// How long a task computes before it yields.
const TIME_SLICE: Duration = Duration::from_millis(10);
/// If a batch took less time than this, the next one is larger.
const PORTION_TIME_MIN: Duration = Duration::from_millis(2);
/// The factor by which batches grow and shrink.
const PORTION_FACTOR: usize = 4;

/// Wraps all operators of a plan.
pub(crate) fn with_time_slices(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let wrapped = plan.transform_up(|node| {
        let node = if has_probe_side(&node) { with_portions(node)? } else { node };
        Ok(Transformed::yes(wrap(node, false)))
    });
    Ok(wrapped?.data)
}

/// True for joins that compare each probe row with many build rows before they request the next
/// batch.
fn has_probe_side(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<HashJoinExec>() || node.is::<NestedLoopJoinExec>()
}

fn with_portions(join: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let mut children: Vec<_> = join.children().into_iter().map(Arc::clone).collect();
    if let Some(probe) = children.pop() {
        children.push(wrap(probe, true));
    }
    replace_children_if_necessary(join, children)
}

fn wrap(inner: Arc<dyn ExecutionPlan>, in_portions: bool) -> Arc<dyn ExecutionPlan> {
    Arc::new(TimeSlicedExec { inner, in_portions })
}

/// Wraps an operator so that it yields. In all other respects it behaves like the operator.
#[derive(Debug)]
struct TimeSlicedExec {
    inner: Arc<dyn ExecutionPlan>,
    in_portions: bool,
}

impl TimeSlicedExec {
    fn rewrap(&self, inner: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        wrap(inner, self.in_portions)
    }
}

impl ExecutionPlan for TimeSlicedExec {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.inner.as_ref())
    }

    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.inner.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inner.children()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.inner.apply_expressions(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let inner = Arc::clone(&self.inner).replace_children(children, options)?;
        Ok(self.rewrap(inner))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let inner = replace_children_if_necessary(Arc::clone(&self.inner), children)?;
        Ok(self.rewrap(inner))
    }

    /// Recursive queries execute a part of their plan repeatedly.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        let inner = Arc::clone(&self.inner).reset_state()?;
        Ok(self.rewrap(inner))
    }

    fn with_new_state(&self, state: Arc<dyn Any + Send + Sync>) -> Option<Arc<dyn ExecutionPlan>> {
        self.inner.with_new_state(state).map(|inner| self.rewrap(inner))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let inner = self.inner.execute(partition, context)?;
        let portions = self.in_portions.then_some(PortionSize { rows: 1, returned_at: None });
        Ok(Box::pin(TimeSlicedStream { inner, since: None, held: None, portions }))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.inner.metrics()
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        arguments: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        self.inner.statistics_from_inputs(inputs, arguments)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.inner.child_stats_requests(partition)
    }
}

impl DisplayAs for TimeSlicedExec {
    fn fmt_as(&self, form: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_as(form, f)
    }
}

/// The rows of one operator. The stream yields after each time slice.
struct TimeSlicedStream {
    inner: SendableRecordBatchStream,
    /// When the current time slice began.
    since: Option<Instant>,
    /// Rows of `inner` that were not returned yet.
    held: Option<RecordBatch>,
    /// Set if large batches are split.
    portions: Option<PortionSize>,
}

/// The number of rows to return at once.
struct PortionSize {
    rows: usize,
    /// When the last batch was returned. Empty while the next one is computed.
    returned_at: Option<Instant>,
}

impl PortionSize {
    /// Adapts the size to the time that the reader took for the last batch.
    fn resize(&mut self, now: Instant) {
        let Some(returned_at) = self.returned_at.take() else { return };
        let taken = now.duration_since(returned_at);
        if taken > TIME_SLICE {
            self.rows = (self.rows / PORTION_FACTOR).max(1);
        } else if taken < PORTION_TIME_MIN {
            self.rows = self.rows.saturating_mul(PORTION_FACTOR);
        }
    }
}

impl TimeSlicedStream {
    /// The rows to return now: all that are left, or the next part of them.
    fn next_portion(&mut self) -> Option<RecordBatch> {
        let held = self.held.take()?;
        let Some(portions) = &mut self.portions else { return Some(held) };
        portions.returned_at = Some(Instant::now());
        let rows = portions.rows;
        if held.num_rows() <= rows {
            return Some(held);
        }
        self.held = Some(held.slice(rows, held.num_rows() - rows));
        Some(held.slice(0, rows))
    }
}

impl Stream for TimeSlicedStream {
    type Item = Result<RecordBatch>;

    /// The time is checked after `inner` has returned rows, so the innermost stream yields first.
    /// The streams around it see `Pending` and start a new time slice.
    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<RecordBatch>>> {
        let now = Instant::now();
        let since = *self.since.get_or_insert(now);
        if let Some(portions) = &mut self.portions {
            portions.resize(now);
        }
        if self.held.is_none() {
            match self.inner.poll_next_unpin(context) {
                Poll::Pending => {
                    self.since = None;
                    return Poll::Pending;
                }
                Poll::Ready(Some(Ok(batch))) => self.held = Some(batch),
                ended => return ended,
            }
        }
        if since.elapsed() >= TIME_SLICE {
            self.since = None;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(self.next_portion().map(Ok))
    }
}

impl RecordBatchStream for TimeSlicedStream {
    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }
}
