//! Tells a fetch which of its partitions have new records.
//!
//! Most clients name all their partitions in each fetch, and few of thousands have news. So a connection with many
//! partitions keeps the watch, with the offsets that it has last seen. A partition without news then costs no lock.

use super::racks::RackRouting;
use crate::context::KafkaContext;
use futures::future::{FutureExt, select_all};
use pyralog_model::{Offset, PartitionId};
use pyralog_shen::{Leadership, Records, Watermarks};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

/// The delay before the next pass when the actor of a partition has stopped.
const PARTITION_RESTART_DELAY: Duration = Duration::from_millis(50);
/// A watch of fewer partitions ends with its fetch, and caches no offsets.
const CACHED_PARTITIONS_MIN: usize = 64;
/// The log start and the epoch can change without a notification. The cached ones are at most this old.
const CACHE_AGE_MAX: Duration = Duration::from_secs(1);
/// What a cached partition takes of the memory for sessions.
const PARTITION_BYTES: usize = 256;

/// The partitions of a fetch that this node leads or follows.
#[derive(Default)]
pub(super) struct AppendWatch {
    partitions: BTreeMap<PartitionId, WatchedPartition>,
    /// The number of the current pass.
    pass: u64,
    /// Changes when this node begins or ceases to lead a partition.
    leaders: Option<Receiver<u64>>,
    /// When the cached offsets were last discarded.
    refreshed_at: Option<Instant>,
    /// `Some` while the watch is kept between fetches.
    memory: Option<OwnedSemaphorePermit>,
}

struct WatchedPartition {
    /// `None` for a follower.
    leadership: Option<Leadership>,
    /// A change means that a record was appended.
    high_watermark: Receiver<Offset>,
    /// The offsets of a leader. They were read after the last change was marked as seen.
    offsets: Option<Watermarks>,
    /// The last pass that has named it.
    pass: u64,
}

impl AppendWatch {
    pub(super) fn begin_pass(&mut self) {
        self.pass += 1;
        let has_new_leaders =
            self.leaders.as_ref().is_some_and(|it| it.has_changed().unwrap_or(true));
        if has_new_leaders || self.refreshed_at.is_none_or(|at| at.elapsed() >= CACHE_AGE_MAX) {
            self.leaders.iter_mut().for_each(Receiver::mark_unchanged);
            self.refreshed_at = Some(Instant::now());
            self.partitions.values_mut().for_each(|watched| watched.offsets = None);
        }
    }

    /// Call this before a pass reads a partition, so that a record that is appended meanwhile ends the wait. Returns
    /// the offsets of a cached partition.
    pub(super) fn mark_seen(
        &mut self,
        records: &Records,
        routing: &RackRouting,
        id: PartitionId,
    ) -> Option<Watermarks> {
        self.leaders.get_or_insert_with(|| records.watch_leaders());
        if let Some(watched) = self.partitions.get_mut(&id) {
            watched.pass = self.pass;
            if watched.offsets.is_some() && watched.high_watermark.has_changed().is_ok_and(|it| !it)
            {
                return watched.offsets;
            }
            if watched.leadership.as_ref().is_some_and(Leadership::is_current) {
                watched.high_watermark.mark_unchanged();
                watched.offsets = self.memory.as_ref().and_then(|_| records.watermarks(id).ok());
                return watched.offsets;
            }
            self.partitions.remove(&id);
        }
        let (leadership, high_watermark) = match (records.leadership(id), records.watch(id)) {
            (Ok(leadership), Ok(high_watermark)) => (Some(leadership), high_watermark),
            _ => (None, routing.follower(records, id)?.watch()),
        };
        let mut watched =
            WatchedPartition { leadership, high_watermark, offsets: None, pass: self.pass };
        watched.high_watermark.mark_unchanged();
        self.partitions.insert(id, watched);
        None
    }

    /// Keeps the watch for the next fetch, if it has many partitions and sessions have memory to spare.
    pub(super) fn end_fetch(&mut self, context: &KafkaContext) {
        self.forget_unnamed();
        self.memory = None;
        if self.partitions.len() >= CACHED_PARTITIONS_MIN {
            self.memory =
                context.try_acquire_session_memory(self.partitions.len() * PARTITION_BYTES);
        }
        if self.memory.is_none() {
            self.partitions.clear();
        }
    }

    fn forget_unnamed(&mut self) {
        self.partitions.retain(|_, watched| watched.pass == self.pass);
    }

    /// Waits until a high watermark changes, this node ceases to lead a partition, or the deadline
    /// has passed.
    pub(super) async fn wait(&mut self, deadline: Instant) {
        self.forget_unnamed();
        if self.partitions.is_empty() {
            return tokio::time::sleep_until(deadline).await;
        }
        let (mut leaderships, mut changes) = (Vec::new(), Vec::new());
        for WatchedPartition { leadership, high_watermark, offsets, .. } in
            self.partitions.values_mut()
        {
            leaderships.extend(leadership.as_ref());
            // `changed` marks the change as seen.
            changes.push(high_watermark.changed().inspect(|_| *offsets = None).boxed());
        }
        let has_stopped = async {
            tokio::select! {
                (changed, ..) = select_all(changes) => changed.is_err(),
                () = Leadership::wait_until_one_ends(&leaderships) => true,
            }
        };
        if let Ok(true) = tokio::time::timeout_at(deadline, has_stopped).await {
            // If the partition's actor only restarts, the next pass finds the new one.
            let next_pass = Instant::now() + PARTITION_RESTART_DELAY;
            tokio::time::sleep_until(next_pass.min(deadline)).await;
        }
    }
}
