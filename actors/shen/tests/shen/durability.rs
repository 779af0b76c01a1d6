//! The three durabilities of logs, behind the façade.

use super::{TestNode, batch, machine};
use pyralog_model::{Durability, ErrorCode, LeaderEpoch, LogName, Offset, PartitionId};
use pyralog_shen::{CreateLog, Shen};

fn creation(name: &str, settings: &[(&str, &str)]) -> CreateLog {
    let settings = settings.iter().map(|(key, value)| ((*key).into(), (*value).into()));
    CreateLog {
        name: LogName::for_user(name).unwrap(),
        partitions: Some(1),
        replication_factor: None,
        settings: settings.collect(),
        schema: None,
        validate_only: false,
    }
}

async fn made(shen: &Shen, name: &str, durability: Durability) -> PartitionId {
    let text = durability.to_string();
    let log =
        shen.admin().create_log(creation(name, &[("pyralog.durability", &text)])).await.unwrap();
    assert_eq!(log.settings.durability, durability);
    PartitionId::new(log.number.0, 0)
}

fn change(key: &str, value: Option<&str>) -> Vec<(String, Option<String>)> {
    vec![(key.to_owned(), value.map(str::to_owned))]
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn each_durability_keeps_its_promise_after_a_restart() {
    let fixture = machine();
    let node = TestNode::start(&fixture).await;
    let all = [Durability::Fsync, Durability::PageCache, Durability::Memory];
    let mut ids = Vec::new();
    for durability in all {
        let id = made(&node.shen, &durability.to_string(), durability).await;
        for value in [b"a", b"b", b"c"] {
            let appended =
                node.shen.records().append(id, batch(value)).await.unwrap().await.unwrap();
            assert_eq!(appended.durability, durability);
        }
        assert_eq!(node.values(id).await, [b"a", b"b", b"c"]);
        assert_eq!(node.shen.records().delete_records(id, Offset(1)).await, Ok(Offset(1)));
        assert_eq!(node.shen.records().watermarks(id).unwrap().log_start, Offset(1));
        let before = node.shen.records().read(id, Offset(0), 100).await.map(|_| ()).unwrap_err();
        assert_eq!(before.code, ErrorCode::OffsetOutOfRange);
        ids.push(id);
    }
    let led: Vec<LeaderEpoch> =
        ids.iter().map(|id| node.shen.records().watermarks(*id).unwrap().epoch).collect();
    node.kill().await;
    let node = TestNode::start(&fixture).await;
    for ((id, durability), led) in ids.iter().zip(all).zip(led) {
        node.shen.view().wait_until_served(*id).await;
        let marks = node.shen.records().watermarks(*id).unwrap();
        assert!(marks.epoch > led, "{durability}");
        match durability {
            Durability::Memory => assert!(marks.log_start == marks.high && marks.high > Offset(3)),
            _ => assert_eq!((marks.log_start, marks.high), (Offset(1), Offset(3))),
        }
        let next = node.append(*id, b"d").await.unwrap();
        assert_eq!(next, marks.high, "{durability}");
        // The end of the previous epoch is known.
        let ended = node.shen.records().epoch_end(*id, led).await.unwrap();
        let end = if durability == Durability::Memory { marks.log_start } else { Offset(3) };
        assert_eq!(ended, Some((led, end)), "{durability}");
        node.shen.admin().delete_log(id.log).await.unwrap();
    }
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_durability_of_a_log_cannot_change() {
    let node = TestNode::start(&machine()).await;
    let id = made(&node.shen, "fast", Durability::PageCache).await;
    for value in [Some("fsync"), Some("memory"), None] {
        for validate_only in [true, false] {
            let change = change("pyralog.durability", value);
            let refused =
                node.shen.admin().alter_settings(id.log, change, validate_only).await.unwrap_err();
            assert_eq!(refused.code, ErrorCode::SettingInvalid);
            assert!(refused.message.contains("and cannot be changed"), "{}", refused.message);
        }
    }
    let explicit = node.shen.admin().replace_settings(
        id.log,
        change("pyralog.durability", Some("fsync")),
        false,
    );
    assert_eq!(explicit.await.unwrap_err().code, ErrorCode::SettingInvalid);
    // Kafka's older request replaces all settings. The durability stays.
    let replaced =
        node.shen.admin().replace_settings(id.log, change("retention.ms", Some("5")), false).await;
    assert_eq!(replaced.unwrap().durability, Durability::PageCache);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_log_in_memory_is_not_compacted() {
    let node = TestNode::start(&machine()).await;
    let settings = [("cleanup.policy", "compact"), ("pyralog.durability", "memory")];
    for validate_only in [true, false] {
        let create = CreateLog { validate_only, ..creation("never", &settings) };
        let refused = node.shen.admin().create_log(create).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::SettingInvalid);
        assert!(refused.message.contains("use 'delete'"), "{}", refused.message);
    }
    let id = made(&node.shen, "kept", Durability::Memory).await;
    let compact = change("cleanup.policy", Some("compact,delete"));
    let refused = node.shen.admin().alter_settings(id.log, compact, false).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::SettingInvalid);
    let bytes = change("retention.bytes", Some("20000"));
    node.shen.admin().alter_settings(id.log, bytes, false).await.unwrap();
    for _ in 0..40 {
        node.append(id, &[7; 1_000]).await.unwrap();
    }
    let marks = node.shen.records().watermarks(id).unwrap();
    assert!((20..40).contains(&marks.log_start.0), "{marks:?}");
    node.kill().await;
}
