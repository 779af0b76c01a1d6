//! The node's own lane of Scarab ids. The handle issues ids without waiting. The actor keeps the
//! lease and the durable bound ahead of them.
//!
//! The node's wall clock is not used. The time of a lane is that of the Obelisks, which [`cluster_time`] follows.

mod actor;
mod cluster_time;
mod keeper;
mod waiting;

pub(crate) use actor::{LaneActor, LaneArguments, LaneMessage};
pub(crate) use cluster_time::cluster_time_child;

use self::cluster_time::ClusterTime;
use self::keeper::{BOUND_AHEAD_MS, BOUND_AHEAD_OF_IDS_MS, LaneInput};
use crate::issuance::IssuanceSignal;
use crate::protocol::LaneGrant;
use pyralog_counter::{LaneIdError, LaneIdGenerator};
use pyralog_env::{Clock, MonotonicTime};
use pyralog_model::{Lane, LogicalTime, ScarabId};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// The longest that `wait_ready` waits for a durable bound, and for a lease.
const BOUND_TIMEOUT: Duration = Duration::from_secs(5);
const LEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// The bound is raised when it is less than this ahead of the time, or of the last id.
const RAISE_BELOW_MS: u64 = 1_000;
const RAISE_BELOW_IDS_MS: u64 = 50;
/// `is_ready` is false while the bound is less than this ahead of the time, or of the last id.
const WAIT_BELOW_MS: u64 = 500;
const WAIT_BELOW_IDS_MS: u64 = 20;
/// How far the last id may be ahead of `ActiveLane::start`.
const IDS_AHEAD_MS: u64 = 1_000;
/// Ids that are less far ahead of the time count as ordered.
const IGNORED_LEAD: u64 = 3 * LogicalTime::IDS_PER_MS;
/// The most that a durable bound can be ahead of the time. After a restart ids start at the last
/// bound, may run ahead of it, and a new bound is ahead of them.
const BOUND_AHEAD: u64 =
    (BOUND_AHEAD_MS + IDS_AHEAD_MS + BOUND_AHEAD_OF_IDS_MS) * LogicalTime::IDS_PER_MS;

/// The state of a node's lane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LaneState {
    /// The lane's number, 0 to 1,023; `None` without a running lease.
    pub lane: Option<u16>,
    /// The time until the lease ends, unless it is extended.
    pub remaining_ms: u64,
    /// How many ids this node has issued since its start.
    pub issued: u64,
    /// How many claims failed, for want of a lease or of a durable bound.
    pub refused: u64,
    /// How often the durable bound was raised.
    pub raises: u64,
}

/// Issues ids. Clones share the lane. It outlives the lane's actor.
#[derive(Clone)]
pub struct LaneHandle(Arc<LaneShared>);

struct LaneShared {
    clock: Arc<dyn Clock>,
    issuance: Arc<IssuanceSignal>,
    /// Claims hold the lock for reading. Only the actor replaces the lane.
    active: RwLock<Option<ActiveLane>>,
    /// This node has a lane of its own, and takes ids from nowhere else.
    is_enabled: AtomicBool,
    /// A copy of this machine may hold the same lane: this process issues no more ids.
    closed_forever: AtomicBool,
    /// The last request for a lease failed, so claims should not wait for a lease.
    leases_fail: AtomicBool,
    /// The last raise of the bound failed, so claims should not wait for a higher bound.
    raises_fail: AtomicBool,
    /// An Obelisk has accepted this start. Before that, no lease is on its way.
    has_joined: AtomicBool,
    /// A wait has timed out, and the lane has not been ready since. So further claims should not wait.
    is_overdue: AtomicBool,
    /// Changes when one of the above does, or the bound: waiting claims try again.
    progress: watch::Sender<u64>,

    /// Wakes the actor for the requests below.
    requests: Notify,
    /// The actor should raise the bound, at least to `required_bound`.
    raise_requested: AtomicBool,
    required_bound: AtomicU64,
    /// The actor should ask the Obelisks for the time, because a later one was seen elsewhere.
    time_requested: AtomicBool,

    issued: AtomicU64,
    refused: AtomicU64,
    raises: AtomicU64,
}

/// A leased lane.
struct ActiveLane {
    generator: LaneIdGenerator,
    /// The end of the lease.
    to: LogicalTime,
    /// No id at or past this bound may be issued.
    durable_bound: LogicalTime,
    clock: ClusterTime,
    /// When the last grant arrived.
    granted_at: MonotonicTime,
    /// The first time of this lane. Earlier starts of this node may have used times before it.
    floor: LogicalTime,
}

