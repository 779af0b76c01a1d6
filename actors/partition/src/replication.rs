//! Copies of partitions on several Pyramids.
//!
//! ```text
//!   PartitionAppender ──▶ log of the head ──▶ log of the next copy ──▶ … ──▶ log of the last copy
//!          ▲                                                                        │
//!          └───────────────────── everything before this offset is committed ◀──────┘
//! ```
//!
//! The protocol is that of [`pyralog_ouroboros::Member`]. [`Replica`] performs its effects for one
//! partition, mostly without the mailbox of its actor: see `inbox.rs`. [`ReplicaLinks`]
//! carries the messages between nodes.
//!
//! Only the leader removes old records, and it does so last: see `replicated_start.rs`. A leader on a
//! full disk lets another copy lead: see `replica/disk_room.rs`.

mod copy_rate;
mod epoch_sample;
mod frame;
mod inbox;
mod links;
mod outbox;
mod replica;
mod replicated_start;
mod stream_slots;

pub(crate) use inbox::OwnedReplica;
pub use links::{ReplicaLinks, replication_child};
pub(crate) use replica::{Replica, ReplicaArguments, ReplicaEvent};

use epoch_sample::EpochSample;
use pyralog_log::ReplicaBatch;
use pyralog_model::Offset;
use pyralog_ouroboros::MemberMessage;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

/// The records of a message, with the memory that was reserved for them.
#[derive(Debug)]
pub struct ReplicaRecords {
    pub(crate) batches: Vec<ReplicaBatch>,
    /// The first offset that the sender keeps.
    pub(crate) log_start: Offset,
    /// The sender has removed tombstones before this offset.
    pub(crate) tombstones_removed_below: Offset,
    pub(crate) memory: Option<OwnedSemaphorePermit>,
}

impl ReplicaRecords {
    /// The length of all batches.
    fn bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.bytes().len()).sum()
    }
}

/// A message between two copies of a partition.
#[derive(Debug)]
pub(crate) enum ReplicaMessage {
    /// A message of the protocol. The `MatchResponse` to a learner has a sample of the epoch that it names.
    Member(MemberMessage<ReplicaRecords>, Option<EpochSample>),
    /// A message that does not concern the protocol.
    Notice(ReplicaNotice),
}

/// What copies tell each other in addition to the protocol. It may be lost or repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaNotice {
    /// From the leader: store this log start.
    MoveStart(Offset),
    /// To the leader: this log start is stored.
    StartMoved(Offset),
    /// From the leader: does this member have room? From a follower: its disk is full; do enough others have room?
    FindRoom,
    /// The answer yes.
    HasRoom,
}

impl From<ReplicaNotice> for ReplicaMessage {
    fn from(notice: ReplicaNotice) -> ReplicaMessage {
        ReplicaMessage::Notice(notice)
    }
}
