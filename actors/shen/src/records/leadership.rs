//! The leader of a partition. With several copies it changes while the nodes run.

use super::Records;
use pyralog_bugs::ClusterBug;
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId};
use pyralog_partition::{PartitionRegistry, ServedPartition, min_in_sync};
use std::borrow::Borrow;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// When a node starts or fails, many partitions change together. They are looked at together.
const REGISTRY_SETTLE_TIME: Duration = Duration::from_millis(10);
/// How long a new leader may take until it knows all committed records.
const LEADER_START_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a read waits for a lease. A copy that does not answer is left out sooner.
const LEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a read that waits for a lease looks whether a new epoch has begun.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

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

    /// True if the partition was recovered or restored after its last record was written.
    pub fn is_just_recovered(&self) -> bool {
        self.served().is_ok_and(|served| served.is_just_recovered())
    }

    /// Waits until the leadership is over.
    pub async fn ended(&self) {
        Leadership::wait_until_one_ends(&[self]).await;
    }

    /// Waits until one of these leaderships is over.
    pub async fn wait_until_one_ends(leaderships: &[impl Borrow<Leadership> + Sync]) {
        let Some(first) = leaderships.first() else { return std::future::pending().await };
        let mut changes = first.borrow().registry.watch();
        while leaderships.iter().all(|one| one.borrow().is_current()) {
            if changes.changed().await.is_err() {
                return;
            }
            sleep(REGISTRY_SETTLE_TIME).await;
        }
    }

    pub(crate) fn served(&self) -> Result<Arc<ServedPartition>, ApiError> {
        let present = self.registry.get(self.id);
        let same = present.filter(|present| Arc::as_ptr(present) == self.partition.as_ptr());
        same.ok_or_else(|| {
            let message = "this node no longer leads the partition; another node does, or will";
            ApiError::new(ErrorCode::Elsewhere, message)
        })
    }
}

impl Records {
    /// The present leadership of this node.
    ///
    /// # Errors
    /// This node does not lead the partition.
    pub fn leadership(&self, id: PartitionId) -> Result<Leadership, ApiError> {
        Ok(self.leadership_of(id, &self.view.served(id)?))
    }

    /// Changes when this node begins or ceases to lead a partition, when one is recovered, and at some other times.
    pub fn watch_leaders(&self) -> watch::Receiver<u64> {
        self.view.registry.watch()
    }

    fn leadership_of(&self, id: PartitionId, partition: &Arc<ServedPartition>) -> Leadership {
        Leadership {
            id,
            partition: Arc::downgrade(partition),
            registry: self.view.registry.clone(),
        }
    }

    /// Waits until this node leads the partition and knows all of its committed records.
    pub async fn wait_until_led(&self, id: PartitionId) -> Leadership {
        let mut changes = self.view.registry.watch();
        loop {
            if let Some(partition) = self.view.registry.get(id) {
                return self.leadership_of(id, &partition);
            }
            changes.changed().await.expect("this façade has the sender");
        }
    }

    /// If this node was just chosen as the leader, waits until it serves the partition. This
    /// saves the producer an error and a metadata request.
    pub(super) async fn wait_until_leader_serves(&self, id: PartitionId) {
        if self.view.leads(id) {
            return;
        }
        let is_chosen = || {
            let copies = self.view.partition_copies(id).filter(|copies| copies.nodes.len() > 1);
            copies.is_some_and(|copies| copies.leader == Some(self.view.node()))
        };
        let mut changes = self.view.registry.watch();
        let served = async {
            while !self.view.leads(id) && is_chosen() && changes.changed().await.is_ok() {}
        };
        // After that, the client gets a retryable error.
        let _ = timeout(LEADER_START_TIMEOUT, served).await;
    }

    /// Refuses records that must be on all copies while too few of these are in sync. The chain of the
    /// last epoch counts, so writes wait while the next one is prepared.
    ///
    /// # Errors
    /// `not-enough-replicas`.
    pub(super) fn check_in_sync(&self, served: &ServedPartition) -> Result<(), ApiError> {
        if !served.is_replicated() {
            return Ok(());
        }
        let (directory, id) = (self.view.hub.directory(), served.log.id());
        let (in_sync, wanted) = (served.in_sync(), min_in_sync(&directory, id));
        let refuses_move =
            ClusterBug::MoveRefusesWrites.is_planted() && directory.partition_move(id).is_some();
        if in_sync >= wanted && !refuses_move {
            return Ok(());
        }
        let copies = directory.placement(id).map_or(0, |placement| placement.replicas.len());
        let message = format!(
            "{in_sync} of {copies} copies are in sync, and min.insync.replicas is {wanted}; nothing \
             was stored. `pyralog status` names the missing copies"
        );
        Err(ApiError::new(ErrorCode::NotEnoughReplicas, message))
    }

    /// Confirms that this node has every record that was acknowledged with `acks=all` before the call.
    /// A node that was paused or disconnected may not know yet that another one has taken over. Under
    /// a lease this returns at once.
    ///
    /// # Errors
    /// This node does not lead the partition, or the other copies do not confirm it.
    pub async fn confirm_leadership(&self, id: PartitionId) -> Result<(), ApiError> {
        self.confirmed(id, self.read_start()).await.map(drop)
    }

    /// Like `confirm_leadership`, for what was derived from the records under this leadership.
    ///
    /// # Errors
    /// `elsewhere` if it is over.
    pub(crate) async fn confirm(&self, leadership: &Leadership) -> Result<(), ApiError> {
        self.confirm_leadership(leadership.id).await?;
        leadership.served().map(drop)
    }

    /// The time at which a read begins.
    pub(crate) fn read_start(&self) -> MonotonicTime {
        self.view.circles.as_ref().map(|circles| circles.now()).unwrap_or_default()
    }

    /// The partition, once it is certain to have all records that were acknowledged before `began`.
    pub(crate) async fn confirmed(
        &self,
        id: PartitionId,
        began: MonotonicTime,
    ) -> Result<Arc<ServedPartition>, ApiError> {
        let mut renewals = None;
        loop {
            let served = self.view.served(id)?;
            let circles = self.view.circles.as_ref().filter(|_| served.is_replicated());
            let Some(circles) = circles.filter(|_| !ClusterBug::ReadsWithoutLease.is_planted())
            else {
                return Ok(served);
            };
            if circles.has_lease(id, served.appender.epoch(), began) {
                return Ok(served);
            }
            if circles.now().since(began) >= LEASE_TIMEOUT {
                let message = "the other copies do not confirm that this node leads the partition";
                return Err(ApiError::new(ErrorCode::Elsewhere, message));
            }
            let renewals = renewals.get_or_insert_with(|| circles.watch_leases());
            let _ = timeout(LEASE_CHECK_INTERVAL, renewals.changed()).await;
        }
    }

    /// True if a record may have this offset, which is above the high watermark of this node. A
    /// client that is told otherwise gives up its position, and loses or repeats records.
    pub async fn may_have_offset(&self, id: PartitionId, offset: Offset) -> bool {
        let is_stored =
            || self.view.served(id).ok().is_none_or(|served| offset <= served.log.end());
        is_stored() || !self.is_leader_confirmed(id).await || is_stored()
    }

    /// True if [`confirm_leadership`](Records::confirm_leadership) succeeds.
    pub async fn is_leader_confirmed(&self, id: PartitionId) -> bool {
        if ClusterBug::OutOfRangeNeedsAllNodes.is_planted() && !self.view.pyramids_down().is_empty()
        {
            return false;
        }
        self.confirm_leadership(id).await.is_ok()
    }
}
