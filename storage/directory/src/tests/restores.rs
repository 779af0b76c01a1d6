//! What feature levels 4, 5 and 7 add: the bucket, its manifests, restores, and the origins of logs.

use super::golden::check;
use super::levels::{raise, raised_cluster, upgrade};
use super::*;
use crate::lost_commits::LOST_COMMITS_MAX;
use crate::origins::DELETED_ORIGINS_MAX;
use crate::{
    BackupCommand, BucketId, FilledPartition, KnownManifest, LogEntry, LogOrigin,
    PartitionRecovery, RECOVERIES_PER_COMMAND, RestoreSource, RestoreStage,
};
use DirectoryCommand::Backup;
use pyralog_model::{CounterNumber, LeaderEpoch, Offset, PartitionNumber};

const BEGIN: BackupCommand =
    BackupCommand::BeginClusterRestore { source: ClusterId(9), last_log: LogNumber(20) };

/// Applies commands, and checks the snapshot after each one.
fn apply_all(directory: &mut Directory, commands: &[DirectoryCommand]) {
    for command in commands {
        apply(directory, command).unwrap();
        assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), *directory);
    }
}

fn at_level(level: u16) -> Directory {
    let mut directory = cluster(0);
    apply_all(
        &mut directory,
        &[upgrade(1, level), upgrade(2, level), upgrade(3, level), raise(level)],
    );
    directory
}

fn set_bucket(before: Option<u128>, after: u128) -> DirectoryCommand {
    Backup(BackupCommand::SetBucket { before: before.map(BucketId), after: BucketId(after) })
}

fn restore(name: &str, log: u64, is_whole_cluster: bool) -> DirectoryCommand {
    let entry = LogEntry {
        number: LogNumber(log),
        name: name.parse().unwrap(),
        partitions: 1,
        replication_factor: 3,
        settings: LogSettings {
            segment_bytes: 65_536,
            max_message_bytes: 1,
            ..LogSettings::default()
        },
        internal: false,
        schema: None,
    };
    let source = RestoreSource {
        cluster: ClusterId(9),
        log: LogNumber(log),
        until_ms: None,
        is_whole_cluster,
    };
    Backup(BackupCommand::RestoreLog {
        entry: entry.into(),
        assignment: spread_over(&[1, 2, 3]),
        source,
    })
}

fn filled(log: u64) -> DirectoryCommand {
    filled_to(log, 5)
}

fn filled_to(log: u64, end: u64) -> DirectoryCommand {
    let partitions =
        vec![(PartitionNumber(0), FilledPartition { end: Offset(end), epoch: LeaderEpoch(70) })];
    Backup(BackupCommand::PartitionsFilled { number: LogNumber(log), partitions })
}

fn counters() -> DirectoryCommand {
    let named = vec![("c".parse().unwrap(), CounterMode::Leased, 8)];
    Backup(BackupCommand::RestoreCounters {
        named,
        internal: vec![(CounterNumber::PRODUCER_IDS, 6)],
    })
}

#[test]
fn the_encodings_of_the_fourth_level_are_stable() {
    check(set_bucket(Some(1), 2), "0b1900010102");
    check(Backup(BEGIN), "0b19010914");
    check(restore("a", 7, true), "0b1902070161010380800401000000000301020309070001");
    check(counters(), "0b19030101630108010706");
    check(Backup(BackupCommand::EndListing), "0b1904");
    check(filled(7), "0b19050701000546");
    assert!(matches!(
        refused(&raised_cluster(3), set_bucket(None, 1)),
        DirectoryError::LevelTooLow { .. }
    ));
}

#[test]
fn the_first_node_chooses_the_bucket() {
    let mut directory = at_level(4);
    apply_all(&mut directory, &[set_bucket(None, 1), set_bucket(None, 2)]);
    assert_eq!(directory.bucket(), Some(BucketId(1)));
}

