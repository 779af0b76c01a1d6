//! Ends and renews the locks of a queue.

use super::failures::AttemptFailure;
use super::{LockOwner, Queue, QueueTime};
use crate::settings::DELAY_MS_MAX;
use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

/// What a worker says about locked records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockOutcome {
    /// The records are done.
    Accept,
    /// The attempt has failed. The next one follows after this delay, or else after the group's backoff.
    Release(Option<Duration>),
    /// No further attempt would succeed.
    Reject,
    /// The locks begin again.
    Renew,
    /// The client has found no record at these offsets. If one is locked, it counts as rejected.
    Gap,
}

/// The outcome of consecutive offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// The offsets.
    pub offsets: RangeInclusive<u64>,
    /// Their outcome.
    pub outcome: LockOutcome,
}

impl Queue {
    /// Applies all acknowledgements, or none.
    ///
    /// # Errors
    /// `request-invalid` unless the offsets ascend; `lock-lost`.
    pub(crate) fn acknowledge(
        &mut self,
        now: QueueTime,
        all: &[(LockOwner, Acknowledgement)],
    ) -> Result<(), ApiError> {
        self.advance(now);
        let ascend = all.iter().all(|(_, it)| !it.offsets.is_empty())
            && all.is_sorted_by(|(_, one), (_, next)| one.offsets.end() < next.offsets.start());
        if !ascend {
            return Err(invalid("the acknowledged offsets overlap or descend".to_owned()));
        }
        all.iter().try_for_each(|(owner, it)| self.check(*owner, it))?;
        for (owner, Acknowledgement { offsets, outcome }) in all {
            for offset in self.locks_of(*owner, offsets.clone()) {
                match *outcome {
                    LockOutcome::Accept => self.accept(offset),
                    LockOutcome::Release(delay) => {
                        self.fail(now, offset, AttemptFailure::Released(delay))
                    }
                    LockOutcome::Renew => self.extend_lock(now, offset, *owner),
                    LockOutcome::Reject | LockOutcome::Gap => self.reject(offset),
                }
            }
        }
        Ok(())
    }

    /// Ends all locks of an owner that has gone.
    pub(crate) fn release_all(&mut self, now: QueueTime, owner: LockOwner) {
        self.locks_of(owner, 0..=u64::MAX)
            .into_iter()
            .for_each(|offset| self.fail(now, offset, AttemptFailure::Abandoned));
    }

    fn locks_of(&self, owner: LockOwner, offsets: RangeInclusive<u64>) -> Vec<u64> {
        self.active
            .range(offsets)
            .filter(|(_, it)| it.is_locked_by(owner))
            .map(|(offset, _)| *offset)
            .collect()
    }

    /// It ends at the first offset without a lock, so the length of a client's range does not matter.
    fn check(
        &self,
        owner: LockOwner,
        Acknowledgement { offsets, outcome }: &Acknowledgement,
    ) -> Result<(), ApiError> {
        match outcome {
            LockOutcome::Gap => return Ok(()),
            LockOutcome::Renew if !self.settings.allows_renewal => {
                let message = "the lock is not renewed, because the group has share.renew.acknowledge.enable=false";
                return Err(ApiError::new(ErrorCode::LockLost, message));
            }
            LockOutcome::Release(Some(delay)) if delay.as_millis() > u128::from(DELAY_MS_MAX) => {
                return Err(invalid(format!(
                    "a delay has at most {DELAY_MS_MAX} ms, which is a year"
                )));
            }
            LockOutcome::Release(Some(delay))
                if let Some(retention_ms) = self.retention_ms
                    && delay.as_millis() >= u128::from(retention_ms) =>
            {
                return Err(invalid(format!(
                    "the log would remove the record before the end of the delay, because it has \
                     retention.ms={retention_ms}; choose a shorter delay, or keep the records longer"
                )));
            }
            _ => {}
        }
        let lost = offsets
            .clone()
            .find(|offset| !self.active.get(offset).is_some_and(|it| it.is_locked_by(owner)));
        lost.map_or(Ok(()), |offset| {
            let message = format!(
                "this worker has no lock on offset {offset}: the lock has expired, was acknowledged already, or has ended \
                 with its leader. No record of this partition was changed"
            );
            Err(ApiError::new(ErrorCode::LockLost, message))
        })
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::RequestInvalid, message)
}
