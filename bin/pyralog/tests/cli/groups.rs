//! `pyralog group`, with a consumer that uses the Kafka protocol.

use crate::http::send;
use crate::process::TestNode;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// A connection of a consumer with the client id "reader".
struct Consumer(TcpStream);

impl Consumer {
    fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(Some(text("reader")));
        let mut body = Vec::new();
        header.encode(&mut body, R::header_version(version)).unwrap();
        request.encode(&mut body, version).unwrap();
        self.0.write_all(&(body.len() as u32).to_be_bytes()).unwrap();
        self.0.write_all(&body).unwrap();
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).unwrap();
        let mut frame = bytes::Bytes::from(frame);
        ResponseHeader::decode(&mut frame, R::Response::header_version(version)).unwrap();
        R::Response::decode(&mut frame, version).unwrap()
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn group() -> GroupId {
    GroupId(text("readers"))
}

/// Commits an offset in partition 0 of "flights" without being a member.
fn commit(consumer: &mut Consumer, offset: i64) {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(text("noon")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text("flights")))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let answer = consumer.call(7, &request);
    assert_eq!(answer.topics[0].partitions[0].error_code, 0);
}

/// Joins the group, assigns both partitions of "flights", and returns the member id.
fn join(consumer: &mut Consumer) -> StrBytes {
    let request = JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let joined = consumer.call(2, &request);
    assert_eq!(joined.error_code, 0);
    let assigned = [
        &[0, 1, 0, 0, 0, 1, 0, 7][..],
        b"flights",
        &[0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff],
    ];
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(assigned.concat().into());
    let request = SyncGroupRequest::default()
        .with_group_id(group())
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    assert_eq!(consumer.call(2, &request).error_code, 0);
    joined.member_id
}

/// Deletes the records of partition 0 of "flights" below `offset`.
fn delete_records(consumer: &mut Consumer, offset: i64) {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(text("flights")))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let answer = consumer.call(1, &request);
    let partition = &answer.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.low_watermark), (0, offset));
}

#[test]
fn deleted_records_do_not_count_as_lag() {
    let node = TestNode::dev(&[]);
    node.run_ok(&["log", "create", "flights", "--partitions", "1"]);
    node.run_with_input(&["produce", "flights"], b"a\nb\nc\nd\ne\n");
    let mut consumer = Consumer(TcpStream::connect(&node.kafka).unwrap());
    commit(&mut consumer, 1);
    delete_records(&mut consumer, 3);
    let offset = &node.json(&["group", "describe", "readers"])["offsets"][0];
    assert_eq!((&offset["committed"], &offset["lag"]), (&json!(1), &json!(2)));
    let csv = |query: &str| node.run_ok(&["sql", query, "-o", "csv"]);
    let offsets = "SELECT log, partition, committed, high, lag, metadata FROM sys.group_offsets";
    let expect = "log,partition,committed,high,lag,metadata\nflights,0,1,5,2,noon\n";
    assert_eq!(csv(offsets), expect);
    let groups = "SELECT group_name, state, members FROM sys.groups";
    assert_eq!(csv(groups), "group_name,state,members\nreaders,Empty,0\n");
    assert_eq!(csv("SELECT count(*) FROM sys.group_members"), "count(*)\n0\n");
    let (_, metrics) = send(&node, "GET", "/metrics", "");
    let series =
        "pyralog_consumer_group_lag{group=\"readers\",log=\"flights\",partition=\"0\"} 2\n";
    assert!(metrics.contains(series), "{metrics}");
}

