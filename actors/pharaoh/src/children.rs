//! The client's actors as children of a node's supervision tree.

use crate::allocator::{AllocatorRegistry, AllocatorRegistryMessage};
use crate::endpoint_discovery::discovery_child;
use crate::lane::{LaneActor, LaneArguments, LaneMessage, cluster_time_child};
use crate::node_links::pyramid_links_child;
use crate::pharaoh::Pharaoh;
use crate::token_renewal::renewal_child;
use pyralog_behaviour::{ChildContext, ChildSpec, RestartIntensity, SupervisorSpec};
use pyralog_disk::HealthLatch;
use pyralog_env::Disk;
use pyralog_model::StoreId;
use ractor::Actor;
use std::path::PathBuf;
use std::sync::Arc;

/// The arguments of `pharaoh_child`.
#[derive(Clone)]
pub struct PharaohArguments {
    /// The client that the actors work for.
    pub pharaoh: Pharaoh,
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The file with the durable bound of this node's ids, `DIR/pyramid/lane`. `None` for a node
    /// that is not a Pyramid. It takes its ids from an Obelisk.
    pub lane_file: Option<PathBuf>,
    /// The data directory's identity.
    pub store: StoreId,
    /// Fails when the lane's file cannot be synced, for the rest of the process.
    pub health: HealthLatch,
}

/// The supervisor of the lane, its time, the links to the other Pyramids, the allocators of leased
/// counters, the token renewal and the endpoint discovery.
pub fn pharaoh_child(arguments: PharaohArguments) -> ChildSpec {
    if arguments.lane_file.is_some() {
        arguments.pharaoh.lane().enable();
    }
    ChildSpec::supervisor("pharaoh", move |_| {
        let mut children = Vec::new();
        if let Some(path) = &arguments.lane_file {
            children.push(lane_child(&arguments, path.clone()));
            children.push(cluster_time_child(arguments.pharaoh.clone()));
            children.push(pyramid_links_child(arguments.pharaoh.clone()));
        }
        let pharaoh = arguments.pharaoh.clone();
        let registry = move |context: ChildContext| {
            let supervisor = context.supervisor();
            Actor::spawn_linked(None, AllocatorRegistry, (pharaoh.clone(), context), supervisor)
        };
        children.push(ChildSpec::supervisor("allocators", |_| SupervisorSpec::dynamic()));
        children.push(ChildSpec::new::<AllocatorRegistryMessage, _, _>(
            "registry", "registry", registry,
        ));
        children.push(renewal_child(arguments.pharaoh.clone()));
        children.push(discovery_child(arguments.pharaoh.clone(), arguments.store));
        // Records can be written without ids and leases, so a failure here must not stop the node.
        SupervisorSpec::one_for_one(children).intensity(RestartIntensity::unlimited())
    })
}

fn lane_child(arguments: &PharaohArguments, path: PathBuf) -> ChildSpec {
    let arguments = arguments.clone();
    let start = move |context: ChildContext| {
        let arguments = LaneArguments {
            pharaoh: arguments.pharaoh.clone(),
            disk: Arc::clone(&arguments.disk),
            path: path.clone(),
            store: arguments.store,
            health: arguments.health.clone(),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, LaneActor, arguments, context.supervisor())
    };
    ChildSpec::new::<LaneMessage, _, _>("lane", "lane", start)
}
