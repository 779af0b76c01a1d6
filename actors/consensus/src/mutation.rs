//! Planted bugs, to check that the tests detect them.

/// A planted bug of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RaftMutation {
    /// Answer a vote before it is durable (B2).
    VoteNotDurable,
    /// Report entries as durable before they are (B1).
    EntriesNotDurable,
    /// Write the entries after a snapshot before the snapshot.
    EntriesBeforeSnapshot,
    /// Take part before the replica is admitted.
    AdmissionIgnored,
    /// Vote without regard to what other replicas know.
    KnowledgeIgnored,
    /// Report "not done" when a leader that appended a command loses its leadership.
    TruncatedIsRefused,
    /// Confirm a leader without asking a majority (B12).
    LeadershipNotConfirmed,
    /// Start an election without a successful pre-vote.
    PreVoteIgnored,
    /// Forget a postponed purge when the leadership ends.
    PurgeNotResumed,
}

pyralog_model::active_mutation!(RaftMutation);
