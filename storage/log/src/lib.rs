//! The durable log: write-ahead log (WAL), segments, commit, recovery, retention and compaction.
//!
//! Appends to many partitions become durable together. While one sync runs, further append requests
//! queue up. The committer then writes all of them to the shared WAL as one *commit group*, syncs
//! once and acknowledges them. Each partition also has segments, of which one is active and grows.
//! The segment writer fills them in the background and then releases the WAL file. A large write to
//! one partition skips the WAL and goes directly to its segment.
//!
//! ```text
//!  requests ──▶ Committer::step ──▶ WAL round ──sync──▶ responses
//!                  │    │                                  │
//!                  │    └─ large ─▶ segment ──sync─────────┤
//!                  ▼                                       ▼
//!           tail in memory ◀──────────────── readers ── segments
//!                  │                                       ▲
//!                  └──▶ SegmentWriter::step ──write, sync──┘
//!                            └──▶ checkpoint, then the WAL file is free
//! ```
//!
//! This path serves logs with durability `fsync`. Logs with a weaker durability have a committer of
//! their own, [`UnsyncedCommitter`], and do not use the WAL.
//!
//! A partition can have copies on several stores. A follower reads batches from the copy before it
//! (`PartitionLog::read_for_replica`) and appends them with the same offsets, epochs and ids
//! ([`FollowerPosition`]). Consumers see only committed records.
//!
//! Old records are removed by whole files. `retention` moves the start of a partition. `compaction`
//! replaces several segments by one.
//!
//! This crate has no clocks or mailboxes. Its callers own the threads, and [`HelperThreads`] work only
//! during a call. The file formats are described in the modules `frame`, `wal` and `segment`, and in `docs/formats.md`.

pub mod inspection;

mod audit;
mod checkpoint;
mod committer;
mod compaction;
mod compaction_manifest;
mod derived_file;
mod durable;
mod epoch_floors;
mod error;
mod failure_latch;
#[cfg(test)]
mod fixtures;
mod follower;
mod frame;
mod helper_threads;
mod journal;
mod journal_progress;
mod keyed_crc;
mod little_endian;
mod mutation;
mod options;
mod partition_log;
mod paths;
mod recovery;
mod replica_batch;
mod replica_list;
mod reservation_file;
mod resume_snapshot;
mod retention;
mod retention_clock;
mod scrub;
mod sealed_summary;
mod segment;
mod segment_cache;
mod segment_file_writer;
mod segment_writer;
mod sessions;
mod sparse_index;
#[cfg(test)]
mod tests;
mod transactions;
mod unsynced_committer;
mod wal;

pub use audit::{AuditReport, AuditRequest, KeyIndexDirectory, audit};
pub use checkpoint::{CheckpointStore, Checkpoints, PartitionCheckpoint, WalCheckpoint};
pub use committer::{
    AppendRequest, Appended, Committer, CommitterCounts, CommitterRequest, CommitterResponse,
    PartitionGeneration, ScarabIds,
};
pub use compaction::{
    CompactionHost, CompactionOptions, CompactionReport, DirtyRange, ReplacementOutcome,
    SegmentReplacement, compact, dirty_range,
};
pub use compaction_manifest::{CompactedSegment, CompactionManifest};
pub use durable::Durable;
pub use error::LogError;
pub use follower::FollowerPosition;
pub use frame::{FrameHeader, FrameKind};
pub use helper_threads::HelperThreads;
pub use journal::{JOURNALS_DIR, JOURNALS_MAX, JournalFolder, has_partition, has_records};
pub use journal_progress::JournalProgress;
pub use mutation::LogMutation;
pub use options::LogOptions;
pub use partition_log::{
    ActiveProducer, LogReadResult, PartitionLog, PartitionPin, PartitionSizes, ReplicaMarks,
    ReplicaRead, StoredBatch, UnstableRecords,
};
pub use recovery::{RecoveredStore, RecoveryReport, recover};
pub use replica_batch::ReplicaBatch;
pub use replica_list::ReplicaList;
pub use retention::{RetentionAction, retention_action, should_seal};
pub use retention_clock::{RetentionClock, RetentionTime};
pub use scrub::{ScrubReport, Scrubber};
pub use segment_cache::SegmentCache;
pub use segment_writer::{SegmentWriter, WriterReport, WriterTask};
pub use sessions::{ProducerSession, SequenceCheck, SessionBatch, SessionState, SessionTable};
pub use transactions::{
    BatchAdmission, OpenTransaction, ProducerTransactions, StoredMarker, TransactionRules,
};
pub use unsynced_committer::{UnsyncedCommitter, UnsyncedCommitterCounts};

pub(crate) use frame::Frame;
