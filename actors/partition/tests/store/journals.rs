//! A store with three journals, each on its own disk.

use super::{PartitionWriter, RunningStore, StoreFixture, batch, read_all};
use pyralog_env::Disk;
use pyralog_log::{CommitterRequest, JournalFolder};
use pyralog_model::{Durability, LeaderEpoch, LogNumber, PartitionId, StoreId};
use pyralog_partition::LostReplicas;
use std::path::Path;

fn with_journals() -> StoreFixture {
    let journal = |number| JournalFolder {
        number,
        disk: format!("/disk{number}").into(),
        shares_space: false,
    };
    let fixture =
        StoreFixture { further_journals: vec![journal(1), journal(2)], ..StoreFixture::new() };
    for journal in &fixture.further_journals {
        fixture.disk.create_dir_all(&journal.path()).unwrap();
        journal.path().ancestors().for_each(|dir| fixture.disk.sync_dir(dir).unwrap());
    }
    fixture
}

async fn open_log(running: &RunningStore, log: u64, partitions: u32) -> Vec<PartitionWriter> {
    let mut writers = Vec::new();
    for partition in 0..partitions {
        writers.push(running.open(PartitionId::new(log, partition), Durability::Fsync).await);
    }
    writers
}

fn journals(writers: &[PartitionWriter]) -> Vec<usize> {
    writers.iter().map(|writer| writer.log.journal()).collect()
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn each_journal_keeps_its_replicas_over_a_power_cut() {
    let fixture = with_journals();
    let running = fixture.start().await.unwrap();
    let mut writers = open_log(&running, 1, 6).await;
    assert_eq!(journals(&writers), [0, 1, 2, 0, 1, 2]);
    for (index, writer) in writers.iter_mut().enumerate() {
        for _ in 0..=index {
            running.append(writer, b"value").await.unwrap();
        }
    }
    assert_eq!(running.store.metrics().batches, 21);
    running.kill().await;
    fixture.disk.crash(3);

    let running = fixture.start().await.unwrap();
    let writers = open_log(&running, 1, 6).await;
    assert_eq!(journals(&writers), [0, 1, 2, 0, 1, 2]);
    for (writer, records) in writers.iter().zip(1..) {
        assert_eq!(read_all(&running.store, &writer.log).await, records);
    }
    running.actor.stop(None);
    running.join.await.unwrap();
    assert!(running.gauges.has_ended_clean());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_new_log_begins_above_the_epochs_of_other_journals() {
    let fixture = with_journals();
    let running = fixture.start().await.unwrap();
    let mut old = open_log(&running, 1, 3).await.remove(2);
    old.epoch = LeaderEpoch(40);
    running.append(&mut old, b"value").await.unwrap();
    running.store.delete_log(LogNumber(1)).await.unwrap();
    running.kill().await;
    fixture.disk.crash(3);

    // The floor does not depend on the disk of the old partition.
    let remaining = fixture.further_journals[..1].to_vec();
    let running = StoreFixture { further_journals: remaining, ..fixture }.start().await.unwrap();
    let writers = open_log(&running, 2, 2).await;
    assert_eq!(journals(&writers), [0, 1]);
    assert!(writers.iter().all(|writer| writer.log.highest_epoch() > LeaderEpoch(40)));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_replica_that_is_created_again_may_get_another_journal() {
    let fixture = with_journals();
    let running = fixture.start().await.unwrap();
    let mut writers = open_log(&running, 1, 3).await;
    let id = writers[2].log.id();
    running.append(&mut writers[2], b"deleted").await.unwrap();
    for writer in &writers[1..] {
        running.store.delete_partition(writer.log.id()).await.unwrap();
    }
    let mut again = running.open(id, Durability::Fsync).await;
    assert_eq!(again.log.journal(), 1);
    for _ in 0..2 {
        running.append(&mut again, b"new").await.unwrap();
    }
    running.kill().await;
    fixture.disk.crash(3);

    let (pyramid, remaining) = (Path::new("/data/pyramid"), &fixture.further_journals[..1]);
    let lost = LostReplicas::find(&fixture.disk, pyramid, StoreId(9), &[2], remaining).unwrap();
    assert_eq!(lost.count(), 0, "the outdated list counts");
    let running = fixture.start().await.unwrap();
    assert_eq!(read_all(&running.store, &running.store.partition(id).unwrap()).await, 2);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_replicas_of_a_lost_or_emptied_journal_are_known() {
    let fixture = with_journals();
    let running = fixture.start().await.unwrap();
    open_log(&running, 1, 6).await;
    running.kill().await;
    fixture.disk.crash(3);
    let folder = fixture.further_journals[1].path();
    fixture.disk.remove_dir_all(&folder).unwrap();
    fixture.disk.create_dir_all(&folder).unwrap();

    let (pyramid, remaining) = (Path::new("/data/pyramid"), &fixture.further_journals[..1]);
    let lost = LostReplicas::find(&fixture.disk, pyramid, StoreId(9), &[2], remaining).unwrap();
    assert_eq!(lost.only_copies, ["1/2", "1/5"]);
    let refusal = fixture.start().await.err().unwrap().to_string();
    assert!(refusal.contains("/disk2/journals/2 had 2 replicas"), "{refusal}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_folder_that_was_moved_to_another_journal_stops_the_start() {
    let fixture = with_journals();
    let running = fixture.start().await.unwrap();
    let mut writers = open_log(&running, 1, 3).await;
    running.append(&mut writers[1], b"value").await.unwrap();
    running.actor.stop(None);
    running.join.await.unwrap();
    let [from, to] = [0, 1].map(|at| fixture.further_journals[at].path().join("logs/1/1"));
    fixture.disk.rename(&from, &to).unwrap();
    let refusal = fixture.start().await.err().unwrap().to_string();
    assert!(refusal.contains("partition 1/1 belongs to both"), "{refusal}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_barrier_passes_all_journals() {
    let running = with_journals().start().await.unwrap();
    let writers = open_log(&running, 1, 3).await;
    for writer in &writers {
        let append = CommitterRequest::Append(writer.request(batch(b"value")));
        drop(running.store.reserve(&writer.log).await.unwrap().submit(append, None));
    }
    running.store.submit(CommitterRequest::Barrier).await.unwrap();
    assert!(writers.iter().all(|writer| writer.log.end().0 == 1));
}
