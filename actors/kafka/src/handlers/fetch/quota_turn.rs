//! Shares the quota of a user evenly among its connections.
//!
//! After a response, a connection waits until the quota has paid for all bytes up to its own. Later responses of other
//! connections do not delay it. So the connections take turns, and their sum has the rate of the quota.

use super::request::FetchRequest;
use pyralog_access::{Caller, QuotaKind};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;
use tokio::time::Instant;

/// A response has the bytes of this time, or one batch. It has fewer while other connections wait.
const TURN_S: f64 = 0.25;

#[derive(Default)]
pub(crate) struct QuotaTurn {
    /// `None` before the first fetch.
    due: Option<Instant>,
    rotations: u64,
}

impl QuotaTurn {
    /// The time until the next turn. A new connection begins behind all others.
    pub(crate) fn wait_time(&mut self, caller: &Caller) -> Duration {
        let (now, debt) = (Instant::now(), caller.charge(QuotaKind::Consume, 0));
        // A raised quota ends the wait early.
        self.due.get_or_insert(now + debt).saturating_duration_since(now).min(debt)
    }

    /// The limit for the records of a response.
    pub(crate) fn bytes_max(caller: &Caller) -> usize {
        caller.rate(QuotaKind::Consume).map_or(usize::MAX, |rate| {
            let debt_s = caller.charge(QuotaKind::Consume, 0).as_secs_f64();
            (rate as f64 * TURN_S / (1.0 + debt_s).powi(2)).ceil() as usize
        })
    }

    /// Without a session, the first partition could fill every response. The steps are irregular, because even ones could
    /// cancel out those of a client that rotates too.
    pub(super) fn rotate(&mut self, fetch: &mut FetchRequest) {
        self.rotations += 1;
        let steps =
            BuildHasherDefault::<DefaultHasher>::default().hash_one(self.rotations) as usize;
        let topics = fetch.topics.len().max(1);
        fetch.topics.rotate_left(steps % topics);
        for topic in &mut fetch.topics {
            let partitions = topic.partitions.len().max(1);
            topic.partitions.rotate_left(steps / topics % partitions);
        }
    }

    /// A response without records keeps the turn.
    pub(crate) fn end(&mut self, caller: &Caller, bytes: usize) {
        if bytes > 0 {
            self.due = Some(Instant::now() + caller.charge(QuotaKind::Consume, bytes));
        }
    }
}
