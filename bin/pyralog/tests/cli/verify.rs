//! `pyralog verify`: reports no damage in an intact directory and all damage in others, and never
//! changes a file.

use crate::data_files::{TestDataDirectory, fill, fingerprint, flip, node, positions_of};
use crate::process::{assert_fails, run, run_ok};
use std::path::Path;

#[test]
fn a_stopped_and_a_killed_node_leave_a_sound_directory() {
    let checkpointed = "256 records\n  0 rounds";
    for (data, is_checkpointed) in
        [(TestDataDirectory::stopped(), true), (TestDataDirectory::killed(), false)]
    {
        let before = fingerprint(&data.path);
        let text = run_ok(&["verify", data.text()]);
        assert!(text.contains(": sound\n"), "{text}");
        assert_eq!(text.contains(checkpointed), is_checkpointed, "{text}");
        assert_eq!(data.verified(), (vec![], 0));
        assert!(fingerprint(&data.path) == before, "verify changes nothing");
    }
}

#[test]
fn directories_in_use_and_other_directories_are_rejected() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let node = node(&data, &[]);
    fill(&node, &data);
    let pid = std::fs::read_to_string(data.join("LOCK")).unwrap();
    let pid = format!("process {}", pid.lines().next().unwrap());
    assert_fails(
        &["verify", data.to_str().unwrap()],
        4,
        &["is in use by", &pid, "stop the node first"],
    );
    node.stop();
    run_ok(&["verify", data.to_str().unwrap()]);
    let empty = tempfile::tempdir().unwrap();
    assert_fails(
        &["verify", empty.path().to_str().unwrap()],
        3,
        &["is not a data directory", "--data-dir"],
    );
    assert_fails(&["verify", "/nowhere"], 3, &["is not a directory"]);
}

/// Flips one bit of `path`. `verify` must report it there with help.
#[track_caller]
fn flipped(data: &TestDataDirectory, path: &Path, position: u64, severity: &str) {
    flipped_at(data, path, &[position], severity);
}

/// Damages the name of the log in a database. redb copies a page to change it, and the free page keeps the old
/// name. So the name is damaged wherever it occurs.
#[track_caller]
fn flipped_name(data: &TestDataDirectory, database: &Path) {
    flipped_at(data, database, &positions_of(database, b"filled"), "damage");
}

#[track_caller]
fn flipped_at(data: &TestDataDirectory, path: &Path, positions: &[u64], severity: &str) {
    let flip_all = || positions.iter().for_each(|position| flip(path, *position));
    flip_all();
    let (found, code) = data.verified();
    let place = format!("{} at bytes {positions:?}", path.display());
    let finding = found.iter().find(|finding| finding["path"] == path.to_str().unwrap());
    let finding = finding.unwrap_or_else(|| panic!("{place}: {found:#?}"));
    assert_eq!((finding["severity"].as_str(), code), (Some(severity), 1), "{place}: {finding}");
    assert!(finding["advice"].as_str().unwrap().len() > 10, "{place}: {finding}");
    flip_all();
}

#[test]
fn a_flipped_bit_in_each_kind_of_file_is_found() {
    let data = TestDataDirectory::stopped();
    let (pyramid, obelisk) = (data.path.join("pyramid"), data.path.join("obelisk"));
    let segment = data.of_partition(".segment", 1);
    for position in [0, 20, 128, 150, 128 + 80 + 5, 20_000] {
        flipped(&data, &segment, position, "damage");
    }
    for (ending, position) in [(".offsets", 0), (".offsets", 60), (".times", 35)] {
        flipped(&data, &data.of_partition(ending, 0), position, "repairable");
    }
    flipped(&data, &pyramid.join("wal/00000000.wal"), 20, "repairable");
    flipped(&data, &pyramid.join("meta.redb"), 0, "damage");
    for (tier, name) in [(&pyramid, "directory.redb"), (&obelisk, "groups.redb")] {
        let database = tier.join(name);
        flipped(&data, &database, 0, "damage");
        flipped_name(&data, &database);
        flipped(&data, &tier.join("lane"), 20, "repairable");
    }
    flipped(&data, &pyramid.join("clock"), 20, "repairable");
    let arena = obelisk.join("arena");
    flipped(&data, &arena, 40, "repairable");
    let node = data.path.join("node.toml");
    flipped(&data, &node, 0, "damage");
    // In the boot number, which remains a valid number.
    flipped(&data, &node, positions_of(&node, b"boot = ")[0] + 7, "damage");
    assert_eq!(data.verified(), (vec![], 0), "everything is as it was");
}

#[test]
fn the_raft_groups_of_a_pyramid_are_known_and_verified() {
    let data = TestDataDirectory::stopped();
    // The groups of circles have the same format as the group of the Obelisks.
    let groups = data.path.join("pyramid/groups.redb");
    std::fs::copy(data.path.join("obelisk/groups.redb"), &groups).unwrap();
    assert_eq!(data.verified(), (vec![], 0));
    flipped_name(&data, &groups);
    let restored = data.path.join("pyramid/restored");
    std::fs::write(&restored, b"not what a node writes").unwrap();
    flipped(&data, &restored, 0, "repairable");
}

