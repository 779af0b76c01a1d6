//! Raft groups: several stores agree on a sequence of commands, although some of them fail.
//!
//! ```text
//!  RaftGroup ─▶ replica ─▶ openraft ─▶ log storage, state machine ─▶ one thread per node
//!                  ▲           │                                     for all its groups
//!                  └── peers ◀─┴ RaftTransport
//! ```
//!
//! - [`RaftGroup`] is the handle: it proposes commands, confirms leadership, and changes the
//!   members.
//! - [`StateMachine`] applies the committed commands. [`RaftTransport`] reaches the peers.
//! - [`replica_child`] runs the replica of a group under a supervisor.
//! - [`inspection`] reads what a stopped replica has stored.
//!
//! Only this crate uses openraft. Its timers are off: `election` decides instead. The formats on
//! disk and between peers are this crate's own.

mod group_state;
mod knowledge;

mod group;
mod membership;

mod active_replica;
mod client_requests;
mod leader_changes;
mod replica;

mod election;
mod election_driver;
mod election_signals;
mod pre_vote;

mod messages;
mod network;

mod log_storage;
mod log_tail;
mod slow_heartbeats;
mod state_machine;

mod codec;
mod command_batch;
mod raft_types;

pub mod inspection;

mod mutation;
#[cfg(test)]
mod tests;

pub use command_batch::COMMAND_BYTES_MAX;
pub use election::ElectionTiming;
pub use group::{RaftGroup, ReplicaAdmission};
pub use group_state::{
    RaftGroupError, RaftGroupId, RaftGroupState, RaftMember, RaftMemberState, RaftRole,
};
pub use knowledge::GroupKnowledge;
pub use network::{MESSAGE_BYTES_MAX, PeerUnreachable, RaftTransport};
pub use replica::{InitialStateFn, RaftReplicaArguments, replica_child};
pub use state_machine::{SnapshotFn, StateMachine, StateMachineFactory};
