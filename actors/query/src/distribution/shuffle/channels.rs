//! The connections between the sessions of a shuffle.
//!
//! A connection begins with a [`ShuffleHello`] after its length, and a byte as the answer. Then it carries the
//! library's gRPC. A node refuses a shuffle by closing the connection.

use super::carrier::{StageCarrier, while_running};
use super::session::ShuffleSession;
use super::task::InputReports;
use crate::counters::GaugeGuard;
use crate::distribution::codec::decode_message;
use crate::distribution::reports::{TaskOutput, TaskReport, task_lost};
use crate::distribution::transport::{
    PING_TIMEOUT, WORKER_URL, connect, open_stream, serve_worker,
};
use crate::distribution::worker::{ShuffleId, version};
use crate::engine::EngineContext;
use crate::errors::external;
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{DataFusionError, exec_err, internal_err, not_impl_err};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest,
    GetWorkerInfoResponse, MaybeEncoded, ProducerHead, SetPlanRequest, WorkerChannel,
    WorkerToCoordinatorMsg,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use hyper::HeaderMap;
use pyralog_bugs::ClusterBug;
use pyralog_cluster::{NodeMessage, PeerStream, StreamServiceId};
use pyralog_model::NodeNumber;
use serde::{Deserialize, Serialize};
use std::hash::BuildHasher;
use std::sync::{Arc, Weak};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tonic::transport::Channel;
use url::Url;

type Batches = BoxStream<'static, Result<RecordBatch>>;

#[derive(Serialize, Deserialize)]
struct ShuffleHello {
    /// This field must stay first, so that a node of any release can read it.
    version: String,
    shuffle: ShuffleId,
    /// All nodes of the shuffle. Only the node that got the query sends this list, which opens the session.
    nodes: Option<Vec<NodeNumber>>,
}

/// Serves a connection from the session of another node.
pub(crate) async fn serve_shuffle(engine: Arc<EngineContext>, mut stream: PeerStream) {
    let accepted = timeout(PING_TIMEOUT, accept(&engine, &mut stream)).await;
    match accepted.map_err(external).flatten() {
        Ok((session, is_owner)) => {
            let worker = session.worker.clone();
            let _session = is_owner.then_some(session);
            let _running = is_owner.then(|| GaugeGuard::new(&engine.counters.tasks_running));
            // The readers of the tasks notice an early end.
            let _ = timeout(engine.settings.time_max, serve_worker(worker, stream)).await;
        }
        Err(error) => tracing::debug!(%error, "a shuffle of another node was refused"),
    }
}

/// Returns the session, and true if it is new.
async fn accept(
    engine: &Arc<EngineContext>,
    stream: &mut PeerStream,
) -> Result<(Arc<ShuffleSession>, bool)> {
    let mut hello = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut hello).await?;
    let ShuffleHello { version, shuffle, nodes } = decode_message(&hello)?;
    if version != version_with_hash() {
        return exec_err!("the node runs {}, not {version}", version_with_hash());
    }
    let found = match nodes {
        Some(nodes) => {
            let memory = engine.remote_queries.admit(shuffle.query, engine)?;
            _ = engine.sources.shen.schemas().catch_up().await;
            (ShuffleSession::open(engine, shuffle, nodes, memory)?, true)
        }
        None => (while_running(&engine.remote_queries.shuffle(shuffle))?, false),
    };
    stream.write_u8(1).await?;
    stream.flush().await?;
    Ok(found)
}

/// Equal keys meet only if all nodes hash alike, which may depend on their processors.
fn version_with_hash() -> String {
    let sample = REPARTITION_RANDOM_STATE.random_state().hash_one((7_i64, "a key", [1_u8; 300]));
    format!("{}, hash {sample:x}", version())
}

/// The library names nodes by URLs. Nothing resolves them.
pub(super) fn url_of(position: usize) -> Result<Url> {
    Url::parse(&format!("{WORKER_URL}/{position}")).map_err(external)
}

impl ShuffleSession {
    pub(super) async fn connection(&self, position: usize) -> Result<Channel> {
        let node = self.nodes[position];
        let greet = async {
            let mut stream =
                open_stream(&self.engine, node, StreamServiceId::QueryShuffles).await?;
            let nodes = (self.position == 0).then(|| self.nodes.clone());
            let hello =
                ShuffleHello { version: version_with_hash(), shuffle: self.id, nodes }.encode();
            let length = u16::try_from(hello.len()).map_err(external)?;
            stream.write_all(&[&length.to_be_bytes(), &hello[..]].concat()).await?;
            stream.flush().await?;
            stream.read_u8().await?;
            connect(stream).await
        };
        let connection =
            timeout(PING_TIMEOUT, self.connections[position].get_or_try_init(|| greet));
        let connection = connection.await.map_err(external).flatten();
        connection.cloned().map_err(|error| external(task_lost(&self.engine, node, error)))
    }
}

