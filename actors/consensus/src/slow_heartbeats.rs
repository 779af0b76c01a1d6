//! A group that nobody uses sends fewer heartbeats.
//!
//! ```text
//!   leader ── SlowHeartbeat ──▶ follower ── SlowHeartbeatAccepted ──▶ leader
//! ```
//!
//! A replica offers or accepts this only while its transport allows it. After each such exchange both
//! replicas wait longer for each other. The leader slows down while the last answers of all other
//! members have accepted. So any member can end it within one slow interval.

use crate::ElectionTiming;
use pyralog_env::MonotonicTime;
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval of the heartbeats and the election timeout grow by this factor.
const SLOW_FACTOR: u32 = 10;

/// What a replica has agreed with the other ones.
#[derive(Debug, Default)]
pub(crate) struct SlowHeartbeats {
    /// The last exchange, as the leader or as a follower.
    agreed_at: Option<MonotonicTime>,
    /// The replicas whose last answer to this leader has accepted.
    accepted_by: BTreeSet<u64>,
}

impl SlowHeartbeats {
    /// This follower has accepted.
    pub(crate) fn accept(&mut self, now: MonotonicTime) {
        self.agreed_at = Some(now);
    }

    /// A request of this leader has ended. Returns true if the replica has ceased to accept.
    pub(crate) fn record_answer(
        &mut self,
        now: MonotonicTime,
        replica: u64,
        accepts: bool,
    ) -> bool {
        if !accepts {
            return self.accepted_by.remove(&replica);
        }
        self.agreed_at = Some(now);
        self.accepted_by.insert(replica);
        false
    }

    /// The time that is added to the limits for silent members. It covers two slow intervals, because
    /// the leader learns only with a heartbeat that a follower no longer accepts.
    pub(crate) fn extra_timeout(&self, now: MonotonicTime, timing: ElectionTiming) -> Duration {
        let extra = timing.election_timeout * (SLOW_FACTOR - 1);
        match self.agreed_at {
            Some(at) if now < at + extra => extra,
            _ => Duration::ZERO,
        }
    }

    /// The time that a leader adds to the interval of its heartbeats.
    pub(crate) fn extra_interval(
        &self,
        mut others: impl Iterator<Item = u64>,
        timing: ElectionTiming,
    ) -> Duration {
        match others.all(|replica| self.accepted_by.contains(&replica)) {
            true => timing.heartbeat_interval * (SLOW_FACTOR - 1),
            false => Duration::ZERO,
        }
    }
}
