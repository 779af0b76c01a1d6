//! Threads for blocking disk work, and two durable logs that run on them.
//!
//! Crates in `storage/` never start a thread. An actor that has to wait for the disk owns one
//! of these:
//!
//! - [`Worker`] runs closures, one after the other.
//! - [`CommandLogWriter`] stores the commands that a node's copy of the directory follows.
//! - [`RaftLogs`] stores the votes, entries and snapshots of all Raft groups of a node.
//! - [`OwnedThread`] is the thread below them. The partition store uses it, too.
//!
//! [`BackgroundRuntime`] has the threads of queries and programs, which must not delay the others.
//!
//! All parts of a data directory share one [`HealthLatch`]. After the first failed write or
//! sync, none of them acknowledges anything for the rest of the process.

mod background_runtime;
mod command_log;
mod health;
mod raft_logs;
mod thread;
mod worker;

pub use background_runtime::{BackgroundRuntime, BackgroundThreads, keep_background_threads_idle};
pub use command_log::{CommandLogError, CommandLogWriter};
pub use health::{DiskHealth, FailureCallback, HealthLatch};
pub use pyralog_meta::LoadedCommands;
pub use raft_logs::{RaftLog, RaftLogError, RaftLogs};
pub use thread::OwnedThread;
pub use worker::Worker;