#[test]
fn a_restored_log_has_one_replica_and_cannot_change_until_it_is_filled() {
    let (mut directory, id) = (at_level(4), PartitionId::new(1, 0));
    apply_all(&mut directory, &[restore("a", 7, false)]);
    let first = directory.placement(id).unwrap().replicas.clone();
    assert_eq!(first.len(), 1);
    assert!(matches!(refused(&directory, add_partitions(1, 2)), DirectoryError::Restoring(_)));
    apply_all(&mut directory, &[filled(1)]);
    let change = directory.partition_move(id).unwrap();
    assert_eq!((&change.from, change.to.len()), (&first, 3));
    assert!(
        directory.placement(id).unwrap().generation >= 70
            && directory.log_restore(id.log).is_none()
    );
    assert!(matches!(refused(&directory, Backup(BEGIN)), DirectoryError::Restore(_)));
}

#[test]
fn the_logs_of_a_cluster_keep_their_numbers_and_are_served_together() {
    let mut directory = at_level(4);
    apply_all(
        &mut directory,
        &[Backup(BEGIN), restore("a", 7, true), filled(7), restore("b", 3, true), counters()],
    );
    apply_all(&mut directory, &[Backup(BackupCommand::EndListing)]);
    assert_eq!(directory.log_restores().map(|(log, _)| log.0).collect::<Vec<_>>(), [3, 7]);
    for command in [create("new", 1, 1), counter("d", CounterMode::Exact), restore("e", 4, false)] {
        assert!(matches!(refused(&directory, command), DirectoryError::Restoring(_)));
    }
    apply_all(&mut directory, &[delete(3), create("new", 1, 1)]);
    assert_eq!(directory.cluster_restore(), Some((ClusterId(9), RestoreStage::Done)));
    assert_eq!(directory.logs().map(|log| log.number.0).collect::<Vec<_>>(), [7, 21]);
    assert_eq!(directory.counter_floor(CounterNumber::FIRST_USER_COUNTER), 8);
    assert_eq!(directory.log_restores().count(), 0);
}

fn add_manifest(bucket: u128, log: u64, number: u64) -> DirectoryCommand {
    let manifests = vec![(PartitionId::new(log, 0), KnownManifest { number, is_tiered: true })];
    Backup(BackupCommand::AddKnownManifests { bucket: BucketId(bucket), manifests })
}

fn replica_filled(generation: u64) -> DirectoryCommand {
    let filled = FilledPartition { end: Offset(5), epoch: LeaderEpoch(70) };
    let partitions = vec![(PartitionNumber(0), generation, filled)];
    Backup(BackupCommand::ReplicasFilled { number: LogNumber(1), partitions })
}

fn move_restores(from: NodeNumber, to: &[NodeNumber]) -> DirectoryCommand {
    Backup(BackupCommand::MoveRestores { from, to: to.to_vec() })
}

#[test]
fn the_encodings_of_the_fifth_level_are_stable() {
    check(replica_filled(2), "0c1906010100020546");
    check(move_restores(NodeNumber(1), &[NodeNumber(2)]), "0c1907010102");
    check(add_manifest(9, 1, 3), "0c1908090101000301");
    let refusal = refused(&at_level(4), add_manifest(9, 1, 3));
    assert!(matches!(refusal, DirectoryError::LevelTooLow { .. }));
}

#[test]
fn a_manifest_is_known_until_its_log_is_deleted_or_its_bucket_is_replaced() {
    let mut directory = at_level(5);
    let numbers = |directory: &Directory| -> Vec<u64> {
        directory.known_manifests().values().map(|it| it.number).collect()
    };
    apply_all(&mut directory, &[create("a", 1, 1), create("b", 1, 1), set_bucket(None, 9)]);
    let commands = [(9, 1, 3), (9, 1, 2), (8, 1, 4), (9, 2, 5), (9, 3, 6)];
    apply_all(&mut directory, &commands.map(|(bucket, log, at)| add_manifest(bucket, log, at)));
    assert_eq!(numbers(&directory), [3, 5]);
    apply_all(&mut directory, &[delete(1), set_bucket(Some(9), 9)]);
    assert_eq!(numbers(&directory), [5]);
    apply_all(&mut directory, &[set_bucket(Some(9), 8)]);
    assert!(numbers(&directory).is_empty());
}

