//! A store on a simulated disk. It records all acknowledged batches, and `check` compares them with
//! what can be read.

use crate::*;
use bytes::Bytes;
use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, WallMillis};
use pyralog_model::{
    BatchBuilder, BatchHeader, Durability, LeaderEpoch, LogNumber, Offset, PartitionId, StoreId,
    split_produced_batches,
};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

pub(crate) const STORE: StoreId = StoreId(0x5eed);
pub(crate) const P: PartitionId =
    PartitionId { log: LogNumber(1), partition: pyralog_model::PartitionNumber(0) };

/// Checkpoints in memory. Like a database, they survive a restart of the store.
#[derive(Clone, Default)]
pub(crate) struct MemoryCheckpoints(pub(crate) Arc<Mutex<Checkpoints>>);

impl CheckpointStore for MemoryCheckpoints {
    fn load(&self) -> Result<Checkpoints, LogError> {
        Ok(self.0.lock().unwrap().clone())
    }

    fn save(
        &mut self,
        partitions: &[(PartitionId, PartitionCheckpoint)],
        wal: WalCheckpoint,
    ) -> Result<(), LogError> {
        let mut kept = self.0.lock().unwrap();
        kept.partitions.extend(partitions.iter().copied());
        kept.wal = wal;
        Ok(())
    }

    fn save_start(
        &mut self,
        partition: PartitionId,
        checkpoint: &PartitionCheckpoint,
        wal: WalCheckpoint,
    ) -> Result<(), LogError> {
        self.save(&[(partition, *checkpoint)], wal)?;
        if let Some(manifest) = self.0.lock().unwrap().manifests.get_mut(&partition) {
            manifest.segments.retain(|segment| segment.end > checkpoint.log_start);
        }
        Ok(())
    }

    fn replace(&mut self, partition: PartitionId, new: &CompactedSegment) -> Result<(), LogError> {
        self.0.lock().unwrap().manifests.entry(partition).or_default().replace(*new);
        Ok(())
    }

    fn save_first_dirty_offset(
        &mut self,
        partition: PartitionId,
        first_dirty_offset: Offset,
    ) -> Result<(), LogError> {
        self.0.lock().unwrap().manifests.entry(partition).or_default().first_dirty_offset =
            first_dirty_offset;
        Ok(())
    }

    fn save_marks(&mut self, marks: &[(PartitionId, ReplicaMarks)]) -> Result<(), LogError> {
        self.0.lock().unwrap().marks.extend(marks.iter().copied());
        Ok(())
    }

    fn reset_partition(
        &mut self,
        partition: PartitionId,
        checkpoint: &PartitionCheckpoint,
        wal: WalCheckpoint,
    ) -> Result<(), LogError> {
        self.0.lock().unwrap().manifests.remove(&partition);
        self.0.lock().unwrap().marks.remove(&partition);
        self.save(&[(partition, *checkpoint)], wal)
    }

    fn remove_log(&mut self, log: LogNumber) -> Result<(), LogError> {
        let mut kept = self.0.lock().unwrap();
        kept.partitions.retain(|id, _| id.log != log);
        kept.manifests.retain(|id, _| id.log != log);
        kept.marks.retain(|id, _| id.log != log);
        Ok(())
    }
}

pub(crate) struct TestStore {
    pub(crate) disk: SimDisk,
    pub(crate) checkpoints: MemoryCheckpoints,
    pub(crate) options: LogOptions,
    pub(crate) committer: Committer,
    pub(crate) unsynced: UnsyncedCommitter,
    pub(crate) writer: SegmentWriter,
    pub(crate) tasks: VecDeque<WriterTask>,
    pub(crate) logs: BTreeMap<PartitionId, Arc<PartitionLog>>,
    pub(crate) generations: BTreeMap<PartitionId, u64>,
    pub(crate) report: RecoveryReport,
    /// The acknowledged batches: first offset, and the bytes as they were sent.
    pub(crate) acknowledged: BTreeMap<PartitionId, Vec<(u64, Bytes)>>,
    pub(crate) epoch: u32,
}

/// Runs compaction on the thread of the test, up to a number of bytes.
struct TestCompactionHost<'a> {
    writer: &'a mut SegmentWriter,
    bytes_left: u64,
}

