//! Mirrors and the stages of their logs.

use super::*;
use crate::{
    FeatureLevel, MirrorCommand, MirrorEntry, MirrorStage, MirrorState, MirroredLog,
    MirroredLogChange,
};
use pyralog_model::ErrorCode;

const PROMOTED: MirrorStage = MirrorStage::Promoted { source_ends: Some(9) };

fn create_mirror(name: &str) -> DirectoryCommand {
    let entry = MirrorEntry {
        accepts_other_schemas: true,
        state: MirrorState::Running,
        created_ms: 1,
        source_cluster: "kafka".to_owned(),
        logs: vec!["*".to_owned()],
        groups: Vec::new(),
        rate: Some(50_000),
        follows_deletes: true,
        replication_factor: Some(1),
        settings: [("segment.ms".to_owned(), "5".to_owned())].into(),
    };
    DirectoryCommand::Mirror(MirrorCommand::Create(name.to_owned(), entry))
}

fn change(mirror: &str, log: &str, change: MirroredLogChange) -> DirectoryCommand {
    DirectoryCommand::Mirror(MirrorCommand::ChangeLogs(
        mirror.to_owned(),
        vec![(log.parse().unwrap(), change)],
    ))
}

fn claim(mirror: &str, log: &str) -> DirectoryCommand {
    let (stage, settings) =
        (MirrorStage::Mirroring, [("retention.ms".to_owned(), "7".to_owned())].into());
    let entry = MirroredLog {
        topic_id: [3; 16],
        settings,
        complete_ms: 2,
        ..MirroredLog::new(mirror, stage)
    };
    change(mirror, log, MirroredLogChange::Claim(entry))
}

fn promote(log: &str) -> DirectoryCommand {
    change("old", log, MirroredLogChange::Stage { from: MirrorStage::Mirroring, to: PROMOTED })
}

fn run(directory: &mut Directory, commands: impl IntoIterator<Item = DirectoryCommand>) {
    for command in commands {
        assert_eq!(DirectoryCommand::decode(&command.encode()).as_ref(), Ok(&command));
        directory.apply(directory.last_index() + 1, &command).unwrap();
    }
    assert_eq!(Directory::restore(&directory.snapshot()).as_ref(), Ok(&*directory));
}

/// The mirror `old` has the logs `a` and `b`, with the numbers 1 and 2.
fn mirroring() -> Directory {
    let mut directory = Directory::default();
    let mut node = register("one", 1);
    if let DirectoryCommand::RegisterNode { advertised, .. } = &mut node {
        advertised.insert(FeatureLevel::KEY.to_owned(), FeatureLevel::MIRRORS.to_string());
    }
    run(&mut directory, [found(), node]);
    assert!(matches!(
        directory.check(&create_mirror("old")),
        Err(DirectoryError::LevelTooLow { .. })
    ));
    run(
        &mut directory,
        [DirectoryCommand::RaiseLevel { level: FeatureLevel::MIRRORS }, create_mirror("old")],
    );
    run(
        &mut directory,
        [claim("old", "a"), claim("old", "b"), create("a", 1, 1), create("b", 1, 1)],
    );
    directory
}

fn is_read_only(directory: &Directory, log: &str) -> bool {
    directory
        .check_not_mirrored(&log.parse().unwrap())
        .is_err_and(|it| it.code == ErrorCode::LogMirrored)
}

#[test]
fn a_log_that_clients_may_have_written_is_never_mirrored() {
    let mut directory = mirroring();
    run(&mut directory, [create("own", 1, 1), create_mirror("other"), promote("a")]);
    assert!(!is_read_only(&directory, "a") && is_read_only(&directory, "b"));
    let back = MirroredLogChange::Stage { from: PROMOTED, to: MirrorStage::Mirroring };

    for command in [
        claim("old", "own"),
        claim("other", "a"),
        claim("other", "b"),
        change("old", "a", back),
        promote("a"),
    ] {
        refused(&directory, command);
    }
}

#[test]
fn a_deletion_frees_the_name_unless_the_log_is_being_replaced() {
    let mut directory = mirroring();
    let replace =
        MirroredLogChange::Stage { from: MirrorStage::Mirroring, to: MirrorStage::Replacing };
    run(&mut directory, [promote("a"), delete(1), change("old", "b", replace), delete(2)]);
    let stages = Vec::from_iter(directory.mirrors().logs.values().map(|log| log.stage));
    assert_eq!(stages, [MirrorStage::Deleted, MirrorStage::Mirroring]);
    run(&mut directory, [claim("old", "a")]);
    assert!(is_read_only(&directory, "a"));
}

#[test]
fn a_deleted_mirror_stays_until_none_of_its_logs_is_read_only() {
    let mut directory = mirroring();
    let deletion =
        DirectoryCommand::Mirror(MirrorCommand::SetState("old".to_owned(), MirrorState::Deleted));
    run(&mut directory, [claim("old", "never"), deletion, promote("a")]);
    assert!(is_read_only(&directory, "b"));
    run(&mut directory, [delete(2)]);
    assert_eq!(**directory.mirrors(), Default::default());
}

#[test]
fn the_fixture_of_mirrors_is_read_and_written_unchanged() {
    let mut directory = mirroring();
    let promoting = MirrorStage::Promoting { is_forced: true, since_ms: 4 };
    let last = change(
        "old",
        "b",
        MirroredLogChange::Stage { from: MirrorStage::Mirroring, to: promoting },
    );
    let (settings, time) =
        (MirroredLogChange::Topic([4; 16], Default::default()), MirroredLogChange::CompleteAt(3));
    run(
        &mut directory,
        [
            change("old", "a", settings),
            change("old", "a", time),
            promote("a"),
            change("old", "b", MirroredLogChange::ForgetDivergence),
            change("old", "b", MirroredLogChange::Diverged(LogNumber(2), vec![0])),
            last,
        ],
    );
    // The digests of the history in the snapshot cover the bytes of the commands.
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/v15.snapshot");
    if std::env::var_os("PYRALOG_WRITE_FIXTURES").is_some() {
        std::fs::write(path, directory.snapshot()).unwrap();
    }
    assert_eq!(std::fs::read(path).unwrap(), directory.snapshot());
}
