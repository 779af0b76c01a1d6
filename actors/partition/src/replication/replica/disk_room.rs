//! A copy on a full disk leaves the chain, unless commits need it.
//!
//! ```text
//!   full leader   ──FindRoom──▶ other members ──HasRoom──▶ the leader asks for an epoch without itself
//!   full follower ──FindRoom──▶ leader        ──HasRoom──▶ the follower asks for an epoch without itself
//! ```
//!
//! If commits need a full follower, the leader refuses new records and asks it for room. The follower stores the
//! earlier records in the reserve of its WAL, so that the markers of transactions can follow them. A copy
//! that has left offers to join again when its disk has room, or when commits need it.
//!
//! A follower must open its partition again after a refused append. If it cannot leave the chain, that
//! ends the epoch. So it waits longer after each refusal, unless its disk has room again.

use super::{Replica, ReplicaEvent, Report};
use crate::circles::ReplicaObstacle;
use crate::partition::PartitionMessage;
use crate::replication::ReplicaNotice;
use pyralog_model::StoreId;
use pyralog_ouroboros::Configuration;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// After a refused append, this copy does not offer to join the chain for so long.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);
/// The first wait before a copy is written again after repeated refusals, and the interval between
/// checks of its free space.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// That wait doubles at most this often. A learner needs an epoch of some seconds to find a source.
const REOPEN_BACKOFFS_MAX: u32 = 4;

/// What a copy knows about its disk.
#[derive(Debug, Default)]
pub(super) struct DiskRoom {
    refused_at: Option<Instant>,
    /// When the partition was last opened again after a refused append.
    reopened_at: Option<Instant>,
    /// The refusals in a row that have followed a reopening at once.
    repeated_refusals: u32,
    /// `None` if the partition may be opened again now.
    wait: Option<ReopenWait>,
    /// When this copy last asked the other members for room.
    asked_at: Option<Instant>,
    /// The members that have told this leader that their disks are full.
    full_followers: BTreeSet<StoreId>,
    min_in_sync: usize,
}

impl DiskRoom {
    pub(super) fn begin_epoch(&mut self, configuration: &Configuration) {
        self.full_followers.retain(|it| configuration.chain[1..].contains(it));
        (self.min_in_sync, self.asked_at) = (configuration.min_in_sync.max(1).into(), None);
    }
}

#[derive(Debug)]
struct ReopenWait {
    until: Instant,
    /// When the free space is checked next.
    check_at: Instant,
}

impl Replica {
    /// An append of this follower was refused.
    pub(super) fn on_append_refused(&mut self, error: String) {
        let now = Instant::now();
        let error = self.refusal.insert(error).as_str();
        let room = &mut self.disk_room;
        room.refused_at = Some(now);
        if room.reopened_at.is_some_and(|at| now - at < REFUSAL_PAUSE) {
            let backoff = 1 << room.repeated_refusals.min(REOPEN_BACKOFFS_MAX);
            let (until, check_at) = (now + REOPEN_INTERVAL * backoff, now + REOPEN_INTERVAL);
            room.wait = Some(ReopenWait { until, check_at });
            room.repeated_refusals = room.repeated_refusals.saturating_add(1);
            return;
        }
        (room.wait, room.repeated_refusals) = (None, 0);
        tracing::warn!(partition = %self.arguments.log.id(), error, "a copy cannot be written; retrying");
        if !self.is_disk_full() || self.chain.len() > self.disk_room.min_in_sync {
            self.leave_chain();
        }
    }

    /// The obstacle of a leader that refuses records, or of a learner that does not offer to join.
    pub(super) fn lack_of_room(&self) -> Option<ReplicaObstacle> {
        if self.needs_full_follower() {
            return self
                .disk_room
                .full_followers
                .first()
                .copied()
                .map(ReplicaObstacle::FullFollower);
        }
        let waits =
            self.disk_room.refused_at.is_some() && self.member.is_learner() && self.is_disk_full();
        waits.then(|| ReplicaObstacle::WriteRefused("the disk is full".to_owned()))
    }

    /// Returns true if the partition must be opened again now, after a refused append.
    pub(super) fn begin_reopen(&mut self) -> bool {
        let now = Instant::now();
        let Some(wait) = self.disk_room.wait.as_mut().filter(|wait| now < wait.until) else {
            self.disk_room.reopened_at = Some(now);
            return true;
        };
        if now >= wait.check_at {
            wait.check_at = now + REOPEN_INTERVAL;
            let actor = self.arguments.actor.clone();
            // The actor may have ended.
            self.if_room(move || {
                _ = actor.cast(PartitionMessage::Replicate(ReplicaEvent::RoomFound))
            });
        }
        false
    }

    pub(super) fn on_room_found(&mut self) {
        self.disk_room.wait = None;
    }

    /// Tells `then` whether the disk has room. The disk may hang, so the caller does not wait for it.
    fn with_room(&self, then: impl FnOnce(bool) + Send + 'static) {
        let (store, log) = (self.arguments.store.clone(), self.arguments.log.clone());
        tokio::spawn(async move { then(store.has_room(&log).await) });
    }

