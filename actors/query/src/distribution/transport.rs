//! Sends a task to another node with `datafusion-distributed`, which streams the output as Arrow Flight.
//!
//! Each task has its own connection and its own `Worker`. So all its state ends with the connection. A task has
//! one output partition, because the library gives all partitions one buffer, on which a sorted merge can deadlock.

use super::codec::decode_message;
use super::worker::TaskRequest;
use crate::engine::EngineContext;
use crate::errors::external;
use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{exec_err, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, SessionStateBuilder, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use datafusion::prelude::SessionConfig;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{
    ChannelResolver, DistributedConfig, DistributedExec, DistributedExt, NetworkCoalesceExec,
    RouteTasksEvent, RouteTasksEventResponse, Worker, WorkerChannel, WorkerQueryContext,
};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use datafusion_proto::protobuf;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use prost::Message;
use pyralog_cluster::{Links, NodeMessage, PeerStream, StreamServiceId};
use pyralog_model::NodeNumber;
use std::fmt;
use std::future::ready;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tonic::transport::{Channel, Endpoint};
use url::Url;

/// The library needs an address. Nothing resolves it, because the connection exists already.
pub(super) const WORKER_URL: &str = "http://worker.invalid";
/// Pings show that a process is frozen while its host still responds.
const PING_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// The output of one task that may wait for its reader.
const BUFFER_BYTES: usize = 256 << 10;
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// The outputs of a shuffle share a connection. Those that are not read yet must not block the others.
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;

pub(crate) struct TaskTransport {
    links: Links,
    /// The runtime of the links. The threads of queries cannot open sockets.
    runtime: Handle,
}

impl TaskTransport {
    pub(crate) fn new(links: Links) -> TaskTransport {
        TaskTransport { links, runtime: Handle::current() }
    }
}

/// Starts a task on another node. Dropping the output ends it.
pub(super) async fn start_task(
    engine: &EngineContext,
    node: NodeNumber,
    request: TaskRequest,
    wire: SchemaRef,
    query: &TaskContext,
) -> Result<SendableRecordBatchStream> {
    let url = Url::parse(WORKER_URL).map_err(external)?;
    let route =
        move |_: RouteTasksEvent<'_>| Some(Ok(RouteTasksEventResponse::new(vec![url.clone()])));
    let channel = connect(open_stream(engine, node, StreamServiceId::QueryTasks).await?).await?;
    let config = library_config(SessionConfig::new(), TaskCodec(Weak::new()))
        .with_distributed_channel_resolver(TaskChannel(channel))
        .with_distributed_route_tasks_handler(route);
    let context =
        TaskContext::default().with_session_config(config).with_runtime(query.runtime_env());
    let task = Arc::new(TaskExec::new(request, wire, Weak::new()));
    DistributedExec::new(Arc::new(NetworkCoalesceExec::try_new(task, 1, 1)?))
        .execute(0, Arc::new(context))
}

pub(super) async fn open_stream(
    engine: &EngineContext,
    node: NodeNumber,
    service: StreamServiceId,
) -> Result<PeerStream> {
    let directory = engine.sources.shen.view().directory();
    let endpoint = directory.node(node).and_then(|node| node.link()).map(str::to_owned);
    let Some((transport, endpoint)) = engine.transport.as_ref().zip(endpoint) else {
        return exec_err!("the node has no address");
    };
    let links = transport.links.clone();
    let opened =
        transport.runtime.spawn(async move { links.open_stream(&endpoint, service).await });
    opened.await.map_err(external)?.map_err(external)
}

pub(super) async fn connect(stream: PeerStream) -> Result<Channel> {
    let mut stream = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| {
        ready(stream.take().ok_or_else(|| std::io::Error::other("the connection has ended")))
    });
    let worker = Endpoint::from_static(WORKER_URL)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    worker.connect_with_connector(connector).await.map_err(external)
}

/// Serves the connection of one task.
pub(crate) async fn serve_task(engine: Weak<EngineContext>, stream: PeerStream) {
    // The session that the library offers refers to the `Worker`, which would then never be dropped.
    let worker = Worker::from_session_builder(move |_: WorkerQueryContext| {
        let config = library_config(SessionConfig::new(), TaskCodec(engine.clone()));
        ready(Ok(SessionStateBuilder::new().with_config(config).build()))
    });
    serve_worker(worker, stream).await
}

pub(super) async fn serve_worker(worker: Worker, stream: PeerStream) {
    let connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(None)
        .max_pending_accept_reset_streams(usize::MAX)
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .serve_connection(
            TokioIo::new(stream),
            TowerToHyperService::new(worker.into_worker_server()),
        );
    if let Err(error) = connection.await {
        tracing::debug!(%error, "the connection of a query's task ended early");
    }
}

pub(super) fn library_config(
    base: SessionConfig,
    codec: impl PhysicalExtensionCodec + 'static,
) -> SessionConfig {
    let mut options = DistributedConfig::default();
    options.collect_metrics = false;
    options.worker_connection_buffer_budget_bytes = BUFFER_BYTES;
    base.with_distributed_option_extension(options).with_distributed_user_codec(codec)
}

/// The properties of outputs about whose rows nothing is known.
pub(super) fn plain_properties(schema: SchemaRef, outputs: usize) -> Arc<PlanProperties> {
    let (columns, outputs) =
        (EquivalenceProperties::new(schema), Partitioning::UnknownPartitioning(outputs));
    Arc::new(PlanProperties::new(columns, outputs, EmissionType::Incremental, Boundedness::Bounded))
}

struct TaskChannel(Channel);

#[async_trait]
impl ChannelResolver for TaskChannel {
    async fn get_worker_client_for_url(&self, _: &Url) -> Result<Box<dyn WorkerChannel>> {
        Ok(create_worker_client(BoxCloneSyncChannel::new(self.0.clone())))
    }
}

/// A task as one operator. The library's own codec would send our functions without their parameters.
#[derive(Debug)]
struct TaskExec {
    request: TaskRequest,
    properties: Arc<PlanProperties>,
    /// It is set on the node that runs the task.
    engine: Weak<EngineContext>,
}

impl TaskExec {
    fn new(request: TaskRequest, wire: SchemaRef, engine: Weak<EngineContext>) -> TaskExec {
        TaskExec { request, properties: plain_properties(wire, 1), engine }
    }
}

impl ExecutionPlan for TaskExec {
    fn name(&self) -> &'static str {
        "TaskExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let engine = self
            .engine
            .upgrade()
            .ok_or_else(|| internal_datafusion_err!("the query engine has stopped"))?;
        Ok(self.request.clone().start(engine, self.schema()))
    }
}

impl DisplayAs for TaskExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Debug)]
struct TaskCodec(Weak<EngineContext>);

impl PhysicalExtensionCodec for TaskCodec {
    fn try_encode(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let task = plan
            .downcast_ref::<TaskExec>()
            .ok_or_else(|| internal_datafusion_err!("{} is no task", plan.name()))?;
        let wire = protobuf::Schema::try_from(task.schema())?.encode_to_vec();
        out.extend(NodeMessage::encode(&(task.request.clone(), wire)));
        Ok(())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        _: &[Arc<dyn ExecutionPlan>],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (request, wire): (TaskRequest, Vec<u8>) = decode_message(bytes)?;
        let wire: protobuf::Schema = Message::decode(&wire[..]).map_err(external)?;
        Ok(Arc::new(TaskExec::new(request, Arc::new((&wire).try_into()?), self.0.clone())))
    }
}
