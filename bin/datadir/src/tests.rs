//! Tests for data directories on a real disk.

use super::*;
use pyralog_env::{Clock, RealClock, RealDisk, RealEntropy};

fn open(path: &Path, expected: &ExpectedIdentity) -> Result<DataDirectory, DataDirectoryError> {
    DataDirectory::open(Arc::new(RealDisk), path, expected, &RealEntropy)
}

#[test]
fn the_identity_is_created_once_and_starts_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("deep/data");
    let expected = ExpectedIdentity {
        name: Some("pyramid-1".into()),
        creates_cluster: true,
        ..ExpectedIdentity::default()
    };
    let mut first = open(&path, &expected).unwrap();
    assert!(first.was_clean());
    assert_eq!((first.boot(), first.node().number), (BootNumber(1), None));
    let (cluster, store) = (first.node().cluster, first.store());
    first.record_membership(cluster.unwrap(), NodeNumber(7), StartToken(5)).unwrap();
    drop(first);

    // Dropping it without `mark_clean` simulates a crash.
    let mut second = open(&path, &ExpectedIdentity::default()).unwrap();
    assert!(!second.was_clean());
    assert_eq!((second.node().cluster, second.store()), (cluster, store));
    assert_eq!((second.boot(), second.node().number), (BootNumber(2), Some(NodeNumber(7))));
    assert_eq!(second.node().name, "pyramid-1");
    second.mark_clean().unwrap();
    drop(second);
    assert!(open(&path, &expected).unwrap().was_clean());
}

#[test]
fn a_crash_and_a_copy_are_remembered_over_clean_stops() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let run = |path: &Path, stops_cleanly: bool| {
        let mut data = open(path, &ExpectedIdentity::default()).unwrap();
        data.record_membership(ClusterId(1), NodeNumber(7), StartToken(5)).unwrap();
        if stops_cleanly {
            data.mark_clean().unwrap();
        }
        data.node().intact_since.0
    };
    assert_eq!([true, false, true, true].map(|is_clean| run(dir.path(), is_clean)), [0, 0, 3, 3]);
    std::fs::copy(dir.path().join("node.toml"), copy.path().join("node.toml")).unwrap();
    assert_eq!([true, true].map(|is_clean| run(copy.path(), is_clean)), [5, 5]);
}

#[test]
fn placeholders_give_each_directory_its_own_lasting_name() {
    let expected =
        ExpectedIdentity { name: Some("{host}-{store}".into()), ..ExpectedIdentity::default() };
    let dir = tempfile::tempdir().unwrap();
    let name = |folder: &str| {
        let mut data = open(&dir.path().join(folder), &expected).unwrap();
        data.record_membership(ClusterId(1), NodeNumber(7), StartToken(5)).unwrap();
        let store = data.store().to_string();
        assert_eq!(data.node().name, format!("{}-{}", host_name(), &store[..8]));
        data.node().name.clone()
    };
    assert_eq!(name("first"), name("first"));
    assert_ne!(name("first"), name("second"));
}

#[test]
fn a_directory_has_one_process_one_name_and_one_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let named = |name: &str| ExpectedIdentity {
        name: Some(name.into()),
        creates_cluster: true,
        ..ExpectedIdentity::default()
    };
    let mut open_directory = open(path, &named("a")).unwrap();
    let refused = open(path, &ExpectedIdentity::default()).unwrap_err();
    assert!(refused.to_string().contains(&format!("process {}", std::process::id())), "{refused}");
    let cluster = open_directory.node().cluster.unwrap();
    open_directory.record_membership(cluster, NodeNumber(1), StartToken(1)).unwrap();
    drop(open_directory);
    let other = open(path, &named("b")).unwrap_err();
    assert!(matches!(other, DataDirectoryError::OtherNode { .. }), "{other}");
    let other = ExpectedIdentity {
        cluster: Some(ClusterId(1)),
        creates_cluster: true,
        ..ExpectedIdentity::default()
    };
    let other = open(path, &other).unwrap_err();
    assert!(matches!(other, DataDirectoryError::OtherCluster { .. }), "{other}");
}

#[test]
fn a_name_can_be_changed_until_the_cluster_has_registered_it() {
    let dir = tempfile::tempdir().unwrap();
    let roles = Roles { obelisk: false, pyramid: true };
    let first =
        open(dir.path(), &ExpectedIdentity { roles, ..ExpectedIdentity::default() }).unwrap();
    assert_eq!(first.node().name, format!("{}-pyramid", host_name()));
    drop(first);
    let named =
        ExpectedIdentity { name: Some("other".into()), roles, ..ExpectedIdentity::default() };
    drop(open(dir.path(), &named).unwrap());
    assert_eq!(open(dir.path(), &ExpectedIdentity::default()).unwrap().node().name, "other");
    for roles in [Roles::BOTH, Roles { obelisk: true, pyramid: false }] {
        let dir = tempfile::tempdir().unwrap();
        let node =
            open(dir.path(), &ExpectedIdentity { roles, ..ExpectedIdentity::default() }).unwrap();
        assert_eq!(node.node().name, host_name());
    }
}

