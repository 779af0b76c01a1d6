//! A partition that this node serves, as the façade uses it.

use crate::appender::PartitionAppender;
use crate::services::PartitionServices;
use crate::store::{HighWatermark, StartRequest, StoreHandle};
use pyralog_directory::{Directory, LogEntry, MirrorState};
use pyralog_log::{PartitionGeneration, PartitionLog};
use pyralog_model::{ApiError, ErrorCode, Isolation, LeaderEpoch, LogName, LogSettings, Offset};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{oneshot, watch};

mod recovery;
#[cfg(test)]
mod tests;

pub use recovery::RecoveryProgress;

/// How long a client waits until all copies have removed its records.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// A deletion frees space, so it must not depend on the bucket.
const DELETION_DELAY_MAX: Duration = Duration::from_secs(2);
/// The uploader takes them about once a second.
const DELETIONS_MAX: usize = 16;

/// The log of a partition, with the store to read it and the appender to write it. The actor of the
/// partition creates this value and closes it.
#[derive(Debug)]
pub struct ServedPartition {
    /// The name of its log.
    pub log_name: LogName,
    /// Its records on this node.
    pub log: Arc<PartitionLog>,
    /// Reads the records.
    pub store: StoreHandle,
    /// Appends records.
    pub appender: PartitionAppender,
    /// The end of the records that all copies have. `None` if there is only one copy.
    committed: Option<Arc<HighWatermark>>,
    /// The number of copies in the chain of the current epoch.
    in_sync: AtomicUsize,
    /// The latest consecutive epochs that this node has led.
    led_epochs: Mutex<RangeInclusive<LeaderEpoch>>,
    /// The last epoch with a label.
    epoch_label: Mutex<Option<(LeaderEpoch, u64)>>,
    deleted_before: AtomicU64,
    /// The last deletions by clients that have succeeded, with their times in milliseconds. The offsets rise.
    deletions: Mutex<VecDeque<(Offset, i64)>>,
    /// Deletions wait while it has receivers.
    deletion_delays: watch::Sender<DeletionDelay>,
    /// What has been done since the partition was recovered or restored.
    pub recovery: RecoveryProgress,
    /// True once this node has confirmed that all readers of the log learn of the partition.
    pub is_announced: AtomicBool,
    /// An epoch of this node, and the highest number of the log's partitions that was announced before it.
    inherited_partitions: Mutex<Option<(LeaderEpoch, u32)>>,
}

/// The state in which a node begins to take the writes.
#[derive(Debug, Clone)]
pub struct LeaderState {
    /// A new generation of the log.
    pub opened: PartitionGeneration,
    /// The epoch of new records.
    pub epoch: LeaderEpoch,
    /// The end of the records that are durable here.
    pub durable: Arc<HighWatermark>,
    /// The end of the records that all copies have. `None` if there is only one copy.
    pub committed: Option<Arc<HighWatermark>>,
    /// The number of copies in the chain.
    pub in_sync: usize,
}

/// The log of a partition with several copies.
#[derive(Debug)]
pub(crate) struct PartitionCopy {
    pub(crate) log_name: LogName,
    pub(crate) log: Arc<PartitionLog>,
    pub(crate) store: StoreHandle,
}

/// The offsets that clients ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Watermarks {
    /// The first offset that the partition keeps.
    pub log_start: Offset,
    /// The end of the acknowledged records.
    pub high: Offset,
    /// The last stable offset: the start of the oldest open transaction, or else `high`.
    pub stable: Offset,
    /// The present leader epoch.
    pub epoch: LeaderEpoch,
}

impl Watermarks {
    /// The offset at which a read ends.
    pub fn end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadCommitted => self.stable,
            Isolation::ReadUncommitted => self.high,
        }
    }

    /// The offsets that a consumer with this committed offset still has to read. Those before the log start do not count.
    pub fn unread(&self, committed: i64) -> std::ops::Range<u64> {
        u64::try_from(committed).unwrap_or(0).max(self.log_start.0)..self.high.0
    }
}

impl ServedPartition {
    /// A partition that takes writes from now on.
    pub fn new(
        log_name: LogName,
        log: Arc<PartitionLog>,
        store: StoreHandle,
        services: PartitionServices,
        state: LeaderState,
    ) -> ServedPartition {
        let LeaderState { opened, epoch, durable, committed, in_sync } = state;
        let (to_log, to_store) = (Arc::clone(&log), store.clone());
        let marks = (durable, committed.clone());
        let appender = PartitionAppender::new(to_log, to_store, (opened, epoch), services, marks);
        let (in_sync, epoch_label) = (AtomicUsize::new(in_sync), Mutex::default());
        let led_epochs = Mutex::new(epoch..=epoch);
        ServedPartition {
            log_name,
            log,
            store,
            appender,
            committed,
            in_sync,
            led_epochs,
            epoch_label,
            deleted_before: AtomicU64::new(0),
            deletions: Mutex::default(),
            deletion_delays: watch::Sender::default(),
            recovery: RecoveryProgress::default(),
            is_announced: AtomicBool::new(false),
            inherited_partitions: Mutex::default(),
        }
    }

