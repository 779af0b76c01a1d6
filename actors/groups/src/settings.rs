//! The settings of coordinators, and the limits that bound their memory.

use std::time::Duration;

/// How long a leader accepts further batches of a producer after it has asked for a consent. The coordinator
/// waits longer for missing markers before it confirms the end of the transaction. So the first batch of the
/// next transaction is checked, also in a partition that lacks the marker.
pub const CONSENT_LIFETIME: Duration = Duration::from_millis(800);

/// The settings of all coordinators of a node.
#[derive(Debug, Clone)]
pub struct GroupSettings {
    /// How long the first rebalance of an empty group waits for further members. The wait is
    /// repeated while new members join, up to the rebalance timeout. Zero disables it.
    pub initial_rebalance_delay: Duration,
    /// The shortest session timeout.
    pub session_timeout_min: Duration,
    /// The longest session timeout.
    pub session_timeout_max: Duration,
    /// How long a new member may wait in a rebalance before it knows its id. It cannot send
    /// heartbeats, and its client may be gone.
    pub new_member_timeout: Duration,
    /// The interval between the heartbeats of a member of the consumer protocol.
    pub consumer_heartbeat_interval: Duration,
    /// A member of the consumer protocol is removed after this time without a heartbeat.
    pub consumer_session_timeout: Duration,
    /// How long a group without members keeps an offset after its log has removed that position.
    pub offsets_retention: Duration,
    /// The interval between searches for expired offsets.
    pub retention_check_interval: Duration,
    /// The limits of each coordinator.
    pub limits: GroupLimits,
    /// The settings of transactions.
    pub transactions: TransactionSettings,
}

impl Default for GroupSettings {
    fn default() -> GroupSettings {
        GroupSettings {
            initial_rebalance_delay: Duration::from_millis(500),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(1_800),
            new_member_timeout: Duration::from_secs(300),
            consumer_heartbeat_interval: Duration::from_secs(3),
            consumer_session_timeout: Duration::from_secs(45),
            offsets_retention: Duration::from_secs(7 * 24 * 60 * 60),
            retention_check_interval: Duration::from_secs(600),
            limits: GroupLimits::default(),
            transactions: TransactionSettings::default(),
        }
    }
}

/// The limits of one coordinator.
#[derive(Debug, Clone)]
pub struct GroupLimits {
    /// The most groups. Beyond it, requests that would create a group get a retriable error.
    pub groups_max: usize,
    /// The most members of a group.
    pub members_max: usize,
    /// The most partitions for which a group has an offset.
    pub offsets_max: usize,
    /// The most bytes of the metadata of one offset.
    pub offset_metadata_bytes_max: usize,
    /// The most bytes of the protocol metadata of one member.
    pub member_bytes_max: usize,
    /// The most bytes of the protocol metadata of all members of a group, and of their
    /// assignments. A generation is stored as one record.
    pub group_bytes_max: usize,
    /// The most bytes of the stored state of all groups. Beyond it, nothing new is accepted and
    /// nothing grows, except for assignments.
    pub state_bytes_max: usize,
    /// The most bytes of one append. A single larger write is appended alone.
    pub append_bytes_max: usize,
    /// The bytes of queued records at which requests that write are refused.
    pub queue_bytes_max: usize,
    /// The most requests in the mailbox of the coordinator.
    pub requests_max: usize,
    /// A checkpoint is written when the log has grown by this many bytes, and by four times the
    /// size of the state.
    pub checkpoint_bytes_min: u64,
}

impl Default for GroupLimits {
    fn default() -> GroupLimits {
        GroupLimits {
            groups_max: 100_000,
            members_max: 1_000,
            offsets_max: 100_000,
            offset_metadata_bytes_max: 4_096,
            member_bytes_max: 1 << 20,
            group_bytes_max: 8 << 20,
            state_bytes_max: 64 << 20,
            append_bytes_max: 1 << 20,
            queue_bytes_max: 16 << 20,
            requests_max: 4_096,
            checkpoint_bytes_min: 1 << 20,
        }
    }
}

/// The settings of transactions. The limits are those of one coordinator.
#[derive(Debug, Clone)]
pub struct TransactionSettings {
    /// The longest timeout that a producer may ask for.
    pub timeout_max: Duration,
    /// An idle transactional id is forgotten after this time.
    pub id_expiration: Duration,
    /// The interval between searches for transactions that no coordinator knows.
    pub check_interval: Duration,
    /// The most transactional ids.
    pub ids_max: usize,
    /// The most partitions and groups in one transaction.
    pub participants_max: usize,
    /// The most bytes of transactions and pending offsets. They count as part of the stored state.
    pub state_bytes_max: usize,
}

impl Default for TransactionSettings {
    fn default() -> TransactionSettings {
        TransactionSettings {
            timeout_max: Duration::from_secs(3_600),
            id_expiration: Duration::from_secs(7 * 24 * 60 * 60),
            check_interval: Duration::from_secs(30),
            ids_max: 100_000,
            participants_max: 10_000,
            state_bytes_max: 32 << 20,
        }
    }
}
