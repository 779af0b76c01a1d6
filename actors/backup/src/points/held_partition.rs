//! One partition in an attempt: from its hold until a manifest has its records.

use super::protocol::UploadedPartition;
use super::unavailable;
use crate::backups::Backups;
use crate::group_state::committing_producers;
use pyralog_groups::GROUPS_LOG;
use pyralog_log::PartitionPin;
use pyralog_model::{ApiError, ErrorCode, Offset};
use pyralog_partition::{AppendHold, DeletionDelay, HeldEnd, ServedPartition};
use pyralog_shen::UploadState;
use pyralog_tier::{PointPartition, TierManifest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The longest time for which an attempt holds compaction back.
const PIN_LIFETIME: Duration = Duration::from_secs(3_600);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// An attempt ends if the uploads of a partition fail for this time, and for the longest pause between them.
const FAILING_MIN: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The end of the error after which the coordinator refuses deletions.
pub(super) const DELETED_RECORDS: &str = "records were deleted during their upload";

pub(super) struct HeldPartition {
    served: Arc<ServedPartition>,
    pin: PartitionPin,
    start: Offset,
    /// The highest offset before which a client had deleted records.
    deleted_before: Offset,
    held: HeldEnd,
    _deletion_delay: watch::Receiver<DeletionDelay>,
}

impl HeldPartition {
    pub(super) fn new(
        served: &Arc<ServedPartition>,
        hold: &AppendHold,
        deletions: DeletionDelay,
    ) -> Result<HeldPartition, ApiError> {
        let (start, deleted_before) = (served.log.visible_start(), served.deleted_before());
        let held = served.appender.hold(hold).map_err(|error| named(served, error))?;
        let pin = served.log.pin(served.store.clock().monotonic() + PIN_LIFETIME);
        let pin = pin.ok_or_else(|| named(served, unavailable("it has too many pins")))?;
        Ok(HeldPartition {
            served: Arc::clone(served),
            pin,
            start: start.min(held.end),
            deleted_before,
            held,
            _deletion_delay: served.delay_deletions(deletions),
        })
    }

    pub(super) fn has_open_transactions(&self) -> bool {
        !self.held.open_transactions.is_empty()
    }

    /// Call this after the release. `obstacle` gets what the upload waits for.
    pub(super) async fn upload(
        self,
        backups: &Backups,
        needs_decisions: bool,
        obstacle: &watch::Sender<ApiError>,
    ) -> Result<UploadedPartition, ApiError> {
        let HeldPartition { served, start, held, .. } = &self;
        let uploaded = async {
            let confirmed = timeout(CONFIRMATION_TIMEOUT, self.confirm(backups)).await;
            confirmed.map_err(|_| unavailable("its replicas have not confirmed its end"))??;
            let mut committing = Vec::new();
            if needs_decisions && served.log_name.as_str() == GROUPS_LOG {
                committing =
                    committing_producers(&served.store, &served.log, *start..held.end).await?;
            }
            let manifest = self.wait_for_manifest(backups, obstacle).await?;
            // Retention may remove records at any time. But a deletion may rest on records after the point, as
            // that of `__groups` does on a checkpoint.
            if served.deleted_before() > self.deleted_before
                && manifest.start > self.deleted_before.max(*start)
            {
                return Err(unavailable(DELETED_RECORDS));
            }
            let uncommitted = held.open_transactions.clone();
            let partition = PointPartition {
                manifest: manifest.number,
                start: *start,
                end: held.end,
                uncommitted,
            };
            Ok(UploadedPartition { id: served.log.id(), partition, committing })
        };
        uploaded.await.map_err(|error| named(served, error))
    }

    /// Confirms that the end is committed, and that no other node has taken appends during the hold.
    async fn confirm(&self, backups: &Backups) -> Result<(), ApiError> {
        self.served.appender.confirm(&self.held).await?;
        backups.shen.records().confirm_leadership(self.served.log.id()).await
    }

    async fn wait_for_manifest(
        &self,
        backups: &Backups,
        obstacle: &watch::Sender<ApiError>,
    ) -> Result<Arc<TierManifest>, ApiError> {
        let (slot, end) = (backups.tier.slot(&self.served), self.held.end);
        let (mut states, mut worked_at) = (slot.state.subscribe(), Instant::now());
        let (mut last_number, mut has_changed) = (None, false);
        loop {
            let UploadState { manifest, is_checked, error, .. } =
                states.borrow_and_update().clone();
            self.check_still_pinned(backups)?;
            // An error can stay while uploads go on, for example that of a sweep.
            let number = manifest.as_ref().map(|it| it.number);
            if number > last_number {
                (last_number, worked_at) = (number, Instant::now());
            }
            let is_damaged = error.as_ref().is_some_and(|it| it.code == ErrorCode::StorageCorrupt);
            if let Some(manifest) = manifest.filter(|it| is_checked && !is_damaged && it.end >= end)
            {
                return Ok(manifest);
            }
            let is_stable = self.served.log.stable_end() >= end;
            if is_stable {
                slot.request_upload_to(end);
            }
            let error = error.filter(|_| is_stable || is_damaged);
            match &error {
                // The error stays during the next upload, which may be long and succeed.
                Some(error)
                    if has_changed
                        && worked_at.elapsed() > backups.options.backoff_max().max(FAILING_MIN) =>
                {
                    return Err(error.clone());
                }
                Some(_) => {}
                None => worked_at = Instant::now(),
            }
            let cause = if is_stable {
                "its upload is running"
            } else {
                "a transaction is open; see sys.transactions"
            };
            obstacle.send_replace(named(&self.served, error.unwrap_or_else(|| unavailable(cause))));
            has_changed = timeout(CHECK_INTERVAL, states.changed()).await.is_ok();
        }
    }

    fn check_still_pinned(&self, backups: &Backups) -> Result<(), ApiError> {
        let current = backups.registry.get(self.served.log.id());
        if !current
            .is_some_and(|it| Arc::ptr_eq(&it, &self.served) && it.has_led_since(self.held.epoch))
        {
            return Err(unavailable("its leader has changed"));
        }
        match self.served.log.has_pin(self.pin) {
            true => Ok(()),
            false => Err(unavailable("its upload has taken more than an hour")),
        }
    }
}

impl Drop for HeldPartition {
    fn drop(&mut self) {
        self.served.log.unpin(self.pin);
    }
}

fn named(served: &ServedPartition, error: ApiError) -> ApiError {
    ApiError::new(
        error.code,
        format!("{}/{}: {error}", served.log_name, served.log.id().partition.0),
    )
}
