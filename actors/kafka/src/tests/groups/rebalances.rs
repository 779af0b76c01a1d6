//! Rebalances of groups with several members.

use super::super::client::Client;
use super::super::harness::{Harness, eventually};
use super::group_requests::{heartbeat, join, join_new, leave, settle, start, sync};
use kafka_protocol::messages::*;
use std::time::Duration;

const GROUP: &str = "readers";

/// A member with its own connection.
struct Member {
    client: Client,
    joined: JoinGroupResponse,
}

impl Member {
    async fn beat(&mut self) -> i16 {
        let beat = heartbeat(GROUP, self.joined.generation_id, &self.joined.member_id);
        self.client.call(4, &beat).await.error_code
    }

    /// Joins again as soon as a heartbeat reports a rebalance.
    async fn join_again(&mut self) {
        while self.beat().await != 27 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        self.send_join().await;
    }

    async fn send_join(&mut self) {
        let request = join(7, GROUP, &self.joined.member_id);
        self.client.send(7, &request).await;
    }

    async fn receive_join(&mut self) {
        self.joined = self.client.receive::<JoinGroupRequest>(7).await;
        assert_eq!(self.joined.error_code, 0);
    }

    async fn send_sync(&mut self, assigned: &[(&str, &str)]) {
        self.client.send(5, &sync(5, GROUP, &self.joined, assigned)).await;
    }

    async fn assignment(&mut self) -> String {
        let synced = self.client.receive::<SyncGroupRequest>(5).await;
        assert_eq!(synced.error_code, 0);
        String::from_utf8(synced.assignment.to_vec()).unwrap()
    }
}

/// A new member whose JoinGroup waits for the other members.
async fn newcomer(harness: &Harness) -> Member {
    let mut client = harness.connect().await;
    let joined = client.call(7, &join(7, GROUP, "")).await;
    assert_eq!(joined.error_code, 79);
    let mut member = Member { client, joined };
    member.send_join().await;
    member
}

/// Completes a rebalance: all members join again and get their assignments.
async fn rebalance(members: &mut [Member], newcomers: usize) {
    let old = members.len() - newcomers;
    for member in &mut members[..old] {
        member.join_again().await;
    }
    for member in members.iter_mut() {
        member.receive_join().await;
    }
    let leader = members[0].joined.leader.clone();
    let ids: Vec<_> = members.iter().map(|member| member.joined.member_id.clone()).collect();
    let shares: Vec<_> = ids.iter().map(|id| (&**id, &id[id.len() - 4..])).collect();
    let generation = members[0].joined.generation_id;
    for member in members.iter_mut() {
        let joined = &member.joined;
        assert_eq!((&joined.leader, joined.generation_id), (&leader, generation));
        let leads = joined.leader == joined.member_id;
        assert_eq!(joined.members.len(), if leads { ids.len() } else { 0 });
        member.send_sync(if leads { &shares } else { &[] }).await;
    }
    for (member, (id, share)) in members.iter_mut().zip(&shares) {
        assert_eq!(member.assignment().await, *share, "of {id}");
        assert_eq!(member.beat().await, 0);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_rebalance_assigns_all_members() {
    let harness = start().await;
    let mut client = harness.connect().await;
    let joined = settle(&mut client, GROUP, "everything").await;
    let mut members = vec![Member { client, joined }];
    for generation in 2..=3 {
        members.push(newcomer(&harness).await);
        rebalance(&mut members, 1).await;
        assert_eq!(members[0].joined.generation_id, generation);
    }
    // After the leader has left, another member is the leader.
    let mut gone = members.remove(0);
    let left = gone.client.call(4, &leave(4, GROUP, &gone.joined.member_id)).await;
    assert_eq!(left.members[0].error_code, 0);
    rebalance(&mut members, 0).await;
    assert_eq!(members[0].joined.generation_id, 4);
    assert_eq!(gone.beat().await, 25);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_after_a_join_wait_for_its_response() {
    let harness = start().await;
    let mut client = harness.connect().await;
    let joined = settle(&mut client, GROUP, "everything").await;
    let mut first = Member { client, joined };
    let mut second = newcomer(&harness).await;
    second.client.send(0, &ApiVersionsRequest::default()).await;
    first.join_again().await;
    second.receive_join().await;
    let versions = second.client.receive::<ApiVersionsRequest>(0).await;
    assert_eq!(versions.error_code, 0);
}

/// Acts as a consumer until its group has `size` members. Every error except those that request the
/// member to join again fails the test.
async fn consume_until_complete(mut client: Client, size: usize) -> i32 {
    let mut joined = join_new(&mut client, 9, GROUP).await;
    loop {
        assert!(matches!(joined.error_code, 0 | 27), "error {} of JoinGroup", joined.error_code);
        if joined.error_code == 0 {
            let share = joined.members.len().to_string();
            let ids = joined.members.iter().map(|member| &*member.member_id);
            let shares: Vec<_> = ids.map(|id| (id, &*share)).collect();
            let synced = client.call(5, &sync(5, GROUP, &joined, &shares)).await;
            assert!(
                matches!(synced.error_code, 0 | 27),
                "error {} of SyncGroup",
                synced.error_code
            );
            if synced.error_code == 0 {
                if synced.assignment == size.to_string() {
                    return joined.generation_id;
                }
                let beat = heartbeat(GROUP, joined.generation_id, &joined.member_id);
                loop {
                    match client.call(4, &beat).await.error_code {
                        0 => tokio::time::sleep(Duration::from_millis(2)).await,
                        27 => break,
                        error => panic!("error {error} of Heartbeat"),
                    }
                }
            }
        }
        joined = client.call(9, &join(9, GROUP, &joined.member_id)).await;
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_members_can_join_at_once() {
    const SIZE: usize = 8;
    let harness = start().await;
    let mut consumers = Vec::new();
    for _ in 0..SIZE {
        consumers.push(tokio::spawn(consume_until_complete(harness.connect().await, SIZE)));
    }
    let mut generations = Vec::new();
    for consumer in consumers {
        generations.push(consumer.await.expect("no unknown member"));
    }
    generations.dedup();
    assert_eq!(generations.len(), 1, "all in the same generation: {generations:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_disconnects_during_a_rebalance_does_not_block_the_listener() {
    let harness = start().await;
    let mut client = harness.connect().await;
    let joined = settle(&mut client, GROUP, "everything").await;
    let mut first = Member { client, joined };
    drop(newcomer(&harness).await);
    let gone = async || harness.connections().await.len() == 1;
    eventually("the closed connection is gone", gone).await;
    assert!(matches!(first.beat().await, 0 | 27));
}
