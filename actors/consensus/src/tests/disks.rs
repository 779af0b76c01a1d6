//! Full disks, failed syncs, and the size of the log.

use super::cluster::TestCluster;
use super::command_history::SLOW;
use super::node::member;
use super::*;
use crate::command_batch::CommandBatch;
use crate::log_tail::LogTail;
use crate::messages::{AppendResponse, RaftRequest, RaftRequestBody, RaftResponse, SnapshotChunk};
use crate::mutation::RaftMutation;
use crate::raft_types::LeaderId;
use crate::raft_types::{Entry, LogId, SnapshotMeta, StoredMembership, Vote};
use crate::{RaftGroupError, RaftGroupId, RaftRole};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use openraft::vote::RaftLeaderId;
use std::ops::Range;

/// Three commands of this length fill the log.
const LONG_COMMAND_BYTES: usize = 128 << 10;

#[pyralog_scheduler::test]
fn proposals_continue_when_a_full_disk_has_room_again() {
    let mut cluster = TestCluster::new(1, 1, None);
    cluster.bootstrap();
    cluster.propose(0);
    let sim = cluster.nodes[0].sim.clone().unwrap();
    sim.set_capacity(sim.used_bytes());
    let group = cluster.nodes[0].group().clone();
    // Long commands, until the disk is full.
    let long = |number: u64| [number.to_le_bytes().to_vec(), vec![0; 60_000]].concat();
    let mut waiting = Vec::new();
    let mut next = 1;
    cluster.wait_until("the disk is full", || {
        let (proposer, command) = (group.clone(), long(next));
        next += 1;
        waiting
            .push(cluster.clients.spawn(async move { proposer.propose(command, TIMEOUT).await }));
        cluster.rest(Duration::from_millis(20));
        let refused = cluster.clients.block_on(group.propose(vec![9; 8], Duration::from_millis(1)));
        refused == Err(RaftGroupError::DiskFull)
    });
    sim.set_capacity(u64::MAX);
    for proposed in waiting {
        let result = cluster.clients.block_on(proposed).unwrap();
        assert!(matches!(result, Ok(_) | Err(RaftGroupError::DiskFull)), "{result:?}");
    }
    cluster.wait_until("there is room again", || {
        cluster.clients.block_on(group.propose(long(u64::MAX), TIMEOUT)).is_ok()
    });
}

#[pyralog_scheduler::test]
fn after_a_failed_sync_the_replica_stops_until_the_next_process() {
    let mut cluster = TestCluster::new(1, 2, None);
    cluster.bootstrap();
    cluster.propose(0);
    cluster.nodes[0].sim.as_ref().unwrap().fail_next_sync("groups");
    let group = cluster.nodes[0].group();
    let result = cluster.clients.block_on(group.propose(vec![1; 8], TIMEOUT));
    assert!(matches!(result, Err(RaftGroupError::Unknown(_))), "{result:?}");
    cluster.wait_until("the replica is away", || cluster.state(0).role == RaftRole::Away);
    cluster.rest(Duration::from_millis(300));
    assert_eq!(cluster.state(0).role, RaftRole::Away, "and stays so");
    cluster.nodes[0].kill();
    cluster.nodes[0].start(true);
    assert!(cluster.propose(2) >= 1);
}

#[pyralog_scheduler::test]
fn the_log_stays_short_with_commands_of_any_size() {
    let mut cluster = TestCluster::new(3, 3, None);
    cluster.bootstrap();
    let group = cluster.nodes[cluster.leader()].group().clone();
    for size in [8, 100, 1_000, 20_000, LONG_COMMAND_BYTES] {
        let proposals = (0..40u64.max(2_000_000 / size as u64).min(3_000)).map(|number| {
            let mut command = vec![1; size];
            command[..8].copy_from_slice(&(number << 32 | size as u64).to_le_bytes());
            group.propose(command, TIMEOUT)
        });
        let all = futures::future::join_all(proposals);
        let result = cluster.clients.block_on(all);
        assert!(
            result.iter().all(Result::is_ok),
            "{:?}",
            result.iter().find(|result| result.is_err())
        );
        for node in &cluster.nodes {
            let bytes = node.log_bytes();
            assert!(bytes < 1_000_000, "{bytes} bytes of log after commands of {size}");
        }
    }
    // A replica that has missed all of this gets a snapshot.
    cluster.nodes[0].kill();
    cluster.nodes[0].start(true);
    cluster.settle();
}

#[pyralog_scheduler::test]
fn commands_follow_one_that_fills_the_log_alone() {
    let mut cluster = TestCluster::new(3, 3, None);
    cluster.bootstrap();
    let group = cluster.nodes[cluster.leader()].group().clone();
    let longest = crate::COMMAND_BYTES_MAX;
    for (number, size) in (1u64..).zip([longest, 8, longest, longest, 8]) {
        let mut command = vec![1; size];
        command[..8].copy_from_slice(&(number << 32).to_le_bytes());
        cluster.clients.block_on(group.propose(command, TIMEOUT)).unwrap();
    }
    cluster.settle();
}

/// A replica without members. The test sends it what replica 2 would send as a leader.
fn start_follower() -> TestCluster {
    let mut cluster = TestCluster::new(1, 5, None);
    cluster.nodes[0].start(true);
    cluster.wait_until("it takes part", || cluster.nodes[0].group().replica().is_some());
    cluster
}

fn leader_log_id(index: u64) -> LogId {
    LogId::new(LeaderId::new(1, member(2).replica()), index)
}

fn leader_vote() -> Vote {
    Vote::new_committed(1, member(2).replica())
}

