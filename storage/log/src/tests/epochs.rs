//! The ends and the floors of epochs.

use super::test_store::{P, TestStore, batch, small};
use crate::*;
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

#[test]
fn a_jump_of_epochs_reaches_no_older_log() {
    let mut store = TestStore::new(small());
    let [old, restored, new] = [7, 8, 9].map(|log| PartitionId::new(log, 0));
    let raise = |mut store: TestStore, id, last| {
        store.writer.raise_epoch(&store.logs[&id], LeaderEpoch(last)).unwrap();
        store.disk.crash(1);
        store.reopen().unwrap()
    };
    let floors = |store: &TestStore| [old, restored].map(|id| store.logs[&id].highest_epoch().0);
    store.create(old);
    store.create(restored);
    store = raise(store, restored, 100_000);
    assert_eq!(floors(&store), [0, 100_000]);
    store.create(new);
    assert_eq!(store.logs[&new].highest_epoch().0, 100_000);
    store = raise(store, old, 5);
    store = raise(store, new, 200_000);
    assert_eq!(floors(&store), [5, 100_000]);
    store = raise(store, old, 300_000);
    assert_eq!(floors(&store), [300_000, 300_000]);
}
