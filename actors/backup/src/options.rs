//! The settings of uploads, and the limits that follow from them.

use crate::key_renewal::BucketSource;
use pyralog_bucket::{Bucket, ColdCache};
use pyralog_shen::Tier;
use std::sync::Arc;
use std::time::Duration;

const OBJECT_BYTES_MAX: u64 = 32 << 20;
/// The full objects that a node builds at the same time.
pub(crate) const UPLOAD_BUFFERS: u64 = 2;

/// How a node uses its bucket.
#[derive(Debug, Clone)]
pub struct TierOptions {
    /// The client.
    pub bucket: Bucket,
    /// `None` without `tier_key_file`.
    pub key_source: Option<Arc<dyn BucketSource>>,
    /// `tier_interval`.
    pub interval: Duration,
    /// `tier_delete_delay`.
    pub delete_delay: Duration,
    /// `tier_memory`.
    pub memory_bytes: u64,
    /// The size of the batches in a full object.
    pub object_bytes: u64,
    /// The size of the batches in a block.
    pub block_bytes: usize,
    /// This number of small objects is merged.
    pub small_objects_max: usize,
    /// The average number of objects in a page of a manifest.
    pub page_objects: u64,
}

impl TierOptions {
    /// The options with the usual sizes.
    pub fn new(
        bucket: Bucket,
        interval: Duration,
        delete_delay: Duration,
        memory_bytes: u64,
    ) -> TierOptions {
        let object_bytes = OBJECT_BYTES_MAX.min(memory_bytes / 8);
        TierOptions {
            bucket,
            key_source: None,
            interval,
            delete_delay,
            memory_bytes,
            object_bytes,
            block_bytes: 1 << 20,
            small_objects_max: 100,
            page_objects: 256,
        }
    }

    /// The state for Shen. Its cache gets the memory that uploads do not need.
    pub fn new_tier(&self) -> Tier {
        Tier::new(
            self.bucket.clone(),
            ColdCache::new(self.memory_bytes - UPLOAD_BUFFERS * self.object_bytes),
            self.delete_delay,
        )
    }

    /// How often a task looks for work. That needs no request.
    pub(crate) fn tick(&self) -> Duration {
        (self.interval / 4).clamp(Duration::from_millis(50), Duration::from_secs(5))
    }

    /// The usual time between two manifests of a busy partition.
    pub(crate) fn commit_interval(&self) -> Duration {
        self.interval.min(Duration::from_secs(30))
    }

    /// The time between two restore points. They come just before the uploaders' own timers, which then never fire.
    pub(crate) fn point_interval(&self) -> Duration {
        self.interval
            .saturating_sub(self.tick() * 4)
            .max(self.interval / 2)
            .max(Duration::from_secs(1))
    }

    pub(crate) fn sweep_interval(&self) -> Duration {
        (self.delete_delay / 4).min(Duration::from_secs(6 * 3_600))
    }

    /// How often a follower loads the manifest, to drop the keys of expired records.
    pub(crate) fn follower_load_interval(&self) -> Duration {
        self.interval.saturating_mul(12).clamp(Duration::from_secs(120), Duration::from_secs(3_600))
    }

    /// The longest pause after a failure.
    pub(crate) fn backoff_max(&self) -> Duration {
        self.interval.clamp(Duration::from_secs(1), Duration::from_secs(60))
    }
}
