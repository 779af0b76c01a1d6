//! Translates errors of Pyralog into Kafka's error codes.
//!
//! The code decides whether a client retries. A temporary error must have a code that every client
//! since 0.11 retries. A permanent error must have a code that is not retriable: otherwise the client
//! retries for ever.

use pyralog_groups::{GroupError, TransactionError};
use pyralog_model::{ApiError, BatchError, CompressionError, ErrorCode, RecordsError};

/// Kafka's error code and a message.
pub(crate) type KafkaError = (i16, String);

pub(crate) fn error_with_message(error: ApiError) -> KafkaError {
    (kafka_error(error.code), error.message)
}

pub(crate) const UNKNOWN_SERVER_ERROR: i16 = -1;
pub(crate) const NONE: i16 = 0;
pub(crate) const OFFSET_OUT_OF_RANGE: i16 = 1;
pub(crate) const CORRUPT_MESSAGE: i16 = 2;
pub(crate) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
pub(crate) const LEADER_NOT_AVAILABLE: i16 = 5;
pub(crate) const NOT_LEADER_OR_FOLLOWER: i16 = 6;
pub(crate) const REQUEST_TIMED_OUT: i16 = 7;
pub(crate) const MESSAGE_TOO_LARGE: i16 = 10;
pub(crate) const OFFSET_METADATA_TOO_LARGE: i16 = 12;
pub(crate) const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
pub(crate) const COORDINATOR_NOT_AVAILABLE: i16 = 15;
pub(crate) const NOT_COORDINATOR: i16 = 16;
pub(crate) const INVALID_TOPIC: i16 = 17;
pub(crate) const NOT_ENOUGH_REPLICAS: i16 = 19;
pub(crate) const INVALID_REQUIRED_ACKS: i16 = 21;
pub(crate) const ILLEGAL_GENERATION: i16 = 22;
pub(crate) const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
pub(crate) const INVALID_GROUP_ID: i16 = 24;
pub(crate) const UNKNOWN_MEMBER_ID: i16 = 25;
pub(crate) const INVALID_SESSION_TIMEOUT: i16 = 26;
pub(crate) const REBALANCE_IN_PROGRESS: i16 = 27;
pub(crate) const INVALID_COMMIT_OFFSET_SIZE: i16 = 28;
pub(crate) const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
pub(crate) const GROUP_AUTHORIZATION_FAILED: i16 = 30;
pub(crate) const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
pub(crate) const INVALID_TIMESTAMP: i16 = 32;
pub(crate) const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
pub(crate) const ILLEGAL_SASL_STATE: i16 = 34;
pub(crate) const UNSUPPORTED_VERSION: i16 = 35;
pub(crate) const TOPIC_ALREADY_EXISTS: i16 = 36;
pub(crate) const INVALID_PARTITIONS: i16 = 37;
pub(crate) const INVALID_REPLICATION_FACTOR: i16 = 38;
pub(crate) const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
pub(crate) const INVALID_CONFIG: i16 = 40;
pub(crate) const INVALID_REQUEST: i16 = 42;
pub(crate) const UNSUPPORTED_FOR_MESSAGE_FORMAT: i16 = 43;
pub(crate) const POLICY_VIOLATION: i16 = 44;
pub(crate) const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
pub(crate) const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
pub(crate) const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(crate) const INVALID_TXN_STATE: i16 = 48;
pub(crate) const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
pub(crate) const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
pub(crate) const CONCURRENT_TRANSACTIONS: i16 = 51;
pub(crate) const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
pub(crate) const SECURITY_DISABLED: i16 = 54;
pub(crate) const OPERATION_NOT_ATTEMPTED: i16 = 55;
pub(crate) const KAFKA_STORAGE_ERROR: i16 = 56;
pub(crate) const SASL_AUTHENTICATION_FAILED: i16 = 58;
pub(crate) const UNKNOWN_PRODUCER_ID: i16 = 59;
pub(crate) const NON_EMPTY_GROUP: i16 = 68;
pub(crate) const GROUP_ID_NOT_FOUND: i16 = 69;
pub(crate) const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
pub(crate) const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
pub(crate) const FENCED_LEADER_EPOCH: i16 = 74;
pub(crate) const UNKNOWN_LEADER_EPOCH: i16 = 75;
pub(crate) const MEMBER_ID_REQUIRED: i16 = 79;
pub(crate) const PREFERRED_LEADER_NOT_AVAILABLE: i16 = 80;
pub(crate) const GROUP_MAX_SIZE_REACHED: i16 = 81;
pub(crate) const FENCED_INSTANCE_ID: i16 = 82;
pub(crate) const ELIGIBLE_LEADERS_NOT_AVAILABLE: i16 = 83;
pub(crate) const ELECTION_NOT_NEEDED: i16 = 84;
pub(crate) const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;
pub(crate) const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;
pub(crate) const INVALID_RECORD: i16 = 87;
pub(crate) const UNSTABLE_OFFSET_COMMIT: i16 = 88;
pub(crate) const PRODUCER_FENCED: i16 = 90;
pub(crate) const RESOURCE_NOT_FOUND: i16 = 91;
pub(crate) const DUPLICATE_RESOURCE: i16 = 92;
pub(crate) const UNACCEPTABLE_CREDENTIAL: i16 = 93;
pub(crate) const UNKNOWN_TOPIC_ID: i16 = 100;
pub(crate) const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
pub(crate) const FENCED_MEMBER_EPOCH: i16 = 110;
pub(crate) const UNRELEASED_INSTANCE_ID: i16 = 111;
pub(crate) const UNSUPPORTED_ASSIGNOR: i16 = 112;
pub(crate) const STALE_MEMBER_EPOCH: i16 = 113;
pub(crate) const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
pub(crate) const UNSUPPORTED_ENDPOINT_TYPE: i16 = 115;
pub(crate) const INVALID_RECORD_STATE: i16 = 121;
pub(crate) const SHARE_SESSION_NOT_FOUND: i16 = 122;
pub(crate) const INVALID_SHARE_SESSION_EPOCH: i16 = 123;
pub(crate) const INVALID_REGULAR_EXPRESSION: i16 = 128;
pub(crate) const SHARE_SESSION_LIMIT_REACHED: i16 = 133;

