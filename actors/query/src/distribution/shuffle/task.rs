//! One stage on one node. Each of its outputs ends with a report, as that of an independent task does.

use super::carrier::EncodedStage;
use super::session::ShuffleSession;
use crate::QueryWarnings;
use crate::distribution::codec::StageCodec;
use crate::distribution::reports::{TaskOutput, TaskReport, wire_schema};
use crate::distribution::transport::plain_properties;
use crate::distribution::worker::scan_counts;
use crate::engine::{EngineContext, with_time_slices};
use crate::errors::ErrorTranslator;
use crate::scan::PartitionScanExec;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DataFusionError, SharedResult, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use datafusion_distributed::{DistributedTaskContext, NetworkBoundaryExt};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

type CollectedRows = (Vec<RecordBatch>, Arc<MemoryReservation>);

pub(super) struct ShuffleTask {
    engine: Arc<EngineContext>,
    plan: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    wire: SchemaRef,
    reports: Arc<InputReports>,
    /// The rows that all outputs have. The library's `BroadcastExec` has no memory limit, and hides a panic.
    broadcast: Option<Shared<BoxFuture<'static, SharedResult<CollectedRows>>>>,
    outputs: usize,
    has_added_scan_counts: AtomicBool,
}

/// What the inputs of a task have reported, and it has not passed on yet.
#[derive(Default)]
pub(super) struct InputReports {
    /// The columns of each input, by the number of its stage.
    pub(super) schemas: BTreeMap<usize, SchemaRef>,
    pub(super) warnings: QueryWarnings,
    counts: Mutex<Vec<(String, usize)>>,
}

impl InputReports {
    pub(super) fn of(inputs: &[Arc<dyn ExecutionPlan>]) -> InputReports {
        let inputs = inputs.iter().filter_map(|input| input.as_network_boundary());
        let schemas = inputs.map(|input| (input.input_stage().num(), input.schema())).collect();
        InputReports { schemas, ..InputReports::default() }
    }

    pub(super) fn add_counts(&self, counts: Vec<(String, usize)>) {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner).extend(counts);
    }

    pub(super) fn take_counts(&self) -> Vec<(String, usize)> {
        std::mem::take(&mut self.counts.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ShuffleTask {
    pub(super) fn new(
        session: &Arc<ShuffleSession>,
        stage: &EncodedStage,
        inputs: &[Arc<dyn ExecutionPlan>],
    ) -> Result<ShuffleTask> {
        let (engine, reports) = (Arc::clone(&session.engine), Arc::new(InputReports::of(inputs)));
        let (plan, context) =
            StageCodec::open(&stage.plan, &engine, Arc::clone(&session.memory), &reports.warnings)?;
        let (task_index, task_count) = (session.position, session.nodes.len());
        let reader = (task_index > 0).then(|| session.nodes[task_index]);
        let mut inputs = inputs.iter().cloned();
        let plan = plan.transform_up(|part| {
            Ok(Transformed::yes(match part.downcast_ref::<PartitionScanExec>() {
                Some(scan) => Arc::new(scan.with_groups_of(reader)),
                None if part.is::<EmptyExec>() => {
                    inputs.next().ok_or_else(|| internal_datafusion_err!("an input is missing"))?
                }
                None => part,
            }))
        });
        let plan = with_time_slices(plan?.data)?;
        let place = Arc::new(DistributedTaskContext { task_index, task_count });
        let context =
            session.context(&context, Arc::clone(&reports), |it| it.with_extension(place));
        let all_rows = || collect(Arc::clone(&plan), Arc::clone(&context)).map_err(Arc::new);
        let broadcast = stage.is_broadcast.then(|| all_rows().boxed().shared());
        let outputs = if stage.is_broadcast {
            task_count
        } else {
            plan.output_partitioning().partition_count()
        };
        let wire = wire_schema(&plan.schema());
        Ok(ShuffleTask {
            engine,
            plan,
            context,
            wire,
            reports,
            broadcast,
            outputs,
            has_added_scan_counts: AtomicBool::new(false),
        })
    }

    pub(super) fn properties(&self) -> Arc<PlanProperties> {
        plain_properties(Arc::clone(&self.wire), self.outputs)
    }

    pub(super) fn execute(self: Arc<Self>, output: usize) -> Result<SendableRecordBatchStream> {
        let rows = match self.broadcast.clone() {
            Some(all) => all
                .map_ok(|(rows, _)| stream::iter(rows).map(Ok))
                .map_err(DataFusionError::Shared)
                .try_flatten_stream()
                .boxed(),
            None => self.plan.execute(output, Arc::clone(&self.context))?.boxed(),
        };
        let wire = Arc::clone(&self.wire);
        let steps = stream::unfold(Some((self, rows)), |state| async {
            let (task, mut rows) = state?;
            let output = task.output_for(rows.try_next().await);
            let has_more = matches!(output, TaskOutput::Rows(_));
            Some((stream::iter(task.with_warnings(output)), has_more.then_some((task, rows))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(wire, steps.flatten())))
    }

    fn output_for(&self, next: Result<Option<RecordBatch>>) -> TaskOutput {
        match next {
            Ok(Some(rows)) => TaskOutput::Rows(rows),
            Ok(None) => {
                if !self.has_added_scan_counts.swap(true, Ordering::Relaxed) {
                    self.reports.add_counts(scan_counts(&self.plan));
                }
                TaskOutput::Report(TaskReport::Complete(self.reports.take_counts()))
            }
            Err(error) => TaskOutput::Report(TaskReport::Failed(
                ErrorTranslator::running(&self.engine.settings).to_api_error(&error),
            )),
        }
    }

    fn with_warnings(&self, output: TaskOutput) -> Vec<Result<RecordBatch>> {
        output
            .after_warnings(&self.reports.warnings)
            .map(|output| output.to_wire(&self.wire))
            .collect()
    }
}

async fn collect(plan: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Result<CollectedRows> {
    let memory = MemoryConsumer::new("broadcast").register(context.memory_pool());
    let (mut batches, mut all) = (plan.execute(0, context)?, Vec::new());
    while let Some(rows) = batches.try_next().await? {
        memory.try_grow(rows.get_array_memory_size())?;
        all.push(rows);
    }
    Ok((all, Arc::new(memory)))
}
