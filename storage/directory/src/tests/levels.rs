//! The feature level, and the checks of starting Pyramids.

use super::*;
use crate::{FeatureLevel, NodeEntry};
use pyralog_model::{CleanupPolicy, CleanupSettings};

pub(super) fn raise(level: u16) -> DirectoryCommand {
    DirectoryCommand::RaiseLevel { level: FeatureLevel(level) }
}

/// Registers node `n{number}` again, as one that supports this level.
pub(super) fn upgrade(number: u32, level: u16) -> DirectoryCommand {
    DirectoryCommand::RegisterNode {
        name: NodeName(format!("n{number}")),
        store: StoreId(number.into()),
        advertised: [(FeatureLevel::KEY.to_owned(), level.to_string())].into(),
    }
}

/// A cluster at the second level.
pub(super) fn raised_cluster(nodes: u32) -> Directory {
    let mut directory = cluster(0);
    for command in (1..=nodes).map(|node| upgrade(node, 2)).chain([raise(2)]) {
        apply(&mut directory, &command).unwrap();
    }
    directory
}

#[test]
fn the_level_rises_only_when_all_nodes_support_it() {
    let mut directory = cluster(2);
    let (name, level) = (NodeName("n2".to_owned()), FeatureLevel(2));
    apply(&mut directory, &upgrade(1, 2)).unwrap();
    let lacking = DirectoryError::NodeLacksLevel { name: name.clone(), level };
    assert_eq!(apply(&mut directory, &raise(2)), Err(lacking));
    // Until the level is raised, a node can return to the earlier release.
    for command in [upgrade(2, 2), register("n2", 2), upgrade(2, 3)] {
        apply(&mut directory, &command).unwrap();
    }
    assert_eq!(directory.snapshot()[0], 3);
    assert_eq!(apply(&mut directory, &raise(2)), Ok(DirectoryOutcome::LevelRaised(level)));
    assert_eq!(apply(&mut directory, &raise(1)), Ok(DirectoryOutcome::LevelRaised(level)));
    assert_eq!(directory.check_member_level(StoreId(2), "n2", level), Ok(()));
    assert!(directory.check_member_level(StoreId(9), "unregistered", level).is_err());
    let below = DirectoryError::NodeBelowLevel { name, level };
    assert_eq!(apply(&mut directory, &start("n2", 2, &[], 9)), Err(below));
    assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);
}

#[test]
fn new_commands_and_settings_need_the_second_level() {
    let settings = LogSettings { min_in_sync_replicas: 1, ..LogSettings::default() };
    let alter = DirectoryCommand::AlterLog { number: LogNumber(1), settings };
    let too_low = DirectoryError::LevelTooLow { needed: FeatureLevel(2), current: FeatureLevel(1) };
    for command in [alter, moves::cancel(1, &[(0, 1)]), moves::revert(1, &[(0, 1)])] {
        for (mut directory, expect) in
            [(cluster(1), Err(too_low.clone())), (raised_cluster(1), Ok(()))]
        {
            apply(&mut directory, &create("a", 1, 1)).unwrap();
            assert_eq!(apply(&mut directory, &command).map(drop), expect, "{command:?}");
        }
    }
}

#[test]
fn a_removed_pyramid_does_not_start_again() {
    let mut directory = cluster(2);
    apply(&mut directory, &DirectoryCommand::ForgetNode { number: NodeNumber(2) }).unwrap();
    let name = NodeName("n2".to_owned());
    let check = |store, number: Option<u32>| {
        let stored = number.map(|number| (NodeEntry::NUMBER_KEY.to_owned(), number.to_string()));
        directory.check_pyramid_start(&name, StoreId(store), &stored.into_iter().collect())
    };
    assert_eq!(check(2, Some(2)), Err(DirectoryError::NodeRemoved(name.clone())));
    assert_eq!([check(1, Some(1)), check(7, None), check(3, Some(3))], [Ok(()), Ok(()), Ok(())]);
}

#[test]
fn a_release_without_actors_does_not_start_once_their_log_exists() {
    let mut directory = cluster(1);
    let name = NodeName("n1".to_owned());
    let check = |directory: &Directory, key: &str| {
        directory.check_pyramid_start(&name, StoreId(1), &[(key.into(), "1".into())].into())
    };
    assert_eq!(check(&directory, "http"), Ok(()));
    apply(&mut directory, &create("__actors", 16, 1)).unwrap();
    let cleanup = CleanupSettings { policy: CleanupPolicy::Compact, ..CleanupSettings::default() };
    let settings = LogSettings { cleanup, scarab_ids: false, ..LogSettings::default() };
    apply(&mut directory, &DirectoryCommand::AlterLog { number: LogNumber(1), settings }).unwrap();
    assert_eq!(check(&directory, "http"), Err(DirectoryError::NodeLacksActors(name.clone())));
    assert_eq!(check(&directory, NodeEntry::ACTORS_KEY), Ok(()));
}
