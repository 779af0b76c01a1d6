//! The JSON documents of `/v1`. The server in `actors/http` and the client in `bin/client` share them.
//! This crate names no actor, so a change of the server does not rebuild the client.

mod access;
mod activity;
mod actor;
mod backup;
mod cluster;
mod counter;
mod decimal;
mod group;
mod ids;
mod json_bytes;
mod lease;
mod log;
mod mirror;
mod node;
mod obelisk;
mod program;
mod program_status;
mod readiness;
mod record;
mod registry;
mod shards;
mod share;
mod sql;
mod status;
mod trigger;
mod waiting;

pub use access::{
    ChangeRulesRequest, ChangedUser, LoginDescription, PasswordRequest, QuotaList, RevocationList,
    RevocationRequest, RevokedCredential, RuleList, TOKEN_TTL_MS, TOKEN_TTL_MS_MAX, TokenRequest,
    TokenResponse, UserList, UserQuota, UserSummary,
};
pub use activity::{ActivityResponse, MoveDescription, NodeActivity, NodeWithActivity};
pub use actor::{NamedActorList, NamedActorSummary, RestartActorRequest, RestartActorResponse};
pub use backup::{
    BackupList, BackupResponse, BackupSummary, ClusterBackupDescription, DiscardBackupRequest,
    ExcludedLog, PartitionBackupDescription, RestoreClusterRequest, RestoreClusterResponse,
    RestoreLogRequest, RestoreLogResponse, RestorePointRange, RestorePointState,
    VerifyBackupRequest, VerifyBackupResponse,
};
pub use cluster::{
    ChangeClusterSettingsRequest, ClusterResponse, ClusterSettingsResponse, NodeDescription,
    PartitionCopiesDescription, PlannerDescription, ReplicaDescription,
};
pub use counter::{
    COUNTERS_LISTED_MAX, CounterDescription, CounterList, CounterSummary, CreateCounterRequest,
    NextValuesRequest, NextValuesResponse, RaiseCounterRequest, RaiseCounterResponse,
};
pub use decimal::Decimal;
pub use group::{
    AssignedLog, GroupDetails, GroupList, GroupListEntry, GroupMember, GroupOffset, ResetLogEnd,
    ResetLookup, ResetOffsetsRequest, ResetOffsetsResponse, ResetPartition, ResetTarget,
};
pub use ids::{
    CausalTimestampRequest, EmptyRequest, IDS_LISTED_MAX, IDS_MAX, IdsRequest, IdsResponse,
    LaneList, LeasedLane, StrictTimestampsRequest, StrictTimestampsResponse, TimestampResponse,
    TransactionIdResponse,
};
pub use json_bytes::{Base64Error, JsonBytes};
pub use lease::{
    AcquireLeaseRequest, LEASE_TTL_MS, LeaseList, LeaseResponse, ReleaseLeaseRequest,
    RenewLeaseRequest,
};
pub use log::{
    AlterLogRequest, ColumnDescription, CreateLogRequest, DeleteLogResponse, LogDescription,
    LogList, LogSummary, NewLog, PartitionDescription, SchemaDescription, ValidatedLog,
};
pub use mirror::{
    CreateMirrorRequest, MirrorList, MirrorPlan, MirrorStatus, MirroredGroup, MirroredLogStatus,
    MirroredPartition, PlannedLog, PromoteMirrorRequest, ResumeMirrorRequest, VerifyMirrorRequest,
    VerifyMirrorResponse,
};
pub use node::{
    DrainNodeResponse, LevelResponse, NodeList, NodeSummary, OtherCopy, RecoverNodeRequest,
    RecoverNodeResponse, RecoveredPartition, ReplaceNodeRequest, ReplaceNodeResponse,
    SkippedPartition,
};
pub use obelisk::{ObeliskDescription, ObeliskList, ObeliskRoleName};
pub use program::{
    CallFunctionRequest, DeletedProgram, DeployProgramRequest, DeployProgramResponse,
    InvalidProgramResponse, OpenedPrompt, ProgramList, RollbackProgramRequest,
    RollbackProgramResponse,
};
pub use program_status::{
    DeployOutcome, ProcessStatus, ProgramLogLine, ProgramLogPage, ProgramSources, ProgramStatus,
    PromptOutcome, TriggerStatus,
};
pub use readiness::Readiness;
pub use record::{
    AppendedPartition, ConsumedRecord, JsonHeader, ProduceProgress, ProduceRecord, ProduceSummary,
    RecordPage,
};
pub use registry::{
    CompatibilityDocument, ReferenceDocument, RegistryErrorDocument, SchemaDocument,
};
pub use shards::{
    ActorShards, LostShard, RecoverShardsRequest, RecoverShardsResponse, SplitShardsRequest,
};
pub use share::{
    AlterShareGroupRequest, CreateShareGroupRequest, DiscardedRecords, LockedRecord,
    ReceiptsRequest, ReceiptsResponse, RetryResponse, ShareGroupDetails, ShareMember,
    SharePartition, TakeRequest, TakeResponse,
};
pub use sql::{SqlColumn, SqlFormat, SqlLine, SqlRequest, SqlSummary};
pub use status::{LaneLease, ObeliskEndpointStatus, StatusResponse};
pub use waiting::{DroppedItems, WaitingAction, WaitingItem, WaitingKind, WaitingList};

use serde::{Deserialize, Serialize};

/// The most bytes of a line in a stream of records. It is enough for a record of 16 MB, because base64
/// encodes three bytes as four characters.
pub const LINE_BYTES_MAX: usize = 24 << 20;
/// The longest JSON document in the body of a request, in bytes.
pub const BODY_BYTES_MAX: usize = 256 << 10;

/// The body of every error response: `{"error": {"code", "message", "remedy"}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// The error.
    pub error: ErrorBody,
}

/// The error in an [`ErrorResponse`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// The error code in kebab case, such as `log-not-found`. `docs/errors.md` lists them all.
    pub code: String,
    /// A description of the error, and of a way to resolve it.
    pub message: String,
    /// The recommended reaction: `retry`, `go-elsewhere`, `refresh`, `give-up` or `repair`.
    pub remedy: String,
}

/// `POST /v1/debug/kill`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KillRequest {
    /// The path of the actor in the supervision tree, as in `GET /v1/actors`.
    pub path: String,
}
pub use trigger::{TriggerList, TriggerPosition, TriggerRequest};
