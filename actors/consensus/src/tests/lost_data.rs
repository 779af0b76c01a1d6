//! A replica whose disk was restored to an old state and does not show it. The other replicas
//! know what it has lost.

use super::cluster::{TIMING, TestCluster};
use super::node::member;
use super::*;
use crate::election_signals::ElectionSignals;
use crate::messages::{AppendResponse, RaftRequest, RaftRequestBody, RaftResponse};
use crate::mutation::RaftMutation;
use crate::network::PeerNetwork;
use crate::raft_types::LeaderId;
use crate::raft_types::{LogId, Vote};
use crate::{
    GroupKnowledge, PeerUnreachable, RaftGroupId, RaftMember, RaftRole, RaftTransport,
    ReplicaAdmission,
};
use futures::future::BoxFuture;
use openraft::RaftNetworkV2;
use openraft::network::RPCOption;
use openraft::raft::AppendEntriesRequest;
use openraft::raft::VoteRequest;
use openraft::vote::RaftLeaderId;
use pyralog_env::{Disk, RealClock};
use std::sync::Arc;
use tokio::sync::watch;

/// Restores an old version of a node's file while the node is stopped.
fn restore(cluster: &TestCluster, node: usize, old: &[u8]) {
    let (sim, file) = (cluster.nodes[node].sim.clone().unwrap(), &cluster.nodes[node].file);
    sim.remove_file(file).unwrap();
    let made = sim.create(file).unwrap();
    made.write_all_at(old, 0).unwrap();
    made.sync_all().unwrap();
    sim.sync_dir(file.parent().unwrap()).unwrap();
}

/// Three nodes. Two of them committed the last commands, and one of the two has lost them.
struct LostData {
    cluster: TestCluster,
    complete: usize,
    restored: usize,
    /// Was cut off while the others committed the last commands.
    behind: usize,
    /// What was known before the last command.
    earlier: GroupKnowledge,
}

impl LostData {
    fn begin(seed: u64, mutation: Option<RaftMutation>) -> LostData {
        let mut cluster = TestCluster::new(3, seed, mutation);
        cluster.bootstrap();
        cluster.propose(1);
        cluster.settle();
        let complete = cluster.leader();
        let (restored, behind) = ((complete + 1) % 3, (complete + 2) % 3);
        cluster.nodes[restored].kill();
        let file = cluster.nodes[restored].file.clone();
        let old = cluster.nodes[restored].sim.as_ref().unwrap().read_file(&file).unwrap();
        cluster.nodes[restored].start(true);
        cluster.settle();
        let members = cluster.members();
        cluster.network.cut_off(&members[behind], &members);
        cluster.propose(2);
        let earlier = cluster.state(complete).knowledge;
        cluster.propose(3);
        assert_eq!(cluster.leader(), complete, "the leader was not replaced");
        cluster.nodes[restored].kill();
        restore(&cluster, restored, &old);
        cluster.network.repair();
        cluster.network.cut_off(&members[complete], &members);
        LostData { cluster, complete, restored, behind, earlier }
    }

    /// Starts the restored node, tells it `known`, and stops it before it takes part.
    fn tell(&mut self, known: GroupKnowledge) {
        self.cluster.nodes[self.restored].start(false);
        let group = self.cluster.nodes[self.restored].group().clone();
        self.cluster.clients.block_on(group.learn(known, TIMEOUT));
        self.cluster.nodes[self.restored].kill();
    }

    /// Whether the other two nodes elect a leader.
    fn has_leader(&self) -> bool {
        self.cluster.rest(TIMING.election_timeout * 6);
        [self.restored, self.behind].iter().any(|node| {
            let confirmed =
                self.cluster.nodes[*node].group().confirm_leadership(Duration::from_millis(300));
            self.cluster.clients.block_on(confirmed).is_ok()
        })
    }

    fn assert_nothing_lost(self) {
        self.cluster.network.repair();
        assert_eq!(self.cluster.settle(), [1, 2, 3]);
    }
}

/// The restored node is told what was committed, and later less. Then it starts without the node
/// that has all commands.
fn leads_without_committed_entries(mutation: Option<RaftMutation>) -> bool {
    let mut lost_data = LostData::begin(8, mutation);
    lost_data.tell(lost_data.cluster.state(lost_data.complete).knowledge);
    lost_data.tell(lost_data.earlier);
    lost_data.cluster.nodes[lost_data.restored].start(true);
    let leads = lost_data.has_leader();
    if mutation.is_none() {
        lost_data.assert_nothing_lost();
    }
    leads
}

#[pyralog_scheduler::test]
fn a_restored_replica_votes_only_for_candidates_with_all_committed_entries() {
    assert!(!leads_without_committed_entries(None));
    assert!(leads_without_committed_entries(Some(RaftMutation::KnowledgeIgnored)), "not detected");
}

