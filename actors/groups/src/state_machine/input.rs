//! The inputs and effects of the state machine.

use crate::log_catalog::LogCatalog;
use crate::protocol::*;
use crate::record::{GroupRecord, StoredOffset};
use pyralog_env::MonotonicTime;
use pyralog_model::{IdBlocks, LogNumber, TransactionId, TransactionMarker};
use pyralog_shen::RetentionTime;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Identifies a request. Each gets one response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallerId(pub u64);

/// Identifies a write. Writes must reach the log in the order of their ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// The time by two clocks. Sessions and rebalances use the monotonic clock. The retention of
/// offsets uses the wall clock, because it must work across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoordinatorTime {
    /// The monotonic clock.
    pub monotonic: MonotonicTime,
    /// The range in which the true wall-clock time lies. Commits are stamped with its end, and
    /// offsets expire by its start, so that a wrong clock deletes nothing too early.
    pub wall: RetentionTime,
}

/// A request to the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRequest {
    /// The response is `Joined`, when all members have joined.
    Join(JoinGroup),
    /// The response is `Synced`, when the leader has sent the assignments.
    Sync(SyncGroup),
    /// The response is `Done`.
    Heartbeat(GroupHeartbeat),
    /// The response is `Results`.
    Leave(LeaveGroup),
    /// The response is `Results`, when the offsets are durable.
    Commit(CommitOffsets),
    /// Like `Commit`, for a mirror. The results are those of the offsets that are not left out.
    CopyOffsets(CommitOffsets),
    /// The response is `Fetched`.
    Fetch(FetchOffsets),
    /// Lists the groups in one of these states. The response is `Listed`.
    List(Vec<GroupState>),
    /// The response is `Described`.
    Describe(String),
    /// The response is `Done`, when the deletion is durable.
    Delete(String),
    /// The response is `Results`, when the deletion is durable.
    DeleteOffsets(String, Vec<TopicPartition>),
    /// The response is `Reconciled`, when the state of the member is durable.
    ConsumerHeartbeat(Box<ConsumerHeartbeat>),
    /// The response is `ConsumersDescribed`.
    DescribeConsumers(String),
    /// The response is `Done`.
    CheckFetchingMember(FetchingMember),
    /// The response is `Results`, when the offsets are durable. They stay pending until the marker.
    CommitInTransaction {
        /// The offsets.
        commit: CommitOffsets,
        /// The producer id.
        producer: i64,
        /// The consent of the producer's coordinator.
        transaction: TransactionId,
    },
    /// The response is `Transaction`.
    Transaction(TransactionRequest),
    /// Reserves a name for a share group. The response comes when that is durable.
    ReserveName(String),
    /// The response is `Done`, or `NotFound` if the name was not reserved.
    ReleaseName(String),
    /// Stores how many removed offsets a group has not read. The response is `Partitions`, at once.
    CountExpired {
        /// The group.
        group: String,
        /// The offsets before these starts are removed.
        starts: LogStarts,
        /// The partitions that gave no start.
        silent: BTreeSet<TopicPartition>,
        /// The response has the partitions of these logs whose losses are not counted yet.
        logs: LogSizes,
    },
    /// Begins to count the losses of such partitions. The response is `Done`, at once.
    BeginCounts {
        /// The group.
        group: String,
        /// The counts begin at these starts.
        starts: LogStarts,
        /// The partitions that gave no start.
        silent: BTreeSet<TopicPartition>,
    },
    /// The response is `Partitions`.
    ListPartitions,
    /// The response is `Losses`.
    ListLosses(Arc<LogStarts>),
}

impl GroupRequest {
    /// True if each request of this kind can add records to the append queue.
    pub fn writes(&self) -> bool {
        if let GroupRequest::ConsumerHeartbeat(heartbeat) = self {
            return heartbeat.epoch == ConsumerHeartbeat::JOIN;
        }
        matches!(
            self,
            GroupRequest::Join(_)
                | GroupRequest::Commit(_)
                | GroupRequest::CopyOffsets(_)
                | GroupRequest::CountExpired { .. }
                | GroupRequest::BeginCounts { .. }
                | GroupRequest::CommitInTransaction { .. }
                | GroupRequest::Transaction(TransactionRequest::Producer(_))
                | GroupRequest::Delete(_)
                | GroupRequest::ReserveName(_)
                | GroupRequest::ReleaseName(_)
                | GroupRequest::DeleteOffsets(..)
        )
    }
}

