//! Whether the replicas of this node are in sync, and why not.

use super::ClusterView;
use crate::view::LEADER_CHECK_INTERVAL;
use pyralog_directory::Directory;
use pyralog_model::{NodeNumber, PartitionId};
use pyralog_partition::is_replicated;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a node waits for partitions that have no leader. They may need nodes that start later.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(10);

/// How far a partition of a node that starts has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartProgress {
    Done,
    /// Other nodes serve the partition, and this node's replica is not in sync.
    CatchingUp,
    Leaderless,
}

impl ClusterView {
    /// Waits until this node serves its partitions, and its replicas are in sync. Before that, it could
    /// not take over when the next node of a rolling restart stops. There is no time limit, except for
    /// partitions without a leader. Replicas that are moving here do not count. Nor do those on a full
    /// disk, because the request that frees it may reach only a ready node.
    pub async fn wait_until_all_served(&self) {
        let (mut fewest, mut progressed_at) = (usize::MAX, Instant::now());
        loop {
            let (began, directory, here) = (Instant::now(), self.hub.directory(), self.node());
            let progress = |(id, _)| self.start_progress(&directory, here, id);
            let mut waiting: Vec<_> = directory.partitions_of(here).map(progress).collect();
            waiting.retain(|progress| *progress != StartProgress::Done);
            if waiting.len() < fewest || waiting.contains(&StartProgress::CatchingUp) {
                (fewest, progressed_at) = (waiting.len().min(fewest), began);
            }
            if waiting.is_empty() {
                return;
            } else if progressed_at.elapsed() >= LEADERLESS_TIMEOUT {
                if !self.is_cut_off(&directory, here).await {
                    return;
                }
                progressed_at = Instant::now();
            }
            // A look at thousands of partitions takes time that their start needs.
            sleep(LEADER_CHECK_INTERVAL.max(began.elapsed() * 10)).await;
        }
    }

    /// True if a partition waits for a node that runs. That node may serve it without this one.
    async fn is_cut_off(&self, directory: &Directory, here: NodeNumber) -> bool {
        let unreached = self.pharaoh.pyramids_cut_off().await;
        directory.partitions_of(here).any(|(id, placement)| {
            placement.replicas.iter().any(|node| unreached.contains(node))
                && self.start_progress(directory, here, id) != StartProgress::Done
        })
    }

    fn start_progress(
        &self,
        directory: &Directory,
        here: NodeNumber,
        id: PartitionId,
    ) -> StartProgress {
        let Some(circles) = self.circles.as_ref().filter(|_| is_replicated(directory, id)) else {
            let is_done =
                self.leads(id) || self.is_damaged(id) || directory.log_restore(id.log).is_some();
            return if is_done { StartProgress::Done } else { StartProgress::Leaderless };
        };
        let leader = self.partition_copies(id).and_then(|copies| copies.leader);
        let is_moving_here =
            directory.partition_move(id).is_some_and(|to| !to.from.contains(&here));
        if self.leads(id)
            || is_moving_here
            || circles.lacks_space(id)
            || circles.is_in_sync(id) && leader.is_some_and(|node| node != here)
        {
            StartProgress::Done
        } else if leader.is_some_and(|node| node != here) || circles.is_receiving_table(id) {
            StartProgress::CatchingUp
        } else {
            StartProgress::Leaderless
        }
    }

    /// Why this node's replica of a partition makes no progress, or delays the other replicas. The text
    /// follows the name of the node: "node p2: its disk has not answered for 12 s".
    pub fn obstacle(&self, id: PartitionId) -> Option<String> {
        if self.hub.directory().log_restore(id.log).is_some() {
            return Some("its copy is being restored from the bucket".to_owned());
        }
        let circles = self.circles.as_ref().filter(|_| is_replicated(&self.hub.directory(), id))?;
        circles.obstacle(id)
    }

    /// True if the data directory of this node was ever restored.
    pub fn has_skipped_boots(&self) -> bool {
        self.circles.as_ref().is_some_and(|circles| circles.has_skipped_boots())
    }

    /// For how long the disk of this node has not answered, if it hangs.
    pub fn disk_hang(&self) -> Option<Duration> {
        self.circles.as_ref()?.disk_hang()
    }

    /// True if this node's replica has acknowledged records that the leader lacks. Only an operator can
    /// decide which of the two logs counts.
    pub fn is_ahead_of_leader(&self, id: PartitionId) -> bool {
        self.circles.as_ref().is_some_and(|circles| circles.is_ahead_of_leader(id))
    }

    /// Waits until this node serves the partition or follows its leader, or has found it damaged.
    pub async fn wait_until_served(&self, partition: PartitionId) {
        let mut changes = self.registry.watch();
        while !self.runs(partition) && !self.is_damaged(partition) {
            // The registry does not change when another node becomes the leader.
            let _ = timeout(LEADER_CHECK_INTERVAL, changes.changed()).await;
        }
    }

    /// True if this node serves the partition, or follows the node that does.
    fn runs(&self, partition: PartitionId) -> bool {
        let follows = self.served_elsewhere(partition).is_some();
        self.registry.get(partition).is_some() || (follows && self.registry.has_copy(partition))
    }
}
