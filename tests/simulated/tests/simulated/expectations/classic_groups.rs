//! Consumer groups with JoinGroup and SyncGroup, in which a member assigns the partitions.

use super::{kill_coordinator, text};
use crate::mirroring::assert_has;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use pyralog_simulated::*;
use pyralog_tests::kafka::topic;
use serde_json::json;
use std::thread;

pub const GROUP: &str = "readers";
pub const LOG: &str = "events";
const PARTITIONS: i32 = 4;
const SESSION_MS: i32 = 10_000;

const ILLEGAL_GENERATION: ErrorNumber = 22;
const UNKNOWN_MEMBER_ID: ErrorNumber = 25;
const REBALANCE_IN_PROGRESS: ErrorNumber = 27;
const MEMBER_ID_REQUIRED: ErrorNumber = 79;

/// Starts a cluster, and creates the log of the group.
pub fn start_with_log(plan: ClusterPlan) -> Cluster {
    plan.start().log(LOG).create_with(&[], json!({ "partitions": PARTITIONS })).cluster
}

/// Sends a request to the coordinator of the group.
#[track_caller]
pub fn ask_group<R: Request>(
    cluster: &Cluster,
    version: i16,
    request: &R,
    error_of: impl Fn(&R::Response) -> ErrorNumber,
) -> Result<R::Response, ErrorNumber> {
    cluster.ask_coordinator(CoordinatorKind::Group, GROUP, |client| {
        client.call(version, request).map(|response| (error_of(&response), response))
    })
}

/// Commits an offset as a member with this generation or epoch.
#[track_caller]
pub fn commit(
    cluster: &Cluster,
    member: &StrBytes,
    epoch: i32,
    partition: i32,
    offset: i64,
) -> Result<(), ErrorNumber> {
    commit_in(cluster, (member, epoch), LOG, partition, offset)
}

#[track_caller]
fn commit_in(
    cluster: &Cluster,
    (member, epoch): (&StrBytes, i32),
    log: &str,
    partition: i32,
    offset: i64,
) -> Result<(), ErrorNumber> {
    let position = OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(member.clone())
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![
            OffsetCommitRequestTopic::default()
                .with_name(topic(log))
                .with_partitions(vec![position]),
        ]);
    ask_group(cluster, 9, &request, |response| response.topics[0].partitions[0].error_code)
        .map(drop)
}

/// The type, the state and the number of members of the group.
#[track_caller]
pub fn summary(cluster: &Cluster) -> String {
    cluster.sql("SELECT group_type, state, members FROM sys.groups").concat()
}

/// A subscription or an assignment in version 0.
fn embed(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::zeroed(2);
    message.encode(&mut bytes, 0).unwrap();
    bytes.freeze()
}

pub struct ClassicMember {
    cluster: Cluster,
    id: StrBytes,
    generation: i32,
    pub partitions: Vec<i32>,
}

impl ClassicMember {
    /// Returns when the new member has its assignment.
    #[track_caller]
    pub fn join(cluster: &Cluster) -> ClassicMember {
        let mut member = ClassicMember {
            cluster: cluster.clone(),
            id: text(""),
            generation: -1,
            partitions: Vec::new(),
        };
        let hide_required_id = |response: &JoinGroupResponse| {
            if response.error_code == MEMBER_ID_REQUIRED { 0 } else { response.error_code }
        };
        member.id =
            ask_group(cluster, 5, &member.join_request(), hide_required_id).unwrap().member_id;
        member.rejoin();
        member
    }

    fn join_request(&self) -> JoinGroupRequest {
        let subscription =
            embed(&ConsumerProtocolSubscription::default().with_topics(vec![text(LOG)]));
        JoinGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(2 * SESSION_MS)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default()
                    .with_name(text("roundrobin"))
                    .with_metadata(subscription),
            ])
    }

    /// Gives up its partitions and gets new ones. The leader distributes them round-robin.
    #[track_caller]
    pub fn rejoin(&mut self) {
        let joined =
            ask_group(&self.cluster, 5, &self.join_request(), |response| response.error_code)
                .unwrap();
        self.generation = joined.generation_id;
        let assignments = (0..).zip(&joined.members).map(|(first, member)| {
            let partitions = (first..PARTITIONS).step_by(joined.members.len()).collect();
            let share =
                TopicPartition::default().with_topic(topic(LOG)).with_partitions(partitions);
            let assignment =
                embed(&ConsumerProtocolAssignment::default().with_assigned_partitions(vec![share]));
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(assignment)
        });
        let request = SyncGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assignments.collect());
        let synced = ask_group(&self.cluster, 3, &request, |response| response.error_code).unwrap();
        let assignment =
            ConsumerProtocolAssignment::decode(&mut synced.assignment.slice(2..), 0).unwrap();
        self.partitions =
            assignment.assigned_partitions.into_iter().flat_map(|share| share.partitions).collect();
    }

    #[track_caller]
    pub fn heartbeat(&self) -> Result<(), ErrorNumber> {
        let request = HeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        ask_group(&self.cluster, 3, &request, |response| response.error_code).map(drop)
    }

    /// Sends heartbeats until the coordinator announces a rebalance, and takes part in it.
    #[track_caller]
    pub fn follow_rebalance(&mut self) {
        assert_eq!(
            eventually("a rebalance", || self.heartbeat(), Result::is_err),
            Err(REBALANCE_IN_PROGRESS)
        );
        self.rejoin();
    }

    #[track_caller]
    pub fn commit(&self, partition: i32, offset: i64) -> Result<(), ErrorNumber> {
        commit(&self.cluster, &self.id, self.generation, partition, offset)
    }

    #[track_caller]
    pub fn leave(self) {
        let request =
            LeaveGroupRequest::default().with_group_id(text(GROUP).into()).with_member_id(self.id);
        ask_group(&self.cluster, 1, &request, |response| response.error_code).unwrap();
    }
}

