//! Tests of the directory and the ledger: rules, encodings, and replay.

use crate::{
    DecodeError, Directory, DirectoryCommand, DirectoryError, DirectoryOutcome, PARTITIONS_MAX,
    PartitionAssignment, Placement, Roles,
};
use pyralog_model::{
    ClusterId, CounterMode, Incarnation, Lane, LogName, LogNumber, LogSettings, LogicalTime,
    NodeName, NodeNumber, PartitionId, Schema, StartToken, StoreId,
};

mod access;
mod cluster_state;
mod counters;
mod golden;
mod histories;
mod lanes;
mod leases;
mod levels;
mod mirrors;
mod moves;
mod placement;
mod properties;
mod ranges;
mod renewals;
mod replay;
mod restores;
mod schemas;
mod starts;

fn found() -> DirectoryCommand {
    DirectoryCommand::FoundCluster { cluster: ClusterId(0xabc) }
}

fn register(name: &str, store: u128) -> DirectoryCommand {
    let advertised = [("kafka".to_owned(), "10.0.0.1:9092".to_owned())].into();
    DirectoryCommand::RegisterNode {
        name: NodeName(name.to_owned()),
        store: StoreId(store),
        advertised,
    }
}

fn create(name: &str, partitions: u32, replication_factor: u16) -> DirectoryCommand {
    let name: LogName = name.parse().unwrap();
    let internal = name.is_internal_in_directory();
    let settings = LogSettings::default();
    DirectoryCommand::CreateLog { name, partitions, replication_factor, settings, internal }
}

fn create_typed(name: &str, partitions: u32, columns: &str) -> DirectoryCommand {
    let DirectoryCommand::CreateLog { name, partitions, replication_factor, settings, internal } =
        create(name, partitions, 1)
    else {
        unreachable!()
    };
    let schema = schema(columns);
    DirectoryCommand::CreateTypedLog {
        name,
        partitions,
        replication_factor,
        settings,
        internal,
        schema,
    }
}

fn create_local(node: u32, name: &str, partitions: u32, columns: Option<&str>) -> DirectoryCommand {
    let DirectoryCommand::CreateLog { name, partitions, settings, internal, .. } =
        create(name, partitions, 1)
    else {
        unreachable!()
    };
    let (node, schema) = (NodeNumber(node), columns.map(schema));
    DirectoryCommand::CreateLocalLog { node, name, partitions, settings, internal, schema }
}

fn add_local_partitions(node: u32, number: u64, partitions: u32) -> DirectoryCommand {
    DirectoryCommand::AddLocalPartitions {
        node: NodeNumber(node),
        number: LogNumber(number),
        partitions,
    }
}

fn create_placed(
    assignment: PartitionAssignment,
    name: &str,
    partitions: u32,
    columns: Option<&str>,
) -> DirectoryCommand {
    let DirectoryCommand::CreateLog { name, partitions, replication_factor, settings, internal } =
        create(name, partitions, 1)
    else {
        unreachable!()
    };
    let schema = columns.map(schema);
    DirectoryCommand::CreatePlacedLog {
        assignment,
        name,
        partitions,
        replication_factor,
        settings,
        internal,
        schema,
    }
}

fn add_placed(assignment: PartitionAssignment, number: u64, partitions: u32) -> DirectoryCommand {
    DirectoryCommand::AddPlacedPartitions { assignment, number: LogNumber(number), partitions }
}

fn spread_over(nodes: &[u32]) -> PartitionAssignment {
    PartitionAssignment::Spread(nodes.iter().copied().map(NodeNumber).collect())
}

/// One replica for each partition.
fn explicitly_on(nodes: &[u32]) -> PartitionAssignment {
    PartitionAssignment::Explicit(nodes.iter().map(|node| vec![NodeNumber(*node)]).collect())
}

fn schema(columns: &str) -> Schema {
    columns.parse().unwrap()
}

fn alter_schema(number: u64, columns: &str) -> DirectoryCommand {
    DirectoryCommand::AlterSchema { number: LogNumber(number), schema: schema(columns) }
}

fn add_partitions(number: u64, partitions: u32) -> DirectoryCommand {
    DirectoryCommand::AddPartitions { number: LogNumber(number), partitions }
}

fn forget(number: u32) -> DirectoryCommand {
    DirectoryCommand::ForgetNode { number: NodeNumber(number) }
}

fn delete(number: u64) -> DirectoryCommand {
    DirectoryCommand::DeleteLog { number: LogNumber(number) }
}

fn start(name: &str, store: u128, presented: &[u128], next: u128) -> DirectoryCommand {
    let DirectoryCommand::RegisterNode { name, store, advertised } = register(name, store) else {
        unreachable!()
    };
    let presented = presented.iter().copied().map(StartToken).collect();
    let next = StartToken(next);
    DirectoryCommand::StartNode { name, store, roles: Roles::BOTH, presented, next, advertised }
}

