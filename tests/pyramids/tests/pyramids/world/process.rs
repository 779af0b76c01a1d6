//! One process of a node: its threads, its runtime and its supervision tree.

use super::node::NodeFile;
use super::settings::{ClusterSetup, SEGMENT_BYTES, client_listener, node_arguments};
use super::{BucketClient, NodeDisk};
use crate::report::{self, fail};
use crate::workload::Account;
use crate::workload::messages::host_auditors;
use pyralog::RunningNode;
use pyralog_cluster::SimulatedNetwork;
use pyralog_counter::slots::BufferedSource;
use pyralog_directory::Directory;
use pyralog_model::{PartitionId, StartToken};
use pyralog_partition::StoreHandle;
use pyralog_scheduler::SimProcess;
use pyralog_shen::Shen;
use pyralog_trees::{NodeInternals, NodeTree};
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// Clients wait this long for an answer.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);
/// A query of a whole tiered log reads hundreds of tiny column files, from a bucket that can be slow.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(20);

pub struct ProcessStart {
    pub name: String,
    pub host: usize,
    pub seed: u64,
    pub disk: NodeDisk,
    pub network: Arc<dyn SimulatedNetwork>,
    pub file: Arc<Mutex<NodeFile>>,
    pub earlier_tokens: Vec<StartToken>,
    pub token: StartToken,
    pub setup: ClusterSetup,
    pub bucket: Option<BucketClient>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProcessPhase {
    Starting,
    /// The node answers clients.
    Joined,
    Ready,
    Ended,
}

pub struct NodeProcess {
    pub threads: OnceLock<SimProcess>,
    pub kafka_address: SocketAddr,
    pub http_address: SocketAddr,
    /// Kafka connections that no client uses now.
    pub idle_connections: Mutex<Vec<TcpStream>>,
    phase: watch::Sender<ProcessPhase>,
    stop_request: Notify,
    running: OnceLock<(Handle, NodeTree)>,
    store: watch::Sender<Option<StoreHandle>>,
    client_timeout: Mutex<Duration>,
}

impl NodeProcess {
    pub fn start(start: ProcessStart) -> Arc<NodeProcess> {
        let (kafka, http, name) = (client_listener(), client_listener(), start.name.clone());
        let process = Arc::new(NodeProcess {
            threads: OnceLock::new(),
            kafka_address: kafka.local_addr().expect("it is bound"),
            http_address: http.local_addr().expect("it is bound"),
            idle_connections: Mutex::default(),
            phase: watch::Sender::new(ProcessPhase::Starting),
            stop_request: Notify::new(),
            running: OnceLock::new(),
            store: watch::Sender::new(None),
            client_timeout: Mutex::new(CLIENT_TIMEOUT),
        });
        let own = process.clone();
        let threads = SimProcess::spawn(move || {
            let mut runtime = Builder::new_multi_thread();
            let runtime = runtime.worker_threads(1).thread_stack_size(8 << 20).enable_all().build();
            runtime.expect("a runtime").block_on(Box::pin(own.run(start, kafka, http)));
        });
        report::name_process(threads, &name);
        process.threads.get_or_init(|| threads);
        process
    }

    pub fn phase(&self) -> ProcessPhase {
        *self.phase.borrow()
    }

    /// Waits for this phase or a later one.
    pub async fn reached(&self, phase: ProcessPhase) {
        let _ = self.phase.subscribe().wait_for(|current| *current >= phase).await;
    }

    pub fn request_stop(&self) {
        self.stop_request.notify_one();
    }

    /// Ends the threads, wherever they are.
    pub fn kill(&self) {
        self.threads.get().expect("it has started").kill();
        self.idle_connections.lock().unwrap().clear();
        self.advance(ProcessPhase::Ended);
        self.count_compactions();
    }

    pub fn count_compactions(&self) {
        let gauges = self.running.get().and_then(|(_, tree)| tree.gauges.as_ref());
        let cleanup = gauges.map(|gauges| gauges.snapshot().cleanup);
        report::add("compactions", cleanup.as_ref().map_or(0, |cleanup| cleanup.compactions));
    }

    pub fn store(&self) -> Option<StoreHandle> {
        self.store.borrow().clone()
    }

    /// The first offset on the disk, or 0 without a replica. This works during a pause too, because no
    /// thread waits while it holds the locks that are needed.
    pub fn local_start(&self, id: PartitionId) -> u64 {
        let log = self.store.borrow().as_ref().and_then(|store| store.partition(id));
        // A replica that is being deleted reports its end as its start.
        log.filter(|log| !log.is_deleted()).map_or(0, |log| log.bounds().0.0)
    }

    /// Runs a request in this process. `None` if it gives no answer in time.
    pub async fn call<T, F>(&self, request: impl FnOnce(NodeTree) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let limit = *self.client_timeout.lock().unwrap();
        self.call_within(limit, request).await
    }