fn send(cluster: &TestCluster, body: RaftRequestBody) -> RaftResponse {
    let request = RaftRequest { group: RaftGroupId::OBELISKS.0, to: member(1).replica(), body };
    let answer = cluster.nodes[0].group().receive(request.encode());
    RaftResponse::decode(&cluster.clients.block_on(answer)).unwrap()
}

/// Sends entries with long commands. The replica must accept all of them.
#[track_caller]
fn append(cluster: &TestCluster, indexes: Range<u64>, committed: Option<u64>, command: u64) {
    let mut bytes = vec![0; LONG_COMMAND_BYTES];
    bytes[..8].copy_from_slice(&command.to_le_bytes());
    let entry = |index| {
        let batch = CommandBatch::new([bytes.as_slice()].into_iter());
        Entry { log_id: leader_log_id(index), payload: EntryPayload::Normal(batch) }
    };
    let body = RaftRequestBody::Append(AppendEntriesRequest {
        vote: leader_vote(),
        prev_log_id: indexes.start.checked_sub(1).map(leader_log_id),
        entries: indexes.map(entry).collect(),
        leader_commit: committed.map(leader_log_id),
    });
    let answer = send(cluster, body);
    let is_accepted = matches!(answer, RaftResponse::Append(AppendResponse::Success));
    assert!(is_accepted, "{answer:?}");
}

fn log_is_full(cluster: &TestCluster) -> bool {
    cluster.nodes[0].group().replica().unwrap().tail.is_full()
}

/// The leader may send entries again that the replica has, or later ones.
#[pyralog_scheduler::test]
fn a_log_full_of_uncommitted_entries_accepts_the_entries_that_commit_them() {
    for first_sent in [1, 3] {
        let cluster = start_follower();
        append(&cluster, 0..3, None, 1);
        assert!(log_is_full(&cluster));
        append(&cluster, first_sent..4, Some(3), 1);
        cluster.wait_until("the log is compacted", || {
            cluster.state(0).applied_index == 3 && !log_is_full(&cluster)
        });
    }
}

#[pyralog_scheduler::test]
fn a_log_is_compacted_after_a_later_snapshot_has_replaced_the_one_in_progress() {
    let cluster = start_follower();
    append(&cluster, 0..3, Some(2), SLOW);
    cluster.wait_until("the entries are applied", || cluster.state(0).applied_index == 2);
    // Now the replica begins a snapshot.
    cluster.rest(Duration::from_millis(100));
    let meta = SnapshotMeta {
        last_log_id: Some(leader_log_id(5)),
        last_membership: StoredMembership::default(),
    };
    let (vote, bytes) = (leader_vote(), vec![0; 8]);
    let chunk = SnapshotChunk { vote, meta, total: 8, offset: 0, bytes };
    let answer = send(&cluster, RaftRequestBody::SnapshotChunk(chunk));
    assert!(matches!(answer, RaftResponse::Installed(_)), "{answer:?}");
    append(&cluster, 6..9, Some(8), 1);
    cluster.wait_until("the log is compacted", || {
        // A heartbeat.
        append(&cluster, 9..9, Some(8), 1);
        cluster.state(0).applied_index == 8 && !log_is_full(&cluster)
    });
}

/// A leader keeps the entries that it is still sending to a silent follower.
/// Returns the cluster and the log of that leader, which has resigned.
fn resign_with_postponed_purge(mutation: Option<RaftMutation>) -> (TestCluster, LogTail) {
    let mut cluster = TestCluster::new(3, 6, mutation);
    cluster.bootstrap();
    cluster.propose(1);
    let old = cluster.leader();
    let group = cluster.nodes[old].group();
    let tail = group.replica().unwrap().tail.clone();
    cluster.network.cut_off(&cluster.nodes[(old + 1) % 3].member, &cluster.members());
    for _ in 0..3 {
        let command = vec![0; LONG_COMMAND_BYTES];
        cluster.clients.block_on(group.propose(command, super::TIMEOUT)).unwrap();
    }
    cluster.clients.block_on(group.resign());
    (cluster, tail)
}

#[pyralog_scheduler::test]
fn a_former_leader_purges_the_entries_that_it_kept_for_a_follower() {
    let (cluster, tail) = resign_with_postponed_purge(None);
    cluster.wait_until("its log is compacted", || !tail.is_full());
    cluster.propose(2);
}

/// On a slow machine the call to the follower can time out first, which ends the postponement.
#[pyralog_scheduler::test]
fn a_forgotten_purge_is_detected() {
    let stays_full = |_| {
        let (cluster, tail) = resign_with_postponed_purge(Some(RaftMutation::PurgeNotResumed));
        cluster.rest(Duration::from_secs(2));
        tail.is_full()
    };
    assert!((0..10).any(stays_full), "not detected");
}

#[pyralog_scheduler::test]
fn an_idle_group_of_one_does_nothing() {
    let mut cluster = TestCluster::new(1, 4, None);
    cluster.bootstrap();
    cluster.propose(1);
    let sim = cluster.nodes[0].sim.clone().unwrap();
    cluster.rest(Duration::from_millis(100));
    let (before, state) = (sim.operations(), cluster.nodes[0].group().watch());
    let ticks = cluster.nodes[0].ticks();
    cluster.rest(Duration::from_secs(if super::is_full() { 5 } else { 1 }));
    assert_eq!(sim.operations(), before, "no write");
    assert!(!state.has_changed().unwrap(), "no change of the state");
    assert!(cluster.nodes[0].ticks() <= ticks + 1, "no work");
}
