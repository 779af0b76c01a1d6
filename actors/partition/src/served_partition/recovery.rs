//! What a leader knows about the last recovery or restore of its partition. A gap in the epochs of the records shows
//! it, so each later leader knows the same.

use super::ServedPartition;
use pyralog_model::{ApiError, LeaderEpoch, Offset};
use pyralog_ouroboros::{is_epoch_gap, last_epoch_with_gap_to};
use std::sync::{Mutex, PoisonError};
use tokio::sync::watch;
use tokio::time::Instant;

/// The state of one leader.
#[derive(Debug)]
pub struct RecoveryProgress {
    served_since: Instant,
    /// The epoch in which the consumer groups were last told of a recovery.
    announced_in: watch::Sender<LeaderEpoch>,
    /// The result of [`ServedPartition::recovered_end`] in an epoch.
    recovered_end: Mutex<Option<(LeaderEpoch, Offset)>>,
}

impl Default for RecoveryProgress {
    fn default() -> RecoveryProgress {
        let (announced_in, recovered_end) = Default::default();
        RecoveryProgress { served_since: Instant::now(), announced_in, recovered_end }
    }
}

impl ServedPartition {
    /// When this leader began.
    pub fn served_since(&self) -> Instant {
        self.recovery.served_since
    }

    /// When this leader began, in milliseconds since 1970.
    pub fn served_since_ms(&self) -> i64 {
        self.store.retention_time().latest.0
            - self.recovery.served_since.elapsed().as_millis() as i64
    }

    /// True if the partition was recovered or restored after its last record was written.
    pub fn is_just_recovered(&self) -> bool {
        is_epoch_gap(self.log.last_epoch(), self.appender.epoch())
    }

    /// True if it was just recovered, and this leader has not told the consumer groups yet.
    pub fn has_unannounced_recovery(&self) -> bool {
        self.is_just_recovered()
            && is_epoch_gap(*self.recovery.announced_in.borrow(), self.appender.epoch())
    }

    /// Notes that the consumer groups were told in this epoch.
    pub fn set_recovery_announced(&self, epoch: LeaderEpoch) {
        self.recovery.announced_in.send_replace(epoch);
    }

    /// Waits until [`ServedPartition::has_unannounced_recovery`] is false.
    pub async fn recovery_announced(&self) {
        let mut changes = self.recovery.announced_in.subscribe();
        while self.has_unannounced_recovery() && changes.changed().await.is_ok() {}
    }

    /// The records before this offset were written before the last recovery or restore. It is 0 if there are none.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn recovered_end(&self) -> Result<Offset, ApiError> {
        let epoch = self.appender.epoch();
        let Some(earlier) = last_epoch_with_gap_to(epoch) else { return Ok(Offset::ZERO) };
        let known = || self.recovery.recovered_end.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, end)) = known().filter(|(of, _)| *of == epoch) {
            return Ok(end);
        }
        let log = &self.log;
        let end = match self.is_just_recovered() {
            true => log.end(),
            false => {
                let found = self.store.read_log(log, move |it| it.epoch_end_for_replica(earlier));
                found.await?.map_or(Offset::ZERO, |(_, end)| end)
            }
        };
        *known() = Some((epoch, end));
        Ok(end)
    }
}
