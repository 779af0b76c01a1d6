//! Leaders that are replaced, and replicas that must not replace a leader.

use super::cluster::{TIMING, TestCluster};
use super::*;
use crate::RaftGroupError;
use crate::mutation::RaftMutation;

#[pyralog_scheduler::test]
fn a_replaced_leader_refuses_a_command_that_only_its_log_had() {
    let mut cluster = TestCluster::new(3, 3, None);
    cluster.bootstrap();
    cluster.propose(1);
    let old = cluster.leader();
    let members = cluster.members();
    cluster.network.cut_off(&members[old], &members);
    let group = cluster.nodes[old].group().clone();
    let command = 2u64.to_le_bytes().to_vec();
    let proposed = cluster.clients.spawn(async move { group.propose(command, TIMEOUT).await });
    cluster.wait_until("another replica leads", || {
        (0..3).any(|node| node != old && cluster.state(node).ready)
    });
    cluster.network.repair();
    let result = cluster.clients.block_on(proposed).unwrap();
    assert!(matches!(result, Err(RaftGroupError::NotLeader { .. })), "{result:?}");
    cluster.propose(3);
    assert_eq!(cluster.settle(), [1, 3]);
}

/// Asks a leader to confirm its leadership after it was cut off and while it is replaced.
fn confirm_replaced_leader(mutation: Option<RaftMutation>) -> Result<u64, RaftGroupError> {
    let mut cluster = TestCluster::new(3, 4, mutation);
    cluster.bootstrap();
    let old = cluster.leader();
    let members = cluster.members();
    cluster.network.cut_off(&members[old], &members);
    let group = cluster.nodes[old].group().clone();
    let confirmed = cluster.clients.spawn(async move { group.confirm_leadership(TIMEOUT).await });
    cluster.wait_until("another replica leads", || {
        (0..3).any(|node| node != old && cluster.state(node).ready)
    });
    cluster.clients.block_on(confirmed).unwrap()
}

#[pyralog_scheduler::test]
fn a_leader_that_is_cut_off_does_not_confirm_its_leadership() {
    let confirmed = confirm_replaced_leader(None);
    assert!(matches!(confirmed, Err(RaftGroupError::NotDone(_))), "{confirmed:?}");
    confirm_replaced_leader(Some(RaftMutation::LeadershipNotConfirmed)).expect("not detected");
}

/// Counts the terms while one follower receives nothing, and after it receives messages again.
fn terms_with_an_isolated_follower(mutation: Option<RaftMutation>) -> u64 {
    let mut cluster = TestCluster::new(3, 5, mutation);
    cluster.bootstrap();
    let leader = cluster.leader();
    let isolated = (leader + 1) % 3;
    let before = cluster.state(leader).term;
    let members = cluster.members();
    cluster.network.drop_messages_to(&members[isolated], &members);
    // Long enough for several elections, and then for one after the network is repaired.
    cluster.rest(TIMING.election_timeout * 5);
    cluster.network.repair();
    cluster.rest(TIMING.election_timeout * 2);
    cluster.state(cluster.leader()).term - before
}

#[pyralog_scheduler::test]
fn a_follower_that_receives_nothing_does_not_replace_the_leader() {
    assert_eq!(terms_with_an_isolated_follower(None), 0);
    assert_ne!(
        terms_with_an_isolated_follower(Some(RaftMutation::PreVoteIgnored)),
        0,
        "not detected"
    );
}

/// The other replicas receive its heartbeats, but it does not receive their answers.
#[pyralog_scheduler::test]
fn a_leader_that_receives_nothing_is_replaced() {
    let mut cluster = TestCluster::new(3, 6, None);
    cluster.bootstrap();
    let isolated = cluster.leader();
    let members = cluster.members();
    cluster.network.drop_messages_to(&members[isolated], &members);
    cluster.wait_until("another replica leads", || {
        (0..3).any(|node| node != isolated && cluster.state(node).ready)
    });
    assert!(
        cluster.state(isolated).quorum_lost && !cluster.state(isolated).ready,
        "the leader notices it"
    );
}

/// Only this leader has the last command, so no other replica can be elected.
#[pyralog_scheduler::test]
fn a_leader_that_lost_its_quorum_leads_on_when_replicas_return() {
    let mut cluster = TestCluster::new(3, 7, None);
    cluster.bootstrap();
    cluster.propose(1);
    let leader = cluster.leader();
    (0..3).filter(|node| *node != leader).for_each(|node| cluster.nodes[node].kill());
    let group = cluster.nodes[leader].group().clone();
    let command = 2u64.to_le_bytes().to_vec();
    let proposed = cluster.clients.spawn(async move { group.propose(command, TIMEOUT).await });
    cluster.wait_until("the leader has lost its quorum", || cluster.state(leader).quorum_lost);
    let term = cluster.state(leader).term;
    cluster.nodes[(leader + 1) % 3].start(true);
    cluster.clients.block_on(proposed).unwrap().expect("it has a majority again");
    assert_eq!((cluster.leader(), cluster.state(leader).term), (leader, term));
    assert_eq!(cluster.settle(), [1, 2]);
}

#[pyralog_scheduler::test]
fn five_replicas_work_without_two_of_them() {
    let mut cluster = TestCluster::new(5, 2, None);
    cluster.bootstrap();
    for round in 0..4u64 {
        assert_eq!(cluster.propose(round), round);
        let leader = cluster.leader();
        let other = (leader + 1) % 5;
        cluster.nodes[leader].cut_power(round);
        cluster.nodes[other].kill();
        cluster.leader();
        cluster.nodes[leader].start(true);
        cluster.nodes[other].start(true);
        // A replica that does not know the leader yet may start an election. The outcome of a
        // proposal during that would be unknown.
        cluster.settle();
    }
    assert_eq!(cluster.settle(), (0..4).collect::<Vec<_>>());
}

/// A vote then takes almost as long as a lease, and a new leader writes twice before its first
/// heartbeat.
#[pyralog_scheduler::test]
fn elections_succeed_on_a_disk_with_slow_syncs() {
    let mut cluster = TestCluster::new(3, 0, None);
    for node in &cluster.nodes {
        node.sim.as_ref().unwrap().set_sync_time(TIMING.lease() * 3 / 4);
    }
    cluster.bootstrap();
    for command in 0..4 {
        cluster.propose(command);
        let leader = cluster.leader();
        let term = cluster.state(leader).term;
        cluster.nodes[leader].kill();
        let terms = cluster.state(cluster.leader()).term - term;
        assert!(terms <= 3, "{terms} terms for one leader");
        cluster.nodes[leader].start(true);
    }
}
