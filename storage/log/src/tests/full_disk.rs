//! Full disks and failing disks.

use super::test_store::{P, TestStore, batch, pyramid, small};
use crate::*;
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, PartitionId};

#[test]
fn appends_resume_after_a_full_disk() {
    for direct_bytes_min in [1, usize::MAX] {
        let mut store =
            TestStore::new(LogOptions { direct_write_bytes_min: direct_bytes_min, ..small() });
        store.append(P, &batch(1, 3_000, 1)).unwrap();
        store.disk.set_capacity(store.disk.used_bytes() + 12_288);
        let refused = (0..200).find_map(|time| store.append(P, &batch(1, 3_000, time)).err());
        let refused = refused.expect("200 appends fill the disk");
        let is_expected = matches!(refused, LogError::DiskFull { .. } | LogError::WalFull);
        assert!(is_expected, "{refused}");
        assert_eq!(store.committer.failure(), None);
        store.check();
        store.disk.set_capacity(u64::MAX);
        store.open_partition(P);
        store.append_batches(0..30, 3_000);
        store.check();
        store.reboot(3);
    }
}

#[test]
fn after_a_failed_sync_all_appends_are_refused() {
    for (part, direct_bytes_min) in [("/wal/", usize::MAX), (".segment", 1)] {
        let mut store =
            TestStore::new(LogOptions { direct_write_bytes_min: direct_bytes_min, ..small() });
        store.append(P, &batch(1, 3_000, 1)).unwrap();
        store.disk.fail_next_sync(part);
        for time in 0..5 {
            let refused = store.append(P, &batch(1, 3_000, time)).unwrap_err();
            assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
        }
        assert!(store.committer.failure().is_some());
        store.check();
        // The batch whose sync failed may or may not exist.
        store.disk.crash(5);
        let mut store = store.reopen().unwrap();
        let end = store.logs[&P].bounds().1;
        assert!((1..=2).contains(&end.0), "{end}");
        store.truncate(P, 1).unwrap();
        store.check();
    }
}

#[test]
fn a_failed_segment_sync_loses_nothing_when_only_the_process_restarts() {
    let mut store = TestStore::new(small());
    for time in 0..10 {
        store.append(P, &batch(1, 3_000, time)).unwrap();
        if time == 4 {
            store.finish();
        }
    }
    store.disk.fail_next_sync(".segment");
    let task = store.committer.finish();
    for _ in 0..2 {
        let report = store.writer.step(&task);
        assert!(matches!(report, WriterReport::Failed(_)), "{report:?}");
    }
    // Only the process ends, so the page cache still shows the lost data.
    store.disk.kill_process();
    let store = store.reopen().unwrap();
    store.check();
    store.reboot(11);
}

#[test]
fn no_checkpoint_covers_a_failed_direct_write() {
    let mut store = TestStore::new(LogOptions { direct_write_bytes_min: 2_000, ..small() });
    store.append(P, &batch(1, 100, 1)).unwrap();
    store.append(P, &batch(1, 3_000, 2)).unwrap();
    store.append_batches(3..6, 100);
    // The tail is written together with the large batch, and their sync fails.
    store.disk.fail_next_sync(".segment");
    store.append(P, &batch(1, 3_000, 6)).unwrap_err();
    let task = store.committer.finish();
    let report = store.writer.step(&task);
    assert!(matches!(report, WriterReport::Failed(_)), "{report:?}");
    store.disk.crash(3);
    let mut store = store.reopen().unwrap();
    store.truncate(P, 5).unwrap();
    store.check();
}

#[test]
fn a_store_starts_on_a_full_disk_with_all_records() {
    for seed in 0..20 {
        let mut store = TestStore::new(small());
        store.append_batches(0..12, 3_000);
        // Cut the power during this round.
        store.disk.arm_crash_at(0);
        store.append(P, &batch(1, 9_000, 12)).unwrap_err();
        for start in 0..3 {
            store.disk.crash(seed);
            store.disk.set_capacity(store.disk.used_bytes());
            store = store.reopen().unwrap();
            if start == 0 && store.logs[&P].bounds().1.0 == 13 {
                // The round was complete, although it was never acknowledged.
                store.acknowledged.get_mut(&P).unwrap().push((12, batch(1, 9_000, 12)));
            }
            assert!(store.logs[&P].sizes().tail_bytes > 0, "there is no room for a segment");
            store.check();
            // Succeeds if the WAL has room.
            let _ = store.append(P, &batch(1, 1_000, 20 + start));
        }
        store.disk.set_capacity(u64::MAX);
        store.open_partition(P);
        store.append_batches(0..30, 3_000);
        store.finish();
        assert_eq!(store.logs[&P].sizes().tail_bytes, 0);
        store.check();
        store.reboot(seed);
    }
}