/// Kafka's code for an error of Pyralog.
pub(crate) fn kafka_error(code: ErrorCode) -> i16 {
    match code {
        ErrorCode::LogNotFound | ErrorCode::PartitionNotFound => UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::LogExists => TOPIC_ALREADY_EXISTS,
        ErrorCode::LogNameInvalid => INVALID_TOPIC,
        ErrorCode::SettingInvalid | ErrorCode::SchemaInvalid => INVALID_CONFIG,
        ErrorCode::PartitionsInvalid => INVALID_PARTITIONS,
        ErrorCode::ReplicationInvalid => INVALID_REPLICATION_FACTOR,
        ErrorCode::OffsetOutOfRange => OFFSET_OUT_OF_RANGE,
        ErrorCode::RecordTooLarge => MESSAGE_TOO_LARGE,
        // Retriable in Kafka, because a batch may have been damaged in transit.
        ErrorCode::RecordCorrupt => CORRUPT_MESSAGE,
        ErrorCode::KeyMissing | ErrorCode::SchemaRequired => INVALID_RECORD,
        ErrorCode::LogMirrored | ErrorCode::LogOfRegistry => POLICY_VIOLATION,
        ErrorCode::TimestampInvalid => INVALID_TIMESTAMP,
        ErrorCode::FormatUnsupported => UNSUPPORTED_FOR_MESSAGE_FORMAT,
        ErrorCode::ProducerUnknown => UNKNOWN_PRODUCER_ID,
        ErrorCode::RequestInvalid | ErrorCode::NotSupported => INVALID_REQUEST,
        // Not THROTTLING_QUOTA_EXCEEDED (89): only clients that create topics retry it.
        ErrorCode::Overloaded
        | ErrorCode::Timeout
        | ErrorCode::ObeliskAway
        | ErrorCode::SourceUnavailable
        | ErrorCode::LanesExhausted
        | ErrorCode::LeaseHeld => REQUEST_TIMED_OUT,
        ErrorCode::SequenceGap => OUT_OF_ORDER_SEQUENCE_NUMBER,
        ErrorCode::SequenceDuplicate => DUPLICATE_SEQUENCE_NUMBER,
        ErrorCode::ProducerFenced => INVALID_PRODUCER_EPOCH,
        // Every client retries it after it has requested the metadata again.
        ErrorCode::DiskFull
        | ErrorCode::StorageFailed
        | ErrorCode::StorageCorrupt
        | ErrorCode::TierUnavailable
        | ErrorCode::TierUnsupported
        | ErrorCode::TierDiverged
        | ErrorCode::TierFull => KAFKA_STORAGE_ERROR,
        // Every client requests the metadata and sends again, also batches that are stored already:
        // then an idempotent producer gets their offsets. Kafka's brokers do the same. After
        // NOT_ENOUGH_REPLICAS_AFTER_APPEND clients would first try the old leader again.
        ErrorCode::Unavailable | ErrorCode::Elsewhere => NOT_LEADER_OR_FOLLOWER,
        ErrorCode::NotEnoughReplicas => NOT_ENOUGH_REPLICAS,
        ErrorCode::Fenced => FENCED_LEADER_EPOCH,
        ErrorCode::GroupNotFound | ErrorCode::GroupExists => GROUP_ID_NOT_FOUND,
        ErrorCode::LockLost => INVALID_RECORD_STATE,
        ErrorCode::GroupNotEmpty => NON_EMPTY_GROUP,
        ErrorCode::GroupNameInvalid => INVALID_GROUP_ID,
        ErrorCode::Forbidden => TOPIC_AUTHORIZATION_FAILED,
        // The login has ended during the request. The client repeats it with its next login.
        ErrorCode::Unauthenticated => REQUEST_TIMED_OUT,
        ErrorCode::UserNotFound => RESOURCE_NOT_FOUND,
        ErrorCode::DebugDisabled
        | ErrorCode::TlsRequired
        | ErrorCode::UserExists
        | ErrorCode::ActorNotFound
        | ErrorCode::ActorFailed
        | ErrorCode::ActorExists
        | ErrorCode::MessageInvalid
        | ErrorCode::ProgramNotFound
        | ErrorCode::ProgramInvalid
        | ErrorCode::ProgramFault
        | ErrorCode::CounterNotFound
        | ErrorCode::CounterExists
        | ErrorCode::CounterNameInvalid
        | ErrorCode::CountersExhausted
        | ErrorCode::ClockAhead
        | ErrorCode::NodeNameTaken
        | ErrorCode::NodeCopied
        | ErrorCode::PeerRefused
        | ErrorCode::DirectoryDiverged
        | ErrorCode::QueryInvalid
        | ErrorCode::QueryReadOnly
        | ErrorCode::QueryFailed
        | ErrorCode::QueryOutOfMemory
        | ErrorCode::QueryOutOfTime
        | ErrorCode::SchemaNotFound
        | ErrorCode::SchemasDiffer
        | ErrorCode::MirrorNotFound
        | ErrorCode::MirrorExists
        | ErrorCode::MirrorDiverged
        | ErrorCode::MirrorGap
        | ErrorCode::SourceInvalid
        | ErrorCode::SourceActive
        | ErrorCode::KeyNotFound
        | ErrorCode::KeyIndexOff
        | ErrorCode::KeyOrderUnknown
        | ErrorCode::LeaseLost
        | ErrorCode::LeaseNameInvalid
        | ErrorCode::Internal => UNKNOWN_SERVER_ERROR,
    }
}

