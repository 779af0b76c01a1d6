//! The layer between the listeners and the logs.
//!
//! ```text
//!  Kafka, HTTP, SQL, consumer groups, actors, programs
//!        │
//!      Shen ─┬─ Records ────────▶ partitions of this node, or `peers` of other nodes
//!            ├─ Administration ─▶ Obelisks
//!            └─ ClusterView ◀──── copy of the directory, circles
//! ```
//!
//! [`RecordReader`] decides which records a reader sees. [`InternalLog`] keeps the state of groups,
//! actors and programs. [`Tier`] has what reads of old records share with the uploads.
//!
//! This crate has no state on disk and decides nothing about leaders. `pyralog_partition` does both.

mod shen;

mod admin;
mod internal_log;
mod records;
mod schema_log;
mod tier;
mod view;

mod peers;

pub mod test_node;

#[cfg(test)]
mod tests;

pub use admin::{
    Administration, CreateLog, LogChanges, NodeDrain, NodeReplacement, PlannerStatus,
    RecoverablePartition,
};
pub use internal_log::{
    FencedAppendError, InternalLog, InternalPartition, LedPartition, OwnLogCheck, SHARDS_DEFAULT,
    SHARDS_MAX,
};
pub use peers::{
    ForwardedRequest, ForwardedResponse, HttpHandler, MessageBody, PeerResponseBody, PeerSendError,
    PeerService, PeerTransport, Peers,
};
pub use pyralog_log::{ActiveProducer, RetentionTime};
pub use pyralog_ouroboros::{is_epoch_gap, last_epoch_before_gap, last_epoch_with_gap_to};
pub use pyralog_partition::DiskSpace;
pub use pyralog_partition::{AppendResponse, FoundRecord, PendingAppend, Watermarks};
pub use records::{
    BatchRefusal, FindKey, Follower, FoundSession, GAP_OFFSETS_MIN, HiddenBatches,
    InterruptedTransaction, Leadership, PartitionTransaction, PartitionView, ProducedBatches,
    ReadResponse, ReaderBatch, ReaderPins, RecordReader, Records, RecoveredPartition, StartedRead,
    ValidatedAppend, ValidatedBatches, VisibleRecord,
};
pub use schema_log::{SchemaLog, last_retired_schema_id_in, schema_conflict};
pub use shen::{NodeIdentity, Shen, ShenSettings};
pub use tier::{
    BackupReport, LogPoints, PartitionBackup, RestoreProgress, Tier, UploadOrder, UploadSlot,
    UploadState,
};
pub use view::{
    BrokerAddress, ClusterView, DiskReport, LogMetadata, PartitionCopies, PartitionReplicas,
    ReplicaChange, ReplicaState,
};
