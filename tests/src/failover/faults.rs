//! Faults of one Pyramid, its network or its disk, chosen from a seed.

use super::cluster::HealingCluster;
use crate::pyramids::PYRAMIDS;
use crate::rng::SeededRng;
use anyhow::{Context, Result};
use std::fmt;
use std::time::Duration;

/// A fault of one Pyramid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterFault {
    /// SIGKILL. The node starts again after the others have taken over.
    Kill,
    /// SIGKILL. The node starts again at once.
    Restart,
    /// SIGSTOP for this time.
    Pause(Duration),
    /// The node neither receives nor sends packets. This includes those of clients.
    Disconnect,
    /// The node receives nothing.
    LoseReceived,
    /// All packets of the node are lost.
    LoseSent,
    /// The node and one of the others do not reach each other. Clients reach both.
    LoseNeighbour,
    /// The disk is full.
    FullDisk,
    /// SIGKILL, and the disk is lost. A new node on the same host replaces the old one. This needs an
    /// Obelisk.
    EmptyDisk,
}

impl ClusterFault {
    /// All faults.
    pub const ALL: [ClusterFault; 11] = [
        ClusterFault::Kill,
        ClusterFault::Restart,
        ClusterFault::Pause(Duration::from_millis(150)),
        ClusterFault::Pause(Duration::from_millis(750)),
        ClusterFault::Pause(Duration::from_secs(4)),
        ClusterFault::Disconnect,
        ClusterFault::LoseReceived,
        ClusterFault::LoseSent,
        ClusterFault::LoseNeighbour,
        ClusterFault::FullDisk,
        ClusterFault::EmptyDisk,
    ];
}

impl fmt::Display for ClusterFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClusterFault::Kill => f.write_str("killed"),
            ClusterFault::Restart => f.write_str("killed and restarted at once"),
            ClusterFault::Pause(time) => write!(f, "paused for {time:?}"),
            ClusterFault::Disconnect => f.write_str("disconnected"),
            ClusterFault::LoseReceived => f.write_str("receives nothing"),
            ClusterFault::LoseSent => f.write_str("its packets are lost"),
            ClusterFault::LoseNeighbour => f.write_str("disconnected from a neighbour"),
            ClusterFault::FullDisk => f.write_str("full disk"),
            ClusterFault::EmptyDisk => f.write_str("replaced, with an empty disk"),
        }
    }
}

/// The Pyramid that a fault hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultTarget {
    /// The leader of this partition.
    Head(usize),
    /// The Pyramid that comes so many places after the leader of this partition.
    Member(usize, usize),
    /// The Pyramid that leads the Raft group of the three.
    Controller,
}

/// Chooses faults. Each kind comes equally often.
pub fn choose_faults(
    rng: &mut SeededRng,
    (all, count): (&[ClusterFault], usize),
    partitions: usize,
) -> Vec<(ClusterFault, FaultTarget)> {
    let mut kinds = Vec::new();
    let choose = |_| {
        if kinds.is_empty() {
            kinds.extend_from_slice(all);
        }
        let fault = kinds.swap_remove(rng.below(kinds.len()));
        let target = match rng.below(4) {
            0 | 1 => FaultTarget::Head(rng.below(partitions)),
            2 => FaultTarget::Member(rng.below(partitions), 1 + rng.below(PYRAMIDS - 1)),
            _ => FaultTarget::Controller,
        };
        (fault, target)
    };
    (0..count).map(choose).collect()
}

impl FaultTarget {
    /// The number of the Pyramid, by the present metadata.
    pub fn pyramid(self, cluster: &HealingCluster, log: &str) -> Result<usize> {
        let (partition, distance) = match self {
            FaultTarget::Head(partition) => (partition, 0),
            FaultTarget::Member(partition, distance) => (partition, distance),
            FaultTarget::Controller => return cluster.controller(),
        };
        let leaders = cluster.leaders(0, log)?;
        let leader = leaders.get(partition).copied().flatten().context("no leader")?;
        Ok((leader + distance) % PYRAMIDS)
    }
}

impl ClusterFault {
    /// Starts the fault. A pause or a restart is over when this returns.
    pub fn begin(self, cluster: &mut HealingCluster, pyramid: usize) -> Result<()> {
        let host = cluster.host(pyramid);
        match self {
            ClusterFault::Kill | ClusterFault::EmptyDisk => cluster.kill(pyramid),
            ClusterFault::Restart => {
                cluster.kill(pyramid)?;
                cluster.start_again(pyramid)
            }
            ClusterFault::Pause(time) => {
                cluster.freeze(pyramid)?;
                std::thread::sleep(time);
                cluster.thaw(pyramid)
            }
            ClusterFault::Disconnect => {
                cluster.hosts.drop_received(host)?;
                cluster.hosts.drop_sent(host)
            }
            ClusterFault::LoseReceived => cluster.hosts.drop_received(host),
            ClusterFault::LoseSent => cluster.hosts.drop_sent(host),
            ClusterFault::LoseNeighbour => {
                let neighbour = cluster.host((pyramid + 1) % PYRAMIDS);
                cluster.hosts.cut(host, neighbour)?;
                cluster.hosts.cut(neighbour, host)
            }
            ClusterFault::FullDisk => cluster.fill_disk(pyramid),
        }
    }

    /// True if the fault lasts until [`ClusterFault::end`].
    pub fn lasts(self) -> bool {
        !matches!(self, ClusterFault::Restart | ClusterFault::Pause(_))
    }

    /// Ends the fault.
    pub fn end(self, cluster: &mut HealingCluster, pyramid: usize) -> Result<()> {
        match self {
            ClusterFault::Kill => cluster.start_again(pyramid),
            ClusterFault::Restart | ClusterFault::Pause(_) => Ok(()),
            ClusterFault::FullDisk => cluster.free_disk(pyramid),
            ClusterFault::EmptyDisk => cluster.replace(pyramid),
            _ => cluster.hosts.heal(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_comes_equally_often_and_a_seed_repeats_the_run() {
        let choose = |seed| choose_faults(&mut SeededRng::new(seed), (&ClusterFault::ALL, 22), 3);
        for fault in ClusterFault::ALL {
            assert_eq!(choose(7).iter().filter(|(chosen, _)| *chosen == fault).count(), 2);
        }
        assert_eq!(choose(7), choose(7));
        assert_ne!(choose(7), choose(8));
    }
}
