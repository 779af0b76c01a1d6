//! Share groups: a log as a work queue (invariant SHARE). `docs/queues.md` has the manual.
//!
//! ```text
//!   Kafka, HTTP ──▶ ShareSession ──take, acknowledge──▶ partition actor     on the leader of the partition
//!                   (rights)  │                           │ load, write
//!                             └──members, settings─────▶ shard actor         on the leader of the group's shard
//!                                                         │
//!                                                       __share_group_state
//! ```
//!
//! `queue` and `shard::state` are state machines without I/O. A group has all of its state in one shard, so a reset or a
//! deletion is one append. Members and locks are only in memory.

mod session;
mod shares;
mod worker;

mod admin;
mod description;
mod receipts;
mod settings;

mod partition;
mod queue;
mod shard;

mod continuity;
mod flow_control;
mod leaders;
mod mailboxes;
mod memory;

pub use admin::{SettingChanges, ShareStart};
pub use memory::ResponseShare;
pub use queue::{Acknowledgement, LockOutcome};
pub use receipts::{FailedReceipts, ReceiptBatch};
pub use session::ShareSession;
pub use settings::{SHARE_SETTINGS, ShareSettingKey, ShareSettingKind};
pub use shard::members::{ShareAssignment, ShareHeartbeat, ShareHeartbeatResult};
pub use shard::restored::correct_restored_queue;
pub use shares::{SHARE_STATE_LOG, ShareArguments, Shares};
pub use worker::{LockedRange, ShareWorker, TakeLimits, TakenRecords};
