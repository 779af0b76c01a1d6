//! Runs the tasks of other nodes within the limits of this one. The other node has checked the user's rights to the logs.

use super::codec::StageCodec;
use super::reports::{TaskOutput, TaskReport};
use super::shuffle::ShuffleSession;
use crate::QueryWarnings;
use crate::counters::GaugeGuard;
use crate::engine::{EngineContext, with_time_slices};
use crate::errors::{ErrorTranslator, external};
use crate::result_stream::Deadline;
use crate::scan::PartitionScanExec;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{exec_datafusion_err, exec_err};
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::MetricValue;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use futures::TryStreamExt;
use pyralog_model::NodeNumber;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::mpsc;

/// Raise this when the messages of tasks change, or the results of a scan or a function.
const TASK_VERSION: u32 = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RemoteQueryId(NodeNumber, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ShuffleId {
    pub(super) query: RemoteQueryId,
    number: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TaskRequest {
    /// It stays the first field. The states of partial aggregates differ between versions.
    version: String,
    query: RemoteQueryId,
    stage: Vec<u8>,
    group: usize,
}

/// The queries of other nodes that have tasks here. The tasks of a query share one memory limit.
#[derive(Default)]
pub(crate) struct RemoteQueries {
    memory: Mutex<BTreeMap<RemoteQueryId, Weak<dyn MemoryPool>>>,
    shuffles: Mutex<BTreeMap<ShuffleId, Weak<ShuffleSession>>>,
    next_id: AtomicU64,
}

struct OutputSender {
    batches: mpsc::Sender<Result<RecordBatch>>,
    wire: SchemaRef,
    warnings: QueryWarnings,
}

impl RemoteQueries {
    /// The id by which other nodes know a query of this one.
    pub(super) fn new_id(&self, this_node: NodeNumber) -> RemoteQueryId {
        RemoteQueryId(this_node, self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn new_shuffle_id(&self, query: RemoteQueryId) -> ShuffleId {
        ShuffleId { query, number: self.next_id.fetch_add(1, Ordering::Relaxed) }
    }

    /// Fails if the id is in use, because its node has restarted.
    pub(super) fn add_shuffle(&self, id: ShuffleId, session: &Arc<ShuffleSession>) -> Result<()> {
        let mut shuffles = self.shuffles.lock().unwrap_or_else(PoisonError::into_inner);
        shuffles.retain(|_, session| session.strong_count() > 0);
        if shuffles.contains_key(&id) {
            return exec_err!("an earlier shuffle has the same id");
        }
        shuffles.insert(id, Arc::downgrade(session));
        Ok(())
    }

    pub(super) fn shuffle(&self, id: ShuffleId) -> Weak<ShuffleSession> {
        let shuffles = self.shuffles.lock().unwrap_or_else(PoisonError::into_inner);
        shuffles.get(&id).cloned().unwrap_or_default()
    }

    /// A task never waits for its turn, because queries on two nodes could then wait for each other.
    pub(super) fn admit(
        &self,
        query: RemoteQueryId,
        engine: &EngineContext,
    ) -> Result<Arc<dyn MemoryPool>> {
        let mut running = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|_, memory| memory.strong_count() > 0);
        if let Some(memory) = running.get(&query).and_then(Weak::upgrade) {
            return Ok(memory);
        } else if running.len() >= engine.settings.running_max {
            return exec_err!("the node works for {} queries already", running.len());
        }
        let memory = engine.new_remote_memory();
        running.insert(query, Arc::downgrade(&memory));
        Ok(memory)
    }
}

impl TaskRequest {
    pub(super) fn new(query: RemoteQueryId, stage: &[u8], group: usize) -> TaskRequest {
        TaskRequest { version: version(), query, stage: stage.to_vec(), group }
    }

    /// The task runs until it ends, or the stream is dropped.
    pub(super) fn start(
        self,
        engine: Arc<EngineContext>,
        wire: SchemaRef,
    ) -> SendableRecordBatchStream {
        let mut stream = RecordBatchReceiverStreamBuilder::new(Arc::clone(&wire), 1);
        let out = OutputSender { batches: stream.tx(), wire, warnings: QueryWarnings::default() };
        stream.spawn(async move {
            let deadline = Deadline::after(engine.settings.time_max, None);
            let report =
                match deadline.timeout(self.run(&engine, &out)).await.map_err(external).flatten() {
                    Ok(counts) => TaskReport::Complete(counts),
                    Err(error) => TaskReport::Failed(
                        ErrorTranslator::running(&engine.settings).to_api_error(&error),
                    ),
                };
            out.send(TaskOutput::Report(report)).await
        });
        stream.build()
    }

    async fn run(
        self,
        engine: &Arc<EngineContext>,
        out: &OutputSender,
    ) -> Result<Vec<(String, usize)>> {
        if self.version != version() {
            return exec_err!("the node runs {}, not {}", version(), self.version);
        }
        let memory = engine.remote_queries.admit(self.query, engine)?;
        let _running = GaugeGuard::new(&engine.counters.tasks_running);
        let (plan, context) = StageCodec::open(&self.stage, engine, memory, &out.warnings)?;
        let plan = with_time_slices(plan)?;
        _ = engine.sources.shen.schemas().catch_up().await;
        let mut batches = plan.execute(self.group, context)?;
        while let Some(rows) = batches.try_next().await? {
            if rows.num_rows() > 0 {
                out.send(TaskOutput::Rows(rows)).await?;
            }
        }
        Ok(scan_counts(&plan))
    }
}

impl OutputSender {
    async fn send(&self, output: TaskOutput) -> Result<()> {
        for output in output.after_warnings(&self.warnings) {
            let sent = self.batches.send(Ok(output.to_wire(&self.wire)?)).await;
            sent.map_err(|_| exec_datafusion_err!("the query has ended"))?;
        }
        Ok(())
    }
}

pub(super) fn version() -> String {
    format!(
        "{} (tasks {TASK_VERSION}, DataFusion {})",
        env!("CARGO_PKG_VERSION"),
        datafusion::DATAFUSION_VERSION
    )
}

pub(super) fn scan_counts(plan: &Arc<dyn ExecutionPlan>) -> Vec<(String, usize)> {
    let own = plan.metrics().filter(|_| plan.is::<PartitionScanExec>()).unwrap_or_default();
    let own = own.iter().filter_map(|metric| match metric.value() {
        MetricValue::Count { name, count } => Some((name.to_string(), count.value())),
        _ => None,
    });
    own.chain(plan.children().into_iter().flat_map(scan_counts)).collect()
}
