//! Removes replicas that must be rebuilt. They start again empty, and copy the log of the leader.

use super::{CopyKind, ReconcilerMessage, ReconcilerState, WantedPartition};
use crate::circles::RebuildCause;
use pyralog_model::PartitionId;
use ractor::{ActorProcessingErr, ActorRef};
use std::collections::BTreeSet;
use std::io;

impl ReconcilerState {
    /// Returns true while a restore of this store is not complete. Stops the replicas if the store has
    /// got another boot number: their incarnations contain it.
    pub(super) async fn check_restore(&mut self) -> Result<io::Result<bool>, ActorProcessingErr> {
        let Some(circles) = self.circles() else { return Ok(Ok(false)) };
        let is_restoring = circles.check_restore().await;
        let boot = circles.boot();
        if self.boot.replace(boot).is_some_and(|known| known != boot) {
            let replicas = self.running.iter().filter(|(_, kind)| **kind != CopyKind::Single);
            for id in replicas.map(|(id, _)| *id).collect::<Vec<PartitionId>>() {
                self.stop(id).await?;
            }
        }
        Ok(is_restoring)
    }

    pub(super) fn rebuild_cause(&self, wanted: &WantedPartition) -> Option<RebuildCause> {
        self.circles().filter(|_| wanted.is_replicated)?.rebuild_cause(wanted.id)
    }

    /// Takes the next step towards an empty replica. Returns true if the replica is removed.
    pub(super) async fn rebuild(
        &mut self,
        id: PartitionId,
        cause: &RebuildCause,
    ) -> Result<bool, ActorProcessingErr> {
        let Some(circles) = self.circles() else { return Ok(false) };
        if cause.may_run() && !circles.can_rebuild(id, cause) {
            circles.leave_for_rebuild(id);
            return Ok(false);
        }
        if self.running.contains_key(&id) {
            self.stop(id).await?;
        }
        // Only now: until its actor has ended, the replica can join the next epoch.
        if !circles.can_rebuild(id, cause) {
            if !cause.may_run() {
                circles.report_lost_log(id);
            }
            return Ok(false);
        }
        let end = self.arguments.store.partition(id).map(|log| log.end().0);
        let deleted = self.arguments.store.delete_partition(id).await;
        match &deleted {
            Ok(()) => {
                tracing::warn!(partition = %id, end, %cause, "a copy is removed, and copied again from the leader")
            }
            Err(error) => {
                tracing::warn!(partition = %id, %cause, %error, "a copy cannot be removed; retrying")
            }
        }
        Ok(deleted.is_ok())
    }

    /// Lets the next pass start the replicas that were removed.
    pub(super) async fn forget_rebuilt(
        &self,
        removed: &BTreeSet<PartitionId>,
        myself: &ActorRef<ReconcilerMessage>,
    ) {
        let Some(circles) = self.circles().filter(|_| !removed.is_empty()) else { return };
        match circles.forget_rebuilt(removed).await {
            Ok(()) => drop(myself.cast(ReconcilerMessage::Retry)),
            Err(error) => tracing::warn!(%error, "copies cannot be rebuilt yet; retrying"),
        }
    }
}
