//! Errors as clients see them: a public code and a message. Each crate has its own typed errors,
//! which are converted to `ApiError` before they reach a client or another node. A test keeps
//! `docs/errors.md` equal to the list of codes.

use serde::{Deserialize, Serialize};
use std::fmt;
use thiserror::Error;

/// What a client should do about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Remedy {
    /// Retry with backoff. Either nothing changed or the request is safe to repeat.
    Retry,
    /// Send the request to another node.
    GoElsewhere,
    /// Fetch metadata again, then retry.
    Refresh,
    /// Change the request. It will never succeed as it is.
    GiveUp,
    /// An operator has to repair this node.
    Repair,
}

macro_rules! error_codes {
    ($($variant:ident, $code:literal, $remedy:ident, $meaning:literal;)*) => {
        /// A public error code, a kebab-case word.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum ErrorCode {
            $(#[doc = $meaning] #[serde(rename = $code)] $variant,)*
        }

        impl ErrorCode {
            /// Every code, in the order of `docs/errors.md`.
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$variant),*];

            /// The code as text, in kebab case.
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$variant => $code),* }
            }

            /// What the client should do.
            pub fn remedy(self) -> Remedy {
                match self { $(ErrorCode::$variant => Remedy::$remedy),* }
            }

            /// One sentence for the documentation.
            pub fn meaning(self) -> &'static str {
                match self { $(ErrorCode::$variant => $meaning),* }
            }
        }
    };
}

