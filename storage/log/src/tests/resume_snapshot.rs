//! Recovery with a resume snapshot has the same result as a scan of the whole segment.

use super::audit::random_store;
use super::test_store::{P, TestStore, batch, pyramid, small};
use crate::*;
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, Offset};

/// The state of a partition after recovery.
#[derive(Debug, PartialEq)]
struct RecoveredPartition {
    bytes: u64,
    first_timestamp: Option<i64>,
    index: sparse_index::SparseIndex,
    sessions: SessionTable,
    bounds: (Offset, Offset),
    epoch: LeaderEpoch,
}

/// The result for every partition, and the sum of the positions where scans began.
fn open(store: &TestStore) -> (Vec<RecoveredPartition>, u64) {
    let (checkpoints, options) = (store.checkpoints.clone(), store.options.clone());
    let opened = TestStore::open(store.disk.clone(), checkpoints, options).unwrap();
    let known = |log: &std::sync::Arc<PartitionLog>| {
        let last = log.view(|view| view.segments.last().cloned())?;
        let extent = last.extent(Clone::clone);
        Some(RecoveredPartition {
            bytes: extent.bytes,
            first_timestamp: extent.first_timestamp,
            index: extent.index.growing().clone(),
            sessions: log.view(|view| view.sessions.clone()),
            bounds: log.bounds(),
            epoch: log.last_epoch(),
        })
    };
    let resumed = opened.logs.values().map(|log| log.lock_file_writer().resume_position).sum();
    (opened.logs.values().filter_map(known).collect(), resumed)
}

#[test]
fn recovery_with_a_snapshot_matches_a_full_scan() {
    let mut places = 0;
    for seed in (0..300).step_by(2) {
        let store = random_store(seed);
        open(&store);
        store.disk.kill_process();
        let (resumed, at) = open(&store);
        places += u64::from(at > 0);
        store.disk.kill_process();
        for id in store.logs.keys() {
            let dir = paths::partition_dir(&pyramid(), *id);
            for entry in store.disk.list(&dir).unwrap() {
                if entry.name.ends_with(".resume") {
                    store.disk.remove_file(&dir.join(entry.name)).unwrap();
                }
            }
        }
        let (walked, _) = open(&store);
        assert_eq!(resumed, walked, "seed {seed}");
    }
    assert!(places > 100, "{places}");
}

/// Truncates a segment after its snapshot was written, and lets it grow beyond the snapshot. Then a
/// power failure undoes the removal of the snapshot. Returns the end of the partition.
fn truncate_and_append(mutation: Option<LogMutation>) -> Result<Offset, LogError> {
    let options =
        LogOptions { mutation, direct_write_bytes_min: 10_000, resume_bytes_min: 1, ..small() };
    let mut store = TestStore::new(options);
    (0..10).for_each(|number| _ = store.append(P, &batch(1, 1_000, number)).unwrap());
    store.finish();
    let path = store.file(".resume", 0);
    let kept = store.disk.read_file(&path).unwrap();
    store.truncate(P, 5).unwrap();
    store.append(P, &batch(1, 12_000, 77)).unwrap();
    store.disk.kill_process();
    store.disk.create(&path).unwrap().write_all_at(&kept, 0).unwrap();
    let opened = store.reopen()?;
    Ok(opened.logs[&P].bounds().1)
}

#[test]
fn an_outdated_resume_snapshot_is_ignored() {
    assert_eq!(truncate_and_append(None).unwrap(), Offset(6));
    let mutant = truncate_and_append(Some(LogMutation::OutdatedSnapshotTrusted));
    assert!(!matches!(mutant, Ok(Offset(6))), "{mutant:?}");
}
