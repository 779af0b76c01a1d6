//! The ends and the floors of epochs.

use super::test_store::{P, TestStore, batch, each_power_cut, pyramid, small};
use crate::*;
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, Offset, PartitionId, split_produced_batches};

/// The end of an epoch, found by reading the whole log.
fn end_offset_by_scan(log: &PartitionLog, asked: u32) -> Option<(LeaderEpoch, Offset)> {
    let (start, end) = log.bounds();
    let (mut from, mut found) = (start, None);
    while from < end {
        let result = log.read(from, 8 << 10).unwrap();
        for (header, _) in split_produced_batches(result.batches.concat().into()).unwrap() {
            let (base, epoch) = (Offset(header.base_offset as u64), header.leader_epoch as u32);
            if epoch > asked {
                return found.map(|epoch| (LeaderEpoch(epoch), base));
            }
            found = Some(epoch);
            from = base.plus(header.records());
        }
    }
    found.map(|epoch| (LeaderEpoch(epoch), end))
}

#[track_caller]
fn check(store: &TestStore) {
    let log = &store.logs[&P];
    for asked in 0..store.epoch + 3 {
        let found = log.end_offset_for_epoch(LeaderEpoch(asked)).unwrap();
        assert_eq!(found, end_offset_by_scan(log, asked), "epoch {asked} of {}", store.epoch);
    }
}

#[test]
fn epoch_ends_are_right_before_and_after_restarts() {
    let mut store = TestStore::new(LogOptions { segment_bytes: 100 << 10, ..small() });
    check(&store);
    for n in 0..900_u64 {
        // Some epochs have no records, some have one, and some have more than a segment.
        store.epoch += [0, 0, 0, 1, 0, 3][(n % 6) as usize] * u32::from(n % 300 < 60);
        store.append(P, &batch(1 + n % 3, 300, n as i64)).unwrap();
        if n % 150 == 149 {
            check(&store);
            store.run_tasks();
            check(&store);
            store = store.reboot(n);
            check(&store);
        }
    }
    assert!(store.logs[&P].sizes().segments > 4 && store.epoch > 60);
    for start in [5, 100, 700, 1_400] {
        store.move_start(P, start).unwrap();
        check(&store);
    }
    check(&store.reboot(1));
}

#[test]
fn epoch_ends_are_right_after_a_truncation() {
    let mut store = TestStore::new(LogOptions { segment_bytes: 4 << 10, ..small() });
    for epoch in 1..30 {
        store.epoch = epoch;
        store.append(P, &batch(2, 200, i64::from(epoch))).unwrap();
    }
    store.finish();
    for end in [41, 20, 3] {
        store.truncate(P, end).unwrap();
        check(&store);
        store.epoch += 1;
        store.append(P, &batch(2, 200, 1)).unwrap();
        check(&store);
        store = store.reboot(end);
        check(&store);
    }
}

fn create_with_record(store: &mut TestStore, id: PartitionId, epoch: u32) {
    store.create(id);
    store.epoch = epoch;
    store.append(id, &batch(1, 10, 1)).unwrap();
}

fn raise_and_reboot(mut store: TestStore, id: PartitionId, last: u32) -> TestStore {
    store.writer.raise_epoch(&store.logs[&id], LeaderEpoch(last)).unwrap();
    store.reboot(1)
}

#[test]
fn a_jump_of_epochs_reaches_no_other_partition() {
    let mut store = TestStore::new(small());
    let ids = [(7, 0), (8, 0), (8, 1), (9, 0)].map(|(log, at)| PartitionId::new(log, at));
    let floors = |store: &TestStore| ids.map(|id| store.logs[&id].highest_epoch().0);
    for id in ids {
        create_with_record(&mut store, id, 1);
    }
    store = raise_and_reboot(store, ids[0], 3);
    store = raise_and_reboot(store, ids[1], 100_000);
    assert_eq!(floors(&store), [3, 100_000, 3, 3]);
    store = raise_and_reboot(store, ids[0], 5);
    store = raise_and_reboot(store, ids[3], 200_000);
    assert_eq!(floors(&store), [5, 100_000, 5, 200_000]);

    store.disk.remove_file(&pyramid().join("epoch-floors")).unwrap();
    store = store.reopen().unwrap();
    assert_eq!(floors(&store), [200_000; 4]);
    store = raise_and_reboot(store, ids[0], 300_000);
    assert_eq!(floors(&store), [300_000, 200_000, 200_000, 200_000]);
}