#[test]
fn a_group_keeps_its_members_and_offsets_when_its_coordinator_dies() {
    simulate(|| {
        let cluster = start_with_log(Cluster::plan().pyramids(3));
        let mut first = ClassicMember::join(&cluster);
        assert_eq!(first.partitions, [0, 1, 2, 3]);
        let second = thread::scope(|scope| {
            let joining = scope.spawn(|| ClassicMember::join(&cluster));
            first.follow_rebalance();
            joining.join().unwrap()
        });
        let mut shares = [&first.partitions, &second.partitions];
        shares.sort();
        assert_eq!(shares, [&[0, 2], &[1, 3]]);
        assert_eq!(summary(&cluster), "classic,Stable,2");
        let partition = second.partitions[0];
        second.commit(partition, 5).unwrap();

        kill_coordinator(&cluster, GROUP);
        assert_eq!([first.heartbeat(), second.heartbeat()], [Ok(()); 2]);
        assert_eq!(cluster.committed_offset(GROUP, LOG, partition), Some(5));
        assert_eq!(
            commit(&cluster, &first.id, first.generation - 1, partition, 9),
            Err(ILLEGAL_GENERATION)
        );
        second.commit(partition, 6).unwrap();

        note("the session of a silent member expires");
        let silent_since = elapsed();
        first.follow_rebalance();
        assert!(elapsed() - silent_since > 9 * SECOND);
        assert_eq!(first.partitions, [0, 1, 2, 3]);
        assert_eq!(second.commit(partition, 9), Err(UNKNOWN_MEMBER_ID));
        first.leave();
        assert_eq!(summary(&cluster), "classic,Empty,0");
        assert_eq!(cluster.committed_offset(GROUP, LOG, partition), Some(6));
    });
}

#[test]
fn losses_count_in_a_partition_for_which_a_member_has_not_committed_yet() {
    simulate(|| {
        let cluster = start_with_log(Cluster::plan());
        let log = cluster.log(LOG);
        let produce = |count| {
            for partition in [0, 1] {
                cluster.producer().send_values(LOG, partition, vec!["v"; count]).unwrap();
            }
        };
        let expire = |end| {
            log.alter(&[("retention.ms", "1")]);
            let starts = || [0, 1].map(|partition| cluster.offset_at(LOG, partition, -2).unwrap());
            eventually("the retention", starts, |starts| *starts == [end; 2]);
            log.alter(&[("retention.ms", "3600000")]);
        };
        let commit = |partition, offset| {
            let member = ClassicMember::join(&cluster);
            member.commit(partition, offset).unwrap();
            member.leave();
        };
        let described = || cluster.run(&["group", "describe", GROUP]);
        let query = "SELECT expired_max FROM sys.group_offsets ORDER BY partition";

        // These records have expired before the group began.
        produce(5);
        expire(5);
        produce(10);
        commit(1, 8);
        assert_has(described(), "lag 7 plus that of 1 uncommitted of 2 partitions\n");
        assert_eq!(cluster.sql(query), ["0"]);

        cluster.restart();
        expire(15);
        assert_has(described(), "expired at most 17\n");
        assert_eq!(cluster.sql(query), ["10", "7"]);
        assert_has(cluster.run(&["status"]), "may have lost unread records, at most 17;");
        assert_eq!(cluster.committed_offset(GROUP, LOG, 0), None);

        produce(1);
        commit(0, 16);
        commit(1, 16);
        assert_has(described(), "lag 0, expired at most 17\n");
        cluster.run(&["group", "delete", GROUP]);
        assert_eq!(cluster.sql("SELECT count(*) FROM sys.groups"), ["0"]);
    });
}

