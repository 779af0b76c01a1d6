//! The task that keeps the backup of one partition, under one leadership.
//!
//! ```text
//!  load and check the manifest ─▶ orders ─▶ upload objects ─▶ commit ─▶ merge ─▶ sweep
//!        ▲                          ▲                           │
//!        └── after any failure      └── each tick               └─▶ local retention may remove the records
//! ```
//!
//! An old leader needs no other fence than the number of the manifest. It has only committed records, and its
//! commit fails if another one came first.

mod arrivals;
mod cut;
mod damage;
mod manifests;
mod objects;
mod plan;
mod round;
mod sweep;

use crate::backoff::{AWAITED_PAUSE_MAX, next_pause};
use crate::backups::Backups;
use arrivals::track_arrivals;
use pyralog_behaviour::Vitals;
use pyralog_bucket::PartitionFolder;
use pyralog_directory::BucketId;
use pyralog_model::{ApiError, ErrorCode, LogSettings, Offset};
use pyralog_partition::ServedPartition;
use pyralog_shen::{UploadOrder, UploadSlot};
use pyralog_tier::{ObjectName, TierManifest};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The first sweep comes within this time, because a leader may not last for a whole interval.
const FIRST_SWEEP_MAX: Duration = Duration::from_secs(3_600);

struct Uploader {
    backups: Arc<Backups>,
    served: Arc<ServedPartition>,
    slot: Arc<UploadSlot>,
    folder: PartitionFolder,
    settings: LogSettings,
    /// The index of the first directory in which this task has seen that the log is tiered.
    tiered_since: Option<u64>,
    /// The bucket that `manifest` is from.
    bucket: Option<BucketId>,
    manifest: Arc<TierManifest>,
    /// `manifest` is taken to be the newest one, and the log continues it.
    is_checked: bool,
    /// The records before this offset are uploaded without delay.
    urgent_end: Offset,
    /// An operator has asked for a new backup of a log that is not tiered.
    must_rewrite: bool,
    /// An operator has replaced the bucket. It may have objects of the manifests that were lost.
    must_cut: bool,
    next_commit: Instant,
    next_merge: Instant,
    next_sweep: Instant,
    /// What the last sweep has found, or why it has failed.
    sweep_error: Option<ApiError>,
    /// The deletions up to this offset have their start marks.
    marked_start: Offset,
    /// The objects of `manifest` that this leader could not read.
    damaged: BTreeSet<ObjectName>,
}

/// Runs until it is cancelled.
pub(crate) async fn run_uploader(
    backups: Arc<Backups>,
    served: Arc<ServedPartition>,
    slot: Arc<UploadSlot>,
    vitals: Vitals,
) {
    let (now, tick) = (Instant::now(), backups.options.tick());
    let share = (backups.entropy.next_u64() % 1_000) as u32;
    let uploader = Uploader {
        folder: backups.folder().partition(served.log.id()),
        settings: LogSettings::default(),
        tiered_since: None,
        bucket: None,
        manifest: Arc::default(),
        is_checked: false,
        // These records may have waited under the previous leader.
        urgent_end: served.log.stable_end(),
        must_rewrite: false,
        must_cut: false,
        next_commit: now,
        next_merge: now,
        next_sweep: now + backups.options.sweep_interval().min(FIRST_SWEEP_MAX) * share / 1_000,
        sweep_error: None,
        marked_start: Offset::ZERO,
        damaged: BTreeSet::new(),
        served: Arc::clone(&served),
        slot: Arc::clone(&slot),
        backups,
    };
    tokio::join!(track_arrivals(&served.log, &slot, tick), uploader.run(vitals));
}

impl Uploader {
    async fn run(mut self, vitals: Vitals) {
        let (backups, slot, mut backoff) =
            (Arc::clone(&self.backups), Arc::clone(&self.slot), Duration::ZERO);
        let mut orders = slot.orders.lock().await;
        loop {
            let (order, reply) = orders.try_recv().ok().unzip();
            let connection = backups.tier.connection().await;
            let is_connected = connection.is_ok();
            // The box keeps the tasks of idle partitions small.
            let result = Box::pin(self.step(connection, order)).await;
            let error = result.clone().err().or_else(|| self.sweep_error.clone());
            vitals.handled();
            vitals.set_state(if error.is_some() { "retrying" } else { "running" });
            vitals.set_detail("uploaded_end", self.manifest.end.to_string());
            error.iter().for_each(|error| vitals.set_last_error(&error.message));
            slot.state.send_modify(|state| state.error = error);
            let pause = match &result {
                Ok(()) => {
                    backoff = Duration::ZERO;
                    if self.urgent_end > self.manifest.end {
                        Duration::ZERO
                    } else {
                        backups.options.tick()
                    }
                }
                Err(error) => self.pause_after(error, &mut backoff),
            };
            // The caller may have given up.
            let _ = reply.map(|reply| reply.send(result));
            if !slot.has_order() {
                tokio::select! {
                    () = sleep(pause) => {}
                    () = slot.wake.notified() => {}
                    () = backups.tier.wait_until_connected(), if !is_connected => {}
                }
            }
        }
    }

