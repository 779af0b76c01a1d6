//! Tests for files, variables and flags, and for errors in each of them.

use super::*;
use crate::config::NodeSettings;
use std::io::Write;

/// A file with both sections.
const DOCUMENT: &str = r#"[pyramid]
node_id = "pyramid-1"
listen_addr = "0.0.0.0:9092"
data_dir = "/var/lib/pyralog/data"

# Storage
segment_size = "1GB"
segment_cache_size = "16GB"

# Pharaoh Network connection
pharaoh_endpoints = [
    "obelisk-1:7070",
    "obelisk-2:7070",
    "obelisk-3:7070"
]

# Consensus
raft_election_timeout_ms = 300
raft_heartbeat_interval_ms = 100

# Replication
replication_factor = 3
min_in_sync_replicas = 2

[obelisk]
node_id = "obelisk-1"
listen_addr = "0.0.0.0:7070"
data_dir = "/var/lib/pharaoh/counters"

# Sparse file configuration
counter_file_size = "1TB"  # Sparse, doesn't use actual space
fsync_on_increment = false  # Trust OS page cache

# Raft (small cluster)
raft_election_timeout_ms = 100
raft_heartbeat_interval_ms = 30

# No data segments - only counters!
"#;

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

#[track_caller]
fn mistake(text: &str, expect: &[&str]) {
    let file = file(text);
    let layers = ConfigLayers { file: Some(file.path().to_owned()), ..ConfigLayers::default() };
    let error = layers.read().unwrap_err().to_string();
    for part in expect {
        assert!(error.contains(part), "{part:?} is missing from\n{error}");
    }
}

#[test]
fn a_file_with_both_sections_is_parsed() {
    let file = file(DOCUMENT);
    let layers = ConfigLayers { file: Some(file.path().to_owned()), ..ConfigLayers::default() };
    let configuration = layers.read().unwrap();
    let raw_text: Vec<_> = configuration
        .settings()
        .iter()
        .filter(|setting| matches!(setting.origin, SettingOrigin::File(..)))
        .map(|setting| (setting.key.path(), setting.raw_text.as_str()))
        .collect();
    assert_eq!(raw_text.len(), 17, "{raw_text:?}");
    assert_eq!(configuration.get(ConfigSection::Pyramid, "segment_cache_size").raw_text, "16GB");
    let line = SettingOrigin::File(file.path().to_owned(), 7);
    assert_eq!(configuration.get(ConfigSection::Pyramid, "segment_size").origin, line);
    let endpoints = ConfigValue::List(vec![
        "obelisk-1:7070".into(),
        "obelisk-2:7070".into(),
        "obelisk-3:7070".into(),
    ]);
    assert_eq!(configuration.get(ConfigSection::Pyramid, "pharaoh_endpoints").value, endpoints);
    let pyramid = NodeSettings::of(&configuration, Roles { obelisk: false, pyramid: true });
    assert_eq!(pyramid.pharaoh_endpoints.len(), 3);
    assert_eq!(pyramid.pyramid.unwrap().segment_bytes, 1_000_000_000);
    let obelisk = NodeSettings::of(&configuration, Roles { obelisk: true, pyramid: false });
    assert_eq!(obelisk.data_dir.to_str(), Some("/var/lib/pharaoh/counters"));
    assert_eq!(obelisk.obelisk.unwrap().counter_file_bytes, 1_000_000_000_000);
}

#[test]
fn later_sources_override_earlier_ones() {
    let file = file(
        "[pyramid]\nlisten_addr = \"127.0.0.1:1\"\nhttp_addr = \"127.0.0.1:2\"\nnode_id = 'f'\n",
    );
    let layers = ConfigLayers {
        dev: true,
        file: Some(file.path().to_owned()),
        assignments: Vec::new(),
        environment: vec![
            ("PYRALOG_PYRAMID_LISTEN_ADDR".into(), "127.0.0.1:3".into()),
            ("PYRALOG_PYRAMID_NODE_ID".into(), "e".into()),
            ("PYRALOG_SERVER".into(), "not a key, and not ours to judge".into()),
        ],
        flags: vec![("listen_addr", "127.0.0.1:4".into())],
        roles: Roles { obelisk: true, pyramid: true },
    };
    let configuration = layers.read().unwrap();
    let of = |name| {
        let setting = configuration.get(ConfigSection::Pyramid, name);
        (setting.raw_text.as_str(), setting.origin.to_string())
    };
    assert_eq!(of("listen_addr"), ("127.0.0.1:4", "--listen-addr".into()));
    assert_eq!(of("node_id"), ("e", "PYRALOG_PYRAMID_NODE_ID".into()));
    assert_eq!(of("http_addr"), ("127.0.0.1:2", format!("{}:3", file.path().display())));
    assert_eq!(of("auto_create_logs"), ("true", "dev".into()));
    assert_eq!(of("default_partitions"), ("1", "default".into()));
}