#[test]
fn only_a_partition_without_records_inherits_the_jump_of_a_deleted_one() {
    let mut store = TestStore::new(small());
    let [kept, deleted, copied, new] = [7, 8, 9, 10].map(|log| PartitionId::new(log, 0));
    let floors =
        |store: &TestStore| [kept, copied, new].map(|id| store.logs[&id].highest_epoch().0);
    create_with_record(&mut store, kept, 1);
    create_with_record(&mut store, deleted, 100_000);
    store.delete_partition(deleted).unwrap();
    create_with_record(&mut store, copied, 2);
    store.create(new);
    assert_eq!(floors(&store), [1, 2, 100_001]);
    assert_eq!(floors(&store.reboot(1)), [1, 2, 100_001]);
}

#[test]
fn a_restored_node_skips_the_epochs_of_all_its_ranges() {
    let (mut store, other) = (TestStore::new(small()), PartitionId::new(8, 0));
    create_with_record(&mut store, other, 1);
    store = raise_and_reboot(store, other, 100_000);
    assert_eq!(store.logs[&P].highest_epoch().0, 0, "an older empty partition has jumped");
    store.writer.skip_epochs(&[store.logs[&P].clone()], &[], LeaderEpoch(200_000)).unwrap();
    store = store.reboot(1);
    assert_eq!([P, other].map(|id| store.logs[&id].highest_epoch().0), [200_000, 100_000]);
}

/// Opens the store while the directories of these partitions are missing, calls `act`, and repairs them.
fn while_damaged(
    store: TestStore,
    ids: &[PartitionId],
    act: impl FnOnce(&mut TestStore),
) -> TestStore {
    let TestStore { disk, checkpoints, options, .. } = store.reboot(1);
    let dirs = || ids.iter().map(|id| paths::partition_dir(&pyramid(), *id));
    dirs().for_each(|dir| disk.rename(&dir, &dir.with_extension("away")).unwrap());
    let mut store = TestStore::open_with(disk.clone(), checkpoints, options, true).unwrap();
    assert!(ids.iter().all(|id| !store.logs.contains_key(id)));
    act(&mut store);
    dirs().for_each(|dir| disk.rename(&dir.with_extension("away"), &dir).unwrap());
    store.reopen().unwrap()
}

#[test]
fn a_damaged_partition_jumps_only_if_it_is_named() {
    let mut store = TestStore::new(small());
    let ids = [8, 9].map(|log| PartitionId::new(log, 0));
    for id in ids {
        create_with_record(&mut store, id, 1);
    }
    store = while_damaged(store, &ids, |store| {
        store.writer.raise_epoch(&store.logs[&P], LeaderEpoch(100_000)).unwrap();
        store.writer.skip_epochs(&[], &ids[..1], LeaderEpoch(200_000)).unwrap();
    });
    assert_eq!(ids.map(|id| store.logs[&id].highest_epoch().0), [200_000, 1]);
}

#[test]
fn the_epoch_of_a_damaged_partition_reaches_no_other_one() {
    let mut store = TestStore::new(small());
    let [kept, damaged] = [8, 9].map(|log| PartitionId::new(log, 0));
    create_with_record(&mut store, kept, 1);
    create_with_record(&mut store, damaged, 100_000);
    let check = |store: &mut TestStore| assert_eq!(store.logs[&kept].highest_epoch().0, 1);
    check(&mut while_damaged(store, &[damaged], check));
}

#[test]
fn a_power_cut_during_a_jump_keeps_the_other_floors() {
    let operations = each_power_cut(8, |operations, seed| {
        let (mut store, kept) = (TestStore::new(small()), PartitionId::new(8, 0));
        create_with_record(&mut store, kept, 1);
        store = raise_and_reboot(store, P, 100_000);
        store.disk.arm_crash_at(operations);
        let is_done = store.writer.raise_epoch(&store.logs[&P], LeaderEpoch(200_000)).is_ok();
        store = store.reboot(seed);
        let floors = [kept, P].map(|id| store.logs[&id].highest_epoch().0);
        assert_eq!(floors, [1, if is_done { 200_000 } else { 100_000 }], "seed {seed}");
        Ok(is_done)
    });
    assert!(operations.unwrap() > 2);
}
