//! Planted bugs of whole nodes. Each names a directed test that must fail with it. `.ci/test --bugs` checks that.
//!
//! These bugs lie in many crates and between them, so the planted one belongs to the process: the variable
//! `PYRALOG_BUG` names it. Only builds with debug assertions read it. In all other builds
//! [`is_planted`](ClusterBug::is_planted) is always false, and the compiler removes the code.

use std::sync::LazyLock;

static PLANTED: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("PYRALOG_BUG").ok());

/// A planted bug in the code around the replication protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterBug {
    /// A chain of one replica acknowledges `acks=all` although the log has three replicas.
    /// Test: `min_in_sync::tests::a_move_never_requires_replicas_that_it_is_still_creating`
    OneDiskAcknowledges,
    /// A store that was restored from a backup keeps its vote and can lead.
    /// Test: `copy_faults::restores::a_backup_and_a_copy_that_is_behind_wait_for_the_complete_one`
    RestoredStoreIsTrusted,
    /// A store that was restored from before its last start never rejoins its circles.
    /// Test: `copy_faults::restores::a_backup_and_a_copy_that_is_behind_wait_for_the_complete_one`
    RestoredStoreNeverRejoins,
    /// A store whose disk hangs stays in its chains.
    /// Test: `copy_faults::storage::the_other_copies_take_over_from_a_leader_whose_disk_hangs`
    HungDiskStays,
    /// A replica keeps a key whose tombstone the other replicas have removed.
    /// Test: `copy_faults::storage::a_key_stays_deleted_on_a_copy_that_has_missed_its_tombstone`
    DeletedKeyReturns,
    /// A leader refuses writes while its partition is between two circles.
    /// Test: `copy_faults::a_node_that_has_missed_a_move_does_not_wait_for_a_dead_one`
    MoveRefusesWrites,
    /// A store that has never seen a circle waits for all of its other stores.
    /// Test: `copy_faults::a_node_that_has_missed_a_move_does_not_wait_for_a_dead_one`
    NewCircleWaitsForAll,
    /// A move cannot be cancelled.
    /// Test: `administration::stuck_moves::a_move_to_a_lost_node_is_ended_by_each_command`
    MoveCannotBeCancelled,
    /// The number of replicas of a new log depends on the nodes that are up.
    /// Test: `admin::placement::tests::copies_are_on_different_nodes`
    ReplicasFollowLiveNodes,
    /// An offset is out of range only if all nodes with a replica answer.
    /// Test: `copy_faults::reads::an_offset_is_out_of_range_while_a_node_is_down`
    OutOfRangeNeedsAllNodes,
    /// A restarted leader serves no reads while too few replicas are in sync.
    /// Test: `tests::short_chain::a_restarted_head_serves_all_records_that_may_be_acknowledged`
    UnreadableBelowMinimum,
    /// A replica with a damaged batch is not rebuilt.
    /// Test: `copy_faults::storage::a_damaged_copy_stays_until_two_others_are_in_sync`
    DamagedReplicaStays,
    /// A new replica of a compacted log does not know that offsets are missing.
    /// Test: `replicas::a_replica_of_a_compacted_log_knows_that_it_has_gaps`
    GapsAreForgotten,
    /// A replica is deleted before the remaining ones are complete.
    /// Test: `circles::moves::tests::a_complete_replica_leaves_only_when_the_remaining_ones_are_complete`
    ShrinksEarly,
    /// Any batch of a new idempotent producer can begin its session.
    /// Test: `served_partition::tests::a_new_leader_stores_the_first_batches_of_a_producer_in_order`
    AnyBatchBeginsSession,
    /// A leader serves reads without a lease.
    /// Test: `copy_faults::reads::a_paused_leader_does_not_answer_from_its_old_state`
    ReadsWithoutLease,
    /// A leader that stops cleanly does not pass its last records on.
    /// Test: `tests::controller::last_head::the_next_head_copies_the_last_records_of_a_head_that_leaves`
    CleanStopDropsRecords,
    /// The key index claims offsets above the commit offset.
    /// Test: `replicas::an_index_finds_records_that_are_committed_after_a_restart`
    IndexSkipsUncommitted,
    /// The circle of two replicas never adds its witness.
    /// Test: `elastic::placement::two_copies_survive_the_loss_of_either_node`
    WitnessNeverVotes,
    /// Local retention may remove records whose object is uploaded, before a manifest names it.
    /// Test: `tiering::outages::records_stay_on_the_disk_until_a_manifest_names_them`
    RemovalBeforeCommit,
    /// Local retention does not wait for uploads.
    /// Test: `tiering::outages::only_cold_reads_wait_for_a_bucket_that_is_down`
    RemovalBeforeUpload,
    /// A commit of a manifest counts although its request has failed.
    /// Test: `tiering::outages::records_stay_on_the_disk_until_a_manifest_names_them`
    FailedCommitCounts,
    /// The sweep also deletes the objects of manifests that are younger than the delay.
    /// Test: `tests::garbage_is_what_no_later_manifest_can_name`
    SweepTakesNewObjects,
    /// A new replica of a tiered log does not index the keys in the bucket.
    /// Test: `tiering::moves::an_only_replica_moves_without_local_records`
    ColdKeysAreSkipped,
    /// The key index of a returning replica takes a synthetic abort marker for the outcome of a transaction.
    /// Test: `replicas::cold_keys::an_index_has_the_keys_of_a_transaction_whose_marker_the_replica_has_missed`
    SyntheticAbortsAreBelieved,
    /// The key index of a tiered log asks the bucket for the keys of each aborted batch.
    /// Test: `replicas::cold_keys::an_abort_after_the_decided_start_needs_no_request_to_the_bucket`
    LocalAbortsAreCold,
    /// The backup of a compacted log continues although a tombstone was removed before its upload.
    /// Test: `uploader::plan::tests::a_backup_that_cannot_be_continued_begins_again_unless_it_is_tiered`
    BackupMissesTombstone,
    /// A coordinator that has missed a recovery gives consumers its stored offsets.
    /// Test: `transactions::lost_offsets::a_coordinator_applies_the_recoveries_that_it_has_missed`
    MissedRecoveryIsIgnored,
    /// A restore point keeps the records of transactions that commit after it.
    /// Test: `points::assembly::tests::an_open_transaction_counts_only_with_a_decision_to_commit`
    PointHasOpenTransactions,
    /// The point of a single log keeps the records of transactions that are open.
    /// Test: `transactions::log_restores::no_transaction_spans_a_restore`
    LogPointHasOpenTransactions,
    /// The restore of a cluster drops the sessions of producers, so an outbox repeats its last outputs.
    /// Test: `tiering::restore_points::the_last_whole_point_is_kept_and_restored`
    RestoreDropsSessions,
    /// The restore of a cluster takes the last uploads instead of the ends of its point.
    /// Test: `tiering::restore_points::a_damaged_point_leaves_the_earlier_ones`
    RestoreIgnoresPoint,
    /// A restore point is stored without a new catalog, so the saved counters are older than its records.
    /// Test: `tiering::restore_points::the_last_whole_point_is_kept_and_restored`
    PointSavesNoCatalog,
    /// A restore takes the newest manifest if the bucket lacks the one that its point names.
    /// Test: `tiering::restore_points::a_point_without_its_manifest_is_refused`
    RestoreIgnoresMissingUpload,
    /// Only restore points start the upload of a few records, so a delayed point stops the backup.
    /// Test: `transactions::lost_offsets::the_newest_uploads_bring_no_lost_offset_back`
    UploadsWaitForPoint,
    /// A sweep deletes manifests that a restore point names.
    /// Test: `tiering::restore_points::the_last_whole_point_is_kept_and_restored`
    SweepIgnoresPoints,
    /// A shard stores a repeated delivery of messages again.
    /// Test: `tests::splits::messages_of_a_sender_that_is_not_split_arrive_once`
    RepeatedDeliveryIsStored,
    /// A message is marked as handled in a commit after that of its receiver.
    /// Test: `tests::messages::a_message_is_handled_once_wherever_the_power_is_cut`
    HandledAfterCommit,
    /// A timer that has fired is not remembered when its bucket is loaded again.
    /// Test: `tests::messages::a_restart_fires_only_the_rest_of_a_bucket`
    FiredTimersReturn,
    /// A shard that starts does not load the timers of earlier runs.
    /// Test: `tests::messages::timers_survive_a_power_cut_and_fire_in_order_unless_replaced_or_cancelled`
    TimersAreForgotten,
    /// Reads return the records of aborted transactions from sealed segments.
    /// Test: `tests::transactions::a_missing_list_of_aborts_is_rebuilt_from_the_segments`
    SealedAbortsAreForgotten,
    /// A query reads each partition up to its last stable offset, without asking the coordinators.
    /// Test: `transactions::readers::sql_reads_behind_an_open_transaction_and_other_readers_stop_before_it`
    QueryStopsAtStableOffset,
    /// A coordinator does not send a marker again after a failure.
    /// Test: `transactions::lost_records::a_decided_commit_ends_only_its_own_records`
    FailedMarkerCounts,
    /// A column file gets the records of transactions that are still open.
    /// Test: `analytics::iceberg::a_commit_behind_an_open_transaction_is_published`
    ColumnFileHasOpenTransactions,
    /// A query goes on without the rows of a task that failed on another node.
    /// Test: `analytics::tasks::failed_tasks_are_repeated_or_reported`
    FailedTaskHasNoRows,
    /// The task of a query on another node also reads transactions that the query must not see.
    /// Test: `analytics::tasks::tasks_hide_open_transactions`
    TaskIgnoresSnapshot,
    /// A task of a shuffle takes the failure of an input for the end of its rows.
    /// Test: `analytics::shuffles::failed_shuffles_are_repeated_or_reported`
    FailedShuffleHasNoRows,
    /// A query does not pin the compacted partitions that it reads.
    /// Test: `pins::a_snapshot_keeps_its_keys_until_it_is_dropped`
    QueryTakesNoPins,
    /// A read of a whole log has only the partitions that its node knows.
    /// Test: `expectations::unknown_partitions::an_outdated_node_refuses_to_read_a_part_of_a_log`
    ReadsOnlyKnownPartitions,
    /// An added partition takes records before it is announced.
    /// Test: `expectations::unknown_partitions::a_partition_takes_no_record_that_readers_could_miss`
    WritesBeforeAnnouncement,
    /// A new leader of a first partition does not ask the other copies for the number of partitions.
    /// Test: `expectations::unknown_partitions::an_outdated_leader_learns_the_number_from_the_other_copies`
    LeaderForgetsAnnouncement,
    /// A journal does not learn the epoch floor of the other journals.
    /// Test: `journals::a_new_log_begins_above_the_epochs_of_other_journals`
    EachJournalHasOwnFloor,
    /// The replicas of a lost disk begin as if they had never had records.
    /// Test: `disks::a_lost_only_copy_needs_consent_and_begins_a_later_epoch`
    LostDiskLooksEmpty,
    /// A mirror keeps the producer ids of its source, so a new producer's batches count as duplicates.
    /// Test: `mirroring::moving::new_producers_lose_nothing`
    MirrorKeepsProducers,
    /// A mirror copies the records of aborted transactions.
    /// Test: `mirroring::batches::only_committed_records_arrive`
    MirrorCopiesAborts,
    /// A mirror goes on after the promotion of a log.
    /// Test: `mirroring::moving::late_records_are_reported_and_not_copied`
    MirrorIgnoresPromotion,
    /// A single node does not store that a mirrored log has gaps, so `count(*)` counts offsets after a restart.
    /// Test: `mirroring::batches::a_single_node_remembers_gaps`
    MirrorSetsNoGapMark,
    /// The writer of the registry decides a change with the schemas that its node has happened to read.
    /// Test: `schemas::faults::an_undecided_append_gives_no_id_twice`
    RegistryWriterIsUnfenced,
    /// A node that cannot read the log `_schemas` answers from its memory that a schema does not exist.
    /// Test: `schemas::faults::a_node_without_the_log_never_answers_404`
    RegistryAnswersWhileStale,
    /// The registry skips no ids after a loss of records.
    /// Test: `schemas::restores::a_restore_of_a_cluster_reuses_no_id`
    RegistryReusesIds,
    /// A queue confirms an acknowledgement before its state is committed.
    /// Test: `queues::faults::an_acceptance_waits_for_its_commit`
    ShareAnswersBeforeCommit,
    /// A shard stores the state of a queue that an earlier leader sends.
    /// Test: `shard::tests::only_the_last_loader_can_write_and_it_can_leave_no_write_out`
    OldShareLeaderWrites,
    /// A dying record is done before its dead letter is durable.
    /// Test: `queue::tests::random_histories_keep_the_invariant`
    DoneBeforeDeadLetter,
    /// A queue keeps its state of offsets that the log has lost, and skips the new records there.
    /// Test: `queues::rollbacks::new_records_at_lost_offsets_are_offered`
    ShareStateOutlivesRestore,
}

impl ClusterBug {
    /// True if this process runs with this bug.
    #[inline]
    pub fn is_planted(self) -> bool {
        cfg!(debug_assertions) && PLANTED.as_ref().is_some_and(|name| *name == format!("{self:?}"))
    }
}