fn copy(from: &Path) -> tempfile::TempDir {
    let to = tempfile::tempdir().unwrap();
    for name in ["node.toml", "LOCK"] {
        std::fs::copy(from.join(name), to.path().join(name)).unwrap();
    }
    to
}

#[test]
fn copies_and_rejected_starts_must_be_accepted_again() {
    let dir = tempfile::tempdir().unwrap();
    let was_accepted_here =
        |path: &Path| open(path, &ExpectedIdentity::default()).unwrap().was_accepted_here();
    let mut first = open(
        dir.path(),
        &ExpectedIdentity { creates_cluster: true, ..ExpectedIdentity::default() },
    )
    .unwrap();
    assert!(!first.was_accepted_here(), "it is new");
    let cluster = first.node().cluster.unwrap();
    first.record_membership(cluster, NodeNumber(1), StartToken(1)).unwrap();
    drop(first);
    assert!(was_accepted_here(dir.path()));
    assert!(was_accepted_here(dir.path()), "a start that was not answered changes nothing");

    let copied = copy(dir.path());
    assert!(!was_accepted_here(copied.path()));
    assert!(!was_accepted_here(copied.path()), "not before the cluster has accepted it");
    // Restoring an older file in place keeps the inode, but changes the contents.
    let backup = copy(dir.path());
    assert!(was_accepted_here(dir.path()));
    std::fs::copy(backup.path().join("node.toml"), dir.path().join("node.toml")).unwrap();
    assert!(!was_accepted_here(dir.path()));

    let mut copy = open(copied.path(), &ExpectedIdentity::default()).unwrap();
    copy.record_membership(cluster, NodeNumber(1), StartToken(2)).unwrap();
    drop(copy);
    assert!(was_accepted_here(copied.path()));
    open(copied.path(), &ExpectedIdentity::default()).unwrap().record_refusal().unwrap();
    assert!(!was_accepted_here(copied.path()));
}

#[test]
fn another_machine_id_or_inode_makes_no_copy() {
    let is_copy = |(stored, found)| node_file::is_other_file(stored, found);
    let same =
        [("a/7/100", "b/7/100"), ("a/7/100", "/8/100"), ("a/7/", "b/7/100"), ("", "a/7/100")];
    assert_eq!(same.map(is_copy), [false; 4]);
    assert_eq!([("a/7/100", "a/7/101"), ("a/7/", "a/8/")].map(is_copy), [true; 2]);
}

#[test]
fn copies_of_earlier_versions_are_detected_by_their_lock_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    drop(open(dir.path(), &ExpectedIdentity::default()).unwrap());
    let text = std::fs::read_to_string(&file).unwrap();
    let is_new = |line: &str| line.starts_with("file_identity") || line.starts_with("checksum");
    let old: Vec<&str> = text.lines().filter(|line| !is_new(line)).collect();
    assert_eq!(old.len() + 2, text.lines().count());
    let old = old.join("\n").replace("format_version = 5", "format_version = 4");
    std::fs::write(&file, old).unwrap();
    let copied = copy(dir.path());
    let an_hour_ago = RealClock::new().wall().0 - 3_600_000;
    std::fs::write(copied.path().join("LOCK"), format!("1\n{an_hour_ago}\n")).unwrap();
    for (path, expect) in [(dir.path(), true), (copied.path(), false)] {
        assert_eq!(open(path, &ExpectedIdentity::default()).unwrap().was_accepted_here(), expect);
        assert_eq!(
            open(path, &ExpectedIdentity::default()).unwrap().was_accepted_here(),
            expect,
            "it is kept"
        );
    }
}

#[test]
fn the_format_version_follows_the_feature_level_and_never_decreases() {
    let dir = tempfile::tempdir().unwrap();
    for (level, expect) in [(1, 5), (2, 6), (1, 6)] {
        let mut data = open(dir.path(), &ExpectedIdentity::default()).unwrap();
        data.record_level(FeatureLevel(level)).unwrap();
        let text = std::fs::read_to_string(dir.path().join("node.toml")).unwrap();
        assert!(text.starts_with(&format!("format_version = {expect}\n")), "{text}");
    }
}

#[test]
fn files_and_missing_permissions_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    for path in [file.clone(), file.join("below")] {
        let refused = open(&path, &ExpectedIdentity::default()).unwrap_err().to_string();
        assert!(refused.contains("is not a directory"), "{refused}");
    }
    let denied = io::Error::from(io::ErrorKind::PermissionDenied);
    let refused = DataDirectoryError::io("open", &file)(denied).to_string();
    assert!(refused.contains("permission denied") && refused.contains("chown"), "{refused}");
}

