//! All that one node keeps for one shuffle. It ends with the connection from the node that was asked.

use super::carrier::{CarrierCodec, EncodedStage, StageCarrier};
use super::channels::SessionChannels;
use super::task::{InputReports, ShuffleTask};
use crate::distribution::transport::library_config;
use crate::distribution::worker::ShuffleId;
use crate::engine::EngineContext;
use datafusion::common::exec_datafusion_err;
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::{SessionStateBuilder, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{DistributedExt, Worker, WorkerQueryContext};
use pyralog_model::NodeNumber;
use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::OnceCell;
use tonic::transport::Channel;

pub(in crate::distribution) struct ShuffleSession {
    pub(super) engine: Arc<EngineContext>,
    pub(super) id: ShuffleId,
    /// The first node got the query. A node's position in this list is its task index in each stage.
    pub(super) nodes: Vec<NodeNumber>,
    pub(super) position: usize,
    pub(super) memory: Arc<dyn MemoryPool>,
    pub(super) worker: Worker,
    /// One for each node.
    pub(super) connections: Vec<OnceCell<Channel>>,
    tasks: Mutex<Vec<Arc<ShuffleTask>>>,
}

impl ShuffleSession {
    pub(super) fn open(
        engine: &Arc<EngineContext>,
        id: ShuffleId,
        nodes: Vec<NodeNumber>,
        memory: Arc<dyn MemoryPool>,
    ) -> Result<Arc<ShuffleSession>> {
        let position = nodes.iter().position(|node| *node == engine.sources.shen.view().node());
        let position = position.ok_or_else(|| exec_datafusion_err!("another node was meant"))?;
        let session = Arc::new_cyclic(|session: &Weak<ShuffleSession>| {
            let config = library_config(SessionConfig::new(), CarrierCodec(session.clone()));
            let worker = Worker::from_session_builder(move |_: WorkerQueryContext| {
                ready(Ok(SessionStateBuilder::new().with_config(config.clone()).build()))
            });
            let connections = nodes.iter().map(|_| OnceCell::new()).collect();
            let (engine, tasks) = (Arc::clone(engine), Mutex::default());
            ShuffleSession { engine, id, nodes, position, memory, worker, connections, tasks }
        });
        engine.remote_queries.add_shuffle(id, &session).map(|()| session)
    }

    /// Returns the operator through which the library runs the new task.
    pub(super) fn add_task(
        self: &Arc<Self>,
        stage: &EncodedStage,
        inputs: &[Arc<dyn ExecutionPlan>],
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let task = Arc::new(ShuffleTask::new(self, stage, inputs)?);
        let carrier = StageCarrier::of_task(&task);
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner).push(task);
        Ok(Arc::new(carrier))
    }

    /// Adds what the library's operators need to a context. Their inputs report to `reports`.
    pub(super) fn context(
        self: &Arc<Self>,
        base: &TaskContext,
        reports: Arc<InputReports>,
        configure: impl FnOnce(SessionConfig) -> SessionConfig,
    ) -> Arc<TaskContext> {
        let session = Arc::downgrade(self);
        let config = library_config(base.session_config().clone(), CarrierCodec(session.clone()))
            .with_distributed_channel_resolver(SessionChannels { session, reports });
        let context = TaskContext::default().with_session_config(configure(config));
        Arc::new(context.with_runtime(base.runtime_env()))
    }
}