/// All nodes restart. The node with the last command no longer knows that it was committed.
fn leads_without_the_longest_log(mutation: Option<RaftMutation>) -> bool {
    let mut lost_data = LostData::begin(9, mutation);
    let LostData { cluster, complete, restored, .. } = &mut lost_data;
    cluster.nodes[*complete].kill();
    cluster.nodes[*complete].start(false);
    cluster.nodes[*restored].start(false);
    let (known, group) =
        (cluster.state(*complete).knowledge, cluster.nodes[*restored].group().clone());
    cluster.clients.block_on(group.learn(known, TIMEOUT));
    group.admit(ReplicaAdmission::AllAnswered);
    let leads = lost_data.has_leader();
    if mutation.is_none() {
        lost_data.cluster.nodes[lost_data.complete].group().admit(ReplicaAdmission::AllAnswered);
        lost_data.assert_nothing_lost();
    }
    leads
}

#[pyralog_scheduler::test]
fn the_replica_with_the_longest_log_gets_time_to_become_leader() {
    assert!(!leads_without_the_longest_log(None));
    assert!(leads_without_the_longest_log(Some(RaftMutation::KnowledgeIgnored)), "not detected");
}

/// It may have led in terms that it does not know of.
#[pyralog_scheduler::test]
fn a_replica_that_does_not_reach_all_others_starts_with_a_later_term() {
    let mut cluster = TestCluster::new(3, 10, None);
    cluster.bootstrap();
    cluster.propose(1);
    let leader = cluster.leader();
    let (term, back) = (cluster.state(leader).term, (leader + 1) % 3);
    cluster.nodes[back].kill();
    cluster.nodes[back].start(false);
    cluster.nodes[back].group().admit(ReplicaAdmission::SomeUnreachable);
    cluster.wait_until("it has a later term", || cluster.state(back).term >= term + 1_000);
    cluster.propose(2);
    assert_eq!(cluster.settle(), [1, 2]);
}

/// Whether a restarted replica votes in a term that other replicas know to be over.
fn votes_again(mutation: Option<RaftMutation>) -> bool {
    let mut cluster = TestCluster::new(3, 9, mutation);
    cluster.bootstrap();
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes[0].start(false);
    let (me, candidate) = (member(1).replica(), member(2).replica());
    let known = GroupKnowledge::new(Vote::new(60, member(3).replica()), None, None);
    cluster.clients.block_on(cluster.nodes[0].group().learn(known, TIMEOUT));
    cluster.nodes[0].group().admit(ReplicaAdmission::AllAnswered);
    cluster.wait_until("it takes part", || cluster.state(0).role != RaftRole::Away);
    let last_log_id = Some(LogId::new(LeaderId::new(50, candidate), 1_000));
    let body = RaftRequestBody::Vote(VoteRequest::new(Vote::new(55, candidate), last_log_id));
    let request = RaftRequest { group: RaftGroupId::OBELISKS.0, to: me, body }.encode();
    let answer = cluster.clients.block_on(cluster.nodes[0].group().receive(request));
    match RaftResponse::decode(&answer) {
        Ok(RaftResponse::Vote(response)) => response.vote_granted,
        other => panic!("{other:?}"),
    }
}

#[pyralog_scheduler::test]
fn a_restarted_replica_does_not_vote_in_a_term_in_which_it_may_have_voted() {
    assert!(!votes_again(None));
    assert!(votes_again(Some(RaftMutation::KnowledgeIgnored)), "not detected");
}

/// Every peer answers with this higher vote.
struct HigherVote(Vote);

impl RaftTransport for HigherVote {
    fn call(
        &self,
        _: &RaftMember,
        _: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>> {
        let answer = RaftResponse::Append(AppendResponse::HigherVote(self.0)).encode();
        Box::pin(async move { Ok(answer) })
    }

    fn watch_connection(&self, _: &RaftMember) -> watch::Receiver<bool> {
        watch::channel(true).1
    }
}

/// openraft would accept its own later vote, lead in that term again, and give the indexes of
/// the lost entries to new ones.
#[tokio::test]
async fn openraft_does_not_get_a_later_vote_for_the_leader_itself() {
    let vote = |term, leader: &RaftMember| Vote::new_committed(term, leader.replica());
    let (me, other) = (member(1), member(2));
    for (answered, is_lost) in [(vote(7, &me), true), (vote(7, &other), false)] {
        let learned = watch::Sender::default();
        let network = PeerNetwork {
            transport: Arc::new(HigherVote(answered)),
            group: RaftGroupId::OBELISKS.0,
            timing: TIMING,
            signals: ElectionSignals::new(Arc::new(RealClock::new())),
            learned: learned.clone(),
        };
        let request = AppendEntriesRequest {
            vote: vote(4, &me),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let mut client = network.client(other.replica(), &other);
        let result = client.append_entries(request, RPCOption::new(TIMEOUT)).await;
        assert_eq!(result.is_err(), is_lost, "{result:?}");
        assert_eq!(learned.borrow().vote() > vote(4, &me), is_lost);
    }
}
