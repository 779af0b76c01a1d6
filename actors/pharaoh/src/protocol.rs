//! Requests to an Obelisk and its responses.
//!
//! Over the control link both travel as `{version u16, body}` in postcard. Within one process they
//! are passed as they are. New variants are added only at the end; tests hold the bytes of each
//! one.

use pyralog_directory::{CounterRange, DirectoryCommand, DirectoryVersion, RangeRequest};
use pyralog_model::{
    ApiError, ClusterId, CounterMode, CounterName, CounterNumber, FencingToken, Incarnation, Lane,
    LeaseHolderId, LeaseName, LogNumber, LogicalTime, NodeName, NodeNumber, ProducerId, ScarabId,
    StartToken, StoreId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::pin::Pin;

/// The maximum size of an encoded request.
pub const REQUEST_BYTES_MAX: usize = 512 * 1024;
const _: () = assert!(pyralog_directory::DIRECTORY_COMMAND_BYTES_MAX < REQUEST_BYTES_MAX);
/// The maximum size of an encoded response.
pub const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The maximum size of the commands, or of the snapshot's chunk, in one response.
pub const CHANGES_BYTES_MAX: usize = 512 * 1024;
const _: () = assert!(pyralog_directory::DIRECTORY_COMMAND_BYTES_MAX <= CHANGES_BYTES_MAX);
const _: () = assert!(CHANGES_BYTES_MAX < RESPONSE_BYTES_MAX);
/// The maximum number of values in one claim.
pub const CLAIM_MAX: u32 = 100_000_000;
/// The maximum number of leases in one response.
pub const LEASES_LISTED_MAX: usize = 1_000;

/// Anything that answers requests: an Obelisk in this process, or one behind a link. It outlives
/// the actors behind it. While they restart it answers `unavailable`.
pub trait ObeliskService: Send + Sync + 'static {
    /// Executes a request. Dropping the future does not cancel it.
    fn call(&self, request: ObeliskRequest) -> ObeliskFuture;
}

/// The result of `ObeliskService::call`.
pub type ObeliskFuture = Pin<Box<dyn Future<Output = ObeliskResult> + Send>>;

/// A response or an error.
pub type ObeliskResult = Result<ObeliskResponse, ApiError>;

