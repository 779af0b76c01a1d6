//! Coordinators with the real store.

use crate::members::*;
use crate::node::Node;
use pyralog_groups::*;
use pyralog_model::{ErrorCode, PartitionId};
use pyralog_shen::test_node::TestMachine;

/// A stable group with two members. The first is the leader.
async fn two_members(groups: &Groups) -> (JoinGroupResult, JoinGroupResult) {
    let one = groups.join(join("")).await.unwrap();
    groups.sync(sync(&one, &[(&one.member, "all")])).await.unwrap();
    let (second, again) = tokio::join!(groups.join(join("")), async {
        // The second member must join before the first one joins again.
        eventually("the group rebalances", async || {
            groups.heartbeat(heartbeat(&one)).await == Err(GroupError::RebalanceInProgress)
        })
        .await;
        groups.join(join(&one.member)).await
    });
    let (one, two) = (again.unwrap(), second.unwrap());
    assert_eq!((one.generation, two.generation), (2, 2));
    let assignments = [(one.member.as_str(), "a"), (two.member.as_str(), "b")];
    let (a, b) = tokio::join!(groups.sync(sync(&one, &assignments)), groups.sync(sync(&two, &[])));
    assert_eq!((&a.unwrap().assignment[..], &b.unwrap().assignment[..]), (&b"a"[..], &b"b"[..]));
    (one, two)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_group_survives_a_killed_coordinator_and_a_restart() {
    let storage = TestMachine::new(11);
    let node = Node::start(&storage, settings()).await;
    node.create_log("log").await;
    let (one, two) = two_members(&node.groups).await;
    assert_eq!(node.groups.commit(commit(&one, 42)).await, Ok(vec![Ok(())]));

    kill_coordinator(node.tree.root(), "g").await;
    commit_with_retries(&node.groups, commit(&two, 43)).await;
    assert_eq!(
        node.groups.heartbeat(heartbeat(&one)).await,
        Ok(()),
        "its session has started anew"
    );
    assert_eq!(committed(&node.groups).await, [(0, 43)]);
    node.kill().await;

    let node = Node::start(&storage, settings()).await;
    assert_eq!(committed(&node.groups).await, [(0, 43)]);
    let described = node.groups.describe("g").await.unwrap();
    assert_eq!(described.summary.state, GroupState::Stable);
    assert_eq!((described.generation, described.members.len()), (2, 2));
    assert_eq!(node.groups.heartbeat(heartbeat(&two)).await, Ok(()));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_first_coordinated_group_creates_the_internal_log() {
    let node = Node::start(&TestMachine::new(11), settings()).await;
    assert_eq!(node.groups.list().await, Ok(Vec::new()));
    assert_eq!(node.groups.describe("g").await.unwrap().summary.state, GroupState::Dead);
    assert_eq!(node.groups.delete("g").await, Err(GroupError::NotFound));
    let fetch = FetchOffsets { group: "g".into(), partitions: None };
    assert_eq!(node.groups.fetch(fetch).await, Ok(Vec::new()));
    assert_eq!(node.groups.ensure_coordinator("").await, Err(GroupError::InvalidGroup));
    assert_eq!(
        node.groups.ensure_coordinator(&"x".repeat(250)).await,
        Err(GroupError::InvalidGroup)
    );
    assert!(node.shen.view().log(GROUPS_LOG).is_none());
    let (a, b) =
        tokio::join!(node.groups.ensure_coordinator("g"), node.groups.ensure_coordinator("h"));
    assert_eq!((a, b), (Ok(()), Ok(())));
    assert_eq!(node.shen.view().log(GROUPS_LOG).unwrap().partitions, 16);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn offsets_of_a_deleted_log_are_deleted() {
    let node = Node::start(&TestMachine::new(11), settings()).await;
    let number = node.create_log("log").await;
    let other_number = node.create_log("other").await;
    let mut both = commit_without_member(0, 7);
    let mut other = both.offsets[0].clone();
    other.partition = TopicPartition { topic: "other".into(), partition: 9 };
    other.log = other_number;
    both.offsets.push(other);
    assert_eq!(node.groups.commit(both).await, Ok(vec![Ok(()), Ok(())]));
    assert_eq!(committed(&node.groups).await, [(0, 7), (9, 7)]);
    node.shen.admin().delete_log(number).await.unwrap();
    eventually("the offsets are deleted", async || committed(&node.groups).await == [(9, 7)]).await;
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_checkpoint_truncates_the_log() {
    let mut settings = settings();
    settings.limits.checkpoint_bytes_min = 4_000;
    let storage = TestMachine::new(11);
    let node = Node::start(&storage, settings.clone()).await;
    node.create_log("log").await;
    for offset in 0..300 {
        assert_eq!(
            node.groups.commit(commit_without_member(offset % 3, offset.into())).await,
            Ok(vec![Ok(())])
        );
    }
    let log = node.shen.view().log(GROUPS_LOG).unwrap().number;
    let id = PartitionId::new(log.0, coordinator_of("g", 16));
    eventually("the log is truncated", async || {
        node.shen.records().watermarks(id).is_ok_and(|marks| marks.log_start.0 > 100)
    })
    .await;
    node.kill().await;
    let node = Node::start(&storage, settings).await;
    assert_eq!(committed(&node.groups).await, [(0, 297), (1, 298), (2, 299)]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_commits_and_keeps_acknowledged_ones() {
    let storage = TestMachine::new(11);
    let node = Node::start(&storage, settings()).await;
    node.create_log("log").await;
    node.groups.commit(commit_without_member(0, 0)).await.unwrap();
    storage.disk.set_capacity(storage.disk.used_bytes());
    let (mut offset, mut acknowledged) = (0, 0);
    loop {
        offset += 1;
        let mut large = commit_without_member(0, offset);
        large.offsets[0].committed.metadata = "x".repeat(4_000);
        match node.groups.commit(large).await {
            Ok(answers) => {
                assert_eq!(answers, [Ok(())]);
                acknowledged = offset;
            }
            Err(GroupError::Unavailable(_)) => break,
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(committed(&node.groups).await, [(0, acknowledged)]);
    storage.disk.set_capacity(u64::MAX);
    commit_with_retries(&node.groups, commit_without_member(0, offset + 1)).await;
    assert_eq!(committed(&node.groups).await, [(0, offset + 1)]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_node_names_the_coordinating_node_and_lists_its_own_groups() {
    let storage = TestMachine::new(11);
    let here = Node::start(&storage, settings()).await;
    here.groups.join(join("")).await.unwrap();
    let other = Node::start(&storage.next(), settings()).await;
    let listed = here.groups.list().await.unwrap();
    assert_eq!(listed.iter().map(|group| &*group.group).collect::<Vec<_>>(), ["g"]);

    assert!(other.shen.view().log(GROUPS_LOG).is_some());
    assert_eq!(other.groups.list_local(&GroupState::ALIVE).await, Ok(Vec::new()));
    let list = other.groups.list().await.map(|_| ());
    for refused in
        [list, other.groups.ensure_coordinator("g").await, other.groups.delete("g").await]
    {
        let Err(GroupError::Unavailable(error)) = refused else { panic!("{refused:?}") };
        assert_eq!(error.code, ErrorCode::Elsewhere);
        assert!(error.message.contains("is on node 'node-1'"), "{}", error.message);
    }
    here.kill().await;
    other.kill().await;
}
