//! The requests to a shard, and its replies. Each request can be repeated.

use super::members::{ShareHeartbeat, ShareHeartbeatResult};
use super::records::{QueueGeneration, StoredShareGroup, WritePosition};
use crate::admin::SettingChanges;
use crate::memory::PerBudget;
use crate::queue::stored::{EpochGap, Parked, ParkedChanges, QueueCounts, QueueState};
use pyralog_access::StoredCaller;
use pyralog_api::ShareMember;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{ApiError, LeaderEpoch, LogNumber};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ShardCall {
    pub(crate) shard: u32,
    pub(crate) request: ShardRequest,
}

impl NodeRequest for ShardCall {
    const SERVICE: CallServiceId = CallServiceId::ShareShards;
    type Response = Result<ShardReply, ApiError>;
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "nearly all requests are for a group")]
pub(crate) enum ShardRequest {
    /// The reply is `Groups`, also with those that only have settings.
    List {
        with_queues: bool,
    },
    Group(String, GroupRequest),
}

/// The reply is `Done`, unless a request names another one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum GroupRequest {
    /// The reply is `Groups`, with one group that need not exist.
    Describe {
        with_queues: bool,
    },
    /// With settings, an existing group must have the same ones.
    Create(Option<(SettingChanges, StoredCaller)>),
    Configure {
        changes: SettingChanges,
        author: StoredCaller,
        validate_only: bool,
    },
    Delete {
        keeps_settings: bool,
    },
    /// Has no effect if the group reads the log already. A partition without a start begins at offset 0.
    Subscribe {
        log: String,
        starts: Vec<(u32, QueueState)>,
    },
    /// Keeps the queues of deleted logs with this name, unless a restore of theirs has made the log.
    Reset {
        log: String,
        restored_from: BTreeSet<LogNumber>,
        starts: Vec<(u32, QueueState)>,
    },
    Unsubscribe {
        log: String,
    },
    /// The reply is `Heartbeat`.
    Heartbeat(ShareHeartbeat),
    Queue {
        log: String,
        partition: u32,
        request: QueueRequest,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum QueueRequest {
    /// Fences all other writers. The reply is `Loaded`.
    Load { writer: u64, log: LogNumber },
    /// The reply is `Parked`, with the next keys from this offset on.
    ListParked { position: WritePosition, from: u64 },
    /// The reply is `Current`.
    Check(WritePosition),
    /// The position is the one after the last write. The reply is `Written`.
    Write { position: WritePosition, changes: ParkedChanges, state: Option<QueueState> },
    /// The queue belongs to a deleted log. Keeps it, and continues with this earlier queue or at offset 0. A load must follow.
    Switch { position: WritePosition, to: Option<QueueGeneration> },
    /// The reply is `Report`, without the offsets from `end` on.
    Report { generation: QueueGeneration, end: u64 },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum ShardReply {
    Done,
    Groups(Vec<GroupReport>),
    /// The member reads these logs too, as soon as their starts are stored.
    Heartbeat {
        result: ShareHeartbeatResult,
        lacks_starts: Vec<String>,
    },
    Loaded {
        group: StoredShareGroup,
        position: WritePosition,
        state: QueueState,
        /// The earlier queues of the partition, with their logs.
        earlier: Vec<(QueueGeneration, LogNumber)>,
    },
    Report(QueueReport),
    Parked(Vec<(u64, Parked)>),
    Current {
        group: StoredShareGroup,
        is_memory_full: PerBudget<bool>,
    },
    Written {
        is_memory_full: PerBudget<bool>,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupReport {
    pub(crate) name: String,
    pub(crate) stored: StoredShareGroup,
    pub(crate) members: Vec<ShareMember>,
    pub(crate) logs: Vec<String>,
    /// A partition can also have the queues of deleted logs with the same name.
    pub(crate) queues: Vec<QueueReport>,
}

/// The stored state of a queue in numbers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct QueueReport {
    pub(crate) log: String,
    pub(crate) partition: u32,
    pub(crate) generation: QueueGeneration,
    pub(crate) log_number: LogNumber,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) next: u64,
    /// The first offset that is neither finished nor dead.
    pub(crate) start: u64,
    /// The same, without the delayed records.
    pub(crate) first_due: u64,
    /// The records before `next` that are available or locked.
    pub(crate) due: u64,
    pub(crate) delayed: u64,
    pub(crate) dying: u64,
    pub(crate) dead: u64,
    pub(crate) counts: QueueCounts,
    pub(crate) gaps: Vec<EpochGap>,
    /// The offsets are unknown then.
    pub(crate) is_evicted: bool,
}

impl ShardRequest {
    /// The log for which the request loads a queue.
    pub(crate) fn loaded_log(&self) -> Option<LogNumber> {
        match self {
            ShardRequest::Group(
                _,
                GroupRequest::Queue { request: QueueRequest::Load { log, .. }, .. },
            ) => Some(*log),
            _ => None,
        }
    }

    /// True if the reply must not precede the request's records. The others also work while the log takes no writes.
    pub(crate) fn needs_commit(&self) -> bool {
        match self {
            ShardRequest::Group(_, GroupRequest::Describe { .. } | GroupRequest::Heartbeat(_)) => {
                false
            }
            ShardRequest::Group(
                _,
                GroupRequest::Queue { request: QueueRequest::Report { .. }, .. },
            ) => false,
            ShardRequest::Group(..) => true,
            ShardRequest::List { .. } => false,
        }
    }
}