/// A request to an Obelisk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObeliskRequest {
    /// Returns the same bytes. Measures the link.
    Echo(Vec<u8>),
    /// Registers the start of a node, unless its data directory is a copy.
    StartNode(NodeStart),
    /// Changes the directory.
    Propose(DirectoryCommand),
    /// Returns the directory's commands after `after`. Waits up to `wait_ms` for the next one.
    FetchChanges {
        /// The last index that the caller has applied.
        after: u64,
        /// At most 30,000.
        wait_ms: u32,
    },
    /// Returns a chunk of the directory's snapshot.
    FetchSnapshot {
        /// The index in `SnapshotAvailable`.
        index: u64,
        /// The first byte of the chunk.
        from: u64,
    },
    /// Leases a lane for ids, or extends the lease of this start.
    LeaseLane {
        /// The caller.
        node: NodeNumber,
        /// The caller's present start.
        incarnation: Incarnation,
        /// The caller may have issued ids before this time.
        floor: LogicalTime,
    },
    /// Gives a lane back before its lease ends.
    ReleaseLane {
        /// The caller.
        node: NodeNumber,
        /// The caller's present start.
        incarnation: Incarnation,
        /// The lane.
        lane: Lane,
        /// The end of the last lease that the caller knows. A later lease is not released.
        granted_to: LogicalTime,
        /// The end of the ids that were issued.
        used_to: LogicalTime,
    },
    /// A new producer id, from counter #7.
    NewProducerId,
    /// Consecutive labels of epochs, from counter #3.
    NewEpochLabels(u32),
    /// Consecutive Scarab ids, from the Obelisk's own lane.
    NewIds(u32),
    /// A Scarab id that is later than `after`, and later than now.
    CausalId {
        /// The latest id that the caller has seen.
        after: Option<ScarabId>,
    },
    /// Creates a counter, or returns the existing one if it has the same mode.
    CreateCounter {
        /// The counter's name.
        name: CounterName,
        /// The counter's mode.
        mode: CounterMode,
    },
    /// Claims consecutive values of a counter.
    ClaimValues {
        /// The counter.
        counter: CounterNumber,
        /// 1 to `CLAIM_MAX`.
        count: u32,
    },
    /// The present value of a counter.
    GetCounter(CounterNumber),
    /// The Obelisk's state.
    Status,
    /// Any other request, together with the version of the caller's copy of the directory. The
    /// Obelisk refuses it if its own directory does not contain that version.
    WithDirectoryVersion {
        /// The version of the caller's copy.
        version: DirectoryVersion,
        /// The request; not another `WithDirectoryVersion`.
        request: Box<ObeliskRequest>,
    },
    /// Assigns ranges of counters to an Obelisk, which then issues their values. Only the leader
    /// does this.
    AllocateRanges {
        /// The Obelisk.
        node: NodeNumber,
        /// The Obelisk's present start.
        incarnation: Incarnation,
        /// At most `RANGE_REQUESTS_MAX`, each for another counter.
        requests: Vec<RangeRequest>,
    },
    /// Renews the token of a running start. Of two copies of a machine only the first succeeds.
    RenewToken {
        /// The caller.
        node: NodeNumber,
        /// The caller's present start.
        incarnation: Incarnation,
        /// The token of the last renewal, or of the start. It is valid once.
        presented: StartToken,
        /// The token that is valid from now on.
        next: StartToken,
    },
    /// Consecutive strict timestamps. They are later than every strict timestamp that any client
    /// received before this request was sent.
    AllocateTimestamps(u32),
    /// A new transaction id, from counter #9.
    NewTransactionId,
    /// Acquires a lease for an application, or extends it for the same holder.
    AcquireLease {
        /// The lease.
        name: LeaseName,
        /// A random id. A repeated request has the same one.
        holder: LeaseHolderId,
        /// The duration, at most `LEASE_TERM_MS_MAX`.
        term_ms: u32,
    },
    /// Extends a lease that has not expired.
    RenewLease {
        /// The lease.
        name: LeaseName,
        /// The holder's fencing token.
        fence: FencingToken,
        /// The duration from now on.
        term_ms: u32,
    },
    /// Ends a lease before it expires.
    ReleaseLease {
        /// The lease.
        name: LeaseName,
        /// The holder's fencing token.
        fence: FencingToken,
    },
    /// The holder of a lease.
    GetLease(LeaseName),
    /// All Obelisks, with their roles in the Raft group.
    ListObelisks,
    /// Makes an Obelisk that has joined the cluster a voter.
    AddObelisk {
        /// The Obelisk's name.
        name: NodeName,
    },
    /// Removes an Obelisk from the Raft group and from the directory.
    RemoveObelisk {
        /// The Obelisk's name.
        name: NodeName,
    },
    /// The bounds of consecutive counters, for a backup. Needs feature level 4.
    GetCounterBounds {
        /// The first counter.
        first: CounterNumber,
        /// The number of counters.
        count: u16,
    },
    /// Consecutive producer ids for a coordinator of transactions. The response is `ProducerId`, with the
    /// first one. Needs feature level 6.
    NewProducerIds {
        /// The number of ids.
        count: u32,
        /// All of them are greater.
        above: u64,
    },
    /// The same for transaction ids. The response is `TransactionId`.
    NewTransactionIds {
        /// The number of ids.
        count: u32,
        /// All of them are greater.
        above: u64,
    },
    /// The next [`LEASES_LISTED_MAX`] leases that are held, by name.
    ListLeases {
        /// Only leases with later names.
        after: Option<LeaseName>,
    },
    /// The last index of the directory, from a leader that a majority has confirmed. All nodes must support feature level 8.
    ConfirmIndex,
    /// The leader's time. The leader first follows the caller's time, if that is far ahead. All nodes must support feature level 8.
    CompareTime(LogicalTime),
}

/// The start of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStart {
    /// The node's configured name.
    pub name: NodeName,
    /// The identity of its data directory.
    pub store: StoreId,
    /// The node's roles.
    pub roles: pyralog_directory::Roles,
    /// Tokens of earlier starts. One of them must be the last one that was accepted.
    pub presented: Vec<StartToken>,
    /// The token of this start.
    pub next: StartToken,
    /// The addresses at which others reach the node: listener (`kafka`, `http`, …) to `host:port`.
    pub advertised: BTreeMap<String, String>,
}

