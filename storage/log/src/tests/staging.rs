//! The next replica reads records while they are synced.

use super::test_store::{P, TestStore, batch, small};
use crate::*;
use pyralog_model::Offset;
use std::cell::RefCell;
use std::sync::Arc;

fn store() -> TestStore {
    let mut store = TestStore::new(LogOptions { direct_write_bytes_min: 4_000, ..small() });
    store.append(P, &batch(1, 5_000, 1)).unwrap();
    store.logs[&P].set_staging(true);
    store
}

/// Appends two batches. Returns the response, and what the next replica could read before the write.
fn append(store: &mut TestStore, bytes: usize) -> (CommitterResponse, Vec<ReplicaBatch>) {
    let (log, staged) = (Arc::clone(&store.logs[&P]), RefCell::new(Vec::new()));
    let request = store.append_request(P, 1, &[batch(1, bytes, 2), batch(1, bytes, 3)]);
    let on_staged = || {
        assert_eq!((log.end(), log.staged_end()), (Offset(1), Some(Offset(3))));
        assert!(log.read(Offset(1), 1 << 20).unwrap().batches.is_empty());
        assert!(log.read_for_replica(Offset(1), 1 << 20).unwrap().batches.is_empty());
        assert_eq!(log.read_with_staged(Offset(1), 1).unwrap().batches.len(), 1);
        staged.replace(log.read_with_staged(Offset(1), 1 << 20).unwrap().batches);
    };
    let response = store.committer.step_staged(vec![request], Some(&on_staged)).remove(0);
    assert_eq!(log.staged_end(), None);
    (response, staged.take())
}

#[test]
fn staged_batches_are_those_that_are_stored() {
    for bytes in [100, 3_000] {
        let mut store = store();
        let (response, staged) = append(&mut store, bytes);
        assert!(matches!(response, CommitterResponse::Appended(_)), "{response:?}");
        assert_eq!(staged, store.logs[&P].read_for_replica(Offset(1), 1 << 20).unwrap().batches);
        assert_eq!(store.logs[&P].withdrawn_epoch(), None);
    }
}

#[test]
fn a_full_disk_withdraws_staged_batches() {
    let mut store = store();
    store.disk.set_capacity(store.disk.used_bytes());
    let (response, staged) = append(&mut store, 3_000);
    assert!(
        matches!(response, CommitterResponse::Refused(LogError::Withdrawn { .. })),
        "{response:?}"
    );
    assert_eq!(store.logs[&P].withdrawn_epoch(), staged[0].epoch());
    assert!(store.logs[&P].read_with_staged(Offset(1), 1).unwrap().batches.is_empty());
}
