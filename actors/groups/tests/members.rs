//! Short forms of requests for the group `g`.

use bytes::Bytes;
use pyralog_behaviour::{SupervisionTree, SupervisorMessage};
use pyralog_groups::*;
use pyralog_model::LogNumber;
use ractor::ActorRef;
use std::time::Duration;

pub fn settings() -> GroupSettings {
    GroupSettings { initial_rebalance_delay: Duration::ZERO, ..GroupSettings::default() }
}

pub fn join(member: &str) -> JoinGroup {
    JoinGroup {
        group: "g".into(),
        member: member.into(),
        instance: None,
        client_id: "client".into(),
        client_host: "127.0.0.1".into(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_secs(60),
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from_static(b"x"))],
        requires_known_member: false,
        supports_skipping_assignment: false,
    }
}

pub fn sync(joined: &JoinGroupResult, assignments: &[(&str, &str)]) -> SyncGroup {
    let owned = |(member, assigned): &(&str, &str)| {
        ((*member).to_owned(), Bytes::copy_from_slice(assigned.as_bytes()))
    };
    SyncGroup {
        group: "g".into(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: None,
        protocol_type: None,
        protocol: None,
        assignments: assignments.iter().map(owned).collect(),
    }
}

pub fn heartbeat(joined: &JoinGroupResult) -> GroupHeartbeat {
    let (generation, member) = (joined.generation, joined.member.clone());
    GroupHeartbeat { group: "g".into(), generation, member, instance: None }
}

/// A commit for a partition of `log` by a consumer that assigns its partitions itself.
pub fn commit_without_member(partition: u32, offset: i64) -> CommitOffsets {
    let partition = TopicPartition { topic: "log".into(), partition };
    let committed = CommittedOffset { offset, leader_epoch: 1, metadata: "note".into() };
    CommitOffsets {
        group: "g".into(),
        generation: -1,
        member: String::new(),
        instance: None,
        offsets: vec![OffsetToCommit { partition, log: LogNumber(1), committed }],
    }
}

pub fn commit(joined: &JoinGroupResult, offset: i64) -> CommitOffsets {
    let (generation, member) = (joined.generation, joined.member.clone());
    CommitOffsets { generation, member, ..commit_without_member(0, offset) }
}

/// Commits, and retries while the coordinator is not running.
pub async fn commit_with_retries(groups: &Groups, commit: CommitOffsets) {
    let trying = async {
        loop {
            match groups.commit(commit.clone()).await {
                Ok(answers) => return assert_eq!(answers, [Ok(())]),
                Err(GroupError::Loading | GroupError::Unavailable(_)) => {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(20), trying).await.expect("it commits in the end");
}

/// The committed offsets: partition and offset.
pub async fn committed(groups: &Groups) -> Vec<(u32, i64)> {
    groups.ensure_coordinator("g").await.unwrap();
    let found = groups.fetch(FetchOffsets { group: "g".into(), partitions: None }).await.unwrap();
    let pair = |found: PartitionOffset| {
        found.committed.map(|committed| (found.partition.partition, committed.offset))
    };
    found.into_iter().filter_map(pair).collect()
}

/// Kills the coordinator of a group, as soon as its supervisor has registered it. Returns when its
/// successor is starting, because an actor may still answer for a moment after it was killed.
pub async fn kill_coordinator(tree: &ActorRef<SupervisorMessage>, group: &str) {
    let (tree, path) =
        (SupervisionTree::new(tree.clone()), format!("root/groups/{}", coordinator_of(group, 16)));
    let generation = async || {
        let snapshot = tree.snapshot(Duration::from_secs(5)).await;
        snapshot.find(&path).map(|coordinator| coordinator.generation)
    };
    let mut killed = None;
    eventually("the coordinator is killed", async || {
        killed = generation().await;
        killed.is_some() && tree.kill(&path).await.is_ok()
    })
    .await;
    eventually("the coordinator is replaced", async || generation().await > killed).await;
}

pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(20), async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("not within 20 s: {what}"));
}
