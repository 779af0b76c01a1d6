//! The numbers of all services between nodes. Nodes of different releases work together, so a number
//! never changes and is never used again. A node answers a number that it does not know with "no such
//! service".

/// A service that answers single requests. See [`NodeRequest`](crate::NodeRequest).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum CallServiceId {
    /// The failure detector of a link.
    Heartbeat = 0,
    /// Proves the current cookie for an open link or stream.
    Renewal = 50,
    /// Requests to an Obelisk: `pyralog_pharaoh`.
    Obelisk = 1,
    /// Raft and greetings between Obelisks: `pyralog_obelisk`.
    ObeliskPeers = 2,
    /// Messages to named actors, and the lists of names: `pyralog_messaging`.
    Actors = 3,
    /// Waits until a Pyramid has applied a change of the directory: `pyralog_shen`.
    AwaitChange = 10,
    /// Raft, reports and leases between the Pyramids of a circle: `pyralog_partition`.
    Circles = 11,
    /// The consumer groups that a Pyramid coordinates: `pyralog_groups`.
    ListGroups = 12,
    /// Members and offsets of one consumer group: `pyralog_groups`.
    DescribeGroup = 13,
    /// The leaders in all circles of a Pyramid: `pyralog_partition`.
    Leaders = 14,
    /// The disk and the replicas of a Pyramid, for the planner: `pyralog_shen`.
    NodeReport = 15,
    /// What the planner is doing: `pyralog_shen`.
    PlannerStatus = 16,
    /// The uploads of a Pyramid, and orders for them: `pyralog_shen`.
    Backup = 17,
    /// The kinds, triggers and waiting messages of a Pyramid: `pyralog_durable`.
    DurableReport = 18,
    /// A request for some coordinators of transactions: `pyralog_groups`.
    TransactionCoordinators = 19,
    /// The marker of a transaction, for the participants on a Pyramid: `pyralog_groups`.
    TransactionMarkers = 20,
    /// The batches that a query must leave out: `pyralog_shen`.
    HiddenBatches = 21,
    /// The column files of a partition: `pyralog_query`.
    ListColumnFiles = 22,
    /// Bytes of a column file: `pyralog_query`.
    ReadColumnFile = 23,
    /// Tells a leader that one of its column files is damaged: `pyralog_query`.
    DiscardColumnFile = 24,
    /// Takes, checks and releases the pins of a reader.
    Pins = 25,
    /// The partitions of a Pyramid that remember a producer session: `pyralog_shen`.
    Sessions = 40,
    /// The number of partitions that a log has in a Pyramid's copy of the directory: `pyralog_shen`.
    PartitionCount = 41,
    /// The Iceberg tables of a Pyramid that are behind: `pyralog_query`.
    LateTables = 26,
    /// The steps of an attempt at a restore point: `pyralog_backup`.
    RestorePointSteps = 27,
    /// The last restore point, and requests for the next one: `pyralog_backup`.
    RestorePointStatus = 28,
    /// The missed recoveries in a Pyramid's copy of the directory.
    MissedRecoveries = 29,
    /// The stores that answer a node: `pyralog_pharaoh`.
    LinkedStores = 30,
    /// The disks of a Pyramid: `pyralog_shen`.
    Disks = 31,
    /// The mirrored partitions that a Pyramid leads, and orders for them: `pyralog_mirror`.
    Mirrors = 32,
    /// A change for the writer of the schema registry: `pyralog_registry`.
    RegistryWriter = 33,
    /// Keeps the name of a share group from consumer groups: `pyralog_groups`.
    ReserveGroupName = 34,
    /// An order for the shard of a share group: `pyralog_shares`.
    ShareShards = 35,
    /// An order for the queues of the partitions that a Pyramid leads: `pyralog_shares`.
    ShareQueues = 36,
    /// Waits until one of these queues may have a record: `pyralog_shares`.
    ShareWaits = 37,
    /// The offsets of a consumer group, with the counts of expired ones: `pyralog_groups`.
    GroupOffsets = 38,
    /// The consumer groups of a Pyramid that have lost unread records: `pyralog_groups`.
    GroupLosses = 39,
    /// The ends of only copies after a crash that a coordinator of groups may lack: `pyralog_groups`.
    CrashEnds = 45,
    /// Waits for a change in a Pyramid's copy of the directory: `pyralog_pharaoh`.
    LaterDirectory = 46,
    /// A snapshot of that copy: `pyralog_pharaoh`.
    DirectorySnapshot = 47,
    /// A request of a node that reaches no Obelisk: `pyralog_pharaoh`.
    ObeliskRelay = 48,
    /// The number of a log's partitions, from the leader of its first one: `pyralog_shen`.
    AnnouncedPartitions = 49,
    /// The keys that have a value in the partitions of a Pyramid: `pyralog_shen`.
    KeysWithValues = 51,
}

/// A service that has connections of its own, so that its data does not delay other calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u16)]
pub enum StreamServiceId {
    /// An idle connection that shows when the host of a peer has disappeared.
    Watch = 0,
    /// Appends and reads for other nodes, and calls with large responses: `pyralog_shen`.
    Peers = 1,
    /// The records that the replicas of partitions send to each other: `pyralog_partition`.
    Replication = 4,
    /// A part of another node's query: `pyralog_query`.
    QueryTasks = 5,
    /// The stages and rows of a join that runs on several nodes: `pyralog_query`.
    QueryShuffles = 6,
    /// Like `Replication`, for a share of the partitions.
    ReplicationSlots = 7,
}

impl From<CallServiceId> for u16 {
    fn from(service: CallServiceId) -> u16 {
        service as u16
    }
}

impl From<StreamServiceId> for u16 {
    fn from(service: StreamServiceId) -> u16 {
        service as u16
    }
}
