//! Reads of records and keys, on the threads of the store.

use super::handle::StoreHandle;
use super::key_index::{FoundRecord, KeyLookup, KeyLookupError};
use super::reader_threads::{ReadJob, ReaderPool};
use bytes::Bytes;
use pyralog_env::MonotonicTime;
use pyralog_log::{LogError, LogReadResult, PartitionLog};
use pyralog_model::{Isolation, LeaderEpoch, Offset, PartitionId};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

impl StoreHandle {
    /// Reads whole batches: at once if they are in memory, else on a reader thread.
    pub async fn read(
        &self,
        log: &Arc<PartitionLog>,
        from: Offset,
        bytes_max: usize,
    ) -> Result<LogReadResult, LogError> {
        self.read_isolated(log, from, bytes_max, Isolation::ReadCommitted, ReaderPool::Foreground)
            .await
    }

    /// Like `read`, up to the end that `isolation` names.
    pub async fn read_isolated(
        &self,
        log: &Arc<PartitionLog>,
        from: Offset,
        bytes_max: usize,
        isolation: Isolation,
        pool: ReaderPool,
    ) -> Result<LogReadResult, LogError> {
        let read = move |log: &PartitionLog| log.read_isolated(from, bytes_max, isolation);
        log.note_reader();
        if log.is_in_memory(from) {
            return read(log);
        }
        self.read_log_on(pool, log, read).await
    }

    /// The first batch that ends after `from` and has a record at `time` or later, in
    /// milliseconds.
    pub async fn batch_at_time(
        &self,
        log: &Arc<PartitionLog>,
        time: i64,
        from: Offset,
    ) -> Result<Option<Bytes>, LogError> {
        self.read_log(log, move |log| log.batch_at_time(time, from)).await
    }

    /// The first batch that has the greatest timestamp of the log. `None` if no batch has a
    /// timestamp.
    pub async fn newest_batch(&self, log: &Arc<PartitionLog>) -> Result<Option<Bytes>, LogError> {
        self.read_log(log, move |log| log.newest_batch()).await
    }

    /// The epoch of the first record.
    pub async fn first_epoch(
        &self,
        log: &Arc<PartitionLog>,
    ) -> Result<Option<LeaderEpoch>, LogError> {
        self.read_log(log, move |log| log.first_epoch()).await
    }

    /// The greatest epoch up to `epoch` that has records, and the offset after them.
    pub async fn epoch_end(
        &self,
        log: &Arc<PartitionLog>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, LogError> {
        self.read_log(log, move |log| log.end_offset_for_epoch(epoch)).await
    }

    /// The records of each lookup, newest first.
    ///
    /// # Errors
    /// `NoIndex` for a partition without an index; `NotIndexed` if a range is not indexed yet and
    /// cannot be scanned in time; errors of reading.
    pub async fn find(
        &self,
        lookups: Vec<(PartitionId, KeyLookup)>,
    ) -> Result<Vec<Vec<FoundRecord>>, KeyLookupError> {
        let indexes = Arc::clone(&self.key_indexes);
        let find_all = move || {
            let found = lookups.iter().map(|(partition, lookup)| indexes.find(*partition, lookup));
            Ok(found.collect::<Result<Vec<_>, KeyLookupError>>())
        };
        self.run_on_reader(&self.key_lookups, find_all).await?
    }

    /// For each key, whether its last record has a value, or an open transaction has one. It delays no lookup of a client.
    ///
    /// # Errors
    /// As `find`.
    pub async fn find_values(
        &self,
        partition: PartitionId,
        keys: Arc<[Bytes]>,
        deadline: MonotonicTime,
    ) -> Result<Vec<bool>, KeyLookupError> {
        let indexes = Arc::clone(&self.key_indexes);
        let find = move || Ok(indexes.find_values(partition, &keys, deadline));
        self.run_on_reader(&self.background_reads, find).await?
    }

    /// The offsets before the log start that may have a key, newest first. A range is one record, or is
    /// not indexed. Call it after `find`, which brings the index up to date.
    ///
    /// # Errors
    /// `NoIndex`; errors of the index files.
    pub async fn cold_candidates(
        &self,
        id: PartitionId,
        lookup: KeyLookup,
    ) -> Result<Vec<Range<Offset>>, KeyLookupError> {
        let indexes = Arc::clone(&self.key_indexes);
        self.run_on_reader(&self.key_lookups, move || Ok(indexes.cold_candidates(id, &lookup)))
            .await?
    }

    /// Like [`StoreHandle::find`], on the calling thread. Blocks on the disk.
    ///
    /// # Errors
    /// As `find`.
    pub fn find_blocking(
        &self,
        partition: PartitionId,
        lookup: &KeyLookup,
    ) -> Result<Vec<FoundRecord>, KeyLookupError> {
        self.key_indexes.find(partition, lookup)
    }

    /// Runs a read of one log on a reader thread. Damage that it meets becomes a finding.
    pub async fn read_log<T: Send + 'static>(
        &self,
        log: &Arc<PartitionLog>,
        read: impl Fn(&PartitionLog) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        self.read_log_on(ReaderPool::Foreground, log, read).await
    }

    /// Like `read_log`, on a thread of this pool.
    pub async fn read_log_on<T: Send + 'static>(
        &self,
        pool: ReaderPool,
        log: &Arc<PartitionLog>,
        read: impl Fn(&PartitionLog) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let threads = match pool {
            ReaderPool::Foreground => &self.reads,
            ReaderPool::Background => &self.background_reads,
        };
        let (log, findings) = (Arc::clone(log), self.findings.clone());
        self.run_on_reader(threads, move || findings.check_read(&log, || read(&log))).await
    }

    pub(super) async fn run_on_reader<T: Send + 'static>(
        &self,
        threads: &mpsc::Sender<Option<ReadJob>>,
        read: impl FnOnce() -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let (reply, result) = oneshot::channel();
        let job: ReadJob = Box::new(move || {
            let _ = reply.send(read());
        });
        threads.send(Some(job)).await.map_err(|_| self.closed())?;
        result.await.map_err(|_| self.closed())?
    }
}