impl CompactionHost for TestCompactionHost<'_> {
    fn may_continue(&mut self, bytes: u64) -> bool {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.bytes_left > 0
    }

    fn replace(
        &mut self,
        log: &Arc<PartitionLog>,
        replacement: SegmentReplacement,
    ) -> Result<ReplacementOutcome, LogError> {
        self.writer.replace(log, replacement)
    }

    fn save_first_dirty_offset(
        &mut self,
        log: &Arc<PartitionLog>,
        first_dirty_offset: Offset,
    ) -> Result<(), LogError> {
        self.writer.save_first_dirty_offset(log, first_dirty_offset)
    }
}

pub(crate) fn pyramid() -> PathBuf {
    PathBuf::from("/data/pyramid")
}

/// Options with small files, so that a few appends reach every case.
pub(crate) fn small() -> LogOptions {
    LogOptions {
        wal_file_bytes: 64 << 10,
        wal_files_max: 3,
        wal_direct: false,
        direct_write_bytes_min: usize::MAX,
        sole_direct_write_bytes_min: usize::MAX,
        direct_write_checkpoint_bytes: 64 << 10,
        segment_bytes: 32 << 10,
        ..LogOptions::default()
    }
}

/// A batch of `records` records with poorly compressible values of `value_bytes` bytes.
pub(crate) fn batch(records: u64, value_bytes: usize, time: i64) -> Bytes {
    let mut builder = BatchBuilder::new();
    for record in 0..records {
        let mix = |at: usize| (at as u64 * 31 + record * 7 + time as u64 * 13) as u8;
        let value: Vec<u8> = (0..value_bytes).map(mix).collect();
        builder.push(time + record as i64, None, Some(&value), &[]);
    }
    builder.finish().unwrap()
}

/// Calls `cut` for each number of disk operations after which the power fails, with several seeds
/// each, until the tested action completes before the cut. Returns the number of its operations.
pub(crate) fn each_power_cut(
    seeds: u64,
    cut: impl Fn(u64, u64) -> Result<bool, String>,
) -> Result<u64, String> {
    for operations in 0.. {
        let mut is_complete = true;
        for seed in 0..seeds {
            is_complete &= cut(operations, seed * 1_000 + operations)?;
        }
        if is_complete {
            return Ok(operations);
        }
    }
    unreachable!("the action completes")
}

fn records(batch: &Bytes) -> u64 {
    split_produced_batches(batch.clone()).unwrap()[0].0.records()
}

impl TestStore {
    pub(crate) fn new(options: LogOptions) -> TestStore {
        let disk = SimDisk::new(7);
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let mut store = TestStore::open(disk, MemoryCheckpoints::default(), options).unwrap();
        store.create(P);
        store
    }

    /// Opens the store. Fails if any partition is damaged.
    pub(crate) fn open(
        disk: SimDisk,
        checkpoints: MemoryCheckpoints,
        options: LogOptions,
    ) -> Result<TestStore, LogError> {
        TestStore::open_with(disk, checkpoints, options, false)
    }

    /// Opens the store. If `spares_damaged` is set, damaged partitions are left out.
    pub(crate) fn open_with(
        disk: SimDisk,
        checkpoints: MemoryCheckpoints,
        options: LogOptions,
        spares_damaged: bool,
    ) -> Result<TestStore, LogError> {
        let partition: Arc<dyn Disk> = Arc::new(disk.clone());
        let checkpoint_store = Box::new(checkpoints.clone());
        let recovered = recover(partition, &pyramid(), STORE, checkpoint_store, options.clone())?;
        if let (false, Some((_, error))) = (spares_damaged, recovered.damaged.first_key_value()) {
            return Err(error.clone());
        }
        let mut store = TestStore {
            disk,
            checkpoints,
            options,
            committer: recovered.committer,
            unsynced: recovered.unsynced_committer,
            writer: recovered.writer,
            tasks: VecDeque::new(),
            logs: recovered.partitions,
            generations: BTreeMap::new(),
            report: recovered.report,
            acknowledged: BTreeMap::new(),
            epoch: 1,
        };
        for id in store.logs.keys().copied().collect::<Vec<_>>() {
            store.open_partition(id);
        }
        Ok(store)
    }

    pub(crate) fn create(&mut self, id: PartitionId) {
        self.create_with(id, Durability::Fsync);
    }