/// A lane that is not used any more.
struct RetiredLane {
    lane: Lane,
    /// The end of its last lease.
    granted_to: LogicalTime,
    /// The end of the ids that were issued.
    used_to: LogicalTime,
}

impl ActiveLane {
    fn time(&self, now: MonotonicTime) -> LogicalTime {
        self.clock.at(now)
    }

    /// The earliest time for new ids. After a quick restart it is ahead of `time`, which catches
    /// up. It must never be taken for the time, or every restart would add to the lead.
    fn start(&self, now: MonotonicTime) -> LogicalTime {
        self.time(now).max(self.floor)
    }

    /// The time of the next id.
    fn next(&self, now: MonotonicTime) -> LogicalTime {
        self.start(now).max(self.generator.next())
    }

    /// Whether the bound should be raised when ids have reached `reached`.
    fn needs_raise(&self, now: MonotonicTime, reached: LogicalTime) -> bool {
        let above_time = self.time(now).plus_ms(RAISE_BELOW_MS);
        self.durable_bound <= above_time.max(reached.plus_ms(RAISE_BELOW_IDS_MS))
    }
}

/// For parts of the node that need ids.
impl LaneHandle {
    pub(crate) fn new(clock: Arc<dyn Clock>, issuance: Arc<IssuanceSignal>) -> LaneHandle {
        LaneHandle(Arc::new(LaneShared {
            clock,
            issuance,
            active: RwLock::default(),
            is_enabled: AtomicBool::new(false),
            closed_forever: AtomicBool::new(false),
            leases_fail: AtomicBool::new(false),
            raises_fail: AtomicBool::new(false),
            has_joined: AtomicBool::new(false),
            is_overdue: AtomicBool::new(false),
            progress: watch::Sender::new(0),
            requests: Notify::new(),
            raise_requested: AtomicBool::new(false),
            required_bound: AtomicU64::new(0),
            time_requested: AtomicBool::new(false),
            issued: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            raises: AtomicU64::new(0),
        }))
    }

    /// Issues `records` consecutive ids, greater than all before them, and returns the first;
    /// `ScarabId::nth` gives the others. Never waits. `None` without a lease, without a durable
    /// bound, or if ids would run more than 1 s ahead.
    pub fn claim(&self, records: u32) -> Option<ScarabId> {
        self.claim_by(records, LogicalTime(0), |generator, time| generator.claim(time, records))
    }

    /// As `claim`, with ids that are also greater than `after`. `None` also if `after` is in the
    /// future.
    pub fn claim_after(&self, after: ScarabId, records: u32) -> Option<ScarabId> {
        self.claim_by(records, after.time(), |generator, time| {
            let after = last_time_up_to(after, generator.lane());
            generator.claim_after(time, after, records)
        })
    }

    /// Whether a claim is likely to succeed, or waiting would not help. Requests a higher bound if
    /// it is needed. Costs as much as a claim.
    pub fn is_ready(&self) -> bool {
        let (active, now) = (self.active(), self.0.clock.monotonic());
        let is_overdue = self.0.is_overdue.load(Ordering::Relaxed);
        let Some(lane) = active.as_ref().filter(|lane| lane.next(now) < lane.to) else {
            let expects_lease = self.0.has_joined.load(Ordering::Relaxed)
                && !self.0.leases_fail.load(Ordering::Relaxed);
            if expects_lease && active.is_some() {
                // A step of the time has ended the lease before its extension is due.
                self.request_time();
            }
            return is_overdue || !expects_lease;
        };
        if self.0.raises_fail.load(Ordering::Relaxed) {
            return true;
        }
        let next = lane.next(now);
        if lane.needs_raise(now, next) {
            self.request_raise();
        }
        let needed = lane.time(now).plus_ms(WAIT_BELOW_MS).max(next.plus_ms(WAIT_BELOW_IDS_MS));
        let has_bound = lane.durable_bound > needed;
        if has_bound && is_overdue {
            self.0.is_overdue.store(false, Ordering::Relaxed);
        }
        has_bound || is_overdue
    }

    /// Returns when `is_ready` is true. After a pause without claims, that takes one sync.
    pub async fn wait_ready(&self) {
        let mut progress = self.0.progress.subscribe();
        if self.is_ready() {
            return;
        }
        let leased = progress.wait_for(|_| self.is_ready() || self.state().lane.is_some());
        let is_leased = timeout(LEASE_TIMEOUT, leased).await.is_ok();
        if !is_leased
            || timeout(BOUND_TIMEOUT, progress.wait_for(|_| self.is_ready())).await.is_err()
        {
            self.0.is_overdue.store(true, Ordering::Relaxed);
            self.notify_progress();
        }
    }

