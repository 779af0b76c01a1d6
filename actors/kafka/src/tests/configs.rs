//! DescribeConfigs, IncrementalAlterConfigs and AlterConfigs.

use super::admin::internal_log;
use super::client::Client;
use super::harness::Harness;
use super::requests::{batch, text, topic, with_configs};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    alter_configs_request, incremental_alter_configs_request,
};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn resource(kind: i8, name: &str) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(None)
}

fn describe_request(resources: Vec<DescribeConfigsResource>) -> DescribeConfigsRequest {
    DescribeConfigsRequest::default().with_resources(resources)
}

async fn describe(client: &mut Client, kind: i8, name: &str) -> DescribeConfigsResult {
    let request = describe_request(vec![resource(kind, name)]).with_include_synonyms(true);
    client.call(4, &request.with_include_documentation(true)).await.results.remove(0)
}

/// The value and the source of a setting of `flights`.
async fn setting(client: &mut Client, key: &str) -> (String, i8) {
    let described = describe(client, 2, "flights").await;
    let row = row(&described, key);
    (row.value.as_ref().unwrap().to_string(), row.config_source)
}

fn row<'a>(result: &'a DescribeConfigsResult, key: &str) -> &'a DescribeConfigsResourceResult {
    result.configs.iter().find(|row| &*row.name == key).expect(key)
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_of_describe_configs_describes_logs_and_this_node() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let node = harness.shen.view().node().0.to_string();
    for version in 1..=4 {
        let mut request =
            describe_request(vec![resource(2, "flights"), resource(4, &node), resource(4, "")]);
        request.include_synonyms = true;
        request.include_documentation = version >= 3;
        let response = client.call(version, &request).await;
        let [log, this, all] = &response.results[..] else { panic!("{response:?}") };
        assert_eq!((log.resource_type, &*log.resource_name), (2, "flights"));
        let keys: Vec<&str> = log.configs.iter().map(|row| &*row.name).collect();
        for key in ["cleanup.policy", "max.message.bytes", "retention.ms", "segment.bytes"] {
            assert!(keys.contains(&key), "{key} is missing in {keys:?}");
        }
        let segment = row(log, "segment.bytes");
        assert_eq!((segment.value.as_deref(), segment.config_source), (Some("1000000000"), 5));
        assert!(log.configs.iter().all(|row| !row.read_only));
        assert_eq!(&*segment.synonyms[0].name, "log.segment.bytes");
        if version >= 3 {
            assert_eq!(segment.config_type, 5);
            assert!(segment.documentation.as_ref().unwrap().contains("sealed"));
        }
        let partitions = row(this, "num.partitions");
        assert_eq!((partitions.value.as_deref(), partitions.config_source), (Some("5"), 4));
        assert!(this.configs.iter().all(|row| row.read_only && row.config_source == 4));
        assert_eq!((all.error_code, all.configs.len()), (0, 0));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn describe_configs_filters_keys_and_reports_missing_resources() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let keys = vec![text("retention.ms"), text("no.such.key")];
    let request = describe_request(vec![
        resource(2, "flights").with_configuration_keys(Some(keys)),
        resource(2, "flights"),
        resource(2, "missing"),
        resource(4, "99"),
        resource(8, "1"),
    ]);
    let response = client.call(4, &request).await;
    let found: Vec<(i16, usize)> =
        response.results.iter().map(|one| (one.error_code, one.configs.len())).collect();
    assert_eq!(found, [(0, 1), (3, 0), (42, 0), (42, 0)], "a duplicate resource is described once");
    assert!(
        response.results[0].configs[0].synonyms.is_empty(),
        "the request does not include them"
    );
    let none =
        describe_request(vec![resource(2, "flights").with_configuration_keys(Some(Vec::new()))]);
    assert!(
        client.call(4, &none).await.results[0].configs.len() > 5,
        "an empty list means all keys"
    );
}

type Change<'a> = (&'a str, i8, Option<&'a str>);

