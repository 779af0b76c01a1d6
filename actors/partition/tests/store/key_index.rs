//! Key indexes of a store that is killed, loses power, deletes and compacts. Every lookup is
//! compared with a model.

use super::*;
use pyralog_env::MonotonicTime;
use pyralog_log::SegmentCache;
use pyralog_model::{CleanupPolicy, CleanupSettings, Compression};
use pyralog_partition::{FoundRecord, KeyLookup, KeyLookupError};
use std::collections::BTreeMap;

/// Offset and value of each record with a key, oldest first.
type Versions = Vec<(u64, Option<String>)>;

/// A lookup without limits of size and time.
fn lookup(key: &[u8], below: Offset, records_max: usize) -> KeyLookup {
    let (key, deadline) = (Bytes::copy_from_slice(key), MonotonicTime(u64::MAX));
    KeyLookup { key, below, records_max, bytes_max: usize::MAX, deadline }
}

/// A random history of one partition, and a model of its records.
struct History {
    fixture: StoreFixture,
    running: RunningStore,
    writer: PartitionWriter,
    random: u64,
    model: BTreeMap<String, Versions>,
    start: u64,
    compacts: bool,
    /// Index files built and merged before the last restart.
    built: u64,
    merged: u64,
}

impl History {
    async fn begin(seed: u64) -> History {
        let mut fixture = StoreFixture::new();
        // Small sizes, so that there are many segments and index files.
        fixture.options.wal_file_bytes = 64 << 10;
        fixture.key_index.memory_bytes = [64 << 10, 1 << 20, 256 << 20][seed as usize % 3];
        let running = fixture.start().await.unwrap();
        let writer = running.writer().await;
        let (model, random) = (BTreeMap::new(), seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let mut history = History {
            fixture,
            running,
            writer,
            random,
            model,
            start: 0,
            compacts: seed % 4 == 3,
            built: 0,
            merged: 0,
        };
        history.apply_settings();
        history
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 16) % bound
    }

    /// Applies the settings, as the partition's actor does when it starts.
    fn apply_settings(&mut self) {
        self.writer.log.set_segment_bytes(8 << 10);
        self.running.store.set_key_index(&self.writer.log, true);
        if self.compacts {
            let compact = CleanupSettings {
                policy: CleanupPolicy::Compact,
                segment_ms: 1,
                min_dirty_millionths: 0,
                ..CleanupSettings::default()
            };
            self.writer.log.set_cleanup_settings(compact);
        }
    }

    async fn append(&mut self) {
        let mut builder = BatchBuilder::new();
        let mut added = Vec::new();
        for n in 0..1 + self.below(20) {
            let offset = self.writer.end.0 + n;
            let key = format!("key {}", self.below(40));
            let value = match self.below(8) {
                0 => None,
                _ => Some(format!("{offset} {}", "v".repeat(self.below(1_500) as usize))),
            };
            let has_key = self.compacts || self.below(10) > 0;
            let key_bytes = has_key.then_some(key.as_bytes());
            builder.push(0, key_bytes, value.as_deref().map(str::as_bytes), &[]);
            if has_key {
                added.push((key, offset, value));
            }
        }
        let kind = [Compression::None, Compression::Lz4, Compression::Zstd][self.below(3) as usize];
        let batches = split_produced_batches(builder.finish_compressed(kind).unwrap()).unwrap();
        self.running.append_all(&mut self.writer, batches).await.unwrap();
        for (key, offset, value) in added {
            self.model.entry(key).or_default().push((offset, value));
        }
    }

    async fn delete_some(&mut self) {
        let start = self.start + self.below(self.writer.end.0 - self.start + 1);
        let log = Arc::clone(&self.writer.log);
        self.start = self.running.store.move_start(&log, Offset(start)).await.unwrap().0;
        for versions in self.model.values_mut() {
            versions.retain(|(offset, _)| *offset >= self.start);
        }
    }