    fn if_room(&self, then: impl FnOnce() + Send + 'static) {
        self.with_room(|has_room| has_room.then(then).unwrap_or_default());
    }

    fn is_disk_full(&self) -> bool {
        self.arguments.store.is_disk_full(&self.arguments.log)
    }

    /// Other learners would use up the reserve.
    pub(super) fn may_use_reserve(&self) -> bool {
        !self.member.is_learner() || !self.member.can_commit()
    }

    pub(super) fn has_full_follower(&self) -> bool {
        self.leads.is_some() && !self.disk_room.full_followers.is_empty()
    }

    /// True if this leader must refuse new records.
    pub(super) fn needs_full_follower(&self) -> bool {
        self.has_full_follower() && !self.has_enough_members_with_room()
    }

    fn has_enough_members_with_room(&self) -> bool {
        let full = self.disk_room.full_followers.len() + usize::from(self.is_disk_full());
        self.chain.len() >= full + self.disk_room.min_in_sync
    }

    /// Sends `FindRoom` if this member or one of its followers is full.
    pub(super) fn look_for_room(&mut self) {
        let is_full = self.is_disk_full();
        if !is_full && !self.has_full_follower() {
            return;
        }
        let interval = self.arguments.circles.timing().election_timeout;
        let was_asked = self.disk_room.asked_at.is_some_and(|at| at.elapsed() < interval);
        if was_asked || !self.member.is_in_chain() {
            return;
        }
        self.disk_room.asked_at = Some(Instant::now());
        let (leader, followers) = (self.chain[0], &self.chain[1..]);
        if self.leads.is_some() {
            if is_full && self.has_full_follower() {
                // This leader may refuse all appends, so none tells its store that it has room again.
                self.with_room(drop);
            }
            let is_asked = |it: &&StoreId| is_full || self.disk_room.full_followers.contains(it);
            for follower in followers.iter().filter(is_asked) {
                self.send_notice(*follower, ReplicaNotice::FindRoom);
            }
        } else if leader != self.arguments.store_id {
            let (links, partition) = (self.arguments.links.clone(), self.arguments.log.id());
            self.with_room(move |has_room| {
                if !has_room {
                    links.send(leader, partition, ReplicaNotice::FindRoom.into());
                }
            });
        }
    }

    pub(super) fn on_notice(&mut self, from: StoreId, notice: ReplicaNotice) {
        let is_from_follower =
            self.chain.first() == Some(&self.arguments.store_id) && self.chain[1..].contains(&from);
        match notice {
            ReplicaNotice::FindRoom if is_from_follower => {
                self.disk_room.full_followers.insert(from);
                if self.has_enough_members_with_room() {
                    self.send_notice(from, ReplicaNotice::HasRoom);
                }
            }
            ReplicaNotice::FindRoom => {
                let (links, partition) = (self.arguments.links.clone(), self.arguments.log.id());
                self.if_room(move || links.send(from, partition, ReplicaNotice::HasRoom.into()));
            }
            ReplicaNotice::HasRoom => {
                self.disk_room.full_followers.remove(&from);
                let may_leave = match self.leads {
                    Some(_) => self.has_enough_members_with_room(),
                    // A leader of release 0.1.0 answers only for its own disk.
                    None => {
                        self.chain.first() == Some(&from)
                            && self.chain.len() > self.disk_room.min_in_sync
                    }
                };
                if may_leave && self.is_disk_full() {
                    self.disk_room.refused_at = Some(Instant::now());
                    self.leave_chain();
                }
            }
            ReplicaNotice::MoveStart(_) | ReplicaNotice::StartMoved(_) => {
                self.on_start_notice(from, notice);
            }
        }
    }

    /// Asks for an epoch without this copy. It stays if no other member can be reached.
    fn leave_chain(&self) {
        let (circles, this) = (&self.arguments.circles, self.arguments.store_id);
        if self.chain.len() > 1 && self.chain.contains(&this) {
            circles.report(self.arguments.log.id(), Report::NeighbourStuck(this, self.epoch));
        }
    }

    /// Tells the controller that this learner lacks little, unless the node is about to stop, the copy is about to
    /// be rebuilt, its move awaits the Obelisks, or its disk is full and commits do not need it.
    pub(super) fn offer_to_join(&self) {
        let (circles, partition) = (self.arguments.circles.clone(), self.arguments.log.id());
        let cause = circles.rebuild_cause(partition);
        let is_rebuilt = cause.is_some_and(|cause| circles.can_rebuild(partition, &cause));
        match self.disk_room.refused_at {
            _ if circles.is_leaving() || is_rebuilt || circles.awaits_arrival(partition) => {}
            None => circles.report(partition, Report::IsNear),
            Some(at) if at.elapsed() < REFUSAL_PAUSE => {}
            Some(_) if !self.member.can_commit() => circles.report(partition, Report::IsNear),
            Some(_) => self.if_room(move || circles.report(partition, Report::IsNear)),
        }
    }
}
