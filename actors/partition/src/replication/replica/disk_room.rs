//! A copy on a full disk leaves the chain if another one has room.
//!
//! ```text
//!   leader: an append is refused ──FindRoom──▶ other members ──HasRoom──▶ leader asks for an epoch
//!                                                                         without itself
//! ```
//!
//! If all disks are full, nothing changes: the leader answers reads, and refuses writes. A copy
//! that has left offers to join again when its disk has room.
//!
//! A follower must open its partition again after a refused append. If it cannot leave the chain, that
//! ends the epoch. So it waits longer after each refusal, unless its disk has room again.

use super::{Replica, ReplicaEvent, Report};
use crate::circles::ReplicaObstacle;
use crate::partition::PartitionMessage;
use crate::replication::ReplicaNotice;
use pyralog_model::StoreId;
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
    /// When this leader last asked the other members for room.
    asked_at: Option<Instant>,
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
        self.leave_chain();
    }

    /// The obstacle of a learner that does not offer to join, because its disk is full.
    pub(super) fn lack_of_room(&self) -> Option<ReplicaObstacle> {
        let waits = self.disk_room.refused_at.is_some()
            && self.member.is_learner()
            && self.arguments.store.gauges.is_disk_full();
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

    /// Calls `then` if the disk has room. The disk may hang, so the actor does not wait for it.
    fn if_room(&self, then: impl FnOnce() + Send + 'static) {
        let store = self.arguments.store.clone();
        tokio::spawn(async move {
            if store.has_room().await {
                then();
            }
        });
    }

    /// Asks the other members for room if this copy leads and its disk is full.
    pub(super) fn look_for_room(&mut self) {
        let interval = self.arguments.circles.timing().election_timeout;
        let was_asked = self.disk_room.asked_at.is_some_and(|at| at.elapsed() < interval);
        if self.leads.is_none() || was_asked || !self.arguments.store.gauges.is_disk_full() {
            return;
        }
        self.disk_room.asked_at = Some(Instant::now());
        for member in self.chain.iter().filter(|store| **store != self.arguments.store_id) {
            self.send_notice(*member, ReplicaNotice::FindRoom);
        }
    }

    pub(super) fn on_notice(&mut self, from: StoreId, notice: ReplicaNotice) {
        match notice {
            ReplicaNotice::FindRoom => {
                let (links, partition) = (self.arguments.links.clone(), self.arguments.log.id());
                self.if_room(move || links.send(from, partition, ReplicaNotice::HasRoom.into()));
            }
            ReplicaNotice::HasRoom => {
                if self.leads.is_some() && self.arguments.store.gauges.is_disk_full() {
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

    /// Tells the controller that this learner lacks little, unless its disk is full, the node is
    /// about to stop, or the copy is about to be rebuilt.
    pub(super) fn offer_to_join(&self) {
        let (circles, partition) = (self.arguments.circles.clone(), self.arguments.log.id());
        let cause = circles.rebuild_cause(partition);
        let is_rebuilt = cause.is_some_and(|cause| circles.can_rebuild(partition, &cause));
        match self.disk_room.refused_at {
            _ if circles.is_leaving() || is_rebuilt => {}
            None => circles.report(partition, Report::IsNear),
            Some(at) if at.elapsed() < REFUSAL_PAUSE => {}
            Some(_) => self.if_room(move || circles.report(partition, Report::IsNear)),
        }
    }
}
