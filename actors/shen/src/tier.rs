//! The bucket of a node, and the state that its uploads share with requests. `pyralog_backup` runs the
//! uploads, and `records/cold.rs` reads old records.

mod last_upload;
mod reports;
mod upload_slot;

pub use last_upload::LogPoints;
pub use reports::{BackupReport, PartitionBackup};
pub use upload_slot::{UploadOrder, UploadSlot, UploadState};

use crate::view::ClusterView;
use pyralog_bucket::{Bucket, COLD_READ_TIMEOUT, ColdCache};
use pyralog_directory::BucketId;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_partition::ServedPartition;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The bucket of a node. Clones share everything.
#[derive(Debug, Clone)]
pub struct Tier {
    /// The client.
    pub bucket: Bucket,
    /// The cache for reads of old records.
    pub cache: ColdCache,
    /// `tier_delete_delay`.
    pub delete_delay: Duration,
    /// The result of the last check of the bucket. `None` before the first one has ended.
    connection: watch::Sender<Option<Result<BucketId, ApiError>>>,
    state: Arc<Mutex<TierState>>,
}

#[derive(Debug, Default)]
struct TierState {
    /// A slot for each leadership. One that has ended stays until the next call of `retain_slots`.
    slots: BTreeMap<PartitionId, Vec<Arc<UploadSlot>>>,
    restores: BTreeMap<PartitionId, RestoreProgress>,
    task_errors: BTreeMap<&'static str, ApiError>,
    point_time: Option<Instant>,
    log_points: Option<Weak<dyn LogPoints>>,
}

/// How far this node has come with a partition that is being restored.
#[derive(Debug, Clone, Default)]
pub struct RestoreProgress {
    /// From 0 to 100.
    pub percent: u8,
    /// Why the last attempt has failed.
    pub error: Option<ApiError>,
}

impl Tier {
    /// A bucket that is not checked yet.
    pub fn new(bucket: Bucket, cache: ColdCache, delete_delay: Duration) -> Tier {
        Tier {
            bucket,
            cache,
            delete_delay,
            connection: watch::Sender::new(None),
            state: Arc::default(),
        }
    }

    /// Publishes the result of a check of the bucket.
    pub fn set_connection(&self, result: Result<BucketId, ApiError>) {
        self.connection.send_replace(Some(result));
    }

    /// The result of the last check. Waits a moment for the first one.
    pub async fn connection(&self) -> Result<BucketId, ApiError> {
        let _ =
            timeout(COLD_READ_TIMEOUT, self.connection.subscribe().wait_for(Option::is_some)).await;
        self.connection
            .borrow()
            .clone()
            .unwrap_or_else(|| Err(self.bucket.too_slow(COLD_READ_TIMEOUT)))
    }

    /// Returns when the last check has succeeded.
    pub async fn wait_until_connected(&self) {
        // This fails only without a sender, and `self` has one.
        let _ = self.connection.subscribe().wait_for(|it| matches!(it, Some(Ok(_)))).await;
    }

    /// The slot of a partition that this node leads.
    pub fn slot(&self, served: &Arc<ServedPartition>) -> Arc<UploadSlot> {
        let mut state = self.state();
        let slots = state.slots.entry(served.log.id()).or_default();
        let found = slots.iter().find(|slot| slot.is_of(served)).cloned();
        found.unwrap_or_else(|| Arc::clone(slots.push_mut(Arc::new(UploadSlot::new(served)))))
    }

    /// Drops the slots of leaderships that have ended. `led` returns the current one.
    pub fn retain_slots(&self, led: impl Fn(PartitionId) -> Option<Arc<ServedPartition>>) {
        self.state().slots.retain(|id, slots| {
            slots.retain(|slot| led(*id).is_some_and(|served| slot.is_of(&served)));
            !slots.is_empty()
        });
    }

    /// Changes the progress of the restores on this node.
    pub fn change_restores(
        &self,
        change: impl FnOnce(&mut BTreeMap<PartitionId, RestoreProgress>),
    ) {
        change(&mut self.state().restores);
    }

    /// Publishes the last result of a task that works for all partitions.
    pub fn set_task_result(&self, task: &'static str, result: &Result<(), ApiError>) {
        match result {
            Ok(()) => self.state().task_errors.remove(task),
            Err(error) => self.state().task_errors.insert(task, error.clone()),
        };
    }

    /// Publishes up to when the last restore point has all records. `None` if another node takes the points.
    pub fn set_point_time(&self, time: Option<Instant>) {
        self.state().point_time = time;
    }

    /// The time since then.
    pub fn point_age(&self) -> Option<Duration> {
        self.state().point_time.map(|time| time.elapsed())
    }

    /// Names the part that stores the state of a log before its deletion.
    pub fn set_log_points(&self, points: Weak<dyn LogPoints>) {
        self.state().log_points = Some(points);
    }

    /// An error that concerns no single partition.
    fn node_error(&self) -> Option<ApiError> {
        let connection = self.connection.borrow().clone();
        connection
            .and_then(Result::err)
            .or_else(|| self.state().task_errors.values().next().cloned())
    }

    fn state(&self) -> MutexGuard<'_, TierState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClusterView {
    /// How long groups keep their state in a deleted log for its restore.
    pub fn deleted_log_retention(&self) -> Duration {
        // The sweep that removes the log from the bucket comes some time after the delay.
        self.tier.as_ref().map_or(Duration::ZERO, |tier| tier.delete_delay.saturating_mul(2))
    }

    /// The bucket of this node.
    ///
    /// # Errors
    /// `tier-unsupported` if it has none.
    pub fn tier(&self) -> Result<&Tier, ApiError> {
        self.tier.as_ref().ok_or_else(|| {
            let message = format!(
                "node {} has no bucket; start all Pyramids with the same tier_url",
                self.node_name()
            );
            ApiError::new(ErrorCode::TierUnsupported, message)
        })
    }
}