#[test]
fn a_partial_wal_file_does_not_prevent_a_start_on_a_full_disk() {
    let mut store = TestStore::new(small());
    store.append_batches(0..12, 3_000);
    let half = store.disk.create(&paths::wal_file(&pyramid(), 2)).unwrap();
    half.write_all_at(&[0; 4_096], 4_096).unwrap();
    store.disk.kill_process();
    store.disk.set_capacity(store.disk.used_bytes());
    let store = store.reopen().unwrap();
    assert!(store.logs[&P].sizes().tail_bytes > 0, "there is no room for a segment");
    store.check();
}

#[test]
fn the_start_moves_on_a_full_disk_after_a_log_was_deleted() {
    let mut store = TestStore::new(small());
    let deleted_id = PartitionId::new(9, 0);
    store.create(deleted_id);
    store.append_batches(0..4, 3_000);
    store.finish();
    store.epoch = 7;
    store.append(deleted_id, &batch(1, 100, 1)).unwrap();
    store.send(CommitterRequest::Close(deleted_id));
    let deleted = store.logs.remove(&deleted_id).unwrap();
    store.writer.delete_log(deleted_id.log, &[deleted]).unwrap();
    store.acknowledged.remove(&deleted_id);
    store.epoch = 1;
    store.append_batches(4..12, 3_000);
    for start in 1..3 {
        store.disk.crash(start);
        store.disk.set_capacity(store.disk.used_bytes());
        store = store.reopen().unwrap();
        assert!(store.logs[&P].sizes().tail_bytes > 0, "there is no room for a segment");
        assert!(store.logs[&P].highest_epoch() > LeaderEpoch(7));
        assert_eq!(store.move_start(P, start).unwrap(), start);
        store.check();
    }
    store.reboot(3);
}

#[test]
fn a_full_copy_on_write_disk_does_not_stop_the_store() {
    let outcomes = [None, Some(LogMutation::RefusedRoundKept)].map(|mutation| {
        let mut store = TestStore::new(LogOptions { wal_direct: true, mutation, ..small() });
        store.append_batches(0..2, 3_000);
        store.disk.set_copy_on_write(true);
        // Room for the page with the header of the round, but not for the rest.
        store.disk.set_capacity(store.disk.used_bytes() + 4_096);
        for time in 0..3 {
            let refused = store.append(P, &batch(1, 9_000, time)).unwrap_err();
            assert!(matches!(refused, LogError::DiskFull { .. }), "{refused}");
            store.open_partition(P);
        }
        assert_eq!(store.committer.failure(), None);
        store.check();
        store.disk.set_capacity(u64::MAX);
        // This append does not fit into the present WAL file, so it goes into the next one.
        store.append(P, &batch(1, 55_000, 3)).unwrap();
        store.check();
        store.try_reboot(3).map(|_| ()).map_err(|error| error.to_string())
    });
    assert_eq!(outcomes[0], Ok(()));
    assert!(outcomes[1].is_err(), "two rounds have the same number");
}

#[test]
fn recovery_does_not_see_a_refused_round() {
    for mutation in [None, Some(LogMutation::RefusedRoundKept)] {
        let mut store = TestStore::new(LogOptions { wal_direct: true, mutation, ..small() });
        store.append(P, &batch(1, 3_000, 0)).unwrap();
        store.disk.set_copy_on_write(true);
        // Room for the page with the header of the round, but not for the rest.
        store.disk.set_capacity(store.disk.used_bytes() + 4_096);
        let refused = store.append(P, &batch(1, 9_000, 1)).unwrap_err();
        assert!(matches!(refused, LogError::DiskFull { .. }), "{refused}");
        store.disk.set_capacity(u64::MAX);
        store.finish();
        let store = store.reopen().unwrap();
        let found = (store.report.rounds, store.report.torn_tails);
        assert_eq!(found, (0, u64::from(mutation.is_some())));
    }
}

/// Each start would otherwise give up the rest of a WAL file.
#[test]
fn the_wal_keeps_its_room_over_starts_on_a_full_disk() {
    let mut store = TestStore::new(LogOptions { direct_write_bytes_min: 2_000, ..small() });
    store.append_batches(0..12, 1_000);
    for start in 0..8 {
        store.disk.crash(start);
        store.disk.set_capacity(store.disk.used_bytes());
        store = store.reopen().unwrap();
        let (base, batch) = (store.logs[&P].end().0, batch(1, 3_000, 20));
        let request = store.append_request(P, base, std::slice::from_ref(&batch));
        let response = store.committer.step_in_reserve(vec![request]).remove(0);
        assert!(matches!(response, CommitterResponse::Appended(_)), "{start}: {response:?}");
        store.acknowledged.get_mut(&P).unwrap().push((base, batch));
        store.check();
    }
    store.disk.set_capacity(u64::MAX);
    store.append_batches(0..60, 1_000);
    store.reboot(3);
}
