//! Small transactional stores in redb: checkpoints, directory commands, and the data of Raft
//! groups.
//!
//! Records are stored in segments by `storage/log`. The stores of this crate use redb on our
//! own `Disk`, so that tests can simulate power failures.
//!
//! All calls block on the disk, and all changes are durable when they return. After a disk
//! error a store rejects all operations. If the disk was only full (`DiskFull`), reopen the
//! store. After any other error, restart the process.

mod backend;
mod checkpoint;
mod command_log;
mod copy_on_write;
mod database;
mod error;
mod meta_store;
mod raft_store;
mod record;
mod rewrite;
#[cfg(test)]
mod tests;

pub use checkpoint::{
    StoredCheckpoints, StoredManifest, StoredPartitionCheckpoint, StoredReplicaMarks,
    StoredSegment, StoredWalCheckpoint,
};
pub use command_log::{CommandLog, LoadedCommands};
pub use error::MetaError;
pub use meta_store::MetaStore;
pub use raft_store::{RaftGroupData, RaftMetadata, RaftSnapshot, RaftStore, RaftStoreChange};
