//! What the store keeps and reports for a replica: the commit offset, removed tombstones, gaps,
//! damage, the age of writes, and a key index that stays below the commit offset.

#[path = "replicas/cold_keys.rs"]
mod cold_keys;

use super::*;
use pyralog_env::MonotonicTime;
use pyralog_log::FollowerPosition;
use pyralog_meta::MetaStore;
use pyralog_model::{CleanupPolicy, CleanupSettings};
use pyralog_partition::KeyLookup;

const WAIT_MAX: Duration = Duration::from_secs(20);
const DAY: Duration = Duration::from_secs(86_400);

/// A store with one replicated partition.
struct Replica {
    fixture: StoreFixture,
    running: RunningStore,
    writer: PartitionWriter,
}

impl Replica {
    async fn start() -> Replica {
        let fixture = StoreFixture::new();
        // The store is a member of a circle.
        fixture.disk.create_dir_all(Path::new("/data/pyramid")).unwrap();
        fixture.disk.create(Path::new("/data/pyramid/groups.redb")).unwrap();
        Replica::start_in(fixture).await
    }

    async fn start_in(fixture: StoreFixture) -> Replica {
        let running = fixture.start().await.unwrap();
        let writer = open_replicated(&running).await;
        Replica { fixture, running, writer }
    }

    async fn stop(self) -> StoreFixture {
        self.running.actor.stop(None);
        tokio::time::timeout(WAIT_MAX, self.running.join).await.unwrap().unwrap();
        self.fixture
    }

    async fn restart(self) -> Replica {
        Replica::start_in(self.stop().await).await
    }

    async fn cut_power(mut self) -> Replica {
        self.fixture.disk.cut_power();
        self.running.kill().await;
        self.fixture.disk.crash(5);
        self.fixture.health = HealthLatch::default();
        Replica::start_in(self.fixture).await
    }

    async fn recreate(&mut self) {
        self.running.store.delete_partition(self.writer.log.id()).await.unwrap();
        self.writer = open_replicated(&self.running).await;
    }

    async fn put(&mut self, key: &str, value: Option<&[u8]>) -> Offset {
        let mut builder = BatchBuilder::new();
        builder.push(0, Some(key.as_bytes()), value, &[]);
        let batches = split_produced_batches(builder.finish().unwrap()).unwrap();
        self.running.append_all(&mut self.writer, batches).await.unwrap()
    }

    /// Appends records with the key `k`, and commits them.
    async fn put_many(&mut self, records: u64) {
        for _ in 0..records {
            self.put("k", Some(&[7; 500])).await;
        }
        self.commit_all();
    }

    fn commit_all(&self) {
        self.writer.log.advance_committed(self.writer.end);
    }

    fn committed(&self) -> u64 {
        self.writer.log.bounds().1.0
    }

    async fn compact(&self) {
        self.writer.log.set_cleanup_settings(CleanupSettings {
            policy: CleanupPolicy::Compact,
            min_dirty_millionths: 0,
            delete_retention_ms: 0,
            ..CleanupSettings::default()
        });
        self.running.store.run_cleanup().await.unwrap();
    }

    /// Returns when the segment writer has saved the marks.
    async fn save_marks(&self) {
        self.fixture.clock.advance(Duration::from_secs(1));
        // The writer saves them after the first job and before the second one.
        for _ in 0..2 {
            self.running.store.move_start(&self.writer.log, Offset::ZERO).await.unwrap();
        }
    }

    async fn update_index(&self) {
        self.running.store.set_key_index(&self.writer.log, true);
        self.running.store.update_key_indexes().await.unwrap();
    }

    /// The offset of the newest committed record with this key.
    async fn newest(&self, key: &'static str) -> Option<Offset> {
        let lookup = KeyLookup {
            key: Bytes::from(key),
            below: self.writer.log.bounds().1,
            records_max: 1,
            bytes_max: usize::MAX,
            deadline: MonotonicTime(u64::MAX),
        };
        let found = self.running.store.find(vec![(self.writer.log.id(), lookup)]).await.unwrap();
        found[0].first().map(|found| found.offset)
    }

    async fn copy_from(&mut self, source: &Replica) {
        let mut position = FollowerPosition::at_end_of(&self.writer.log, self.writer.generation);
        while position.end() < source.writer.end {
            let read = source.writer.log.read_for_replica(position.end(), 10_000).unwrap();
            self.writer.log.raise_decided_start(read.log_start);
            for append in position.appends(read.batches).unwrap() {
                let response = self.running.store.submit(CommitterRequest::Append(append)).await;
                assert!(matches!(response, Ok(CommitterResponse::Appended(_))), "{response:?}");
            }
        }
        self.writer.end = position.end();
        self.commit_all();
    }

    /// Flips a bit in the first batch of the first segment.
    fn damage_first_batch(&self) {
        let path = Path::new("/data/pyramid/logs/1/0/00000000000000000000.segment");
        self.fixture.disk.flip_bit(path, 400, 1).unwrap();
    }

