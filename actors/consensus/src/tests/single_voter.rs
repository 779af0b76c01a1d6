//! A group with one replica.

use super::command_history::{FATAL, FATAL_ATTEMPTS, POISON};
use super::*;
use crate::RaftGroupError;
use std::sync::atomic::Ordering;

#[pyralog_scheduler::test]
fn committed_commands_survive_kills_and_power_cuts() {
    let mut cluster = TestCluster::new(1, 7, None);
    cluster.bootstrap();
    for command in 0..60 {
        assert_eq!(cluster.propose(command), command);
        if command % 20 == 9 {
            cluster.nodes[0].kill();
            cluster.nodes[0].start(true);
        }
        if command % 20 == 19 {
            cluster.nodes[0].cut_power(command);
            cluster.nodes[0].start(true);
        }
    }
    assert_eq!(cluster.settle(), (0..60).collect::<Vec<_>>());
}

#[pyralog_scheduler::test]
fn an_initial_state_is_used_only_when_nothing_is_stored() {
    let mut cluster = TestCluster::new(1, 8, None);
    cluster.nodes[0].seed = Some([5u64, 6].iter().flat_map(|n| n.to_le_bytes()).collect());
    cluster.nodes[0].start(true);
    assert_eq!(cluster.propose(7), 2);
    cluster.nodes[0].cut_power(1);
    cluster.nodes[0].seed = Some(vec![0; 8]);
    cluster.nodes[0].start(true);
    assert_eq!(cluster.propose(8), 3);
    assert_eq!(cluster.settle(), [5, 6, 7, 8]);
}

#[pyralog_scheduler::test]
fn after_a_panic_of_the_state_machine_the_replica_is_restarted() {
    let mut cluster = TestCluster::new(1, 9, None);
    cluster.bootstrap();
    cluster.propose(1);
    let group = cluster.nodes[0].group();
    let poison = POISON.to_le_bytes().to_vec();
    let result = cluster.clients.block_on(group.propose(poison, TIMEOUT));
    assert!(matches!(result, Err(RaftGroupError::Unknown(_))), "{result:?}");
    assert_eq!(cluster.propose(2), 2);
    assert_eq!(cluster.settle(), [1, POISON, 2]);
    cluster.wait_until("the replica has recovered", || group.failure().is_none());
}

#[pyralog_scheduler::test]
fn a_replica_that_cannot_apply_a_command_stays_failed_over_its_restarts() {
    let mut cluster = TestCluster::new(1, 10, None);
    cluster.bootstrap();
    cluster.propose(1);
    let group = cluster.nodes[0].group();
    assert_eq!(group.failure(), None);
    cluster.clients.block_on(group.propose(FATAL.to_le_bytes().to_vec(), TIMEOUT)).unwrap_err();
    cluster.wait_until("the replica has failed", || group.failure().is_some());
    cluster.wait_until("the replica has restarted three times", || {
        assert!(group.failure().is_some());
        FATAL_ATTEMPTS.load(Ordering::SeqCst) > 3
    });
}