    /// Like `call`, for a request that needs more time than clients give.
    pub async fn call_within<T, F>(
        &self,
        limit: Duration,
        request: impl FnOnce(NodeTree) -> F,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (runtime, tree) =
            self.running.get().filter(|_| self.phase() >= ProcessPhase::Joined)?;
        let mut task = runtime.spawn(request(tree.clone()));
        let answer = self.wait_within(limit, &mut task).await;
        task.abort();
        answer?.ok()
    }

    /// Like `call`, with the façade for the partitions of all nodes.
    pub async fn ask<T, F>(&self, request: impl FnOnce(Shen) -> F + Send + 'static) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.call(
            |tree| async move { request(tree.shen.expect("a Pyramid").for_all_nodes()).await },
        )
        .await
    }

    /// Waits for an answer of this process, as long as a client would.
    pub async fn while_running<T>(&self, answer: impl Future<Output = T>) -> Option<T> {
        let limit = *self.client_timeout.lock().unwrap();
        self.wait_within(limit, answer).await
    }

    async fn wait_within<T>(&self, limit: Duration, answer: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            answer = timeout(limit, answer) => answer.ok(),
            () = self.reached(ProcessPhase::Ended) => None,
        }
    }

    /// Runs checks whose requests to this process get more time.
    pub async fn with_patience<T>(&self, checks: impl Future<Output = T>) -> T {
        *self.client_timeout.lock().unwrap() = PATIENT_TIMEOUT;
        let result = checks.await;
        *self.client_timeout.lock().unwrap() = CLIENT_TIMEOUT;
        result
    }

    fn advance(&self, phase: ProcessPhase) {
        self.phase.send_modify(|current| *current = phase.max(*current));
    }

    /// Never returns: the fixture kills the threads after a clean stop, too.
    async fn run(&self, start: ProcessStart, kafka: TcpListener, http: TcpListener) {
        let name = &start.name;
        let arguments = node_arguments(&start, kafka, http);
        let internals = NodeInternals {
            slots: Arc::new(BufferedSource),
            actors_segment_bytes: SEGMENT_BYTES,
            opened_store: Some(self.store.clone()),
        };
        // `was_clean` only matters to a restored Obelisk, and the faults restore only Pyramids.
        let is_restored = start.file.lock().unwrap().is_restored;
        let node = RunningNode::start(arguments, internals, is_restored, false).await;
        let node = node.unwrap_or_else(|error| fail(format_args!("{name} cannot start: {error}")));
        self.running.get_or_init(|| (Handle::current(), node.parts().clone()));
        let serving = async {
            let joining = join_or_serve_alone(&node, &start);
            tokio::join!(joining, self.serve(&node), host_actors(node.parts(), &start));
            std::future::pending().await
        };
        tokio::select! {
            () = serving => {}
            () = self.stop_request.notified() => {}
            exit = node.wait_for_exit() => {
                fail(format_args!("{name} ended: {exit:?}, {:?}", node.parts().health.get()))
            }
        }
        // A full disk makes the shutdown fail. The next start must recover from that.
        let _ = timeout(SHUTDOWN_TIMEOUT, node.shutdown(SHUTDOWN_TIMEOUT)).await;
        self.advance(ProcessPhase::Ended);
        std::future::pending().await
    }

    async fn serve(&self, node: &RunningNode) {
        if let Some(shen) = &node.parts().shen {
            shen.view().wait_until_joined().await;
            self.advance(ProcessPhase::Joined);
        }
        node.wait_until_serving().await;
        self.advance(ProcessPhase::Ready);
    }
}

async fn join_or_serve_alone(node: &RunningNode, start: &ProcessStart) {
    let serve_alone = async {
        node.wait_until_unanswered().await;
        let file = start.file.lock().unwrap().clone();
        if file.number.is_some() && !file.is_restored {
            node.allow_serving();
        }
        std::future::pending().await
    };
    tokio::select! {
        joined = node.join() => match joined {
            Ok(membership) => start.file.lock().unwrap().accept(&membership, start.token),
            Err(error) => fail(format_args!("{} cannot join: {error}", start.name)),
        },
        () = serve_alone => {}
    }
}

async fn host_actors(tree: &NodeTree, start: &ProcessStart) {
    let (Some(shen), Some(durable), true) = (&tree.shen, &tree.durable, start.setup.hosts_actors)
    else {
        return;
    };
    shen.view().wait_until_joined().await;
    // Hosting creates `__actors`. With fewer Pyramids it would begin with one replica.
    let may_create = |directory: &Arc<Directory>| {
        directory.pyramids().count() >= 3
            && (!start.setup.awaits_restore || directory.cluster_restore().is_some())
    };
    let _ = shen.view().watch_directory().wait_for(may_create).await;
    while durable.host::<Account>().await.is_err() || host_auditors(durable).await.is_err() {
        sleep(Duration::from_millis(200)).await;
    }
}