/// Alters the settings of one resource and returns its error code.
async fn alter(client: &mut Client, name: &str, changes: &[Change<'_>]) -> i16 {
    alter_in(client, 1, (2, name), changes, false).await
}

async fn alter_in(
    client: &mut Client,
    version: i16,
    (kind, name): (i8, &str),
    changes: &[Change<'_>],
    validate_only: bool,
) -> i16 {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = |&(key, operation, value): &Change<'_>| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(operation)
            .with_value(value.map(text))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(changes.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(validate_only);
    let mut response = client.call(version, &request).await;
    let result = response.responses.remove(0);
    assert_eq!((result.resource_type, &*result.resource_name), (kind, name));
    assert_eq!(result.error_message.is_some(), result.error_code != 0);
    result.error_code
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn incremental_alter_configs_changes_single_settings() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for version in 0..=1 {
        let set = [("segment.bytes", SET, Some("70000")), ("scarab.ids", SET, Some("false"))];
        let resource = (2, "flights");
        assert_eq!(alter_in(&mut client, version, resource, &set, true).await, 0);
        assert_eq!(setting(&mut client, "segment.bytes").await.1, 5, "it was only checked");
        assert_eq!(alter_in(&mut client, version, resource, &set, false).await, 0);
        assert_eq!(setting(&mut client, "segment.bytes").await, ("70000".to_owned(), 1));
        let described = describe(&mut client, 2, "flights").await;
        let synonyms = &row(&described, "segment.bytes").synonyms;
        let sources: Vec<(&str, i8)> = synonyms.iter().map(|s| (&*s.name, s.source)).collect();
        assert_eq!(sources, [("segment.bytes", 1), ("log.segment.bytes", 5)]);
        let delete = [("segment.bytes", DELETE, None)];
        assert_eq!(alter_in(&mut client, version, resource, &delete, false).await, 0);
        assert_eq!(setting(&mut client, "segment.bytes").await, ("1000000000".to_owned(), 5));
        assert_eq!(setting(&mut client, "scarab.ids").await, ("false".to_owned(), 1));
        assert_eq!(alter(&mut client, "flights", &[("scarab.ids", DELETE, None)]).await, 0);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_error_has_its_code_and_changes_nothing() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let internal = internal_log(&harness).await;
    let good = ("segment.bytes", SET, Some("70000"));
    for (changes, error) in [
        (&[good, ("no.such.key", SET, Some("1"))][..], 40),
        (&[good, ("max.message.bytes", SET, Some("many"))], 40),
        (&[good, ("max.message.bytes", SET, None)], 40),
        (&[good, ("max.message.bytes", APPEND, Some("1"))], 40),
        (&[good, ("max.message.bytes", SUBTRACT, Some("1"))], 40),
        (&[good, ("cleanup.policy", APPEND, Some("shrink"))], 40),
        (&[good, ("retention.ms", SET, Some("-2"))], 40),
        (&[good, ("min.cleanable.dirty.ratio", SET, Some("1.5"))], 40),
        (&[good, ("max.message.bytes", 9, Some("2000"))], 42),
        (&[good, good], 42),
    ] {
        assert_eq!(alter(&mut client, "flights", changes).await, error, "{changes:?}");
    }
    assert_eq!(setting(&mut client, "segment.bytes").await.1, 5);
    for harmless in [
        ("cleanup.policy", APPEND, Some("delete")),
        ("retention.ms", SET, Some("-1")),
        ("min.insync.replicas", SET, Some("1")),
        ("cleanup.policy", DELETE, None),
    ] {
        assert_eq!(alter(&mut client, "flights", &[harmless]).await, 0, "{harmless:?}");
    }
    assert_eq!(alter(&mut client, "missing", &[good]).await, 3);
    assert_eq!(alter(&mut client, &internal, &[("retention.ms", SET, Some("1"))]).await, 17);
    assert_eq!(alter(&mut client, &internal, &[good]).await, 0);
    assert_eq!(alter_in(&mut client, 1, (4, "1"), &[good], false).await, 42);
    assert_eq!(alter_in(&mut client, 1, (8, "1"), &[good], false).await, 42);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_can_be_appended_to_and_subtracted_from() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for (operation, value, policy, source) in [
        (APPEND, Some("compact"), "delete,compact", 1),
        (SUBTRACT, Some("delete"), "compact", 1),
        (SUBTRACT, Some("compact"), "", 1),
        (SET, Some("delete, compact"), "delete, compact", 1),
        (DELETE, None, "delete", 5),
    ] {
        assert_eq!(alter(&mut client, "flights", &[("cleanup.policy", operation, value)]).await, 0);
        assert_eq!(setting(&mut client, "cleanup.policy").await, (policy.to_owned(), source));
    }
    let both =
        [("retention.ms", SET, Some("1000")), ("min.cleanable.dirty.ratio", SET, Some("0.1"))];
    assert_eq!(alter(&mut client, "flights", &both).await, 0);
    assert_eq!(setting(&mut client, "retention.ms").await, ("1000".to_owned(), 1));
    assert_eq!(setting(&mut client, "min.cleanable.dirty.ratio").await, ("0.1".to_owned(), 1));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn alter_configs_replaces_all_settings() {
    use alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for version in 0..=2 {
        assert_eq!(alter(&mut client, "flights", &[("scarab.ids", SET, Some("false"))]).await, 0);
        let config = AlterableConfig::default()
            .with_name(text("segment.bytes"))
            .with_value(Some(text("70000")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("flights"))
            .with_configs(vec![config]);
        let request = AlterConfigsRequest::default().with_resources(vec![resource.clone()]);
        let result = client.call(version, &request).await.responses.remove(0);
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
        assert_eq!(setting(&mut client, "segment.bytes").await, ("70000".to_owned(), 1));
        assert_eq!(setting(&mut client, "scarab.ids").await, ("true".to_owned(), 5));
        let twice = AlterConfigsRequest::default().with_resources(vec![resource.clone(), resource]);
        let results = client.call(version, &twice).await.responses;
        assert!(results.iter().all(|result| result.error_code == 42));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_max_message_bytes_is_effective_at_once() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for (bytes, error) in [("2000", 10), ("6000", 0)] {
        harness.set("flights", &[("max.message.bytes", bytes)]).await;
        let appended = client.append("flights", batch(&[&"x".repeat(5_000)])).await;
        assert_eq!(appended.error_code, error, "{bytes}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_values_are_refused() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for (key, value, expected) in [
        ("min.insync.replicas", "2", "the number of copies of the log, 1"),
        ("pyralog.durability", "hope", "'page-cache'"),
    ] {
        let refused = client.create_topic(with_configs(topic("x", 1), &[(key, value)])).await;
        assert_eq!(refused.error_code, 40);
        let message = refused.error_message.unwrap();
        assert!(message.contains(key) && message.contains(expected), "{message:?}");
    }
    let in_memory = with_configs(topic("flights", 1), &[("pyralog.durability", "memory")]);
    assert_eq!(client.create_topic(in_memory).await.error_code, 0);
    let in_sync = [("min.insync.replicas", SET, Some("2"))];
    assert_eq!(alter(&mut client, "flights", &in_sync).await, 40, "it has one copy");
    let durable = [("pyralog.durability", SET, Some("fsync"))];
    assert_eq!(alter(&mut client, "flights", &durable).await, 40, "it cannot be changed");
}

/// All topic settings of Kafka 4.3, with its defaults.
const KAFKA_SETTINGS: [(&str, &str); 33] = [
    ("cleanup.policy", "delete"),
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.type", "producer"),
    ("compression.zstd.level", "3"),
    ("delete.retention.ms", "86400000"),
    ("file.delete.delay.ms", "60000"),
    ("flush.messages", "9223372036854775807"),
    ("flush.ms", "9223372036854775807"),
    ("follower.replication.throttled.replicas", ""),
    ("index.interval.bytes", "4096"),
    ("leader.replication.throttled.replicas", ""),
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.compaction.lag.ms", "9223372036854775807"),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.after.max.ms", "3600000"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.type", "CreateTime"),
    ("min.cleanable.dirty.ratio", "0.5"),
    ("min.compaction.lag.ms", "0"),
    ("min.insync.replicas", "1"),
    ("preallocate", "false"),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
    ("retention.bytes", "-1"),
    ("retention.ms", "604800000"),
    ("segment.bytes", "1073741824"),
    ("segment.index.bytes", "10485760"),
    ("segment.jitter.ms", "0"),
    ("segment.ms", "604800000"),
    ("unclean.leader.election.enable", "false"),
];

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_setting_of_kafka_is_accepted_and_reported_as_it_was_given() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    harness.shen.admin().raise_level_to_latest().await.unwrap();
    let as_people_write_them = [
        ("preallocate", "True"),
        ("remote.storage.enable", "FALSE"),
        ("min.cleanable.dirty.ratio", "0.50"),
        ("max.message.bytes", "104857600"),
    ];
    for settings in [&KAFKA_SETTINGS[..], &as_people_write_them] {
        let set: Vec<_> = settings.iter().map(|(key, value)| (*key, SET, Some(*value))).collect();
        assert_eq!(alter(&mut client, "flights", &set).await, 0);
        for (key, value) in settings {
            assert_eq!(setting(&mut client, key).await, ((*value).to_owned(), 1), "{key}");
        }
    }
    let keys = KAFKA_SETTINGS.iter().map(|(key, _)| *key).chain(["of.another.vendor"]);
    let delete: Vec<_> = keys.map(|key| (key, DELETE, None)).collect();
    assert_eq!(alter(&mut client, "flights", &delete).await, 0);
    let described = describe(&mut client, 2, "flights").await;
    assert!(described.configs.iter().all(|row| row.config_source == 5), "{described:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_throttles_of_a_reassignment_can_be_set_and_removed() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let rates = [
        "leader.replication.throttled.rate",
        "follower.replication.throttled.rate",
        "replica.alter.log.dirs.io.max.bytes.per.second",
    ];
    for (operation, value, error) in
        [(SET, Some("1000"), 0), (DELETE, None, 0), (SET, Some("x"), 40)]
    {
        let changes = rates.map(|key| (key, operation, value));
        assert_eq!(alter_in(&mut client, 1, (4, "1"), &changes, false).await, error, "{value:?}");
    }
    let key = "leader.replication.throttled.replicas";
    for replicas in ["0:1", "0:2"] {
        assert_eq!(alter(&mut client, "flights", &[(key, APPEND, Some(replicas))]).await, 0);
    }
    assert_eq!(setting(&mut client, key).await, ("0:1,0:2".to_owned(), 1));
}