/// Kafka's code for bytes that are not a valid batch.
pub(crate) fn batch_error(error: &BatchError) -> i16 {
    match error {
        BatchError::Short { .. } | BatchError::Crc { .. } | BatchError::Length(_) => {
            CORRUPT_MESSAGE
        }
        BatchError::Magic(_) => UNSUPPORTED_FOR_MESSAGE_FORMAT,
        BatchError::Count { .. } | BatchError::Compression(_) | BatchError::Empty => INVALID_RECORD,
    }
}

/// Kafka's code for records that consumers could not read. It is never retriable, because the
/// producer would send the same bytes again.
pub(crate) fn records_error(error: &RecordsError) -> i16 {
    match error {
        // Clients split the batch after this error.
        RecordsError::Compression(CompressionError::TooLarge { .. }) => MESSAGE_TOO_LARGE,
        _ => INVALID_RECORD,
    }
}

/// Kafka's code for an error of a transaction's coordinator. Early versions lack PRODUCER_FENCED.
pub(crate) fn transaction_error(error: &TransactionError, has_fenced_code: bool) -> i16 {
    match error {
        TransactionError::Unavailable(cause) => match cause.code {
            // During an upgrade, earlier releases give the same answer. No client retries it.
            ErrorCode::Forbidden | ErrorCode::NotSupported => TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            ErrorCode::Elsewhere | ErrorCode::Unavailable => NOT_COORDINATOR,
            _ => COORDINATOR_NOT_AVAILABLE,
        },
        TransactionError::Concurrent => CONCURRENT_TRANSACTIONS,
        TransactionError::Fenced if has_fenced_code => PRODUCER_FENCED,
        TransactionError::Fenced => INVALID_PRODUCER_EPOCH,
        TransactionError::UnknownProducer => INVALID_PRODUCER_ID_MAPPING,
        TransactionError::InvalidState => INVALID_TXN_STATE,
        TransactionError::InvalidTimeout => INVALID_TRANSACTION_TIMEOUT,
        TransactionError::InvalidName => INVALID_REQUEST,
        TransactionError::Full => POLICY_VIOLATION,
    }
}

