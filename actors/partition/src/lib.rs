//! The data plane of a Pyramid: its partitions, their replication and their store.
//!
//! ```text
//!      Shen ─────▶ PartitionRegistry ──▶ ServedPartition ──▶ store (committer, readers)
//!                                            ▲
//!                                            │ registers
//!     Pharaoh ──▶ DirectoryHub ──▶ Reconciler ──starts──▶ Partition actors
//! ```
//!
//! An append takes this way:
//!
//! 1. `pyralog_shen` finds the [`ServedPartition`], and gives it the validated *batches*.
//! 2. [`PartitionAppender`] limits the bytes in flight, checks the sequence numbers, and allocates
//!    the offsets. The result is an [`AppendRequest`](pyralog_log::AppendRequest).
//! 3. The committer takes all requests that queued during its last sync as one *commit group*,
//!    writes them, and syncs once. The thread that queued them may run it: see
//!    [`take_commit_turns`].
//! 4. Each request is answered with `Durable<Appended>`, which only a completed sync can make.
//! 5. The [`PendingAppend`] of the caller resolves to an [`AppendResponse`].
//!
//! With one copy, the high watermark of a partition is the end of the records that the committer has
//! acknowledged. With several copies it is the commit offset: see `replication` and `circles`.

mod appender;
mod circles;
mod follower_partition;
mod min_in_sync;
mod partition;
mod reconciler;
mod registry;
mod replication;
mod served_partition;
mod services;
mod store;

pub use appender::{AppendHold, AppendResponse, HeldEnd, PartitionAppender, PendingAppend};
pub use circles::{
    Circles, CirclesArguments, CrashEnds, LostReplicas, PartitionLeader, SMALL_CLUSTER_PYRAMIDS,
    earlier_stores_of, groups_file, is_replicated, mark_restored, stores_of,
};
pub use follower_partition::FollowerPartition;
pub use min_in_sync::{min_in_sync, minimum_lowered_by_removal};
pub use partition::{Partition, PartitionArguments, PartitionMessage};
pub use reconciler::{Reconciler, ReconcilerArguments, ReconcilerMessage, ReplicationArguments};
pub use registry::PartitionRegistry;
pub use replication::{ReplicaLinks, replication_child};
pub use served_partition::{
    DeletionDelay, LeaderState, RecoveryProgress, ServedPartition, Watermarks, has_key_index,
};
pub use services::{EpochLabelSource, PartitionServices, ScarabIdSource};
pub use store::{
    CleanupMetrics, CleanupOptions, ClusterTime, ColdKeyRequest, ColdKeySource, CommitSlot,
    DiskSpace, FoundRecord, HighWatermark, KeyIndexMetrics, KeyIndexSettings, KeyLookup,
    KeyLookupError, LatencyBucket, ReaderPool, Store, StoreArguments, StoreGauges, StoreHandle,
    StoreMessage, StoreMetrics, TombstoneCheck, TombstoneChecks, TurnThread, readers_for,
    take_commit_turns,
};
