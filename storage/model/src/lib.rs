//! Data types that all crates share: identities, names, settings, errors and the record batch.
//! This crate does no I/O.

mod access;
mod api_error;
mod batch;
mod compression;
mod coordination;
mod durability;
mod finding;
mod identity;
mod key_order;
mod log_name;
mod log_settings;
mod malformed;
mod mutation;
mod numbers;
mod partitioner;
mod records;
mod scarab;
mod schema;
mod transaction;

pub use access::{
    ACTORS_DEAD_LOG, ADMIN, ANONYMOUS, AccessRule, CHANGES_LEASE, CLUSTER_NAME, MAINTENANCE_LEASE,
    Operation, ResourceType,
};
pub use api_error::{ApiError, ErrorCode, Remedy};
pub use batch::{
    BATCH_HEADER_BYTES, BatchError, BatchHeader, BatchPrefix, Compression, HASHED_PRODUCER_ID_MIN,
    batch_crc, prefix_with_offset, split_produced_batches, split_stored_batches,
    with_max_timestamp, with_transactional_bit, without_records,
};
pub use compression::{CompressionError, compress, decompress};
pub use coordination::{
    CounterMode, CounterName, CounterNameError, CounterNumber, FencingToken, Incarnation,
    LeaseHolderId, LeaseName, LeaseNameError, ProducerId, StartToken,
};
pub use durability::Durability;
pub use finding::{Corruption, Finding, Severity};
pub use identity::{
    BootNumber, ClusterId, LogNumber, NodeName, NodeNumber, PartitionId, PartitionNumber, StoreId,
};
pub use key_order::{IdHistory, KEY_ORDER, KeyOrder, KeyVersion, SIMULTANEOUS_MS, UnknownOrder};
pub use log_name::{ACTORS_LOG, AUDIT_LOG, LogName, LogNameError};
pub use log_settings::{
    CleanupPolicy, CleanupSettings, LOG_BATCH_BYTES_MAX, LogMark, LogSettings,
    MIN_IN_SYNC_REPLICAS, RETIRED_SCHEMA_IDS, RegistryOwner, SCHEMAS_LOG, SettingError, SettingRow,
    TimestampLimits,
};
pub use malformed::{Malformed, from_postcard, take_postcard};
pub use numbers::{LeaderEpoch, Lsn, Offset};
pub use partitioner::partition_of;
pub use records::{
    BATCH_RECORDS_BYTES_MAX, BatchBuilder, BatchValues, COMPACTED_BATCH_BYTES_MAX,
    COMPACTED_BATCH_RECORDS_MAX, IndexedBatch, MIRRORED_KEY, RawRecord, RawRecordIter, Record,
    RecordHeader, RecordIter, RecordsError, RecordsSummary, as_mirrored, batch_from_offset,
    batch_max_timestamp, decode_raw_records, decode_records, find_record, may_have_keys,
    rewrite_batch, validate_records, with_append_time, with_session,
};
pub use scarab::{Lane, LogicalTime, SCARAB_EPOCH_MS, ScarabId};
pub use schema::{COLUMNS_MAX, ColumnKind, Schema, SchemaColumn, SchemaError};
pub use transaction::{
    IdBlocks, Isolation, MARKER_BYTES, ProducerEpoch, TransactionId, TransactionMarker,
    TransactionOutcome, TransactionSnapshot,
};
