//! Groups whose members never change. Nobody founds them.

use super::TIMEOUT;
use super::cluster::TestCluster;
use crate::raft_types::Vote;
use crate::{GroupKnowledge, ReplicaAdmission};

#[pyralog_scheduler::test]
fn two_replicas_start_a_group_whose_first_candidate_has_died() {
    for dead in 0..3 {
        let mut cluster = TestCluster::new(3, 7, None);
        let members = cluster.members();
        // The two replicas learn its vote before they have any of its entries.
        let known = GroupKnowledge::new(Vote::new(1, members[dead].replica()), None, None);
        cluster.nodes.iter_mut().for_each(|node| node.fixed_members = Some(members.clone()));
        for at in (0..3).filter(|at| *at != dead) {
            cluster.nodes[at].start(false);
            let group = cluster.nodes[at].group();
            cluster.clients.block_on(group.learn(known, TIMEOUT));
            group.admit(ReplicaAdmission::NothingLost);
        }
        cluster.propose(1);
        cluster.nodes[dead].start(true);
        assert_eq!(cluster.settle(), [1]);
    }
}