#[test]
fn a_restore_that_has_moved_ignores_the_report_of_its_earlier_node() {
    let (mut directory, id) = (at_level(5), PartitionId::new(1, 0));
    apply_all(&mut directory, &[restore("a", 7, false)]);
    let before = directory.placement(id).unwrap().clone();
    let others: Vec<_> = (1..=3).map(NodeNumber).filter(|it| before.replicas != [*it]).collect();
    let commands = [move_restores(before.replicas[0], &others), replica_filled(before.generation)];
    apply_all(&mut directory, &commands);
    let after = directory.placement(id).unwrap().clone();
    assert!(others.contains(&after.replicas[0]) && directory.log_restore(id.log).is_some());
    apply_all(&mut directory, &[replica_filled(after.generation)]);
    let change = directory.partition_move(id).unwrap();
    assert_eq!((&change.from, change.to.len()), (&after.replicas, 3));
}

/// Deletes the last log, and restores it up to `end`.
fn delete_and_restore(directory: &mut Directory, end: u64) {
    let last = directory.next_log_number().0 - 1;
    let mut command = restore("a", last, false);
    if let Backup(BackupCommand::RestoreLog { source, .. }) = &mut command {
        source.cluster = directory.cluster().unwrap();
    }
    apply_all(directory, &[delete(last), command, filled_to(last + 1, end)]);
}

fn earlier_logs(directory: &Directory, log: u64, partition: u32) -> Vec<(u64, u64)> {
    directory
        .earlier_logs(PartitionId::new(log, partition))
        .map(|(log, end)| (log.0, end.0))
        .collect()
}

fn restore_origin(log: u64, source: u64) -> DirectoryCommand {
    let origin = LogOrigin { source: Some(LogNumber(source)), ends: vec![Offset(9)] };
    Backup(BackupCommand::RestoreOrigin { number: LogNumber(log), origin })
}

#[test]
fn a_log_inherits_the_records_that_all_its_restores_have_kept() {
    let mut directory = at_level(7);
    apply_all(&mut directory, &[create("a", 1, 1)]);
    [8, 5, 9].into_iter().for_each(|end| delete_and_restore(&mut directory, end));
    assert_eq!(earlier_logs(&directory, 4, 0), [(3, 9), (2, 5), (1, 5)]);
    assert_eq!(earlier_logs(&directory, 2, 1), [(1, 0)], "a partition that was added later");
    (0..DELETED_ORIGINS_MAX).for_each(|_| delete_and_restore(&mut directory, 9));
    assert_eq!(directory.log_origins().len(), DELETED_ORIGINS_MAX + 1);
    assert_eq!(directory.log_origins().keys().next(), Some(&LogNumber(4)));
}

#[test]
fn a_log_of_another_cluster_or_below_the_seventh_level_has_no_origin() {
    let (mut earlier, mut directory) = (at_level(6), at_level(7));
    apply_all(&mut earlier, &[create("a", 1, 1)]);
    delete_and_restore(&mut earlier, 5);
    apply_all(&mut directory, &[create("a", 1, 1), restore("b", 1, false), filled(2)]);
    assert!(earlier.log_origins().is_empty() && directory.log_origins().is_empty());
    assert!(matches!(refused(&earlier, restore_origin(7, 3)), DirectoryError::LevelTooLow { .. }));
}

#[test]
fn a_restored_cluster_keeps_its_origins_up_to_the_restored_ends() {
    check(restore_origin(7, 3), "0e19090701030109");
    let mut directory = at_level(7);
    apply_all(&mut directory, &[Backup(BEGIN), restore("a", 7, true), restore_origin(7, 3)]);
    assert!(matches!(refused(&directory, restore_origin(3, 7)), DirectoryError::Restore(_)));
    apply_all(&mut directory, &[filled(7), Backup(BackupCommand::EndListing)]);
    assert_eq!(earlier_logs(&directory, 7, 0), [(3, 5)]);
    apply_all(&mut directory, &[delete(7), restore("a", 7, false), filled(21)]);
    assert_eq!(directory.log_origins()[&LogNumber(21)].source, None);
}

