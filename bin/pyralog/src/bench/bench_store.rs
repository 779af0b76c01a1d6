//! The storage of a Pyramid without its network listeners, for benchmarks.

use bytes::Bytes;
use pyralog_behaviour::Vitals;
use pyralog_disk::HealthLatch;
use pyralog_env::{Clock, Disk, Entropy, RealClock, RealDisk, RealEntropy};
use pyralog_log::{
    AppendRequest, CommitterRequest, CommitterResponse, LogOptions, PartitionGeneration,
    PartitionLog, ScarabIds,
};
use pyralog_model::{BatchHeader, LeaderEpoch, Offset, StoreId};
use pyralog_partition::{
    CleanupOptions, KeyIndexSettings, Store, StoreArguments, StoreHandle, StoreMessage,
};
use pyralog_text::failure::Failure;
use ractor::{Actor, ActorRef, call_t};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::JoinHandle;

/// How long the store may take to open, in milliseconds.
const OPEN_MS_MAX: u64 = 60_000;

/// A running store actor.
pub struct BenchStore {
    /// Handle for appends and reads.
    pub handle: StoreHandle,
    pub clock: Arc<dyn Clock>,
    actor: ActorRef<StoreMessage>,
    join: JoinHandle<()>,
}

impl BenchStore {
    /// Opens the store in `dir`, which is created if necessary.
    pub async fn open(dir: &Path, options: LogOptions) -> Result<BenchStore, Failure> {
        RealDisk.create_dir_all(dir).map_err(Failure::failed)?;
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let arguments = StoreArguments {
            further_journals: Vec::new(),
            disk: Arc::new(RealDisk),
            clock: Arc::clone(&clock),
            pyramid: dir.join("pyramid"),
            store: StoreId(1),
            options,
            cleanup: CleanupOptions::default(),
            key_index: KeyIndexSettings {
                hash_seed: RealEntropy.next_u64(),
                ..KeyIndexSettings::default()
            },
            health: HealthLatch::default(),
            gauges: Arc::default(),
            vitals: Vitals::default(),
        };
        let (actor, join) = Actor::spawn(None, Store, arguments).await.map_err(Failure::failed)?;
        let handle =
            call_t!(actor, StoreMessage::GiveHandle, OPEN_MS_MAX).map_err(Failure::failed)?;
        Ok(BenchStore { handle, clock, actor, join })
    }

    /// Stops the store. Afterwards all records are in synced segments.
    pub async fn close(self) -> Result<(), Failure> {
        self.actor.stop(None);
        self.join.await.map_err(Failure::failed)
    }
}

/// An open partition and its next offset.
pub struct BenchPartition {
    pub log: Arc<PartitionLog>,
    generation: u64,
    end: Offset,
}

impl BenchPartition {
    pub async fn open(store: &StoreHandle, log: Arc<PartitionLog>) -> Result<Self, Failure> {
        match store
            .submit(CommitterRequest::Open(Arc::clone(&log)))
            .await
            .map_err(Failure::failed)?
        {
            CommitterResponse::Opened(PartitionGeneration { generation, end, .. }) => {
                Ok(BenchPartition { log, generation, end })
            }
            other => Err(Failure::failed(format!("the partition could not be opened: {other:?}"))),
        }
    }

    /// The request that appends these batches at the end.
    pub fn append(&mut self, batches: Vec<(BatchHeader, Bytes)>) -> CommitterRequest {
        let base = self.end;
        self.end = base.plus(batches.iter().map(|(header, _)| header.offset_count()).sum());
        let (partition, generation) = (self.log.id(), self.generation);
        let epoch = LeaderEpoch(1);
        let append = AppendRequest {
            partition,
            generation,
            epoch,
            base,
            batches,
            scarab_ids: ScarabIds::From(None),
            may_use_reserve: false,
        };
        CommitterRequest::Append(append)
    }
}

pub fn check_appended(response: &CommitterResponse) -> Result<(), Failure> {
    match response {
        CommitterResponse::Appended(_) => Ok(()),
        other => Err(Failure::failed(format!("the append failed: {other:?}"))),
    }
}

/// A path below `above` that is not in use.
pub fn temporary_path(above: &Path, bench: &str) -> PathBuf {
    above.join(format!("pyralog-bench-{bench}-{:016x}", RealEntropy.next_u64()))
}
