//! The indexes and blocks that were read last, and the downloads in flight.
//!
//! Readers of the same part share one download. It is a task of its own, so it continues after they have
//! given up. A part that was read ahead stays outside the cache until its reader comes, because many readers
//! would otherwise evict each other's parts before they use them.

use crate::partition_folder::PartitionFolder;
use pyralog_log::ReplicaBatch;
use pyralog_model::{ApiError, ErrorCode};
use pyralog_tier::{BlockEntry, ObjectEntry, ObjectIndex, ObjectName, ObjectPart};
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, Weighter};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SetOnce};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a reader waits for the bucket. Other nodes give up after 5 s.
pub const COLD_READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a part that was read ahead waits for its reader.
const READ_AHEAD_TIME: Duration = Duration::from_secs(5);
/// For this time, readers get the error of a download instead of starting another one.
const FAILURE_TIME: Duration = Duration::from_secs(1);
/// The most downloads that run or wait for memory.
const DOWNLOADS_MAX: usize = 4_096;
/// A download counts at least this much, for the buffers of its connection.
const DOWNLOAD_BYTES_MIN: u32 = 128 << 10;
/// The memory of an entry besides its data.
const ENTRY_BYTES: usize = 256;

/// The cache of a node. Clones share everything.
#[derive(Debug, Clone)]
pub struct ColdCache(Arc<SharedCache>);

#[derive(Debug)]
struct SharedCache {
    parts: Cache<PartKey, LoadedPart, PartBytes>,
    downloads: Mutex<HashMap<PartKey, Arc<Download>>>,
    /// The bytes of downloads that readers wait for.
    demanded: Arc<Semaphore>,
    /// The bytes that were read ahead.
    ahead: Arc<Semaphore>,
    /// The permits of each semaphore.
    download_bytes_max: u32,
}

/// The index of an object, or one of its blocks.
#[derive(Clone, Copy)]
pub(crate) struct WantedPart<'a> {
    pub(crate) folder: &'a PartitionFolder,
    pub(crate) object: &'a ObjectEntry,
    pub(crate) block: Option<&'a BlockEntry>,
}

#[derive(Debug, Clone)]
pub(crate) enum LoadedPart {
    Index(Arc<ObjectIndex>),
    Block(Arc<[ReplicaBatch]>),
}

/// The folder, the object and the position.
type PartKey = (Arc<str>, ObjectName, u32);

#[derive(Debug, Default)]
struct Download {
    result: SetOnce<Result<LoadedPart, ApiError>>,
    /// Counted from the first reader, because a Kafka client returns every half second.
    deadline: OnceLock<Instant>,
    has_reader: Notify,
}

#[derive(Debug, Clone)]
struct PartBytes;

impl Weighter<PartKey, LoadedPart> for PartBytes {
    fn weight(&self, _: &PartKey, part: &LoadedPart) -> u64 {
        let bytes = match part {
            LoadedPart::Index(index) => size_of_val(&*index.blocks),
            LoadedPart::Block(batches) => {
                batches.iter().map(|it| size_of_val(it) + it.bytes().len()).sum()
            }
        };
        (ENTRY_BYTES + bytes) as u64
    }
}

impl WantedPart<'_> {
    fn part(&self) -> ObjectPart {
        self.block.map_or(self.object.index, |block| block.batches)
    }

    fn key(&self) -> PartKey {
        (Arc::clone(&self.folder.path), self.object.name, self.part().position)
    }
}

impl ColdCache {
    /// Two thirds of the memory are for the cache, and a sixth for each kind of download.
    pub fn new(memory_bytes: u64) -> ColdCache {
        let mut options = OptionsBuilder::new();
        // Most blocks are read once. They need room until a reader has taken all of their batches.
        options
            .shards(1)
            .hot_allocation(0.5)
            .estimated_items_capacity(1_024)
            .weight_capacity(memory_bytes / 3 * 2);
        let options = options.build().expect("the capacities are set");
        let download_bytes_max = u32::try_from(memory_bytes / 6).unwrap_or(u32::MAX);
        ColdCache(Arc::new(SharedCache {
            parts: Cache::with_options(options, PartBytes, Default::default(), Default::default()),
            downloads: Mutex::default(),
            demanded: Arc::new(Semaphore::new(download_bytes_max as usize)),
            ahead: Arc::new(Semaphore::new(download_bytes_max as usize)),
            download_bytes_max,
        }))
    }