    fn count(&mut self) {
        let keys = self.running.store.metrics().key_index;
        assert_eq!(keys.failures, 0);
        self.built += keys.built;
        self.merged += keys.merged;
    }

    /// Kills the store or cuts the power, and starts again.
    async fn restart(&mut self, loses_power: bool) {
        self.count();
        if loses_power {
            self.fixture.disk.cut_power();
        }
        self.running.actor.kill();
        (&mut self.running.join).await.unwrap();
        if loses_power {
            let seed = self.below(u64::MAX);
            self.fixture.disk.crash(seed);
        }
        self.fixture.health = HealthLatch::default();
        self.running = self.fixture.start().await.unwrap();
        let end = self.writer.end;
        self.writer = self.running.writer().await;
        let bounds = self.writer.log.bounds();
        assert_eq!((bounds, self.writer.end), ((Offset(self.start), end), end), "{loses_power}");
        self.apply_settings();
    }

    async fn operate(&mut self) {
        match self.below(100) {
            0..60 => self.append().await,
            60..70 => self.running.store.update_key_indexes().await.unwrap(),
            70..78 => {
                self.fixture.clock.advance(Duration::from_secs(3_600 * 30));
                self.running.store.run_cleanup().await.unwrap();
            }
            78..80 => self.delete_some().await,
            80..84 => {
                let loses_power = self.below(2) == 0;
                self.restart(loses_power).await;
            }
            84..85 => {
                self.running.store.set_key_index(&self.writer.log, false);
                self.running.store.update_key_indexes().await.unwrap();
                let asked = self.find("key 1", self.writer.end, 1).await;
                assert!(matches!(asked, Err(KeyLookupError::NoIndex)), "{asked:?}");
                self.running.store.set_key_index(&self.writer.log, true);
            }
            _ => {
                let key = format!("key {}", self.below(42));
                self.check(&key).await;
            }
        }
    }

    async fn find(
        &self,
        key: &str,
        below: Offset,
        records_max: usize,
    ) -> Result<Vec<FoundRecord>, KeyLookupError> {
        let lookup = lookup(key.as_bytes(), below, records_max);
        Ok(self.running.store.find(vec![(self.writer.log.id(), lookup)]).await?.remove(0))
    }

