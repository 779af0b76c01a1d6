//! Partitions that are deleted and created again while the store runs.

use super::*;

const FIRST_SEGMENT: &str = "/data/pyramid/logs/1/0/00000000000000000000.segment";

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_damaged_partition_begins_again_without_a_restart() {
    let mut fixture = StoreFixture::new();
    let other = PartitionId::new(1, 1);
    for _ in 0..2 {
        let running = fixture.start().await.unwrap();
        let mut writers = [running.writer().await, running.open(other, Durability::Fsync).await];
        for writer in &mut writers {
            running.append(writer, b"old").await.unwrap();
        }
        running.kill().await;
    }
    // The second start wrote the first record to the segment.
    fixture.disk.flip_bit(Path::new(FIRST_SEGMENT), 20, 1).unwrap();
    let running = fixture.start().await.unwrap();
    let id = PartitionId::new(1, 0);
    assert!(matches!(running.store.damage(id), Some(LogError::Corrupt { .. })));
    let refused = running.store.create_partition(id, Durability::Fsync).await.unwrap_err();
    assert!(matches!(refused, LogError::Corrupt { .. }), "{refused}");
    assert_eq!(running.gauges.snapshot().partitions_damaged, 1);

    running.store.delete_partition(id).await.unwrap();
    assert_eq!(running.store.partition_ids(), [other]);
    assert!(running.store.damage(id).is_none());
    assert_eq!(running.gauges.snapshot().partitions_damaged, 0);
    running.store.delete_partition(id).await.unwrap();
    let mut writer = running.writer().await;
    assert_eq!(running.append(&mut writer, b"new").await.unwrap(), Offset(0));
    running.kill().await;

    fixture.disk.crash(1);
    fixture.health = HealthLatch::default();
    let running = fixture.start().await.unwrap();
    for (id, records) in [(id, 1), (other, 2)] {
        let log = running.store.partition(id).unwrap();
        assert_eq!(read_all(&running.store, &log).await, records);
    }
    running.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_deletion_does_not_allow_a_new_partition() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    running.append(&mut writer, b"old").await.unwrap();
    fixture.disk.fail_next_sync("/data/pyramid/logs");
    let id = writer.log.id();
    let failed = running.store.delete_partition(id).await.unwrap_err();
    assert!(matches!(failed, LogError::Failed { .. }), "{failed}");
    let refused = running.store.create_partition(id, Durability::Fsync).await.unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
    running.kill().await;
}
