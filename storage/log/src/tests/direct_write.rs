//! Large writes go directly to the segment of their partition.

use super::test_store::{P, TestStore, batch, small};
use crate::*;
use bytes::Bytes;
use pyralog_model::{Offset, PartitionId};

fn store() -> TestStore {
    TestStore::new(LogOptions { direct_write_bytes_min: 4_000, ..small() })
}

impl TestStore {
    /// Appends one batch to each partition, all in one commit group.
    fn append_together(&mut self, batches: &[(PartitionId, Bytes)]) {
        self.make_room(batches.iter().map(|(_, batch)| batch.len() + 80).sum());
        let ends: Vec<u64> = batches.iter().map(|(id, _)| self.logs[id].bounds().1.0).collect();
        let requests = batches.iter().zip(&ends);
        let requests = requests
            .map(|((id, batch), end)| self.append_request(*id, *end, std::slice::from_ref(batch)));
        let requests = requests.collect();
        let responses = self.committer.step(requests);
        self.tasks.extend(self.committer.take_tasks());
        for (((id, batch), end), response) in batches.iter().zip(ends).zip(responses) {
            assert!(matches!(response, CommitterResponse::Appended(_)), "{response:?}");
            self.acknowledged.entry(*id).or_default().push((end, batch.clone()));
        }
    }
}

#[test]
fn large_appends_are_written_directly() {
    let mut store = store();
    store.append(P, &batch(1, 100, 1)).unwrap();
    store.append(P, &batch(1, 5_000, 2)).unwrap();
    store.append(P, &batch(1, 100, 3)).unwrap();
    assert_eq!(store.committer.counts().direct_writes, 1);
    assert_eq!(store.committer.counts().rounds, 2);
    store.check();
    for seed in 0..20 {
        store = store.reboot(seed);
        store.append(P, &batch(4, 3_000, 4)).unwrap();
    }
}

#[test]
fn a_commit_group_is_divided_between_segments_and_the_wal() {
    check_division(store());
    check_division(TestStore::new(LogOptions { write_threads: 4, ..store().options }));
}

fn check_division(mut store: TestStore) {
    let ids: Vec<_> = (0..4).map(|number| PartitionId::new(2, number)).collect();
    ids.iter().for_each(|id| store.create(*id));
    for seed in 0..20 {
        let before = store.committer.counts();
        let sizes = [5_000, 100, 6_000, 100];
        let batches = ids.iter().zip(sizes).map(|(id, bytes)| (*id, batch(1, bytes, 1)));
        store.append_together(&batches.collect::<Vec<_>>());
        let counts = store.committer.counts();
        assert_eq!(counts.direct_writes - before.direct_writes, 2);
        assert_eq!(counts.rounds - before.rounds, 1);
        assert_eq!(counts.batches - before.batches, 4);
        store.check();
        store = store.reboot(seed);
    }
}

/// All appends wait while the committer writes a tail, so the tail must not be too large.
#[test]
fn a_direct_write_waits_until_the_tail_is_small_enough() {
    let mut store = TestStore::new(LogOptions {
        direct_write_bytes_min: 4_000,
        wal_file_bytes: 1 << 20,
        ..small()
    });
    (0..100).for_each(|time| {
        store.append(P, &batch(1, 100, time)).unwrap();
    });
    let small = store.logs[&P].sizes().tail_bytes;
    assert!(small > 20_000, "{small}");
    let mut large_bytes = 0;
    while store.committer.counts().direct_writes == 0 {
        assert!(
            large_bytes < small,
            "{large_bytes} bytes of large batches after {small} bytes of small ones"
        );
        let sent = batch(1, 5_000, 100);
        store.append(P, &sent).unwrap();
        large_bytes += sent.len() + 80;
    }
    assert!(
        large_bytes >= small,
        "{large_bytes} bytes of large batches after {small} bytes of small ones"
    );
    assert_eq!(store.logs[&P].sizes().tail_bytes, 0);
    store.check();
}

#[test]
fn many_direct_writes_cause_a_checkpoint_of_all_partitions() {
    let mut store = store();
    let ids: Vec<_> = (0..8).map(|number| PartitionId::new(2, number)).collect();
    ids.iter().for_each(|id| store.create(*id));
    store.run_tasks();
    store.append(P, &batch(1, 100, 1)).unwrap();
    let bytes_max = store.options.direct_write_checkpoint_bytes;
    let (mut written, mut time) = (0, 0);
    while store.tasks.is_empty() {
        assert!(written < bytes_max, "{written} bytes and no checkpoint");
        store.append(ids[time % ids.len()], &batch(1, 5_000, time as i64)).unwrap();
        (written, time) = (written + 5_000, time + 1);
    }
    store.run_tasks();
    assert_eq!(store.logs[&P].sizes().tail_bytes, 0);
    let kept = store.checkpoints.0.lock().unwrap();
    assert!(ids.iter().chain([&P]).all(|id| kept.partitions[id].next_offset > Offset(0)));
}

#[test]
fn a_group_of_one_partition_is_written_directly_from_a_smaller_size() {
    let mut store =
        TestStore::new(LogOptions { sole_direct_write_bytes_min: 1_000, ..store().options });
    let other = PartitionId::new(2, 0);
    store.create(other);
    store.append(P, &batch(1, 2_000, 1)).unwrap();
    store.append_together(&[(P, batch(1, 2_000, 2)), (other, batch(1, 10, 2))]);
    let counts = store.committer.counts();
    assert_eq!((counts.direct_writes, counts.rounds), (1, 1));
    store.reboot(1).check();
}

#[test]
fn a_long_tail_is_written_before_the_checkpoint_except_for_its_end() {
    let mut store = TestStore::new(LogOptions {
        write_behind_bytes: 2_000,
        wal_file_bytes: 1 << 20,
        ..small()
    });
    for time in 0..100 {
        store.append(P, &batch(1, 100, time)).unwrap();
        store.run_tasks();
        assert!((1..4_000).contains(&store.logs[&P].sizes().tail_bytes));
    }
    store.reboot(1).check();
}
