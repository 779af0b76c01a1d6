//! Adding and removing members, and the admission of a replica.

use super::cluster::TestCluster;
use super::*;
use crate::mutation::RaftMutation;
use crate::{RaftGroupError, RaftRole, ReplicaAdmission};

/// A group of the first nodes. The other nodes run and are no members.
fn cluster_with_group(nodes: u64, founders: usize, mutation: Option<RaftMutation>) -> TestCluster {
    let mut cluster = TestCluster::new(nodes, 5, mutation);
    cluster.bootstrap_with(founders);
    cluster
}

#[pyralog_scheduler::test]
fn members_are_added_and_removed() {
    let cluster = cluster_with_group(3, 1, None);
    for command in 0..200 {
        cluster.propose(command);
    }
    for newcomer in [1, 2] {
        let (leader, member) = (cluster.leader(), cluster.nodes[newcomer].member.clone());
        assert!(cluster.state(newcomer).pristine);
        let group = cluster.nodes[leader].group();
        cluster.clients.block_on(group.add_member(member.clone(), TIMEOUT)).unwrap();
        // Adding a member twice changes nothing.
        cluster.clients.block_on(group.add_member(member, TIMEOUT)).unwrap();
        let voters = cluster.state(leader).members.iter().filter(|member| member.voter).count();
        assert_eq!(voters, newcomer + 1);
    }
    assert_eq!(cluster.settle().len(), 200);

    let (leader, gone) = (cluster.leader(), 2);
    let group = cluster.nodes[leader].group();
    assert_ne!(leader, gone, "the first leader still leads");
    cluster
        .clients
        .block_on(group.remove_member(cluster.nodes[gone].member.store, TIMEOUT))
        .unwrap();
    let term = cluster.state(leader).term;
    cluster.propose(200);
    cluster.wait_until("it takes no part any more", || cluster.state(gone).role == RaftRole::Away);
    assert_eq!(cluster.state(leader).term, term, "the removed member starts no election");

    // A removed member can be added again.
    cluster.wait_until("it is a member again", || {
        let (group, member) =
            (cluster.nodes[cluster.leader()].group(), &cluster.nodes[gone].member);
        cluster.clients.block_on(group.add_member(member.clone(), TIMEOUT)).is_ok()
    });
    assert_eq!(cluster.settle().len(), 201);
}

#[pyralog_scheduler::test]
fn a_leader_gives_up_its_leadership_before_it_is_removed() {
    let cluster = cluster_with_group(3, 3, None);
    let old = cluster.leader();
    let store = cluster.nodes[old].member.store;
    let removed =
        cluster.clients.block_on(cluster.nodes[old].group().remove_member(store, TIMEOUT));
    let Err(RaftGroupError::NotLeader { leader: Some(next) }) = removed else {
        panic!("{removed:?}");
    };
    let next = cluster.nodes.iter().find(|node| node.member == next).unwrap();
    cluster.clients.block_on(next.group().remove_member(store, TIMEOUT)).unwrap();
    assert_eq!(next.group().state().members.len(), 2);
    cluster.propose(1);
}

#[pyralog_scheduler::test]
fn the_last_voter_cannot_be_removed() {
    let cluster = cluster_with_group(1, 1, None);
    let store = cluster.nodes[0].member.store;
    let removed = cluster.clients.block_on(cluster.nodes[0].group().remove_member(store, TIMEOUT));
    assert!(matches!(removed, Err(RaftGroupError::NotDone(_))), "{removed:?}");
}

/// Restarts three replicas and admits only one. Returns whether there is a leader.
fn leads_without_admission(mutation: Option<RaftMutation>) -> bool {
    let mut cluster = cluster_with_group(3, 3, mutation);
    cluster.propose(1);
    cluster.settle();
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for (node, admitted) in cluster.nodes.iter_mut().zip([true, false, false]) {
        node.start(admitted);
    }
    cluster.rest(super::cluster::TIMING.election_timeout * 4);
    let confirmed = |node: &super::node::Node| {
        cluster
            .clients
            .block_on(node.group().confirm_leadership(Duration::from_millis(300)))
            .is_ok()
    };
    let leads = cluster.nodes.iter().any(confirmed);
    if mutation.is_none() {
        let state = cluster.state(1);
        assert_eq!((state.role, state.pristine, state.members.len()), (RaftRole::Away, false, 3));
        cluster.nodes[1].group().admit(ReplicaAdmission::AllAnswered);
        cluster.leader();
    }
    leads
}

#[pyralog_scheduler::test]
fn a_replica_takes_no_part_before_it_is_admitted() {
    assert!(!leads_without_admission(None));
    assert!(leads_without_admission(Some(RaftMutation::AdmissionIgnored)), "not detected");
}