    /// The bytes in the cache.
    pub fn bytes(&self) -> u64 {
        self.0.parts.weight()
    }

    pub(crate) async fn load(&self, wanted: WantedPart<'_>) -> Result<LoadedPart, ApiError> {
        let download = {
            let (key, mut downloads) = (wanted.key(), self.downloads());
            if let Some(part) = self.0.parts.get(&key) {
                return Ok(part);
            }
            if downloads.len() >= DOWNLOADS_MAX && !downloads.contains_key(&key) {
                return Err(ApiError::new(
                    ErrorCode::TierUnavailable,
                    "too many reads wait for the bucket; try again",
                ));
            }
            Arc::clone(downloads.entry(key).or_insert_with(|| self.start(wanted, None)))
        };
        download.has_reader.notify_one();
        let deadline = *download.deadline.get_or_init(|| Instant::now() + COLD_READ_TIMEOUT);
        match timeout_at(deadline, download.result.wait()).await {
            Ok(result) => result.clone(),
            Err(_) => Err(wanted.folder.bucket.too_slow(COLD_READ_TIMEOUT)),
        }
    }

    /// Returns the part if it is in memory. Otherwise starts its download, if there is room for it.
    pub(crate) fn read_ahead(&self, wanted: WantedPart<'_>) -> Option<LoadedPart> {
        let (key, mut downloads) = (wanted.key(), self.downloads());
        if let Some(download) = downloads.get(&key) {
            return download.result.get()?.clone().ok();
        }
        let cached = self.0.parts.peek(&key);
        if cached.is_none() {
            let permit =
                Arc::clone(&self.0.ahead).try_acquire_many_owned(self.permits(wanted)).ok()?;
            downloads.insert(key, self.start(wanted, Some(permit)));
        }
        cached
    }

    /// `ahead` is the memory of a part that no reader waits for yet.
    fn start(&self, wanted: WantedPart<'_>, ahead: Option<OwnedSemaphorePermit>) -> Arc<Download> {
        let (cache, key, permits) = (self.clone(), wanted.key(), self.permits(wanted));
        let (folder, object, block) =
            (wanted.folder.clone(), wanted.object.clone(), wanted.block.cloned());
        let started = Arc::new(Download::default());
        let download = Arc::clone(&started);
        wanted.folder.bucket.runtime().spawn(async move {
            let memory = match ahead {
                Some(permit) => Ok(permit),
                None => Arc::clone(&cache.0.demanded).acquire_many_owned(permits).await,
            };
            let result = match block {
                Some(block) => folder
                    .read_blocks(object.name, vec![block])
                    .await
                    .map(|it| LoadedPart::Block(it.into())),
                None => {
                    folder.read_index(&object).await.map(|index| LoadedPart::Index(index.into()))
                }
            };
            download.result.set(result.clone()).expect("only this task sets it");
            match result {
                Ok(part) => {
                    let _ = timeout(READ_AHEAD_TIME, download.has_reader.notified()).await;
                    cache.0.parts.insert(key.clone(), part);
                }
                Err(_) => {
                    drop(memory);
                    sleep(FAILURE_TIME).await;
                }
            }
            cache.downloads().remove(&key);
        });
        started
    }

    fn permits(&self, wanted: WantedPart<'_>) -> u32 {
        wanted.part().plain_bytes.max(DOWNLOAD_BYTES_MIN).min(self.0.download_bytes_max)
    }

    fn downloads(&self) -> MutexGuard<'_, HashMap<PartKey, Arc<Download>>> {
        self.0.downloads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
