//! `sys.nodes`: the nodes that the directory lists.

use super::SystemSources;
use super::table::SystemColumnType::{Boolean, Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
};
use futures::{StreamExt, stream};
use pyralog_directory::{NodeEntry, Roles};
use pyralog_model::NodeNumber;
use pyralog_pharaoh::NodeState;
use std::collections::BTreeMap;

pub static NODES: SystemTableDefinition = SystemTableDefinition {
    name: "nodes",
    meaning: "the nodes of the cluster",
    access: TableAccess::Cluster,
    columns: &[
        ("number", Number, "the node's number, never reused"),
        ("name", Text, "the name that the operator chose"),
        ("roles", Text, "obelisk (coordinates), pyramid (keeps data), or both"),
        ("here", Boolean, "true for the node that runs the query"),
        ("incarnation", Number, "the number of the node's current start; 0 before the first"),
        ("kafka", Text, "the address for Kafka clients"),
        ("http", Text, "the address for HTTP"),
        ("link", Text, "the address for other nodes"),
        ("store", Text, "the id of the node's data directory"),
        ("up", Boolean, "whether the node answers this one; NULL if that is not known"),
        ("partitions", Number, "the partitions on the node; NULL for an Obelisk"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let directory = sources.pharaoh.hub().directory();
    let cluster = NodeFacts {
        here: sources.shen.view().node(),
        states: sources.pharaoh.node_states(),
        partitions: directory.partition_counts(),
    };
    let rows: Vec<_> = directory.nodes().map(|node| Ok(row(node, &cluster))).collect();
    stream::iter(rows).boxed()
}

/// The values that are not in the entries of the nodes.
struct NodeFacts {
    here: NodeNumber,
    states: BTreeMap<NodeNumber, NodeState>,
    partitions: BTreeMap<NodeNumber, u32>,
}

fn row(node: &NodeEntry, cluster: &NodeFacts) -> Row {
    let up = cluster.states.get(&node.number).and_then(|state| state.is_up());
    let partitions = cluster.partitions.get(&node.number).copied().unwrap_or(0);
    let door = |name: &str| node.advertised.get(name).cloned().into();
    vec![
        number(node.number.0),
        node.name.0.clone().into(),
        roles(node.roles).into(),
        (node.number == cluster.here).into(),
        number(node.incarnation.0),
        door("kafka"),
        door("http"),
        door("link"),
        node.store.to_string().into(),
        up.into(),
        optional_number(node.roles.pyramid.then_some(partitions)),
    ]
}

fn roles(roles: Roles) -> &'static str {
    match (roles.obelisk, roles.pyramid) {
        (true, true) => "obelisk,pyramid",
        (true, false) => "obelisk",
        (false, _) => "pyramid",
    }
}