fn lease((node, incarnation): (u32, u64), floor: u64, now: u64) -> DirectoryCommand {
    let (floor, now) = (LogicalTime(floor), LogicalTime(now));
    let (node, incarnation) = (NodeNumber(node), Incarnation(incarnation));
    DirectoryCommand::LeaseLane { node, incarnation, floor, now, term_ms: 600_000 }
}

fn release(
    (node, incarnation): (u32, u64),
    lane: u16,
    granted_to: u64,
    used_to: u64,
) -> DirectoryCommand {
    let (node, incarnation) = (NodeNumber(node), Incarnation(incarnation));
    let (granted_to, used_to) = (LogicalTime(granted_to), LogicalTime(used_to));
    let lane = Lane::new(lane).unwrap();
    DirectoryCommand::ReleaseLane { node, incarnation, lane, granted_to, used_to }
}

fn counter(name: &str, mode: CounterMode) -> DirectoryCommand {
    DirectoryCommand::CreateCounter { name: name.parse().unwrap(), mode }
}

/// A cluster with `nodes` registered nodes.
fn cluster(nodes: u32) -> Directory {
    let mut directory = Directory::default();
    apply(&mut directory, &found()).unwrap();
    for node in 1..=nodes {
        apply(&mut directory, &register(&format!("n{node}"), u128::from(node))).unwrap();
    }
    directory
}

/// A cluster with `nodes` started nodes. The token of each is its number.
fn starting(nodes: u32) -> Directory {
    let mut directory = cluster(nodes);
    for node in 1..=nodes {
        let token = u128::from(node);
        apply(&mut directory, &start(&format!("n{node}"), token, &[], token)).unwrap();
    }
    directory
}

fn apply(
    directory: &mut Directory,
    command: &DirectoryCommand,
) -> Result<DirectoryOutcome, DirectoryError> {
    directory.apply(directory.last_index() + 1, command)
}

#[track_caller]
fn refused(directory: &Directory, command: DirectoryCommand) -> DirectoryError {
    let mut after = directory.clone();
    let error = apply(&mut after, &command).unwrap_err();
    assert_eq!(directory.check(&command), Err(error.clone()), "check and apply agree");
    let mut expect = directory.clone();
    expect.history.push(&command);
    assert_eq!(after, expect, "a refusal uses its index and changes nothing else");
    error
}

#[test]
fn only_the_next_index_is_accepted() {
    let mut directory = Directory::default();
    for found_index in [0, 2, u64::MAX] {
        let error = directory.apply(found_index, &found()).unwrap_err();
        assert_eq!(error, DirectoryError::Index { expect: 1, found: found_index });
    }
    assert_eq!(directory, Directory::default());
    directory.apply(1, &found()).unwrap();
    assert_eq!(directory.last_index(), 1);
}

#[test]
fn a_cluster_is_founded_once() {
    let directory = cluster(0);
    assert_eq!(directory.cluster(), Some(ClusterId(0xabc)));
    assert_eq!(
        apply(&mut directory.clone(), &found()),
        Ok(DirectoryOutcome::ClusterFounded(ClusterId(0xabc)))
    );
    let other = DirectoryCommand::FoundCluster { cluster: ClusterId(1) };
    assert_eq!(refused(&directory, other), DirectoryError::AlreadyFounded(ClusterId(0xabc)));
    let nothing = Directory::default();
    assert_eq!(refused(&nothing, register("a", 1)), DirectoryError::NotFounded);
    assert_eq!(refused(&nothing, create("a", 1, 1)), DirectoryError::NotFounded);
}

#[test]
fn a_node_keeps_its_number_and_its_name_is_bound_to_its_store() {
    let mut directory = cluster(2);
    let moved = DirectoryCommand::RegisterNode {
        name: NodeName("n1".into()),
        store: StoreId(1),
        advertised: Default::default(),
    };
    assert_eq!(apply(&mut directory, &moved), Ok(DirectoryOutcome::NodeRegistered(NodeNumber(1))));
    assert!(directory.node(NodeNumber(1)).unwrap().advertised.is_empty());
    assert_eq!(directory.nodes().count(), 2);
    let name = |name: &str| NodeName(name.into());
    assert_eq!(refused(&directory, register("n1", 9)), DirectoryError::NodeNameTaken(name("n1")));
    assert_eq!(refused(&directory, register("n9", 2)), DirectoryError::StoreTaken(name("n2")));
    let long = refused(&directory, register(&"n".repeat(256), 9));
    assert!(matches!(long, DirectoryError::NodeDescription { .. }));
}

#[test]
fn log_numbers_are_never_reused_but_names_can_be() {
    let mut directory = cluster(1);
    assert_eq!(
        apply(&mut directory, &create("a", 2, 1)),
        Ok(DirectoryOutcome::LogCreated(LogNumber(1)))
    );
    let name: LogName = "a".parse().unwrap();
    assert_eq!(refused(&directory, create("a", 1, 1)), DirectoryError::LogExists(name.clone()));
    assert_eq!(apply(&mut directory, &delete(1)), Ok(DirectoryOutcome::LogDeleted(LogNumber(1))));
    assert_eq!(directory.log(&name), None);
    assert_eq!(refused(&directory, delete(1)), DirectoryError::LogNotFound(LogNumber(1)));
    apply(&mut directory, &create("a", 2, 1)).unwrap();
    assert_eq!(directory.log(&name).unwrap().number, LogNumber(2));
}

