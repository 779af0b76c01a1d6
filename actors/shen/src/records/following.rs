//! Follows the last stable offsets of partitions, wherever their leaders are.

use super::Records;
use super::all_nodes::PartitionHost;
use super::failover::{FAILOVER_TIMEOUT, RETRY_INTERVAL};
use super::leadership::Leadership;
use futures::future::{join_all, select_all};
use pyralog_model::{ApiError, NodeNumber, Offset, PartitionId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How long a request for new records waits.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(30);

/// A partition and the sender of its last stable offset.
type FollowedPartition = (PartitionId, watch::Sender<Offset>);

impl Records {
    /// Receivers that are notified when the last stable offsets of these partitions pass the given
    /// offsets. They go on when another copy takes over. If a partition or its node stops, the
    /// sender is dropped.
    pub fn watch_all(
        &self,
        partitions: &[(PartitionId, Offset)],
    ) -> Result<Vec<watch::Receiver<Offset>>, ApiError> {
        let mut receivers = Vec::with_capacity(partitions.len());
        let mut followed = Vec::new();
        for (id, known) in partitions {
            if let Err(error) = self.host(*id)
                && !self.is_failover(*id, &error)
            {
                return Err(error);
            }
            let (sender, receiver) = watch::channel(*known);
            receivers.push(receiver);
            followed.push((*id, sender));
        }
        self.follow(followed, None);
        Ok(receivers)
    }

    /// Starts a task for each node that leads some of the partitions. `failing_since` is the time of
    /// the first failure after the last response.
    fn follow(&self, partitions: Vec<FollowedPartition>, failing_since: Option<Instant>) {
        let mut hosts: BTreeMap<Option<NodeNumber>, Vec<FollowedPartition>> = BTreeMap::new();
        for followed in partitions {
            let node = match self.host(followed.0) {
                Ok(PartitionHost::Peer(node)) => Some(node),
                // While there is no leader, the first request fails and is repeated.
                Ok(PartitionHost::Here(_)) | Err(_) => None,
            };
            hosts.entry(node).or_default().push(followed);
        }
        for (node, partitions) in hosts {
            let following = self.clone().follow_on(node, partitions, failing_since);
            match self.view.peers() {
                Some(peers) => drop(peers.runtime().spawn(following)),
                None => drop(tokio::spawn(following)),
            }
        }
    }

    /// Sends the last stable offsets of partitions that one node leads, until the receivers are gone.
    /// `node` is `None` for this node.
    async fn follow_on(
        self,
        node: Option<NodeNumber>,
        mut partitions: Vec<FollowedPartition>,
        mut failing_since: Option<Instant>,
    ) {
        loop {
            partitions.retain(|(_, sender)| !sender.is_closed());
            let Some((first, _)) = partitions.first() else { return };
            let known = partitions.iter().map(|(id, sender)| (*id, *sender.borrow())).collect();
            let all_closed = join_all(partitions.iter().map(|(_, sender)| sender.closed()));
            let stable_ends = async {
                match node {
                    None => self.wait_for_records(known).await,
                    Some(node) => {
                        let peer = self.view.peer(node)?;
                        self.while_leader(*first, node, peer.wait_for_records(known)).await
                    }
                }
            };
            let error = tokio::select! {
                _ = all_closed => return,
                stable_ends = stable_ends => match stable_ends {
                    Ok(stable_ends) => {
                        send_all(&partitions, stable_ends);
                        failing_since = None;
                        continue;
                    }
                    Err(error) => error,
                },
            };
            // The other receivers learn the error when they ask for the partition.
            partitions.retain(|(id, _)| self.is_failover(*id, &error));
            let since = *failing_since.get_or_insert_with(Instant::now);
            if partitions.is_empty() || since.elapsed() > FAILOVER_TIMEOUT {
                return;
            }
            sleep(RETRY_INTERVAL).await;
            return self.follow(partitions, failing_since);
        }
    }

    /// Waits until one of these partitions of this node has a record at its offset, or a while has
    /// passed. Returns the last stable offsets, in the order of `ends`.
    ///
    /// # Errors
    /// This node does not lead one of the partitions, or has ceased to lead it.
    pub(crate) async fn wait_for_records(
        &self,
        ends: Vec<(PartitionId, Offset)>,
    ) -> Result<Vec<Offset>, ApiError> {
        let leaderships = ends.iter().map(|(id, _)| self.leadership(*id));
        let leaderships = leaderships.collect::<Result<Vec<_>, _>>()?;
        let served = leaderships.iter().map(Leadership::served).collect::<Result<Vec<_>, _>>()?;
        let changes = served.iter().zip(&ends).map(|(served, (_, end))| {
            Box::pin(async move {
                // The last stable offset moves only together with the high watermark.
                let mut high_watermark = served.watch_high_watermark();
                while served.log.stable_end() <= *end {
                    high_watermark.changed().await?;
                }
                Ok::<(), watch::error::RecvError>(())
            })
        });
        let is_lost = tokio::select! {
            changed = timeout(RECORDS_TIMEOUT, select_all(changes)) => {
                matches!(changed, Ok((Err(_), ..)))
            }
            () = Leadership::wait_until_one_ends(&leaderships) => true,
        };
        match is_lost {
            true => Err(ApiError::unavailable("the partition")),
            false => Ok(served.iter().map(|served| served.log.stable_end()).collect()),
        }
    }
}

fn send_all(partitions: &[FollowedPartition], stable_ends: Vec<Offset>) {
    for ((_, sender), stable) in partitions.iter().zip(stable_ends) {
        sender.send_if_modified(|known| {
            let moves = stable > *known;
            *known = stable.max(*known);
            moves
        });
    }
}
