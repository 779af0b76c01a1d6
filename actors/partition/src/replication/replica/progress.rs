//! Ticks: a replica that waits for another one repeats its requests, and reports who makes no progress.

use super::{Replica, ReplicaEvent};
use crate::circles::{ReplicaObstacle, Report};
use crate::partition::PartitionMessage;
use pyralog_model::{Offset, StoreId};
use std::time::Duration;
use tokio::time::Instant;

/// A learner that lacks no more records than this can join the chain. It gets the rest at once.
const NEAR_RECORDS: u64 = 100;
/// The same limit in bytes. Writes wait while the learner gets the rest, and `copy_rate` does not apply.
const NEAR_BYTES: u64 = 1 << 20;
/// How long the last other copy may make no progress. Without it, a single disk would have the next
/// records.
const LAST_COPY_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between ticks doubles at most this often. Otherwise the ticks of thousands of
/// partitions that wait for the controller would delay the controller.
const BACKOFFS_MAX: u32 = 3;
/// A learner that is near usually joins within this many election timeouts.
const JOIN_TIMEOUT_FACTOR: u32 = 16;
/// A learner changes its source after this many election timeouts without records.
const SOURCE_TIMEOUT_FACTOR: u32 = 8;
/// That time doubles at most this often, because one batch can take long on a slow link.
const SOURCE_BACKOFFS_MAX: u32 = 5;

/// What a replica has observed at its ticks.
pub(super) struct Progress {
    /// When the next tick is due.
    tick_due: Option<Instant>,
    /// Ticks since the last change, while this replica is no active member.
    quiet_ticks: u32,
    /// The end of the log at the last tick.
    last_end: Offset,
    /// The copy for which this one waits, how far it has come, and since when.
    waits_for: Option<((StoreId, Offset), Instant)>,
    /// When this learner last received records, lacked none, or changed its source.
    received_at: Instant,
    /// Changes of the source since this learner last received records.
    source_changes: u32,
    /// The last source that sent nothing, until records arrive.
    silent_source: Option<StoreId>,
    /// Since when this learner offers to join the chain.
    near_since: Option<Instant>,
    /// What operators are told.
    obstacle: Option<ReplicaObstacle>,
}

impl Progress {
    pub(super) fn new(end: Offset) -> Progress {
        Progress {
            tick_due: None,
            quiet_ticks: 0,
            last_end: end,
            waits_for: None,
            received_at: Instant::now(),
            source_changes: 0,
            silent_source: None,
            near_since: None,
            obstacle: None,
        }
    }

    /// The replica has a new role.
    pub(super) fn restart(&mut self) {
        if std::mem::take(&mut self.quiet_ticks) > 0 {
            self.tick_due = None;
        }
        (self.received_at, self.silent_source) = (Instant::now(), None);
        self.near_since = None;
    }

    /// Why this learner does not join although its disk works.
    fn learner_obstacle(&self, timeout: Duration) -> Option<ReplicaObstacle> {
        let is_held_back =
            self.near_since.is_some_and(|at| at.elapsed() >= timeout * JOIN_TIMEOUT_FACTOR);
        let silent = self.silent_source.map(ReplicaObstacle::NothingReceived);
        silent.or(is_held_back.then_some(ReplicaObstacle::HeldBack))
    }
}

impl Replica {
    /// Ticks are needed only while this copy waits for another one.
    pub(super) fn schedule_tick(&mut self) {
        let is_idle = self.member.is_settled()
            && self.failed_reads.is_empty()
            && self.refusal.is_none()
            && !self.has_full_follower()
            && self.is_start_settled();
        if !is_idle && self.progress.tick_due.is_none() {
            let interval =
                self.tick_interval() * (1 << self.progress.quiet_ticks.min(BACKOFFS_MAX));
            self.progress.tick_due = Some(Instant::now() + interval);
            let tick = || PartitionMessage::Replicate(ReplicaEvent::Tick);
            self.arguments.actor.send_after(interval, tick);
        }
    }

    /// Returns false for a tick that an earlier one has replaced.
    pub(super) fn begin_tick(&mut self) -> bool {
        let Some(due) = self.progress.tick_due.take_if(|due| *due <= Instant::now()) else {
            return false;
        };
        if due.elapsed().max(self.arguments.store.replica_turn_age()) >= self.tick_interval() / 2 {
            // This process was paused, or its disk keeps it from reading what the other copies have sent.
            self.progress.waits_for = None;
        }
        true
    }

