//! Coordinators with a log whose appends wait, fail, or have an unknown outcome.

use crate::fake_log::{AppendFate, Fixture, Leader, log_numbers};
use crate::members::*;
use pyralog_behaviour::SupervisorMessage;
use pyralog_groups::*;
use pyralog_model::ErrorCode;
use ractor::call_t;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn writes_during_an_append_share_the_next_one() {
    let fixture = Fixture::start(settings()).await;
    let first = fixture.commit(0, 1);
    fixture.wait_for_appends(1).await;
    let mut others = Vec::new();
    for partition in 1..=50 {
        others.push(fixture.commit(partition, 1));
    }
    eventually("all wait", async || {
        let node = call_t!(fixture.tree, SupervisorMessage::Tree, 5_000).unwrap();
        let path = format!("root/groups/{}", coordinator_of("g", 16));
        let details = &node.find(&path).expect("it is there").details;
        details.get("callers_waiting").is_some_and(|waiting| waiting == "51")
    })
    .await;
    fixture.allow_appends(2);
    assert!(first.await.unwrap());
    for other in others {
        assert!(other.await.unwrap());
    }
    assert_eq!(*fixture.log.appends.lock().unwrap(), [1, 50]);
    assert_eq!(committed(&fixture.groups).await.len(), 51);
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn after_a_refused_append_the_next_one_succeeds() {
    let fixture = Fixture::start(settings()).await;
    *fixture.log.fate.lock().unwrap() = AppendFate::Refused;
    fixture.allow_appends(2);
    assert!(!fixture.commit(0, 1).await.unwrap());
    assert_eq!(committed(&fixture.groups).await, []);
    assert!(fixture.commit(0, 2).await.unwrap());
    assert_eq!(committed(&fixture.groups).await, [(0, 2)]);
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn after_an_unknown_outcome_the_log_is_replayed() {
    let fixture = Fixture::start(settings()).await;
    for (fate, offset, found) in
        [(AppendFate::StoredUnknown, 1, vec![(0, 1)]), (AppendFate::LostUnknown, 2, vec![(0, 1)])]
    {
        *fixture.log.fate.lock().unwrap() = fate;
        fixture.allow_appends(1);
        assert!(!fixture.commit(0, offset).await.unwrap(), "{fate:?}");
        assert_eq!(committed(&fixture.groups).await, found, "{fate:?}");
    }
    fixture.allow_appends(1);
    commit_with_retries(&fixture.groups, commit_without_member(0, 3)).await;
    assert_eq!(committed(&fixture.groups).await, [(0, 3)]);
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_new_actor_waits_for_the_append_of_the_previous_one() {
    let fixture = Fixture::start(settings()).await;
    let commit = fixture.commit(0, 1);
    fixture.wait_for_appends(1).await;
    kill_coordinator(&fixture.tree, "g").await;
    assert!(!commit.await.unwrap(), "the waiting caller gets an error");
    let groups = fixture.groups.clone();
    let coordinated = tokio::spawn(async move { groups.ensure_coordinator("g").await });
    fixture.allow_appends(1);
    coordinated.await.unwrap().unwrap();
    assert_eq!(committed(&fixture.groups).await, [(0, 1)], "the append was completed");
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_waiting_member_gets_an_error_when_the_coordinator_is_killed() {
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
    kill_coordinator(&fixture.tree, "g").await;
    assert!(matches!(waiting.await.unwrap(), Err(GroupError::Unavailable(_))));
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn requests_are_refused_when_the_queue_is_full() {
    let mut few = settings();
    few.limits.queue_bytes_max = 1_000;
    let fixture = Fixture::start(few).await;
    let first = fixture.commit(0, 1);
    fixture.wait_for_appends(1).await;
    let mut refused = None;
    let mut waiting = Vec::new();
    for partition in 1..100 {
        let groups = fixture.groups.clone();
        let commit =
            tokio::spawn(async move { groups.commit(commit_without_member(partition, 1)).await });
        let known = fixture.groups.describe("g").await;
        assert!(known.is_ok(), "requests that do not write are answered");
        waiting.push(commit);
    }
    fixture.allow_appends(10);
    assert!(first.await.unwrap());
    let mut taken = 0;
    for commit in waiting {
        match commit.await.unwrap() {
            Ok(_) => taken += 1,
            Err(GroupError::Unavailable(error)) => refused = Some(error.code),
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(refused, Some(ErrorCode::Overloaded));
    assert!((5..30).contains(&taken), "{taken} of 99 fit into 1,000 bytes");
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_recreated_log_does_not_inherit_a_pending_offset() {
    let fixture = Fixture::start(settings()).await;
    let commit = fixture.commit(0, 7);
    fixture.wait_for_appends(1).await;
    fixture.logs.log_numbers.send_replace(log_numbers(5));
    // The first append is the commit, the second the deletion of the offset.
    fixture.allow_appends(2);
    assert!(commit.await.unwrap());
    assert_eq!(committed(&fixture.groups).await, []);
    fixture.wait_for_appends(2).await;
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_log_recreated_while_the_coordinator_is_down_does_not_inherit_offsets() {
    let fixture = Fixture::start(settings()).await;
    fixture.allow_appends(1);
    assert!(fixture.commit(0, 7).await.unwrap());
    fixture.log.set_leader(Leader::Opening);
    kill_coordinator(&fixture.tree, "g").await;
    let all = FetchOffsets { group: "g".into(), partitions: None };
    let fetch = async || fixture.groups.fetch(all.clone()).await;
    let unknown_member =
        GroupHeartbeat { group: "g".into(), generation: 1, member: "who".into(), instance: None };
    let beat = async || fixture.groups.heartbeat(unknown_member.clone()).await;
    eventually("the new coordinator waits", async || beat().await == Err(GroupError::Loading))
        .await;
    fixture.logs.log_numbers.send_replace(log_numbers(5));
    fixture.log.set_leader(Leader::Node(0));
    // For the deletion of the offset.
    fixture.allow_appends(1);
    assert_eq!(fetch().await, Ok(Vec::new()));
    fixture.wait_for_appends(2).await;
    fixture.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn requests_during_a_replay_are_answered_after_it() {
    let fixture = Fixture::start(settings()).await;
    fixture.allow_appends(1);
    assert!(fixture.commit(0, 7).await.unwrap());
    fixture.log.set_leader(Leader::Opening);
    kill_coordinator(&fixture.tree, "g").await;
    let unknown_member =
        GroupHeartbeat { group: "g".into(), generation: 1, member: "who".into(), instance: None };
    let beat = async || fixture.groups.heartbeat(unknown_member.clone()).await;
    eventually("the new coordinator waits", async || beat().await == Err(GroupError::Loading))
        .await;
    let waits = |groups: Groups| {
        tokio::spawn(async move {
            let all = FetchOffsets { group: "g".into(), partitions: None };
            let results = tokio::join!(groups.list(), groups.describe("g"), groups.fetch(all));
            (results.0.map(|list| list.len()), results.1, results.2.map(|found| found.len()))
        })
    };
    let calls = waits(fixture.groups.clone());
    fixture.log.set_leader(Leader::Node(0));
    let (listed, described, found) = calls.await.unwrap();
    assert_eq!(listed, Ok(1));
    assert!(described.is_ok(), "{described:?}");
    assert_eq!(found, Ok(1));
    fixture.stop().await;
}
