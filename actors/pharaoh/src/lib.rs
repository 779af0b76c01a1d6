//! Pharaoh: the client of the Obelisks, which coordinate a cluster.
//!
//! ```text
//!  other parts of the node ──▶ Pharaoh::call ──▶ EndpointPool::call ──▶ ObeliskService: this
//!        │                        │              (the retry loop)       process's Obelisk, or
//!        │ claim ids              │                                     one behind a link
//!        └───▶ LaneHandle ◀───────┤ lane: the node's own ids
//!                                 ├ allocator: ranges of leased counters
//!                                 └ membership: registration of this start
//!
//!  directory_copy ──publishes─▶ DirectoryHub ──▶ every reader of the directory
//! ```
//!
//! Terms:
//!
//! - The *directory* lists the nodes, logs, counters and lanes of the cluster. The Obelisks
//!   replicate it, and each node has a copy.
//! - A *lane* is a number that is part of each id. Only the node that leases a lane issues ids with
//!   it.
//! - A *durable bound* is on disk before any id or value below it is issued. After a crash issuing
//!   continues at the bound, so nothing is issued twice.
//! - The values of an *exact* counter are dense, and the leader issues them. Nodes lease ranges of
//!   a *leased* counter.
//! - A *start token* is valid for one start or renewal of a node. It reveals copies of the node.
//!
//! Modules:
//!
//! - [`Pharaoh`]: the handle; `operations`: one method for each request.
//! - `protocol`: requests and responses; `codec`: their bytes; [`ObeliskService`]: anything that
//!   answers them.
//! - `endpoint_pool`: the endpoints and the retry loop; `call_state`: its state machine; `retry_policy`;
//!   `endpoint_health`, `endpoint_set`, `endpoint_discovery`: which Obelisks there are, and which
//!   answer.
//! - `directory_version`: protects from Obelisks with an old directory.
//! - `lane`, `allocator`: ids and counter values from leases, without a call for each;
//!   `token_renewal`, `issuance`: stop one of two copies of a running machine.
//! - `directory_copy`, `directory_hub`: this node's copy of the directory.
//! - `node_links`: links between the Pyramids, and which nodes are up.
//! - `simulated`: Obelisks for tests.

mod codec;
mod protocol;
mod remote_obelisk;

mod call_counts;
mod call_state;
mod endpoint_discovery;
mod endpoint_health;
mod endpoint_pool;
mod endpoint_set;
mod reachability;
mod retry_policy;

mod membership;
mod node_links;
mod operations;
mod pharaoh;
mod relay;

mod directory_copy;
mod directory_hub;
mod directory_version;
mod peer_directory;

mod allocator;
mod issuance;
mod lane;
mod token_renewal;

mod children;

// Only tests use this module. A Cargo feature for it would make them compile the product again.
pub mod simulated;
#[cfg(test)]
mod tests;

pub use call_counts::CallCounts;
pub use children::{PharaohArguments, pharaoh_child};
pub use codec::{decode_request, decode_result, encode_request, encode_result};
pub use directory_copy::{DirectoryCopyArguments, directory_child, read_directory_copy};
pub use directory_hub::{DirectoryCopyState, DirectoryHub};
pub use directory_version::behind_caller;
pub use endpoint_pool::{EndpointStatus, ObeliskEndpoint};
pub use issuance::IssuanceGuard;
pub use lane::{LaneHandle, LaneState, last_time_up_to};
pub use membership::NodeMembership;
pub use node_links::NodeState;
pub use operations::IssuedValues;
pub use pharaoh::{CALL_TIMEOUT, EndpointFactory, Pharaoh, PharaohOptions, PharaohState};
pub use protocol::{
    CHANGES_BYTES_MAX, CLAIM_MAX, CounterView, CreatedObject, LEASES_LISTED_MAX, LaneGrant,
    LeaseView, NodeStart, ObeliskFuture, ObeliskRequest, ObeliskResponse, ObeliskResult,
    ObeliskRole, ObeliskService, ObeliskStatus, ObeliskView, REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX,
};
pub use remote_obelisk::RemoteObelisk;