/// The response to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObeliskResponse {
    /// To `Echo`.
    Echo(Vec<u8>),
    /// To `StartNode`.
    NodeStarted {
        /// The cluster.
        cluster: ClusterId,
        /// The node's number.
        node: NodeNumber,
        /// The number of this start.
        incarnation: Incarnation,
        /// The directory's index of the registration.
        index: u64,
    },
    /// To `Propose`.
    Committed {
        /// The directory's index of the command.
        index: u64,
        /// The object that the command created.
        created: CreatedObject,
    },
    /// To `FetchChanges`: the next commands in order. Empty if there were none in time.
    Commands(Vec<DirectoryCommand>),
    /// To `FetchChanges`: the Obelisk does not have the next commands any more. The caller has to
    /// fetch this snapshot first.
    SnapshotAvailable {
        /// The last index in the snapshot.
        index: u64,
        /// The size of the snapshot.
        bytes: u64,
    },
    /// To `FetchSnapshot`: a chunk, empty at the end.
    SnapshotChunk(Vec<u8>),
    /// To `LeaseLane`.
    LaneLeased(LaneGrant),
    /// To `ReleaseLane`.
    LaneReleased,
    /// To `NewProducerId`.
    ProducerId(ProducerId),
    /// To `NewEpochLabels`: the first label.
    EpochLabels(u64),
    /// To `NewIds` and `CausalId`: the first id.
    Ids(ScarabId),
    /// To `CreateCounter`.
    CounterCreated {
        /// The counter's number.
        number: CounterNumber,
        /// The directory's index of the change.
        index: u64,
    },
    /// To `ClaimValues`: the first value.
    ValuesClaimed(u64),
    /// To `GetCounter`.
    Counter(CounterView),
    /// To `Status`.
    Status(ObeliskStatus),
    /// To `AllocateRanges`, in the order of the request.
    Ranges(Vec<CounterRange>),
    /// To `RenewToken`.
    TokenRenewed,
    /// To `AllocateTimestamps`: the first timestamp.
    StrictTimestamps(LogicalTime),
    /// To `NewTransactionId` and `NewTransactionIds`.
    TransactionId(u64),
    /// To `AcquireLease`, `RenewLease` and `GetLease`. Without a holder, the answer to `GetLease`
    /// is the error `lease-lost`.
    Lease(LeaseView),
    /// To `ReleaseLease`.
    LeaseReleased,
    /// To `ListObelisks`, `AddObelisk` and `RemoveObelisk`: all Obelisks by name.
    Obelisks(Vec<ObeliskView>),
    /// To `GetCounterBounds`: no greater values were ever issued.
    CounterBounds(Vec<u64>),
    /// To `ListLeases`.
    Leases(Vec<LeaseView>),
    /// To `ConfirmIndex`.
    Index(u64),
    /// To `CompareTime`.
    Time(LogicalTime),
}

/// A lease that is held.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseView {
    /// The lease.
    pub name: LeaseName,
    /// The holder's fencing token.
    pub fence: FencingToken,
    /// The time until it expires.
    pub remaining_ms: u64,
}

/// The role of an Obelisk in the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObeliskRole {
    /// The leader, which is also a voter.
    Leader,
    /// A voter.
    Voter,
    /// It receives entries and has no vote yet.
    Learner,
    /// It has joined the cluster, but not the Raft group.
    Joined,
}

/// An Obelisk as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObeliskView {
    /// The Obelisk's name.
    pub name: NodeName,
    /// The Obelisk's number, once it is registered.
    pub node: Option<NodeNumber>,
    /// The address at which other Obelisks reach it, `host:port`.
    pub endpoint: String,
    /// The Obelisk's role.
    pub role: ObeliskRole,
    /// Whether the leader is connected to it.
    pub up: bool,
    /// How many entries it is behind.
    pub lag: u64,
}

/// An object that a command created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CreatedObject {
    /// No object with a number.
    Nothing,
    /// A log.
    Log(LogNumber),
    /// A counter.
    Counter(CounterNumber),
}

/// The lease of a lane: ids may be issued with these logical times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneGrant {
    /// The lane.
    pub lane: Lane,
    /// The first time of this lease, or of the one that it extends.
    pub from: LogicalTime,
    /// The end of the lease, exclusive.
    pub to: LogicalTime,
    /// The Obelisk's clock at the grant.
    pub now: LogicalTime,
}

/// The state of a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterView {
    /// The last value that was issued, or leased to a node; 0 before the first.
    pub value: u64,
    /// No greater value was ever given out, not even one that a crash has made unknown.
    pub durable_bound: u64,
}

/// The state of an Obelisk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObeliskStatus {
    /// The Obelisk's number; 0 before it is registered.
    pub node: NodeNumber,
    /// The directory's last index.
    pub index: u64,
    /// The number of lanes with a running lease.
    pub lanes_leased: u32,
    /// The number of counters that users created.
    pub counters: u64,
    /// The last producer id that this Obelisk issued.
    pub producer_ids: u64,
    /// The last label of an epoch that this Obelisk issued.
    pub epoch_labels: u64,
    /// Whether it leads, as far as it knows.
    pub is_leader: bool,
    /// The present Raft term; 0 before the first.
    pub term: u64,
}
