//! `GET /v1/cluster`: all nodes and partitions of the cluster, as this node sees them.
//! `POST /v1/cluster/level` raises the feature level.

mod warnings;

use crate::error::HttpError;
use crate::replicas::describe_partition;
use crate::routes::{HttpContext, WithLogs};
use axum::Json;
use axum::extract::State;
use pyralog_api::{ClusterResponse, LevelResponse, NodeDescription};
use pyralog_directory::{NodeEntry, Roles};
use pyralog_shen::Shen;

/// `GET /v1/cluster`.
pub async fn describe(State(context): State<HttpContext>) -> Json<ClusterResponse> {
    let partitions = match &context.shen {
        // This fails only while the node stops.
        Some(shen) => shen.view().replicas(None).await.ok(),
        None => None,
    };
    let warnings =
        |shen: &Shen| warnings::of(&shen.view().directory(), &shen.view().pyramids_down());
    Json(ClusterResponse {
        warnings: context.shen.as_ref().map(warnings).unwrap_or_default(),
        cluster: context.pharaoh.hub().directory().cluster().map(|cluster| cluster.to_string()),
        nodes: describe_nodes(&context),
        partitions: partitions.map(|all| all.iter().map(describe_partition).collect()),
    })
}

/// `POST /v1/cluster/level`.
pub async fn raise_level(WithLogs(context): WithLogs) -> Result<Json<LevelResponse>, HttpError> {
    Ok(Json(LevelResponse { feature_level: context.shen.admin().raise_level_to_latest().await?.0 }))
}

/// All nodes, by number.
pub fn describe_nodes(context: &HttpContext) -> Vec<NodeDescription> {
    let directory = context.pharaoh.hub().directory();
    let (states, counts) = (context.pharaoh.node_states(), directory.partition_counts());
    let description = |node: &NodeEntry| {
        let address = |service: &str| node.advertised.get(service).cloned();
        let partitions = counts.get(&node.number).copied().unwrap_or(0);
        NodeDescription {
            number: node.number.0,
            name: node.name.0.clone(),
            role: role_text(node.roles).to_owned(),
            here: node.store == context.node_info.store,
            up: states.get(&node.number).and_then(|state| state.is_up()),
            partitions: node.roles.pyramid.then_some(partitions),
            incarnation: node.incarnation.0,
            kafka: address("kafka"),
            http: address("http"),
            link: address("link"),
        }
    };
    directory.nodes().map(description).collect()
}

fn role_text(roles: Roles) -> &'static str {
    match (roles.obelisk, roles.pyramid) {
        (true, true) => "obelisk,pyramid",
        (true, false) => "obelisk",
        (false, _) => "pyramid",
    }
}
