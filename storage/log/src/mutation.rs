//! Planted bugs, to check that the tests detect them. Builds without debug assertions do
//! not contain them.

/// A planted bug of the storage engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogMutation {
    /// Acknowledge after the write, before the sync (B1).
    AckBeforeSync,
    /// Create files without syncing their directory (B3).
    NoDirectorySync,
    /// After a failed sync, sync again and trust the second result (B4).
    RetryAfterFailedSync,
    /// Truncate the tail and the segments without a frame in the WAL.
    TruncationNotLogged,
    /// Let a truncation keep the epoch of the records that it removes.
    TruncatedEpochKept,
    /// Send batches to a follower without covering the gaps between them.
    GapNotCovered,
    /// Store the batches of another copy without their Scarab ids.
    ScarabIdsDropped,
    /// Show consumers records that are not committed.
    ReadPastCommitted,
    /// Accept a frame whose batch fails its checksum (B5).
    BatchChecksumIgnored,
    /// Reuse a WAL file before the checkpoint that releases it is durable.
    WalReusedBeforeCheckpoint,
    /// Remove segments before the new start of the log is saved.
    RemoveBeforeStartSaved,
    /// Report a new start of the log without saving it.
    StartNotSaved,
    /// Recover without the sessions of sealed segments.
    SealedSessionsIgnored,
    /// Scrub the headers of frames and skip the checksums of batches.
    ScrubSkipsBatches,
    /// Remove the source files of compaction before the manifest is saved.
    SourcesDeletedBeforeManifest,
    /// Save the manifest before the new file is synced.
    ManifestBeforeSync,
    /// Remove tombstones at once.
    TombstoneTooEarly,
    /// Keep the record with the newest timestamp of each key.
    CompactionByTime,
    /// Let a delta supersede the earlier records of its key.
    DeltasSupersede,
    /// Compact records above the high watermark.
    CompactionAboveWatermark,
    /// Show readers a new file together with some of the files that it replaces (B18).
    ReplacementNotAtomic,
    /// Acknowledge records of a `page-cache` log before they are written.
    AckBeforeWrite,
    /// Seal a segment of a `page-cache` log without a sync.
    SealedUnsynced,
    /// Save a checkpoint of a `page-cache` log without the sync before it.
    CheckpointUnsynced,
    /// Assign offsets of a log in memory without reserving them.
    OffsetsNotReserved,
    /// Begin an epoch of an unsynced log without reserving it.
    EpochNotReserved,
    /// Count WAL rounds of unsynced logs without writing them.
    UnsyncedRoundsSkipped,
    /// Trust a resume snapshot from before a truncation.
    OutdatedSnapshotTrusted,
    /// Trust a summary of sealed segments from before a truncation.
    OutdatedSummaryTrusted,
    /// Switch to the next WAL file and leave a part of a refused round in this one.
    RefusedRoundKept,
    /// Reuse the WAL without saving its frames of a damaged partition.
    DeferredFramesNotSaved,
    /// Delete a log without saving its last leader epoch.
    DeletedEpochsNotSaved,
    /// Delete a partition without saving a checkpoint that covers its frames in the WAL.
    DeletedFramesReplayed,
    /// Release a WAL file without writing a partition that was deleted and created again.
    RecreatedPartitionNotWritten,
    /// Let a batch open a transaction without asking its coordinator.
    BatchOpensWithoutConsent,
    /// Accept the consent for a transaction whose marker is stored.
    LateConsentOpens,
    /// Add a batch to the open transaction of another epoch.
    OtherEpochJoins,
    /// Append a marker again.
    LateMarkerEnds,
    /// Leave out the marker of a transaction without batches.
    MarkerNeedsBatch,
    /// Search for an abort only in the segment of the batch.
    AbortInLaterSegmentIgnored,
    /// Let compaction keep only the last marker of each producer.
    MarkerRemovedBeforeOtherOutcome,
    /// Let an aborted record supersede the earlier records of its key.
    AbortedRecordsSupersede,
}

pyralog_model::active_mutation!(LogMutation);
