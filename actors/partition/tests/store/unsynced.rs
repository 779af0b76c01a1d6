//! Logs with a durability below `fsync`.

use super::*;
use pyralog_env::MonotonicTime;
use pyralog_partition::KeyLookup;

const VALUE: [u8; 500] = [7; 500];
const IDS: [(u64, Durability); 2] = [(1, Durability::PageCache), (2, Durability::Memory)];

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn unsynced_logs_keep_their_promise_after_a_kill_and_a_clean_stop() {
    let fixture = StoreFixture {
        options: LogOptions { offset_block: 64, ..StoreFixture::new().options },
        ..StoreFixture::new()
    };
    pyralog_env::Disk::sync_dir(&fixture.disk, std::path::Path::new("/")).unwrap();
    // The ends of both logs at each start. After a kill, a log in memory continues above the
    // block of offsets that was reserved; after a clean stop, both continue where they were.
    let mut ends = [(0, 0), (20, 65), (40, 85)].into_iter();
    for clean in [false, true, true] {
        let running = fixture.start().await.unwrap();
        let (written, in_memory) = ends.next().unwrap();
        for ((number, durability), expect) in IDS.into_iter().zip([written, in_memory]) {
            let id = PartitionId::new(number, 0);
            let mut writer = running.open(id, durability).await;
            assert_eq!(writer.end.0, expect, "{durability}");
            for _ in 0..20 {
                running.append(&mut writer, &VALUE).await.unwrap();
            }
        }
        let metrics = running.store.metrics();
        assert_eq!((metrics.unsynced_batches, metrics.batches, metrics.rounds), (40, 40, 0));
        assert!(metrics.memory_log_bytes > 20 * 500);
        match clean {
            false => running.kill().await,
            true => {
                let gauges = Arc::clone(&running.gauges);
                running.actor.stop(None);
                running.join.await.unwrap();
                assert!(gauges.has_ended_clean());
                // A clean stop has synced everything, so a power cut loses nothing.
                fixture.disk.crash(1);
            }
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_durability_of_a_partition_cannot_change() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let id = PartitionId::new(1, 0);
    // As if a power cut had interrupted the creation before the durability was stored.
    running.store.create_partition(id, Durability::Fsync).await.unwrap();
    let mut writer = running.open(id, Durability::Memory).await;
    running.append(&mut writer, &VALUE).await.unwrap();
    assert_eq!(running.store.partition(id).unwrap().durability(), Durability::Memory);
    for other in [Durability::Fsync, Durability::PageCache] {
        let refused = running.store.create_partition(id, other).await.unwrap_err();
        assert!(matches!(refused, LogError::WrongDurability { .. }), "{refused}");
    }
    let mut synced = running.open(PartitionId::new(2, 0), Durability::Fsync).await;
    running.append(&mut synced, b"x").await.unwrap();
    let late = running.store.create_partition(PartitionId::new(2, 0), Durability::Memory).await;
    assert!(matches!(late, Err(LogError::WrongDurability { .. })));
    running.store.delete_log(id.log).await.unwrap();
    let gone = running.append(&mut writer, &VALUE).await.unwrap_err();
    assert!(matches!(gone, LogError::NotOpen(_)), "{gone}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_stops_unsynced_logs_too() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut synced = running.writer().await;
    let mut writer = running.open(PartitionId::new(3, 0), Durability::Memory).await;
    running.append(&mut writer, &VALUE).await.unwrap();
    fixture.disk.fail_next_sync("/wal/");
    running.append(&mut synced, b"lost").await.unwrap_err();
    let refused = running.append(&mut writer, &VALUE).await.unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
    assert_eq!(read_all(&running.store, &writer.log).await, 1, "reads go on");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn unsynced_logs_work_without_synced_appends() {
    // The segment writer reports each reservation of offsets, and nobody reads the reports.
    let fixture = StoreFixture {
        options: LogOptions { offset_block: 2, ..StoreFixture::new().options },
        ..StoreFixture::new()
    };
    let running = fixture.start().await.unwrap();
    let mut writer = running.open(PartitionId::new(1, 0), Durability::Memory).await;
    for _ in 0..3_000 {
        running.append(&mut writer, &VALUE).await.unwrap();
    }
    let other = running.store.create_partition(PartitionId::new(2, 0), Durability::PageCache);
    tokio::time::timeout(Duration::from_secs(30), other).await.expect("the writer works").unwrap();
    running.actor.stop(None);
    running.join.await.unwrap();
    assert!(running.gauges.has_ended_clean());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_key_index_forgets_the_records_lost_in_a_power_cut() {
    const WRITTEN: u64 = 2_100;
    let keyed = |key: &str, n: u64| {
        let mut builder = BatchBuilder::new();
        builder.push(0, Some(format!("{key} {n}").as_bytes()), Some(b"x"), &[]);
        split_produced_batches(builder.finish().unwrap()).unwrap()
    };
    let mut fixture = StoreFixture::new();
    // With little memory, index files are built soon, also for a log that is not synced.
    fixture.key_index.memory_bytes = 64 << 10;
    let id = PartitionId::new(1, 0);
    let running = fixture.start().await.unwrap();
    let mut writer = running.open(id, Durability::PageCache).await;
    running.store.set_key_index(&writer.log, true);
    for n in 0..2_000 {
        running.append_all(&mut writer, keyed("before", n)).await.unwrap();
    }
    running.store.update_key_indexes().await.unwrap();
    assert!(running.store.metrics().key_index.built > 0);
    for n in 2_000..WRITTEN {
        running.append_all(&mut writer, keyed("before", n)).await.unwrap();
    }
    fixture.disk.cut_power();
    running.kill().await;
    fixture.disk.crash(3);

    // While the index is off, new records get the offsets of the lost ones.
    fixture.health = HealthLatch::default();
    let running = fixture.start().await.unwrap();
    let mut writer = running.open(id, Durability::PageCache).await;
    let first = writer.end.0;
    for n in first..WRITTEN {
        running.append_all(&mut writer, keyed("after", n)).await.unwrap();
    }
    running.kill().await;

    let running = fixture.start().await.unwrap();
    let writer = running.open(id, Durability::PageCache).await;
    running.store.set_key_index(&writer.log, true);
    for n in first..WRITTEN {
        let lookup = KeyLookup {
            key: Bytes::from(format!("after {n}")),
            below: writer.end,
            records_max: 1,
            bytes_max: usize::MAX,
            deadline: MonotonicTime(u64::MAX),
        };
        let found = running.store.find(vec![(id, lookup)]).await.unwrap().remove(0);
        assert_eq!(found.first().map(|found| found.offset), Some(Offset(n)), "of {first}..");
    }
    running.kill().await;
}
