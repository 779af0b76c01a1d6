//! Reads data directories without a node, for `pyralog inspect` and `pyralog verify`. Nothing here
//! writes.

mod directory_history;
mod proposal;
mod raft_group;
mod store_lookup;

pub use directory_history::{
    DirectoryCommandEntry, DirectoryHistory, describe_command, format_logical_time,
    replay_directory,
};
pub use raft_group::{EntryState, ReplicatedEntry, StoredRaftGroup, member_names};
pub use store_lookup::store_of;