#[test]
fn a_flipped_bit_in_the_write_ahead_log_is_found() {
    let data = TestDataDirectory::killed();
    let wal = data.path.join("pyramid/wal/00000000.wal");
    let position = positions_of(&wal, b"PYRAROND")[0];
    // The first commit group that the next start needs.
    flipped(&data, &wal, position + 64 + 30, "damage");
    assert_eq!(data.verified(), (vec![], 0));
}

#[test]
fn missing_truncated_and_swapped_files_are_found() {
    let data = TestDataDirectory::stopped();
    let moved = data.path.with_extension("aside");
    let pyramid = data.path.join("pyramid");
    let required = [
        data.of_partition(".segment", 0),
        data.of_partition(".segment", 1),
        data.of_partition(".offsets", 0),
        data.of_partition(".times", 1),
        pyramid.join("meta.redb"),
        data.path.join("obelisk/groups.redb"),
        data.path.join("node.toml"),
    ];
    for path in &required {
        std::fs::rename(path, &moved).unwrap();
        let (found, code) = data.verified();
        assert!(!found.is_empty() && code == 1, "{} is missing: {found:?}", path.display());
        std::fs::rename(&moved, path).unwrap();
    }
    for path in &required[..3] {
        let bytes = std::fs::read(path).unwrap();
        std::fs::write(path, &bytes[..bytes.len() - 7]).unwrap();
        let (found, code) = data.verified();
        let is_reported = found.iter().any(|finding| finding["path"] == path.to_str().unwrap());
        assert!(is_reported && code == 1, "{} is cut: {found:?}", path.display());
        std::fs::write(path, bytes).unwrap();
    }
    let swaps = [
        (data.of_partition(".segment", 0), data.of_partition(".segment", 1)),
        (data.of_partition(".offsets", 0), data.of_partition(".offsets", 1)),
        (pyramid.join("meta.redb"), pyramid.join("directory.redb")),
    ];
    for (first, second) in &swaps {
        let exchange = || {
            std::fs::rename(first, &moved).unwrap();
            std::fs::rename(second, first).unwrap();
            std::fs::rename(&moved, second).unwrap();
        };
        exchange();
        let (found, code) = data.verified();
        assert!(found.len() >= 2 && code == 1, "{} exchanged: {found:?}", first.display());
        exchange();
    }
    assert_eq!(data.verified(), (vec![], 0), "everything is as it was");
}

#[test]
fn unknown_files_are_only_notes() {
    let data = TestDataDirectory::stopped();
    for name in ["node.toml.new", "pyramid/meta.redb.new", "notes.txt", "pyramid/wal/x"] {
        std::fs::write(data.path.join(name), b"x").unwrap();
    }
    let text = run_ok(&["verify", data.text()]);
    assert_eq!(text.matches("note: ").count(), 4, "{text}");
    assert!(text.contains("note: node.toml.new: is unfinished"), "{text}");
    let output = run(&["verify", data.text(), "-o", "json"]);
    assert!(String::from_utf8(output.stdout).unwrap().contains("\"sound\": true"));
}

#[test]
fn damage_of_compacted_segments_is_found() {
    let data = TestDataDirectory::compacted();
    assert_eq!(data.verified(), (vec![], 0));
    let segment = data.rewritten();
    let len = segment.metadata().unwrap().len();
    for position in [0, 20, 60, 66, 128, 128 + 80 + 5, len - 1] {
        flipped(&data, &segment, position, "damage");
    }
    // As if the node had crashed before removing a compacted segment.
    let left = data.partition.join("00000000000000000000.segment");
    std::fs::copy(&segment, &left).unwrap();
    let text = run_ok(&["verify", data.text()]);
    assert!(text.contains("note: ") && text.contains("is left over from a compaction"), "{text}");
    std::fs::remove_file(&left).unwrap();
    std::fs::remove_file(&segment).unwrap();
    let (found, code) = data.verified();
    assert_eq!((found[0]["path"].as_str(), code), (segment.to_str(), 1), "{found:?}");
}

#[test]
fn the_arena_can_be_recreated_but_not_the_replicated_state() {
    let data = TestDataDirectory::stopped();
    let obelisk = data.path.join("obelisk");
    let (groups, arena) = (obelisk.join("groups.redb"), obelisk.join("arena"));
    std::fs::remove_file(&arena).unwrap();
    let text = run_ok(&["verify", data.text()]);
    assert!(text.contains("note: obelisk/arena: is missing\n  the next start"), "{text}");
    std::fs::remove_file(&groups).unwrap();
    let (found, code) = data.verified();
    assert_eq!((found.len(), code, found[0]["path"].as_str()), (1, 1, groups.to_str()));
    let (message, advice) = (found[0]["what"].to_string(), found[0]["advice"].to_string());
    assert!(message.contains("is lost") && advice.contains("obelisk remove"), "{found:?}");
}
