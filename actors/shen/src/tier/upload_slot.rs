//! Connects the task that uploads a partition with the requests for that partition.

use pyralog_bucket::{Bucket, COLD_READ_TIMEOUT};
use pyralog_model::{ApiError, Offset, PartitionId};
use pyralog_partition::ServedPartition;
use pyralog_tier::TierManifest;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::{Mutex, Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};

/// Further callers wait for a place.
const ORDERS_MAX: usize = 8;

type OrderWithReply = (UploadOrder, oneshot::Sender<Result<(), ApiError>>);

/// The uploads of a partition under one leadership.
#[derive(Debug)]
pub struct UploadSlot {
    /// What the task has published.
    pub state: watch::Sender<UploadState>,
    /// The orders for the task, which holds the lock while it runs.
    pub orders: Mutex<mpsc::Receiver<OrderWithReply>>,
    /// Makes the task look for work, because it has an order or the settings have changed.
    pub wake: Notify,
    sender: mpsc::Sender<OrderWithReply>,
    /// The weak reference keeps the address from being reused.
    served: Weak<ServedPartition>,
    /// Only the first readers wait for the manifest, so that a bucket that hangs delays no later ones.
    deadline: OnceLock<Instant>,
}

/// What the leader of a partition knows about its backup.
#[derive(Debug, Clone, Default)]
pub struct UploadState {
    /// The last manifest that it has loaded or committed.
    pub manifest: Option<Arc<TierManifest>>,
    /// The manifest was loaded since the log is tiered, so the visible start of the log is exact.
    pub knows_start: bool,
    /// The manifest is taken to be the newest one, the log continues it, and no rewrite is due.
    pub is_checked: bool,
    /// A restore point waits for the records before this offset.
    pub requested_end: Offset,
    /// Since when the oldest record that is not uploaded has waited.
    pub pending_since: Option<Instant>,
    /// Why the last attempt has failed.
    pub error: Option<ApiError>,
}

/// An order for the task that uploads a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UploadOrder {
    /// Upload all committed records now.
    Upload,
    /// Delete the records of a tiered log before this offset.
    DeleteBefore(Offset),
    /// Give up what the backup has and the log lacks.
    Cut,
    /// Check that the bucket has the manifest and its objects.
    Check,
    /// Read the object of this partition and offset, which another reader has found damaged.
    CheckObject(PartitionId, Offset),
}

impl UploadSlot {
    pub(super) fn new(served: &Arc<ServedPartition>) -> UploadSlot {
        let (sender, orders) = mpsc::channel(ORDERS_MAX);
        let (state, wake, deadline) = Default::default();
        UploadSlot {
            state,
            orders: Mutex::new(orders),
            wake,
            sender,
            served: Arc::downgrade(served),
            deadline,
        }
    }

    /// True if it belongs to this leadership.
    pub fn is_of(&self, served: &Arc<ServedPartition>) -> bool {
        self.served.as_ptr() == Arc::as_ptr(served)
    }

    /// True while an order waits for the task.
    pub fn has_order(&self) -> bool {
        self.sender.capacity() < ORDERS_MAX
    }

    /// Makes the task upload the records before a stable offset without delay.
    pub fn request_upload_to(&self, end: Offset) {
        if self.state.borrow().requested_end < end {
            self.state.send_modify(|state| state.requested_end = end);
            self.wake.notify_one();
        }
    }

    /// Waits until the task has carried out an order. The caller needs a time limit.
    pub(crate) async fn order(&self, order: UploadOrder) -> Result<(), ApiError> {
        let (reply, result) = oneshot::channel();
        self.sender.send((order, reply)).await.expect("the slot has the receiver");
        self.wake.notify_one();
        result.await.unwrap_or_else(|_| Err(ApiError::unavailable("the partition")))
    }

    /// The manifest of a tiered log.
    pub(crate) async fn manifest(&self, bucket: &Bucket) -> Result<Arc<TierManifest>, ApiError> {
        let deadline = *self.deadline.get_or_init(|| Instant::now() + COLD_READ_TIMEOUT);
        let _ = timeout_at(
            deadline,
            self.state.subscribe().wait_for(|it| it.knows_start || it.error.is_some()),
        )
        .await;
        let UploadState { manifest, knows_start, error, .. } = self.state.borrow().clone();
        manifest
            .filter(|_| knows_start)
            .ok_or_else(|| error.unwrap_or_else(|| bucket.too_slow(COLD_READ_TIMEOUT)))
    }
}
