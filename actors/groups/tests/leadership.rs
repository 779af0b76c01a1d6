//! The partition of a coordinator moves to another node and back.

use crate::fake_log::{FakeLog, Fixture, Leader};
use crate::members::*;
use pyralog_groups::*;
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;

fn code<T>(result: Result<T, GroupError>) -> Option<ErrorCode> {
    match result {
        Err(GroupError::Unavailable(error)) => Some(error.code),
        _ => None,
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_deposed_coordinator_answers_no_request() {
    let fixture = Fixture::start(settings()).await;
    let groups = &fixture.groups;
    fixture.allow_appends(usize::MAX >> 4);
    let member = groups.join(join("")).await.unwrap();
    groups.sync(sync(&member, &[(&member.member, "all")])).await.unwrap();
    assert_eq!(groups.heartbeat(heartbeat(&member)).await, Ok(()));
    for (leader, expect) in
        [(Leader::Node(1), ErrorCode::Elsewhere), (Leader::Nobody, ErrorCode::Unavailable)]
    {
        fixture.log.set_leader(Leader::Node(0));
        groups.ensure_coordinator("g").await.unwrap();
        assert_eq!(groups.heartbeat(heartbeat(&member)).await, Ok(()), "it is loaded again");
        fixture.log.set_leader(leader);
        assert_eq!(code(groups.heartbeat(heartbeat(&member)).await), Some(expect));
        assert_eq!(code(groups.sync(sync(&member, &[])).await), Some(expect));
    }
    fixture.log.set_leader(Leader::Node(1));
    let elsewhere = Some(ErrorCode::Elsewhere);
    assert_eq!(code(groups.commit(commit(&member, 1)).await), elsewhere);
    assert_eq!(code(groups.join(join(&member.member)).await), elsewhere);
    assert_eq!(code(groups.describe("g").await), elsewhere);
    assert_eq!(code(groups.list().await), elsewhere);
    assert_eq!(groups.list_local(&GroupState::ALIVE).await, Ok(Vec::new()));
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_coordinator_that_is_not_confirmed_neither_assigns_nor_fences() {
    let fixture = Fixture::start(settings()).await;
    fixture.allow_appends(usize::MAX >> 4);
    let heartbeat = |epoch| {
        fixture.groups.consumer_heartbeat(ConsumerHeartbeat {
            group: "g".into(),
            member: "a".into(),
            epoch,
            rebalance_timeout: Some(std::time::Duration::from_secs(60)),
            topics: Some(Vec::new()),
            ..ConsumerHeartbeat::default()
        })
    };
    assert_eq!(heartbeat(0).await.unwrap().epoch, 1);
    assert_eq!(heartbeat(2).await, Err(GroupError::FencedMemberEpoch));
    *fixture.log.confirmation.lock().unwrap() = Err(ApiError::unavailable("the lease"));
    for epoch in [1, 2] {
        assert_eq!(code(heartbeat(epoch).await), Some(ErrorCode::Unavailable));
    }
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn waiting_members_are_sent_away_when_the_partition_moves() {
    let mut slow = settings();
    slow.initial_rebalance_delay = std::time::Duration::from_secs(60);
    let fixture = Fixture::start(slow).await;
    let groups = fixture.groups.clone();
    let waiting = tokio::spawn(async move { groups.join(join("")).await });
    eventually("it waits", async || {
        let described = fixture.groups.describe("g").await.unwrap();
        described.summary.state == GroupState::PreparingRebalance
    })
    .await;
    let commit = fixture.commit(0, 1);
    fixture.log.set_leader(Leader::Node(1));
    assert_eq!(code(waiting.await.unwrap()), Some(ErrorCode::Elsewhere));
    assert!(!commit.await.unwrap());
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_request_waits_for_the_next_leader() {
    let fixture = Fixture::start(settings()).await;
    fixture.log.set_leader(Leader::Nobody);
    let groups = fixture.groups.clone();
    let searching = tokio::spawn(async move { groups.ensure_coordinator("g").await });
    eventually("the coordinator is gone", async || {
        code(fixture.groups.sync(sync_of_nobody()).await) == Some(ErrorCode::Unavailable)
    })
    .await;
    fixture.log.set_leader(Leader::Node(1));
    assert_eq!(code(searching.await.unwrap()), Some(ErrorCode::Elsewhere));
    fixture.stop().await;
}

fn sync_of_nobody() -> SyncGroup {
    SyncGroup {
        group: "g".into(),
        generation: 1,
        member: "nobody".into(),
        instance: None,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    }
}

/// Two nodes lead the partition in turn. Some commits are in progress while it moves.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn committed_offsets_never_go_back() {
    let log = FakeLog::new();
    let nodes = [
        Fixture::start_node(0, Arc::clone(&log), settings()).await,
        Fixture::start_node(1, Arc::clone(&log), settings()).await,
    ];
    let (mut next, mut acknowledged) = (0, None);
    for round in 0..60 {
        let here = &nodes[round % 2];
        log.set_leader(Leader::Node(round as u32 % 2));
        here.groups.ensure_coordinator("g").await.unwrap();
        let found = committed(&here.groups).await;
        assert_eq!(found.first().copied(), acknowledged, "in round {round}");
        for _ in 0..round % 3 {
            next += 1;
            log.allow_appends(1);
            assert!(here.commit(0, next).await.unwrap());
            acknowledged = Some((0, next));
        }
        let appends = log.appends.lock().unwrap().len();
        let in_progress = here.commit(0, next + 1_000);
        here.wait_for_appends(appends + 1).await;
        log.set_leader(Leader::Nobody);
        assert!(!in_progress.await.unwrap(), "its outcome is unknown");
    }
    for node in nodes {
        node.stop().await;
    }
}
