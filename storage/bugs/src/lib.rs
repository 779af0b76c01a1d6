//! Planted bugs of whole nodes. The soak requires that the seeded runs of whole Pyramids find most
//! of them; `series.rs` in `tests/pyramids` has the numbers.
//!
//! These bugs lie in many crates and between them, so the planted one belongs to the process. Only
//! builds with debug assertions can plant one. In all other builds
//! [`is_planted`](ClusterBug::is_planted) is always false, and the compiler removes the code.

#[cfg(debug_assertions)]
use std::sync::OnceLock;

#[cfg(debug_assertions)]
static PLANTED: OnceLock<ClusterBug> = OnceLock::new();

/// A planted bug in the code around the replication protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterBug {
    /// A chain of one replica acknowledges `acks=all` although the log has three replicas.
    OneDiskAcknowledges,
    /// A node is ready although its replicas are not in sync.
    ReadyBeforeInSync,
    /// A store that was restored from a backup keeps its vote and can lead.
    RestoredStoreIsTrusted,
    /// A store that was restored from before its last start never rejoins its circles.
    RestoredStoreNeverRejoins,
    /// A store whose disk hangs stays in its chains.
    HungDiskStays,
    /// A replica keeps a key whose tombstone the other replicas have removed.
    DeletedKeyReturns,
    /// A leader refuses writes while its partition is between two circles.
    MoveRefusesWrites,
    /// A store that has never seen a circle waits for all of its other stores.
    NewCircleWaitsForAll,
    /// A move cannot be cancelled.
    MoveCannotBeCancelled,
    /// The number of replicas of a new log depends on the nodes that are up.
    ReplicasFollowLiveNodes,
    /// An offset is out of range only if all nodes with a replica answer.
    OutOfRangeNeedsAllNodes,
    /// A restarted leader serves no reads while too few replicas are in sync.
    UnreadableBelowMinimum,
    /// A replica with a damaged batch is not rebuilt.
    DamagedReplicaStays,
    /// A new replica of a compacted log does not know that offsets are missing.
    GapsAreForgotten,
    /// A replica is deleted before the remaining ones are complete.
    ShrinksEarly,
    /// Any batch of a new idempotent producer can begin its session.
    AnyBatchBeginsSession,
    /// A leader serves reads without a lease.
    ReadsWithoutLease,
    /// A leader that stops cleanly does not pass its last records on.
    CleanStopDropsRecords,
    /// The key index claims offsets above the commit offset.
    IndexSkipsUncommitted,
    /// The circle of two replicas never adds its witness.
    WitnessNeverVotes,
    /// A follower takes the records that it is still syncing for durable.
    StagedCountsAsDurable,
    /// Local retention may remove records whose object is uploaded, before a manifest names it.
    RemovalBeforeCommit,
    /// Local retention does not wait for uploads.
    RemovalBeforeUpload,
    /// A commit of a manifest counts although its request has failed.
    FailedCommitCounts,
    /// The sweep also deletes the objects of manifests that are younger than the delay.
    SweepTakesNewObjects,
    /// A new replica of a tiered log does not index the keys in the bucket.
    ColdKeysAreSkipped,
    /// The backup of a compacted log continues although a tombstone was removed before its upload.
    BackupMissesTombstone,
    /// A coordinator that has missed a recovery gives consumers its stored offsets.
    MissedRecoveryIsIgnored,
    /// A restore point keeps the records of transactions that commit after it.
    PointHasOpenTransactions,
    /// The point of a single log keeps the records of transactions that are open.
    LogPointHasOpenTransactions,
    /// The leaders take appends while a restore point reads their ends.
    PointHoldsNothing,
    /// The restore of a cluster drops the sessions of producers, so an outbox repeats its last outputs.
    RestoreDropsSessions,
    /// The restore of a cluster takes the last uploads instead of the ends of its point.
    RestoreIgnoresPoint,
    /// A restore point is stored without a new catalog, so the saved counters are older than its records.
    PointSavesNoCatalog,
    /// A restore takes the newest manifest if the bucket lacks the one that its point names.
    RestoreIgnoresMissingUpload,
    /// Only restore points start the upload of a few records, so a delayed point stops the backup.
    UploadsWaitForPoint,
    /// Compaction goes on while the records of a restore point are uploaded.
    PointTakesNoPins,
    /// A sweep deletes manifests that a restore point names.
    SweepIgnoresPoints,
    /// A shard stores a repeated delivery of messages again.
    RepeatedDeliveryIsStored,
    /// A message is marked as handled in a commit after that of its receiver.
    HandledAfterCommit,
    /// A timer that has fired is not remembered when its bucket is loaded again.
    FiredTimersReturn,
    /// A shard that starts does not load the timers of earlier runs.
    TimersAreForgotten,
    /// Reads return the records of aborted transactions from sealed segments.
    SealedAbortsAreForgotten,
    /// A query reads each partition up to its last stable offset, without asking the coordinators.
    QueryStopsAtStableOffset,
    /// A coordinator does not send a marker again after a failure.
    FailedMarkerCounts,
    /// A column file gets the records of transactions that are still open.
    ColumnFileHasOpenTransactions,
    /// A query goes on without the rows of a task that failed on another node.
    FailedTaskHasNoRows,
    /// The task of a query on another node also reads transactions that the query must not see.
    TaskIgnoresSnapshot,
    /// A task of a shuffle takes the failure of an input for the end of its rows.
    FailedShuffleHasNoRows,
    /// A query does not pin the compacted partitions that it reads.
    QueryTakesNoPins,
}

impl ClusterBug {
    /// True if this process runs with this bug.
    #[inline]
    pub fn is_planted(self) -> bool {
        #[cfg(debug_assertions)]
        return PLANTED.get() == Some(&self);
        #[cfg(not(debug_assertions))]
        false
    }

    /// Plants this bug for the rest of the process.
    ///
    /// # Panics
    /// Another bug is planted already.
    #[cfg(debug_assertions)]
    pub fn plant(self) {
        assert_eq!(*PLANTED.get_or_init(|| self), self, "a process has at most one planted bug");
    }
}