    /// The cluster's time. `None` before the first lease.
    pub fn time(&self) -> Option<LogicalTime> {
        let now = self.0.clock.monotonic();
        self.active().as_ref().map(|lane| lane.time(now))
    }

    /// That time in milliseconds since 1970, or this node's until an Obelisk has told it.
    pub fn time_ms(&self) -> i64 {
        self.time().map_or_else(|| self.0.clock.wall().0, |time| time.unix_ms().cast_signed())
    }

    /// How long new ids can be out of order with those of other Pyramids, after a start, a step of the time
    /// or large claims.
    pub fn until_ordered(&self) -> Option<Duration> {
        let (active, now) = (self.active(), self.0.clock.monotonic());
        let lane = active.as_ref()?;
        let claimed = lane.generator.next().0.saturating_sub(IGNORED_LEAD);
        let lead = lane.floor.0.max(claimed).saturating_sub(lane.time(now).0);
        let lead_ms = if lead <= BOUND_AHEAD { lead.div_ceil(LogicalTime::IDS_PER_MS) } else { 0 };
        let wait = Duration::from_millis(lead_ms).max(lane.clock.until_settled(now));
        (!wait.is_zero()).then_some(wait)
    }

    /// The lane's state at this moment.
    pub fn state(&self) -> LaneState {
        let active = self.active();
        let now = self.0.clock.monotonic();
        let remaining_ms = active
            .as_ref()
            .map_or(0, |lane| lane.to.unix_ms().saturating_sub(lane.time(now).unix_ms()));
        let running = active.as_ref().filter(|_| remaining_ms > 0);
        LaneState {
            lane: running.map(|lane| lane.generator.lane().number()),
            remaining_ms,
            issued: self.0.issued.load(Ordering::Relaxed),
            refused: self.0.refused.load(Ordering::Relaxed),
            raises: self.0.raises.load(Ordering::Relaxed),
        }
    }