#[test]
fn restored_obelisks_raise_the_floors_of_their_own_counters() {
    let raise = |counter| Backup(BackupCommand::RaiseCounters { floors: vec![(counter, 9)] });
    check(raise(CounterNumber::FENCING_TOKENS), "0e190a010b09");
    let mut directory = at_level(7);
    apply_all(&mut directory, &[raise(CounterNumber::FENCING_TOKENS)]);
    assert_eq!(directory.counter_floor(CounterNumber::FENCING_TOKENS), 9);
    for other in [CounterNumber::TIME, CounterNumber::FIRST_USER_COUNTER] {
        assert!(matches!(refused(&directory, raise(other)), DirectoryError::Restore(_)));
    }
}

fn recovery(end: u64) -> PartitionRecovery {
    let (id, log_name) = (PartitionId::new(1, 0), "a".parse().unwrap());
    PartitionRecovery { id, log_name, end: Offset(end), lost_before_ms: Some(3) }
}

#[test]
fn a_missed_recovery_stays_until_each_coordinator_has_applied_it() {
    let missed = |end| {
        Backup(BackupCommand::RecoveriesMissed {
            coordinators: vec![2, 4],
            recoveries: vec![recovery(end)],
        })
    };
    let applied = |coordinator| {
        Backup(BackupCommand::RecoveriesApplied { coordinator, recoveries: vec![recovery(9)] })
    };
    check(missed(9), "0e190b0202040101000161090106");
    check(applied(2), "0e190c020101000161090106");
    assert!(matches!(refused(&at_level(6), missed(9)), DirectoryError::LevelTooLow { .. }));
    let mut directory = at_level(7);
    apply_all(&mut directory, &[create("a", 1, 1), missed(9), missed(5), applied(2), delete(1)]);
    let of_later_leader = PartitionRecovery { lost_before_ms: Some(8), ..recovery(9) };
    assert!(directory.has_missed(&of_later_leader, &[4].into()));
    assert!(!directory.has_missed(&of_later_leader, &[2, 4].into()));
    apply_all(&mut directory, &[applied(4), applied(4)]);
    assert_eq!(*directory.missed_recoveries(), [(recovery(5), [2, 4].into())].into());
}

#[test]
fn lost_commits_keep_their_last_time() {
    let lost = |end, last_ms| (recovery(end).lost_offsets(), last_ms);
    let add = |last_ms| Backup(BackupCommand::AddLostCommits { commits: vec![lost(9, last_ms)] });
    check(add(5), "0e190d0101000161090a");
    assert!(matches!(refused(&at_level(6), add(5)), DirectoryError::LevelTooLow { .. }));
    let mut directory = at_level(7);
    apply_all(&mut directory, &[add(5), add(7), add(6)]);
    assert_eq!(*directory.lost_commits(), [lost(9, 7)].into());

    let later = Vec::from_iter((10..).take(LOST_COMMITS_MAX).map(|end| lost(end, 8)));
    directory.add_lost_commits(&later);
    assert!(directory.lost_commits().clone().into_iter().eq(later));
}

#[test]
fn the_longest_recoveries_fit_into_a_command() {
    let longest = PartitionRecovery {
        id: PartitionId::new(u64::MAX, u32::MAX),
        log_name: "a".repeat(249).parse().unwrap(),
        end: Offset(u64::MAX),
        lost_before_ms: Some(i64::MAX),
    };
    let (coordinators, recoveries) = ((0..256).collect(), vec![longest; RECOVERIES_PER_COMMAND]);
    let command = Backup(BackupCommand::RecoveriesMissed { coordinators, recoveries });
    assert_eq!(DirectoryCommand::decode(&command.encode()).unwrap(), command);
}
