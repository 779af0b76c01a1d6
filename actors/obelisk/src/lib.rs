//! The Obelisk: coordinates a cluster, and never receives a record.
//!
//! ```text
//!  ObeliskHandle ──▶ requests ─┬─ counters, producer ids ──▶ CounterAllocator ──raise──▶ arena
//!                              ├─ ids, timestamps ─────────▶ IdGenerator, TimestampOracle
//!                              └─ changes ─────────────────▶ ObeliskGroup (Raft)
//!                                                              │
//!                       other Obelisks ◀── membership ──▶ ReplicatedState: directory, ledger
//! ```
//!
//! Terms, besides those of `pyralog_pharaoh`:
//!
//! - The *ledger* is replicated beside the directory. It has the last value of each counter that
//!   was assigned to an Obelisk, the tokens of running nodes, and the leases of applications.
//! - The *arena* is a file with the counters of one Obelisk. To *raise* a counter's bound, the
//!   Obelisk gets a range of values from the leader and makes the new bound durable.
//!
//! Modules:
//!
//! - [`ObeliskHandle`], [`ClientService`]: the Obelisk for this process and for other nodes;
//!   `requests`: executes requests; `actor_slot`: references to its actors.
//! - `obelisk_group`: the Raft group; `replicated_state`: the directory and the ledger that it
//!   replicates; `membership`, [`ObeliskPeerTransport`]: the other Obelisks; `group_marker`: detects a lost
//!   disk; `directory_budget`: limits the size of the directory.
//! - `change_feed`, `recent_commands`: send the directory to nodes that follow it.
//! - `arena`: the file with all counters; `counter_allocator`, `counter_service`: issue their
//!   values.
//! - `id_generator`: Scarab ids; `timestamp_oracle`: strict timestamps; `obelisk_clock`,
//!   `lease_clock`: clocks that never go back.
//! - [`obelisk_child`]: all of it as one child of a node's supervision tree.

mod actor_slot;
mod handle;
mod obelisk;
mod requests;

mod directory_budget;
mod group_marker;
mod membership;
mod obelisk_group;
mod peer_transport;
mod replicated_state;

mod change_feed;
mod recent_commands;

mod arena;
mod counter_allocator;
mod counter_service;

mod id_generator;
mod lease_clock;
mod obelisk_clock;
mod timestamp_oracle;

pub use handle::{ClientService, ObeliskHandle, ObeliskLimits};
pub use membership::ObeliskPeerService;
pub use obelisk::{ObeliskArguments, obelisk_child};
pub use peer_transport::{LinkTransport, ObeliskPeerTransport};