    fn findings(&self) -> Vec<String> {
        self.running.store.watch_findings().borrow().values().cloned().collect()
    }
}

async fn open_replicated(running: &RunningStore) -> PartitionWriter {
    let writer = running.writer().await;
    writer.log.set_replicated(Offset::ZERO);
    writer.log.set_segment_bytes(8 << 10);
    writer
}

fn meta(fixture: &StoreFixture) -> MetaStore {
    MetaStore::open(Arc::new(fixture.disk.clone()), Path::new("/data/pyramid/meta.redb")).unwrap()
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_finds_records_that_are_committed_after_a_restart() {
    for is_opened_by_lookup in [false, true] {
        let mut replica = Replica::start().await;
        replica.put_many(60).await;
        replica.compact().await;
        let last = replica.put("k", Some(b"new")).await;
        let replica = replica.restart().await;
        replica.update_index().await;
        if is_opened_by_lookup {
            assert_eq!(replica.newest("k").await, Some(Offset(59)));
            replica.update_index().await;
        }
        replica.commit_all();
        replica.update_index().await;
        assert_eq!(replica.newest("k").await, Some(last));
        let replica = replica.restart().await;
        replica.update_index().await;
        assert_eq!(replica.newest("k").await, Some(last));
        assert_eq!(replica.running.store.metrics().key_index.failures, 0);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_finds_records_that_replace_truncated_ones() {
    let mut replica = Replica::start().await;
    replica.put_many(5).await;
    replica.put("lost", Some(b"1")).await;
    let mut replica = replica.restart().await;
    replica.update_index().await;
    assert_eq!(replica.newest("lost").await, None);
    replica.update_index().await;
    truncate(&mut replica, 5).await;
    let kept = replica.put("kept", Some(b"2")).await;
    replica.commit_all();
    assert_eq!((replica.newest("kept").await, replica.newest("lost").await), (Some(kept), None));
}

async fn truncate(replica: &mut Replica, end: u64) {
    let (partition, generation) = (replica.writer.log.id(), replica.writer.generation);
    let request = CommitterRequest::Truncate { partition, generation, end: Offset(end) };
    let response = replica.running.store.submit(request).await;
    assert!(matches!(response, Ok(CommitterResponse::Truncated(_))), "{response:?}");
    replica.writer.end = Offset(end);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn index_files_of_an_earlier_release_are_rebuilt_once() {
    let mut replica = Replica::start().await;
    replica.put_many(60).await;
    replica = replica.restart().await;
    replica.update_index().await;
    // An earlier release removes the marker, or has never had it.
    let marker = replica.writer.log.key_index_dir().join("trusted.pphm.run0");
    replica.fixture.disk.remove_file(&marker).unwrap();
    for is_rebuilt in [true, false] {
        replica = replica.restart().await;
        replica.update_index().await;
        assert_eq!(replica.running.store.metrics().key_index.built > 0, is_rebuilt);
        assert_eq!(replica.newest("k").await, Some(Offset(59)));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn compaction_keeps_a_committed_record_whose_successor_is_not_committed() {
    let mut replica = Replica::start().await;
    replica.put_many(40).await;
    for _ in 0..40 {
        replica.put("k", Some(&[8; 500])).await;
    }
    let mut replica = replica.restart().await;
    replica.compact().await;
    assert!(replica.writer.log.records_removed() > 0);
    truncate(&mut replica, 40).await;
    replica.update_index().await;
    assert_eq!(replica.newest("k").await, Some(Offset(39)));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_commit_offset_survives_a_stop_and_a_power_cut() {
    let mut replica = Replica::start().await;
    replica.put_many(5).await;
    replica.put("k", Some(b"not committed")).await;
    let replica = replica.restart().await;
    assert_eq!(replica.committed(), 5);
    // Only the commit offset moves, to a place after the end.
    replica.writer.log.advance_committed(Offset(100));
    replica.save_marks().await;
    let mut replica = replica.cut_power().await;
    replica.put("k", Some(b"not committed")).await;
    assert_eq!(replica.committed(), 6);
    assert_eq!(replica.cut_power().await.committed(), 6);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_commit_offset_of_records_that_were_replaced_is_not_used() {
    let mut replica = Replica::start().await;
    replica.put_many(5).await;
    let fixture = replica.stop().await;
    let stale: Vec<_> = meta(&fixture).load_checkpoints().unwrap().marks.into_iter().collect();
    assert_eq!(stale[0].1.committed, 5);
    let mut replica = Replica::start_in(fixture).await;
    replica.recreate().await;
    for _ in 0..8 {
        replica.put("k", Some(b"not committed")).await;
    }
    let replica = replica.cut_power().await;
    assert_eq!(replica.committed(), 0, "the deletion removes the marks");
    // An earlier release leaves them.
    let fixture = replica.stop().await;
    meta(&fixture).save_marks(&stale).unwrap();
    assert_eq!(Replica::start_in(fixture).await.committed(), 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn removed_tombstones_are_remembered_and_can_be_kept_for_a_while() {
    let mut replica = Replica::start().await;
    replica.put("gone", Some(b"1")).await;
    let tombstone = replica.put("gone", None).await;
    replica.writer.log.keep_tombstones_for(DAY);
    for _ in 0..3 {
        replica.put_many(40).await;
        replica.compact().await;
    }
    replica.update_index().await;
    assert_eq!(replica.newest("gone").await, Some(tombstone));
    assert_eq!(replica.writer.log.tombstones_removed_below(), Offset::ZERO);
    replica.fixture.clock.advance(DAY * 2);
    replica.put_many(40).await;
    replica.compact().await;
    assert_eq!(replica.newest("gone").await, None);
    let replica = replica.cut_power().await;
    assert_eq!(replica.writer.log.tombstones_removed_below(), tombstone.plus(1));
    for below in [500, 400] {
        let (store, log) = (&replica.running.store, &replica.writer.log);
        store.raise_tombstones_removed_below(log, Offset(below)).await.unwrap();
    }
    let mut replica = replica.cut_power().await;
    assert_eq!(replica.writer.log.tombstones_removed_below(), Offset(500));
    replica.recreate().await;
    assert_eq!(replica.cut_power().await.writer.log.tombstones_removed_below(), Offset::ZERO);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_replica_of_a_compacted_log_knows_that_it_has_gaps() {
    for is_compacted in [false, true] {
        let (mut source, mut replica) = (Replica::start().await, Replica::start().await);
        source.put_many(60).await;
        if is_compacted {
            source.compact().await;
        }
        replica.copy_from(&source).await;
        assert_eq!(replica.writer.log.has_gaps(), is_compacted);
        let replica = replica.restart().await;
        assert_eq!(replica.writer.log.has_gaps(), is_compacted);
        // An earlier release has saved no marks.
        let (id, fixture) = (replica.writer.log.id(), replica.stop().await);
        meta(&fixture).save_marks(&[(id, Default::default())]).unwrap();
        let replica = Replica::start_in(fixture).await;
        assert!(replica.writer.log.has_gaps(), "the batches are not searched yet");
        replica.commit_all();
        replica.writer.log.set_cleanup_settings(CleanupSettings {
            retention_ms: None,
            ..CleanupSettings::default()
        });
        replica.running.store.run_cleanup().await.unwrap();
        assert_eq!(replica.writer.log.has_gaps(), is_compacted);
        assert_eq!(replica.restart().await.writer.log.has_gaps(), is_compacted);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn every_kind_of_read_reports_damage_until_the_partition_is_deleted() {
    for kind in ["fetch", "scrub", "index", "compaction", "replica"] {
        let mut replica = Replica::start().await;
        replica.put_many(60).await;
        let mut replica = replica.restart().await;
        replica.damage_first_batch();
        let (store, log) = (replica.running.store.clone(), Arc::clone(&replica.writer.log));
        match kind {
            "fetch" => assert!(store.read(&log, Offset::ZERO, 1).await.is_err()),
            "scrub" => assert_eq!(store.scrub().await.unwrap().findings.len(), 1),
            "index" => replica.update_index().await,
            "compaction" => replica.compact().await,
            _ => {
                store.report_finding(log.id(), &log.read_for_replica(Offset::ZERO, 1).unwrap_err())
            }
        }
        let findings = replica.findings();
        assert!(
            matches!(&findings[..], [cause] if cause.contains(".segment")),
            "{kind}: {findings:?}"
        );
        assert!(store.read(&log, Offset(30), 1).await.is_ok(), "the partition stays open");
        replica.recreate().await;
        // A late call for the deleted partition has no effect on its successor.
        store.set_key_index(&log, true);
        replica.put_many(3).await;
        replica.update_index().await;
        assert_eq!((replica.findings(), replica.newest("k").await), (vec![], Some(Offset(2))));
        assert_eq!(replica.cut_power().await.writer.end, Offset(3));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_read_that_fails_only_once_is_no_finding() {
    let mut replica = Replica::start().await;
    replica.put_many(60).await;
    let replica = replica.restart().await;
    replica.fixture.disk.fail_next_read(".segment");
    assert!(replica.running.store.read(&replica.writer.log, Offset::ZERO, 1).await.is_err());
    assert_eq!(replica.findings(), Vec::<String>::new());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_slow_sync_has_an_age_while_it_runs() {
    let mut replica = Replica::start().await;
    replica.fixture.disk.set_sync_time(Duration::from_millis(500));
    let (store, clock) = (replica.running.store.clone(), Arc::clone(&replica.fixture.clock));
    let is_seen = async {
        while store.oldest_write_age() < Duration::from_secs(3) {
            clock.advance(Duration::from_secs(1));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let (seen, _) = tokio::join!(tokio::time::timeout(WAIT_MAX, is_seen), replica.put("k", None));
    seen.unwrap();
    replica.fixture.disk.set_sync_time(Duration::ZERO);
    replica.stop().await;
    assert_eq!(store.oldest_write_age(), Duration::ZERO);
}