#[test]
fn losses_count_without_a_commit_in_a_log_that_was_created_again() {
    simulate(|| {
        let plan = Cluster::plan().bucket(&Bucket::start()).set("tier_delete_delay", "20s");
        let cluster = plan.start();
        let create = |partition| {
            let settings = [("retention.ms", "3600000")];
            cluster.log(LOG).create_with(&settings, json!({ "partitions": PARTITIONS }));
            let member = ClassicMember::join(&cluster);
            member.commit(partition, 0).unwrap();
            member.leave();
        };
        create(0);
        cluster.run(&["log", "delete", LOG]);
        create(1);
        for partition in [0, 2] {
            cluster.producer().send_values(LOG, partition, ["v"; 10]).unwrap();
        }
        cluster.log(LOG).alter(&[("retention.ms", "1")]);
        let counts = || cluster.sql("SELECT expired_max FROM sys.group_offsets ORDER BY partition");
        eventually("the losses", counts, |counts| *counts == ["10", "0", "10"]);
        assert_has(cluster.run(&["status"]), "may have lost unread records, at most 20;");

        note("a later change of the directory removes the offset of the deleted log");
        advance(60 * SECOND);
        cluster.log("later").create(&[]);
        advance(5 * SECOND);
        assert_has(cluster.run(&["status"]), "may have lost unread records, at most 20;");
    });
}

#[test]
fn losses_count_after_the_first_commit_was_aborted() {
    simulate(|| {
        let cluster = start_with_log(Cluster::plan());
        cluster.log(LOG).alter(&[("retention.ms", "3600000")]);
        let (member, mut producer) =
            (ClassicMember::join(&cluster), cluster.transactional_producer("copier"));
        producer.send_offset_of((&member.id, member.generation), GROUP, LOG, 1, 0).unwrap();
        producer.abort().unwrap();
        cluster.producer().send_values(LOG, 0, ["v"; 10]).unwrap();
        cluster.delete_records(LOG, 0, 10).unwrap();
        member.commit(0, 10).unwrap();
        assert_has(cluster.run(&["group", "describe", GROUP]), "expired at most 10\n");
    });
}

#[test]
fn a_silent_partition_does_not_stop_the_counts_of_another_log() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let retention = [("retention.ms", "3600000")];
        cluster.log(LOG).create_with(&retention, json!({ "partitions": PARTITIONS }));
        let layout = json!({ "partitions": 3, "replication_factor": 1 });
        let single = cluster.log("single").create_with(&retention, layout);
        ClassicMember::join(&cluster).leave();
        cluster.log("__groups").wait_in_sync();
        cluster.kill(&single.leader_of(1));
        advance(5 * SECOND);
        let member = ClassicMember::join(&cluster);
        for log in ["single", LOG] {
            commit_in(&cluster, (&member.id, member.generation), log, 0, 0).unwrap();
        }
        cluster.producer().send_values(LOG, 1, ["v"; 5]).unwrap();
        cluster.delete_records(LOG, 1, 5).unwrap();
        let counts = || cluster.get(&format!("/v1/groups/{GROUP}"))["offsets"].clone();
        assert!(counts().items().iter().any(|it| it["expired_max"] == 5), "{}", counts());
    });
}

#[test]
fn a_partition_that_is_silent_during_the_first_commit_shows_no_loss() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let layout = json!({ "partitions": PARTITIONS, "replication_factor": 1 });
        let log = cluster.log(LOG).create_with(&[("retention.ms", "1")], layout);
        for partition in 0..PARTITIONS {
            cluster.producer().send_values(LOG, partition, ["v"; 5]).unwrap();
            eventually(
                "the retention",
                || cluster.offset_at(LOG, partition, -2).unwrap(),
                |it| *it == 5,
            );
        }
        ClassicMember::join(&cluster).leave();
        let (partitions, own) = (log.partitions(), log.leader());
        let mut leaders = partitions.iter().map(|partition| partition["leader"].text());
        let other = leaders.find(|leader| *leader != own).unwrap();
        cluster.log("__groups").wait_in_sync();
        cluster.kill(other);
        advance(5 * SECOND);
        let commit = || {
            let member = ClassicMember::join(&cluster);
            member.commit(0, 5).unwrap();
            member.leave();
        };
        commit();
        cluster.start(other);
        advance(15 * SECOND);
        commit();
        let offsets = cluster.get(&format!("/v1/groups/{GROUP}"))["offsets"].clone();
        let counts = Vec::from_iter(offsets.items().iter().map(|it| it["expired_max"].clone()));
        assert_eq!(counts, [0; 4]);
    });
}
