//! The operator that runs a shuffle, or its child if the shuffle fails before its first row.

use super::carrier::StageCarrier;
use super::channels::url_of;
use super::planning::ShuffleStage;
use super::session::ShuffleSession;
use super::task::InputReports;
use crate::QueryWarnings;
use crate::distribution::reports::node_name;
use crate::distribution::worker::RemoteQueryId;
use crate::engine::EngineContext;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use datafusion_distributed::{
    DistributedExec, DistributedExt, NetworkBoundary, NetworkCoalesceExec, NetworkShuffleExec,
    RouteTasksEvent, RouteTasksEventResponse, Stage,
};
use futures::future::try_join_all;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use pyralog_model::NodeNumber;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The tasks of a failed shuffle release their memory when they next yield.
const RELEASE_TIME: Duration = Duration::from_millis(50);

/// It has one output. Its child merges partitions, and the rows of the nodes are merged in the same way.
#[derive(Debug, Clone)]
pub(in crate::distribution) struct ShuffleExec {
    engine: Arc<EngineContext>,
    query: RemoteQueryId,
    nodes: Vec<NodeNumber>,
    top: Arc<ShuffleStage>,
    merge: Arc<dyn ExecutionPlan>,
    metrics: ExecutionPlanMetricsSet,
}

struct RunningShuffle {
    rows: SendableRecordBatchStream,
    reports: Arc<InputReports>,
    warnings: Option<Arc<QueryWarnings>>,
    metrics: ExecutionPlanMetricsSet,
    _session: Arc<ShuffleSession>,
}

impl ShuffleExec {
    pub(super) fn new(
        engine: &Arc<EngineContext>,
        query: RemoteQueryId,
        nodes: Vec<NodeNumber>,
        top: ShuffleStage,
        merge: Arc<dyn ExecutionPlan>,
    ) -> ShuffleExec {
        let (engine, metrics) = (Arc::clone(engine), ExecutionPlanMetricsSet::new());
        ShuffleExec { engine, query, nodes, top: Arc::new(top), merge, metrics }
    }

    async fn run(
        self,
        context: Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let first = self.start(&context).and_then(RunningShuffle::next).await;
        let (name, counter) = match first {
            Ok(_) => ("tasks_remote", &self.engine.counters.tasks_remote),
            Err(_) => ("tasks_repeated", &self.engine.counters.tasks_repeated),
        };
        let tasks = stage_count(&self.top) * (self.nodes.len() - 1);
        counter.fetch_add(tasks as u64, Ordering::Relaxed);
        MetricBuilder::new(&self.metrics).counter(name, 0).add(tasks);
        Ok(match first {
            Ok(None) => stream::empty().boxed(),
            Ok(Some((rows, rest))) => stream::iter([Ok(rows)])
                .chain(stream::try_unfold(rest, RunningShuffle::next))
                .boxed(),
            Err(error) => {
                tracing::debug!(%error, "a shuffle has failed; running its joins here");
                tokio::time::sleep(RELEASE_TIME).await;
                self.merge.execute(0, context)?.boxed()
            }
        })
    }

    async fn start(&self, query: &TaskContext) -> Result<RunningShuffle> {
        let (engine, count) = (&self.engine, self.nodes.len());
        let (id, memory) = (engine.remote_queries.new_shuffle_id(self.query), query.memory_pool());
        let session = ShuffleSession::open(engine, id, self.nodes.clone(), Arc::clone(memory))?;
        // All sessions exist before a task looks for one.
        try_join_all((1..count).map(|position| session.connection(position))).await?;
        let top = self.carrier(&self.top, &mut 0)?;
        let inputs: Vec<Arc<dyn ExecutionPlan>> =
            vec![Arc::new(NetworkCoalesceExec::try_new(top, count, 1)?)];
        let reports = Arc::new(InputReports::of(&inputs));
        let urls = (0..count).map(url_of).collect::<Result<Vec<_>>>()?;
        let route =
            move |_: RouteTasksEvent<'_>| Some(Ok(RouteTasksEventResponse::new(urls.clone())));
        let context = session.context(query, Arc::clone(&reports), |config| {
            config.with_distributed_route_tasks_handler(route)
        });
        let merge = replace_children_if_necessary(Arc::clone(&self.merge), inputs)?;
        Ok(RunningShuffle {
            rows: DistributedExec::new(merge).execute(0, context)?,
            reports,
            warnings: query.session_config().get_extension(),
            metrics: self.metrics.clone(),
            _session: session,
        })
    }

    /// The top stage has the number 0.
    fn carrier(
        &self,
        stage: &ShuffleStage,
        last_number: &mut usize,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut inputs: Vec<Arc<dyn ExecutionPlan>> = Vec::new();
        for input in &stage.inputs {
            let carrier = self.carrier(input, last_number)?;
            // This only tells the library the number of partitions. The keys are in the stage.
            let partitions = Partitioning::Hash(Vec::new(), input.partitions);
            let divided = RepartitionExec::try_new(Arc::clone(&carrier), partitions)?;
            let shuffle = NetworkShuffleExec::try_new(Arc::new(divided), self.nodes.len())?;
            let mut numbered = shuffle.input_stage().clone();
            *last_number += 1;
            if let Stage::Local(local) = &mut numbered {
                (local.num, local.plan) = (*last_number, carrier);
            }
            inputs.push(shuffle.with_input_stage(numbered)?);
        }
        Ok(Arc::new(StageCarrier::new(stage.encoded.clone(), inputs, Arc::clone(&stage.schema))))
    }
}

impl RunningShuffle {
    async fn next(mut self) -> Result<Option<(RecordBatch, RunningShuffle)>> {
        let rows = loop {
            match self.rows.try_next().await? {
                Some(rows) if rows.num_rows() == 0 => {}
                next => break next,
            }
        };
        self.warnings.iter().for_each(|all| all.extend(self.reports.warnings.drain()));
        for (name, count) in self.reports.take_counts() {
            MetricBuilder::new(&self.metrics).counter(name, 0).add(count);
        }
        Ok(rows.map(|rows| (rows, self)))
    }
}

fn stage_count(stage: &ShuffleStage) -> usize {
    1 + stage.inputs.iter().map(stage_count).sum::<usize>()
}

impl ExecutionPlan for ShuffleExec {
    fn name(&self) -> &'static str {
        "ShuffleExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.merge.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.merge]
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
        Ok(Arc::new(ShuffleExec { merge: children.remove(0), ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.clone().run(context).try_flatten_stream();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

impl DisplayAs for ShuffleExec {
    fn fmt_as(&self, form: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<_> = self.nodes.iter().map(|node| node_name(&self.engine, *node)).collect();
        let title =
            if matches!(form, DisplayFormatType::TreeRender) { "" } else { "ShuffleExec: " };
        write!(f, "{title}stages={} on [{}]", stage_count(&self.top), nodes.join(", "))
    }
}
