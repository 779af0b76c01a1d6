//! The leader of a partition. With several copies it changes while the nodes run.

use super::{PartitionCopies, Shen};
use crate::circles::complete_copies;
use crate::registry::PartitionRegistry;
use crate::served_partition::ServedPartition;
use futures::future::join_all;
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often a node that waits for a leader looks again. No notice is sent when the leader of a
/// partition of other nodes changes.
pub(super) const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// When a node starts or fails, many partitions change together. They are looked at together.
const REGISTRY_SETTLE_TIME: Duration = Duration::from_millis(10);
/// How long a new leader may take until it knows all committed records.
const LEADER_START_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the other nodes with a copy may take to confirm that this node leads the partition.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(300);

/// The time in which this node leads a partition without interruption. When it is over, it stays
/// over, also if this node leads the partition again later.
#[derive(Debug, Clone)]
pub struct Leadership {
    id: PartitionId,
    /// Each leadership has its own value. The weak reference keeps the address from being reused.
    partition: Weak<ServedPartition>,
    registry: PartitionRegistry,
}

impl Leadership {
    /// False as soon as this node knows that it no longer leads the partition.
    pub fn is_current(&self) -> bool {
        self.served().is_ok()
    }

    /// Waits until the leadership is over.
    pub async fn ended(&self) {
        Leadership::wait_until_one_ends(std::slice::from_ref(self)).await;
    }

    /// Waits until one of these leaderships is over.
    pub async fn wait_until_one_ends(leaderships: &[Leadership]) {
        let Some(first) = leaderships.first() else { return std::future::pending().await };
        let mut changes = first.registry.watch();
        while leaderships.iter().all(Leadership::is_current) {
            if changes.changed().await.is_err() {
                return;
            }
            sleep(REGISTRY_SETTLE_TIME).await;
        }
    }

    pub(super) fn served(&self) -> Result<Arc<ServedPartition>, ApiError> {
        let present = self.registry.get(self.id);
        let same = present.filter(|present| Arc::as_ptr(present) == self.partition.as_ptr());
        same.ok_or_else(|| {
            let message = "this node no longer leads the partition; another node does, or will";
            ApiError::new(ErrorCode::Elsewhere, message)
        })
    }
}

impl Shen {
    /// The present leadership of this node.
    ///
    /// # Errors
    /// This node does not lead the partition.
    pub fn leadership(&self, id: PartitionId) -> Result<Leadership, ApiError> {
        Ok(self.leadership_of(id, &self.served(id)?))
    }

    fn leadership_of(&self, id: PartitionId, partition: &Arc<ServedPartition>) -> Leadership {
        Leadership { id, partition: Arc::downgrade(partition), registry: self.registry.clone() }
    }

    /// Waits until this node leads the partition and knows all of its committed records.
    pub async fn wait_until_led(&self, id: PartitionId) -> Leadership {
        let mut changes = self.registry.watch();
        loop {
            if let Some(partition) = self.registry.get(id) {
                return self.leadership_of(id, &partition);
            }
            changes.changed().await.expect("this façade has the sender");
        }
    }

    /// True if this node leads the partition and serves it.
    pub fn leads(&self, id: PartitionId) -> bool {
        self.registry.get(id).is_some()
    }

    /// If this node was just chosen as the leader, waits until it serves the partition. This
    /// saves the producer an error and a metadata request.
    pub(super) async fn wait_until_leader_serves(&self, id: PartitionId) {
        if self.leads(id) {
            return;
        }
        let is_chosen = || {
            let copies = self.partition_copies(id).filter(|copies| copies.nodes.len() > 1);
            copies.is_some_and(|copies| copies.leader == Some(self.node()))
        };
        let mut changes = self.registry.watch();
        let served =
            async { while !self.leads(id) && is_chosen() && changes.changed().await.is_ok() {} };
        // After that, the client gets a retryable error.
        let _ = timeout(LEADER_START_TIMEOUT, served).await;
    }

    /// Refuses records that must be on all copies while too few of these are in sync. Only the leader
    /// checks this.
    ///
    /// # Errors
    /// `not-enough-replicas`.
    pub(super) fn check_in_sync(&self, id: PartitionId) -> Result<(), ApiError> {
        if !self.leads(id) {
            return Ok(());
        }
        let directory = self.hub.directory();
        let wanted = directory.log_by_number(id.log).map(|log| log.settings.min_in_sync_replicas);
        match wanted {
            None | Some(..=1) => Ok(()),
            Some(wanted) => {
                let wanted = usize::from(wanted).min(complete_copies(&directory, id));
                let copies = self.partition_copies(id);
                copies.map_or(Ok(()), |copies| check_in_sync(&copies, wanted))
            }
        }
    }

    /// True if a record may have this offset, which is above the high watermark of this node. A
    /// client that is told otherwise gives up its position, and loses or repeats records.
    pub async fn may_have_offset(&self, id: PartitionId, offset: Offset) -> bool {
        match self.served(id) {
            Ok(served) => offset <= served.log.end() || !self.is_leader_confirmed(id).await,
            Err(_) => true,
        }
    }

    /// Asks all other nodes with a copy whether this node leads the partition. A node that was
    /// paused or disconnected may not know yet that another one has taken over, and lacks its
    /// records. False if a node does not answer.
    pub async fn is_leader_confirmed(&self, id: PartitionId) -> bool {
        let Some(copies) = self.partition_copies(id) else { return false };
        let (here, down) = (self.node(), self.pyramids_down());
        let others: Vec<_> = copies.nodes.into_iter().filter(|node| *node != here).collect();
        if others.iter().any(|node| down.contains(node)) {
            return false;
        }
        let confirmations = others.into_iter().map(|node| async move {
            match self.peer(node) {
                Ok(peer) => peer.knows_other_leader(id).await,
                Err(_) => false,
            }
        });
        let confirmations = timeout(CONFIRMATION_TIMEOUT, join_all(confirmations)).await;
        confirmations.is_ok_and(|all| all.into_iter().all(|is_confirmed| is_confirmed))
    }
}

fn check_in_sync(copies: &PartitionCopies, wanted: usize) -> Result<(), ApiError> {
    let (in_sync, wanted) = (copies.in_sync.len(), wanted.min(copies.nodes.len()));
    if in_sync >= wanted {
        return Ok(());
    }
    let message = format!(
        "{in_sync} of {} copies are in sync, and min.insync.replicas is {wanted}; nothing was \
         stored",
        copies.nodes.len()
    );
    Err(ApiError::new(ErrorCode::NotEnoughReplicas, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::NodeNumber;

    #[test]
    fn too_few_copies_in_sync_are_refused() {
        let nodes = |count| (1..=count).map(NodeNumber).collect::<Vec<_>>();
        for (all, in_sync, wanted, is_accepted) in
            [(3, 3, 3, true), (3, 2, 2, true), (3, 1, 2, false), (3, 0, 1, false), (1, 1, 2, true)]
        {
            let (nodes, in_sync) = (nodes(all), nodes(in_sync));
            let copies = PartitionCopies { nodes, leader: None, epoch: None, in_sync };
            let checked = check_in_sync(&copies, wanted).map_err(|error| error.code);
            let expect = if is_accepted { Ok(()) } else { Err(ErrorCode::NotEnoughReplicas) };
            assert_eq!(checked, expect, "{copies:?}");
        }
    }
}
