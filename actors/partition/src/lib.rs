//! The data plane of a Pyramid: its logs, from the façade to the disk.
//!
//! ```text
//!  Kafka, HTTP, SQL, consumer groups
//!        │
//!        ▼
//!      Shen ─────▶ PartitionRegistry ──▶ ServedPartition ──▶ store (committer, readers)
//!        │                                   ▲
//!        │ changes of the directory          │ registers
//!        ▼                                   │
//!     Pharaoh ──▶ DirectoryHub ──▶ Reconciler ──starts──▶ Partition actors
//! ```
//!
//! An append takes this way:
//!
//! 1. [`Shen::append`] gets the verified *batches* of one partition. Kafka's produce calls
//!    [`Shen::append_validated`], because it has already checked the records.
//! 2. `PartitionAppender` limits the bytes in flight, checks the sequence numbers, and allocates
//!    the offsets. The result is an [`AppendRequest`](pyralog_log::AppendRequest).
//! 3. The committer takes all requests that queued during its last sync as one *commit group*,
//!    writes them, and syncs once. The thread that queued them may run it: see
//!    [`take_commit_turns`].
//! 4. Each request is answered with `Durable<Appended>`, which only a completed sync can make.
//! 5. The [`PendingAppend`] of the caller resolves to an [`AppendResponse`].
//!
//! [`Shen::for_all_nodes`] sends requests for partitions of other nodes there: see `peers`.
//!
//! With one copy, the high watermark of a partition is the end of the records that the committer has
//! acknowledged. With several copies it is the commit offset: see `replication` and `circles`.

mod appender;
mod circles;
mod log_metadata;
mod min_in_sync;
mod partition;
mod peers;
mod reconciler;
mod registry;
mod replication;
mod served_partition;
mod services;
mod shen;
mod store;

pub use appender::{AppendResponse, PendingAppend};
pub use circles::{Circles, CirclesArguments, groups_file, mark_restored};
pub use log_metadata::LogMetadata;
pub use partition::{Partition, PartitionArguments, PartitionMessage};
pub use peers::{
    ForwardedRequest, ForwardedResponse, HttpHandler, MessageBody, PEER_SERVICE, PeerResponseBody,
    PeerSendError, PeerService, PeerTransport, Peers,
};
pub use pyralog_log::RetentionTime;
pub use reconciler::{Reconciler, ReconcilerArguments, ReconcilerMessage, ReplicationArguments};
pub use registry::PartitionRegistry;
pub use replication::{ReplicaLinks, replication_child};
pub use served_partition::Watermarks;
pub use services::{EpochLabelSource, PartitionServices, ScarabIdSource};
pub use shen::{
    BrokerAddress, CreateLog, FindKey, Leadership, NodeIdentity, NodeReplacement, PartitionCopies,
    PartitionReplicas, PartitionView, ReadResponse, RecoverablePartition, ReplicaChange,
    ReplicaState, Shen, ShenSettings, StartedRead, StorageSpace, ValidatedAppend,
};
pub use store::{
    CleanupMetrics, CleanupOptions, ClusterTime, CommitSlot, FoundRecord, HighWatermark,
    KeyIndexMetrics, KeyIndexSettings, KeyLookup, KeyLookupError, LatencyBucket,
    MetaCheckpointStore, Store, StoreArguments, StoreGauges, StoreHandle, StoreMessage,
    StoreMetrics, recovery_checkpoints, take_commit_turns,
};