#[test]
fn impossible_logs_are_refused() {
    let directory = cluster(2);
    let none = refused(&directory, create("a", 0, 1));
    assert_eq!(none, DirectoryError::Partitions { asked: 0, most: PARTITIONS_MAX });
    refused(&directory, create("a", PARTITIONS_MAX + 1, 1));
    let three = refused(&directory, create("a", 1, 3));
    assert_eq!(three, DirectoryError::ReplicationFactor { asked: 3, nodes: 2 });
    refused(&directory, create("a", 1, 0));
    let mut sly = create("__groups", 1, 1);
    if let DirectoryCommand::CreateLog { internal, .. } = &mut sly {
        *internal = false;
    }
    assert!(matches!(refused(&directory, sly), DirectoryError::InternalName(_)));
    apply(&mut directory.clone(), &create("__groups", 1, 1)).unwrap();
    // Earlier releases accept this name only without the mark, and all nodes must agree.
    let mut later = create("__actors", 1, 1);
    assert!(matches!(later, DirectoryCommand::CreateLog { internal: false, .. }));
    apply(&mut directory.clone(), &later).unwrap();
    if let DirectoryCommand::CreateLog { internal, .. } = &mut later {
        *internal = true;
    }
    assert!(matches!(refused(&directory, later), DirectoryError::InternalName(_)));
}

#[test]
fn settings_are_replaced() {
    let mut directory = cluster(1);
    apply(&mut directory, &create("a", 1, 1)).unwrap();
    let settings = LogSettings { segment_bytes: 70_000, ..LogSettings::default() };
    let alter = DirectoryCommand::AlterLog { number: LogNumber(1), settings: settings.clone() };
    assert_eq!(apply(&mut directory, &alter), Ok(DirectoryOutcome::LogAltered(LogNumber(1))));
    assert_eq!(directory.log_by_number(LogNumber(1)).unwrap().settings, settings);
}

#[test]
fn partitions_are_spread_and_found_by_node() {
    let mut directory = cluster(3);
    apply(&mut directory, &create("b", 6, 2)).unwrap();
    apply(&mut directory, &create("a", 1, 1)).unwrap();
    let names: Vec<_> = directory.logs().map(|log| log.name.as_str()).collect();
    assert_eq!(names, ["a", "b"], "logs come by name");
    for node in 1..=3 {
        let here = directory.partitions_of(NodeNumber(node));
        assert_eq!(here.filter(|(id, _)| id.log == LogNumber(1)).count(), 4);
    }
    let (first, second) = (NodeNumber(2), NodeNumber(3));
    let expect = Placement { generation: 1, replicas: vec![first, second] };
    assert_eq!(directory.placement(PartitionId::new(1, 0)), Some(&expect));
    assert_eq!(directory.placement(PartitionId::new(1, 6)), None);
    assert_eq!(directory.placement(PartitionId::new(9, 0)), None);
}

#[test]
fn a_local_log_is_on_one_node_and_grows_there() {
    let mut directory = cluster(3);
    let before = directory.clone();
    apply(&mut directory, &create_local(2, "a", 4, None)).unwrap();
    apply(&mut directory, &add_local_partitions(2, 1, 6)).unwrap();
    apply(&mut directory, &create_local(3, "b", 1, Some("a BIGINT"))).unwrap();
    for (node, expect) in [(1, 0), (2, 6), (3, 1)] {
        assert_eq!(directory.partitions_of(NodeNumber(node)).count(), expect);
    }
    let b = directory.log_by_number(LogNumber(2)).unwrap();
    assert_eq!((b.replication_factor, &b.schema), (1, &Some(schema("a BIGINT"))));
    let nobody = DirectoryError::NodeNotFound(NodeNumber(9));
    assert_eq!(refused(&before, create_local(9, "a", 1, None)), nobody);
    assert_eq!(refused(&directory, add_local_partitions(9, 1, 7)), nobody);
    apply(&mut directory, &create("c", 1, 2)).unwrap();
    let replicas = DirectoryError::ReplicationFactor { asked: 2, nodes: 1 };
    assert_eq!(refused(&directory, add_local_partitions(1, 3, 2)), replicas);
    let fewer = refused(&directory, add_local_partitions(2, 1, 6));
    assert_eq!(fewer, DirectoryError::PartitionsNotIncreased { asked: 6, have: 6 });
    let taken = refused(&directory, create_local(1, "a", 1, None));
    assert_eq!(taken, DirectoryError::LogExists("a".parse().unwrap()));
    assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);
}
