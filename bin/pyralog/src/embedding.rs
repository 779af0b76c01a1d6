//! A node inside a Rust program. The `pyralog` program runs its node in the same way.

mod builder;
mod durable_actors;
mod lifecycle;
mod log_handle;
mod log_reader;
mod named_actors;
mod named_counter;
mod served_names;
mod sql;

pub use builder::{NodeRole, PyralogBuilder};
pub(crate) use lifecycle::{NodeLaunch, NodeProgress};
pub use log_handle::{LogHandle, RecordPosition};
pub use log_reader::{LogReader, LogRecord, ReadFrom};
pub use named_counter::NamedCounter;

use crate::node::RunningNode;
use pyralog_behaviour::SupervisionTree;
use pyralog_env::Clock;
use pyralog_model::{ApiError, ErrorCode, ScarabId};
use pyralog_text::failure::Failure;
use pyralog_trees::NodeTree;
use served_names::ServedNames;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// A running node. Clones are the same node.
///
/// The node runs until [`stop`](Pyralog::stop) or the end of the process. If the process ends
/// first, the next start recovers all acknowledged records.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let node = pyralog::Pyralog::at("data").start().await?;
/// let log = node.log("greetings").create_if_missing().await?;
/// log.append(None, "hello").await?;
/// node.stop().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Pyralog(Arc<EmbeddedNode>);

struct EmbeddedNode {
    running: Arc<RunningNode>,
    name: String,
    kafka_address: Option<SocketAddr>,
    sql_address: Option<SocketAddr>,
    http_address: SocketAddr,
    link_address: SocketAddr,
    clock: Arc<dyn Clock>,
    progress: watch::Receiver<NodeProgress>,
    stop_request: Arc<Notify>,
    names: Arc<ServedNames>,
}

/// Why a node did not start, or has ended. The text names the cause and the next step.
#[derive(Clone)]
pub struct NodeError(pub(crate) Failure);

impl Pyralog {
    /// Prepares a node with its data in this directory. The directory is created if it is missing.
    pub fn at(data_dir: impl Into<PathBuf>) -> PyralogBuilder {
        PyralogBuilder::new(data_dir.into())
    }

    /// The name of the node in its cluster.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The address for Kafka clients. `None` without the role of a Pyramid.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.0.kafka_address
    }

    /// The address for PostgreSQL clients. `None` if the node does not listen for them.
    pub fn sql_address(&self) -> Option<SocketAddr> {
        self.0.sql_address
    }

    /// The address of the HTTP API.
    pub fn http_address(&self) -> SocketAddr {
        self.0.http_address
    }

    /// The address for other nodes. If this node is an Obelisk, they pass it to
    /// [`joining`](PyralogBuilder::joining).
    pub fn link_address(&self) -> SocketAddr {
        self.0.link_address
    }

    /// A handle on the log with this name. The log need not exist yet.
    pub fn log(&self, name: impl Into<String>) -> LogHandle {
        LogHandle::new(self.clone(), name.into())
    }

    /// A handle on the counter with this name. The counter need not exist yet.
    pub fn counter(&self, name: impl Into<String>) -> NamedCounter {
        NamedCounter::new(self.parts().pharaoh.clone(), name.into())
    }

    /// A 64-bit id that is unique in the cluster and ordered by time.
    pub async fn id(&self) -> Result<ScarabId, ApiError> {
        self.parts().pharaoh.new_ids(1).await
    }

    /// The supervision tree of the node, with the application's actors below `pyralog/users`.
    pub fn tree(&self) -> &SupervisionTree {
        &self.parts().tree
    }

    /// Waits until the node has stopped or failed.
    ///
    /// # Errors
    /// The node has failed, for example because its disk did. It acknowledges nothing any more.
    pub async fn until_stopped(&self) -> Result<(), NodeError> {
        self.wait_for(|progress| progress.outcome.clone()).await.and_then(|outcome| outcome)
    }

    /// Lets the actors handle their waiting messages for up to two seconds, hands partitions over
    /// to other nodes, and stops everything in order. Afterwards the ports and the data directory
    /// are free.
    ///
    /// # Errors
    /// The node had failed, or did not stop cleanly. The data directory then stays locked until the
    /// process ends, and the next start recovers it.
    pub async fn stop(&self) -> Result<(), NodeError> {
        self.0.stop_request.notify_one();
        let outcome =
            |progress: &NodeProgress| progress.outcome.clone().filter(|_| progress.is_closed);
        self.wait_for(outcome).await.and_then(|outcome| outcome)
    }

    /// Waits until `found` returns a value for the progress of the node.
    pub(crate) async fn wait_for<T>(
        &self,
        found: impl Fn(&NodeProgress) -> Option<T>,
    ) -> Result<T, NodeError> {
        let mut progress = self.0.progress.clone();
        let reached = progress.wait_for(|progress| found(progress).is_some()).await;
        let value = reached.ok().and_then(|progress| found(&progress));
        value.ok_or_else(|| Failure::failed("the tokio runtime of the node has shut down").into())
    }

    /// False after the node has stopped and freed its sockets.
    pub(crate) fn is_open(&self) -> bool {
        !self.0.progress.borrow().is_closed
    }

    fn parts(&self) -> &NodeTree {
        self.0.running.parts()
    }
}

/// The part of a node that only a Pyramid has.
fn of_pyramid<T>(part: &Option<T>) -> Result<&T, ApiError> {
    let message = "this node is only an Obelisk; logs, SQL and actors need the role of a Pyramid";
    part.as_ref().ok_or_else(|| ApiError::new(ErrorCode::NotSupported, message))
}

impl fmt::Debug for Pyralog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pyralog").field("name", &self.0.name).finish_non_exhaustive()
    }
}

impl From<Failure> for NodeError {
    fn from(failure: Failure) -> NodeError {
        NodeError(failure)
    }
}

impl fmt::Display for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.explain(f)
    }
}

/// The same as `Display`, because Rust prints the error of `main` with `Debug`.
impl fmt::Debug for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.explain(f)
    }
}

impl std::error::Error for NodeError {}
