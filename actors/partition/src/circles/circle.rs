//! What the tasks of one circle share.

use super::calls::{ProposeRequest, ProposeResponse};
use super::leases::CircleLeases;
use super::links::StoreLinks;
use super::reports::{MemberReport, ReportQueue};
use super::table::LatestTable;
use pyralog_consensus::{RaftGroup, RaftGroupError, RaftGroupId, RaftGroupState, RaftMember};
use pyralog_env::MonotonicTime;
use pyralog_model::{PartitionId, StoreId};
use pyralog_ouroboros::{CircleNumber, EpochObstacle, TableCommand};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// How long a command may take.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The stores that hold the same partitions, and their replicated table.
pub(super) struct Circle {
    pub(super) number: CircleNumber,
    /// In ascending order.
    pub(super) stores: Vec<StoreId>,
    /// The store of this node.
    pub(super) store: StoreId,
    pub(super) group: RaftGroup,
    pub(super) table: LatestTable,
    /// Reports of the members on this node, for the leader.
    pub(super) outbox: ReportQueue,
    /// Reports of all members, if this node leads.
    pub(super) inbox: ReportQueue,
    pub(super) leases: CircleLeases,
    pub(super) started_at: MonotonicTime,
    /// Set if this process has found that the store had lost votes of the circle.
    pub(super) has_lost_votes: OnceLock<()>,
    /// When this process found that all stores were restored from backups.
    pub(super) restored_together_at: OnceLock<MonotonicTime>,
    /// What the controller on this node waits for.
    epoch_obstacles: Mutex<BTreeMap<PartitionId, EpochObstacle>>,
    links: StoreLinks,
    /// This node has lost the other ones.
    is_isolated: AtomicBool,
}

impl Circle {
    pub(super) fn new(
        stores: &[StoreId],
        store: StoreId,
        links: StoreLinks,
        now: MonotonicTime,
    ) -> Circle {
        let mut stores = stores.to_vec();
        stores.sort_unstable();
        let number = CircleNumber::of(&stores);
        // The addresses of the members come from the directory.
        let members = stores.iter().copied().map(member).collect();
        Circle {
            number,
            leases: CircleLeases::new(&stores, now),
            started_at: now,
            has_lost_votes: OnceLock::new(),
            restored_together_at: OnceLock::new(),
            stores,
            store,
            group: RaftGroup::with_fixed_members(RaftGroupId(number.0), members),
            table: LatestTable::default(),
            outbox: ReportQueue::default(),
            inbox: ReportQueue::default(),
            epoch_obstacles: Mutex::default(),
            links,
            is_isolated: AtomicBool::new(false),
        }
    }

    /// Returns the previous value.
    pub(super) fn set_isolated(&self, is_isolated: bool) -> bool {
        self.is_isolated.swap(is_isolated, Ordering::AcqRel)
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.is_isolated.load(Ordering::Acquire)
    }

    pub(super) fn epoch_obstacles(&self) -> MutexGuard<'_, BTreeMap<PartitionId, EpochObstacle>> {
        self.epoch_obstacles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn me(&self) -> RaftMember {
        member(self.store)
    }

    /// True if this store only votes in the circle, and has none of its partitions.
    pub(super) fn is_witness(&self) -> bool {
        !self.stores.contains(&self.store)
    }

    /// The other stores with replicas.
    pub(super) fn others(&self) -> impl Iterator<Item = StoreId> {
        self.stores.iter().copied().filter(|store| *store != self.store)
    }

    /// True if this node leads and has applied all earlier commands.
    pub(super) fn leads(&self) -> bool {
        self.group.state().ready
    }

    /// Takes reports of members if this node leads. Otherwise returns false.
    pub(super) fn receive_reports(&self, reports: impl IntoIterator<Item = MemberReport>) -> bool {
        let leads = self.leads();
        if leads {
            self.inbox.extend(reports);
        }
        leads
    }

    /// Waits for the answer of the leader. `None` if another one leads before that: the old one may be
    /// frozen or disconnected.
    pub(super) async fn while_leader<T>(
        &self,
        leader: StoreId,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let mut states = self.group.watch();
        let is_replaced = |state: &RaftGroupState| leader_of(state) != Some(leader);
        tokio::select! {
            answer = answer => Some(answer),
            _ = states.wait_for(is_replaced) => None,
        }
    }

    /// Commits a command through the leader. Every command may be repeated.
    ///
    /// # Errors
    /// Why it is not known to be applied, or was refused.
    pub(super) async fn propose(&self, command: &TableCommand) -> Result<(), String> {
        let bytes = command.encode();
        let answer = match self.propose_here(bytes.clone()).await {
            Err(RaftGroupError::NotLeader { leader: Some(leader) })
                if leader.store != self.store =>
            {
                let call = ProposeRequest(bytes);
                let reply = self.links.call(leader.store, self.number, call, PROPOSAL_TIMEOUT);
                let reply = self.while_leader(leader.store, reply).await;
                let reply = reply.ok_or("the leader was replaced")?;
                let reply = reply.map_err(|error| error.to_string())?;
                match reply {
                    ProposeResponse::Committed(answer) => answer,
                    ProposeResponse::NotCommitted => {
                        return Err("the other node does not lead the circle".to_owned());
                    }
                }
            }
            proposed => proposed.map_err(|error| error.to_string())?,
        };
        match answer.is_empty() {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&answer).into_owned()),
        }
    }

    /// Answers a proposal of another node.
    pub(super) async fn receive_proposal(&self, request: ProposeRequest) -> ProposeResponse {
        let answer = self.propose_here(request.0).await;
        answer.map_or(ProposeResponse::NotCommitted, ProposeResponse::Committed)
    }

    /// Every command enters the Raft log here. A committed command that cannot be decoded would stop
    /// the circle.
    async fn propose_here(&self, command: Vec<u8>) -> Result<Vec<u8>, RaftGroupError> {
        TableCommand::decode(&command)
            .map_err(|error| RaftGroupError::NotDone(error.to_string()))?;
        self.group.propose(command, PROPOSAL_TIMEOUT).await
    }
}

/// The store that leads the Raft group, as far as this node knows.
pub(super) fn leader_of(state: &RaftGroupState) -> Option<StoreId> {
    state.leader.as_ref().map(|leader| leader.store)
}

pub(super) fn member(store: StoreId) -> RaftMember {
    RaftMember { store, name: String::new(), endpoint: String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_cluster::{Cookie, LinkIdentity, LinkSettings, Links};
    use pyralog_directory::Roles;
    use pyralog_env::{Clock, RealClock, RealEntropy};
    use pyralog_model::{BootNumber, LeaderEpoch};
    use pyralog_pharaoh::DirectoryHub;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_command_that_cannot_be_decoded_is_refused_before_it_reaches_raft() {
        let (store, clock) = (StoreId(1), Arc::new(RealClock::new()));
        let (boot, roles, now) = (BootNumber(1), Roles::BOTH, clock.monotonic());
        let links = Links::new(LinkSettings {
            identity: LinkIdentity { cluster: None, node: None, store, boot, roles },
            cookie: Cookie::from_bytes([1; 32]),
            clock,
            entropy: Arc::new(RealEntropy),
        });
        let links = StoreLinks::new(links, DirectoryHub::not_serving());
        let circle = Circle::new(&[store, StoreId(2)], store, links, now);
        let partitions = vec![(PartitionId::new(1, 1), LeaderEpoch(1)); 30_000];
        let error = circle.propose(&TableCommand::SealPartitions { partitions }).await.unwrap_err();
        assert!(error.contains("the limit is 65536"), "{error}");
    }
}