#[test]
fn newer_formats_and_damaged_files_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("node.toml"), "format_version = 13\nsomething = 'new'\n")
        .unwrap();
    let refused = open(dir.path(), &ExpectedIdentity::default()).unwrap_err();
    assert!(
        matches!(refused, DataDirectoryError::TooNew { found: 13, known: 12, .. }),
        "{refused}"
    );
    std::fs::write(dir.path().join("node.toml"), "format_version = 4\nboot = 3\n").unwrap();
    let refused = open(dir.path(), &ExpectedIdentity::default()).unwrap_err();
    assert!(matches!(refused, DataDirectoryError::Damaged { .. }), "{refused}");
    assert_eq!(
        std::fs::read_to_string(dir.path().join("node.toml")).unwrap(),
        "format_version = 4\nboot = 3\n"
    );
}

#[test]
fn damage_of_any_byte_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let mut data = open(
        dir.path(),
        &ExpectedIdentity { creates_cluster: true, ..ExpectedIdentity::default() },
    )
    .unwrap();
    data.add_start_token(StartToken(7)).unwrap();
    let node = data.node().clone();
    drop(data);
    let file = dir.path().join("node.toml");
    let valid_text = std::fs::read(&file).unwrap();
    for at in 0..valid_text.len() {
        let mut damaged = valid_text.clone();
        damaged[at] ^= 1;
        std::fs::write(&file, damaged).unwrap();
        assert!(NodeFile::read(&RealDisk, dir.path()).is_err(), "byte {at}");
    }
    // Files of earlier versions have no checksum line.
    let text = String::from_utf8(valid_text).unwrap();
    let above = text.split("checksum").next().unwrap();
    std::fs::write(&file, above).unwrap();
    assert_eq!(NodeFile::read(&RealDisk, dir.path()).unwrap().unwrap(), node);
}

#[test]
fn a_node_joins_one_cluster_and_stays_in_it() {
    let dir = tempfile::tempdir().unwrap();
    let expected = ExpectedIdentity { name: Some("p".into()), ..ExpectedIdentity::default() };
    let mut first = open(dir.path(), &expected).unwrap();
    assert_eq!(first.node().cluster, None);
    first.add_start_token(StartToken(1)).unwrap();
    first.add_start_token(StartToken(2)).unwrap();
    drop(first);
    let mut second = open(dir.path(), &expected).unwrap();
    assert_eq!(second.node().start_tokens, [StartToken(1), StartToken(2)]);
    second.record_membership(ClusterId(9), NodeNumber(2), StartToken(2)).unwrap();
    let other = second.record_membership(ClusterId(8), NodeNumber(2), StartToken(3)).unwrap_err();
    assert!(matches!(other, DataDirectoryError::OtherCluster { .. }), "{other}");
    drop(second);
    let third = open(dir.path(), &expected).unwrap();
    assert_eq!(
        (third.node().cluster, third.node().number),
        (Some(ClusterId(9)), Some(NodeNumber(2)))
    );
    assert_eq!(third.node().start_tokens, [StartToken(2)]);
}

#[test]
fn unanswered_tokens_are_kept_up_to_a_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut data = open(
        dir.path(),
        &ExpectedIdentity { creates_cluster: true, ..ExpectedIdentity::default() },
    )
    .unwrap();
    let cluster = data.node().cluster.unwrap();
    data.record_membership(cluster, NodeNumber(1), StartToken(100)).unwrap();
    for token in 0..40 {
        // No token is removed, since the cluster may have accepted any of them.
        let sent = data.add_start_token(StartToken(token)).unwrap();
        assert_eq!(sent, StartToken(token.min(14)));
    }
    let tokens = &data.node().start_tokens;
    assert_eq!((tokens.len(), tokens[0], tokens[15]), (16, StartToken(100), StartToken(14)));
}

#[test]
fn only_directories_of_dead_dev_nodes_are_removed() {
    let parent = tempfile::tempdir().unwrap();
    let create = || TemporaryDirectory::create(&RealDisk, parent.path(), &RealEntropy).unwrap();
    let (dead, in_use) = (create(), create());
    drop(open(dead.path(), &ExpectedIdentity::default()).unwrap());
    let open_directory = open(in_use.path(), &ExpectedIdentity::default()).unwrap();
    let next = create();
    assert!(!dead.path().exists());
    assert!(in_use.path().exists() && next.path().exists());
    drop(open_directory);
    in_use.remove(&RealDisk).unwrap();
    assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 1);
}

#[test]
fn only_a_start_of_an_earlier_release_outdates_the_epoch_floors() {
    let dir = tempfile::tempdir().unwrap();
    let [node, floors] = ["node.toml", "pyramid/epoch-floors"].map(|name| dir.path().join(name));
    let start = || drop(open(dir.path(), &ExpectedIdentity::default()).unwrap());
    start();
    std::fs::create_dir(dir.path().join("pyramid")).unwrap();
    std::fs::write(&floors, "").unwrap();
    start();
    assert!(floors.exists());

    let text = std::fs::read_to_string(&node).unwrap();
    let fields = text.lines().filter(|it| !it.starts_with('#') && !it.starts_with("checksum"));
    std::fs::write(&node, Vec::from_iter(fields).join("\n")).unwrap();
    start();
    assert!(!floors.exists());
}