    async fn check(&mut self, key: &str) {
        let nothing = Versions::new();
        let (end, versions) = (self.writer.end, self.model.get(key).unwrap_or(&nothing).clone());
        let shown = |found: &FoundRecord| {
            let value = found.record.value.as_ref();
            (found.offset.0, value.map(|value| String::from_utf8(value.to_vec()).unwrap()))
        };
        let all: Versions = self.find(key, end, 1_000).await.unwrap().iter().map(shown).collect();
        assert!(all.is_sorted_by(|a, b| a.0 > b.0), "newest first");
        let newest = self.find(key, end, 1).await.unwrap();
        assert_eq!(newest.first().map(shown), all.first().cloned());
        if self.compacts {
            // Compaction keeps the last record of a key, but may remove it if it is a deletion.
            assert!(all.iter().all(|found| versions.contains(found)), "{key}: {all:?}");
            match versions.last() {
                Some((_, None)) => assert!(all.first().is_none_or(|found| found.1.is_none())),
                last => assert_eq!(all.first(), last, "{key}"),
            }
            return;
        }
        let expected: Versions = versions.iter().rev().cloned().collect();
        assert_eq!(all, expected, "{key}");
        // The state at an earlier offset.
        let below = Offset(self.below(end.0 + 1));
        let before: Versions = expected.into_iter().filter(|found| found.0 < below.0).collect();
        let all: Versions = self.find(key, below, 1_000).await.unwrap().iter().map(shown).collect();
        assert_eq!(all, before, "{key} before {below}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn lookups_match_a_model_of_the_log() {
    let operations = pyralog_effort::choose(600, 600, 1_000);
    let (mut built, mut merged) = (0, 0);
    let seeds = pyralog_effort::seeds(8, 24, 2_000);
    let histories = seeds.end - seeds.start;
    for seed in seeds {
        let mut history = History::begin(seed).await;
        for _ in 0..operations {
            history.operate().await;
        }
        history.running.store.update_key_indexes().await.unwrap();
        for key in 0..42 {
            history.check(&format!("key {key}")).await;
        }
        history.count();
        (built, merged) = (built + history.built, merged + history.merged);
        history.running.kill().await;
    }
    assert!(built > histories && merged > 0, "{built} files built and {merged} merged");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn several_threads_index_all_partitions() {
    const PARTITIONS: u32 = 9;
    let mut fixture = StoreFixture::new();
    fixture.key_index.threads = 4;
    fixture.options.wal_file_bytes = 64 << 10;
    fixture.options.direct_write_bytes_min = 0;
    let running = fixture.start().await.unwrap();
    let mut writers = Vec::new();
    for partition in 0..PARTITIONS {
        let writer = running.open(PartitionId::new(1, partition), Durability::Fsync).await;
        writer.log.set_segment_bytes(4 << 10);
        running.store.set_key_index(&writer.log, true);
        writers.push(writer);
    }
    for round in 0..40 {
        for writer in &mut writers {
            let mut builder = BatchBuilder::new();
            builder.push(0, Some(&[round % 10]), Some(&[0; 500]), &[]);
            let batches = split_produced_batches(builder.finish().unwrap()).unwrap();
            running.append_all(writer, batches).await.unwrap();
        }
        running.store.update_key_indexes().await.unwrap();
    }
    for writer in &writers {
        let files = fixture.disk.list(&writer.log.key_index_dir()).unwrap();
        assert!(files.len() > 1, "{} has only {files:?}", writer.log.id());
        let lookup = lookup(&[3], writer.end, 10);
        let found = running.store.find(vec![(writer.log.id(), lookup)]).await.unwrap().remove(0);
        assert_eq!(found.iter().map(|it| it.offset.0).collect::<Vec<_>>(), [33, 23, 13, 3]);
    }
    assert_eq!(running.store.metrics().key_index.failures, 0);
    running.kill().await;
}

/// The records are deleted before they are indexed.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_is_up_to_date_after_all_records_are_deleted() {
    let mut history = History::begin(0).await;
    for _ in 0..50 {
        history.append().await;
        let (log, end) = (Arc::clone(&history.writer.log), history.writer.end);
        assert_eq!(history.running.store.move_start(&log, end).await.unwrap(), end);
        assert_eq!(history.find("key 1", end, 1).await.unwrap().len(), 0);
        history.running.store.update_key_indexes().await.unwrap();
    }
    history.running.kill().await;
}

/// A few keys that change all the time: the index must not grow with the number of changes.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_shrinks_after_compaction() {
    // This seed compacts the log.
    let mut history = History::begin(3).await;
    let files = |history: &History| {
        let entries = history.fixture.disk.list(&history.writer.log.key_index_dir()).unwrap();
        entries.iter().filter(|entry| entry.name.ends_with(".pphm")).map(|e| e.len).sum::<u64>()
    };
    let mut sizes = Vec::new();
    for _ in 0..12 {
        for _ in 0..100 {
            history.append().await;
        }
        history.fixture.clock.advance(Duration::from_secs(3_600 * 30));
        history.running.store.run_cleanup().await.unwrap();
        history.running.store.update_key_indexes().await.unwrap();
        sizes.push(files(&history));
    }
    assert!(sizes.windows(2).any(|pair| pair[1] < pair[0]), "{sizes:?}");
    for key in 0..42 {
        history.check(&format!("key {key}")).await;
    }
    history.running.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn deleting_a_log_removes_its_index() {
    let mut history = History::begin(0).await;
    for _ in 0..100 {
        history.append().await;
    }
    history.running.store.update_key_indexes().await.unwrap();
    let dir = history.writer.log.key_index_dir();
    assert!(history.fixture.disk.exists(&dir).unwrap());
    history.running.store.delete_log(history.writer.log.id().log).await.unwrap();
    assert!(!history.fixture.disk.exists(&dir).unwrap());
    let asked = history.find("key 1", Offset(9), 1).await;
    assert!(matches!(asked, Err(KeyLookupError::NoIndex)), "{asked:?}");
    history.running.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_index_of_a_recreated_partition_begins_again() {
    let mut history = History::begin(0).await;
    for _ in 0..100 {
        history.append().await;
    }
    history.restart(false).await;
    history.running.store.update_key_indexes().await.unwrap();
    history.running.store.delete_partition(history.writer.log.id()).await.unwrap();
    (history.writer, history.start) = (history.running.writer().await, 0);
    history.model.clear();
    history.apply_settings();
    for _ in 0..20 {
        history.append().await;
    }
    for key in 0..42 {
        history.check(&format!("key {key}")).await;
    }
    history.running.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_index_recovers_from_a_failed_write() {
    let mut history = History::begin(0).await;
    for _ in 0..200 {
        history.append().await;
    }
    history.running.store.update_key_indexes().await.unwrap();
    let built = history.running.store.metrics().key_index.built;
    history.fixture.disk.fail_next_sync(".pphm");
    for _ in 0..200 {
        history.append().await;
    }
    history.running.store.update_key_indexes().await.unwrap();
    assert!(history.running.store.metrics().key_index.failures > 0);
    history.check("key 7").await;
    // The work is retried after a while.
    history.fixture.clock.advance(Duration::from_secs(60));
    history.running.store.update_key_indexes().await.unwrap();
    assert!(history.running.store.metrics().key_index.built > built);
    history.check("key 7").await;
    history.running.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn single_batches_are_read_from_mapped_segments() {
    const MAPPED_MAX: u64 = 7 << 20;
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = StoreFixture::new();
    let cache = Arc::new(SegmentCache::new(MAPPED_MAX));
    fixture.options.segment_cache = Arc::clone(&cache);
    fixture.options.open_files_max = 2;
    let arguments = StoreArguments {
        further_journals: Vec::new(),
        disk: Arc::new(pyralog_env::RealDisk),
        clock: Arc::clone(&fixture.clock) as Arc<dyn Clock>,
        pyramid: dir.path().join("pyramid"),
        store: StoreId(9),
        options: fixture.options.clone(),
        cleanup: fixture.cleanup,
        key_index: fixture.key_index,
        health: fixture.health.clone(),
        gauges: Arc::default(),
        vitals: Vitals::default(),
    };
    let (actor, join) = Actor::spawn(None, Store, arguments).await.unwrap();
    let store = call_t!(actor, StoreMessage::GiveHandle, 5_000).unwrap();
    let running = RunningStore { actor, join, store, gauges: Arc::default() };
    let mut writer = running.writer().await;
    writer.log.set_segment_bytes(3 << 20);
    // Enough records to seal segments and to map the last one again.
    for n in 0..900_u32 {
        let value = vec![n as u8; 1 + (n as usize * 37) % 24_000];
        running.append(&mut writer, &value).await.unwrap();
        let at = Offset(u64::from(n * 7_919 % (n + 1)));
        let one = writer.log.with_batch_at(at, |batch| batch.bytes.to_vec()).unwrap().unwrap();
        assert_eq!([one], writer.log.read(at, 1).unwrap().batches[..], "{at} of {n}");
        assert!(cache.bytes() <= MAPPED_MAX, "{} bytes are mapped", cache.bytes());
    }
    // Not all segments fit into the cache, and some were mapped.
    assert!(writer.log.sizes().segment_bytes > MAPPED_MAX && cache.bytes() > 0);
    assert!(
        writer.log.sizes().segments > 1 && writer.log.with_batch_at(Offset(900), |_| ()).is_err()
    );
    running.kill().await;
}
