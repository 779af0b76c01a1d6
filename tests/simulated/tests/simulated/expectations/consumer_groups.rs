//! Groups with the consumer protocol (KIP-848), in which the coordinator assigns the partitions.

use super::classic_groups::{
    ClassicMember, GROUP, LOG, ask_group, commit, start_with_log, summary,
};
use super::{kill_coordinator, text};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest};
use pyralog_simulated::*;
use pyralog_tests::kafka::topic;
use serde_json::json;

const UNKNOWN_MEMBER_ID: ErrorNumber = 25;
const TOPIC_AUTHORIZATION_FAILED: ErrorNumber = 29;
const UNSUPPORTED_VERSION: ErrorNumber = 35;
const UNRELEASED_INSTANCE_ID: ErrorNumber = 111;
const STALE_MEMBER_EPOCH: ErrorNumber = 113;
/// The epochs with which a member leaves for good, and a static member for a restart.
const LEAVING: i32 = -1;
const RESTARTING: i32 = -2;

/// It sends heartbeats only when the test says so. Each of them has its whole state.
struct Member {
    cluster: Cluster,
    state: ConsumerGroupHeartbeatRequest,
}

impl Member {
    fn new(cluster: &Cluster, id: &str) -> Member {
        let state = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(id))
            .with_rebalance_timeout_ms(300_000)
            .with_subscribed_topic_names(Some(vec![topic(LOG)]))
            .with_topic_partitions(Some(Vec::new()));
        Member { cluster: cluster.clone(), state }
    }

    /// Returns the partitions that it may keep. Only the next heartbeat confirms that it has released the others.
    #[track_caller]
    fn heartbeat(&mut self) -> Result<Vec<i32>, ErrorNumber> {
        let response = ask_group(&self.cluster, 1, &self.state, |response| response.error_code)?;
        self.state.member_epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let shares = assignment.topic_partitions.into_iter().map(|share| {
                TopicPartitions::default()
                    .with_topic_id(share.topic_id)
                    .with_partitions(share.partitions)
            });
            self.state.topic_partitions = Some(shares.collect());
        }
        Ok(self
            .state
            .topic_partitions
            .iter()
            .flatten()
            .flat_map(|share| share.partitions.clone())
            .collect())
    }

    /// Sends heartbeats until it may keep this many partitions.
    #[track_caller]
    fn wait_for(&mut self, count: usize) -> Vec<i32> {
        eventually(
            "an assignment",
            || self.heartbeat().unwrap(),
            |partitions| partitions.len() == count,
        )
    }

    /// Waits for this many partitions, and confirms them.
    #[track_caller]
    fn settle(&mut self, count: usize) -> Vec<i32> {
        let partitions = self.wait_for(count);
        assert_eq!(self.heartbeat().as_ref(), Ok(&partitions));
        partitions
    }

    #[track_caller]
    fn commit(&self, partition: i32, offset: i64) -> Result<(), ErrorNumber> {
        commit(&self.cluster, &self.state.member_id, self.state.member_epoch, partition, offset)
    }

    #[track_caller]
    fn leave(mut self, epoch: i32) {
        self.state.member_epoch = epoch;
        self.heartbeat().unwrap();
    }
}

#[track_caller]
fn assert_complete(shares: [&[i32]; 2]) {
    let mut partitions = shares.concat();
    partitions.sort();
    assert_eq!(partitions, [0, 1, 2, 3], "{shares:?}");
}

#[test]
fn a_partition_moves_only_after_its_release_even_if_the_coordinator_dies() {
    simulate(|| {
        let cluster = start_with_log(Cluster::plan().pyramids(3));
        let [mut first, mut second] = ["first", "second"].map(|id| Member::new(&cluster, id));
        assert_eq!(first.settle(4), [0, 1, 2, 3]);
        first.commit(0, 5).unwrap();
        let first_epoch = first.state.member_epoch;
        assert_eq!(second.heartbeat(), Ok(vec![]));
        let kept = first.wait_for(2);
        assert_eq!(summary(&cluster), "consumer,Reconciling,2");

        kill_coordinator(&cluster, GROUP);
        assert_eq!(second.heartbeat(), Ok(vec![]));
        assert_eq!(first.settle(2), kept);
        let moved = second.settle(2);
        assert_complete([&kept, &moved]);
        assert_eq!(summary(&cluster), "consumer,Stable,2");
        assert_eq!(cluster.committed_offset(GROUP, LOG, 0), Some(5));
        second.commit(moved[0], 6).unwrap();
        assert_eq!(
            commit(&cluster, &text("first"), first_epoch, moved[0], 9),
            Err(STALE_MEMBER_EPOCH)
        );

        note("the session of a silent member expires");
        let silent_since = elapsed();
        first.settle(4);
        assert!(elapsed() - silent_since > 44 * SECOND);
        assert_eq!(second.commit(moved[0], 9), Err(UNKNOWN_MEMBER_ID));
        first.leave(LEAVING);
        assert_eq!(summary(&cluster), "consumer,Empty,0");
        assert_eq!(cluster.committed_offset(GROUP, LOG, moved[0]), Some(6));
    });
}

