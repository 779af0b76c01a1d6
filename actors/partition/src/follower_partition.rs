//! A replica that is in sync and does not lead, as consumers in its rack read it.

use crate::served_partition::Watermarks;
use crate::store::{HighWatermark, StoreHandle};
use pyralog_log::PartitionLog;
use pyralog_model::{LeaderEpoch, Offset};
use std::sync::Arc;
use tokio::sync::watch;

/// A member of a chain in one epoch. It shows only committed records, a moment later than the leader.
#[derive(Debug)]
pub struct FollowerPartition {
    /// Its records on this node.
    pub log: Arc<PartitionLog>,
    /// Reads the records.
    pub store: StoreHandle,
    pub(crate) committed: Arc<HighWatermark>,
    pub(crate) epoch: LeaderEpoch,
}

impl FollowerPartition {
    /// The offsets that clients see.
    pub fn watermarks(&self) -> Watermarks {
        let (log_start, high) = (self.log.visible_start(), self.log.bounds().1);
        Watermarks { log_start, high, stable: self.log.stable_end().min(high), epoch: self.epoch }
    }

    /// A receiver that is notified when consumers may read further, and when the epoch ends.
    pub fn watch_high_watermark(&self) -> watch::Receiver<Offset> {
        self.committed.watch()
    }
}