/// How the library reaches the nodes, for the inputs of one task.
pub(super) struct SessionChannels {
    pub(super) session: Weak<ShuffleSession>,
    pub(super) reports: Arc<InputReports>,
}

#[async_trait]
impl ChannelResolver for SessionChannels {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        let session = while_running(&self.session)?;
        let position: usize = url.path().trim_start_matches('/').parse().map_err(external)?;
        let Some(&node) = session.nodes.get(position) else { return exec_err!("{url} is no node") };
        let remote = match position == session.position {
            true => None,
            false => Some(BoxCloneSyncChannel::new(session.connection(position).await?)),
        };
        let (engine, reports) = (Arc::clone(&session.engine), Arc::clone(&self.reports));
        let source = InputSource { engine, node, reports };
        let remote = remote.map(create_worker_client);
        Ok(Box::new(NodeChannel { session: self.session.clone(), remote, source }))
    }
}

struct NodeChannel {
    session: Weak<ShuffleSession>,
    /// `None` for this node.
    remote: Option<Box<dyn WorkerChannel>>,
    source: InputSource,
}

#[derive(Clone)]
struct InputSource {
    engine: Arc<EngineContext>,
    node: NodeNumber,
    reports: Arc<InputReports>,
}

#[async_trait]
impl WorkerChannel for NodeChannel {
    async fn coordinator_channel(
        &mut self,
        headers: HeaderMap,
        mut request: SetPlanRequest,
        orders: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        if let Some(remote) = &mut self.remote {
            let answers = remote.coordinator_channel(headers, request, orders, metrics, context);
            let (answers, source) = (answers.await, self.source.clone());
            let answers = answers.map_err(|error| source.lost(error))?;
            return Ok(answers.map_err(move |error| source.lost(error)).boxed());
        }
        let MaybeEncoded::Decoded(plan) = &request.plan else {
            return internal_err!("a stage for this node is encoded");
        };
        let (session, carrier) = (while_running(&self.session)?, StageCarrier::of(plan)?);
        request.plan = MaybeEncoded::Decoded(session.add_task(&carrier.stage, &carrier.inputs)?);
        session.worker.coordinator_channel(headers, request, orders.map(Ok).boxed()).await
    }

    /// Each output gets a request of its own. In the library's common buffer, one could block the others.
    async fn execute_task(
        &mut self,
        headers: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Vec<Batches>> {
        let Some(schema) = self.source.reports.schemas.get(&request.task_key.stage_id) else {
            return internal_err!("the task has no such input");
        };
        let mut outputs = Vec::new();
        for output in request.target_partition_start..request.target_partition_end {
            let one = ExecuteTaskRequest {
                task_key: request.task_key,
                target_partition_start: output,
                target_partition_end: output + 1,
                // The task divides its rows itself, so that it can end each output with a report.
                producer_head: ProducerHead::None,
            };
            let started = match &mut self.remote {
                Some(remote) => {
                    remote.execute_task(headers.clone(), one, metrics.clone(), context).await
                }
                None => {
                    let worker = while_running(&self.session)?.worker.clone();
                    let started = worker.execute_task(one).await;
                    started.map(|(all, _)| all.into_iter().map(StreamExt::boxed).collect())
                }
            };
            let started = started.map_err(|error| self.source.lost(error))?.into_iter();
            outputs.extend(started.map(|it| self.source.clone().rows(it, Arc::clone(schema))));
        }
        Ok(outputs)
    }

    async fn get_worker_info(&mut self, _: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        not_impl_err!("the hello of a connection has the version")
    }
}

impl InputSource {
    /// Takes the reports out of an output. It fails unless the last one says that it is complete.
    fn rows(self, output: Batches, schema: SchemaRef) -> Batches {
        let rows =
            stream::try_unfold((self, output, schema), |(source, mut output, schema)| async {
                loop {
                    let batch =
                        output.next().await.unwrap_or_else(|| exec_err!("its rows ended early"));
                    match batch.and_then(|batch| TaskOutput::from_wire(&batch, Arc::clone(&schema)))
                    {
                        Ok(TaskOutput::Rows(rows)) => {
                            return Ok(Some((rows, (source, output, schema))));
                        }
                        Ok(TaskOutput::Report(TaskReport::Warnings(more))) => {
                            source.reports.warnings.extend(more)
                        }
                        Ok(TaskOutput::Report(TaskReport::Complete(counts))) => {
                            source.reports.add_counts(counts);
                            return Ok(None);
                        }
                        _ if ClusterBug::FailedShuffleHasNoRows.is_planted() => return Ok(None),
                        Ok(TaskOutput::Report(TaskReport::Failed(error))) => {
                            return Err(external(error));
                        }
                        Err(error) => return Err(source.lost(error)),
                    }
                }
            });
        rows.boxed()
    }

    fn lost(&self, cause: DataFusionError) -> DataFusionError {
        external(task_lost(&self.engine, self.node, cause))
    }
}