#[test]
fn a_static_member_restarts_alone() {
    simulate(|| {
        let cluster = start_with_log(Cluster::plan());
        let member = |id: &str, instance: &str| {
            let mut member = Member::new(&cluster, id);
            member.state.instance_id = Some(text(instance));
            member.state.server_assignor = Some(text("range"));
            member
        };
        let (mut first, mut second) = (member("first", "a"), member("second", "b"));
        first.settle(4);
        second.heartbeat().unwrap();
        assert_eq!([first.settle(2), second.settle(2)], [[0, 1], [2, 3]]);
        assert_eq!(member("twin", "a").heartbeat(), Err(UNRELEASED_INSTANCE_ID));
        first.leave(RESTARTING);
        advance(10 * SECOND);
        assert_eq!(second.heartbeat(), Ok(vec![2, 3]));
        assert_eq!(member("restarted", "a").settle(2), [0, 1]);
        assert_eq!(second.heartbeat(), Ok(vec![2, 3]));
    });
}

#[test]
fn a_pattern_follows_logs_and_rules() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        let [first, ..] =
            ["eu-shop-1", "eu-secret", "us-shop"].map(|name| cluster.log(name).create(&[]));
        let shop =
            cluster.add_user("shop", "--consume --log eu-shop* --log us-shop --group readers");
        let guest = cluster.add_user("guest", "--consume --log us-shop --group readers");
        let mut member = Member::new(&shop, "member");
        member.state.subscribed_topic_names = Some(Vec::new());
        member.state.subscribed_topic_regex = Some(text("eu-.*"));
        let mut wait_for_logs = |logs: &[&str]| {
            member.settle(logs.len());
            let shares =
                Vec::from_iter(logs.iter().map(|log| json!({ "log": log, "partitions": [0] })));
            let group = cluster.get("/v1/groups/readers");
            let assigned =
                Vec::from_iter(group["members"].items().iter().map(|member| &member["assigned"]));
            assert_eq!(assigned, [&json!(shares)]);
        };
        wait_for_logs(&["eu-shop-1"]);
        cluster.log("eu-shop-2").create(&[]);
        wait_for_logs(&["eu-shop-1", "eu-shop-2"]);
        first.delete();
        wait_for_logs(&["eu-shop-2"]);

        let mut refused = Member::new(&shop, "refused");
        refused.state.subscribed_topic_names = Some(vec![topic("eu-secret")]);
        assert_eq!(refused.heartbeat(), Err(TOPIC_AUTHORIZATION_FAILED));
        wait_for_logs(&["eu-shop-2"]);
        let describe =
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![text(GROUP).into()]);
        let described = ask_group(&guest, 0, &describe, |response| response.groups[0].error_code);
        assert_eq!(described.err(), Some(TOPIC_AUTHORIZATION_FAILED));

        cluster.grant("shop", "--consume --log=eu-secret --group=readers");
        wait_for_logs(&["eu-secret", "eu-shop-2"]);
    });
}

/// The consumer protocol needs feature level 6. Classic members do not raise it.
#[test]
fn the_first_member_raises_the_feature_level_and_converts_a_classic_group() {
    simulate(|| {
        let cluster = Cluster::plan().prepare();
        let unlimited = cluster.node("pyramid-1");
        cluster.change_node("pyramid-1", |plan| {
            plan.variable("PYRALOG_PYRAMID_FEATURE_LEVEL_MAX", "5")
        });
        cluster.start_all();
        cluster.run(&["log", "create", LOG, "--partitions=4"]);
        let level = || cluster.get("/v1/status")["feature_level"].number();
        let mut member = Member::new(&cluster, "member");
        assert_eq!(member.heartbeat(), Err(UNSUPPORTED_VERSION));

        cluster.change_node("pyramid-1", |_| unlimited);
        cluster.restart();
        let mut classic = ClassicMember::join(&cluster);
        classic.commit(0, 5).unwrap();
        assert_eq!((classic.partitions.len(), level()), (4, 5));
        assert_eq!(member.heartbeat(), Ok(vec![]));
        classic.follow_rebalance();
        assert_complete([&classic.partitions, &member.settle(2)]);
        assert_eq!((summary(&cluster).as_str(), level()), ("consumer,Stable,2", 6));

        note("an empty group changes back, and keeps its offsets");
        member.leave(LEAVING);
        classic.leave();
        assert_eq!(summary(&cluster), "consumer,Empty,0");
        assert_eq!(ClassicMember::join(&cluster).partitions, [0, 1, 2, 3]);
        assert_eq!(summary(&cluster), "classic,Stable,1");
        assert_eq!(cluster.committed_offset(GROUP, LOG, 0), Some(5));
    });
}
