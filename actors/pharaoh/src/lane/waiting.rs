//! Claims that wait: for a lease, for a durable bound, or until the time has reached ids that run
//! ahead of it. They never fall back to an Obelisk. It issues ids from a lane of its own, and these
//! might be smaller than the ones that this node has issued already.

use super::cluster_time::USUAL_DIFFERENCE;
use super::{IDS_AHEAD_MS, LaneHandle};
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode, LogicalTime, ScarabId};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The longest wait of a claim.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between attempts without a notification.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

impl LaneHandle {
    /// From now on this node takes ids only from its own lane.
    pub(crate) fn enable(&self) {
        self.0.is_enabled.store(true, Ordering::Relaxed);
    }

    /// False for a node that takes ids from an Obelisk.
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_enabled.load(Ordering::Relaxed)
    }

    /// Issues `count` consecutive ids that are greater than `after`. If `after` is in the future,
    /// this node asks the Obelisks for the time: `after` may come from a node that has its lease
    /// from another leader. Then it waits.
    ///
    /// # Errors
    /// `clock-ahead` if `after` is more than 6 s ahead of the Obelisks' time; `obelisk-away`
    /// without a lease; `disk-full` while no bound can be made durable; `overloaded` if a lane does
    /// not have so many ids.
    pub(crate) async fn claim_when_ready(
        &self,
        after: Option<ScarabId>,
        count: u32,
    ) -> Result<ScarabId, ApiError> {
        let mut progress = self.0.progress.subscribe();
        let started_at = self.0.clock.monotonic();
        let timeout = tokio::time::sleep(CLAIM_TIMEOUT);
        tokio::pin!(timeout);
        loop {
            progress.borrow_and_update();
            let _ = tokio::time::timeout_at(timeout.deadline(), self.wait_ready()).await;
            if let Some(wait) = self.time_until_large_claim(count) {
                tokio::select! {
                    () = &mut timeout => return Err(self.claim_error(0)),
                    () = tokio::time::sleep(wait) => continue,
                }
            }
            let claimed = match after {
                Some(after) => self.claim_after(after, count),
                None => self.claim(count),
            };
            if let Some(first) = claimed {
                return Ok(first);
            }
            let ahead_ms = after.map_or(0, |after| self.ahead_ms(after.time()));
            if self.is_waiting_useless(ahead_ms, started_at) {
                return Err(self.claim_error(ahead_ms));
            }
            let retry = tokio::time::timeout(RETRY_INTERVAL, progress.changed());
            tokio::select! {
                () = &mut timeout => return Err(self.claim_error(ahead_ms)),
                _ = retry => {}
            }
        }
    }

    /// Large claims in a row would keep the ids ahead of the time, and appends with keys waiting for `until_ordered`.
    fn time_until_large_claim(&self, count: u32) -> Option<Duration> {
        let (active, now) = (self.active(), self.0.clock.monotonic());
        let lane = active.as_ref().filter(|_| u64::from(count) > LogicalTime::IDS_PER_MS)?;
        let ahead_ms = lane.next(now).unix_ms() - lane.start(now).unix_ms();
        (ahead_ms > 0).then(|| Duration::from_millis(ahead_ms))
    }

    /// Waits until the time is past all ids that the Pyramids have given to records with keys, and returns it.
    pub async fn time_after_ids_ms(&self) -> i64 {
        tokio::time::sleep(self.until_ordered().unwrap_or_default() + USUAL_DIFFERENCE).await;
        self.time_ms()
    }

    /// How far `after` is ahead of the last time that may be issued now, in milliseconds.
    fn ahead_ms(&self, after: LogicalTime) -> u64 {
        let now = self.0.clock.monotonic();
        let active = self.active();
        let Some(lane) = active.as_ref() else { return 0 };
        if after <= lane.start(now).plus_ms(IDS_AHEAD_MS) {
            return 0;
        }
        // By `time` and not by `start`, which stands still until the time has reached it.
        after.unix_ms().saturating_sub(lane.time(now).plus_ms(IDS_AHEAD_MS).unix_ms())
    }

    /// Whether a claim that started at `started_at` cannot succeed by waiting. Requests the time if
    /// the answer depends on it.
    fn is_waiting_useless(&self, ahead_ms: u64, started_at: MonotonicTime) -> bool {
        let now = self.0.clock.monotonic();
        let (is_leased, granted_at) = match self.active().as_ref() {
            Some(lane) => (lane.next(now) < lane.to, Some(lane.granted_at)),
            None => (false, None),
        };
        let leases_fail = self.0.leases_fail.load(Ordering::Relaxed);
        if !is_leased {
            return leases_fail;
        }
        if ahead_ms > 0 {
            // A grant since the start of the claim has brought the present time.
            let is_time_known = leases_fail || granted_at.is_some_and(|at| at >= started_at);
            if is_time_known && Duration::from_millis(ahead_ms) > CLAIM_TIMEOUT {
                return true;
            }
            if !is_time_known {
                self.request_time();
            }
        }
        self.0.raises_fail.load(Ordering::Relaxed)
    }

    fn claim_error(&self, ahead_ms: u64) -> ApiError {
        let now = self.0.clock.monotonic();
        let is_leased = self.active().as_ref().is_some_and(|lane| lane.next(now) < lane.to);
        let (code, message) = match (is_leased, self.0.raises_fail.load(Ordering::Relaxed)) {
            (false, _) => (
                ErrorCode::ObeliskAway,
                "this node has no lease for ids, and no Obelisk answers; until one does, records \
                 are written without ids",
            ),
            (true, _) if ahead_ms > 0 => {
                let ahead_ms = ahead_ms + IDS_AHEAD_MS;
                let message = format!("the given id is {ahead_ms} ms ahead of the cluster's time");
                return ApiError::new(ErrorCode::ClockAhead, message);
            }
            (true, true) => {
                (ErrorCode::DiskFull, "the disk is full: the bound of ids cannot be written")
            }
            (true, false) => {
                (ErrorCode::Overloaded, "a lane does not have so many ids per second; try again")
            }
        };
        ApiError::new(code, message)
    }
}
