//! The logs of Raft groups: one sync for all queued writes, one writer for each group.

use pyralog_disk::{HealthLatch, RaftLog, RaftLogError, RaftLogs};
use pyralog_env::Disk;
use pyralog_env::sim::SimDisk;
use pyralog_meta::{RaftMetadata, RaftSnapshot, RaftStoreChange};
use std::path::Path;
use std::sync::Arc;

fn start(disk: &SimDisk, health: &HealthLatch) -> RaftLogs {
    disk.create_dir_all(Path::new("/d")).unwrap();
    let disk = Arc::new(disk.clone());
    RaftLogs::start(disk, Path::new("/d/groups"), health.clone()).unwrap()
}

fn vote(log: &RaftLog, bytes: Vec<u8>) -> Vec<RaftStoreChange> {
    vec![RaftStoreChange::SetMetadata { group: log.group(), kind: RaftMetadata::Vote, bytes }]
}

#[pyralog_scheduler::test]
async fn queued_writes_of_many_groups_share_a_sync() {
    let disk = SimDisk::new(1);
    let logs = start(&disk, &HealthLatch::default());
    let mut groups = Vec::new();
    for group in 0..200 {
        groups.push(logs.open(group).await.unwrap().0);
    }
    let before = disk.operations();
    groups[0].write(vote(&groups[0], vec![1])).await.unwrap().await.unwrap();
    let alone = disk.operations() - before;
    // Keeps the thread busy while the other writes queue.
    let long = groups[0].write(vote(&groups[0], vec![0; 4 << 20])).await.unwrap();
    let mut queued = Vec::new();
    for log in &groups {
        queued.push(log.write(vote(log, vec![2])).await.unwrap());
    }
    long.await.unwrap();
    let before = disk.operations();
    for write in queued {
        write.await.unwrap();
    }
    let together = disk.operations() - before;
    assert!(together < alone * 50, "{together} operations for 200 groups, {alone} for one");
}

#[pyralog_scheduler::test]
async fn opening_a_group_fences_its_previous_writer() {
    let disk = SimDisk::new(2);
    let logs = start(&disk, &HealthLatch::default());
    let (old, loaded) = logs.open(7).await.unwrap();
    assert!(loaded.is_empty());
    old.write(vote(&old, vec![1])).await.unwrap().await.unwrap();
    let (new, loaded) = logs.open(7).await.unwrap();
    assert_eq!(loaded.vote, Some(vec![1]));
    let refused = old.write(vote(&old, vec![2])).await.unwrap().await;
    assert!(matches!(refused, Err(RaftLogError::Fenced)), "{refused:?}");
    new.write(vote(&new, vec![3])).await.unwrap().await.unwrap();
    assert_eq!(logs.open(7).await.unwrap().1.vote, Some(vec![3]));
}

#[pyralog_scheduler::test]
async fn a_failed_sync_is_final_for_all_groups() {
    let (disk, health) = (SimDisk::new(3), HealthLatch::default());
    let logs = start(&disk, &health);
    let (one, two) = (logs.open(1).await.unwrap().0, logs.open(2).await.unwrap().0);
    disk.fail_next_sync("groups");
    assert!(one.write(vote(&one, vec![1])).await.unwrap().await.is_err());
    assert!(health.failure().is_some());
    let refused = two.write(vote(&two, vec![1])).await.unwrap().await;
    assert!(matches!(refused, Err(RaftLogError::Failed(_))), "{refused:?}");
}

#[pyralog_scheduler::test]
async fn snapshots_are_stored_whole_and_wait_for_room_on_a_full_disk() {
    let disk = SimDisk::new(4);
    let logs = start(&disk, &HealthLatch::default());
    let log = logs.open(1).await.unwrap().0;
    let snapshot = |index: u64, bytes: usize| {
        let machine = (0..bytes).map(|at| (at * 7 + at / 251) as u8).collect();
        RaftSnapshot { index, metadata: vec![9], machine }
    };
    let first = snapshot(10, 1_000_000);
    log.save_snapshot(&first).await.unwrap();
    assert!(log.snapshot().await.unwrap() == Some(first), "it differs from what was saved");

    disk.set_capacity(disk.used_bytes());
    let (second, writer) = (snapshot(20, 9_000_000), log.clone());
    let saving = tokio::spawn(async move { writer.save_snapshot(&second).await.map(|()| second) });
    while !log.is_disk_full() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    disk.set_capacity(u64::MAX);
    let second = saving.await.unwrap().unwrap();
    assert!(log.snapshot().await.unwrap() == Some(second), "it differs from what was saved");
    assert!(!log.is_disk_full());
}
