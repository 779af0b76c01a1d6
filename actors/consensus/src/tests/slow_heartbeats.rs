//! Groups whose members allow slow heartbeats.

use super::cluster::{TIMING, TestCluster};
use crate::RaftMember;
use std::time::Duration;

/// Three replicas that have agreed on slow heartbeats, and the index of their leader.
fn idle_cluster(seed: u64) -> (TestCluster, usize) {
    let mut cluster = TestCluster::new(3, seed, None);
    cluster.bootstrap();
    cluster.network.set_idle(&cluster.members());
    cluster.wait_until("all replicas wait longer", || {
        cluster.groups().iter().all(|group| group.extra_timeout() > Duration::ZERO)
    });
    let leader = cluster.leader();
    (cluster, leader)
}

fn calls_within(cluster: &TestCluster, from: &[RaftMember], time: Duration) -> u64 {
    let before = cluster.network.calls(from);
    cluster.rest(time);
    cluster.network.calls(from) - before
}

#[pyralog_scheduler::test]
fn an_idle_group_keeps_its_leader_with_few_heartbeats_until_one_member_is_used() {
    let (cluster, leader) = idle_cluster(21);
    let term = cluster.state(leader).term;
    // Four slow intervals, each twice as long as the usual election timeout.
    let time = TIMING.heartbeat_interval * 40;
    let members = cluster.members();
    let slow = calls_within(&cluster, &members, time);
    assert!((2..=20).contains(&slow), "{slow} calls");

    let mut idle = cluster.members();
    let used = (leader + 1) % 3;
    idle.remove(used);
    cluster.network.set_idle(&idle);
    // Only the leader counts, because a follower that misses heartbeats makes calls too.
    cluster.wait_until("the heartbeats are frequent again", || {
        calls_within(&cluster, &members[leader..=leader], time) >= 40
    });
    assert_eq!(cluster.state(leader).term, term);
    cluster.wait_until("the used replica has its usual limit", || {
        cluster.nodes[used].group().extra_timeout().is_zero()
    });
}

#[pyralog_scheduler::test]
fn an_idle_group_replaces_a_silent_leader() {
    let (cluster, old) = idle_cluster(22);
    let members = cluster.members();
    cluster.network.cut_off(&members[old], &members);
    cluster.wait_until("another replica leads", || {
        (0..3).any(|node| node != old && cluster.state(node).ready)
    });
    cluster.wait_until("the earlier leader notices it", || cluster.state(old).quorum_lost);
}
