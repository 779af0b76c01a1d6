//! Planted bugs, to check that the tests detect them. Builds without debug assertions
//! do not contain them.

/// A planted bug in the replication protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OuroborosMutation {
    /// A store appends and serves records before its own log matches its predecessor's.
    SendsBeforeMatching,
    /// A store follows its source without comparing the logs.
    MatchingSkipped,
    /// A follower accepts messages of older sessions.
    OldSessionAccepted,
    /// A session continues when a store gets a new role.
    SessionContinues,
    /// The commit offset advances although the chain is too short.
    MinInSyncIgnored,
    /// A new head shows its own commit offset before it has that of the tail.
    HeadServesBeforeTail,
    /// A member counts records as durable when it appends them.
    DurableBeforeSync,
    /// A store acts by its copy of the table before it has applied its own `Boot`.
    OldTableUsed,
    /// A store continues although the table says that the epoch has ended.
    SealIgnored,
    /// A store that restarted in an epoch follows the tail, as if it were a learner.
    EligibleStoreLearns,
    /// A store continues the role of its previous incarnation.
    IncarnationIgnored,
    /// A store that has reported the end of its log removes records before the next epoch.
    SealedStoreTruncates,
    /// The row of a partition that has left can begin a new epoch.
    LeftRowChanges,
    /// A repeated `Enter` resets the row.
    EnterCountsTwice,
    /// A learner can become the head.
    LearnerIsSource,
    /// A learner joins if its log is long enough, whatever its content.
    CaughtUpByLength,
    /// A learner joins before it has the whole log of the head.
    LearnerJoinsEarly,
    /// A member takes its own durable records for stable, although its source is still syncing them.
    SourceSyncIgnored,
    /// A member tells its successor that staged records are stable.
    StableBeforeSync,
    /// A member sends the records of earlier epochs before they are stable.
    OldRecordsOverlap,
    /// The report of one member suffices for the next epoch, although that member has crashed.
    CrashedMemberSuffices,
    /// A member that has crashed stays in the chain, although its log is shorter than the complete ones.
    CrashedMemberStays,
    /// A learner carries out an order although its source has lost records since.
    RolledBackSourceFollowed,
    // The following bugs concern the callers of this crate. The simulation contains them.
    /// All stores of the new circle are eligible after a move.
    #[cfg(any(test, debug_assertions))]
    AllStoresEnterEligible,
    /// The new circle begins with the last epoch of the old one.
    #[cfg(any(test, debug_assertions))]
    EpochReusedAfterMove,
    /// The committer performs appends of earlier incarnations.
    #[cfg(any(test, debug_assertions))]
    OldAppendAccepted,
    /// A member takes completions of its previous incarnation for its own.
    #[cfg(any(test, debug_assertions))]
    OldCompletionAccepted,
    /// The head answers a repeated request at once if its log has the record.
    #[cfg(any(test, debug_assertions))]
    RetryAnsweredAtOnce,
    /// Producers continue to wait although the store has removed their records.
    #[cfg(any(test, debug_assertions))]
    RemovedRecordAnswered,
    /// The head continues its epoch after it has withdrawn staged records.
    #[cfg(any(test, debug_assertions))]
    WithdrawnOffsetsReused,
}

pyralog_model::active_mutation!(OuroborosMutation);