#[test]
fn groups_are_listed_described_reset_and_deleted() {
    let node = TestNode::dev(&[]);
    assert!(node.run_ok(&["group", "list"]).contains("no groups"));
    node.run_ok(&["log", "create", "flights", "--partitions", "2"]);
    node.run_with_input(&["produce", "flights", "--partition", "0"], b"a\nb\nc\nd\n");
    let mut consumer = Consumer(TcpStream::connect(&node.kafka).unwrap());
    commit(&mut consumer, 3);
    let list = node.json(&["group", "list"]);
    assert_eq!(
        list,
        json!([{ "name": "readers", "state": "Empty", "group_type": "classic", "protocol_type": "", "member_count": 0 }])
    );
    let offset = &node.json(&["group", "describe", "readers"])["offsets"][0];
    assert_eq!(
        (&offset["committed"], &offset["end"], &offset["lag"], &offset["metadata"]),
        (&json!(3), &json!(4), &json!(1), &json!("noon"))
    );

    // With a member, partitions without a committed offset are shown too.
    let member = join(&mut consumer);
    let group = node.json(&["group", "describe", "readers"]);
    assert_eq!(
        (&group["state"], &group["assignor"], &group["leader"]),
        (&json!("Stable"), &json!("range"), &json!(&*member))
    );
    let assigned = &group["members"][0]["assigned"];
    assert_eq!(*assigned, json!([{ "log": "flights", "partitions": [0, 1] }]));
    let of_second = &group["offsets"][1];
    assert_eq!(
        (&of_second["partition"], &of_second["committed"], &of_second["member"]),
        (&json!(1), &Value::Null, &json!(&*member))
    );
    let table = node.run_ok(&["group", "describe", "readers"]);
    assert_eq!(group["members"][0]["client_host"], json!("127.0.0.1"));
    for part in ["readers: Stable, generation", "assignor range, lag 1", "flights 0,1"] {
        assert!(table.contains(part), "{part:?} is missing from: {table}");
    }
    let reset = ["group", "reset", "readers", "--log", "flights"];
    node.assert_fails(
        &[&reset[..], &["--to-latest"]].concat(),
        1,
        &["group-not-empty", "stop its consumers"],
    );
    node.assert_fails(&["group", "delete", "readers"], 1, &["group-not-empty"]);
    let request = LeaveGroupRequest::default().with_group_id(self::group());
    assert_eq!(consumer.call(2, &request.with_member_id(member)).error_code, 0);

    let place = |words: &[&str]| -> Vec<(Value, Value)> {
        let reply = node.json(&[&reset[..], words].concat());
        let rows = reply["partitions"].as_array().unwrap().iter();
        rows.map(|row| (row["before"].clone(), row["after"].clone())).collect()
    };
    let (three, four, nothing) = (json!(3), json!(4), Value::Null);
    let dry = place(&["--to-earliest", "--dry-run"]);
    assert_eq!(dry, [(three.clone(), json!(0)), (nothing.clone(), json!(0))]);
    assert_eq!(place(&["--shift-by", "-2", "-p", "0"]), [(three, json!(1))]);
    assert_eq!(place(&["--to-offset", "99", "-p", "0"]), [(json!(1), four.clone())]);
    assert_eq!(place(&["--to-time", "2013-01-01T00:00:00Z", "-p", "0"]), [(four, json!(0))]);
    assert_eq!(place(&["--to-latest", "-p", "1"]), [(nothing, json!(0))]);
    let offsets = &node.json(&["group", "describe", "readers"])["offsets"];
    assert_eq!((&offsets[0]["lag"], &offsets[1]["lag"]), (&json!(4), &json!(0)));

    node.assert_fails(
        &["group", "describe", "raeders"],
        3,
        &["group-not-found", "did you mean 'readers'?"],
    );
    node.assert_fails(&["group", "delete", "zzz"], 3, &["group-not-found", "pyralog group list"]);
    let wrong_log = ["group", "reset", "readers", "--log", "fligths", "--to-latest"];
    node.assert_fails(&wrong_log, 3, &["log-not-found", "did you mean 'flights'?"]);
    let wrong_partition = [&reset[..], &["--to-latest", "-p", "7"]].concat();
    node.assert_fails(&wrong_partition, 3, &["partition-not-found", "partitions 0 to 1, not 7"]);
    node.assert_fails(&reset, 2, &["--to-earliest"]);
    node.assert_fails(&["group", "reset", "readers", "--to-latest"], 2, &["--all-logs"]);
    node.assert_fails(
        &["group", "reset", "raeders", "--all-logs", "--to-latest"],
        3,
        &["'readers'?"],
    );

    // Resets all committed offsets, and creates a new group.
    node.run_ok(&["log", "create", "weather", "--partitions", "1"]);
    node.run_ok(&["group", "reset", "readers", "--log", "weather", "--to-latest"]);
    let all = node.json(&["group", "reset", "readers", "--all-logs", "--to-earliest"]);
    let logs: Vec<_> = all.as_array().unwrap().iter().map(|reply| &reply["log"]).collect();
    assert_eq!(logs, ["flights", "weather"]);
    assert_eq!(all[0]["partitions"][0]["after"], json!(0));
    let new = ["group", "reset", "newcomers", "--log", "flights", "--to-latest"];
    node.json(&[&new[..], &["--dry-run"]].concat());
    node.assert_fails(&["group", "describe", "newcomers"], 3, &["group-not-found"]);
    let begins = node.json(&new);
    assert_eq!(begins["partitions"][0], json!({ "partition": 0, "before": null, "after": 4 }));
    assert_eq!(node.json(&["group", "describe", "newcomers"])["offsets"][0]["lag"], json!(0));
    node.run_ok(&["group", "delete", "newcomers"]);

    assert!(node.run_ok(&["group", "delete", "readers"]).contains("deleted readers"));
    assert_eq!(node.json(&["group", "list"]), json!([]));
    node.stop();
}