    /// Goes on in the next epoch.
    pub(crate) fn resume(&self, state: &LeaderState) {
        self.in_sync.store(state.in_sync, Ordering::Release);
        let mut led = self.led_epochs.lock().unwrap_or_else(PoisonError::into_inner);
        let first = if state.epoch.0 <= led.end().0 + 1 { *led.start() } else { state.epoch };
        *led = first..=state.epoch;
        drop(led);
        self.appender.resume(state.opened, state.epoch);
    }

    /// True if this node has led `epoch` and all later ones. An epoch also ends when a follower comes or goes.
    pub fn has_led_since(&self, epoch: LeaderEpoch) -> bool {
        self.led_epochs.lock().unwrap_or_else(PoisonError::into_inner).contains(&epoch)
    }

    /// The highest number of the log's partitions that earlier leaders have announced, if this leader has asked for it.
    pub fn inherited_partitions(&self) -> Option<u32> {
        let inherited = *self.inherited_partitions.lock().unwrap_or_else(PoisonError::into_inner);
        inherited.filter(|(epoch, _)| self.has_led_since(*epoch)).map(|(_, count)| count)
    }

    /// Keeps the number that this node has learned as the leader of `epoch`.
    pub fn set_inherited_partitions(&self, epoch: LeaderEpoch, count: u32) {
        *self.inherited_partitions.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((epoch, count));
    }

    /// Refuses further appends, and waits until the other copies have the earlier ones. Does nothing
    /// if there is no other copy in sync.
    pub(crate) async fn drain(&self) {
        let Some(committed) = self.committed.as_ref().filter(|_| self.in_sync() > 1) else {
            return;
        };
        self.appender.pause().await;
        self.appender.close();
        if self.store.pass_barrier(&self.log).await.is_ok() {
            committed.reaches(self.log.end()).await;
        }
    }

    /// The number of copies in sync when the current epoch began.
    pub fn in_sync(&self) -> usize {
        self.in_sync.load(Ordering::Acquire)
    }

    /// True if a circle decides who leads the partition.
    pub fn is_replicated(&self) -> bool {
        self.committed.is_some()
    }

    /// Applies the present settings of the log.
    pub(crate) fn apply_settings(&self, directory: &Directory) {
        if let Some(log) = directory.log_by_number(self.log.id().log) {
            self.appender.set_assigns_ids(log.settings.scarab_ids);
            let may_be_spread = log.partitions > 1 && directory.pyramids().nth(1).is_some();
            self.appender.set_ids_order_keys(may_be_spread && !self.log_name.is_internal());
        }
        apply_log_settings(&self.log_name, &self.log, &self.store, directory);
    }

    /// A receiver that is notified when consumers may read further.
    pub fn watch_high_watermark(&self) -> watch::Receiver<Offset> {
        self.committed.as_deref().unwrap_or(self.appender.durable()).watch()
    }

    /// The offsets that clients see.
    pub fn watermarks(&self) -> Watermarks {
        let (log_start, end) = (self.log.visible_start(), self.log.bounds().1);
        // The committer shows records to readers a moment before it moves the high watermark. A
        // reader that has seen them must not be told that the next offset is out of range.
        let high = self.committed.as_deref().unwrap_or(self.appender.durable()).get().max(end);
        Watermarks {
            log_start,
            high,
            stable: self.log.stable_end().min(high),
            epoch: self.appender.epoch(),
        }
    }

    /// The highest offset before which a client has asked this leader to delete records. Retention does not count.
    pub fn deleted_before(&self) -> Offset {
        Offset(self.deleted_before.load(Ordering::Acquire))
    }

    /// The first such deletion that has succeeded and reaches past this offset, with its time in milliseconds.
    pub fn deletion_after(&self, offset: Offset) -> Option<(Offset, i64)> {
        self.deletions().iter().find(|(before, _)| *before > offset).copied()
    }

    fn deletions(&self) -> MutexGuard<'_, VecDeque<(Offset, i64)>> {
        self.deletions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Until the result is dropped, each such deletion in a log of users waits for up to 2 s.
    pub fn delay_deletions(&self, delay: DeletionDelay) -> watch::Receiver<DeletionDelay> {
        self.deletion_delays.send_replace(delay);
        self.deletion_delays.subscribe()
    }