error_codes! {
    LogNotFound, "log-not-found", Refresh, "No log has this name or number.";
    PartitionNotFound, "partition-not-found", Refresh, "The log has no partition of this number.";
    LogExists, "log-exists", GiveUp, "A log of this name exists already.";
    LogNameInvalid, "log-name-invalid", GiveUp, "The name breaks the rules for log names.";
    SettingInvalid, "setting-invalid", GiveUp, "A setting is unknown or its value is invalid.";
    PartitionsInvalid, "partitions-invalid", GiveUp, "The number of partitions is zero or over this node's cap.";
    ReplicationInvalid, "replication-invalid", GiveUp, "More replicas were requested than there are live Pyramids.";
    OffsetOutOfRange, "offset-out-of-range", GiveUp, "The offset lies before the log's start or past its end.";
    RecordTooLarge, "record-too-large", GiveUp, "A batch is larger than the log's max.message.bytes.";
    RecordCorrupt, "record-corrupt", GiveUp, "A batch does not match its CRC-32C or is malformed.";
    FormatUnsupported, "format-unsupported", GiveUp, "Only record batches of version 2 are supported.";
    ProducerUnknown, "producer-unknown", GiveUp, "The batch has a producer id that this cluster never assigned.";
    SequenceGap, "sequence-gap", GiveUp, "A batch does not continue the sequence numbers of its producer; nothing was stored.";
    SequenceDuplicate, "sequence-duplicate", GiveUp, "The batch is a duplicate, and its offset is no longer known.";
    ProducerFenced, "producer-fenced", GiveUp, "A producer with the same id and a newer epoch has written.";
    CounterNotFound, "counter-not-found", GiveUp, "No counter has this name.";
    CounterExists, "counter-exists", GiveUp, "A counter of this name exists already, in another mode.";
    CounterNameInvalid, "counter-name-invalid", GiveUp, "The name breaks the rules for counter names.";
    CountersExhausted, "counters-exhausted", Repair, "There is no space for another counter, or a counter has no values left.";
    LanesExhausted, "lanes-exhausted", Retry, "All lanes for Scarab ids are leased; one becomes free within minutes.";
    ClockAhead, "clock-ahead", GiveUp, "The given time is too far in the future.";
    ObeliskAway, "obelisk-away", Retry, "No Obelisk responds; existing data is served, but requests that need coordination wait.";
    NodeNameTaken, "node-name-taken", Repair, "Another data directory is registered under this node's name.";
    NodeCopied, "node-copied", Repair, "This data directory is a copy or an old snapshot of a directory that was started since.";
    PeerRefused, "peer-refused", Repair, "Another node rejected this node because its cluster, cookie or version differs.";
    RequestInvalid, "request-invalid", GiveUp, "The request is malformed.";
    Overloaded, "overloaded", Retry, "Too much is in flight; nothing was stored.";
    DiskFull, "disk-full", Retry, "The disk is full; nothing was stored, reads continue.";
    Timeout, "timeout", Retry, "The request timed out; its outcome is unknown.";
    Unavailable, "unavailable", Retry, "The part that serves this is starting, restarting or stopping.";
    Elsewhere, "elsewhere", GoElsewhere, "Another node serves this partition.";
    Fenced, "fenced", Refresh, "A newer generation of the partition has been opened.";
    StorageFailed, "storage-failed", Repair, "A sync or a write failed; the store acknowledges nothing until the node is restarted.";
    StorageCorrupt, "storage-corrupt", Repair, "Stored bytes do not match their checksum; they were not served.";
    NotSupported, "not-supported", GiveUp, "This version does not support the feature.";
    DebugDisabled, "debug-disabled", GiveUp, "Fault injection is off; start the node with --debug-faults.";
    ActorNotFound, "actor-not-found", GiveUp, "No actor has this name or path.";
    Internal, "internal", Repair, "A bug: please report it with the log.";
    DirectoryDiverged, "directory-diverged", Repair, "The Obelisk's directory is older than this node's copy, or has a different history.";
    SchemaInvalid, "schema-invalid", GiveUp, "The schema is invalid, or does more than append columns and widen types.";
    GroupNotFound, "group-not-found", GiveUp, "No consumer group has this name.";
    GroupNotEmpty, "group-not-empty", GiveUp, "The consumer group has members; stop them first.";
    GroupNameInvalid, "group-name-invalid", GiveUp, "The name breaks the rules for names of consumer groups.";
    QueryInvalid, "query-invalid", GiveUp, "The query is invalid or refers to something that does not exist.";
    QueryReadOnly, "query-read-only", GiveUp, "SQL statements can only read.";
    QueryFailed, "query-failed", GiveUp, "The query failed during execution.";
    QueryOutOfMemory, "query-out-of-memory", GiveUp, "The query exceeded the memory limit for queries.";
    QueryOutOfTime, "query-out-of-time", GiveUp, "The query exceeded the time limit for queries.";
    KeyMissing, "key-missing", GiveUp, "The log is compacted and a record has no key, or no readable key.";
    KeyNotFound, "key-not-found", GiveUp, "No record has this key, or the newest record with this key is a tombstone.";
    KeyIndexOff, "key-index-off", GiveUp, "The log has no key index; set pyralog.keys=true to build it.";
    LeaseHeld, "lease-held", Retry, "Another holder has the lease; it expires unless it is renewed.";
    LeaseLost, "lease-lost", GiveUp, "The lease has expired or has a newer fencing token; acquire it again.";
    LeaseNameInvalid, "lease-name-invalid", GiveUp, "The name breaks the rules for names of leases.";
    NotEnoughReplicas, "not-enough-replicas", Retry, "Fewer copies are in sync than min.insync.replicas; nothing was stored.";
    ActorFailed, "actor-failed", GiveUp, "The actor ended or dropped the message without a reply; it may have handled the message.";
    ActorExists, "actor-exists", GiveUp, "This node has an actor or a kind of this name already.";
    MessageInvalid, "message-invalid", GiveUp, "The message or the reply is too large or does not have the expected type.";
    ProgramNotFound, "program-not-found", GiveUp, "No program has this name, version or function.";
    ProgramInvalid, "program-invalid", GiveUp, "The program does not compile, or cannot replace the running version.";
    ProgramFault, "program-fault", GiveUp, "The program ended with a fault.";
    TimestampInvalid, "timestamp-invalid", GiveUp, "The timestamp of a record is further from the present than the log allows.";
    TierUnavailable, "tier-unavailable", Retry, "The bucket is down or slow, or refuses the request; local records are served.";
    TierUnsupported, "tier-unsupported", Repair, "A node has no bucket, another one than its cluster, or one that lacks a required feature.";
    TierDiverged, "tier-diverged", Repair, "A log contradicts its backup, so nothing is uploaded or removed.";
    TierFull, "tier-full", Repair, "A partition has too many objects in the bucket, so nothing is uploaded.";
    Unauthenticated, "unauthenticated", GiveUp, "The request has no login, a wrong one, or one that has ended.";
    Forbidden, "forbidden", GiveUp, "No rule allows the request; the message names the command that would allow it.";
    TlsRequired, "tls-required", GiveUp, "The node accepts this request only over TLS.";
    UserNotFound, "user-not-found", GiveUp, "No user has this name.";
    UserExists, "user-exists", GiveUp, "A user of this name exists already.";
    SchemaNotFound, "schema-not-found", GiveUp, "The log `_schemas` has no usable schema for a value or a subject.";
    LogMirrored, "log-mirrored", GiveUp, "The log is a mirror of another cluster's topic, and is read-only until it is promoted.";
    MirrorNotFound, "mirror-not-found", GiveUp, "No mirror has this name.";
    MirrorExists, "mirror-exists", GiveUp, "A mirror of this name exists already.";
    MirrorDiverged, "mirror-diverged", Repair, "The source no longer has the records that were copied from it.";
    MirrorGap, "mirror-gap", Repair, "The source has removed records before they were copied.";
    SourceUnavailable, "source-unavailable", Retry, "The source of a mirror does not answer, or is not ready.";
    SourceInvalid, "source-invalid", GiveUp, "The file of a source is invalid, or the source refuses its login or a request.";
    SourceActive, "source-active", GiveUp, "Producers still write to the source, so its logs cannot be promoted.";
    SchemaRequired, "schema-required", GiveUp, "The log has `pyralog.schema.required`, and a value names no schema of its subject.";
    SchemasDiffer, "schemas-differ", GiveUp, "The ids in the records of another cluster mean other schemas in this one.";
    LogOfRegistry, "log-of-registry", GiveUp, "Only the schema registry may change the log `_schemas`.";
    GroupExists, "group-exists", GiveUp, "A group of another type, or with other settings, has this name.";
    LockLost, "lock-lost", GiveUp, "The worker has no lock on the record any more. Another worker may get the record.";
    KeyOrderUnknown, "key-order-unknown", GiveUp, "Several partitions have a key, and it is unknown which record is the newest; see pyralog.keys.order.";
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A public error code with a message.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct ApiError {
    /// The public code.
    pub code: ErrorCode,
    /// What happened, why, and what the user can do.
    pub message: String,
}

impl ApiError {
    /// Creates an error.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { code, message: message.into() }
    }

    /// `what` is temporarily unavailable.
    pub fn unavailable(what: &str) -> ApiError {
        let message = format!("{what} is starting, restarting or stopping; try again");
        ApiError::new(ErrorCode::Unavailable, message)
    }
}