    fn pause_after(&self, error: &ApiError, backoff: &mut Duration) -> Duration {
        // The job `connection` logs an outage once for all partitions.
        let is_notable = matches!(
            error.code,
            ErrorCode::TierDiverged | ErrorCode::TierFull | ErrorCode::StorageCorrupt
        );
        match is_notable && backoff.is_zero() {
            true => tracing::warn!(partition = self.name(), %error, "uploads have stopped"),
            false => tracing::debug!(partition = self.name(), %error, "an upload has failed"),
        }
        let pause_max = self.backups.options.backoff_max();
        let is_awaited = self.settings.is_tiered() && !self.slot.state.borrow().knows_start;
        let pause_max = if is_awaited { pause_max.min(AWAITED_PAUSE_MAX) } else { pause_max };
        *backoff = next_pause(*backoff, pause_max);
        // Uploads that have failed together must not all begin again together.
        *backoff * (50 + self.backups.entropy.next_u64() % 51) as u32 / 100
    }

    async fn step(
        &mut self,
        connection: Result<BucketId, ApiError>,
        order: Option<UploadOrder>,
    ) -> Result<(), ApiError> {
        if order == Some(UploadOrder::Upload) {
            (self.urgent_end, self.next_commit) = (self.served.log.stable_end(), Instant::now());
        }
        self.follow_settings()?;
        // A bucket that fails may turn out to be lost.
        if connection.is_err() {
            self.forget_check();
            self.load_for_reads().await?;
        }
        let bucket = connection?;
        if self.bucket.replace(bucket).is_some_and(|earlier| earlier != bucket) {
            self.must_cut = true;
            (self.manifest, self.sweep_error) = Default::default();
            self.forget_check();
        }
        if self.must_cut {
            self.cut().await?;
            self.must_cut = false;
        }
        if order == Some(UploadOrder::Cut) {
            return self.cut().await;
        }
        if let Some(UploadOrder::CheckObject(id, offset)) = order {
            return match id == self.served.log.id() {
                true => self.check_object(offset).await,
                false => Ok(()),
            };
        }
        if order == Some(UploadOrder::Check) {
            self.repair_pages().await?;
            self.replace_damaged().await?;
        }
        if order == Some(UploadOrder::Check) || order.is_some() && self.sweep_error.is_some() {
            self.next_sweep = Instant::now();
            self.sweep_if_due().await;
        } else if order == Some(UploadOrder::Upload) {
            self.check_manifest().await?;
        }
        if !self.is_checked
            || self.manifest.is_tiered && self.served.log.bounds().0 > self.manifest.end
        {
            self.load().await?;
        }
        if let Some(UploadOrder::DeleteBefore(offset)) = order {
            return self.delete_before(offset).await;
        }
        self.mark_deletions().await;
        let uploaded = self.upload_if_due().await;
        if self.is_checked {
            self.follow_manifest().await?;
            if order.is_none() {
                self.replace_damaged().await?;
                self.merge_if_due().await;
                self.sweep_if_due().await;
            }
        }
        uploaded
    }

    fn follow_settings(&mut self) -> Result<(), ApiError> {
        let directory = self.backups.directory();
        let log = directory.log_by_number(self.served.log.id().log);
        let settings = &log.ok_or_else(|| ApiError::unavailable("the partition"))?.settings;
        if self.settings != *settings {
            (self.settings, self.next_commit) = (settings.clone(), Instant::now());
        }
        if settings.is_tiered() && self.tiered_since.is_none() {
            self.tiered_since = Some(directory.last_index());
            self.served.log.set_tiered();
            self.forget_check();
        }
        Ok(())
    }

    /// The partition, as operators see it.
    fn name(&self) -> String {
        format!("{}/{}", self.served.log_name, self.served.log.id().partition.0)
    }
}

impl Drop for Uploader {
    fn drop(&mut self) {
        self.forget_check();
    }
}