    pub(crate) fn create_with(&mut self, id: PartitionId, durability: Durability) {
        let log = self.writer.create_partition(id, durability).unwrap();
        self.logs.insert(id, log);
        self.open_partition(id);
    }

    /// Deletes one partition, which may be damaged.
    pub(crate) fn delete_partition(&mut self, id: PartitionId) -> Result<(), LogError> {
        self.send(CommitterRequest::Close(id));
        self.writer.delete_partition(id, self.logs.get(&id).map(|log| &**log))?;
        self.logs.remove(&id);
        self.acknowledged.remove(&id);
        Ok(())
    }

    pub(crate) fn open_partition(&mut self, id: PartitionId) -> PartitionGeneration {
        let log = Arc::clone(&self.logs[&id]);
        match self.send(CommitterRequest::Open(log)) {
            CommitterResponse::Opened(opened) => {
                self.generations.insert(id, opened.generation);
                opened
            }
            other => panic!("{other:?}"),
        }
    }

    /// Sends a single request to the committer of its log.
    pub(crate) fn send(&mut self, request: CommitterRequest) -> CommitterResponse {
        let log = match &request {
            CommitterRequest::Open(log) => Some(log),
            CommitterRequest::Append(AppendRequest { partition, .. })
            | CommitterRequest::Truncate { partition, .. }
            | CommitterRequest::Close(partition) => self.logs.get(partition),
            CommitterRequest::Barrier => None,
        };
        let responses = match log.map_or(Durability::Fsync, |log| log.durability()) {
            Durability::Fsync => self.committer.step(vec![request]),
            _ => self.unsynced.step(vec![request]),
        };
        self.tasks.extend(self.committer.take_tasks());
        self.tasks.extend(self.unsynced.take_tasks());
        responses.into_iter().next().expect("one response")
    }

    pub(crate) fn append_request(
        &self,
        id: PartitionId,
        base: u64,
        batches: &[Bytes],
    ) -> CommitterRequest {
        let split = |batch: &Bytes| split_produced_batches(batch.clone()).unwrap().remove(0);
        let batches: Vec<(BatchHeader, Bytes)> = batches.iter().map(split).collect();
        CommitterRequest::Append(AppendRequest {
            partition: id,
            generation: self.generations[&id],
            epoch: LeaderEpoch(self.epoch),
            base: Offset(base),
            batches,
            scarab_ids: ScarabIds::From(None),
            may_use_reserve: false,
        })
    }