/// Kafka's code if a partition or a group gets no consent. Clients expect no codes of the coordinator
/// there, so its temporary errors become `retriable`.
pub(crate) fn participant_error(error: &TransactionError, retriable: i16) -> i16 {
    match transaction_error(error, false) {
        NOT_COORDINATOR | COORDINATOR_NOT_AVAILABLE | CONCURRENT_TRANSACTIONS => retriable,
        code => code,
    }
}

/// Kafka's code for an error of a consumer group.
pub(crate) fn group_error(error: &GroupError) -> i16 {
    match error {
        GroupError::Loading | GroupError::ConversionDelayed => COORDINATOR_LOAD_IN_PROGRESS,
        GroupError::Unavailable(cause) => match cause.code {
            ErrorCode::RecordTooLarge => INVALID_COMMIT_OFFSET_SIZE,
            ErrorCode::Forbidden => GROUP_AUTHORIZATION_FAILED,
            // The partition of the group has moved or is moving. Java's consumers give up after
            // COORDINATOR_NOT_AVAILABLE if they fetch offsets.
            ErrorCode::Elsewhere | ErrorCode::Unavailable => NOT_COORDINATOR,
            // Every client searches for the coordinator again, and retries.
            _ => COORDINATOR_NOT_AVAILABLE,
        },
        GroupError::InvalidGroup => INVALID_GROUP_ID,
        GroupError::UnknownMember => UNKNOWN_MEMBER_ID,
        GroupError::MemberIdRequired(_) => MEMBER_ID_REQUIRED,
        GroupError::IllegalGeneration => ILLEGAL_GENERATION,
        GroupError::RebalanceInProgress => REBALANCE_IN_PROGRESS,
        GroupError::InconsistentProtocol => INCONSISTENT_GROUP_PROTOCOL,
        GroupError::InvalidSessionTimeout => INVALID_SESSION_TIMEOUT,
        GroupError::FencedInstance => FENCED_INSTANCE_ID,
        GroupError::Full => GROUP_MAX_SIZE_REACHED,
        GroupError::NotEmpty => NON_EMPTY_GROUP,
        GroupError::NotFound | GroupError::NotConvertible(_) | GroupError::OtherType(_) => {
            GROUP_ID_NOT_FOUND
        }
        GroupError::MetadataTooLarge => OFFSET_METADATA_TOO_LARGE,
        GroupError::UnknownPartition => UNKNOWN_TOPIC_OR_PARTITION,
        GroupError::Subscribed => GROUP_SUBSCRIBED_TO_TOPIC,
        GroupError::InvalidHeartbeat(_) => INVALID_REQUEST,
        GroupError::FencedMemberEpoch => FENCED_MEMBER_EPOCH,
        GroupError::StaleMemberEpoch => STALE_MEMBER_EPOCH,
        GroupError::UnreleasedInstance => UNRELEASED_INSTANCE_ID,
        GroupError::UnsupportedAssignor => UNSUPPORTED_ASSIGNOR,
        GroupError::InvalidPattern(_) => INVALID_REGULAR_EXPRESSION,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::error::ResponseError;
    use pyralog_model::{ApiError, Remedy};

    #[test]
    fn temporary_errors_are_retriable_and_permanent_ones_are_not() {
        for code in ErrorCode::ALL {
            let kafka = ResponseError::try_from_code(kafka_error(*code)).expect("a known code");
            if matches!(code.remedy(), Remedy::Retry | Remedy::GoElsewhere) {
                assert!(kafka.is_retriable(), "{code} became {kafka:?}");
            }
            // Kafka defines these two as retriable.
            let is_exception =
                matches!(code, ErrorCode::RecordCorrupt | ErrorCode::PartitionNotFound);
            let is_login = *code == ErrorCode::Unauthenticated;
            if code.remedy() == Remedy::GiveUp && !is_exception && !is_login {
                assert!(!kafka.is_retriable(), "{code} became {kafka:?}");
            }
        }
    }

    #[test]
    fn every_group_error_has_the_right_code() {
        let unavailable = |code| GroupError::Unavailable(ApiError::new(code, ""));
        for (error, name) in [
            (GroupError::Loading, "CoordinatorLoadInProgress"),
            (unavailable(ErrorCode::DiskFull), "CoordinatorNotAvailable"),
            (unavailable(ErrorCode::Elsewhere), "NotCoordinator"),
            (unavailable(ErrorCode::Unavailable), "NotCoordinator"),
            (unavailable(ErrorCode::RecordTooLarge), "InvalidCommitOffsetSize"),
            (GroupError::InvalidGroup, "InvalidGroupId"),
            (GroupError::UnknownMember, "UnknownMemberId"),
            (GroupError::MemberIdRequired("a".into()), "MemberIdRequired"),
            (GroupError::IllegalGeneration, "IllegalGeneration"),
            (GroupError::RebalanceInProgress, "RebalanceInProgress"),
            (GroupError::InconsistentProtocol, "InconsistentGroupProtocol"),
            (GroupError::InvalidSessionTimeout, "InvalidSessionTimeout"),
            (GroupError::FencedInstance, "FencedInstanceId"),
            (GroupError::Full, "GroupMaxSizeReached"),
            (GroupError::NotEmpty, "NonEmptyGroup"),
            (GroupError::NotFound, "GroupIdNotFound"),
            (GroupError::MetadataTooLarge, "OffsetMetadataTooLarge"),
            (GroupError::UnknownPartition, "UnknownTopicOrPartition"),
            (GroupError::Subscribed, "GroupSubscribedToTopic"),
            (GroupError::FencedMemberEpoch, "FencedMemberEpoch"),
            (GroupError::StaleMemberEpoch, "StaleMemberEpoch"),
            (GroupError::UnreleasedInstance, "UnreleasedInstanceId"),
            (GroupError::UnsupportedAssignor, "UnsupportedAssignor"),
            (GroupError::InvalidPattern(String::new()), "InvalidRegularExpression"),
        ] {
            let code = ResponseError::try_from_code(group_error(&error)).expect("a known code");
            assert_eq!(format!("{code:?}"), name);
        }
    }
}
