//! Changes of logs that are being served, and the protection of internal logs.

use super::{TestNode, batch, eventually, machine};
use pyralog_model::{
    ApiError, ErrorCode, LogMark, LogName, LogSettings, Offset, PartitionId, Schema,
};
use pyralog_shen::CreateLog;

fn code(error: ApiError) -> ErrorCode {
    error.code
}

fn schema(columns: &str) -> Schema {
    columns.parse().unwrap()
}

fn set(key: &str, value: Option<&str>) -> Vec<(String, Option<String>)> {
    vec![(key.to_owned(), value.map(str::to_owned))]
}

async fn append_all(node: &TestNode, id: PartitionId, bytes: usize, count: usize) {
    for _ in 0..count {
        node.append(id, &vec![7; bytes]).await.unwrap();
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn concurrent_creations_of_an_internal_log_get_the_same_log() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let name: LogName = "__groups".parse().unwrap();
    let make = || node.shen.admin().create_internal_log(name.clone(), 3, LogSettings::default());
    let (one, other) = tokio::join!(make(), make());
    let (one, other) = (one.unwrap(), other.unwrap());
    assert_eq!((one.number, one.internal, one.partitions), (other.number, true, 3));
    assert_eq!(make().await.unwrap().number, one.number, "and later calls");
    let users = LogName::for_user("groups").unwrap();
    let refused = node.shen.admin().create_internal_log(users, 1, LogSettings::default()).await;
    assert_eq!(refused.map(|_| ()).map_err(code), Err(ErrorCode::LogNameInvalid));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn only_the_cluster_changes_internal_logs() {
    let node = TestNode::start(&machine()).await;
    let name: LogName = "__groups".parse().unwrap();
    let settings = LogSettings::default();
    let log = node.shen.admin().create_internal_log(name.clone(), 1, settings).await.unwrap();
    let (number, id) = (log.number, PartitionId::new(log.number.0, 0));
    let not_yours = Err(ErrorCode::LogNameInvalid);
    let users = &node.shen;
    assert_eq!(users.records().append(id, batch(b"x")).await.map(|_| ()).map_err(code), not_yours);
    assert_eq!(users.admin().delete_log(number).await.map(drop).map_err(code), not_yours);
    assert_eq!(users.admin().add_partitions(number, 2, false).await.map_err(code), not_yours);
    assert_eq!(
        users.records().delete_records(id, Offset(0)).await.map(|_| ()).map_err(code),
        not_yours
    );
    let altered =
        users.admin().alter_settings(number, set("scarab.ids", Some("false")), false).await;
    assert_eq!(altered.map(|_| ()).map_err(code), not_yours);
    let altered = users.admin().alter_schema(number, schema("a TEXT")).await;
    assert_eq!(altered.map(|_| ()).map_err(code), not_yours);
    let create = CreateLog { name, ..creation("x", None) };
    assert_eq!(users.admin().create_log(create).await.map(|_| ()).map_err(code), not_yours);
    let clusters = node.shen.for_cluster();
    clusters.records().append(id, batch(b"kept")).await.unwrap().await.unwrap();
    assert_eq!(node.values(id).await, [b"kept"]);
    assert_eq!(clusters.records().delete_records(id, Offset(1)).await, Ok(Offset(1)));
    node.kill().await;
}

fn creation(name: &str, schema: Option<Schema>) -> CreateLog {
    CreateLog {
        name: LogName::for_user(name).unwrap(),
        partitions: Some(1),
        replication_factor: None,
        settings: Vec::new(),
        schema,
        validate_only: false,
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn changed_settings_apply_at_once_and_after_a_restart() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("grown", 1).await.unwrap();
    let segments = |node: &TestNode| node.shen.records().partition(id).unwrap().sizes.segments;
    append_all(&node, id, 16 << 10, 24).await;
    assert!(segments(&node) < 2, "a segment of a gigabyte is not full");
    let small = set("segment.bytes", Some("65536"));
    node.shen.admin().alter_settings(id.log, small.clone(), true).await.unwrap();
    let mut defaults = LogSettings::default();
    defaults.set_mark(LogMark::Original, true);
    assert_eq!(node.shen.view().log("grown").unwrap().settings, defaults, "only checked");
    let altered = node.shen.admin().alter_settings(id.log, small, false).await.unwrap();
    assert_eq!(altered.segment_bytes, 65_536);
    append_all(&node, id, 16 << 10, 60).await;
    eventually("segments of 64 KiB", || segments(&node) > 3).await;
    node.kill().await;
    let node = TestNode::start(&fixture).await;
    let before = segments(&node);
    append_all(&node, id, 16 << 10, 60).await;
    eventually("and after a start", || segments(&node) > before + 3).await;
    let back = node.shen.admin().alter_settings(id.log, set("segment.bytes", None), false).await;
    defaults.set_next_revision(&altered);
    assert_eq!(back.unwrap(), defaults);
    let wrong = node.shen.admin().alter_settings(id.log, set("segmnt.bytes", None), false).await;
    assert_eq!(wrong.map_err(code), Err(ErrorCode::SettingInvalid));
    let ids = set("scarab.ids", Some("false"));
    node.shen.admin().alter_settings(id.log, ids, false).await.unwrap();
    let replaced =
        node.shen.admin().replace_settings(id.log, set("segment.bytes", Some("70000")), false);
    let replaced = replaced.await.unwrap();
    assert!(replaced.scarab_ids && replaced.segment_bytes == 70_000, "the others are defaults");
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn concurrent_changes_of_settings_are_all_kept() {
    let node = TestNode::start(&machine()).await;
    let id = node.create("shared", 1).await.unwrap();
    let alter = |key, value| node.shen.admin().alter_settings(id.log, set(key, Some(value)), false);
    for (bytes, ids) in [("70000", "false"), ("80000", "true"), ("90000", "false")] {
        let (one, other) = tokio::join!(alter("segment.bytes", bytes), alter("scarab.ids", ids));
        one.unwrap();
        other.unwrap();
        let settings = node.shen.view().log("shared").unwrap().settings.clone();
        assert_eq!(
            (settings.segment_bytes.to_string(), settings.scarab_ids.to_string()),
            (bytes.into(), ids.into())
        );
    }
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn added_partitions_are_served() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("wide", 2).await.unwrap();
    node.append(id, b"kept").await.unwrap();
    let add = |total, only| node.shen.admin().add_partitions(id.log, total, only);
    add(5, true).await.unwrap();
    assert_eq!(node.shen.view().log("wide").unwrap().partitions, 2, "only checked");
    add(5, false).await.unwrap();
    let last = PartitionId::new(id.log.0, 4);
    node.append(last, b"new").await.unwrap();
    for total in [0, 4, 5, 17] {
        let refused = add(total, false).await.map_err(code);
        assert_eq!(refused, Err(ErrorCode::PartitionsInvalid), "{total}");
    }
    node.create("rest", 15).await.unwrap();
    assert_eq!(add(6, false).await.map_err(code), Err(ErrorCode::PartitionsInvalid), "no room");
    node.kill().await;
    let node = TestNode::start(&fixture).await;
    eventually("it serves", || node.shen.records().watermarks(last).is_ok()).await;
    assert_eq!(node.values(last).await, [b"new"]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_extended_schema_survives_a_restart() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let made =
        node.shen.admin().create_log(creation("typed", Some(schema("a TEXT")))).await.unwrap();
    assert_eq!(made.schema, Some(schema("a TEXT")));
    let grown =
        node.shen.admin().alter_schema(made.number, schema("a TEXT, b DATE")).await.unwrap();
    assert_eq!((grown.version, grown.to_string()), (2, "a TEXT, b DATE".to_owned()));
    let again =
        node.shen.admin().alter_schema(made.number, schema("a TEXT, b DATE")).await.unwrap();
    assert_eq!(again, grown);
    let less = node.shen.admin().alter_schema(made.number, schema("a TEXT")).await;
    assert_eq!(less.map_err(code), Err(ErrorCode::SchemaInvalid));
    let plain = node.create("plain", 1).await.unwrap();
    node.shen.admin().alter_schema(plain.log, schema("c BIGINT")).await.unwrap();
    node.kill().await;
    let node = TestNode::start(&fixture).await;
    assert_eq!(node.shen.view().log("typed").unwrap().schema, Some(grown));
    assert_eq!(node.shen.view().log("plain").unwrap().schema, Some(schema("c BIGINT")));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_moved_log_start_survives_a_power_cut() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let id = node.create("short", 1).await.unwrap();
    let small = set("segment.bytes", Some("65536"));
    node.shen.admin().alter_settings(id.log, small, false).await.unwrap();
    append_all(&node, id, 16 << 10, 40).await;
    eventually("some segments", || node.shen.records().partition(id).unwrap().sizes.segments > 3)
        .await;
    let bytes = || node.shen.records().partition(id).unwrap().sizes.segment_bytes;
    let before = bytes();
    assert_eq!(node.shen.records().delete_records(id, Offset(20)).await, Ok(Offset(20)));
    assert!(bytes() < before, "segments are removed");
    assert_eq!(node.shen.records().watermarks(id).unwrap().log_start, Offset(20));
    assert_eq!(
        node.shen.records().delete_records(id, Offset(3)).await,
        Ok(Offset(20)),
        "never back"
    );
    let past = node.shen.records().delete_records(id, Offset(41)).await;
    assert_eq!(past.map_err(code), Err(ErrorCode::OffsetOutOfRange));
    let below = node.shen.records().read(id, Offset(19), 1).await.map(|_| ());
    assert_eq!(below.map_err(code), Err(ErrorCode::OffsetOutOfRange));
    node.kill().await;
    fixture.disk.crash(1);
    let node = TestNode::start(&fixture).await;
    eventually("it serves", || node.shen.records().watermarks(id).is_ok()).await;
    assert_eq!(node.shen.records().watermarks(id).unwrap().log_start, Offset(20));
    let slice = node.shen.records().read(id, Offset(20), 1).await.unwrap();
    assert_eq!(slice.watermarks.log_start, Offset(20));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_end_offset_of_each_leader_epoch_is_known() {
    let fixture = machine();
    let mut begins = Vec::new();
    for start in 0..4 {
        let node = TestNode::start(&fixture).await;
        let id = match start {
            0 => node.create("led", 1).await.unwrap(),
            _ => PartitionId::new(1, 0),
        };
        eventually("it serves", || node.shen.records().watermarks(id).is_ok()).await;
        let marks = node.shen.records().watermarks(id).unwrap();
        // The third epoch has no records, so the fourth start uses its number again.
        if start != 3 {
            begins.push((marks.epoch, marks.high));
        }
        if start != 2 {
            node.append(id, b"a").await.unwrap();
            node.append(id, b"b").await.unwrap();
        }
        let high = node.shen.records().watermarks(id).unwrap().high;
        assert_eq!(
            node.shen.records().epoch_end(id, marks.epoch).await,
            Ok(Some((marks.epoch, high)))
        );
        let next = pyralog_model::LeaderEpoch(marks.epoch.0 + 1);
        assert_eq!(node.shen.records().epoch_end(id, next).await, Ok(None), "it has not begun");
        for pair in begins.windows(2) {
            let ((epoch, _), (_, end)) = (pair[0], pair[1]);
            assert_eq!(node.shen.records().epoch_end(id, epoch).await, Ok(Some((epoch, end))));
        }
        let before = pyralog_model::LeaderEpoch(0);
        assert_eq!(node.shen.records().epoch_end(id, before).await, Ok(Some((before, Offset(0)))));
        node.kill().await;
    }
}
