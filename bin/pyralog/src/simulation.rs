//! What a test replaces when it runs several nodes in one process. `tests/simulated` does that.

use futures::future::BoxFuture;
use pyralog_cluster::SimulatedNetwork;
use pyralog_env::Disk;
use pyralog_trees::{NodeArguments, NodeInternals};
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;

/// The machine of one simulated process.
pub trait Simulation: Debug + Send + Sync {
    /// The disk for all folders of the node.
    fn disk(&self) -> Arc<dyn Disk>;
    /// The network between the nodes, in which this node has the address `link`.
    fn network(&self, link: SocketAddr) -> Arc<dyn SimulatedNetwork>;
    /// Waits for the next signal that stops the node, and returns its name.
    fn next_signal(&self) -> BoxFuture<'_, &'static str>;
    /// Changes what no setting can change, just before the supervision tree starts.
    fn adjust(&self, arguments: &mut NodeArguments, internals: &mut NodeInternals);
}