    /// Appends one batch, after making room in the WAL. Records it if it is acknowledged.
    pub(crate) fn append(&mut self, id: PartitionId, batch: &Bytes) -> Result<Appended, LogError> {
        self.make_room(batch.len() + 80);
        let base = self.logs[&id].bounds().1.0;
        let request = self.append_request(id, base, std::slice::from_ref(batch));
        match self.send(request) {
            CommitterResponse::Appended(appended) => {
                self.acknowledged.entry(id).or_default().push((base, batch.clone()));
                Ok(appended.into_inner())
            }
            CommitterResponse::Accepted(accepted) => {
                self.acknowledged.entry(id).or_default().push((base, batch.clone()));
                Ok(accepted)
            }
            CommitterResponse::Refused(error) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    /// Appends a batch of one record to partition `P` for each of these timestamps.
    pub(crate) fn append_batches(&mut self, times: Range<i64>, value_bytes: usize) {
        for time in times {
            self.append(P, &batch(1, value_bytes, time)).unwrap();
        }
    }

    pub(crate) fn truncate(&mut self, id: PartitionId, end: u64) -> Result<Offset, LogError> {
        self.make_room(80);
        let generation = self.generations[&id];
        match self.send(CommitterRequest::Truncate { partition: id, generation, end: Offset(end) })
        {
            CommitterResponse::Truncated(end) => {
                let end = end.into_inner();
                self.acknowledged.entry(id).or_default().retain(|(base, _)| *base < end.0);
                Ok(end)
            }
            CommitterResponse::Refused(error) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn move_start(&mut self, id: PartitionId, start: u64) -> Result<u64, LogError> {
        let moved = self.writer.move_start(&self.logs[&id], Offset(start));
        if let Some(cause) = self.writer.failure() {
            self.committer.fail(cause.to_owned());
        }
        moved.map(|start| start.0)
    }

    /// Compacts all sealed segments.
    pub(crate) fn compact(
        &mut self,
        id: PartitionId,
        now: i64,
    ) -> Result<Option<CompactionReport>, LogError> {
        let below = self.logs[&id].bounds().1;
        self.compact_with(id, now, below, 1 << 20, u64::MAX)
    }

    /// Compacts up to `below`, with this much memory for keys. Stops after `bytes`.
    pub(crate) fn compact_with(
        &mut self,
        id: PartitionId,
        now: i64,
        below: Offset,
        key_bytes_max: usize,
        bytes: u64,
    ) -> Result<Option<CompactionReport>, LogError> {
        let log = Arc::clone(&self.logs[&id]);
        let mut host = TestCompactionHost { writer: &mut self.writer, bytes_left: bytes };
        let options = CompactionOptions { key_bytes_max };
        let round = compact(&log, &options, WallMillis(now).into(), below, &mut host);
        if let Some(cause) = self.writer.failure() {
            self.committer.fail(cause.to_owned());
        }
        round
    }

    pub(crate) fn make_room(&mut self, bytes: usize) {
        while self.committer.failure().is_none() && !self.committer.has_room(bytes) {
            self.tasks.extend(self.committer.take_tasks());
            if self.run_task().is_none() {
                return;
            }
        }
    }

    /// Runs the oldest task of the segment writer.
    pub(crate) fn run_task(&mut self) -> Option<WriterReport> {
        let report = self.writer.step(self.tasks.front()?);
        if !matches!(report, WriterReport::Stalled(_)) {
            self.tasks.pop_front();
        }
        self.committer.on_writer_report(report.clone());
        (!matches!(report, WriterReport::Stalled(_))).then_some(report)
    }

    pub(crate) fn run_tasks(&mut self) {
        while self.run_task().is_some() {}
    }

    pub(crate) fn finish(&mut self) {
        let task = self.committer.finish();
        self.tasks.extend(self.committer.take_tasks());
        self.tasks.push_back(task);
        self.run_tasks();
        assert!(self.tasks.is_empty());
    }

    /// Cuts the power, starts the store again and checks its content.
    pub(crate) fn reboot(self, seed: u64) -> TestStore {
        self.try_reboot(seed).unwrap()
    }

    pub(crate) fn try_reboot(self, seed: u64) -> Result<TestStore, LogError> {
        self.disk.clear_faults();
        self.disk.set_capacity(u64::MAX);
        self.disk.crash(seed);
        let next = self.reopen()?;
        next.check();
        Ok(next)
    }

    /// Opens the store again with the same disk.
    pub(crate) fn reopen(self) -> Result<TestStore, LogError> {
        let next = TestStore::open(self.disk, self.checkpoints, self.options)?;
        Ok(TestStore { acknowledged: self.acknowledged, epoch: self.epoch, ..next })
    }

    /// Checks that exactly the acknowledged batches can be read.
    pub(crate) fn check(&self) {
        for (id, expected) in &self.acknowledged {
            let log = &self.logs[id];
            let (Offset(start), Offset(end)) = log.bounds();
            let mut offset = start;
            // The start may lie in the middle of a batch, which is kept as a whole.
            let mut rest = expected.iter().filter(|(base, sent)| base + records(sent) > start);
            while offset < end {
                let result = log.read(Offset(offset), 10_000).unwrap();
                let bytes = Bytes::from(result.batches.concat());
                assert_eq!(bytes.len(), result.bytes);
                for (header, stored) in split_produced_batches(bytes).unwrap() {
                    let (base, sent) = rest.next().expect("only acknowledged batches exist");
                    assert_eq!(header.base_offset as u64, *base);
                    assert!(*base == offset || *base < offset && offset == start);
                    assert_eq!(stored[16..], sent[16..], "the bytes are unchanged");
                    offset = base + header.records();
                }
            }
            assert_eq!((offset, rest.next()), (end, None), "{id} has all acknowledged batches");
        }
    }

    /// The file in the directory of partition `P` with this ending and index.
    pub(crate) fn file(&self, ending: &str, index: usize) -> PathBuf {
        let dir = paths::partition_dir(&pyramid(), P);
        let names = self.disk.list(&dir).unwrap().into_iter().map(|entry| entry.name);
        let found: Vec<_> = names.filter(|name| name.ends_with(ending)).collect();
        dir.join(&found[index])
    }
}