/// A response of the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupResponse {
    /// The request was carried out.
    Done,
    /// All members have joined.
    Joined(JoinGroupResult),
    /// The leader has sent the assignments.
    Synced(SyncGroupResult),
    /// A result for each element of the request, in order.
    Results(Vec<Result<(), GroupError>>),
    /// The stored offset of each partition.
    Fetched(Vec<OffsetLookup>),
    /// Groups.
    Listed(Vec<GroupSummary>),
    /// A group.
    Described(GroupDescription),
    /// The epoch and the assignment of a member of the consumer protocol.
    Reconciled(ConsumerHeartbeatResult),
    /// A group of the type `consumer`.
    ConsumersDescribed(ConsumerGroupDescription),
    /// The result of a request about transactions.
    Transaction(TransactionResult),
    /// Some partitions.
    Partitions(BTreeSet<TopicPartition>),
    /// The groups that have lost unread offsets lately, or have not gone on since then, with the count.
    Losses(BTreeMap<String, u64>),
}

/// The stored offset of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetLookup {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset; `None` if there is none. It may belong to a deleted log of the same name, and
    /// must not be returned to clients then.
    pub stored: Option<StoredOffset>,
    /// The stored losses.
    pub expired: ExpiredOffsets,
}

impl OffsetLookup {
    /// The offset for clients. `log` is the present number of the log.
    pub fn into_offset(self, log: Option<LogNumber>) -> PartitionOffset {
        let stored = self.stored.filter(|offset| offset.is_of(log));
        let committed = stored.map(StoredOffset::into_committed);
        let is_of_log = committed.is_some() || log.is_some_and(|log| log.0 == self.expired.log);
        let expired = if is_of_log { self.expired } else { ExpiredOffsets::default() };
        PartitionOffset { partition: self.partition, committed, expired }
    }
}

/// By name: the number of a log, and how many partitions it has.
pub type LogSizes = BTreeMap<String, (LogNumber, u32)>;

/// The name of a log, and its number if that is known.
pub type LogIdentity = (String, Option<LogNumber>);

/// An input of the state machine.
#[derive(Debug, Clone)]
pub enum CoordinatorInput {
    /// A request.
    Request {
        /// The id for the response.
        caller: CallerId,
        /// The request.
        request: GroupRequest,
    },
    /// A timer is due.
    Tick,
    /// The writes of one append are completed. Writes complete in the order of their ids. Those of
    /// one append complete in one step, so that no request sees a state in between.
    Written {
        /// The writes.
        writes: Vec<WriteId>,
        /// True if they are durable, false if the log has none of them.
        stored: bool,
    },
    /// These logs were deleted. New logs may have their names already.
    LogsDeleted(BTreeSet<LogIdentity>),
    /// The starts of partitions, after a periodic lookup.
    LogStarts(LogStarts),
    /// The offsets without records that groups have yet to pass, after a periodic search.
    EmptyRuns(EmptyRuns),
    /// The current logs. It must be the first input if there are groups of the type `consumer`.
    Catalog(Arc<LogCatalog>),
    /// All participants have committed the marker of `SendMarkers`.
    MarkersWritten {
        /// The transactional id.
        name: String,
        /// The transaction.
        transaction: TransactionId,
    },
    /// The answer to `LeaseIds`.
    IdsLeased(IdBlocks),
}

/// An effect that the caller of the state machine must carry out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CoordinatorEffect {
    /// Send a response.
    Respond {
        /// The request that is answered.
        caller: CallerId,
        /// The response.
        response: Result<GroupResponse, GroupError>,
    },
    /// Append records after those of all earlier writes.
    Write {
        /// The id for `CoordinatorInput::Written`.
        id: WriteId,
        /// The records.
        records: Arc<[GroupRecord]>,
    },
    /// Send a marker until all participants have committed it.
    SendMarkers {
        /// The transactional id.
        name: String,
        /// The marker.
        marker: TransactionMarker,
        /// The partitions and groups of the transaction.
        participants: Vec<Participant>,
    },
    /// Ask the Obelisks for blocks of ids above these, until they answer.
    LeaseIds(IdBlocks),
    /// Tell the operator that the transaction with this transactional id has timed out.
    ReportTimeout(String),
    /// Tell the operator that this idle group is deleted, because the coordinator needs the room.
    ReportEviction(String),
}
