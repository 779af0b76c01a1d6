//! Retention and compaction.

use super::*;
use pyralog_log::PartitionSizes;
use pyralog_model::{CleanupPolicy, CleanupSettings, LogNumber, split_stored_batches};
use std::collections::BTreeMap;

fn keyed(key: &str, value: Option<&str>, time: i64) -> Vec<(BatchHeader, Bytes)> {
    let mut builder = BatchBuilder::new();
    builder.push(time, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    split_produced_batches(builder.finish().unwrap()).unwrap()
}

/// The base offsets of the batches that have records.
async fn offsets(store: &StoreHandle, log: &Arc<PartitionLog>) -> Vec<u64> {
    let (mut from, end) = log.bounds();
    let mut found = BTreeMap::new();
    while from < end {
        let slice = store.read(log, from, 1 << 20).await.unwrap();
        for (header, _) in split_stored_batches(slice.batches.concat().into()).unwrap() {
            found.insert(header.base_offset as u64, header.records());
            from = Offset(header.base_offset as u64).plus(header.offset_count());
        }
    }
    found.into_iter().filter(|(_, records)| *records > 0).map(|(offset, _)| offset).collect()
}

fn compacting() -> CleanupSettings {
    CleanupSettings {
        policy: CleanupPolicy::Compact,
        segment_ms: 1,
        min_dirty_millionths: 0,
        ..CleanupSettings::default()
    }
}

/// Appends sixty records of five keys, and advances the clock by ten seconds.
async fn written(fixture: &StoreFixture, running: &RunningStore) -> PartitionWriter {
    let mut writer = running.writer().await;
    for n in 0..60_i64 {
        let value = format!("{n} {}", "v".repeat(900));
        let batch = keyed(&format!("k{}", n % 5), Some(&value), 1_000 + n);
        running.append_all(&mut writer, batch).await.unwrap();
    }
    fixture.clock.advance(Duration::from_secs(10));
    writer
}

/// Two cleanup passes, with enough time between them to seal a segment.
async fn run_cleanup_twice(fixture: &StoreFixture, running: &RunningStore) {
    running.store.run_cleanup().await.unwrap();
    fixture.clock.advance(Duration::from_millis(1));
    running.store.run_cleanup().await.unwrap();
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn retention_removes_old_records() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = written(&fixture, &running).await;
    writer.log.set_segment_bytes(16 << 10);
    running.store.run_cleanup().await.unwrap();
    assert_eq!(writer.log.bounds().0, Offset(0), "the log has no cleanup settings yet");
    let settings = CleanupSettings { retention_ms: Some(1_000), ..CleanupSettings::default() };
    writer.log.set_cleanup_settings(settings);
    running.store.run_cleanup().await.unwrap();
    assert_eq!(writer.log.bounds(), (Offset(60), Offset(60)));
    let PartitionSizes { segments, tail_bytes, .. } = writer.log.sizes();
    assert_eq!((segments, tail_bytes), (1, 0));
    let cleanup = running.store.metrics().cleanup;
    assert_eq!(cleanup.expired_offsets, 60);
    running.append_all(&mut writer, keyed("new", Some("x"), 20_000)).await.unwrap();
    running.store.run_cleanup().await.unwrap();
    assert_eq!(offsets(&running.store, &writer.log).await, [60]);
    running.kill().await;
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    assert_eq!(offsets(&running.store, &writer.log).await, [60]);
}

/// Limits for sixty records of nearly a kilobyte: segments of 16 KiB, and about 20 KB in all.
const SMALL: u64 = 16 << 10;
const BYTES_MAX: u64 = 20_000;

fn keep_20_kb(writer: &PartitionWriter) {
    let retention_bytes = Some(BYTES_MAX);
    writer.log.set_segment_bytes(SMALL);
    writer
        .log
        .set_cleanup_settings(CleanupSettings { retention_bytes, ..CleanupSettings::default() });
}

#[track_caller]
fn assert_kept_to_size(log: &PartitionLog) {
    let PartitionSizes { segments, segment_bytes, tail_bytes } = log.sizes();
    assert!(segments >= 2 && tail_bytes == 0, "{segments} segments, {tail_bytes} bytes of tail");
    assert!((BYTES_MAX..BYTES_MAX + SMALL).contains(&segment_bytes), "{segment_bytes}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn retention_by_size_needs_no_appends() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let writer = written(&fixture, &running).await;
    assert_eq!(writer.log.sizes().segments, 0, "all of it is in the write-ahead log");
    keep_20_kb(&writer);
    running.store.run_cleanup().await.unwrap();
    assert_kept_to_size(&writer.log);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn retention_removes_segments_on_a_full_disk() {
    let fixture = StoreFixture::new();
    let running = fixture.start_with_reserve().await.unwrap();
    let mut writer = written(&fixture, &running).await;
    writer.log.set_segment_bytes(SMALL);
    writer.log.set_cleanup_settings(CleanupSettings::default());
    running.store.run_cleanup().await.unwrap();
    for n in 0..30 {
        let batch = keyed("more", Some(&"v".repeat(900)), 1_000 + n);
        running.append_all(&mut writer, batch).await.unwrap();
    }
    fixture.disk.set_capacity(fixture.disk.used_bytes());
    keep_20_kb(&writer);
    running.store.run_cleanup().await.unwrap();
    assert!(writer.log.bounds().0 > Offset(30), "{:?}", writer.log.bounds());
    // Sealing needs room, which records get only when the reserve is whole.
    fixture.disk.set_capacity(u64::MAX);
    running.store.run_cleanup().await.unwrap();
    // The first pass may have found room for one segment. The records after it then stay in memory.
    let PartitionSizes { segment_bytes, tail_bytes, .. } = writer.log.sizes();
    let bytes = segment_bytes + tail_bytes as u64;
    assert!((BYTES_MAX..BYTES_MAX + SMALL).contains(&bytes), "{segment_bytes} + {tail_bytes}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn recovery_uses_the_segment_size_of_the_log() {
    let mut fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    written(&fixture, &running).await;
    running.kill().await;
    fixture.options.segment_bytes_by_log.insert(LogNumber(1), SMALL);
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    let PartitionSizes { segments, segment_bytes, .. } = writer.log.sizes();
    assert!(segments as u64 > segment_bytes / SMALL, "{segments} segments");
    keep_20_kb(&writer);
    running.store.run_cleanup().await.unwrap();
    assert_kept_to_size(&writer.log);
}

/// Recovery may write a segment that is too large.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_segment_that_is_too_large_is_sealed_without_an_append() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    written(&fixture, &running).await;
    running.kill().await;
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    assert_eq!(writer.log.sizes().segments, 1);
    writer.log.set_segment_bytes(SMALL);
    let week = CleanupSettings::default().segment_ms;
    writer.log.set_cleanup_settings(CleanupSettings { segment_ms: week, ..compacting() });
    running.store.run_cleanup().await.unwrap();
    assert_eq!(offsets(&running.store, &writer.log).await, [55, 56, 57, 58, 59]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_quiet_log_is_compacted_soon_after_a_start() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    written(&fixture, &running).await;
    running.kill().await;
    // The records are older than the maximum age of a segment, but the store has just started.
    let day = Duration::from_secs(86_400);
    fixture.clock.advance(day * 2);
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    let segment_ms = day.as_millis() as u64;
    writer.log.set_cleanup_settings(CleanupSettings { segment_ms, ..compacting() });
    run_cleanup_for(&fixture, &running, Duration::from_secs(610)).await;
    assert_eq!(offsets(&running.store, &writer.log).await, [55, 56, 57, 58, 59]);
}

/// Runs a cleanup pass every ten seconds of `time`.
async fn run_cleanup_for(fixture: &StoreFixture, running: &RunningStore, time: Duration) {
    let step = Duration::from_secs(10);
    for _ in 0..time.as_secs() / step.as_secs() {
        running.store.run_cleanup().await.unwrap();
        fixture.clock.advance(step);
    }
}

const YEAR_MS: i64 = 365 * 86_400_000;
const HOUR: Duration = Duration::from_secs(3_600);

/// A store in 2026 with sixty records that are ten seconds old, in a log with a retention of an
/// hour.
async fn kept_for_an_hour(fixture: &StoreFixture) -> (RunningStore, PartitionWriter) {
    fixture.clock.set_wall(WallMillis(57 * YEAR_MS));
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    for _ in 0..60 {
        let batch = keyed("k", Some("v"), fixture.clock.wall().0);
        running.append_all(&mut writer, batch).await.unwrap();
    }
    fixture.clock.advance(Duration::from_secs(10));
    keep_an_hour(&writer);
    (running, writer)
}

fn keep_an_hour(writer: &PartitionWriter) {
    let retention_ms = Some(HOUR.as_millis() as u64);
    writer.log.set_cleanup_settings(CleanupSettings { retention_ms, ..CleanupSettings::default() });
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_clock_that_is_wrong_for_a_while_removes_nothing() {
    let fixture = StoreFixture::new();
    let (running, writer) = kept_for_an_hour(&fixture).await;
    for years in [10, -57, 1] {
        fixture.clock.jump_wall(years * YEAR_MS);
        run_cleanup_for(&fixture, &running, Duration::from_secs(500)).await;
        fixture.clock.jump_wall(-years * YEAR_MS);
        run_cleanup_for(&fixture, &running, Duration::from_secs(100)).await;
        assert_eq!(writer.log.bounds(), (Offset(0), Offset(60)), "{years} years");
    }
    // By the monotonic clock half an hour has passed. After the rest of the hour the records
    // expire.
    run_cleanup_for(&fixture, &running, HOUR / 2).await;
    running.store.run_cleanup().await.unwrap();
    assert_eq!(writer.log.bounds(), (Offset(60), Offset(60)));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_start_with_a_wrong_clock_removes_nothing() {
    let fixture = StoreFixture::new();
    let (running, _) = kept_for_an_hour(&fixture).await;
    running.store.run_cleanup().await.unwrap();
    running.kill().await;
    fixture.clock.jump_wall(10 * YEAR_MS);
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    keep_an_hour(&writer);
    run_cleanup_for(&fixture, &running, Duration::from_secs(500)).await;
    running.kill().await;
    // The time that this start has saved is not the wrong one.
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    keep_an_hour(&writer);
    run_cleanup_for(&fixture, &running, Duration::from_secs(500)).await;
    assert_eq!(writer.log.bounds(), (Offset(0), Offset(60)));
    fixture.clock.jump_wall(-10 * YEAR_MS);
    run_cleanup_for(&fixture, &running, HOUR - Duration::from_secs(1_100)).await;
    assert_eq!(writer.log.bounds(), (Offset(0), Offset(60)));
    running.kill().await;
    // After a short downtime, records expire at once.
    fixture.clock.advance(Duration::from_secs(100));
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    keep_an_hour(&writer);
    running.store.run_cleanup().await.unwrap();
    assert_eq!(writer.log.bounds(), (Offset(60), Offset(60)));
}

/// A data directory of an earlier version has no saved time.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_store_that_has_saved_no_time_waits_before_it_removes() {
    let fixture = StoreFixture::new();
    let (running, _) = kept_for_an_hour(&fixture).await;
    running.kill().await;
    fixture.disk.remove_file(&PathBuf::from("/data/pyramid/clock")).unwrap();
    fixture.clock.advance(HOUR);
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    keep_an_hour(&writer);
    run_cleanup_for(&fixture, &running, Duration::from_secs(600)).await;
    assert_eq!(writer.log.bounds(), (Offset(0), Offset(60)));
    running.store.run_cleanup().await.unwrap();
    assert_eq!(writer.log.bounds(), (Offset(60), Offset(60)));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn cluster_time_overrules_a_wrong_clock() {
    let fixture = StoreFixture::new();
    let (running, writer) = kept_for_an_hour(&fixture).await;
    let (clock, begin) = (Arc::clone(&fixture.clock), fixture.clock.wall().0);
    let since = clock.monotonic();
    running.store.follow_cluster_time(Box::new(move || {
        let passed = (clock.monotonic() - since).as_millis() as i64;
        Some(WallMillis(begin + passed))
    }));
    fixture.clock.jump_wall(10 * YEAR_MS);
    run_cleanup_for(&fixture, &running, HOUR - Duration::from_secs(20)).await;
    assert_eq!(writer.log.bounds(), (Offset(0), Offset(60)));
    run_cleanup_for(&fixture, &running, Duration::from_secs(60)).await;
    assert_eq!(writer.log.bounds(), (Offset(60), Offset(60)));
}

/// As in Kafka, the age of a record follows from its timestamp, not from its arrival.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn imported_old_records_expire_at_once() {
    let fixture = StoreFixture::new();
    let (running, mut writer) = kept_for_an_hour(&fixture).await;
    let id = PartitionId::new(2, 0);
    let mut imported = running.open(id, Durability::Fsync).await;
    let old = fixture.clock.wall().0 - YEAR_MS;
    running.append_all(&mut imported, keyed("k", Some("old"), old)).await.unwrap();
    // The age of a record from the future counts from its arrival.
    let future = fixture.clock.wall().0 + YEAR_MS;
    running.append_all(&mut writer, keyed("k", Some("future"), future)).await.unwrap();
    keep_an_hour(&imported);
    running.store.run_cleanup().await.unwrap();
    assert_eq!(imported.log.bounds(), (Offset(1), Offset(1)));
    run_cleanup_for(&fixture, &running, HOUR * 2).await;
    assert_eq!(writer.log.bounds(), (Offset(61), Offset(61)));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_log_is_compacted_while_it_is_written_and_read() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = written(&fixture, &running).await;
    writer.log.set_segment_bytes(16 << 10);
    writer.log.set_cleanup_settings(compacting());
    running.store.wake_cleanup();
    for n in 0..60_i64 {
        let batch = keyed(&format!("k{}", n % 5), Some("later"), 20_000 + n);
        running.append_all(&mut writer, batch).await.unwrap();
        let there = offsets(&running.store, &writer.log).await;
        assert!(there.contains(&(60 + n as u64)) && there.len() >= 5);
    }
    run_cleanup_twice(&fixture, &running).await;
    assert_eq!(offsets(&running.store, &writer.log).await, [115, 116, 117, 118, 119]);
    let cleanup = running.store.metrics().cleanup;
    assert!(cleanup.compactions >= 1 && cleanup.compacted_records >= 115, "{cleanup:?}");
    assert!(cleanup.compaction_bytes_read > cleanup.compaction_bytes_written);
    assert_eq!((cleanup.given_up, cleanup.dirty_millionths_max), (0, 0));
    running.kill().await;
    let running = fixture.start().await.unwrap();
    let writer = running.writer().await;
    assert_eq!((writer.end, writer.log.has_gaps()), (Offset(120), true));
    assert_eq!(offsets(&running.store, &writer.log).await, [115, 116, 117, 118, 119]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn compaction_is_delayed_after_a_full_disk() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let writer = written(&fixture, &running).await;
    writer.log.set_cleanup_settings(compacting());
    fixture.disk.set_capacity(fixture.disk.used_bytes());
    run_cleanup_twice(&fixture, &running).await;
    assert_eq!(running.store.metrics().cleanup.given_up, 1);
    assert_eq!(fixture.health.get(), DiskHealth::Good);
    assert_eq!(offsets(&running.store, &writer.log).await.len(), 60);
    fixture.disk.set_capacity(u64::MAX);
    fixture.clock.advance(Duration::from_secs(60));
    running.store.run_cleanup().await.unwrap();
    assert_eq!(offsets(&running.store, &writer.log).await.len(), 5);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_of_a_compacted_file_stops_the_store() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = written(&fixture, &running).await;
    writer.log.set_cleanup_settings(compacting());
    fixture.disk.fail_next_sync(".1.segment");
    run_cleanup_twice(&fixture, &running).await;
    assert!(matches!(fixture.health.get(), DiskHealth::Failed { .. }));
    let refused = running.append(&mut writer, b"lost").await.unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
    assert_eq!(offsets(&running.store, &writer.log).await.len(), 60, "reads go on");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn damage_is_reported_once() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let writer = written(&fixture, &running).await;
    // The records are written into a segment, and one bit of it changes.
    writer
        .log
        .set_cleanup_settings(CleanupSettings { segment_ms: 1, ..CleanupSettings::default() });
    run_cleanup_twice(&fixture, &running).await;
    let segment = PathBuf::from("/data/pyramid/logs/1/0/00000000000000000000.segment");
    fixture.disk.flip_bit(&segment, 5_000, 1).unwrap();
    writer.log.set_cleanup_settings(compacting());
    for _ in 0..3 {
        running.store.run_cleanup().await.unwrap();
        fixture.clock.advance(Duration::from_secs(3_600));
    }
    assert_eq!(running.store.metrics().cleanup.given_up, 1);
    assert_eq!(fixture.health.get(), DiskHealth::Good);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_store_stops_during_a_compaction() {
    let mut fixture = StoreFixture::new();
    // Compaction would take twelve days.
    fixture.cleanup.bytes_per_second_max = 1;
    let running = fixture.start().await.unwrap();
    let mut writer = written(&fixture, &running).await;
    let large = "v".repeat(200_000);
    for n in 0..10 {
        let batch = keyed(&format!("large {n}"), Some(&large), 1_000);
        running.append_all(&mut writer, batch).await.unwrap();
    }
    writer.log.set_cleanup_settings(compacting());
    running.store.run_cleanup().await.unwrap();
    fixture.clock.advance(Duration::from_millis(1));
    running.store.wake_cleanup();
    // The segment is sealed before it is compacted.
    while writer.log.sizes().tail_bytes > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let ended = tokio::time::timeout(Duration::from_secs(30), async {
        running.actor.stop(None);
        running.join.await.unwrap();
    });
    ended.await.expect("the stop must not wait for the compaction");
    assert!(running.gauges.has_ended_clean());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn old_records_expire_during_a_compaction() {
    let mut fixture = StoreFixture::new();
    // Compaction takes a second for each mebibyte.
    fixture.cleanup.bytes_per_second_max = 1 << 20;
    let running = fixture.start().await.unwrap();
    let mut writer = written(&fixture, &running).await;
    writer.log.set_segment_bytes(64 << 20);
    let large = "v".repeat(200_000);
    for _ in 0..40 {
        running.append_all(&mut writer, keyed("large", Some(&large), 1_000)).await.unwrap();
    }
    let mut others = Vec::new();
    for number in [2, 3] {
        let id = PartitionId::new(number, 0);
        let mut other = running.open(id, Durability::Fsync).await;
        running.append_all(&mut other, keyed("old", Some("x"), 1_000)).await.unwrap();
        others.push(other.log);
    }
    writer.log.set_cleanup_settings(compacting());
    running.store.run_cleanup().await.unwrap();
    fixture.clock.advance(Duration::from_secs(3_600));
    let retention = || CleanupSettings { retention_ms: Some(1_000), ..CleanupSettings::default() };
    let is_empty = |log: &PartitionLog| log.bounds().0 == log.bounds().1;
    others[1].set_cleanup_settings(retention());
    running.store.wake_cleanup();
    // This is the last partition to expire before the compaction begins.
    while !is_empty(&others[1]) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    others[0].set_cleanup_settings(retention());
    fixture.clock.advance(fixture.cleanup.interval);
    while !is_empty(&others[0]) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(running.store.metrics().cleanup.compactions, 0, "the compaction is not finished");
    running.kill().await;
}