    /// Call this before such a deletion begins.
    ///
    /// # Errors
    /// A restore point needs the records. A full disk still lets the deletion pass.
    pub async fn announce_deletion(&self, before: Offset) -> Result<(), ApiError> {
        // A coordinator of groups commits no offsets while it truncates its log.
        if !self.log_name.is_internal()
            && before > self.log.visible_start()
            && tokio::time::timeout(DELETION_DELAY_MAX, self.deletion_delays.closed())
                .await
                .is_err()
            && *self.deletion_delays.borrow() == DeletionDelay::ThenRefuse
            && !self.store.is_disk_full(&self.log)
            && !self.appender.has_full_copy()
        {
            let message = "a restore point needs these records, and deletions have ended its last attempt; \
                           `pyralog backup status` says what it waits for. Send the request again";
            return Err(ApiError::new(ErrorCode::Timeout, message));
        }
        self.deleted_before.fetch_max(before.0, Ordering::AcqRel);
        Ok(())
    }

    /// Call this when such a deletion has succeeded.
    pub fn remember_deletion(&self, before: Offset) {
        let mut deletions = self.deletions();
        if deletions.back().is_none_or(|(last, _)| *last < before) {
            if deletions.len() == DELETIONS_MAX {
                deletions.pop_front();
            }
            deletions.push_back((before, self.store.clock().wall().0));
        }
    }

    /// Removes the records before an offset, on all copies. Returns the new log start.
    pub async fn remove_before(&self, start: Offset) -> Result<Offset, ApiError> {
        let (reply, moved) = oneshot::channel();
        let request = StartRequest { start, reply: Some(reply) };
        if self.store.start_handlers.send(self.log.id(), request).is_err() {
            return Ok(match self.store.move_start(&self.log, start).await {
                // This makes room first.
                Err(pyralog_log::LogError::DiskFull { .. }) => {
                    self.store.remove_before(&self.log, start).await?
                }
                moved => moved?,
            });
        }
        match tokio::time::timeout(START_TIMEOUT, moved).await {
            Ok(Ok(start)) => Ok(start),
            Ok(Err(_)) => Err(ApiError::new(
                ErrorCode::Elsewhere,
                "another node leads this partition now, or is being chosen; send the request again",
            )),
            Err(_) => Err(ApiError::new(
                ErrorCode::Timeout,
                "not all copies of the partition have removed the records in time; they may still \
                 do so",
            )),
        }
    }

    /// The label of the present leader epoch, once there is one.
    pub fn epoch_label(&self) -> Option<u64> {
        let label = *self.epoch_label.lock().unwrap_or_else(PoisonError::into_inner);
        label.filter(|(epoch, _)| *epoch == self.appender.epoch()).map(|(_, label)| label)
    }

    pub(crate) fn set_epoch_label(&self, epoch: LeaderEpoch, label: u64) {
        *self.epoch_label.lock().unwrap_or_else(PoisonError::into_inner) = Some((epoch, label));
    }
}

impl PartitionCopy {
    /// Applies the present settings of the log.
    pub(crate) fn apply_settings(&self, directory: &Directory) {
        apply_log_settings(&self.log_name, &self.log, &self.store, directory);
    }
}

/// True if the log has a key index. An internal log only has one if it is compacted.
pub fn has_key_index(name: &LogName, settings: &LogSettings) -> bool {
    settings.has_key_index() && (!name.is_internal() || settings.cleanup.policy.compacts())
}

fn apply_log_settings(
    name: &LogName,
    log: &Arc<PartitionLog>,
    store: &StoreHandle,
    directory: &Directory,
) {
    let Some(LogEntry { settings, partitions, .. }) = directory.log_by_number(log.id().log) else {
        return;
    };
    log.set_segment_bytes(settings.segment_bytes);
    log.set_has_deltas(name.has_deltas());
    let finds_keys = !name.is_internal() && settings.has_key_index();
    log.set_other_partitions(if finds_keys { partitions - 1 } else { 0 });
    if settings.is_tiered() {
        log.set_tiered();
    }
    store.set_key_index(log, has_key_index(name, settings));
    // A deleted mirror never learns the start of its source again.
    let mirrored = directory.mirrored_log(log.id().log).filter(|entry| {
        directory
            .mirrors()
            .mirrors
            .get(&entry.mirror)
            .is_some_and(|mirror| mirror.state != MirrorState::Deleted)
    });
    log.set_follows_source(mirrored.is_some_and(|entry| entry.keeps_records_of_source(settings)));
    if log.set_cleanup_settings(settings.local_cleanup()) {
        store.wake_cleanup();
    }
}

/// What becomes of a deletion of records that a restore point has delayed in vain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionDelay {
    /// It runs, which ends the attempt.
    #[default]
    ThenDelete,
    /// It fails.
    ThenRefuse,
}