#[test]
fn errors_show_their_location() {
    mistake(
        "[pyramid]\nnode_id = \"a\"\nsegmnt_size = \"1GB\"\n",
        &[
            "unknown key 'segmnt_size' in [pyramid]",
            ":3:1",
            "3 | segmnt_size",
            "| ^^^^^^^^^^^",
            "did you mean 'segment_size'?",
        ],
    );
    mistake(
        "[pyramid]\nsegment_size = \"1 gigs\"\n",
        &["invalid value of 'segment_size'", ":2:16", "^^^^^^^^", "10^9"],
    );
    mistake("[pyramid]\nreplication_factor = \"many\"\n", &["a whole number from 1 to 32"]);
    mistake("[pyramid]\ninsecure = 1\n", &["true or false"]);
    mistake("[pyramid]\nlisten_addr = 9092\n", &["an address like"]);
    mistake("listen_addr = \"a:1\"\n", &["keys must be in [pyramid] or [obelisk]"]);
    mistake("[pyramd]\nnode_id = \"a\"\n", &["'pyramd'", ":1:2", "did you mean [pyramid]?"]);
    mistake("[pyramid\n", &["the file is not valid TOML", ":1:"]);
    mistake("[pyramid]\nnode_id = \"a\"\nnode_id = \"b\"\n", &["not valid TOML", "duplicate"]);
}

#[test]
fn empty_values_are_errors_or_leave_the_default() {
    for key in KEYS.iter().filter(|key| key.needs_value()) {
        let text = format!("[{}]\n{} = \"\"\n", key.section, key.name);
        mistake(&text, &[&format!("invalid value of '{}': it is empty", key.name), ":2:"]);
        let layers = ConfigLayers {
            environment: vec![(key.variable(), " ".into())],
            ..ConfigLayers::default()
        };
        let configuration = layers.read().unwrap();
        let setting = configuration.get(key.section, key.name);
        assert_eq!(
            (setting.raw_text.as_str(), &setting.origin),
            (key.default, &SettingOrigin::Default)
        );
        for roles in [(true, false), (false, true)] {
            let roles = Roles { obelisk: roles.0, pyramid: roles.1 };
            NodeSettings::of(&configuration, roles).check().unwrap();
        }
    }
    let layers = ConfigLayers {
        flags: vec![("segment_size", String::new())],
        roles: Roles { obelisk: true, pyramid: true },
        ..ConfigLayers::default()
    };
    let error = layers.read().unwrap_err().to_string();
    assert!(
        error.contains("segment_size is empty; expected a size")
            && error.contains("--segment-size")
    );
}

#[test]
fn unknown_variables_are_errors() {
    let layers = ConfigLayers {
        environment: vec![("PYRALOG_PYRAMID_LISTN_ADDR".into(), "x:1".into())],
        ..ConfigLayers::default()
    };
    let error = layers.read().unwrap_err().to_string();
    assert!(error.contains("did you mean 'PYRALOG_PYRAMID_LISTEN_ADDR'?"), "{error}");
}

#[test]
fn ignored_settings_have_a_reason() {
    let file = file(DOCUMENT);
    let layers = ConfigLayers { file: Some(file.path().to_owned()), ..ConfigLayers::default() };
    let configuration = layers.read().unwrap();
    let ignored = |obelisk, pyramid| {
        let rows = configuration.ignored_settings(Roles { obelisk, pyramid });
        rows.into_iter().map(|(row, reason)| (row.key, reason)).collect::<Vec<_>>()
    };
    assert_eq!(ignored(true, false), []);
    let both = ignored(true, true);
    let reason =
        |key: &str| both.iter().find(|(of, _)| of == key).map(|(_, reason)| reason.as_str());
    assert!(reason("obelisk.listen_addr").unwrap().contains("uses pyramid.link_addr"), "{both:?}");
    assert_eq!(reason("pyramid.raft_election_timeout_ms"), None);
    assert_eq!(reason("obelisk.counter_file_size"), None);
    assert_eq!(reason("pyramid.pharaoh_endpoints"), None);
}

#[test]
fn budgets_follow_the_machine_unless_they_are_set() {
    let read = |text: &str| {
        let file = file(&format!("[pyramid]\nquery_memory = '1GB'\n{text}"));
        let layers = ConfigLayers { file: Some(file.path().to_owned()), ..ConfigLayers::default() };
        layers.read().unwrap()
    };
    let large = read("cores = 64\nmemory = '256GiB'");
    assert_eq!(large.get(ConfigSection::Pyramid, "kafka_memory").origin, SettingOrigin::Machine);
    let large = NodeSettings::of(&large, Roles::BOTH).pyramid.unwrap();
    assert_eq!((large.kafka_memory_bytes, large.query_memory_bytes), (4 << 30, 1_000_000_000));
    assert_eq!(large.shares.reader_threads, 32);
    let small = read("cores = 2");
    assert_eq!(small.get(ConfigSection::Pyramid, "kafka_memory").origin, SettingOrigin::Default);
    assert_eq!(small.get(ConfigSection::Pyramid, "memory").origin, SettingOrigin::Machine);
}