    fn tick_interval(&self) -> Duration {
        let circles = &self.arguments.circles;
        circles.timing().election_timeout / 2 + circles.patience() / 8
    }

    /// Tells the controller that this learner is near, or that another copy makes no progress. Returns
    /// true if this learner should change its source.
    pub(super) fn report_progress(&mut self) -> bool {
        // Writes wait until it has the rest. That takes less than a quarter of the time between ticks.
        let end = self.arguments.log.end();
        let received = end.0.saturating_sub(std::mem::replace(&mut self.progress.last_end, end).0);
        let is_near = self
            .member
            .learner_lag()
            .is_some_and(|lag| lag <= self.near_records().max(received / 4));
        if is_near {
            self.offer_to_join();
        }
        self.progress.near_since =
            is_near.then(|| self.progress.near_since.unwrap_or_else(Instant::now));
        let is_quiet = received == 0 && !self.member.is_in_chain() && self.refusal.is_none();
        self.progress.quiet_ticks = if is_quiet { self.progress.quiet_ticks + 1 } else { 0 };
        self.report_lagging_member();
        self.is_source_silent(received > 0 || self.member.learner_lag() == Some(0))
    }

    /// The largest lag, in records, with which this learner may join the chain. The average size of its
    /// records converts [`NEAR_BYTES`] to a number of records.
    fn near_records(&self) -> u64 {
        let log = &self.arguments.log;
        let records = log.end().0.saturating_sub(log.bounds().0.0);
        (records.saturating_mul(NEAR_BYTES) / log.sizes().total_bytes().max(1)).min(NEAR_RECORDS)
    }

    fn report_lagging_member(&mut self) {
        let super::ReplicaArguments { log, circles, .. } = &self.arguments;
        match (&self.progress.waits_for, self.member.lagging_member()) {
            (Some((known, since)), Some(lagging)) if *known == lagging => {
                let limit = match self.chain.len() {
                    0..=2 => LAST_COPY_TIMEOUT,
                    _ => circles.timing().election_timeout,
                };
                // The leases that this requests arrive before the limit.
                let blamed = self.silent_successor(lagging.0).unwrap_or(lagging.0);
                if since.elapsed() >= limit + circles.patience() {
                    circles.report(log.id(), Report::NeighbourStuck(blamed, self.epoch));
                }
            }
            (_, lagging) => {
                self.progress.waits_for = lagging.map(|lagging| (lagging, Instant::now()));
            }
        }
    }

    /// The tail also cannot commit if the successor has the records, but never hears that they are stable.
    fn silent_successor(&self, lagging: StoreId) -> Option<StoreId> {
        let super::ReplicaArguments { log, circles, store_id, .. } = &self.arguments;
        let successor = *self.chain.iter().skip_while(|store| *store != store_id).nth(1)?;
        let is_answering = |store| circles.is_answering(log.id(), store);
        (successor != lagging && is_answering(lagging) && !is_answering(successor))
            .then_some(successor)
    }

    fn is_source_silent(&mut self, is_served: bool) -> bool {
        let progress = &mut self.progress;
        if is_served || !self.member.is_learner() {
            progress.received_at = Instant::now();
            (progress.source_changes, progress.silent_source) = (0, None);
            return false;
        }
        let timeout = self.arguments.circles.timing().election_timeout * SOURCE_TIMEOUT_FACTOR;
        let backoff = 1 << progress.source_changes.min(SOURCE_BACKOFFS_MAX);
        if progress.received_at.elapsed() < timeout * backoff {
            return false;
        }
        progress.received_at = Instant::now();
        progress.source_changes += 1;
        progress.silent_source = self.member.source_store();
        true
    }

    /// Tells operators what keeps this replica from making progress.
    pub(super) fn publish_obstacle(&mut self) {
        let obstacle = match (self.error, &self.refusal) {
            (Some(_), _) => Some(ReplicaObstacle::AheadOfLeader),
            (None, Some(error)) => Some(ReplicaObstacle::WriteRefused(error.clone())),
            (None, None) => self.lack_of_room().or_else(|| {
                self.progress.learner_obstacle(self.arguments.circles.timing().election_timeout)
            }),
        };
        if obstacle != self.progress.obstacle {
            self.arguments.circles.set_obstacle(self.arguments.log.id(), obstacle.clone());
            self.progress.obstacle = obstacle;
        }
    }
}