    fn claim_by(
        &self,
        records: u32,
        after: LogicalTime,
        claim: impl FnOnce(&LaneIdGenerator, LogicalTime) -> Result<ScarabId, LaneIdError>,
    ) -> Option<ScarabId> {
        let (active, now) = (self.active(), self.0.clock.monotonic());
        let Some(lane) = active.as_ref() else {
            self.0.refused.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        let claimed = claim(&lane.generator, lane.start(now));
        let reached = match &claimed {
            Ok(first) => first.time().plus(u64::from(records)),
            Err(_) => {
                let end = lane.next(now).max(after).plus(u64::from(records));
                // Ids that are further ahead are refused, whatever the bound is.
                let end = end.min(lane.start(now).plus_ms(IDS_AHEAD_MS));
                self.0.required_bound.fetch_max(end.0, Ordering::AcqRel);
                end
            }
        };
        if lane.needs_raise(now, reached) {
            self.request_raise();
        }
        match claimed {
            Ok(first) => {
                self.0.issuance.record();
                self.0.issued.fetch_add(u64::from(records), Ordering::Relaxed);
                Some(first)
            }
            Err(_) => {
                self.0.refused.fetch_add(1, Ordering::Relaxed);
                None
            }
        }
    }

    /// Wakes the actor, once until it has raised the bound.
    fn request_raise(&self) {
        let requested = &self.0.raise_requested;
        if !requested.load(Ordering::Relaxed) && !requested.swap(true, Ordering::AcqRel) {
            self.0.requests.notify_one();
        }
    }

    fn request_time(&self) {
        self.0.time_requested.store(true, Ordering::Release);
        self.0.requests.notify_one();
    }

    fn active(&self) -> RwLockReadGuard<'_, Option<ActiveLane>> {
        self.0.active.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The last time at which an id of `lane` is not greater than `id`. Within one millisecond the
/// lanes decide which of two ids is greater.
pub fn last_time_up_to(id: ScarabId, lane: Lane) -> LogicalTime {
    match lane < id.lane() {
        true => LogicalTime(id.time().0 | (LogicalTime::IDS_PER_MS - 1)),
        false => id.time(),
    }
}

/// For the lane's actor.
impl LaneHandle {
    /// Waits for the next request to the actor.
    async fn next_request(&self) -> LaneInput {
        loop {
            self.0.requests.notified().await;
            if self.0.time_requested.swap(false, Ordering::AcqRel) {
                // One notification may stand for both requests.
                self.0.requests.notify_one();
                return LaneInput::TimeRequested;
            }
            let now = self.0.clock.monotonic();
            match self.active().as_ref() {
                Some(lane) if self.0.raise_requested.load(Ordering::Acquire) => {
                    let required = LogicalTime(self.0.required_bound.swap(0, Ordering::AcqRel));
                    let ids_up_to = lane.next(now).max(required);
                    return LaneInput::RaiseRequested { time: lane.time(now), ids_up_to };
                }
                Some(_) => {}
                None => self.raise_request_done(),
            }
        }
    }

    /// The next `request_raise` wakes the actor again.
    fn raise_request_done(&self) {
        self.0.raise_requested.store(false, Ordering::Release);
    }

    /// Extends the present lane if `grant` continues its lease. Otherwise replaces it by a lane
    /// that starts at `floor` or later.
    fn install(&self, grant: LaneGrant, floor: LogicalTime, granted_at: MonotonicTime) {
        let mut active = self.active_mut();
        if self.0.closed_forever.load(Ordering::Relaxed) {
            return;
        }
        // The wait for this lease has ended, so claims wait for their bound again.
        if active.as_ref().is_some_and(|lane| lane.next(self.0.clock.monotonic()) >= lane.to) {
            self.0.is_overdue.store(false, Ordering::Relaxed);
        }
        let continues =
            |lane: &&mut ActiveLane| lane.generator.lane() == grant.lane && grant.from < lane.to;
        if let Some(lane) = active.as_mut().filter(continues) {
            lane.generator.extend(grant.to);
            lane.to = lane.to.max(grant.to);
            lane.granted_at = granted_at;
            lane.clock.follow(grant.now, self.0.clock.monotonic());
        } else {
            let from = grant.from.max(floor);
            // The grant may come from a new leader whose clock is behind the last leader's.
            let time = grant.now.max(LogicalTime(floor.0.saturating_sub(BOUND_AHEAD)));
            self.0.is_overdue.store(false, Ordering::Relaxed);
            *active = Some(ActiveLane {
                generator: LaneIdGenerator::new(grant.lane, from, grant.to),
                to: grant.to,
                durable_bound: LogicalTime(0),
                clock: ClusterTime::new(time, granted_at),
                granted_at,
                floor: from,
            });
        }
        drop(active);
        self.set_leases_fail(false);
    }

    /// Learns that the Obelisks have reached `time`. A step shortens the lease, so that is extended.
    fn follow(&self, time: LogicalTime) {
        let mut active = self.active_mut();
        if active.as_mut().is_some_and(|lane| lane.clock.follow(time, self.0.clock.monotonic())) {
            self.request_time();
        }
    }

    fn slow_down(&self, own: LogicalTime, leader: LogicalTime) {
        if let Some(lane) = self.active_mut().as_mut() {
            lane.clock.slow_down(own, leader, self.0.clock.monotonic());
        }
    }

    fn set_durable(&self, bound: LogicalTime) {
        if let Some(lane) = self.active_mut().as_mut() {
            lane.generator.set_durable(bound);
            lane.durable_bound = bound;
        }
        self.0.raises.fetch_add(1, Ordering::Relaxed);
        self.raise_ended(false);
    }

    fn raise_ended(&self, failed: bool) {
        self.0.raises_fail.store(failed, Ordering::Relaxed);
        self.raise_request_done();
        self.notify_progress();
    }

    fn set_joined(&self) {
        self.0.has_joined.store(true, Ordering::Relaxed);
    }

    fn set_leases_fail(&self, leases_fail: bool) {
        self.0.leases_fail.store(leases_fail, Ordering::Relaxed);
        self.notify_progress();
    }

    /// Stops issuing ids for the rest of the process.
    pub(crate) fn close_forever(&self) {
        // Before `close` takes the lock: `install` reads the flag under the same lock.
        self.0.closed_forever.store(true, Ordering::Relaxed);
        self.close();
        self.set_leases_fail(true);
    }

    /// Stops issuing ids until the next grant.
    fn close(&self) -> Option<RetiredLane> {
        let lane = self.active_mut().take()?;
        let used_to = lane.generator.retire();
        self.notify_progress();
        Some(RetiredLane { lane: lane.generator.lane(), granted_to: lane.to, used_to })
    }

    fn notify_progress(&self) {
        self.0.progress.send_modify(|progress| *progress += 1);
    }

    fn active_mut(&self) -> RwLockWriteGuard<'_, Option<ActiveLane>> {
        self.0.active.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for LaneHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LaneHandle").field("state", &self.state()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_id_is_greater_than_the_given_one() {
        let lane = |number| Lane::new(number).unwrap();
        for (given, own) in [(0, 0), (0, 9), (9, 0), (1023, 0), (0, 1023), (5, 4)] {
            for time in [0, 1, 8190, 8191, 8192, 1 << 40] {
                let id = ScarabId::compose(LogicalTime(time), lane(given));
                let next = last_time_up_to(id, lane(own)).plus(1);
                assert!(ScarabId::compose(next, lane(own)) > id && next > id.time());
            }
        }
    }
}
