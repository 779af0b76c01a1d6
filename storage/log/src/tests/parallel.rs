//! Many partitions, whose segments are written by several threads.

use super::test_store::{TestStore, batch, small};
use crate::*;
use pyralog_model::PartitionId;

#[test]
fn parallel_segment_writes_survive_power_failures() {
    let mut store = TestStore::new(LogOptions { partitions_per_sync: 1, ..small() });
    store.disk.set_parallelism(4);
    let ids: Vec<_> = (0..32).map(|number| PartitionId::new(2, number)).collect();
    ids.iter().for_each(|id| store.create(*id));
    for seed in 0..40 {
        for time in 0..4 {
            ids.iter().for_each(|id| {
                store.append(*id, &batch(1, 400, time)).unwrap();
            });
        }
        store.run_tasks();
        let last = store.committer.finish();
        // Cut the power before, during and, with the last seeds, after the checkpoint.
        store.disk.arm_crash_at(seed * 3);
        let report = store.writer.step(&last);
        assert!(matches!(report, WriterReport::Failed(_)) || !store.disk.is_off(), "{report:?}");
        store = store.reboot(seed);
    }
}

#[test]
fn concurrent_syncs_of_direct_writes_survive_power_failures() {
    let mut store = TestStore::new(LogOptions { direct_write_bytes_min: 1_000, ..small() });
    let ids: Vec<_> = (0..6).map(|number| PartitionId::new(2, number)).collect();
    ids.iter().for_each(|id| store.create(*id));
    store.disk.set_parallelism(4);
    store = store.reboot(0);
    let (mut acknowledged, mut refused) = (0, 0);
    for seed in 0..40 {
        let sent = [batch(1, 2_000, seed as i64)];
        let ends = Vec::from_iter(ids.iter().map(|id| store.logs[id].end().0));
        let requests =
            ids.iter().zip(&ends).map(|(id, end)| store.append_request(*id, *end, &sent));
        let requests = requests.collect();
        store.disk.arm_crash_at(seed);
        let responses = store.committer.step(requests);
        assert!(store.disk.is_off() || store.committer.counts().direct_writes == 6);
        store = store.reboot(seed);
        for ((id, end), response) in ids.iter().zip(ends).zip(responses) {
            if matches!(response, CommitterResponse::Appended(_)) {
                assert_eq!(store.logs[id].end().0, end + 1, "seed {seed}");
                acknowledged += 1;
            } else {
                refused += 1;
            }
        }
    }
    assert!(acknowledged > 20 && refused > 20, "{acknowledged} and {refused}");
}
