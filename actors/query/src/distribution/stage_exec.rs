//! The operator that runs each task of a stage on its node.

use super::reports::{TaskOutput, TaskReport, node_name, task_lost, wire_schema};
use super::transport::start_task;
use super::worker::{RemoteQueryId, TaskRequest};
use crate::QueryWarnings;
use crate::engine::EngineContext;
use crate::errors::external;
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt};
use pyralog_bugs::ClusterBug;
use pyralog_model::{ApiError, NodeNumber};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// It has the same outputs as its child.
#[derive(Debug, Clone)]
pub(super) struct StageExec {
    engine: Arc<EngineContext>,
    query: RemoteQueryId,
    plan: Arc<dyn ExecutionPlan>,
    encoded: Bytes,
    /// The node of each task. `None` is this one.
    nodes: Arc<[Option<NodeNumber>]>,
    metrics: ExecutionPlanMetricsSet,
}

struct RemoteTask {
    stage: StageExec,
    group: usize,
    node: NodeNumber,
    context: Arc<TaskContext>,
}

impl StageExec {
    pub(super) fn new(
        engine: &Arc<EngineContext>,
        query: RemoteQueryId,
        plan: &Arc<dyn ExecutionPlan>,
        encoded: Bytes,
        nodes: &[Option<NodeNumber>],
    ) -> StageExec {
        let (engine, plan, metrics) =
            (Arc::clone(engine), Arc::clone(plan), ExecutionPlanMetricsSet::new());
        StageExec { engine, query, plan, encoded, nodes: nodes.into(), metrics }
    }

    fn name_of(&self, node: Option<NodeNumber>) -> String {
        node_name(&self.engine, node.unwrap_or(self.engine.sources.shen.view().node()))
    }
}

impl RemoteTask {
    async fn run(self) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let counters = &self.stage.engine.counters;
        match self.begin().await {
            Ok((first, outputs)) => {
                self.count("tasks_remote".to_owned(), 1);
                counters.tasks_remote.fetch_add(1, Ordering::Relaxed);
                let Some(first) = first else { return Ok(stream::empty().boxed()) };
                let rest = stream::try_unfold((self, outputs), |(task, mut outputs)| async move {
                    let next = task.next(&mut outputs).await.map_err(external)?;
                    Ok(next.map(|rows| (rows, (task, outputs))))
                });
                Ok(stream::iter([Ok(first)]).chain(rest).boxed())
            }
            Err(_) if ClusterBug::FailedTaskHasNoRows.is_planted() => Ok(stream::empty().boxed()),
            Err(error) => {
                tracing::debug!(%error, node = self.node.0, "a task of a query failed on another node; running it here");
                self.count("tasks_repeated".to_owned(), 1);
                counters.tasks_repeated.fetch_add(1, Ordering::Relaxed);
                Ok(self.stage.plan.execute(self.group, self.context)?.boxed())
            }
        }
    }

    /// Starts the task, and waits for its first rows.
    async fn begin(&self) -> Result<(Option<RecordBatch>, SendableRecordBatchStream), ApiError> {
        let StageExec { engine, query, plan, encoded, .. } = &self.stage;
        let request = TaskRequest::new(*query, encoded, self.group);
        let started =
            start_task(engine, self.node, request, wire_schema(&plan.schema()), &self.context)
                .await;
        let mut outputs = started.map_err(|error| self.lost(error))?;
        Ok((self.next(&mut outputs).await?, outputs))
    }

    /// `None` if the task is complete.
    async fn next(
        &self,
        outputs: &mut SendableRecordBatchStream,
    ) -> Result<Option<RecordBatch>, ApiError> {
        // A task that is repeated must not add its warnings twice.
        let mut warnings = Vec::new();
        let rows = loop {
            let batch = outputs.next().await.ok_or_else(|| self.lost("its rows ended early"))?;
            let output = batch.and_then(|batch| TaskOutput::from_wire(&batch, self.stage.schema()));
            match output.map_err(|error| self.lost(error))? {
                TaskOutput::Rows(rows) => break Some(rows),
                TaskOutput::Report(TaskReport::Warnings(more)) => warnings.extend(more),
                TaskOutput::Report(TaskReport::Failed(error)) => return Err(error),
                TaskOutput::Report(TaskReport::Complete(counts)) => {
                    counts.into_iter().for_each(|(name, count)| self.count(name, count));
                    break None;
                }
            }
        };
        if let Some(all) = self.context.session_config().get_extension::<QueryWarnings>() {
            all.extend(warnings);
        }
        Ok(rows)
    }

    fn count(&self, name: String, count: usize) {
        MetricBuilder::new(&self.stage.metrics).counter(name, self.group).add(count);
    }

    fn lost(&self, cause: impl fmt::Display) -> ApiError {
        task_lost(&self.stage.engine, self.node, cause)
    }
}

impl ExecutionPlan for StageExec {
    fn name(&self) -> &'static str {
        "StageExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.plan]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(StageExec { plan: children.remove(0), ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(
        &self,
        group: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let Some(node) = self.nodes[group] else { return self.plan.execute(group, context) };
        let rows =
            RemoteTask { stage: self.clone(), group, node, context }.run().try_flatten_stream();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

impl DisplayAs for StageExec {
    fn fmt_as(&self, form: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe =
            |tasks: &[Option<NodeNumber>]| format!("{} on {}", tasks.len(), self.name_of(tasks[0]));
        let tasks: Vec<_> = self.nodes.chunk_by(PartialEq::eq).map(describe).collect();
        let title = if matches!(form, DisplayFormatType::TreeRender) { "" } else { "StageExec: " };
        write!(f, "{title}tasks=[{}]", tasks.join(", "))
    }
}
