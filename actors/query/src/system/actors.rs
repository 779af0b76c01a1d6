//! `sys.actors`: the supervision tree of this node.

use super::SystemSources;
use super::table::SystemColumnType::{Number, Text};
use super::table::{RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number};
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_behaviour::TreeNode;
use pyralog_model::ApiError;
use std::time::Duration;

/// The time limit for a snapshot of the whole tree.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);

pub static ACTORS: SystemTableDefinition = SystemTableDefinition {
    name: "actors",
    meaning: "the supervisors and workers of this node",
    access: TableAccess::Cluster,
    columns: &[
        ("path", Text, "the path in the supervision tree"),
        ("id", Text, "the last part of the path"),
        ("kind", Text, "the kind of actor"),
        ("role", Text, "worker or supervisor"),
        ("state", Text, "what the actor does, or why it is not running"),
        ("strategy", Text, "which children a running supervisor restarts together"),
        ("restart", Text, "permanent, transient or temporary"),
        ("restarts", Number, "how often the actor was restarted"),
        ("generation", Number, "number of this start; each start in the tree has a higher one"),
        ("waiting", Number, "messages in its mailbox"),
        ("handled", Number, "messages handled since the last start"),
        ("last_error", Text, "the last error"),
        ("details", Text, "further details, as JSON"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let rows = async move {
        let tree = sources.tree.get().ok_or_else(|| ApiError::unavailable("the tree"))?;
        let root = tree.snapshot(SNAPSHOT_TIMEOUT).await;
        if root.path.is_empty() {
            return Err(ApiError::unavailable("the root of the tree"));
        }
        let rows: Vec<_> = root.all().into_iter().map(|node| Ok(row(node))).collect();
        Ok(stream::iter(rows))
    };
    stream::once(rows).try_flatten().boxed()
}

fn row(node: &TreeNode) -> Row {
    let details = serde_json::to_string(&node.details).unwrap_or_default();
    vec![
        node.path.as_str().into(),
        node.id.as_str().into(),
        node.kind.as_str().into(),
        node.role.into(),
        node.state.as_str().into(),
        node.strategy.clone().into(),
        node.restart.as_str().into(),
        number(node.restarts),
        number(node.generation),
        number(node.mailbox_depth),
        number(node.handled),
        node.last_error.clone().into(),
        (!node.details.is_empty()).then_some(details).into(),
    ]
}
