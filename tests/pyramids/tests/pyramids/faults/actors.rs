//! Kills one actor of a node. Its supervisors must bring back the service.

use crate::cluster::Cluster;
use crate::report::{count, note};
use std::collections::BTreeMap;
use std::time::Duration;

const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1);

/// Each kind of actor is equally likely, however many actors it has.
pub async fn kill_actor(cluster: &Cluster) {
    let mut nodes = cluster.pyramids();
    nodes.push(cluster.obelisk.clone());
    nodes.retain(|node| !node.is_claimed.get());
    let Some(node) = cluster.random.pick(&nodes) else { return };
    let Some(process) = node.process() else { return };
    let tree = process.call(|it| async move { it.tree.snapshot(SNAPSHOT_TIMEOUT).await }).await;
    let mut paths_by_kind = BTreeMap::<_, Vec<_>>::new();
    for actor in tree.iter().flat_map(|root| root.all().into_iter().skip(1)) {
        let kind = if actor.role == "supervisor" { &actor.id } else { &actor.kind };
        paths_by_kind.entry(kind).or_default().push(actor.path.clone());
    }
    let paths = cluster.random.pick(&paths_by_kind.into_values().collect::<Vec<_>>());
    let Some(path) = paths.and_then(|paths| cluster.random.pick(&paths)) else { return };
    note(format_args!("{path} of {node} is killed"));
    let kill =
        process.call(|it| async move { it.tree.find_running(&path).await.map(|it| it.restart()) });
    if let Some(Ok(())) = kill.await {
        count("faults: killed actors");
    }
}
