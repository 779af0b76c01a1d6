//! A copy on a full disk leaves the chain if another one has room.
//!
//! ```text
//!   leader: an append is refused ──FindRoom──▶ other members ──HasRoom──▶ leader asks for an epoch
//!                                                                         without itself
//! ```
//!
//! If all disks are full, nothing changes: the leader answers reads, and refuses writes. A copy
//! that has left offers to join again when its disk has room.

use super::{Replica, Report};
use crate::circles::ReplicaObstacle;
use crate::replication::ReplicaNotice;
use pyralog_model::StoreId;
use std::time::Duration;
use tokio::time::Instant;

/// After a refused append, this copy does not offer to join the chain for so long.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);
/// The wait before a copy is written again after repeated refusals.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// What a copy knows about its disk.
#[derive(Debug, Default)]
pub(super) struct DiskRoom {
    refused_at: Option<Instant>,
    /// After a refused append, the partition is not opened again before this.
    reopen_at: Option<Instant>,
    /// When this leader last asked the other members for room.
    asked_at: Option<Instant>,
}

impl Replica {
    /// An append of this follower was refused.
    pub(super) fn on_append_refused(&mut self, error: String) {
        let now = Instant::now();
        let error = self.refusal.insert(error).as_str();
        let last = self.disk_room.refused_at.replace(now);
        if last.is_some_and(|last| now - last < REFUSAL_PAUSE) {
            self.disk_room.reopen_at = Some(now + REOPEN_INTERVAL);
            return;
        }
        tracing::warn!(partition = %self.arguments.log.id(), error, "a copy cannot be written; retrying");
        self.disk_room.reopen_at = None;
        self.leave_chain();
    }

    /// The obstacle of a learner that does not offer to join, because its disk is full.
    pub(super) fn lack_of_room(&self) -> Option<ReplicaObstacle> {
        let waits = self.disk_room.refused_at.is_some()
            && self.member.is_learner()
            && self.arguments.store.gauges.is_disk_full();
        waits.then(|| ReplicaObstacle::WriteRefused("the disk is full".to_owned()))
    }

    pub(super) fn can_reopen(&self) -> bool {
        self.disk_room.reopen_at.is_none_or(|at| Instant::now() >= at)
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
                let (store, links) = (self.arguments.store.clone(), self.arguments.links.clone());
                let partition = self.arguments.log.id();
                tokio::spawn(async move {
                    if store.has_room().await {
                        links.send(from, partition, ReplicaNotice::HasRoom.into());
                    }
                });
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
            Some(_) => {
                let store = self.arguments.store.clone();
                tokio::spawn(async move {
                    if store.has_room().await {
                        circles.report(partition, Report::IsNear);
                    }
                });
            }
        }
    }
}
