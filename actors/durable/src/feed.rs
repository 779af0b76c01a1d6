//! A *feed* processes each record of a log once: a trigger of Batuta, or a subscription of Rust.
//!
//! Each partition of its log has the durable actor `KIND/NAME/LOG/PARTITION`, whose state is the position. On
//! the node that leads the shard of this actor, a `driver` tells it to advance whenever the partition has new
//! records. The kind then begins a `turn`, processes the records of the `reader`, and finishes the turn.
//!
//! Invariant TRIGGER: each record is applied exactly once. The actor takes its input offset from its committed
//! state, and commits the next offset, its new state and its effects as one record.

mod control;
mod driver;
mod duplicates;
mod reader;
mod registry;
mod resume;
mod starter;
mod stored;
mod turn;
mod upgrades;

pub use control::FeedControl;
pub use reader::{FeedReader, FeedRecord};
pub use registry::FeedMetrics;
pub(crate) use registry::{FeedListing, FeedRegistry};
pub use starter::feeds_child;
pub use stored::FEED_STATE_BYTES_MAX;
pub(crate) use stored::stored_position;
pub use turn::{FeedGap, FeedOutcome, FeedStep, FeedTurn};

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The bytes of one read, unless its first batch is larger.
const READ_BYTES: usize = 1 << 20;

/// Where a trigger or a subscription begins in each partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartPosition {
    /// At the oldest record.
    #[default]
    Start,
    /// After the newest record.
    End,
    /// At the first record with this timestamp or a later one, in milliseconds since 1970.
    Time(i64),
    /// At this offset.
    Offset(u64),
}

/// How a feed processes its log.
#[derive(Debug, Clone, Copy, Default)]
pub struct FeedSettings {
    /// It applies only to a feed without a stored position.
    pub start: StartPosition,
    /// The interval of its ticks.
    pub every: Option<Duration>,
    /// The hash of the function that converts the state of an earlier version.
    pub upgrade: Option<u64>,
}

/// A feed that this node runs where it leads the shards.
#[derive(Clone)]
pub struct FeedSpec {
    /// The kind of its actors.
    pub kind: &'static str,
    /// The program of a trigger. It is empty for a subscription.
    pub program: String,
    /// Its name.
    pub name: String,
    /// The log that it reads.
    pub log: String,
    /// When this changes, a feed that has stopped tries its record again.
    pub version: u64,
    /// Limits the partitions that are processed at the same time. Each holds one read in memory.
    pub permits: Arc<Semaphore>,
    /// Tells the user why the feed has stopped.
    pub report: Arc<dyn Fn(&str) + Send + Sync>,
}

/// Why a feed cannot pass a record.
#[derive(Debug, Serialize, Deserialize)]
pub struct FeedFault {
    /// The cause.
    pub text: String,
    /// True if the same record may succeed later.
    pub may_pass: bool,
}

/// The command of a feed's actor. Releases before feature level 5 know the first two variants.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum FeedCommand {
    Advance,
    /// The record at this position has failed before. If it fails again, it counts as faulty.
    AdvanceLastAttempt(u64),
    /// Only stores the first position.
    Begin,
    Control(FeedControl),
}

/// The reply of a feed's actor.
#[derive(Debug, Default, Serialize, Deserialize)]
struct FeedProgress {
    next: u64,
    end: u64,
    /// The fault of the record at `position`.
    fault: Option<FeedFault>,
    /// `next`, or an offset of the dead-letter log.
    position: u64,
    is_paused: bool,
    /// The records that this decision has skipped.
    skipped: u64,
    /// The feed has work after this time, also without a new record.
    due_in: Option<Duration>,
}
